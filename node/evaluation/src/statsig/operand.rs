//! The two sides of a comparison, with the conversions that Server Core makes.

use std::borrow::Cow;
use std::collections::HashMap;

use chrono::{DateTime, NaiveDateTime};
use serde_json::Value;

/// What a condition compares with.
pub(super) struct Target {
    pub(super) json: Value,
    /// The items of a list by their lower case. Of the items that differ only in letter case, the last stays.
    pub(super) items: HashMap<String, String>,
}

impl Target {
    pub(super) fn new(json: Value) -> Self {
        let items = json.as_array().into_iter().flatten().map(written);
        Self { items: items.map(|item| (item.to_lowercase(), item.into_owned())).collect(), json }
    }

    pub(super) fn time_ms(&self) -> Option<i64> {
        let parsed = self.json.as_str().and_then(|text| text.parse().ok().or_else(|| date_ms(text)));
        parsed.or_else(|| Some(number(&self.json)? as i64))
    }
}

/// A text as it is, and any other value as JSON.
pub(super) fn written(value: &Value) -> Cow<'_, str> {
    value.as_str().map_or_else(|| value.to_string().into(), Cow::Borrowed)
}

/// A user's value as a text. A number has no trailing `.0`.
pub(super) fn text(value: &Value) -> Option<Cow<'_, str>> {
    match value {
        Value::Null | Value::Object(_) => None,
        Value::Number(number) => Some(number.as_f64()?.to_string().into()),
        Value::Bool(_) | Value::String(_) | Value::Array(_) => Some(written(value)),
    }
}

pub(super) fn number(value: &Value) -> Option<f64> {
    value.as_f64().or_else(|| value.as_str()?.parse().ok())
}

/// A user's value as milliseconds since 1970.
pub(super) fn time_ms(value: &Value) -> Option<i64> {
    /// A smaller number counts seconds.
    const FIRST_MS: u64 = 10_000_000_000;
    let time = match value {
        // Server Core reads no date with a fraction or an offset. Pages write such dates, and `statsig-node` reads them.
        Value::String(text) => text.parse().ok().or_else(|| date_ms(text))?,
        other => {
            other.as_i64().or_else(|| other.as_f64().filter(|it| it.fract() == 0.0).map(|it| it as i64))?
        }
    };
    Some(if time.unsigned_abs() < FIRST_MS { time * 1_000 } else { time })
}

fn date_ms(text: &str) -> Option<i64> {
    let in_utc = || NaiveDateTime::parse_from_str(text, "%Y-%m-%d %H:%M:%S").map(|it| it.and_utc());
    let date = DateTime::parse_from_rfc3339(text).map(|it| it.to_utc()).or_else(|_| in_utc());
    Some(date.ok()?.timestamp_millis())
}

/// About the size of a value's JSON.
pub(super) fn size_bytes(value: &Value) -> usize {
    match value {
        Value::String(text) => text.len(),
        Value::Array(items) => items.iter().map(|item| 8 + size_bytes(item)).sum(),
        Value::Object(members) => {
            members.iter().map(|(key, member)| 8 + key.len() + size_bytes(member)).sum()
        }
        Value::Null | Value::Bool(_) | Value::Number(_) => 24,
    }
}
