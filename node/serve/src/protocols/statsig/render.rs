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
use meridian_model::document::Hashed;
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
            Ok(render_hashed(document, time_ms)?.into())
        })
        .await
}

/// Takes linear time. A document that `formats::check` accepts always renders.
pub fn render(document: &[u8], time_ms: u64) -> Result<String, Error> {
    render_hashed(&Hashed::new(Bytes::copy_from_slice(document)), time_ms)
}

pub(super) fn render_hashed(document: &Hashed, time_ms: u64) -> Result<String, Error> {
    let text = std::str::from_utf8(&document.plain)?;
    let mut parts = Vec::new();
    for (key, value) in members(text)? {
        let name: String = serde_json::from_str(key)?;
        let is_map_of_specs = matches!(&*name, "feature_gates" | "dynamic_configs" | "layer_configs");
        let specs = if is_map_of_specs { members_as(value)? } else { Vec::new() };
        parts.push(Part { name, key, value, specs });
    }
    let holdouts = holdout_conditions(&parts)?;

    // 16 hex digits that change with the content and with the release.
    let checksum = hex::encode(&document.digest_with(&time_ms.to_be_bytes()).0[..8]);
    let mut out = String::with_capacity(text.len() + STATSIG_ENVELOPE_BYTES);
    write!(out, r#"{{"has_updates":true,"time":{time_ms},"checksum":"{checksum}""#)
        .expect("writing to a string does not fail");
    for part in &parts {
        if matches!(&*part.name, "has_updates" | "time" | "checksum" | "hashed_sdk_key_used") {
            continue;
        }
        out.extend([",", part.key, ":"]);
        if part.name == "overrides" && text.contains(STOP_RECORD) {
            push_overrides(&mut out, part.value, &parts)?;
        } else {
            push_part(&mut out, part, &holdouts)?;
        }
    }
    out.push('}');
    Ok(out)
}

/// A top-level member of the project.
struct Part<'a> {
    name: String,
    /// The name as it is written.
    key: &'a str,
    value: &'a str,
    /// Empty unless it is a map of gates, configs or layers. The keys keep their quotes.
    specs: Vec<(&'a str, Spec<'a>)>,
}

#[derive(Deserialize)]
struct Spec<'a> {
    enabled: bool,
    #[serde(borrow)]
    rules: &'a RawValue,
    #[serde(borrow)]
    entity: Option<&'a RawValue>,
    #[serde(rename = "meridianStop")]
    stop_record: Option<IgnoredAny>,
}

/// Copies a part, in which the disabled specs keep only the rules that have one of the conditions `holdouts`.
fn push_part(
    out: &mut String,
    part: &Part<'_>,
    holdouts: &BTreeSet<String>,
) -> Result<(), serde_json::Error> {
    let asks_holdout = |rule: &&str| {
        let ids = Object::parse(rule).ok().and_then(|rule| rule.get::<Vec<String>>("conditions"));
        ids.iter().flatten().any(|id| holdouts.contains(id))
    };
    let mut copied = 0;
    for (_, spec) in &part.specs {
        let rules = spec.rules.get();
        if spec.enabled || !rules.starts_with('[') {
            continue;
        }
        let candidates: Vec<&RawValue> =
            if spec.stop_record.is_some() { Vec::new() } else { serde_json::from_str(rules)? };
        let kept: Vec<_> = candidates.into_iter().map(RawValue::get).filter(asks_holdout).collect();
        // A raw value borrows from the input, so its address gives its offset.
        let start = rules.as_ptr().addr() - part.value.as_ptr().addr();
        out.extend([&part.value[copied..start], "[", &kept.join(","), "]"]);
        copied = start + rules.len();
    }
    out.push_str(&part.value[copied..]);
    Ok(())
}

/// Copies the overrides without those of stopped specs, because SDKs apply an override before they look at the switch.
fn push_overrides(out: &mut String, overrides: &str, parts: &[Part<'_>]) -> Result<(), serde_json::Error> {
    let specs = parts.iter().flat_map(|part| &part.specs);
    let stopped = names(specs.filter(|(_, spec)| spec.stop_record.is_some() && !spec.enabled))?;
    let Ok(mut kept) = members(overrides) else {
        out.push_str(overrides);
        return Ok(());
    };
    kept.retain(|(key, _)| !serde_json::from_str::<String>(key).is_ok_and(|name| stopped.contains(&name)));
    let kept: Vec<_> = kept.into_iter().map(|(key, value)| format!("{key}:{value}")).collect();
    out.extend(["{", &kept.join(","), "}"]);
    Ok(())
}

/// The ids of the conditions that ask whether a user is in a holdout.
fn holdout_conditions(parts: &[Part<'_>]) -> Result<BTreeSet<String>, serde_json::Error> {
    let part = |name| parts.iter().find(|part| part.name == name);
    let is_holdout =
        |entity: &RawValue| serde_json::from_str::<String>(entity.get()).is_ok_and(|it| it == "holdout");
    let gates = part("feature_gates").into_iter().flat_map(|gates| &gates.specs);
    let holdouts = names(gates.filter(|(_, gate)| gate.entity.is_some_and(is_holdout)))?;
    if holdouts.is_empty() {
        return Ok(BTreeSet::new());
    }
    let Some(conditions) = part("condition_map") else {
        return Ok(BTreeSet::new());
    };
    let asks_holdout = |condition: Object<'_>| {
        condition.has("type", "pass_gate")
            && condition.get::<String>("targetValue").is_some_and(|gate| holdouts.contains(&gate))
    };
    let conditions = members(conditions.value)?;
    // The search spares most conditions their parsing. Only an escape can hide the type from it.
    let may_ask_gate = |json: &str| json.contains("pass_gate") || json.contains("\\u");
    names(
        conditions
            .iter()
            .filter(|(_, json)| may_ask_gate(json) && Object::parse(json).is_ok_and(asks_holdout)),
    )
}

/// The keys of these members, without quotes and escapes.
fn names<'a, T: 'a>(
    members: impl Iterator<Item = &'a (&'a str, T)>,
) -> Result<BTreeSet<String>, serde_json::Error> {
    members.map(|(key, _)| serde_json::from_str(key)).collect()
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
