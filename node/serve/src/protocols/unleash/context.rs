//! Reads the context of a request to the frontend API, as Unleash's server does.

use meridian_evaluation::{Context, read_context};
use serde_json::Value;

use crate::http::evaluation::ContextError;

/// These count as missing if they are empty. All users with `userId=` would otherwise be one user.
const NEVER_EMPTY: [&str; 4] = ["userId", "remoteAddress", "appName", "environment"];

/// `userId=7&properties[plan]=pro`. A repeated name is a list.
pub(super) fn of_query(query: &[u8]) -> Context {
    let mut top = Context::new();
    let mut properties = Context::new();
    for (name, value) in form_urlencoded::parse(query) {
        let member = match name.strip_prefix("properties[").and_then(|rest| rest.strip_suffix(']')) {
            Some(property) => properties.entry(property),
            None => top.entry(name),
        };
        match member.or_insert(Value::Null) {
            Value::String(earlier) => earlier.extend([",", &value]),
            vacant => *vacant = value.into(),
        }
    }
    merge(top, properties)
}

/// `{"context":{…}}`, or the context alone.
pub(super) fn of_body(body: &[u8]) -> Result<Context, ContextError> {
    if body.is_empty() {
        return Ok(Context::new());
    }
    let mut body: Context = read_context(body).ok_or(ContextError::Malformed)?;
    let mut top = match body.remove("context") {
        None => body,
        Some(Value::Object(context)) => context,
        Some(_) => return Err(ContextError::Malformed),
    };
    let properties = match top.remove("properties") {
        Some(Value::Object(properties)) => properties,
        _ => Context::new(),
    };
    let mut context = merge(top, properties);
    // A browser's SDK writes a list into a query in this way.
    for list in context.values_mut().filter(|value| value.is_array()) {
        *list = with_commas(list).into();
    }
    Ok(context)
}

/// If a name is in both, Unleash's own fields count at the top, and the others in `properties`.
fn merge(mut top: Context, properties: Context) -> Context {
    top.retain(|name, value| !(value.is_null() || value == "" && NEVER_EMPTY.contains(&name.as_str())));
    for (name, value) in properties {
        let is_own = name == "sessionId" || NEVER_EMPTY.contains(&name.as_str());
        if !(is_own && top.contains_key(&name)) {
            top.insert(name, value);
        }
    }
    top
}

fn with_commas(value: &Value) -> String {
    match value {
        Value::Array(items) => items.iter().map(with_commas).collect::<Vec<_>>().join(","),
        Value::String(text) => text.clone(),
        Value::Bool(_) | Value::Number(_) => value.to_string(),
        Value::Null | Value::Object(_) => String::new(),
    }
}
