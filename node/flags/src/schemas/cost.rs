//! Keeps the time of a validation proportional to the size of the value, because the library has no budget of steps.
//!
//! It counts on the value, since the cost of a recursive schema depends on that. It counts each branch that the library may take.

use std::collections::HashMap;

use serde_json::{Map, Value};

use super::keywords::{IN_PLACE, Step, subschemas};
use super::translate::Translation;

/// The subschemas that apply to any one part of a value.
const MAX_COST: usize = 1_000;

/// Subschemas within each other, with references followed. Each takes a part of the stack.
const MAX_LEVELS: usize = 128;

pub(super) struct Excess {
    /// A JSON pointer into the value.
    pub(super) place: String,
    pub(super) why: String,
}

/// With its level.
type Subschema<'a> = (&'a Value, usize);

/// The keywords of a subschema that applies, with its level.
type Applied<'a> = (&'a Map<String, Value>, usize);

struct Walk<'a> {
    targets: HashMap<&'a str, &'a Value>,
}

/// Returns a function that finds the first part of a value that would cost too much.
pub(super) fn meter(schema: &Translation) -> impl Fn(&Value) -> Result<(), Excess> {
    let targets = schema.references.iter().filter_map(|(from, to)| Some((&**from, schema.root.pointer(to)?)));
    let walk = Walk { targets: targets.collect() };
    move |value| walk.visit(value, vec![(&schema.root, 0)])
}

impl<'a> Walk<'a> {
    fn visit(&self, value: &Value, schemas: Vec<Subschema<'a>>) -> Result<(), Excess> {
        let applied = self.expand(value, schemas).map_err(|why| Excess { place: String::new(), why })?;
        if applied.is_empty() {
            return Ok(());
        }
        let descend =
            |step: Step<'_>, part: &Value, find: &dyn Fn(&'a Map<String, Value>) -> Vec<&'a Value>| {
                let schemas = applied
                    .iter()
                    .flat_map(|&(keywords, level)| find(keywords).into_iter().map(move |it| (it, level + 1)));
                self.visit(part, schemas.take(MAX_COST + 1).collect())
                    .map_err(|excess| Excess { place: format!("{step}{}", excess.place), ..excess })
            };
        for (name, field) in value.as_object().into_iter().flatten() {
            descend(Step::Name(name), field, &|keywords| of_field(keywords, name))?;
            descend(Step::Name(name), &"".into(), &|keywords| Vec::from_iter(keywords.get("propertyNames")))?;
        }
        for (position, item) in value.as_array().into_iter().flatten().enumerate() {
            descend(Step::Position(position), item, &|keywords| of_item(keywords, position))?;
        }
        Ok(())
    }

    /// Adds the subschemas that these apply to the same value.
    fn expand(&self, value: &Value, mut waiting: Vec<Subschema<'a>>) -> Result<Vec<Applied<'a>>, String> {
        let (mut applied, mut cost) = (Vec::new(), 0);
        while let Some((schema, level)) = waiting.pop() {
            cost += 1;
            if cost > MAX_COST {
                return Err(format!(
                    "over {MAX_COST} subschemas apply to this value, which is too many to check"
                ));
            }
            if level > MAX_LEVELS {
                return Err(format!(
                    "the schema refers to itself, or nests, over {MAX_LEVELS} levels deep here"
                ));
            }
            let Value::Object(keywords) = schema else { continue };
            // Old drafts ignore the type beside a reference.
            match keywords.get("$ref").and_then(|it| self.targets.get(it.as_str()?)) {
                Some(&target) => waiting.push((target, level + 1)),
                None if has_other_type(keywords, value) => continue,
                None => {}
            }
            let nested =
                IN_PLACE.iter().filter_map(|keyword| Some(subschemas(keyword, keywords.get(*keyword)?)));
            waiting.extend(nested.flatten().map(|(_, it)| (it, level + 1)));
            applied.push((keywords, level));
        }
        Ok(applied)
    }
}

/// The library then looks no further.
fn has_other_type(keywords: &Map<String, Value>, value: &Value) -> bool {
    match keywords.get("type").and_then(Value::as_str) {
        Some("object") => !value.is_object(),
        Some("array") => !value.is_array(),
        Some(_) => value.is_object() || value.is_array(),
        None => false,
    }
}

fn of_field<'a>(keywords: &'a Map<String, Value>, name: &str) -> Vec<&'a Value> {
    let own = keywords.get("properties").and_then(|it| it.get(name));
    let own = own.or_else(|| keywords.get("additionalProperties").or(keywords.get("unevaluatedProperties")));
    let by_pattern =
        keywords.get("patternProperties").and_then(Value::as_object).into_iter().flat_map(Map::values);
    by_pattern.chain(own).collect()
}

fn of_item(keywords: &Map<String, Value>, position: usize) -> Vec<&Value> {
    let found = ["prefixItems", "items", "additionalItems", "unevaluatedItems", "contains"]
        .map(|it| keywords.get(it));
    found
        .into_iter()
        .flatten()
        .filter_map(|it| if it.is_array() { it.get(position) } else { Some(it) })
        .collect()
}
