//! The values of a flag that its schema is for.

use serde_json::Value;

use crate::formats::dialect::Placed;

pub(super) fn of_flag(flag: Value) -> Vec<Placed> {
    let variants =
        [&flag].into_iter().chain(items(&flag["strategies"])).flat_map(|it| items(&it["variants"]));
    variants
        .filter_map(|it| Some(Placed::in_variant(it["name"].as_str()?, payload(&it["payload"])?)))
        .collect()
}

fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

/// Unleash stores each payload as a text.
fn payload(payload: &Value) -> Option<Value> {
    let text = payload["value"].as_str()?;
    let is_json = matches!(payload["type"].as_str(), Some("json" | "number"));
    Some(is_json.then(|| serde_json::from_str(text).ok()).flatten().unwrap_or_else(|| text.into()))
}
