//! Compares objects of two environments by their rules, and copies them. Salts, targets, switches and safe
//! values belong to the environment: they are not a difference, and a copy keeps those of the destination.

use std::cmp::Reverse;
use std::collections::{BTreeMap, HashMap, HashSet};

use bytes::Bytes;
use meridian_model::Shown;
use meridian_model::bounds::max_derived_bytes;

use super::{Refused, check, parse, stored};
use crate::formats::{dialect, safe_value};
use crate::json::text::{Layout, canonical, splice};
use crate::json::{self, Node};
use crate::objects::{Id, Index, ObjectValue, SAFE_VALUE, Type, nested, switch};
use crate::rule_model::grammar::{Grammar, Writing, is_numbered, set};
use crate::rule_model::{Flag, Kind, Rule, State, Test, ValueType};
use crate::stops::{self, without_record};

/// All ids are those of the destination.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Copied {
    /// The JSON of each object that is missing or differs.
    pub changes: Vec<(Id, Bytes)>,
    /// The missing segments that come along. They are among the changes.
    pub brought: Vec<Id>,
    /// The objects that the copies use, and that differ in the destination. They stay as they are.
    pub differing: Vec<Id>,
}

/// The id that an object of `from` has in `to`. Numbered segments are paired by their names, because two
/// environments count by themselves.
pub fn counterpart(from: &Index, to: &Index, id: &str) -> Option<Id> {
    let same_id = to.get(id).map(|object| object.id.clone());
    if !is_numbered(id) {
        return same_id;
    }
    let Some(grammar) = dialect(to.format()).rules else { return same_id };
    let name = |index| (grammar.segment)(index, id).map(|(_, name)| name);
    let is_unnamed = |index| name(index).as_deref() == Type::split(id).map(|(_, number)| number);
    if name(from) == name(to) || is_unnamed(from) || is_unnamed(to) {
        return same_id;
    }
    segment_named(to, grammar, &name(from)?)
}

/// Whether a copy of this object of `from` would leave its counterpart in `to` as it is.
pub fn alike(from: &Index, to: &Index, id: &str) -> bool {
    let Some(other) = counterpart(from, to, id) else { return false };
    // A missing segment must not equal the one that has its number there.
    let missing = |id: &str| Type::split(id).map_or(id.into(), |(of_type, _)| of_type.id("null"));
    let renumber = |id: &str| match counterpart(from, to, id) {
        Some(other) => other,
        None if to.get(id).is_some() => missing(id),
        None => id.into(),
    };
    let has_numbers = from.references_from(id).iter().any(|reference| is_numbered(&reference.to));
    if !has_numbers && *other == *id && !from.differs(to, id) {
        return true;
    }
    let (Some(source), Some(destination)) = (stored(from, id), stored(to, &other)) else {
        return ObjectValue::of(from, id) == ObjectValue::of(to, &other);
    };
    let is_same_text = || {
        let copied = adopt(to, &other, export(from, id, &renumber)?.as_bytes()).ok()?;
        Some(canonical(Node::checked(&copied).text()) == canonical(&to.text(to.get(&other)?)))
    };
    meaning(&source, &renumber) == meaning(&destination, &|id| id.into()) || is_same_text() == Some(true)
}

/// Copies objects with the segments that the destination lacks. A new object has the switch of its source.
pub fn copy(from: &Index, to: &Index, ids: &[Id]) -> Result<Copied, Refused> {
    let refuse = |text: String| Err(Refused::at("", text));
    if from.format() != to.format() {
        return refuse(format!("the formats differ: {} and {}", from.format(), to.format()));
    } else if let Some(id) = ids.iter().find(|id| from.get(id).is_none()) {
        return refuse(format!("the source has no object {}", Shown(id)));
    }
    // A put of such a path would add a top-level member whose name has a dot.
    for id in ids.iter().filter(|id| to.get(id).is_none()) {
        if let Some(owner) = from.owner(id).filter(|owner| owner != id) {
            return refuse(format!(
                "the destination does not have {}: add it there by an edit of {}",
                Shown(id),
                Shown(&owner)
            ));
        }
    }
    let mut seen = HashSet::new();
    let mut wanted: Vec<_> = ids.iter().filter(|id| seen.insert(*id)).collect();
    let named = wanted.len();
    let mut copied = Copied::default();
    let mut done = 0;
    while let Some(id) = wanted.get(done).copied() {
        done += 1;
        for needed in from.references_from(id).iter().filter(|it| it.connection.follows()).map(|it| &it.to) {
            if !seen.insert(needed) {
                continue;
            }
            let is_segment = || stored(from, needed).is_some_and(|flag| flag.kind == Kind::Segment);
            match counterpart(from, to, needed) {
                Some(_) if alike(from, to, needed) => {}
                Some(other) => copied.differing.push(other),
                None if is_segment() => wanted.push(needed),
                None => {
                    let (id, needed) = (Shown(id), Shown(needed));
                    return refuse(format!(
                        "{id} needs {needed}, which the destination does not have: copy both"
                    ));
                }
            }
        }
    }
    let places = places(from, to, &wanted);
    let renumber =
        |id: &str| places.get(id).cloned().or_else(|| counterpart(from, to, id)).unwrap_or_else(|| id.into());
    for (position, id) in wanted.into_iter().enumerate().filter(|(_, id)| !alike(from, to, id)) {
        let place = renumber(id);
        let text = export(from, id, &renumber).unwrap_or_default();
        copied.changes.push((place.clone(), adopt(to, &place, text.as_bytes())?));
        copied.brought.extend((position >= named).then_some(place));
    }
    Ok(copied)
}

/// The JSON of a copied object, with the salts, targets, switch and safe value that this id has in `to`.
pub fn adopt(to: &Index, id: &str, json: &[u8]) -> Result<Bytes, Refused> {
    if let Some(why) = check::not_json(json) {
        return Err(Refused::at("", why));
    }
    let source = Node::checked(json);
    let adopted = || {
        let (grammar, object) = (dialect(to.format()).rules?, to.get(id)?);
        let copy = parse(to, id, source.text(), max_derived_bytes(json.len()))?;
        let pairs = pair_rules(&copy.rules, &stored(to, id)?.rules);
        let present = to.text(object);
        let [source, present] = [source.text(), &present].map(|text| without_record(id, text));
        Some((grammar.adopt)(object.of_type, Node::of(&source), Node::of(&present), &pairs))
    };
    let text = adopted().unwrap_or_else(|| source.text().to_owned());
    Ok(with_safe_value(Node::of(to.get(id).map_or("null", |object| to.source(object))), text).into())
}

/// A copied flag with the percentages that it has in `to`, so that a copy launches nothing. If the flag is on there, a rule
/// that cannot be matched is refused, unless it only keeps users out.
pub fn with_percentages_of(to: &Index, id: &str, json: Bytes) -> Result<Bytes, Refused> {
    let text = Node::checked(&json).text();
    let (Some(grammar), Some(present), Some(copy)) =
        (dialect(to.format()).rules, stored(to, id), parse(to, id, text, max_derived_bytes(text.len())))
    else {
        return Ok(json);
    };
    if present.kind != Kind::Flag {
        return Ok(json);
    }
    let pairs = pair_rules(&copy.rules, &present.rules);
    let variants = |rule: &Rule| rule.parts().into_iter().map(|part| part.gives).collect::<Vec<_>>();
    let is_off_safe = present.safe_value.is_none() && !stops::is_inverted(to, id);
    let only_excludes = |rule: &Rule| {
        is_off_safe
            && rule.custom.is_none()
            && rule.share == 100.0
            && copy.value(&rule.gives) == Some("false")
    };
    let mut kept = copy.clone();
    let mut has_unmatched = (0..present.rules.len())
        .any(|position| present.rules[position].is_partial() && !pairs.contains(&Some(position)));
    for (rule, pair) in kept.rules.iter_mut().zip(pairs) {
        match pair.map(|position| &present.rules[position]) {
            Some(paired)
                if rule.custom.is_none()
                    && paired.custom.is_none()
                    && (variants(rule) == variants(paired)
                        || rule.also.is_empty() && rule.gives == paired.gives) =>
            {
                rule.share = paired.share;
                rule.also.clone_from(&paired.also);
            }
            Some(paired) => has_unmatched |= paired.is_partial(),
            None => has_unmatched |= rule.share > 0.0 && !only_excludes(rule),
        }
    }
    if has_unmatched && present.state == State::Active {
        let text = format!(
            "{} is on in the destination, and the rules of the copy do not match its rules, so its percentages cannot be \
             kept: first make the rules match with `meridian flag rule add` or `flag rule remove` there, at the percentages \
             that you want, or copy the percentages too with `meridian flag copy --on`",
            Shown(id)
        );
        return Err(Refused::at("", text));
    }
    if kept.is_unchanged(&copy) {
        return Ok(json);
    }
    let own = without_record(id, text);
    let written = (grammar.write)(&Writing::new(&own, &copy, &kept, id));
    Ok(match Type::split(id) {
        Some((of_type, _)) if own != text => {
            stops::as_in(of_type, Node::of(text), Node::of(&written), Layout::default()).into()
        }
        _ => written.into(),
    })
}

fn with_safe_value(present: Node<'_>, copy: String) -> String {
    match present.member(SAFE_VALUE) {
        Some(safe) if copy.starts_with('{') => set(&copy, [(SAFE_VALUE, Some(safe.text().to_owned()))]),
        _ => copy,
    }
}

/// A copied entry of plain JSON with each boolean that it has in `to`, because any of them may be a switch.
/// A flag that `to` lacks gets its safe value. Any other new `true` is refused, because it may be a setting such as `tls`.
pub fn with_booleans_of(to: &Index, id: &str, json: Bytes) -> Result<Bytes, Refused> {
    let Some((Type::Entry, _)) = Type::split(id) else { return Ok(json) };
    let present = Node::of(to.get(id).map_or("null", |object| to.source(object)));
    with_booleans(present, Node::checked(&json), "enabled", 0).map(Bytes::from).map_err(|name| {
        let text = format!(
            "the destination does not have the switch or setting {} in {}, which is true in the source: first \
             add it there with the value that you want, or copy each true and false with `meridian flag copy --on`",
            Shown(&name),
            Shown(id)
        );
        Refused::at("", text)
    })
}

/// The error has the `name` of a new member or item that is true.
fn with_booleans(present: Node<'_>, copy: Node<'_>, name: &str, depth: usize) -> Result<String, String> {
    /// Each level reads its text again.
    const MAX_DEPTH: usize = 16;
    let has_switch = switch::get(Type::Entry, copy).is_some();
    let members: HashMap<_, _> = present.members().into_iter().collect();
    // The booleans inside a new flag that is off are its settings.
    let arrives_off = has_switch && present.text() == "null" && !safe_value::of_entry(copy);
    let mut items = pair_items(&present.items(), &copy.items());
    items.retain(|(present, copy)| present.is_some() || copy.kind() != json::Kind::Bool);
    let items = items.into_iter().map(|(present, copy)| (present, copy, nested::names(copy).next()));
    let is_own = |key: &str| key == SAFE_VALUE || has_switch && nested::is_of_flag(key);
    let inner = copy.members().into_iter().filter(|(key, _)| !is_own(key));
    let inner = inner.map(|(key, copy)| (members.get(&*key).copied(), copy, Some(key)));
    let mut parts = Vec::new();
    if depth < MAX_DEPTH && !arrives_off {
        for (present, copy, key) in items.chain(inner) {
            let present = present.unwrap_or(Node::of("null"));
            parts.push((copy, with_booleans(present, copy, key.as_deref().unwrap_or(name), depth + 1)?));
        }
    }
    let text = with_safe_value(present, splice(copy.text(), parts));
    let copy = Node::of(&text);
    let is_flag = depth == 0 && present.text() == "null" || copy.member(SAFE_VALUE).is_some();
    let is_on = match (switch::get(Type::Entry, copy), switch::get(Type::Entry, present)) {
        (None, _) => return Ok(text),
        (Some(_), Some(is_on)) => is_on,
        (Some(true), None) if !is_flag => return Err(name.to_owned()),
        (Some(_), None) => safe_value::of_entry(copy),
    };
    Ok(switch::set(Type::Entry, copy, is_on, Layout::default()))
}

/// Gives each present item the copied namesake that has most of its values. It returns each copy, in their order.
fn pair_items<'a, 'b>(present: &[Node<'a>], copies: &[Node<'b>]) -> Vec<(Option<Node<'a>>, Node<'b>)> {
    /// Bounds the search, which takes quadratic time, to this many namesakes on each side of an item's position.
    const MAX_SEARCHED: usize = 16;
    let names = |item: Node<'_>| {
        // A number counts only without another name, because two environments count by themselves.
        let (numbers, texts): (Vec<_>, Vec<_>) =
            nested::names(item).map(String::from).partition(|name| name.parse::<i128>().is_ok());
        if texts.is_empty() { vec![numbers.join(" ")] } else { texts }
    };
    let values = |item: Node<'_>| -> HashSet<String> {
        item.members().into_iter().filter_map(|(_, value)| nested::word(value)).map(String::from).collect()
    };
    let copied: Vec<_> = copies.iter().copied().map(values).collect();
    let mut by_name = HashMap::<_, Vec<_>>::new();
    for (place, copy) in copies.iter().enumerate() {
        names(*copy).into_iter().for_each(|name| by_name.entry(name).or_default().push(place));
    }
    let mut claims: Vec<_> = present
        .iter()
        .enumerate()
        .filter_map(|(position, item)| {
            let own = values(*item);
            let places = names(*item).into_iter().filter_map(|name| by_name.get(&name)).flat_map(|places| {
                let first = places.partition_point(|place| *place < position).saturating_sub(MAX_SEARCHED);
                places[first..].iter().copied().take(2 * MAX_SEARCHED)
            });
            let shared = |place: usize| own.intersection(&copied[place]).count();
            places.map(|place| (shared(place), Reverse(place.abs_diff(position)), place, position)).max()
        })
        .collect();
    // Of two claims on one copy, the later and better one counts.
    claims.sort_unstable();
    let pairs: BTreeMap<_, _> = claims.into_iter().map(|(.., place, position)| (place, position)).collect();
    copies.iter().enumerate().map(|(place, copy)| (pairs.get(&place).map(|it| present[*it]), *copy)).collect()
}

pub(super) fn segment_named(index: &Index, grammar: &Grammar, name: &str) -> Option<Id> {
    let usual = (grammar.id)(index, name, Kind::Segment, ValueType::Boolean);
    if !is_numbered(&usual) {
        return index.get(&usual).map(|_| usual);
    }
    let mut ids = index.objects().iter().map(|object| &object.id).filter(|id| is_numbered(id));
    ids.find(|id| (grammar.segment)(index, id).is_some_and(|(_, found)| found == name)).cloned()
}

/// New numbers for the missing segments whose own numbers are taken.
fn places<'a>(from: &Index, to: &Index, wanted: &[&'a Id]) -> BTreeMap<&'a str, Id> {
    let ids = from.objects().iter().chain(to.objects()).map(|object| &object.id).filter(|id| is_numbered(id));
    let highest = ids.filter_map(|id| Type::split(id)?.1.parse::<i32>().ok()).max().unwrap_or(0);
    let displaced = wanted.iter().filter(|id| to.get(id).is_some() && counterpart(from, to, id).is_none());
    let numbered = displaced.zip(i64::from(highest) + 1..);
    numbered.filter_map(|(id, number)| Some((&***id, Type::split(id)?.0.id(&number.to_string())))).collect()
}

fn export(from: &Index, id: &str, renumber: &dyn Fn(&str) -> Id) -> Option<String> {
    let text = from.text(from.get(id)?);
    Some(match dialect(from.format()).rules {
        Some(grammar) => (grammar.renumber)(id, Node::of(&text), renumber),
        None => text,
    })
}

/// For each copied rule, the position of the stored one whose salt it takes: that with its id, or else with its
/// conditions, or else at its position. Users thus keep a feature when its share grows.
fn pair_rules(copied: &[Rule], stored: &[Rule]) -> Vec<Option<usize>> {
    /// Bounds the search, which takes quadratic time. Later rules are paired by position.
    const MAX_SEARCHED: usize = 200;
    let tests: [fn(&Rule, &Rule) -> bool; 2] =
        [|a, b| a.id == b.id && !a.id.starts_with('#'), Rule::has_conditions_of];
    let mut pairs = vec![None; copied.len()];
    let mut taken = HashSet::new();
    for is_same in tests {
        for (rule, pair) in
            copied.iter().zip(&mut pairs).take(MAX_SEARCHED).filter(|(_, pair)| pair.is_none())
        {
            let mut positions = 0..stored.len().min(MAX_SEARCHED);
            *pair = positions.find(|position| is_same(rule, &stored[*position]) && taken.insert(*position));
        }
    }
    for (position, pair) in pairs.iter_mut().enumerate().take(stored.len()) {
        *pair = pair.or_else(|| taken.insert(position).then_some(position));
    }
    pairs
}

/// All that a copy brings, as a text that only serves to compare.
fn meaning(flag: &Flag, renumber: &dyn Fn(&str) -> Id) -> String {
    let variant = |name: &str| flag.value(name).map(|value| (name.to_owned(), canonical(value)));
    let variants: BTreeMap<_, _> = flag.variants.iter().filter_map(|it| variant(&it.name)).collect();
    let test = |test: &Test| match test {
        Test::Custom { json } => Test::Custom { json: canonical(json) },
        Test::Segment { segment, negated } => {
            Test::Segment { segment: renumber(segment).to_string(), negated: *negated }
        }
        Test::Attribute { .. } => test.clone(),
    };
    let rules = flag.rules.iter().map(|rule| {
        let tests: Vec<_> = rule.conditions.iter().map(|it| (test(&it.test), it.holds_if_missing)).collect();
        (tests, rule.parts(), rule.custom.as_deref().map(canonical), &rule.by, &rule.detail)
    });
    let rules: Vec<_> = rules.collect();
    format!("{:?}", (&flag.description, variants, rules, &flag.otherwise, &flag.facts.detail))
}
