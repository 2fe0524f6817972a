//! Statsig's operators. Each gives a result only where Server Core and the legacy SDKs for Node and Python agree.

use std::borrow::Cow;
use std::cmp::Ordering;
use std::collections::BTreeMap;

use serde_json::Value;

use super::project::Condition;
use crate::budget::{Meter, text_steps};
use crate::trial::Kind;
use crate::trial::judge::{Unknown, short};

/// `fact` describes the value.
pub(super) fn holds(
    condition: &Condition,
    value: Option<&Value>,
    fact: &str,
    meter: &mut Meter,
) -> Result<bool, Unknown> {
    meter.charge(steps(condition, value))?;
    let target = &condition.target_value;
    let operator = condition.operator();
    let is_in = |case, matches| is_in(value, target, case, matches);
    let not = |holds: Option<bool>| holds.map(|holds| !holds);
    let agreed = match operator {
        "any" => is_in(Case::Ignored, |value, item| value == item),
        "none" => not(is_in(Case::Ignored, |value, item| value == item)),
        // Only Server Core ignores a set here.
        _ if target.is_object() => None,
        "any_case_sensitive" => is_in(Case::Exact, |value, item| value == item),
        "none_case_sensitive" => not(is_in(Case::Exact, |value, item| value == item)),
        "str_starts_with_any" => is_in(Case::Ignored, |value, item| value.starts_with(item)),
        "str_ends_with_any" => is_in(Case::Ignored, |value, item| value.ends_with(item)),
        "str_contains_any" => is_in(Case::Ignored, |value, item| value.contains(item)),
        "str_contains_none" => not(is_in(Case::Ignored, |value, item| value.contains(item))),
        "eq" => equals(value, target),
        "neq" => not(equals(value, target)),
        "str_matches" => {
            let unread =
                || Unknown("a pattern is too costly, or has syntax that not all SDKs know".to_owned());
            let pattern = condition.pattern.as_ref().ok_or_else(unread)?;
            match value {
                // The legacy SDK for Node matches the name of the missing value.
                None => (!pattern.is_match("undefined", meter)? && !pattern.is_match("null", meter)?)
                    .then_some(false),
                // In Python, `$` also matches before a last line break.
                Some(Value::String(text)) if text.ends_with('\n') => None,
                // `\w` and `\b` know only ASCII in JavaScript.
                Some(Value::String(text))
                    if text.is_ascii() || !target.as_str().unwrap_or_default().contains('\\') =>
                {
                    Some(pattern.is_match(text, meter)?)
                }
                Some(_) => None,
            }
        }
        "gt" | "gte" | "lt" | "lte" => value.map_or(Some(false), |value| {
            Some(meets(operator, number(value)?.partial_cmp(&number(target)?)?))
        }),
        "version_gt" | "version_gte" | "version_lt" | "version_lte" | "version_eq" | "version_neq" => {
            value.map_or(Some(false), |value| versions(&operator["version_".len()..], value, target))
        }
        "before" | "after" | "on" => value.map_or(Some(false), |value| times(operator, value, target)),
        "array_contains_any" | "array_contains_none" | "array_contains_all" | "not_array_contains_all" => {
            value.and_then(Value::as_array).map_or(Some(false), |value| lists(operator, value, target))
        }
        _ => return Err(Unknown(format!("not all SDKs know the operator \"{}\"", short(operator)))),
    };
    agreed.ok_or_else(|| {
        let way_out = if kind(condition) == Some(Kind::Time) && value.is_some_and(Value::is_string) {
            ": give milliseconds since 1970"
        } else {
            ""
        };
        Unknown::disagreement(format_args!("about \"{operator}\" when {fact}{way_out}"))
    })
}

/// Only an operator with `contains` runs through the user's value once for each item.
fn steps(condition: &Condition, value: Option<&Value>) -> usize {
    let items = condition.target_value.as_array().filter(|_| condition.operator().contains("contains"));
    let value_bytes = value.map_or(0, |value| value.to_string().len());
    condition.source_bytes / 2 + items.map_or(1, Vec::len) * text_steps(value_bytes)
}

pub(super) fn kind(condition: &Condition) -> Option<Kind> {
    Some(match (condition.operator(), &condition.target_value) {
        ("eq" | "neq", Value::Null) => return None,
        ("eq" | "neq", Value::Bool(_)) => Kind::Boolean,
        ("eq" | "neq", Value::Number(_)) | ("gt" | "gte" | "lt" | "lte", _) => Kind::Number,
        ("before" | "after" | "on", _) => Kind::Time,
        (operator, _) if operator.starts_with("version_") => Kind::Version,
        (operator, _) if operator.contains("array_") => Kind::List,
        _ => Kind::Text,
    })
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Case {
    Exact,
    Ignored,
}

fn is_in(value: Option<&Value>, target: &Value, case: Case, matches: fn(&str, &str) -> bool) -> Option<bool> {
    let items: Vec<Cow<'_, str>> = match target {
        Value::Array(items) => items.iter().map(text).collect::<Option<_>>()?,
        // Server Core never matches a key with capitals.
        Value::Object(set) if set.keys().any(|key| key.chars().any(char::is_uppercase)) => return None,
        Value::Object(set) => set.keys().map(|key| key.as_str().into()).collect(),
        Value::Null => Vec::new(),
        _ => return None,
    };
    let Some(value) = value else {
        // Server Core takes a missing value for an empty text, and the legacy SDK for Node for its name.
        let names = ["", "null", "undefined"];
        return (!items.iter().any(|item| names.contains(&&**item))).then_some(false);
    };
    let given = text(value)?;
    let any = |fold: fn(&str) -> String| {
        let given = fold(&given);
        items.iter().any(|item| matches(&given, &fold(item)))
    };
    match case {
        // Python writes `True`.
        Case::Exact if value.is_boolean() => None,
        Case::Exact => same(any(str::to_owned), distinct(&items).any(|item| matches(&given, item))),
        Case::Ignored if given.is_ascii() && items.iter().all(|item| item.is_ascii()) => {
            Some(any(str::to_lowercase))
        }
        // Only Python takes `ß` for `ss`.
        Case::Ignored => same(any(str::to_lowercase), any(str::to_uppercase)),
    }
}

/// Of the items that differ only in letter case, Server Core keeps the last.
fn distinct<'a>(items: &'a [Cow<'a, str>]) -> impl Iterator<Item = &'a str> {
    BTreeMap::from_iter(items.iter().map(|item| (item.to_lowercase(), &**item))).into_values()
}

fn same(one: bool, other: bool) -> Option<bool> {
    (one == other).then_some(one)
}

/// `None` for values that languages write differently.
fn text(value: &Value) -> Option<Cow<'_, str>> {
    match value {
        Value::String(text) => Some(text.into()),
        Value::Number(number) if number.as_f64().is_none_or(|it| it.abs() > 1e15) => None,
        Value::Number(number) if number.is_f64() && number.as_f64()?.fract() == 0.0 => None,
        Value::Number(_) | Value::Bool(_) => Some(value.to_string().into()),
        Value::Null | Value::Array(_) | Value::Object(_) => None,
    }
}

fn equals(value: Option<&Value>, target: &Value) -> Option<bool> {
    match (value, target) {
        (None, _) | (_, Value::Null) => Some(value.is_none() && target.is_null()),
        (Some(Value::Number(value)), Value::Number(target)) => Some(value.as_f64() == target.as_f64()),
        (Some(Value::String(value)), Value::String(target)) => Some(value == target),
        (Some(Value::Bool(value)), Value::Bool(target)) => Some(value == target),
        // Only JavaScript converts between types.
        _ => None,
    }
}

fn number(value: &Value) -> Option<f64> {
    value.as_f64().or_else(|| value.as_str()?.parse().ok()).filter(|number| number.is_finite())
}

fn meets(operator: &str, order: Ordering) -> bool {
    match operator {
        "gt" | "after" => order.is_gt(),
        "lt" | "before" => order.is_lt(),
        "gte" => order.is_ge(),
        "lte" => order.is_le(),
        "neq" => order.is_ne(),
        _ => order.is_eq(),
    }
}

/// Compares part by part up to a hyphen. A part with letters fails every comparison that reaches it.
fn versions(operator: &str, value: &Value, target: &Value) -> Option<bool> {
    let mut left = value.as_str()?.split('-').next()?.split('.');
    let mut right = target.as_str()?.split('-').next()?.split('.');
    loop {
        let parts = match [left.next(), right.next()] {
            [None, None] => return Some(meets(operator, Ordering::Equal)),
            parts => parts.map(|part| part.unwrap_or("0").trim()),
        };
        match parts.map(str::parse::<u32>) {
            [Ok(left), Ok(right)] if left == right => {}
            [Ok(left), Ok(right)] => return Some(meets(operator, left.cmp(&right))),
            _ => {
                return parts.iter().any(|part| !is_number_elsewhere(part)).then_some(false);
            }
        }
    }
}

/// Whether JavaScript or Python reads it as a number.
fn is_number_elsewhere(part: &str) -> bool {
    part.is_empty() || part.starts_with('0') || part.parse::<f64>().is_ok()
}

/// The legacy SDK for Python reads only numbers and drops milliseconds. Legacy SDKs take the day of their time zone.
fn times(operator: &str, value: &Value, target: &Value) -> Option<bool> {
    /// A smaller number counts seconds, except in a rule that Server Core reads.
    const FIRST_MS: u64 = 10_000_000_000;
    const LONGEST_DAY_MS: u64 = 25 * 3_600_000;
    let target_ms = target.as_u64().or_else(|| target.as_str()?.parse().ok()).filter(|it| *it >= FIRST_MS)?;
    let value_ms = value.as_u64().map(|it| if it < FIRST_MS { it * 1_000 } else { it })?;
    match operator {
        "on" if value_ms == target_ms => Some(true),
        "on" => (value_ms.abs_diff(target_ms) > LONGEST_DAY_MS).then_some(false),
        _ => same(
            meets(operator, value_ms.cmp(&target_ms)),
            meets(operator, (value_ms / 1_000).cmp(&(target_ms / 1_000))),
        ),
    }
}

fn lists(operator: &str, value: &[Value], target: &Value) -> Option<bool> {
    let given: Vec<_> = value.iter().map(Value::as_str).collect::<Option<_>>()?;
    let items: Vec<Cow<'_, str>> =
        target.as_array()?.iter().map(|it| Some(it.as_str()?.into())).collect::<Option<_>>()?;
    let has = |item: &str| given.contains(&item);
    if operator.ends_with("_all") {
        let has_all = same(items.iter().all(|item| has(item)), distinct(&items).all(has))?;
        Some(has_all == (operator == "array_contains_all"))
    } else {
        let has_any = same(items.iter().any(|item| has(item)), distinct(&items).any(has))?;
        Some(has_any == (operator == "array_contains_any"))
    }
}
