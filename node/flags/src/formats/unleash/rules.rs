//! Features and segments in the model of rules. Each strategy is a rule, and a user gets the feature if any of them
//! passes.

mod constraints;
mod variants;

use super::{SEGMENTS, is_time};
use crate::json::text::quoted;
use crate::json::{Node, find};
use crate::objects::{Id, Index, Type};
use crate::rule_model::grammar::{
    Grammar, Pair, Renumbering, Source, Writing, as_in, compact, condition, detail, is_version, items, list,
    list_of_texts, set, text, texts, word,
};
use crate::rule_model::vocabulary::Vocabulary;
use crate::rule_model::{Abilities, Flag, Kind, Rule, State, Takes, Test, ValueType};
use variants::VARIANTS;

pub(super) static GRAMMAR: Grammar = Grammar {
    abilities: Abilities {
        value_types: &[ValueType::Boolean],
        operators: &constraints::OPERATORS,
        attributes: &["userId", "email", "country", "sessionId", "appName", "environment", "currentTime"],
        share_step: 1.0,
        negates_segments: false,
        describes_segments: true,
        splits: false,
        weighs_variants: true,
        names_variants: false,
        sets_otherwise: false,
        falls_through: true,
        rest: "Users outside of a rule's percentage continue to the next rule.",
        max_targets: Some(1),
        max_segment_rules: Some(1),
    },
    vocabulary: Vocabulary {
        user_id: "userId",
        foreign_ids: &["userID", "targetingKey"],
        custom_prefixes: &["properties."],
        further_ids: None,
        // SDKs compare the text of a boolean, which has a capital in Python.
        booleans: &[["true", "false"], ["True", "False"]],
    },
    read,
    id,
    blank,
    write,
    renumber,
    adopt,
    rule_members: &[STRATEGIES, CONSTRAINTS],
    deciding_members: &["dependencies", VARIANTS],
    seed: |_, strategy| {
        let parameter = |key| strategy.member(PARAMETERS)?.member(key);
        vec![strategy.member("name"), parameter("groupId"), parameter("stickiness")]
    },
    segment,
    code: |flag| format!("unleash.isEnabled({}, context)", quoted(&flag.name)),
    fits: |takes, text| if takes == Takes::Time { is_time(text) } else { is_version(text, 3..=3) },
    restate: |_, new| new,
    segment_needs_condition: true,
    ignores_case: false,
};

const STRATEGIES: &str = "strategies";
const PARAMETERS: &str = "parameters";
const CONSTRAINTS: &str = "constraints";

/// The title of the strategy at 0 % that stands for no rules, because a feature without a strategy is on for all users.
const NO_USERS: &str = "No users yet";

/// The constraints of a segment without members. Unleash's engine refuses an empty list of values, and would turn off each
/// feature that uses the segment. No constraints would match all users.
const NO_MEMBERS: &str = r#"[{"contextName":"userId","operator":"IN","values":["nobody"]},{"contextName":"userId","operator":"NOT_IN","values":["nobody"]}]"#;

fn id(index: &Index, name: &str, kind: Kind, _: ValueType) -> Id {
    if kind == Kind::Flag {
        return Type::Feature.id(name);
    }
    let segments = index.objects().iter().filter(|object| object.of_type == Type::Segment);
    let highest = segments.filter_map(|segment| segment.name().parse::<i32>().ok()).max().unwrap_or(0);
    Type::Segment.id(&(i64::from(highest) + 1).to_string())
}

fn segment(index: &Index, id: &str) -> Option<(Kind, String)> {
    let segment = index.get(id).filter(|object| object.of_type == Type::Segment)?;
    Some((Kind::Segment, segment_name(Node::of(index.source(segment)).member("name"), segment.name())))
}

fn segment_name(name: Option<Node<'_>>, number: &str) -> String {
    name.and_then(Node::string).filter(|name| !name.is_empty()).map_or(number.to_owned(), Into::into)
}

fn blank(flag: &Flag, _: &str) -> String {
    let name = quoted(&flag.name);
    match flag.kind {
        Kind::Segment => format!(r#"{{"name":{name},"constraints":[]}}"#),
        Kind::Flag => {
            let strategy = placeholder(&flag.name, None);
            format!(r#"{{"name":{name},"type":"release","enabled":true,"strategies":[{strategy}]}}"#)
        }
    }
}

/// It keeps the variants of the `last` strategy for the next one.
fn placeholder(feature: &str, last: Option<Node<'_>>) -> String {
    let kept =
        |key, default: &str| quoted(last.and_then(|it| parameter(it, key)).as_deref().unwrap_or(default));
    let (unit, group) = (kept("stickiness", "default"), kept("groupId", feature));
    let parameters = format!(r#"{{"rollout":"0","stickiness":{unit},"groupId":{group}}}"#);
    let strategy = format!(
        r#"{{"name":"flexibleRollout","title":"{NO_USERS}","parameters":{parameters},"constraints":[]}}"#
    );
    set(&strategy, last.map_or_else(Vec::new, |last| as_in(last, &[VARIANTS])))
}

fn parameter(strategy: Node<'_>, key: &str) -> Option<String> {
    Some(strategy.member(PARAMETERS)?.member(key)?.string()?.into_owned())
}

fn read(source: &Source<'_>) -> Option<Flag> {
    let description = text(source.member("description"));
    if source.of_type == Type::Segment {
        let with = |constraints| Rule {
            conditions: items(constraints).into_iter().map(constraints::read).collect(),
            source: source.node.text().to_owned(),
            ..Rule::default()
        };
        let rule = with(source.member(CONSTRAINTS));
        let rules =
            if rule.has_conditions_of(&with(Some(Node::of(NO_MEMBERS)))) { Vec::new() } else { vec![rule] };
        let name = segment_name(source.member("name"), source.name);
        return Some(Flag { description, rules, ..Flag::boolean(Kind::Segment, &name) });
    }
    let strategies = items(source.member(STRATEGIES));
    let mut flag = Flag { description, ..Flag::boolean(Kind::Flag, source.name) };
    flag.rules = strategies.iter().map(|strategy| read_rule(*strategy)).collect();
    if strategies.is_empty() {
        flag.rules.push(Rule { id: "all".to_owned(), ..Rule::default() });
    }
    flag.facts.stock = variants::read(source.node, &mut flag.rules);
    if matches!(strategies[..], [only] if flag.rules[0].share == 0.0 && text(only.member("title")) == NO_USERS)
    {
        flag.rules.clear();
    }
    flag.facts.detail = [VARIANTS, "dependencies"].map(|key| detail(source.member(key))).join(",");
    // Even at 100 %, SDKs leave out the users who lack what the percentage goes by.
    if let Some(Rule { by: Some(unit), share: 100.0, conditions, .. }) = flag.rules.last()
        && conditions.is_empty()
        && unit != "random"
    {
        flag.facts.caveat = format!(", if {} is set", word(unit));
    }
    read_dependencies(source, &mut flag);
    if source.member("enabled").is_none_or(|enabled| enabled.text() != "true") {
        flag.state = State::Off;
        flag.facts.caveat.clear();
    }
    Some(flag)
}

fn read_dependencies(source: &Source<'_>, flag: &mut Flag) {
    let dependencies = items(source.member("dependencies"));
    for dependency in &dependencies {
        let parent = text(dependency.member("feature"));
        let id = Type::Feature.id(&parent);
        let is_nested = source.index.references_from(&id).iter().any(|it| it.to.starts_with("feature/"));
        let variants = dependency.member("variants").and_then(texts).unwrap_or_default();
        let state = if dependency.member("enabled").is_some_and(Node::is_false) {
            "is off".to_owned()
        } else if variants.is_empty() {
            "is on".to_owned()
        } else {
            format!("gives {}", variants.iter().map(|it| word(it)).collect::<Vec<_>>().join(" or "))
        };
        let parent = word(&parent);
        if is_nested || source.index.get(&id).is_none() {
            let fault = if is_nested { "has dependencies itself" } else { "does not exist" };
            flag.notes.push(format!("Everybody gets off, because it depends on {parent}, which {fault}."));
            flag.facts.caveat = format!(", because {parent} {fault}");
            flag.facts.is_blocked = true;
            return;
        }
        flag.notes.push(format!("The rules apply only if {parent} {state} for the user."));
        flag.facts.caveat = match dependencies.len() {
            1 => format!(", if {parent} {state}"),
            count => format!(", if {count} dependencies hold"),
        };
    }
}

/// The parameter that has the share of a strategy.
fn share_key(strategy: &str) -> Option<&'static str> {
    match strategy {
        "flexibleRollout" => Some("rollout"),
        "gradualRolloutUserId" | "gradualRolloutSessionId" | "gradualRolloutRandom" => Some("percentage"),
        _ => None,
    }
}

fn read_rule(strategy: Node<'_>) -> Rule {
    let members = strategy.members();
    let name = text(find(&members, "name"));
    let parameters = find(&members, PARAMETERS).map_or_else(Vec::new, Node::members);
    let parameter = |key| find(&parameters, key).and_then(Node::string);
    let mut conditions = Vec::new();
    let share = match &*name {
        "default" => Some(100),
        "userWithId" => parameter("userIds").map(|ids| {
            let ids: Vec<_> = ids.split(',').map(|id| id.trim().to_owned()).collect();
            let json =
                format!(r#"{{"contextName":"userId","operator":"IN","values":{}}}"#, list_of_texts(&ids));
            conditions.push(constraints::read(Node::of(&json)));
            100
        }),
        // SDKs disagree on these without a group.
        "gradualRolloutUserId" | "gradualRolloutSessionId" if parameter("groupId").is_none() => None,
        _ => {
            share_key(&name).and_then(parameter).and_then(|it| it.parse::<u8>().ok()).filter(|it| *it <= 100)
        }
    };
    let by = match &*name {
        "flexibleRollout" => variants::unit(strategy),
        "gradualRolloutSessionId" => Some("sessionId".into()),
        "gradualRolloutRandom" => Some("random".into()),
        _ => None,
    };
    conditions.extend(items(find(&members, SEGMENTS)).into_iter().map(|number| {
        let segment = Type::Segment.id(number.text()).to_string();
        condition(number.text(), Some(Test::Segment { segment, negated: false }))
    }));
    conditions.extend(items(find(&members, CONSTRAINTS)).into_iter().map(constraints::read));
    Rule {
        id: text(find(&members, "id")),
        conditions,
        share: share.map_or(100.0, f64::from),
        custom: share
            .is_none()
            .then(|| compact(&set(strategy.text(), [(CONSTRAINTS, None), (SEGMENTS, None)]))),
        by,
        source: strategy.text().to_owned(),
        detail: detail(find(&members, VARIANTS)),
        ..Rule::default()
    }
}

fn write(writing: &Writing<'_>) -> String {
    let mut members = Vec::from_iter(writing.description());
    members.extend(writing.target("project"));
    match &writing.rules[..] {
        [rule] if writing.old.kind == Kind::Segment => {
            members.push((CONSTRAINTS, Some(constraints::write(rule))))
        }
        [] if writing.old.rules.is_empty() => {}
        [] if writing.old.kind == Kind::Segment => members.push((CONSTRAINTS, Some(NO_MEMBERS.to_owned()))),
        [] => {
            let last = variants::example(writing.node, &writing.old.facts.stock.usual);
            let strategy = placeholder(&writing.old.name, last.as_ref().map(variants::stored));
            members.push((STRATEGIES, Some(list([strategy]))));
        }
        // The rule that stands for no strategies.
        [all]
            if all.keeps_conditions()
                && all.keeps_result()
                && all.old.is_some_and(|it| it.source.is_empty()) => {}
        rules => members.push((STRATEGIES, Some(list(rules.iter().map(|pair| write_rule(writing, pair)))))),
    }
    set(writing.node.text(), members)
}

/// What a new strategy begins with: the group and the variants with which users keep what the stored ones give them.
fn new_strategy(writing: &Writing<'_>, rule: &Rule) -> String {
    let wanted = rule.variants();
    let example = if wanted.is_empty() { None } else { variants::example(writing.node, wanted) };
    let like = example.as_ref().map_or(Node::of("{}"), variants::stored);
    let by = rule.by.as_ref().filter(|by| *by != GRAMMAR.vocabulary.user_id);
    let group_of = |stored: &Rule| {
        if stored.by.as_ref() == by { parameter(variants::stored(stored), "groupId") } else { None }
    };
    let divides_alike = wanted.len() > 1 && !items(like.member(VARIANTS)).is_empty();
    let group = if divides_alike {
        parameter(like, "groupId")
    } else {
        writing.shared_seed(rule, group_of).or_else(|| parameter(like, "groupId"))
    };
    let group = ("groupId", Some(quoted(group.as_ref().unwrap_or(&writing.old.name))));
    match variants::unit(like) {
        // A rollout would leave out the users who lack the unit of the variants.
        Some(unit) if divides_alike && rule.share == 100.0 && by.is_none() => {
            let parameters = set("{}", [("stickiness", Some(quoted(&unit))), group]);
            let variants = variants::write(wanted, writing.node, like, Some(unit));
            set(r#"{"name":"default"}"#, [(PARAMETERS, Some(parameters)), (VARIANTS, variants)])
        }
        _ => {
            let unit = quoted(rule.by.as_deref().unwrap_or("default"));
            let parameters = set(r#"{"rollout":"0"}"#, [("stickiness", Some(unit)), group]);
            let variants = variants::write(wanted, writing.node, like, by.cloned());
            set(r#"{"name":"flexibleRollout"}"#, [(PARAMETERS, Some(parameters)), (VARIANTS, variants)])
        }
    }
}

fn write_rule(writing: &Writing<'_>, pair: &Pair<'_>) -> String {
    let rule = pair.new;
    let stored = pair.old.filter(|old| !old.source.is_empty());
    let base = match (&rule.custom, stored) {
        (_, Some(old)) if pair.keeps_conditions() && pair.keeps_result() => return old.source.clone(),
        (Some(custom), _) if stored.is_none_or(|old| old.custom != rule.custom) => custom.clone(),
        (_, Some(old)) => old.source.clone(),
        (_, None) => new_strategy(writing, rule),
    };
    let base = Node::of(&base);
    let name = text(base.member("name"));
    let mut members = Vec::new();
    if rule.custom.is_none() && (name != "default" || rule.share != 100.0) {
        let parameters = base.member(PARAMETERS).unwrap_or(Node::of("{}"));
        let key = if stored.is_some_and(|old| old.custom.is_some()) { None } else { share_key(&name) };
        let mut changes = vec![(key.unwrap_or("rollout"), Some(format!("\"{}\"", rule.share.round() as u8)))];
        if key.is_none() {
            members.push(("name", Some(quoted("flexibleRollout"))));
            changes.push(("userIds", None));
            let defaults =
                [("stickiness", rule.by.as_deref().unwrap_or("default")), ("groupId", &writing.old.name)];
            let missing = defaults.into_iter().filter(|(key, _)| parameters.member(key).is_none());
            changes.extend(missing.map(|(key, value)| (key, Some(quoted(value)))));
        }
        members.push((PARAMETERS, Some(set(parameters.text(), changes))));
    }
    if stored.is_some_and(|old| old.variants() != rule.variants()) {
        members.push((VARIANTS, variants::write(rule.variants(), writing.node, base, variants::unit(base))));
        // The SDK for Node throws for variants without parameters, and SDKs disagree without a group.
        if name == "default" && rule.share == 100.0 && parameter(base, "groupId").is_none() {
            let parameters = base.member(PARAMETERS).map_or("{}", Node::text);
            members.push((PARAMETERS, Some(set(parameters, [("groupId", Some(quoted(&writing.old.name)))]))));
        }
    }
    let segments = rule.conditions.iter().filter_map(|condition| match &condition.test {
        Test::Segment { segment, .. } => Type::split(segment).map(|(_, number)| number),
        Test::Attribute { .. } | Test::Custom { .. } => None,
    });
    let segments = Some(list(segments)).filter(|it| it != "[]" || base.member(SEGMENTS).is_some());
    members.extend([(CONSTRAINTS, Some(constraints::write(pair))), (SEGMENTS, segments)]);
    set(base.text(), members)
}

fn renumber(id: &str, object: Node<'_>, new_id: &Renumbering<'_>) -> String {
    let number = |id: &str| Type::split(&new_id(id)).map(|(_, number)| number.to_owned());
    if matches!(Type::split(id), Some((Type::Segment, _))) {
        return set(object.text(), [("id", number(id))]);
    }
    let Some(strategies) = object.member(STRATEGIES) else { return object.text().to_owned() };
    let strategies =
        strategies.items().into_iter().map(|strategy| match &items(strategy.member(SEGMENTS))[..] {
            [] => strategy.text().to_owned(),
            segments => {
                let numbers = segments.iter().filter_map(|old| number(&Type::Segment.id(old.text())));
                set(strategy.text(), [(SEGMENTS, Some(list(numbers)))])
            }
        });
    set(object.text(), [(STRATEGIES, Some(list(strategies)))])
}

fn adopt(of_type: Type, copy: Node<'_>, stored: Node<'_>, pairs: &[Option<usize>]) -> String {
    if of_type == Type::Segment {
        return copy.text().to_owned();
    }
    let stored_strategies = items(stored.member(STRATEGIES));
    let strategies = items(copy.member(STRATEGIES)).into_iter().enumerate().map(|(position, strategy)| {
        let Some(old) = pairs.get(position).and_then(|pair| stored_strategies.get((*pair)?)) else {
            return strategy.text().to_owned();
        };
        // The group is the salt.
        let group = old.member(PARAMETERS).and_then(|parameters| parameters.member("groupId"));
        let parameters = strategy.member(PARAMETERS).filter(|it| it.member("groupId").is_some());
        let mut members = as_in(*old, &["id"]);
        if let (Some(group), Some(parameters)) = (group, parameters) {
            members
                .push((PARAMETERS, Some(set(parameters.text(), [("groupId", Some(group.text().into()))]))));
        }
        set(strategy.text(), members)
    });
    let mut members = as_in(stored, &["enabled", "project", "createdAt", "lastSeenAt"]);
    members.push((STRATEGIES, Some(list(strategies))));
    set(copy.text(), members)
}
