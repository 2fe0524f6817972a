//! Writes a first schema from the present values: their types, and the members that all of them have.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Map, Value, json};

use super::portable::MAX_BYTES;
use super::values::values;
use crate::objects::Index;

/// Stays within the bound on levels.
const MAX_DEPTH: usize = 16;

/// Whether a flag has values other than booleans.
pub fn is_worth_a_schema(index: &Index, id: &str) -> bool {
    values(index, id).iter().any(|it| !it.value.is_boolean())
}

/// Describes fewer levels of a value whose schema would be too large.
pub fn infer(index: &Index, id: &str) -> String {
    let placed = values(index, id);
    let values: Vec<_> = placed.iter().map(|it| &it.value).collect();
    let mut texts = (0..=MAX_DEPTH).rev().map(|depth| format!("{:#}\n", schema(&values, depth)));
    texts.find(|text| text.len() <= MAX_BYTES).unwrap_or_default()
}

fn schema(values: &[&Value], depth: usize) -> Value {
    let mut types: BTreeSet<_> = values.iter().map(|value| type_name(value)).collect();
    if types.contains("number") {
        types.remove("integer");
    }
    let mut schema = match Vec::from_iter(types)[..] {
        // Nothing tells what such a value may become.
        [] | ["null"] => return json!({}),
        [only] => json!({ "type": only }),
        ref several => json!({ "type": several }),
    };
    let Some(depth) = depth.checked_sub(1) else { return schema };
    let items: Vec<_> = values.iter().filter_map(|value| value.as_array()).flatten().collect();
    if !items.is_empty() {
        schema["items"] = self::schema(&items, depth);
    }
    let objects: Vec<_> = values.iter().filter_map(|value| value.as_object()).collect();
    let mut members = BTreeMap::<&String, Vec<&Value>>::new();
    for (name, value) in objects.iter().copied().flatten() {
        members.entry(name).or_default().push(value);
    }
    let required: Vec<_> =
        members.iter().filter(|(_, found)| found.len() == objects.len()).map(|(name, _)| name).collect();
    if !required.is_empty() {
        schema["required"] = json!(required);
    }
    if !members.is_empty() {
        let properties = members.iter().map(|(name, found)| ((*name).clone(), self::schema(found, depth)));
        schema["properties"] = properties.collect::<Map<_, _>>().into();
    }
    schema
}

fn type_name(value: &Value) -> &'static str {
    match value {
        Value::Null => "null",
        Value::Bool(_) => "boolean",
        Value::Number(number) if number.is_i64() || number.is_u64() => "integer",
        Value::Number(_) => "number",
        Value::String(_) => "string",
        Value::Array(_) => "array",
        Value::Object(_) => "object",
    }
}
