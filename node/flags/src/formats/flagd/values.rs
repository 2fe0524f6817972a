//! The values of a flag that its schema is for.

use serde_json::Value;

use crate::formats::dialect::Placed;

pub(super) fn of_flag(flag: Value) -> Vec<Placed> {
    flag["variants"]
        .as_object()
        .into_iter()
        .flatten()
        .map(|(name, value)| Placed::in_variant(name, value.clone()))
        .collect()
}
