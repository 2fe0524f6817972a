//! Finds the values that a schema is for.

use serde_json::Value;

use super::DOCUMENT;
use crate::json::Node;
use crate::json::text::Layout;
use crate::objects::{Index, SAFE_VALUE, Type};
use crate::stops::lift;

pub(super) struct Placed {
    /// Continues a sentence, as in ` in the variant "large"`. Empty for the only value.
    pub(super) place: String,
    pub(super) value: Value,
}

/// As they were published, because a schema never stands in the way of a stop.
pub(super) fn values(index: &Index, id: &str) -> Vec<Placed> {
    let only = |value| vec![Placed { place: String::new(), value }];
    if id == DOCUMENT {
        return only(serde_json::from_slice(index.document()).unwrap_or_default());
    }
    let Some(object) = index.get(id) else { return Vec::new() };
    let lifted = lift(object.of_type, Node::of(index.source(object)), Layout::default());
    let flag: Value = serde_json::from_str(&lifted).unwrap_or_default();
    let in_variant = |name: &str, value| Placed { place: format!(" in the variant {name:?}"), value };
    match object.of_type {
        Type::Flag => flag["variants"]
            .as_object()
            .into_iter()
            .flatten()
            .map(|(name, it)| in_variant(name, it.clone()))
            .collect(),
        Type::Feature => {
            let variants =
                [&flag].into_iter().chain(items(&flag["strategies"])).flat_map(|it| items(&it["variants"]));
            variants
                .filter_map(|it| Some(in_variant(it["name"].as_str()?, payload(&it["payload"])?)))
                .collect()
        }
        Type::Gate | Type::Config | Type::Layer => {
            let own = [("its default value", "defaultValue"), ("its safe value", SAFE_VALUE)];
            let own = own.into_iter().map(|(place, key)| (place.to_owned(), &flag[key]));
            let of_rules = (1..)
                .zip(items(&flag["rules"]))
                .map(|(number, rule)| (format!("rule {number}"), &rule["returnValue"]));
            // A safe value that is a text names a rule, and a rule that delegates to an experiment has no value of its own.
            let given = own
                .chain(of_rules)
                .filter(|(_, value)| value.is_object() || value.is_boolean() && object.of_type == Type::Gate);
            given
                .map(|(place, value)| Placed { place: format!(" in {place}"), value: value.clone() })
                .collect()
        }
        Type::Entry => only(flag),
        _ => Vec::new(),
    }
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
