//! Gates, configs and layers in the model of rules. A segment is a gate with `entity: "segment"`.
//!
//! The first rule whose conditions hold decides, and users outside of its share get the default value.

mod conditions;

use std::collections::HashMap;

use crate::json::text::{canonical, quoted};
use crate::json::{self, Node, find};
use crate::objects::{Connection, Id, Index, Type};
use crate::rule_model::grammar::{
    Grammar, OFF, ON, Pair, Source, Writing, as_in, compact, detail, is_version, items, list, list_of_texts,
    salt, set, text, word,
};
use crate::rule_model::vocabulary::Vocabulary;
use crate::rule_model::{Abilities, Flag, Kind, Rule, State, Test, ValueType, Variant};

pub(super) static GRAMMAR: Grammar = Grammar {
    abilities: Abilities {
        value_types: &[ValueType::Boolean, ValueType::Json],
        operators: &conditions::OPERATORS,
        attributes: &[
            USER_ID,
            "email",
            "country",
            "locale",
            "appVersion",
            "ip",
            "os_name",
            "os_version",
            "browser_name",
            "browser_version",
            "environment.tier",
        ],
        share_step: 0.01,
        negates_segments: true,
        describes_segments: true,
        splits: false,
        weighs_variants: false,
        names_variants: false,
        sets_otherwise: true,
        falls_through: false,
        rest: "Users outside of a rule's percentage get what everybody else gets. Later rules are not tried for them.",
        max_targets: None,
        max_segment_rules: None,
    },
    vocabulary: Vocabulary {
        user_id: USER_ID,
        foreign_ids: &["userId", "targetingKey"],
        custom_prefixes: &["custom.", "privateAttributes."],
        further_ids: Some(conditions::CUSTOM_IDS),
        booleans: &[],
    },
    read,
    id,
    blank,
    write,
    renumber: |_, object, _| object.text().to_owned(),
    adopt,
    rule_members: &["rules", "defaultValue"],
    deciding_members: &["idType", "salt"],
    seed: |spec, rule| vec![spec.member("salt"), salt_of(rule), rule.member("idType")],
    segment,
    code,
    fits: |_, text| is_version(text, 1..=4),
    restate,
    segment_needs_condition: false,
    ignores_case: true,
};

const USER_ID: &str = "userID";
const SEGMENT_PREFIX: &str = "segment:";

fn id(_: &Index, name: &str, kind: Kind, value_type: ValueType) -> Id {
    match (kind, value_type) {
        (Kind::Segment, _) => Type::Gate.id(&format!("{SEGMENT_PREFIX}{name}")),
        (Kind::Flag, ValueType::Boolean) => Type::Gate.id(name),
        (Kind::Flag, _) => Type::Config.id(name),
    }
}

fn segment(index: &Index, id: &str) -> Option<(Kind, String)> {
    let gate = index.get(id).filter(|object| object.of_type == Type::Gate)?;
    let (kind, name) = kind_and_name(&gate.kind, gate.name());
    Some((kind, name.to_owned()))
}

fn kind_and_name<'a>(entity: &str, key: &'a str) -> (Kind, &'a str) {
    match entity {
        "segment" => (Kind::Segment, key.strip_prefix(SEGMENT_PREFIX).unwrap_or(key)),
        _ => (Kind::Flag, key),
    }
}

fn code(flag: &Flag) -> String {
    let method = match Type::split(&flag.id) {
        Some((Type::Gate, _)) => "checkGate",
        Some((Type::Layer, _)) => "getLayer",
        _ if flag.facts.headline.is_some() => "getExperiment",
        _ => "getDynamicConfig",
    };
    format!("statsig.{method}(user, {})", quoted(&flag.name))
}

fn blank(flag: &Flag, salt: &str) -> String {
    let (of_type, entity, value) = match (flag.kind, flag.value_type) {
        (Kind::Segment, _) => ("feature_gate", "segment", "false"),
        (Kind::Flag, ValueType::Boolean) => ("feature_gate", "feature_gate", "false"),
        (Kind::Flag, _) => ("dynamic_config", "dynamic_config", "{}"),
    };
    format!(
        r#"{{"type":"{of_type}","entity":"{entity}","salt":"{salt}","enabled":true,"defaultValue":{value},"rules":[],"idType":"{USER_ID}"}}"#
    )
}

fn read(source: &Source<'_>) -> Option<Flag> {
    // Such a layer merges the values of several rules.
    let merges = source.member("useNewLayerEval").is_some_and(|it| it.text() == "true");
    if merges || !matches!(source.of_type, Type::Gate | Type::Config | Type::Layer) {
        return None;
    }
    let entity = text(source.member("entity"));
    let (kind, name) = kind_and_name(&entity, source.name);
    let mut reader = Reader {
        index: source.index,
        flag: Flag::boolean(kind, name),
        names: HashMap::new(),
        shared_bytes: source.shared_bytes,
    };
    if source.of_type != Type::Gate {
        reader.flag.value_type = ValueType::Json;
        reader.flag.variants.clear();
    }
    let default = source.member("defaultValue")?;
    let otherwise = reader.variant(default)?;
    let stored = items(source.member("rules"));
    let rules: Vec<_> = stored.iter().map(|rule| reader.rule(*rule)).collect();
    let mut flag = reader.flag;
    flag.description = text(source.member("description"));
    flag.state =
        if source.member("enabled").is_some_and(Node::is_false) { State::Off } else { State::Active };
    flag.otherwise = Some(otherwise.clone());
    flag.facts.while_inactive = Some(otherwise);
    flag.facts.default = canonical(default.text());
    flag.facts.hides_default = flag.state == State::Active
        && rules.iter().all(|rule| rule.custom.is_none() && rule.share == 100.0)
        && rules.iter().any(|rule| rule.conditions.is_empty());
    flag.facts.detail = ["entity", "idType", "isActive", "explicitParameters"]
        .map(|key| detail(source.member(key)))
        .join(",");
    flag.rules = rules;
    if entity == "experiment" {
        let shares = name_groups(&mut flag.rules);
        let count = stored.iter().filter(|rule| is_group(**rule)).count();
        let shares = if shares.len() == count { format!(" ({})", shares.join(", ")) } else { String::new() };
        flag.facts.headline = (count > 1).then(|| format!("an experiment with {count} groups{shares}"));
    }
    // SDKs apply an override before they look at the switch.
    let references = source.index.references_from(&source.of_type.id(source.name));
    if let Some(other) = references.iter().find(|reference| reference.connection == Connection::ReplacedBy) {
        flag.facts.caveat = ", unless an override applies".to_owned();
        flag.notes.push(format!("An override gives some users {} instead.", word(&other.to)));
    }
    Some(flag)
}

fn is_group(rule: Node<'_>) -> bool {
    rule.member("isExperimentGroup").is_some_and(|it| it.text() == "true")
}

/// Gives each group its share, and returns these. A group takes the buckets below its bound that no earlier group has taken.
fn name_groups(rules: &mut [Rule]) -> Vec<String> {
    const BUCKETS: f64 = 1_000.0;
    let mut taken = 0.0;
    let mut shares = Vec::new();
    for rule in rules.iter_mut().filter(|rule| is_group(Node::of(&rule.source))) {
        let (bound, condition) = match &mut rule.conditions[..] {
            [] => (Some(BUCKETS), None),
            [only] => (conditions::bucket_bound(only), Some(only)),
            _ => (None, None),
        };
        let Some(bound) = bound.map(|bound| bound.clamp(taken, BUCKETS)) else { break };
        let share = (bound - taken) / 10.0;
        taken = bound;
        if let Some(condition) = condition {
            let name = word(&text(Node::of(&rule.source).member("groupName")));
            condition.sentence = format!("the user is in the {share} % of group {name}");
        }
        rule.group_share = Some(share);
        shares.push(format!("{share} %"));
    }
    shares
}

struct Reader<'a> {
    index: &'a Index,
    flag: Flag,
    /// The names of a config's values, by their canonical JSON.
    names: HashMap<String, String>,
    shared_bytes: usize,
}

impl Reader<'_> {
    /// The name of a value. A config's values get made-up names, because the format has none. The default
    /// comes first.
    fn variant(&mut self, value: Node<'_>) -> Option<String> {
        if self.flag.value_type == ValueType::Boolean {
            return Some(if value.text().parse().ok()? { ON } else { OFF }.to_owned());
        } else if value.kind() != json::Kind::Object {
            return None;
        }
        let variants = &mut self.flag.variants;
        let name = self.names.entry(canonical(value.text())).or_insert_with(|| {
            let name =
                if variants.is_empty() { "default".to_owned() } else { format!("value-{}", variants.len()) };
            variants.push(Variant { name: name.clone(), value: compact(value.text()) });
            name
        });
        Some(name.clone())
    }

    fn rule(&mut self, node: Node<'_>) -> Rule {
        let members = node.members();
        let member = |key| find(&members, key).filter(|value| value.kind() != json::Kind::Null);
        let places = items(member("conditions")).into_iter();
        let conditions: Vec<_> =
            places.filter_map(|place| conditions::read(self.index, place, &mut self.shared_bytes)).collect();
        // A disabled spec is served with its holdouts (ADR 0006).
        let applies_while_off = conditions.iter().any(|condition| {
            matches!(&condition.test, Test::Segment { segment, negated: false }
                if self.index.get(segment).is_some_and(|gate| &*gate.kind == "holdout"))
        });
        let unit = text(member("idType"));
        let delegate = member("configDelegate").and_then(Node::string);
        let rule = Rule {
            id: text(member("id")),
            conditions,
            by: (!unit.is_empty() && !unit.eq_ignore_ascii_case(USER_ID)).then_some(unit),
            source: node.text().to_owned(),
            detail: detail(member("groupName")),
            sentence: delegate.map(|name| format!("experiment {}", word(&name))).unwrap_or_default(),
            applies_while_off,
            ..Rule::default()
        };
        let share = member("passPercentage").and_then(Node::number).filter(|it| (0.0..=100.0).contains(it));
        if let Some(share) = share
            && member("configDelegate").is_none()
            && let Some(gives) = member("returnValue").and_then(|value| self.variant(value))
        {
            Rule { share, gives, ..rule }
        } else {
            Rule { custom: Some(compact(&set(node.text(), [("conditions", None)]))), ..rule }
        }
    }
}

/// Turns the default "on" into a last rule, because a gate whose default is true stays on when it is switched off.
fn restate(old: &Flag, mut new: Flag) -> Flag {
    let is_launched = |flag: &Flag| flag.otherwise.as_deref() == Some(ON);
    if old.value_type != ValueType::Boolean
        || old.kind != Kind::Flag
        || is_launched(old)
        || !is_launched(&new)
    {
        return new;
    }
    // Users outside of a rule's share get the default, which is no longer on.
    let is_shared = |rule: &&mut Rule| rule.custom.is_none() && (0.0..100.0).contains(&rule.share);
    for rule in new.rules.iter_mut().filter(is_shared) {
        match &*rule.gives {
            ON => rule.share = 100.0,
            OFF => (rule.gives, rule.share) = (ON.to_owned(), (1e4 - rule.share * 100.0).round() / 100.0),
            _ => {}
        }
    }
    if new.rules.iter().all(|rule| !rule.conditions.is_empty()) {
        new.rules.push(Rule { share: 100.0, gives: ON.to_owned(), ..Rule::default() });
    }
    Flag { otherwise: Some(OFF.to_owned()), ..new }
}

fn write(writing: &Writing<'_>) -> String {
    let (old, new) = (writing.old, writing.new);
    let rules = writing.rules.iter().enumerate().map(|(position, pair)| write_rule(writing, pair, position));
    let default = new.otherwise.as_deref().and_then(|name| new.value(name)).map(str::to_owned);
    let targets = (!new.targets.is_empty()).then(|| list_of_texts(&new.targets));
    let mut members = vec![("rules", Some(list(rules))), ("defaultValue", default)];
    members.extend(writing.description());
    members.extend((new.targets != old.targets).then_some(("targetAppIDs", targets)));
    // Statsig derives these from the rules, so they would be stale.
    members.extend([("checksum", None), ("fieldsUsed", None)]);
    set(writing.node.text(), members)
}

fn write_rule(writing: &Writing<'_>, pair: &Pair<'_>, position: usize) -> String {
    let rule = pair.new;
    let unit = writing.node.member("idType").and_then(Node::string).unwrap_or(USER_ID.into());
    let base = match (&rule.custom, pair.old) {
        (Some(custom), _) if !pair.keeps_result() => custom.clone(),
        (_, Some(old)) => old.source.clone(),
        (_, None) => {
            // The stored text counts, so that a seed that is used again gives another id.
            let id = salt(writing.seed, writing.node.text(), &position.to_string());
            let unit = rule.by.as_deref().unwrap_or(&unit);
            let shared = writing.shared_seed(rule, |stored| salt_by(Node::of(&stored.source), unit));
            // SDKs also hash the salt of the flag, so its name is as good as any, and outlasts its rules.
            let salt = shared.map_or_else(|| quoted(&writing.old.name), |salt| salt.text().to_owned());
            format!(r#"{{"name":"{id}","id":"{id}","salt":{salt},"idType":{}}}"#, quoted(unit))
        }
    };
    let mut members = Vec::new();
    if rule.custom.is_none() {
        let was_custom = pair.old.is_some_and(|old| old.custom.is_some());
        if was_custom || pair.old.is_none_or(|old| old.share != rule.share) {
            members.push(("passPercentage", Some(rule.share.to_string())));
        }
        members.extend(was_custom.then_some(("configDelegate", None)));
        members.push(("returnValue", writing.new.value(&rule.gives).map(str::to_owned)));
    }
    match pair.old {
        Some(old) if pair.keeps_conditions() => members.extend(as_in(Node::of(&old.source), &["conditions"])),
        _ => members.push(("conditions", Some(conditions::write(pair, &unit)))),
    }
    set(&base, members)
}

fn salt_of(rule: Node<'_>) -> Option<Node<'_>> {
    ["salt", "id"].into_iter().find_map(|key| rule.member(key).filter(|it| it.kind() == json::Kind::String))
}

/// `None` if the percentage of the rule goes by another unit.
fn salt_by<'a>(rule: Node<'a>, unit: &str) -> Option<Node<'a>> {
    let own = rule.member("idType").and_then(Node::string).unwrap_or(USER_ID.into());
    if own.eq_ignore_ascii_case(unit) { salt_of(rule) } else { None }
}

fn adopt(_: Type, copy: Node<'_>, stored: Node<'_>, pairs: &[Option<usize>]) -> String {
    let stored_rules = items(stored.member("rules"));
    let rules = items(copy.member("rules")).into_iter().zip(pairs).map(|(rule, pair)| {
        let Some(old) = pair.and_then(|position| stored_rules.get(position)) else {
            let unit = rule.member("idType").and_then(Node::string).unwrap_or(USER_ID.into());
            let is_partial =
                |it: &&Node<'_>| it.member("passPercentage").and_then(Node::number) != Some(100.0);
            let shared = stored_rules.iter().filter(is_partial).find_map(|it| salt_by(*it, &unit));
            return set(rule.text(), shared.map(|salt| ("salt", Some(salt.text().to_owned()))));
        };
        let mut members = as_in(*old, &["name", "id"]);
        // Spelt out, because a copied rule can get another id later.
        members.push(("salt", salt_of(*old).map(|salt| salt.text().to_owned())));
        members.push(("conditions", Some(conditions::adopt(rule, *old))));
        set(rule.text(), members)
    });
    let mut members = as_in(stored, &["salt", "enabled", "targetAppIDs", "version"]);
    members.extend([("rules", Some(list(rules))), ("checksum", None)]);
    set(copy.text(), members)
}
