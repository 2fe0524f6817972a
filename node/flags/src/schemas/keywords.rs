//! The keywords of drafts 4 to 2020-12 that decide whether a value matches.

use std::fmt;

use serde_json::Value;

use crate::formats::slips::{meant, resembles};

/// Their subschemas apply to the value itself.
pub(super) const IN_PLACE: [&str; 9] =
    ["allOf", "anyOf", "oneOf", "not", "if", "then", "else", "dependencies", "dependentSchemas"];

/// Their subschemas apply to the parts of a value, or only through a reference.
const ELSEWHERE: [&str; 13] = [
    "$defs",
    "additionalItems",
    "additionalProperties",
    "contains",
    "contentSchema",
    "definitions",
    "items",
    "patternProperties",
    "prefixItems",
    "properties",
    "propertyNames",
    "unevaluatedItems",
    "unevaluatedProperties",
];

const BY_NAME: [&str; 6] =
    ["$defs", "definitions", "dependencies", "dependentSchemas", "patternProperties", "properties"];

const PLAIN: [&str; 22] = [
    "$ref",
    "const",
    "dependentRequired",
    "enum",
    "exclusiveMaximum",
    "exclusiveMinimum",
    "format",
    "maxContains",
    "maxItems",
    "maxLength",
    "maxProperties",
    "maximum",
    "minContains",
    "minItems",
    "minLength",
    "minProperties",
    "minimum",
    "multipleOf",
    "pattern",
    "required",
    "type",
    "uniqueItems",
];

pub(super) fn is_known(keyword: &str) -> bool {
    all().any(|known| known == keyword)
}

/// The keyword that an unknown one is a near miss of. A misspelt `description` does no harm, so it is none of them.
pub(super) fn misspelt(keyword: &str) -> Option<&'static str> {
    if is_known(keyword) || keyword.starts_with("x-") {
        return None;
    }
    // `meant` spares short names, and allows only one wrong letter.
    let short = ["enum", "type"].into_iter().find(|it| resembles(&format!("{keyword}s"), &format!("{it}s")));
    short.or_else(|| meant(&keyword.replace("roperty", "roperties"), all()))
}

/// Each with the step that leads to it from the keyword's value.
pub(super) fn subschemas<'a>(keyword: &str, value: &'a Value) -> Vec<(Step<'a>, &'a Value)> {
    match value {
        _ if !IN_PLACE.contains(&keyword) && !ELSEWHERE.contains(&keyword) => Vec::new(),
        Value::Object(named) if BY_NAME.contains(&keyword) => {
            named.iter().map(|(name, it)| (Step::Name(name), it)).collect()
        }
        Value::Array(listed) => listed.iter().enumerate().map(|(at, it)| (Step::Position(at), it)).collect(),
        _ => vec![(Step::None, value)],
    }
}

/// Prints as a part of a JSON pointer.
#[derive(Clone, Copy)]
pub(super) enum Step<'a> {
    None,
    Name(&'a str),
    Position(usize),
}

impl fmt::Display for Step<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::None => Ok(()),
            Self::Name(name) => write!(f, "/{}", name.replace('~', "~0").replace('/', "~1")),
            Self::Position(position) => write!(f, "/{position}"),
        }
    }
}

fn all() -> impl Iterator<Item = &'static str> {
    PLAIN.into_iter().chain(IN_PLACE).chain(ELSEWHERE)
}
