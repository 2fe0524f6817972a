//! Recognizes the schemas that a leader of state version 9 can apply. With any other, it would refuse each change of the flag.

use serde_json::Value;

use super::keywords::{is_known, subschemas};
use super::{Compiled, patterns};

pub(super) const MAX_BYTES: usize = 32 << 10;
const MAX_ALL_BYTES: usize = 512 << 10;
const MAX_LEVELS: usize = 32;
const MAX_COST: usize = 256;
const MAX_PATTERNS: usize = 16;

/// Ends the expansion of references.
const MAX_VISITS: usize = 50_000;

const DRAFT: &str = "https://json-schema.org/draft/2020-12/schema";
const NOTES: &str = "$comment contentEncoding contentMediaType default deprecated description examples readOnly title writeOnly";
const FORMATS: &str = "date date-time duration email hostname idn-email idn-hostname ipv4 ipv6 iri iri-reference json-pointer \
                       regex relative-json-pointer time uri uri-reference uri-template uuid";

struct Walk<'a> {
    root: &'a Value,
    visits: usize,
    patterns: usize,
}

/// `all_bytes` is the size of all schemas of their environment.
pub fn are_portable<'a>(texts: impl IntoIterator<Item = &'a str>, all_bytes: usize) -> bool {
    all_bytes <= MAX_ALL_BYTES && texts.into_iter().all(is_portable)
}

/// It may be false for a schema that is portable, because it counts a pattern for each reference to it.
fn is_portable(text: &str) -> bool {
    let Ok(root) = serde_json::from_str::<Value>(text) else { return false };
    text.len() <= MAX_BYTES
        && Walk { root: &root, visits: 0, patterns: 0 }.cost(&root, 0).is_some()
        && Compiled::new(root).is_ok()
}

impl<'a> Walk<'a> {
    fn cost(&mut self, schema: &'a Value, level: usize) -> Option<usize> {
        self.visits += 1;
        let mut total = (level <= MAX_LEVELS && self.visits <= MAX_VISITS).then_some(1)?;
        for (keyword, value) in schema.as_object().into_iter().flatten() {
            let text = value.as_str().unwrap_or_default();
            let mut nested: Vec<_> = subschemas(keyword, value).into_iter().map(|(_, it)| it).collect();
            let is_portable = match &**keyword {
                "$ref" => {
                    nested.push(self.root.pointer(text.strip_prefix('#')?)?);
                    true
                }
                "$id" => level == 0,
                "$schema" => level == 0 && text.trim_end_matches('#') == DRAFT,
                "additionalItems" | "dependencies" => false,
                "format" => FORMATS.split(' ').any(|it| it == text),
                "pattern" => self.admits(text),
                "patternProperties" => value.as_object()?.keys().all(|it| self.admits(it)),
                _ => {
                    is_known(keyword) || keyword.starts_with("x-") || NOTES.split(' ').any(|it| it == keyword)
                }
            };
            is_portable.then_some(())?;
            let costs: Vec<_> =
                nested.into_iter().map(|it| self.cost(it, level + 1)).collect::<Option<_>>()?;
            total += match &**keyword {
                "$defs" | "definitions" => 0,
                "properties" | "prefixItems" => costs.into_iter().max().unwrap_or(0),
                _ => costs.into_iter().sum(),
            };
        }
        (total <= MAX_COST).then_some(total)
    }

    fn admits(&mut self, pattern: &str) -> bool {
        self.patterns += 1;
        self.patterns <= MAX_PATTERNS && patterns::size(pattern).is_ok()
    }
}
