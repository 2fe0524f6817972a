//! A flag set as it is published. Each flag is read apart, so that one that cannot be read fails alone.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::Deserialize;
use serde_json::Value;
use serde_json::value::RawValue;

use super::outline::{Evaluators, Flaw, Outline};
use crate::budget::affordable;
use crate::memo::Memo;
use crate::{Context, MAX_ENGINE_BYTES, Unreadable};

pub(super) struct Set<'a> {
    pub(super) flags: Vec<Listed<'a>>,
    pub(super) evaluators: Evaluators,
    pub(super) evaluators_source: &'a str,
    pub(super) metadata: Context,
    pub(super) metadata_source: &'a str,
}

pub(super) struct Listed<'a> {
    pub(super) key: String,
    /// Its place, if the flags are a list.
    pub(super) index: Option<usize>,
    pub(super) source: &'a str,
}

/// What the engine knows about a flag before it compiles the flag.
pub(super) struct FlagOutline {
    pub(super) is_enabled: bool,
    pub(super) rule: Result<Outline, Flaw>,
}

#[derive(Deserialize)]
struct PublishedSet<'a> {
    #[serde(borrow)]
    flags: &'a RawValue,
    #[serde(borrow, rename = "$evaluators")]
    evaluators: Option<&'a RawValue>,
    #[serde(borrow)]
    metadata: Option<&'a RawValue>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct PublishedFlag<'a> {
    state: String,
    #[serde(borrow)]
    pub(super) variants: BTreeMap<String, &'a RawValue>,
    pub(super) default_variant: Option<String>,
    #[serde(borrow)]
    targeting: Option<&'a RawValue>,
    #[serde(borrow)]
    metadata: Option<&'a RawValue>,
}

#[derive(Deserialize)]
struct Keyed {
    key: String,
}

impl<'a> Set<'a> {
    pub(super) fn read(document: &'a [u8]) -> Result<Self, Unreadable> {
        let set: PublishedSet<'a> = serde_json::from_slice(document)?;
        let evaluators_source = set.evaluators.map_or("{}", RawValue::get);
        Ok(Self {
            flags: listed(set.flags.get())?,
            evaluators: Evaluators::new(serde_json::from_str(evaluators_source)?),
            evaluators_source,
            metadata: metadata(set.metadata),
            metadata_source: set.metadata.map_or("", RawValue::get),
        })
    }

    pub(super) fn outlines(
        &self,
        memo: &mut Memo<Arc<FlagOutline>>,
        earlier: &Memo<Arc<FlagOutline>>,
    ) -> Vec<Arc<FlagOutline>> {
        self.flags
            .iter()
            .map(|flag| memo.get(earlier, flag.source, || Arc::new(outline(flag.source))))
            .collect()
    }

    /// For each flag, the memory that it adds to the engine, or why the engine leaves it out.
    pub(super) fn admit<'o>(&self, flags: impl Iterator<Item = &'o FlagOutline>) -> Vec<Result<usize, Flaw>> {
        let costs: Vec<_> = flags
            .map(|flag| {
                let rule_bytes = if flag.is_enabled { self.rule_bytes(flag)? } else { 0 };
                Ok(rule_bytes + self.metadata_source.len())
            })
            .collect();
        let bytes: Vec<_> = costs.iter().map(|cost| *cost.as_ref().unwrap_or(&0)).collect();
        let admitted = costs.into_iter().zip(affordable(&bytes, MAX_ENGINE_BYTES));
        admitted.map(|(cost, fits)| if fits { cost } else { Err(Flaw::TooLarge) }).collect()
    }

    pub(super) fn rule_bytes(&self, flag: &FlagOutline) -> Result<usize, Flaw> {
        self.evaluators.bytes_of(flag.rule.as_ref().map_err(Flaw::clone)?)
    }
}

impl<'a> PublishedFlag<'a> {
    pub(super) fn read(source: &'a str) -> Result<Self, Flaw> {
        serde_json::from_str(source).map_err(Flaw::unreadable)
    }

    pub(super) fn is_enabled(&self) -> bool {
        self.state != "DISABLED"
    }

    /// `None` if it is absent or empty. A stopped flag has `{"if":[true,"off",OLD]}`. This leaves `OLD` out, because a stop
    /// must also work for a rule that does not compile.
    pub(super) fn targeting(&self) -> Result<Option<Value>, Flaw> {
        let Some(source) = self.targeting else { return Ok(None) };
        let mut rule: Context = serde_json::from_str(source.get()).map_err(Flaw::unreadable)?;
        if let Some(Value::Array(arguments)) = rule.get_mut("if")
            && let [test, Value::String(_), _] = &arguments[..]
            && (*test == true || *test == "stop")
        {
            arguments.pop();
        }
        Ok((!rule.is_empty()).then_some(Value::Object(rule)))
    }

    pub(super) fn metadata(&self) -> Context {
        metadata(self.metadata)
    }
}

pub(super) fn outline(source: &str) -> FlagOutline {
    let published = PublishedFlag::read(source);
    let is_enabled = published.as_ref().map_or(true, PublishedFlag::is_enabled);
    let targeting = published.and_then(|flag| flag.targeting());
    let rule = targeting.and_then(|rule| rule.as_ref().map_or(Ok(Outline::default()), Outline::of));
    FlagOutline { is_enabled, rule }
}

fn listed(flags: &str) -> serde_json::Result<Vec<Listed<'_>>> {
    if !flags.starts_with('[') {
        let by_key: BTreeMap<String, &RawValue> = serde_json::from_str(flags)?;
        return Ok(by_key
            .into_iter()
            .map(|(key, flag)| Listed { key, index: None, source: flag.get() })
            .collect());
    }
    let list: Vec<&RawValue> = serde_json::from_str(flags)?;
    let listed = list.into_iter().map(RawValue::get).enumerate().map(|(index, source)| {
        let key = serde_json::from_str::<Keyed>(source).map(|flag| flag.key).unwrap_or_default();
        Listed { key, index: Some(index), source }
    });
    Ok(listed.collect())
}

/// Metadata that cannot be read is left out, because the flag's value matters more.
fn metadata(source: Option<&RawValue>) -> Context {
    source.and_then(|source| serde_json::from_str(source.get()).ok()).unwrap_or_default()
}
