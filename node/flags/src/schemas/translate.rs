//! Rewrites a schema into one that means the same, that the library judges correctly, and that it compiles in bounded time.
//!
//! The result has no ids, and each of its references is a JSON pointer from its root. So `cost` sees what the library sees.

use std::collections::{HashMap, HashSet};

use boon::Draft;
use meridian_model::Shown;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};
use serde_json::{Map, Value};

use super::keywords::{misspelt, subschemas};
use super::multiples::Divisors;
use super::patterns::Patterns;

/// The library's time to compile grows with the square of their number, and with the length of their JSON pointers.
const MAX_SUBSCHEMAS: usize = 5_000;
const MAX_POINTER_BYTES: usize = 2_048;

const ESCAPED_IN_FRAGMENT: &AsciiSet = &NON_ALPHANUMERIC.remove(b'/');

#[derive(Default)]
pub(super) struct Translation {
    pub(super) root: Value,
    /// The JSON pointer of each `$ref`.
    pub(super) references: HashMap<String, String>,
    pub(super) divisors: Divisors,
    /// The pointers of the subschemas that have a `format` of their author's.
    formats: Vec<String>,
    patterns: Patterns,
    own_id: String,
    /// A subschema whose id would change the meaning of references.
    embedded: Option<String>,
}

impl Translation {
    pub(super) fn of(mut root: Value) -> Result<Self, String> {
        if root["$schema"].as_str().is_some_and(|url| Draft::from_url(url).is_none()) {
            return Err("its `$schema` must name one of the drafts 4, 6, 7, 2019-09 and 2020-12".to_owned());
        }
        let mut this = Self::default();
        let (mut waiting, mut seen) = (vec![String::new()], HashSet::new());
        while let Some(pointer) = waiting.pop() {
            if !seen.insert(pointer.clone()) {
                continue;
            }
            if seen.len() > MAX_SUBSCHEMAS {
                return Err(format!("it has over {MAX_SUBSCHEMAS} subschemas"));
            }
            // The library refuses what is no schema.
            let Some(Value::Object(keywords)) = root.pointer_mut(&pointer) else { continue };
            let next = this.rewrite(&pointer, keywords);
            waiting.extend(next.map_err(|why| format!("at #{pointer}: {why}"))?);
        }
        if let Some(missing) = this.references.values().filter(|it| root.pointer(it).is_none()).min() {
            return Err(format!("it refers to {}, which it does not have", Shown(&format!("#{missing}"))));
        }
        match this.embedded {
            Some(pointer) if !this.references.is_empty() => {
                Err(format!("at #{pointer}: a schema with references can have an id only at its top level"))
            }
            _ => Ok(Self { root, ..this }),
        }
    }

    /// `None` if it has none.
    pub(super) fn without_formats(&self) -> Option<Value> {
        let mut root = (!self.formats.is_empty()).then(|| self.root.clone())?;
        for pointer in &self.formats {
            if let Some(Value::Object(keywords)) = root.pointer_mut(pointer) {
                keywords.remove("format");
            }
        }
        Some(root)
    }

    /// Returns the pointers of the subschemas that this one has or refers to.
    fn rewrite(&mut self, pointer: &str, keywords: &mut Map<String, Value>) -> Result<Vec<String>, String> {
        let mut next = Vec::new();
        for (keyword, value) in &*keywords {
            if let Some(meant) = misspelt(keyword) {
                return Err(format!(
                    "{} would check nothing: write `{meant}`, or begin a keyword of your own with x-",
                    Shown(keyword)
                ));
            }
            if matches!(&**keyword, "$dynamicRef" | "$recursiveRef") {
                return Err(format!("`{keyword}` is not supported: use `$ref`"));
            }
            for (step, _) in subschemas(keyword, value) {
                next.push(bounded(format!("{pointer}/{keyword}{step}"))?);
            }
        }
        self.remove_ids(pointer, keywords);
        if let Some(Value::String(reference)) = keywords.get_mut("$ref") {
            let target = bounded(self.resolve(reference)?)?;
            *reference = format!("#{}", utf8_percent_encode(&target, ESCAPED_IN_FRAGMENT));
            self.references.insert(reference.clone(), target.clone());
            next.push(target);
        }
        if keywords.contains_key("format") {
            self.formats.push(pointer.to_owned());
        }
        let mut conditions = self.patterns.take(keywords)?;
        conditions.extend(self.divisors.take(keywords));
        if !conditions.is_empty()
            && let Value::Array(all) = keywords.entry("allOf").or_insert(Value::Array(Vec::new()))
        {
            all.extend(conditions);
        }
        Ok(next)
    }

    fn remove_ids(&mut self, pointer: &str, keywords: &mut Map<String, Value>) {
        for keyword in ["id", "$id"] {
            let Some(Value::String(id)) = keywords.get(keyword) else { continue };
            match id.split('#').next().unwrap_or_default() {
                "" => {}
                url if pointer.is_empty() => url.clone_into(&mut self.own_id),
                _ => self.embedded = Some(pointer.to_owned()),
            }
            keywords.remove(keyword);
        }
    }

    fn resolve(&self, reference: &str) -> Result<String, String> {
        let (url, fragment) = reference.split_once('#').unwrap_or((reference, ""));
        let pointer = percent_decode_str(fragment).decode_utf8_lossy();
        if (url.is_empty() || url == self.own_id) && (pointer.is_empty() || pointer.starts_with('/')) {
            return Ok(pointer.into_owned());
        }
        Err(format!(
            "{} is not a place in this schema: copy it in, and refer to #/$defs/NAME",
            Shown(reference)
        ))
    }
}

fn bounded(pointer: String) -> Result<String, String> {
    if pointer.len() > MAX_POINTER_BYTES {
        return Err(format!("the path of a subschema has over {MAX_POINTER_BYTES} bytes"));
    }
    Ok(pointer)
}
