//! Rules for all JSON documents.

use std::collections::BTreeSet;
use std::fmt;

use serde::de::{DeserializeSeed, Deserializer, Error as _, MapAccess, SeqAccess, Visitor};

use super::{Findings, not_json};
use crate::findings::rule;
use crate::json::path::{Path, Quoted};
use crate::json::{Key, Parsed};

/// The limit of `serde_json`, which keeps the stack small.
pub(super) const MAX_LEVELS: usize = 127;

/// Checks for UTF-8, JSON of at most [`MAX_LEVELS`], and unique keys. `None` if the document is not JSON.
pub(super) fn parse<'a>(document: &'a [u8], findings: &mut Findings) -> Option<Parsed<'a>> {
    let text = not_json::text(document)
        .map_err(|cause| findings.error(rule::JSON_NOT_UTF8, &Path::Root, format_args!("{cause}")))
        .ok()?;
    let mut reader = serde_json::Deserializer::from_str(text);
    let walked = Walk { path: &Path::Root, findings }.deserialize(&mut reader);
    if let Err(error) = walked.and_then(|()| reader.end()) {
        findings.error(rule::JSON_INVALID, &Path::Root, format_args!("{}", not_json::explain(text, &error)));
        return None;
    }
    Some(Parsed::new(text))
}

/// Visits every value in one pass.
struct Walk<'s, 'f> {
    path: &'s Path<'s>,
    findings: &'s mut Findings<'f>,
}

impl<'de> DeserializeSeed<'de> for Walk<'_, '_> {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<(), D::Error> {
        if self.findings.is_cancelled() {
            return Err(D::Error::custom("cancelled"));
        }
        deserializer.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for Walk<'_, '_> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("any JSON value")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut object: A) -> Result<(), A::Error> {
        // The first key stays outside of the set, so that an object with one member allocates nothing.
        let Some(Key(first)) = object.next_key()? else { return Ok(()) };
        object.next_value_seed(Walk { path: &self.path.key(&first), findings: self.findings })?;
        let mut others = BTreeSet::new();
        while let Some(Key(key)) = object.next_key()? {
            let path = self.path.key(&key);
            if key == first || others.contains(&key) {
                // Parsers disagree about which of two equal keys counts.
                let text = format_args!("{} is in this object twice", Quoted(&key));
                self.findings.error(rule::JSON_DUPLICATE_KEY, &path, text);
            }
            object.next_value_seed(Walk { path: &path, findings: self.findings })?;
            others.insert(key);
        }
        Ok(())
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut array: A) -> Result<(), A::Error> {
        for index in 0.. {
            let path = self.path.index(index);
            if array.next_element_seed(Walk { path: &path, findings: self.findings })?.is_none() {
                break;
            }
        }
        Ok(())
    }

    fn visit_str<E>(self, _: &str) -> Result<(), E> {
        Ok(())
    }

    fn visit_f64<E>(self, _: f64) -> Result<(), E> {
        Ok(())
    }

    fn visit_u64<E>(self, _: u64) -> Result<(), E> {
        Ok(())
    }

    fn visit_i64<E>(self, _: i64) -> Result<(), E> {
        Ok(())
    }

    fn visit_bool<E>(self, _: bool) -> Result<(), E> {
        Ok(())
    }

    fn visit_unit<E>(self) -> Result<(), E> {
        Ok(())
    }
}
