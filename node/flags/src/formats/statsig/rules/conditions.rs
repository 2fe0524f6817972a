//! Statsig's conditions in the model of rules. The name of an attribute tells the type of its condition.

use super::{GRAMMAR, USER_ID};
use crate::json::text::quoted;
use crate::json::{Kind, Members, Node, find};
use crate::objects::{Index, Type};
use crate::rule_model::grammar::{Pair, as_in, condition, items, list, list_of_texts, set, text, texts};
use crate::rule_model::{Case, Condition, Operator, Takes, Test, countries};

pub(super) const OPERATORS: [(Operator, &str); 21] = [
    (Operator::IsOneOf, "any"),
    (Operator::IsNoneOf, "none"),
    (Operator::Contains, "str_contains_any"),
    (Operator::ContainsNone, "str_contains_none"),
    (Operator::StartsWith, "str_starts_with_any"),
    (Operator::EndsWith, "str_ends_with_any"),
    (Operator::Matches, "str_matches"),
    (Operator::Below, "lt"),
    (Operator::AtMost, "lte"),
    (Operator::Above, "gt"),
    (Operator::AtLeast, "gte"),
    (Operator::VersionIs, "version_eq"),
    (Operator::VersionIsNot, "version_neq"),
    (Operator::VersionBelow, "version_lt"),
    (Operator::VersionAtMost, "version_lte"),
    (Operator::VersionAbove, "version_gt"),
    (Operator::VersionAtLeast, "version_gte"),
    (Operator::IsSet, "neq"),
    (Operator::IsNotSet, "eq"),
    (Operator::InIdList, "in_segment_list"),
    (Operator::NotInIdList, "not_in_segment_list"),
];

const EXACT: &str = "_case_sensitive";
const ENVIRONMENT: &str = "environment.";
pub(super) const CUSTOM_IDS: &str = "customIDs.";

/// SDKs take these from the user agent, unless the user has them.
const OF_USER_AGENT: [&str; 4] = ["os_name", "os_version", "browser_name", "browser_version"];

/// Reads a condition, or the one that a key names. `None` for one that all users meet.
pub(super) fn read(index: &Index, place: Node<'_>, shared_bytes: &mut usize) -> Option<Condition> {
    let json = match place.string().and_then(|key| index.condition(&key)) {
        Some(shared) if shared.len() > *shared_bytes => {
            let sentence = "a long condition holds".to_owned();
            return Some(Condition { sentence, ..condition(place.text(), None) });
        }
        Some(shared) => {
            *shared_bytes -= shared.len();
            shared
        }
        None => place.text(),
    };
    let members = Node::of(json).members();
    let of_type = text(find(&members, "type"));
    let sentence = match &*of_type {
        "public" => return None,
        "user_bucket" => "the user is in a certain range of buckets",
        "current_time" => "a condition on the time holds",
        _ => "",
    };
    Some(Condition { sentence: sentence.to_owned(), ..condition(json, test(&of_type, &members)) })
}

/// The bucket below which a condition holds, if it asks for that.
pub(super) fn bucket_bound(condition: &Condition) -> Option<f64> {
    let Test::Custom { json } = &condition.test else { return None };
    let members = Node::of(json).members();
    let is_bound = text(find(&members, "type")) == "user_bucket" && text(find(&members, "operator")) == "lt";
    if !is_bound {
        return None;
    }
    find(&members, "targetValue")?.number().map(f64::ceil)
}

fn test(of_type: &str, members: &Members<'_>) -> Option<Test> {
    let [field, unit, word] = ["field", "idType", "operator"].map(|key| text(find(members, key)));
    let target = find(members, "targetValue").filter(|value| value.kind() != Kind::Null);
    let has_prefix = [ENVIRONMENT, CUSTOM_IDS].iter().any(|prefix| field.starts_with(prefix));
    let attribute = match of_type {
        "pass_gate" | "fail_gate" => {
            let segment = Type::Gate.id(&target?.string()?).to_string();
            return Some(Test::Segment { segment, negated: of_type == "fail_gate" });
        }
        "unit_id" if unit.eq_ignore_ascii_case(USER_ID) => USER_ID.to_owned(),
        "unit_id" => format!("{CUSTOM_IDS}{unit}"),
        _ if field.is_empty() || has_prefix => return None,
        "environment_field" => format!("{ENVIRONMENT}{field}"),
        "user_field" | "ip_based" | "ua_based" => field,
        _ => return None,
    };
    let exact = word.strip_suffix(EXACT).filter(|word| ["any", "none"].contains(word));
    let operator = GRAMMAR.abilities.operator(exact.unwrap_or(&word))?;
    let values = match (operator.takes(), target) {
        (Takes::Nothing | Takes::Texts, None) => Vec::new(),
        (Takes::Texts, Some(list)) => texts(list)?,
        (Takes::Number, Some(number)) if number.kind() == Kind::Number => vec![number.text().to_owned()],
        (Takes::Text | Takes::Version, Some(value)) => vec![value.string()?.into_owned()],
        _ => return None,
    };
    Some(Test::Attribute { attribute, operator, values, case: exact.map(|_| Case::Exact) })
}

/// The list of a rule's conditions, each in its place. `unit` is the spec's type of id.
pub(super) fn write(pair: &Pair<'_>, unit: &str) -> String {
    let new = |of_type: &str, field: &str, unit: &str| {
        let field = if field.is_empty() { "null".to_owned() } else { quoted(field) };
        format!(
            r#"{{"type":"{of_type}","targetValue":null,"operator":null,"field":{field},"additionalValues":{{}},"idType":{}}}"#,
            quoted(unit)
        )
    };
    if pair.new.conditions.is_empty() {
        return list([new("public", "", unit)]);
    }
    list(pair.new.conditions.iter().map(|Condition { test, .. }| match test {
        _ if let Some(stored) = pair.stored(test) => stored.to_owned(),
        Test::Custom { json } => json.clone(),
        Test::Segment { segment, negated } => {
            let name = Type::split(segment).map(|(_, name)| quoted(name));
            set(&new(if *negated { "fail_gate" } else { "pass_gate" }, "", unit), [("targetValue", name)])
        }
        Test::Attribute { attribute, operator, values, case } => {
            let is_id_list = matches!(operator, Operator::InIdList | Operator::NotInIdList);
            let base = match &**attribute {
                _ if let Some(similar) = pair.similar(attribute) => similar.to_owned(),
                _ if let Some(field) = attribute.strip_prefix(ENVIRONMENT) => {
                    new("environment_field", field, unit)
                }
                _ if let Some(unit) = attribute.strip_prefix(CUSTOM_IDS) => new("unit_id", "", unit),
                USER_ID if is_id_list => new("unit_id", "", USER_ID),
                countries::ATTRIBUTE => new("ip_based", attribute, unit),
                field if OF_USER_AGENT.contains(&field) => new("ua_based", field, unit),
                field => new("user_field", field, unit),
            };
            let word = GRAMMAR.abilities.word(*operator).unwrap_or_default();
            let is_exact = *case == Some(Case::Exact) && ["any", "none"].contains(&word);
            let word = quoted(&[word, if is_exact { EXACT } else { "" }].concat());
            let target = match operator.takes() {
                Takes::Texts => list_of_texts(values),
                Takes::Number => values.concat(),
                Takes::Nothing => "null".to_owned(),
                Takes::Text | Takes::Version | Takes::Time => quoted(&values.concat()),
            };
            set(&base, [("operator", Some(word)), ("targetValue", Some(target)), ("checksum", None)])
        }
    }))
}

/// The conditions of a copied rule, with the salts of the stored rule's buckets.
pub(super) fn adopt(copy: Node<'_>, stored: Node<'_>) -> String {
    let is_bucket = |condition: &Node<'_>| text(condition.member("type")) == "user_bucket";
    let mut buckets = items(stored.member("conditions")).into_iter().filter(is_bucket);
    list(items(copy.member("conditions")).into_iter().map(|condition| {
        match is_bucket(&condition).then(|| buckets.next()).flatten() {
            Some(bucket) => set(condition.text(), as_in(bucket, &["additionalValues"])),
            None => condition.text().to_owned(),
        }
    }))
}
