//! Renders a Statsig project as "download config specs" version 2.
//!
//! The output is the published JSON, byte for byte and in order, with these exceptions:
//!
//! - `has_updates`, `time` and `checksum` come first and replace the published values. An SDK applies a
//!   document only if `time` is not older and `checksum` differs. `time` is that of the release and the
//!   checksum covers it, so that a rollback is applied too.
//! - A disabled spec keeps only the rules that ask a holdout, because SDKs evaluate the rules of disabled
//!   specs. Validation warns about the others at publish.
//! - A disabled spec with the record of a stop has no rules and no entry in `overrides`.
//! - `hashed_sdk_key_used` is dropped, because legacy SDKs refuse a project that has the hash of another key.
//! - Whitespace between top-level members is dropped.
//!
//! The output grows by at most [`STATSIG_ENVELOPE_BYTES`].

use std::collections::BTreeSet;
use std::fmt::{self, Write as _};
use std::marker::PhantomData;

use bytes::Bytes;
use meridian_flags::formats::STATSIG_ENVELOPE_BYTES;
use meridian_flags::objects::STOP_RECORD;
use meridian_model::Digest;
use meridian_replication::reads::catalog::Served;
use serde::Deserialize;
use serde::de::{Deserializer, IgnoredAny, MapAccess, Visitor};
use serde_json::value::RawValue;

use crate::render::cache::{self, Renderings, Variant};
use crate::render::coding::Coding;
use crate::render::object::Object;

/// Tells an SDK that it is up to date. Never sent to an SDK without values, which would report success.
pub const NO_UPDATES: &str = r#"{"has_updates":false}"#;

/// Served when an environment has no release, so that SDKs start with defaults. Any release is newer.
pub const EMPTY: &str = r#"{"has_updates":true,"time":1,"feature_gates":{},"dynamic_configs":{},"layer_configs":{},"condition_map":{},"experiment_to_layer":{}}"#;

/// The `time` in [`EMPTY`].
pub const EMPTY_TIME_MS: u64 = 1;

/// The stored document is not a Statsig project: it is damaged, or was validated by other rules.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("stored statsig document is not UTF-8: publish it again")]
    NotUtf8(#[from] std::str::Utf8Error),
    #[error("stored statsig document is malformed: publish it again")]
    Malformed(#[from] serde_json::Error),
}

/// Renders a release through the cache.
pub async fn cached(renderings: &Renderings, served: &Served, coding: Coding) -> Result<Bytes, cache::Error> {
    let time_ms = served.release.time_ms;
    renderings
        .foreign(served, Variant::ProtocolVersion(2), coding, move |document| {
            Ok(render(document, time_ms)?.into())
        })
        .await
}

/// Takes linear time. A document that `formats::check` accepts always renders.
pub fn render(document: &[u8], time_ms: u64) -> Result<String, Error> {
    let text = std::str::from_utf8(document)?;
    let checksum = checksum(document, time_ms);
    let mut out = String::with_capacity(text.len() + STATSIG_ENVELOPE_BYTES);
    write!(out, r#"{{"has_updates":true,"time":{time_ms},"checksum":"{checksum}""#)
        .expect("writing to a string does not fail");
    let mut holdouts = Holdouts { project: text, conditions: None };
    for (key, value) in members(text)? {
        let name: String = serde_json::from_str(key)?;
        if matches!(&*name, "has_updates" | "time" | "checksum" | "hashed_sdk_key_used") {
            continue;
        }
        out.extend([",", key, ":"]);
        match &*name {
            "feature_gates" | "dynamic_configs" | "layer_configs" => {
                push_specs(&mut out, value, &mut holdouts)?
            }
            "overrides" if text.contains(STOP_RECORD) => push_overrides(&mut out, value, text)?,
            _ => out.push_str(value),
        }
    }
    out.push('}');
    Ok(out)
}

/// 16 hex digits that change with the content and with the release.
fn checksum(document: &[u8], time_ms: u64) -> String {
    hex::encode(&Digest::of_parts(&[document, &time_ms.to_be_bytes()]).0[..8])
}

/// Copies a map of specs, in which the disabled ones keep only their holdouts.
fn push_specs(out: &mut String, specs: &str, holdouts: &mut Holdouts<'_>) -> Result<(), serde_json::Error> {
    #[derive(Deserialize)]
    struct Spec<'a> {
        enabled: bool,
        #[serde(borrow)]
        rules: &'a RawValue,
        #[serde(rename = "meridianStop")]
        stop_record: Option<IgnoredAny>,
    }

    let mut copied = 0;
    for (_, spec) in members_as::<Spec<'_>>(specs)? {
        let rules = spec.rules.get();
        if !spec.enabled && rules.starts_with('[') {
            // A raw value borrows from the input, so its address gives its offset.
            let start = rules.as_ptr().addr() - specs.as_ptr().addr();
            let kept = if spec.stop_record.is_some() { Vec::new() } else { holdouts.filter(rules)? };
            out.extend([&specs[copied..start], "[", &kept.join(","), "]"]);
            copied = start + rules.len();
        }
    }
    out.push_str(&specs[copied..]);
    Ok(())
}

/// Copies the overrides without those of stopped specs, because SDKs apply an override before they look at the switch.
fn push_overrides(out: &mut String, overrides: &str, project: &str) -> Result<(), serde_json::Error> {
    let project = Object::parse(project)?;
    let is_stopped =
        |spec: Object<'_>| spec.json(STOP_RECORD).is_some() && spec.get("enabled") == Some(false);
    let mut stopped = BTreeSet::new();
    for map in ["feature_gates", "dynamic_configs", "layer_configs"] {
        let specs = project.object(map)?;
        let specs = specs.members().filter(|(_, json)| Object::parse(json).is_ok_and(is_stopped));
        stopped.extend(specs.map(|(name, _)| name.to_owned()));
    }
    let Ok(mut kept) = members(overrides) else {
        out.push_str(overrides);
        return Ok(());
    };
    kept.retain(|(key, _)| !serde_json::from_str::<String>(key).is_ok_and(|name| stopped.contains(&name)));
    let kept = Vec::from_iter(kept.into_iter().map(|(key, value)| format!("{key}:{value}")));
    out.extend(["{", &kept.join(","), "}"]);
    Ok(())
}

/// Recognizes the rules that ask whether a user is in a holdout.
struct Holdouts<'a> {
    project: &'a str,
    /// The ids of such conditions. Found on demand, because few disabled specs have rules.
    conditions: Option<BTreeSet<String>>,
}

impl Holdouts<'_> {
    fn filter<'r>(&mut self, rules: &'r str) -> Result<Vec<&'r str>, serde_json::Error> {
        let mut kept = Vec::new();
        for rule in serde_json::from_str::<Vec<&RawValue>>(rules)? {
            let holdouts = match &mut self.conditions {
                Some(known) => known,
                unknown => unknown.insert(holdout_conditions(self.project)?),
            };
            let ids = Object::parse(rule.get()).ok().and_then(|rule| rule.get::<Vec<String>>("conditions"));
            if ids.iter().flatten().any(|id| holdouts.contains(id)) {
                kept.push(rule.get());
            }
        }
        Ok(kept)
    }
}

fn holdout_conditions(project: &str) -> Result<BTreeSet<String>, serde_json::Error> {
    let project = Object::parse(project)?;
    let select = |map, selects: &dyn Fn(Object<'_>) -> bool| -> Result<BTreeSet<String>, serde_json::Error> {
        let map = project.object(map)?;
        let selected = map.members().filter(|(_, json)| Object::parse(json).is_ok_and(selects));
        Ok(selected.map(|(name, _)| name.to_owned()).collect())
    };
    let holdouts = select("feature_gates", &|gate| gate.has("entity", "holdout"))?;
    select("condition_map", &|condition| {
        condition.has("type", "pass_gate")
            && condition.get::<String>("targetValue").is_some_and(|gate| holdouts.contains(&gate))
    })
}

/// The members of an object in order, as written. Keys keep their quotes.
fn members(object: &str) -> Result<Vec<(&str, &str)>, serde_json::Error> {
    Ok(members_as::<&RawValue>(object)?.into_iter().map(|(key, value)| (key, value.get())).collect())
}

fn members_as<'a, T: Deserialize<'a>>(object: &'a str) -> Result<Vec<(&'a str, T)>, serde_json::Error> {
    struct InOrder<T>(PhantomData<T>);

    impl<'de, T: Deserialize<'de>> Visitor<'de> for InOrder<T> {
        type Value = Vec<(&'de str, T)>;

        fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
            f.write_str("an object")
        }

        fn visit_map<A: MapAccess<'de>>(self, mut object: A) -> Result<Self::Value, A::Error> {
            let mut members = Vec::new();
            while let Some((key, value)) = object.next_entry::<&'de RawValue, T>()? {
                members.push((key.get(), value));
            }
            Ok(members)
        }
    }

    let mut reader = serde_json::Deserializer::from_str(object);
    let members = reader.deserialize_map(InOrder(PhantomData))?;
    reader.end()?;
    Ok(members)
}

#[cfg(test)]
mod tests;
