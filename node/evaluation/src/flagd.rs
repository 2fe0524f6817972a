//! Evaluates a flagd flag set as its in-process providers do.

use std::collections::BTreeMap;

use datalogic_rs::bumpalo::Bump;
use datalogic_rs::{DataValue, Logic};
use serde::Deserialize;
use serde_json::Value;
use serde_json::value::{RawValue, to_raw_value};

use crate::{BuildError, Context, MAX_QUICK_RULE_BYTES, Weight, guarded};

mod cbor;
mod operators;
mod part;
mod rules;
pub(crate) mod trial;

use operators::Hashing;
use rules::{Compiler, Rule};

/// Bounds a loop that builds ever longer texts or lists. Each round of a loop counts with the size of its body too.
const MAX_EVALUATION_BYTES: usize = 16 << 20;

pub struct Engine {
    flags: BTreeMap<String, Flag>,
    evaluators: Context,
    hashing: Hashing,
    weight: Weight,
    is_quick: bool,
}

pub struct Flag {
    pub key: String,
    /// The metadata of the set, overridden by that of the flag. `None` if both are empty.
    pub metadata: Option<Box<RawValue>>,
    variants: Vec<Variant>,
    default_variant: Option<String>,
    targeting: Targeting,
    hashing: Hashing,
    /// The size of its rule and of its largest answer. `usize::MAX` for a rule with a loop.
    work_bytes: usize,
}

enum Targeting {
    Disabled,
    None,
    Invalid,
    Rule(Box<Logic>),
}

pub struct Variant {
    pub name: String,
    /// As published, because some providers tell `1` from `1.0`.
    pub value: Box<RawValue>,
}

pub struct Resolution<'a> {
    /// `None` if the application's own default applies.
    pub variant: Option<&'a Variant>,
    pub reason: Reason,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reason {
    Static,
    Default,
    TargetingMatch,
    Disabled,
}

/// The application gets its own default.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Failure {
    #[error("the targeting of this flag has an unknown operator or evaluator")]
    Parse,
    #[error("the targeting of this flag fails for this context")]
    Rule,
    #[error("the targeting of this flag gives a result that is not one of its variants")]
    UnknownVariant,
}

/// A context, with the memory for its evaluations.
pub struct User {
    context: Context,
    unix_seconds: i64,
    arena: Bump,
}

#[derive(Deserialize)]
struct PublishedSet<'a> {
    #[serde(borrow)]
    flags: &'a RawValue,
    #[serde(rename = "$evaluators")]
    evaluators: Option<Context>,
    metadata: Option<Context>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct PublishedFlag {
    /// Counts only in a list of flags.
    #[serde(default)]
    key: Value,
    state: String,
    variants: BTreeMap<String, Box<RawValue>>,
    default_variant: Option<String>,
    targeting: Option<Context>,
    metadata: Option<Context>,
}

impl Engine {
    pub fn new(document: &[u8]) -> Result<Self, BuildError> {
        let set: PublishedSet<'_> = serde_json::from_slice(document)?;
        let published: BTreeMap<String, PublishedFlag> = if set.flags.get().starts_with('[') {
            let listed: Vec<PublishedFlag> = serde_json::from_str(set.flags.get())?;
            listed.into_iter().map(|flag| (flag.key.as_str().unwrap_or_default().to_owned(), flag)).collect()
        } else {
            serde_json::from_str(set.flags.get())?
        };
        let evaluators = set.evaluators.unwrap_or_default();
        let metadata = set.metadata.unwrap_or_default();
        let mut weight = Weight::default();
        weight.add(2 * document.len())?;
        let mut flags = BTreeMap::new();
        for (key, flag) in published {
            flags.insert(key.clone(), Flag::new(key, flag, &metadata, &evaluators, &mut weight)?);
        }
        let work_bytes = flags.values().map(|flag| flag.work_bytes).fold(0, usize::saturating_add);
        let is_quick = work_bytes <= MAX_QUICK_RULE_BYTES;
        Ok(Self { flags, evaluators, hashing: Hashing::of(&metadata), weight, is_quick })
    }

    /// An estimate.
    pub fn memory_bytes(&self) -> usize {
        self.weight.bytes
    }

    /// Whether the evaluation of all flags is quick.
    pub fn is_quick(&self) -> bool {
        self.is_quick
    }

    pub fn flag(&self, key: &str) -> Option<&Flag> {
        self.flags.get(key)
    }

    /// In the order of their keys.
    pub fn flags(&self) -> impl Iterator<Item = &Flag> {
        self.flags.values()
    }

    /// The value of any JsonLogic, as if it stood in the targeting of this flag.
    pub fn expression(&self, flag_key: &str, logic: &Value, user: &mut User) -> Result<Value, Failure> {
        let rule = Compiler::compile(logic, &self.evaluators, &mut Weight::default());
        let rule = rule.ok().flatten().ok_or(Failure::Parse)?;
        let hashing = self.flag(flag_key).map_or(self.hashing, |flag| flag.hashing);
        user.run(&rule.logic, flag_key, hashing, |result| result.to_serde_value())
    }
}

impl Flag {
    fn new(
        key: String,
        published: PublishedFlag,
        set_metadata: &Context,
        evaluators: &Context,
        weight: &mut Weight,
    ) -> Result<Self, BuildError> {
        /// The members of an answer, and of this struct.
        const FLAG_BYTES: usize = 128;
        let mut metadata = set_metadata.clone();
        metadata.extend(published.metadata.unwrap_or_default());
        let hashing = Hashing::of(&metadata);
        let metadata = (!metadata.is_empty()).then(|| to_raw_value(&metadata)).transpose()?;
        let metadata_bytes = metadata.as_ref().map_or(0, |metadata| metadata.get().len());
        weight.add(4 * FLAG_BYTES + metadata_bytes)?;
        let value_bytes = published.variants.values().map(|value| value.get().len()).max().unwrap_or(0);
        let mut work_bytes = FLAG_BYTES + metadata_bytes + value_bytes;
        let targeting = match published.targeting.filter(|rule| !rule.is_empty()) {
            _ if published.state == "DISABLED" => Targeting::Disabled,
            None => Targeting::None,
            Some(rule) => match Compiler::compile(&Value::Object(rule), evaluators, weight)? {
                None => Targeting::Invalid,
                Some(Rule { logic, work_bytes: rule_bytes }) => {
                    work_bytes = work_bytes.saturating_add(rule_bytes);
                    Targeting::Rule(Box::new(logic))
                }
            },
        };
        let variants = published.variants.into_iter().map(|(name, value)| Variant { name, value }).collect();
        let default_variant = published.default_variant;
        Ok(Self { key, metadata, variants, default_variant, targeting, hashing, work_bytes })
    }

    pub fn is_quick(&self) -> bool {
        self.work_bytes <= MAX_QUICK_RULE_BYTES
    }

    pub fn evaluate(&self, user: &mut User) -> Result<Resolution<'_>, Failure> {
        let default = |reason| match self.default_variant.as_deref().and_then(|name| self.variant(name)) {
            Some(variant) => Resolution { variant: Some(variant), reason },
            None => Resolution { variant: None, reason: Reason::Default },
        };
        let logic = match &self.targeting {
            Targeting::Disabled => return Ok(Resolution { variant: None, reason: Reason::Disabled }),
            Targeting::None => return Ok(default(Reason::Static)),
            Targeting::Invalid => return Err(Failure::Parse),
            Targeting::Rule(logic) => logic,
        };
        user.run(logic, &self.key, self.hashing, |result| {
            if result.is_null() {
                return Ok(default(Reason::Default));
            }
            // Providers look up booleans and numbers by their text.
            let variant = self.variant(&operators::text_of(result)).ok_or(Failure::UnknownVariant)?;
            Ok(Resolution { variant: Some(variant), reason: Reason::TargetingMatch })
        })?
    }

    fn variant(&self, name: &str) -> Option<&Variant> {
        let index = self.variants.binary_search_by(|variant| variant.name.as_str().cmp(name)).ok()?;
        self.variants.get(index)
    }
}

impl User {
    /// `unix_seconds` is the value of `$flagd.timestamp`.
    pub fn new(mut context: Context, unix_seconds: u64) -> Self {
        // Providers give the default of a `var` for null too.
        context.retain(|name, value| name != operators::PROPERTIES && !value.is_null());
        let arena = Bump::new();
        arena.set_allocation_limit(Some(MAX_EVALUATION_BYTES));
        Self { context, unix_seconds: unix_seconds.try_into().unwrap_or(i64::MAX), arena }
    }

    fn run<T>(
        &mut self,
        logic: &Logic,
        flag_key: &str,
        hashing: Hashing,
        read: impl FnOnce(&DataValue<'_>) -> T,
    ) -> Result<T, Failure> {
        self.arena.reset();
        let arena = &self.arena;
        let result = guarded(|| {
            let properties = arena.alloc([
                (operators::FLAG_KEY, DataValue::String(flag_key)),
                ("timestamp", DataValue::from_i64(self.unix_seconds)),
            ]);
            let mut members =
                self.context.iter().map(|(name, value)| (name.as_str(), borrowed(value, arena)));
            let root = arena.alloc_slice_fill_with(self.context.len() + 1, |_| {
                members.next().unwrap_or((operators::PROPERTIES, DataValue::Object(properties)))
            });
            hashing.interpreter().evaluate(logic, DataValue::Object(root), arena).ok().map(read)
        });
        result.flatten().ok_or(Failure::Rule)
    }
}

/// Copies no text, unlike the library's conversion.
fn borrowed<'a>(value: &'a Value, arena: &'a Bump) -> DataValue<'a> {
    match value {
        Value::String(text) => DataValue::String(text),
        Value::Array(items) => {
            DataValue::Array(arena.alloc_slice_fill_iter(items.iter().map(|item| borrowed(item, arena))))
        }
        Value::Object(members) => DataValue::Object(
            arena
                .alloc_slice_fill_iter(members.iter().map(|(name, it)| (name.as_str(), borrowed(it, arena)))),
        ),
        Value::Null | Value::Bool(_) | Value::Number(_) => DataValue::from_serde_value_in(value, arena),
    }
}

impl Reason {
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Static => "STATIC",
            Self::Default => "DEFAULT",
            Self::TargetingMatch => "TARGETING_MATCH",
            Self::Disabled => "DISABLED",
        }
    }
}

impl Failure {
    /// OpenFeature's error code.
    pub fn code(self) -> &'static str {
        match self {
            Self::Parse => "PARSE_ERROR",
            Self::Rule | Self::UnknownVariant => "GENERAL",
        }
    }
}
