//! Flags and evaluators in the model of rules. A flag's rules are one `if` chain, and a share is a `fractional`.
//! An evaluator is a segment, whose rules are the alternatives of an `or`.

mod conditions;
mod split;

use super::stop;
use crate::json::text::{quoted, splice};
use crate::json::{self, Node};
use crate::objects::{Index, Type};
use crate::rule_model::grammar::{
    Grammar, Pair, Source, Writing, as_in, compact, is_version, list, set, text,
};
use crate::rule_model::vocabulary::Vocabulary;
use crate::rule_model::{Abilities, Flag, Kind, Part, Rule, State, Test, ValueType, Variant};
use conditions::operation;
use split::Split;

pub(super) static GRAMMAR: Grammar = Grammar {
    abilities: Abilities {
        value_types: &[ValueType::Boolean, ValueType::Text, ValueType::Number, ValueType::Json],
        operators: &conditions::OPERATORS,
        attributes: &[USER_ID, "email", "country", "locale", "version"],
        share_step: 0.01,
        negates_segments: true,
        describes_segments: false,
        splits: true,
        weighs_variants: false,
        names_variants: true,
        sets_otherwise: true,
        falls_through: false,
        rest: "Users outside of a rule's percentage get what everybody else gets. Later rules are not tried for them.",
        max_targets: Some(1),
        max_segment_rules: None,
    },
    vocabulary: Vocabulary {
        user_id: USER_ID,
        // A context has any attributes beside its id.
        foreign_ids: &[],
        custom_prefixes: &[],
        further_ids: None,
        // A list with such a text gets the boolean too.
        booleans: &[["true", "false"]],
    },
    read,
    id: |_, name, kind, _| if kind == Kind::Segment { Type::Evaluator } else { Type::Flag }.id(name),
    blank,
    write,
    renumber: |_, object, _| object.text().to_owned(),
    adopt,
    rule_members: &["variants", "defaultVariant", "targeting"],
    deciding_members: &[],
    seed: |_, result| vec![Split::read(result).and_then(|split| split.seed)],
    segment,
    code,
    fits: |_, text| is_version(text, 1..=3),
    restate: |_, new| new,
    segment_needs_condition: true,
    ignores_case: false,
};

pub(super) const USER_ID: &str = "targetingKey";

/// The targeting of a flag without its stop, and without the form of a stop in which it was published.
fn unstopped(flag: Node<'_>) -> Option<Node<'_>> {
    /// Each one reads the rules again.
    const MAX_STOPS: usize = 8;
    let members = flag.members();
    let mut targeting = json::find(&members, "targeting");
    for _ in 0..MAX_STOPS {
        let Some(stop) = stop::read_in(&members, targeting?) else { break };
        targeting = stop.old;
    }
    targeting.filter(|it| it.kind() != json::Kind::Null && !it.is_empty())
}

/// The targeting behind the stop of the stored flag, if that has one.
fn stopped_as(stored: Node<'_>, targeting: Option<String>) -> Option<String> {
    let Some(stop) = stop::read(&stored.members()) else { return targeting };
    Some(stop.before(targeting.as_deref()))
}

fn segment(index: &Index, id: &str) -> Option<(Kind, String)> {
    let evaluator = index.get(id).filter(|object| object.of_type == Type::Evaluator)?;
    Some((Kind::Segment, evaluator.name().to_owned()))
}

fn code(flag: &Flag) -> String {
    let (of_type, default) = match flag.value_type {
        ValueType::Boolean => ("Boolean", "false"),
        ValueType::Text => ("String", "\"\""),
        ValueType::Number => ("Number", "0"),
        ValueType::Json => ("Object", "{}"),
    };
    format!("await client.get{of_type}Value({}, {default}, context)", quoted(&flag.name))
}

fn blank(flag: &Flag, _: &str) -> String {
    let (variants, default) = match (flag.kind, flag.value_type) {
        (Kind::Segment, _) => return "{}".to_owned(),
        (_, ValueType::Boolean) => (r#"{"on":true,"off":false}"#, "off"),
        (_, ValueType::Text) => (r#"{"default":""}"#, "default"),
        (_, ValueType::Number) => (r#"{"default":0}"#, "default"),
        (_, ValueType::Json) => (r#"{"default":{}}"#, "default"),
    };
    format!(r#"{{"state":"ENABLED","variants":{variants},"defaultVariant":"{default}"}}"#)
}

/// A rule as it is stored.
struct Link<'a> {
    /// `None` at the end of the chain.
    test: Option<Node<'a>>,
    result: Node<'a>,
    /// Whether the test is its own result, so that `result` is not in the text.
    is_implied: bool,
}

/// The rules of a flag, and the variant that ends their chain.
fn chain<'a>(targeting: Option<Node<'a>>, flag: &Flag) -> (Vec<Link<'a>>, Option<String>) {
    let mut links = Vec::new();
    let mut next = targeting;
    while let Some((_, arguments)) = next.and_then(operation).filter(|(name, _)| name == "if")
        && next.and_then(Split::read).is_none()
    {
        let (pairs, last) = arguments.as_chunks();
        links.extend(pairs.iter().map(|[test, result]| Link {
            test: Some(*test),
            result: *result,
            is_implied: false,
        }));
        next = last.first().copied().filter(|last| last.kind() != json::Kind::Null);
    }
    let Some(last) = next else { return (links, None) };
    let end = variant(last, flag);
    // A comparison gives the variants "true" and "false", or the default if it cannot compare.
    let compares = flag.facts.default == "false"
        && flag.value("true").is_some()
        && conditions::read(last).iter().all(|condition| matches!(condition.test, Test::Attribute { .. }));
    if compares {
        links.push(Link { test: Some(last), result: Node::of("\"true\""), is_implied: true });
    } else if end.is_none() {
        links.push(Link { test: None, result: last, is_implied: false });
    }
    (links, end)
}

/// The variant that a literal names. Providers look up a boolean by its text.
fn variant(literal: Node<'_>, flag: &Flag) -> Option<String> {
    let name = if literal.kind() == json::Kind::Bool { literal.text().into() } else { literal.string()? };
    flag.value(&name).map(|_| name.into_owned())
}

fn read(source: &Source<'_>) -> Option<Flag> {
    if source.of_type == Type::Evaluator {
        let rules = conditions::alternatives(source.node).into_iter().map(|test| Rule {
            conditions: conditions::read(test),
            source: test.text().to_owned(),
            ..Rule::default()
        });
        return Some(Flag { rules: rules.collect(), ..Flag::boolean(Kind::Segment, source.name) });
    }
    read_flag(source.name, source.node)
}

fn read_flag(name: &str, node: Node<'_>) -> Option<Flag> {
    let members = node.members();
    let member = |key| json::find(&members, key);
    let variants = member("variants")?.members();
    let value_type = match variants.first()?.1.kind() {
        json::Kind::Bool => ValueType::Boolean,
        json::Kind::String => ValueType::Text,
        json::Kind::Number => ValueType::Number,
        json::Kind::Null | json::Kind::Array | json::Kind::Object => ValueType::Json,
    };
    let variants =
        variants.into_iter().map(|(name, it)| Variant { name: name.into(), value: compact(it.text()) });
    let described = member("metadata").and_then(|metadata| metadata.member("description"));
    let mut flag = Flag {
        name: name.to_owned(),
        description: text(described.or(member("description"))),
        value_type,
        variants: variants.collect(),
        ..Flag::default()
    };
    if text(member("state")) == "DISABLED" {
        flag.state = State::Off;
    } else if let Some(stop) = stop::read(&members) {
        flag.state = State::Stopped;
        flag.facts.while_inactive = Some(stop.variant.into_owned());
    }
    let default = member("defaultVariant").and_then(|name| variant(name, &flag));
    flag.facts.default = default.clone().unwrap_or_default();
    let (links, end) = chain(unstopped(node), &flag);
    flag.facts.hides_default = end.is_some() && end != default;
    flag.otherwise = end.or(default);
    flag.rules = links.iter().map(|link| read_rule(link, &flag)).collect();
    flag.facts.hides_default |=
        flag.rules.iter().any(|rule| rule.conditions.is_empty() && rule.custom.is_none());
    Some(flag)
}

fn read_rule(link: &Link<'_>, flag: &Flag) -> Rule {
    let conditions = link.test.map(conditions::read).unwrap_or_default();
    let rule = Rule { conditions, source: link.result.text().to_owned(), ..Rule::default() };
    let split = Split::read(link.result);
    let by = split.as_ref().and_then(Split::unit).filter(|name| name != USER_ID);
    let whole = split.as_ref().map_or(Some(link.result), |split| split.whole);
    if let Some(gives) = whole.and_then(|literal| variant(literal, flag)) {
        return Rule { gives, by, ..rule };
    }
    let Some(mut parts) = split.filter(|split| split.whole.is_none()).and_then(|split| parts(&split, flag))
    else {
        return Rule { custom: Some(compact(link.result.text())), ..rule };
    };
    if parts.len() > 1 && parts.last().map(|part| &part.gives) == flag.otherwise.as_ref() {
        parts.pop();
    }
    let Part { share, gives } = parts.remove(0);
    Rule { share, gives, also: parts, by, ..rule }
}

/// The buckets of a `fractional`, in hundredths of a percent. `None` if that would hide one.
fn parts(split: &Split<'_>, flag: &Flag) -> Option<Vec<Part>> {
    let bucket = |bucket: &Node<'_>| match bucket.items()[..] {
        [name] => Some((variant(name, flag)?, 1)),
        [name, weight] => Some((variant(name, flag)?, u64::from(weight.text().parse::<u32>().ok()?))),
        _ => None,
    };
    let buckets: Vec<_> = split.buckets.iter().map(bucket).collect::<Option<_>>()?;
    let total: u64 = buckets.iter().map(|(_, weight)| weight).sum();
    if !(1..=i32::MAX as u64).contains(&total) {
        return None;
    }
    // The borders are rounded, and not the shares, so that these add up to 100.
    let border = |weight: u64| (weight * 10_000 + total / 2) / total;
    let mut below = 0;
    let parts = buckets.into_iter().map(|(gives, weight)| {
        let hundredths = border(below + weight) - border(below);
        below += weight;
        (hundredths > 0 || weight == 0).then_some(Part { share: hundredths as f64 / 100.0, gives })
    });
    parts.collect()
}

fn write(writing: &Writing<'_>) -> String {
    let (old, new, stored) = (writing.old, writing.new, writing.node);
    if old.kind == Kind::Segment {
        return conditions::write_alternatives(&writing.rules);
    }
    let mut members = Vec::new();
    if new.variants != old.variants {
        let variants: Vec<_> =
            new.variants.iter().map(|it| format!("{}:{}", quoted(&it.name), it.value)).collect();
        members.push(("variants", Some(format!("{{{}}}", variants.join(",")))));
    }
    let targeting = write_chain(writing);
    // Without its end, a chain leaves the other users to the default.
    if new.otherwise != old.otherwise || new.value(&old.facts.default).is_none() || targeting.is_none() {
        members.push(("defaultVariant", Some(new.otherwise.as_deref().map_or("null".to_owned(), quoted))));
    }
    if targeting.as_deref() != unstopped(stored).map(Node::text) {
        members.push(("targeting", stopped_as(stored, targeting)));
    }
    let metadata = stored.member("metadata");
    let mut notes = Vec::from_iter(writing.target("flagSetId"));
    let has_own = stored.member("description").is_some();
    if !has_own || metadata.is_some_and(|metadata| metadata.member("description").is_some()) {
        notes.extend(writing.description());
    }
    if has_own {
        members.extend(writing.description());
    }
    if !notes.is_empty() {
        members
            .push(("metadata", Some(set(metadata.map_or("{}", Node::text), notes)).filter(|it| it != "{}")));
    }
    set(stored.text(), members)
}

fn write_chain(writing: &Writing<'_>) -> Option<String> {
    let (old, new) = (writing.old, writing.new);
    let stored = unstopped(writing.node);
    let is_kept = |(position, pair): (usize, &Pair<'_>)| {
        pair.old_position == Some(position) && pair.keeps_conditions() && pair.keeps_result()
    };
    let (links, end) = chain(stored, old);
    if new.otherwise == old.otherwise
        && writing.rules.len() == old.rules.len()
        && writing.rules.iter().enumerate().all(is_kept)
    {
        return stored.map(|stored| stored.text().to_owned());
    }
    let mut arguments = Vec::new();
    for (position, pair) in writing.rules.iter().enumerate() {
        let link = pair.old_position.map(|position| &links[position]);
        let keeps_rest = new.otherwise == old.otherwise || pair.new.rest() == 0.0;
        let result = match link {
            Some(link) if pair.keeps_result() && keeps_rest => link.result.text().to_owned(),
            _ => write_result(writing, pair.new, pair.old.and_then(|old| Split::read(Node::of(&old.source)))),
        };
        let is_end = position + 1 == writing.rules.len() && pair.new.conditions.is_empty();
        if !is_end || !result.starts_with('{') {
            let stored =
                link.and_then(|link| link.test).filter(|it| pair.keeps_conditions() && it.text() != "true");
            arguments.push(stored.map_or_else(|| conditions::write(pair), |test| test.text().to_owned()));
        }
        arguments.push(result);
    }
    if arguments.len() < 2 {
        return arguments.pop();
    } else if arguments.len().is_multiple_of(2) && end.is_some() {
        arguments.extend(new.otherwise.as_deref().map(quoted));
    }
    Some(format!(r#"{{"if":{}}}"#, list(arguments)))
}

/// A stored split keeps its seed, and so its users. A new one shares the seed of another.
fn write_result(writing: &Writing<'_>, rule: &Rule, stored: Option<Split<'_>>) -> String {
    let flag = writing.new;
    if let Some(custom) = &rule.custom {
        return custom.clone();
    }
    let is_whole = rule.share == 100.0 && rule.also.is_empty();
    if is_whole && rule.by.is_none() && stored.is_none() {
        return quoted(&rule.gives);
    }
    let unit = rule.by.as_deref().unwrap_or(USER_ID);
    let has_unit = |split: &Split<'_>| split.unit().as_deref().unwrap_or(USER_ID) == unit;
    let shared = || writing.shared_seed(rule, |other| Split::read(Node::of(&other.source)).filter(has_unit));
    let seed = match stored.or_else(shared) {
        Some(split) => split.seed.map(|seed| seed.text().to_owned()),
        None => Some(split::common_seed(unit, &flag.name)),
    };
    if is_whole {
        return split::write_whole(seed.as_deref(), &rule.gives);
    }
    // The rule's own part comes first, so that its users keep it when it grows.
    let mut parts = rule.parts();
    if let Some(otherwise) = &flag.otherwise
        && rule.rest() > 0.0
    {
        parts.push(Part { share: rule.rest(), gives: otherwise.into() });
    }
    let scale = if parts.iter().all(|part| part.share.fract() == 0.0) { 1.0 } else { 100.0 };
    let bucket = |part: &Part| format!("[{},{}]", quoted(&part.gives), (part.share * scale).round() as u32);
    let buckets: Vec<_> = parts.iter().map(bucket).collect();
    split::write(seed.as_deref(), buckets.iter().map(String::as_str))
}

/// The targeting of a copy, in which each split has the seed of its stored counterpart unless it goes by something else.
fn with_seeds_of(copy: Node<'_>, stored: Node<'_>, pairs: &[Option<usize>]) -> Option<String> {
    let targeting = unstopped(copy)?;
    let (Some(new), Some(old)) = (read_flag("", copy), read_flag("", stored)) else {
        return Some(targeting.text().to_owned());
    };
    let (stored_links, _) = chain(unstopped(stored), &old);
    let (links, _) = chain(Some(targeting), &new);
    let results = links.iter().zip(&new.rules).zip(pairs).filter_map(|((link, rule), pair)| {
        let seed = Split::read(stored_links.get((*pair)?)?.result)?.seed.map(Node::text);
        let result = match Split::read(link.result) {
            _ if rule.custom.is_some() || link.is_implied => return None,
            Some(_) if rule.by != old.rules[(*pair)?].by => return None,
            Some(split) if split.whole.is_none() => {
                split::write(seed, split.buckets.iter().map(|it| it.text()))
            }
            Some(_) | None => split::write_whole(seed, &rule.gives),
        };
        Some((link.result, result))
    });
    Some(splice(targeting.text(), results))
}

fn adopt(of_type: Type, copy: Node<'_>, stored: Node<'_>, pairs: &[Option<usize>]) -> String {
    if of_type == Type::Evaluator {
        return copy.text().to_owned();
    }
    let targeting = with_seeds_of(copy, stored, pairs);
    let [metadata, stored_metadata] =
        [copy, stored].map(|it| it.member("metadata").unwrap_or(Node::of("{}")));
    let metadata = set(metadata.text(), as_in(stored_metadata, &["flagSetId"]));
    let mut members = as_in(stored, &["state", "key"]);
    members.push(("targeting", targeting));
    members.push(("metadata", Some(metadata).filter(|it| !Node::of(it).is_empty())));
    set(copy.text(), members)
}
