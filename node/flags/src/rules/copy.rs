//! Compares objects of two environments by their rules, and copies them. Salts, targets, switches and safe
//! values belong to the environment: they are not a difference, and a copy keeps those of the destination.
//! It also keeps the destination's named users, its percentages and its [own rules](OwnRules).

pub(crate) mod booleans;
mod existing;
mod merge;
mod order;
mod own;
mod pairing;
mod variants;

use std::collections::{BTreeMap, BTreeSet, HashSet};

use bytes::Bytes;
use meridian_model::Shown;
use meridian_model::bounds::max_derived_bytes;

use existing::Sides;
pub use own::OwnRules;

use super::{Refused, parse, stored, values};
use crate::formats::dialect;
use crate::json::Node;
use crate::json::text::canonical;
use crate::objects::{Id, Index, ObjectValue, SAFE_VALUE, Type};
use crate::rule_model::grammar::{Grammar, is_numbered, set};
use crate::rule_model::{Flag, Kind, Rule, Test, ValueType, Variant};
use crate::stops::{self, without_record};

/// Who decides which users get a copied flag.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Audience {
    /// No user gains the flag.
    OfDestination,
    /// The copy brings percentages, named users and the switch of a new flag, and may replace live rules.
    OfSource,
}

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
    pub remarks: Vec<(Id, Remark)>,
}

/// How a copy differs from its source.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Remark {
    pub kind: RemarkKind,
    /// Continues the name of the object, as in `keeps its 2 named users`.
    pub text: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RemarkKind {
    /// Every copy keeps this of the destination.
    Kept,
    /// A copy with [`Audience::OfSource`] would bring this.
    Withheld,
    NoSafeValue,
}

impl RemarkKind {
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Kept => "kept",
            Self::Withheld => "withheld",
            Self::NoSafeValue => "no_safe_value",
        }
    }

    fn says(self, text: impl Into<String>) -> Remark {
        Remark { kind: self, text: text.into() }
    }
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
    let renumber = |id: &str| renumbered(from, to, id);
    let has_numbers = from.references_from(id).iter().any(|reference| is_numbered(&reference.to));
    if !has_numbers && *other == *id && !from.differs(to, id) {
        return true;
    }
    let (Some(source), Some(destination)) = (stored(from, id), stored(to, &other)) else {
        return ObjectValue::of(from, id) == ObjectValue::of(to, &other);
    };
    let is_same_text = || {
        let copied = replacement(to, &other, &export(from, id, &renumber)?);
        Some(canonical(&copied) == canonical(&to.text(to.get(&other)?)))
    };
    meaning(&source, &renumber) == meaning(&destination, &|id| id.into()) || is_same_text() == Some(true)
}

/// Copies objects with the segments that the destination lacks. Both documents are authored ones, so that no stop spreads.
pub fn copy(
    from: &Index,
    to: &Index,
    ids: &[Id],
    own: &OwnRules,
    audience: Audience,
) -> Result<Copied, Refused> {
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
    let is_segment = |id: &str| stored(from, id).is_some_and(|flag| flag.kind == Kind::Segment);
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
            match counterpart(from, to, needed) {
                Some(_) if alike(from, to, needed) => {}
                Some(other) => copied.differing.push(other),
                None if is_segment(needed) => wanted.push(needed),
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
        let mut text = export(from, id, &renumber).unwrap_or_default();
        // The safe value of a setting stays behind, because a stop in production must not serve a value of staging.
        let is_setting = stored(from, id).is_some_and(|flag| flag.value_type != ValueType::Boolean);
        if is_setting {
            text = set(&text, [(SAFE_VALUE, None)]);
        }
        let (text, remarks) = match to.get(&place) {
            Some(_) => existing::copy(Sides { from, id, to, place: &place, text: &text }, own, audience)?,
            None if is_setting => (text, vec![RemarkKind::NoSafeValue.says("arrives without a safe value")]),
            None => (text, Vec::new()),
        };
        let mut json = Bytes::from(text);
        if audience == Audience::OfDestination {
            json = booleans::with_booleans_of(to, &place, json)?;
            // A segment that is off would turn "not in this segment" on for all users.
            if to.get(&place).is_none() && !is_segment(id) {
                json = stops::stopped(&place, json);
            }
        }
        copied.changes.push((place.clone(), json));
        copied.remarks.extend(remarks.into_iter().map(|remark| (place.clone(), remark)));
        copied.brought.extend((position >= named).then_some(place));
    }
    Ok(copied)
}

/// A copied object with only the salts, targets, switch and safe value that this id has in `to`.
fn replacement(to: &Index, id: &str, text: &str) -> String {
    let pairs = parse(to, id, text, max_derived_bytes(text.len())).zip(stored(to, id));
    adopt(to, id, text, pairs.map(|(copy, present)| pair_rules(&copy.rules, &present.rules)).as_deref())
}

/// Like [`replacement`]. Each rule takes the salt of the stored one at its position in `pairs`, which is `None` without rules.
fn adopt(to: &Index, id: &str, text: &str, pairs: Option<&[Option<usize>]>) -> String {
    let Some(object) = to.get(id) else { return text.to_owned() };
    let adopted = dialect(to.format()).rules.zip(pairs).map(|(grammar, pairs)| {
        let present = to.text(object);
        let [copy, present] = [text, &present].map(|text| without_record(id, text));
        (grammar.adopt)(object.of_type, Node::of(&copy), Node::of(&present), pairs)
    });
    with_safe_value(Node::of(to.source(object)), adopted.unwrap_or_else(|| text.to_owned()))
}

fn with_safe_value(present: Node<'_>, copy: String) -> String {
    match present.member(SAFE_VALUE) {
        Some(safe) if copy.starts_with('{') => set(&copy, [(SAFE_VALUE, Some(safe.text().to_owned()))]),
        _ => copy,
    }
}

pub(super) fn segment_named(index: &Index, grammar: &Grammar, name: &str) -> Option<Id> {
    let usual = (grammar.id)(index, name, Kind::Segment, ValueType::Boolean);
    if !is_numbered(&usual) {
        return index.get(&usual).map(|_| usual);
    }
    let mut ids = index.objects().iter().map(|object| &object.id).filter(|id| is_numbered(id));
    ids.find(|id| (grammar.segment)(index, id).is_some_and(|(_, found)| found == name)).cloned()
}

/// The id in `to` for a comparison. A missing segment must not equal the one that has its number there.
fn renumbered(from: &Index, to: &Index, id: &str) -> Id {
    match (counterpart(from, to, id), Type::split(id)) {
        (Some(other), _) => other,
        (None, Some((of_type, _))) if to.get(id).is_some() => of_type.id("null"),
        (None, _) => id.into(),
    }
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

/// A test in the form that serves to compare.
fn comparable(test: &Test, renumber: &dyn Fn(&str) -> Id) -> Test {
    match test {
        Test::Custom { json } => Test::Custom { json: canonical(json) },
        Test::Segment { segment, negated } => {
            Test::Segment { segment: renumber(segment).to_string(), negated: *negated }
        }
        Test::Attribute { .. } => test.clone(),
    }
}

/// All that a copy can bring, as a text that only serves to compare.
fn meaning(flag: &Flag, renumber: &dyn Fn(&str) -> Id) -> String {
    // Two environments number their unnamed variants by themselves.
    let variant = |it: &Variant| {
        ((!it.name.starts_with(values::UNNAMED)).then(|| it.name.clone()), canonical(&it.value))
    };
    let by_name: BTreeMap<_, _> = flag.variants.iter().map(|it| (&it.name, variant(it))).collect();
    let variants: BTreeSet<_> = by_name.values().collect();
    let rules = flag.rules.iter().map(|rule| {
        let tests = rule.conditions.iter().map(|it| (comparable(&it.test, renumber), it.holds_if_missing));
        let parts: Vec<_> = rule.parts().iter().map(|part| (part.share, by_name.get(&part.gives))).collect();
        (tests.collect::<Vec<_>>(), parts, rule.custom.as_deref().map(canonical), &rule.by, &rule.detail)
    });
    let rules: Vec<_> = rules.collect();
    let otherwise = flag.otherwise.as_ref().map(|name| by_name.get(name));
    format!("{:?}", (&flag.description, &variants, rules, otherwise, &flag.facts.detail))
}
