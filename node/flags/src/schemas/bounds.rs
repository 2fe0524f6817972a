//! Refuses a schema that would check less than it seems to, or whose validation could grow faster than the value.

use std::collections::HashMap;

use meridian_model::Shown;
use meridian_model::bounds::MAX_SCHEMA_BYTES;
use regex_syntax::hir::{Hir, HirKind};
use serde_json::{Map, Value};

const DRAFT: &str = "https://json-schema.org/draft/2020-12/schema";

/// With references expanded, as is the next bound.
const MAX_LEVELS: usize = 32;

/// The subschemas that can apply to any one value.
const MAX_COST: usize = 256;

const MAX_PATTERNS: usize = 16;

/// The characters and classes of a pattern, with its repetitions written out.
const MAX_PATTERN_SIZE: usize = 1_000;

/// Their values are no schemas.
const PLAIN: [&str; 30] = [
    "$comment",
    "$id",
    "$schema",
    "const",
    "contentEncoding",
    "contentMediaType",
    "default",
    "dependentRequired",
    "deprecated",
    "description",
    "enum",
    "examples",
    "exclusiveMaximum",
    "exclusiveMinimum",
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
    "readOnly",
    "required",
    "title",
    "uniqueItems",
    "writeOnly",
];

/// The library would ignore any other.
const FORMATS: [&str; 19] = [
    "date",
    "date-time",
    "duration",
    "email",
    "hostname",
    "idn-email",
    "idn-hostname",
    "ipv4",
    "ipv6",
    "iri",
    "iri-reference",
    "json-pointer",
    "regex",
    "relative-json-pointer",
    "time",
    "uri",
    "uri-reference",
    "uri-template",
    "uuid",
];

#[derive(Clone, Copy, Default)]
struct Size {
    cost: usize,
    levels: usize,
}

struct Walk<'a> {
    root: &'a Value,
    /// Of each subschema by its address, so that references to it take no further time.
    sizes: HashMap<*const Value, Size>,
    patterns: usize,
}

pub(super) fn parse(text: &str) -> Result<Value, String> {
    if text.len() > MAX_SCHEMA_BYTES {
        return Err(format!("it has {} bytes, and the limit is {MAX_SCHEMA_BYTES}", text.len()));
    }
    let root: Value = serde_json::from_str(text).map_err(|error| format!("it is not JSON: {error}"))?;
    if root
        .get("$schema")
        .is_some_and(|draft| draft.as_str().map(|it| it.trim_end_matches('#')) != Some(DRAFT))
    {
        return Err(format!("only draft 2020-12 is supported: remove `$schema`, or set it to {DRAFT}"));
    }
    Walk { root: &root, sizes: HashMap::new(), patterns: 0 }.size(&root, 0)?;
    Ok(root)
}

impl<'a> Walk<'a> {
    fn size(&mut self, schema: &'a Value, depth: usize) -> Result<Size, String> {
        let known = self.sizes.get(&std::ptr::from_ref(schema)).copied();
        if depth + known.map_or(0, |size| size.levels) > MAX_LEVELS {
            return Err(format!("it has over {MAX_LEVELS} levels, or refers to itself"));
        }
        let size = match (known, schema) {
            (Some(size), _) => return Ok(size),
            (None, Value::Object(keywords)) => self.size_of_keywords(keywords, depth)?,
            // The library refuses what is no schema.
            (None, _) => Size { cost: 1, levels: 0 },
        };
        if size.cost > MAX_COST {
            return Err(format!("over {MAX_COST} of its subschemas apply to one value"));
        }
        self.sizes.insert(schema, size);
        Ok(size)
    }

    fn size_of_keywords(&mut self, keywords: &'a Map<String, Value>, depth: usize) -> Result<Size, String> {
        let mut total = Size { cost: 1, levels: 0 };
        for (keyword, value) in keywords {
            let mut sizes = Vec::new();
            for subschema in self.subschemas(keyword, value, depth)? {
                sizes.push(self.size(subschema, depth + 1)?);
            }
            let costs = sizes.iter().map(|size| size.cost);
            total.cost += match &**keyword {
                "$defs" | "definitions" => 0,
                // Each member or item meets only one of these.
                "properties" | "prefixItems" => costs.max().unwrap_or(0),
                _ => costs.sum(),
            };
            total.levels = sizes.iter().map(|size| size.levels + 1).fold(total.levels, usize::max);
        }
        Ok(total)
    }

    fn subschemas(
        &mut self,
        keyword: &str,
        value: &'a Value,
        depth: usize,
    ) -> Result<Vec<&'a Value>, String> {
        let members = value.as_object().into_iter().flatten();
        let text = value.as_str().unwrap_or_default();
        Ok(match keyword {
            "$ref" => {
                let target = text.strip_prefix('#').and_then(|pointer| self.root.pointer(pointer));
                vec![target.ok_or_else(|| {
                    format!("{} is not in the schema: refer only to #/$defs/NAME", Shown(text))
                })?]
            }
            "$id" | "$schema" if depth > 0 => return Err(format!("only its top level can have `{keyword}`")),
            "format" if !FORMATS.contains(&text) => {
                return Err(format!(
                    "the format {} would check nothing: remove it, or correct it",
                    Shown(text)
                ));
            }
            "pattern" => self.count_pattern(text).map(|()| Vec::new())?,
            "patternProperties" => members
                .map(|(pattern, schema)| self.count_pattern(pattern).map(|()| schema))
                .collect::<Result<_, _>>()?,
            "$defs" | "definitions" | "dependentSchemas" | "properties" => {
                members.map(|(_, schema)| schema).collect()
            }
            "allOf" | "anyOf" | "oneOf" | "prefixItems" => value.as_array().into_iter().flatten().collect(),
            "additionalProperties"
            | "contains"
            | "contentSchema"
            | "else"
            | "if"
            | "items"
            | "not"
            | "propertyNames"
            | "then"
            | "unevaluatedItems"
            | "unevaluatedProperties" => vec![value],
            "format" | "type" => Vec::new(),
            _ if PLAIN.contains(&keyword) || keyword.starts_with("x-") => Vec::new(),
            _ => {
                return Err(format!(
                    "{} is not a supported keyword: correct it, or begin a note with x-",
                    Shown(keyword)
                ));
            }
        })
    }

    fn count_pattern(&mut self, pattern: &str) -> Result<(), String> {
        self.patterns += 1;
        if self.patterns > MAX_PATTERNS {
            return Err(format!("it has over {MAX_PATTERNS} patterns"));
        }
        match regex_syntax::parse(pattern) {
            Ok(parsed) if pattern_size(&parsed) <= MAX_PATTERN_SIZE => Ok(()),
            Ok(_) => {
                Err(format!("the pattern {} is too large: use maxLength instead of a count", Shown(pattern)))
            }
            Err(_) => Err(format!(
                "the pattern {} is invalid, or has a look-around or a back reference",
                Shown(pattern)
            )),
        }
    }
}

fn pattern_size(pattern: &Hir) -> usize {
    match pattern.kind() {
        HirKind::Literal(literal) => literal.0.len(),
        HirKind::Repetition(it) => {
            pattern_size(&it.sub).saturating_mul(it.max.unwrap_or(it.min).max(1) as usize)
        }
        kind => kind.subs().iter().map(pattern_size).fold(0, usize::saturating_add).max(1),
    }
}
