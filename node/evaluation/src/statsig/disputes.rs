//! Recognizes the comparisons in which the legacy SDKs for Node and Python may differ from Server Core. An explanation
//! cannot tell there, because it does not know the application's SDK.

use std::collections::HashSet;

use serde_json::Value;

use super::condition::{Check, Comparison};
use super::operand::number;
use super::operator::{Operator, Order};

/// `value` is `null` if the user lacks it.
pub(super) fn is_disputed(comparison: &Comparison, value: &Value) -> bool {
    let target = &comparison.target.json;
    let operator = match &comparison.check {
        Check::Listed(_) => return !value.is_null() && !value.is_string(),
        Check::Matches { source, .. } => return is_match_disputed(comparison, &source.text, value),
        Check::Operator(operator) => *operator,
    };
    match operator {
        Operator::AnyOf => is_text_disputed(value, target),
        // Only Server Core ignores a set here.
        _ if target.is_object() => true,
        Operator::StartsWith | Operator::EndsWith | Operator::Contains => is_text_disputed(value, target),
        // Python writes `True`.
        Operator::AnyOfExactly => is_text_disputed(value, target) || value.is_boolean() || has_twins(target),
        // Only JavaScript converts between types.
        Operator::Equals => {
            let is_same_type = std::mem::discriminant(value) == std::mem::discriminant(target);
            !value.is_null() && !target.is_null() && (!is_same_type || value.is_array())
        }
        _ if value.is_null() => false,
        Operator::Number(_) => [value, target].iter().any(|it| !number(it).is_some_and(f64::is_finite)),
        Operator::Version(_) => is_version_disputed(value) || is_version_disputed(target),
        Operator::Time(order) => is_time_disputed(value, target, order).unwrap_or(true),
        Operator::HasAny { .. } | Operator::HasAll { .. } => {
            let has_only_texts =
                |list: &Value| list.as_array().is_some_and(|it| it.iter().all(Value::is_string));
            value.is_array() && (!has_only_texts(value) || !has_only_texts(target) || has_twins(target))
        }
    }
}

/// JavaScript and Python read these parts of Rust's syntax differently, or not at all.
pub(super) fn is_portable(pattern: &str) -> bool {
    let parts = ["(?", "[[", "&&", r"\p", r"\P", r"\A", r"\z", r"\x{", r"\u{", r"\<", r"\>"];
    let pattern = pattern.replace("(?:", "(");
    !parts.iter().any(|part| pattern.contains(part))
}

fn is_match_disputed(comparison: &Comparison, pattern: &str, value: &Value) -> bool {
    match value {
        // The legacy SDK for Node matches the name of the missing value.
        Value::Null => crate::Budget::full().spend(|meter| {
            let mut matches =
                |name| comparison.check.pattern().is_none_or(|it| it.is_match(name, meter).unwrap_or(true));
            matches("undefined") || matches("null")
        }),
        // In Python, `$` also matches before a last line break. `\w` and `\b` know only ASCII in JavaScript.
        Value::String(text) => text.ends_with('\n') || !text.is_ascii() && pattern.contains('\\'),
        _ => true,
    }
}

fn is_text_disputed(value: &Value, target: &Value) -> bool {
    let items: Vec<&str> = match target {
        Value::Array(items) if items.iter().any(is_written_differently) => return true,
        Value::Array(items) => items.iter().filter_map(Value::as_str).collect(),
        // Server Core never matches a key with capitals.
        Value::Object(set) if set.keys().any(|key| key.chars().any(char::is_uppercase)) => return true,
        Value::Object(set) => set.keys().map(String::as_str).collect(),
        Value::Null => Vec::new(),
        _ => return true,
    };
    // Server Core takes a missing value for an empty text, and the legacy SDK for Node for its name.
    if value.is_null() {
        return items.iter().any(|item| ["", "null", "undefined"].contains(item));
    }
    // Only Python takes `ß` for `ss`.
    let has_odd_case =
        |text: &str| !text.is_ascii() && text.to_uppercase().to_lowercase() != text.to_lowercase();
    is_written_differently(value) || items.into_iter().chain(value.as_str()).any(has_odd_case)
}

/// Whether languages make different texts of it.
fn is_written_differently(value: &Value) -> bool {
    match value {
        Value::String(_) | Value::Bool(_) => false,
        Value::Number(number) => {
            number.as_f64().is_none_or(|it| it.abs() > 1e15 || number.is_f64() && it.fract() == 0.0)
        }
        Value::Null | Value::Array(_) | Value::Object(_) => true,
    }
}

/// Whether two items differ only in letter case. Server Core then keeps the last.
fn has_twins(target: &Value) -> bool {
    let items: HashSet<&str> = target.as_array().into_iter().flatten().filter_map(Value::as_str).collect();
    items.iter().map(|item| item.to_lowercase()).collect::<HashSet<_>>().len() < items.len()
}

/// Whether a part is a number only for JavaScript or Python.
fn is_version_disputed(version: &Value) -> bool {
    let Some(version) = version.as_str().and_then(|it| it.split('-').next()) else { return true };
    let is_number_elsewhere =
        |part: &str| part.is_empty() || part.starts_with('0') || part.parse::<f64>().is_ok();
    version.split('.').map(str::trim).any(|part| part.parse::<u32>().is_err() && is_number_elsewhere(part))
}

/// The legacy SDK for Python reads only numbers and drops milliseconds. Legacy SDKs take the day of their time zone.
fn is_time_disputed(value: &Value, target: &Value, order: Order) -> Option<bool> {
    /// A smaller number counts seconds, except in a rule that Server Core reads.
    const FIRST_MS: u64 = 10_000_000_000;
    const LONGEST_DAY_MS: u64 = 25 * 3_600_000;
    let target_ms = target.as_u64().or_else(|| target.as_str()?.parse().ok()).filter(|it| *it >= FIRST_MS)?;
    let value_ms = value.as_u64().map(|it| if it < FIRST_MS { it * 1_000 } else { it })?;
    let is_close = match order {
        Order::Equal => value_ms.abs_diff(target_ms) <= LONGEST_DAY_MS,
        _ => value_ms / 1_000 == target_ms / 1_000,
    };
    Some(is_close && value_ms != target_ms)
}
