//! Evaluates a flagd flag set as its in-process providers do.

use std::collections::BTreeMap;
use std::sync::Arc;

use datalogic_rs::DataValue;
use serde_json::value::{RawValue, to_raw_value};

use crate::budget::{Exceeded, Meter};
use crate::guard::with_stack;
use crate::memo::{Memo, hash};
use crate::{Budget, MAX_QUICK_RULE_BYTES, Unreadable};

mod cbor;
pub(crate) mod explain;
mod metering;
mod operators;
mod outline;
mod part;
pub(crate) mod review;
mod rules;
mod set;
mod user;

use operators::Hashing;
use outline::Flaw;
use rules::Rule;
use set::{FlagOutline, Listed, PublishedFlag, Set};
pub use user::User;

/// The members of an answer, and of a [`Flag`].
const FLAG_BYTES: usize = 128;

/// Each answer repeats the metadata of the set. At this price, a full budget prints 24 MB of it at most.
const STEPS_PER_METADATA_BYTE: usize = 4;

#[derive(Default)]
pub struct Engine {
    flags: BTreeMap<String, Arc<Flag>>,
    outlines: Memo<Arc<FlagOutline>>,
    compiled: Memo<Arc<Flag>>,
    memory_bytes: usize,
    /// Of the deepest rule.
    depth: usize,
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
    /// The size of its rule and of its largest answer.
    work_bytes: usize,
}

enum Targeting {
    Disabled,
    None,
    Failing(Failure),
    Rule(Box<Rule>),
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
    #[error("the targeting of this flag takes more time or memory than a node gives it")]
    TooCostly,
    #[error("the targeting of this flag gives a result that is not one of its variants")]
    UnknownVariant,
}

impl Engine {
    pub fn new(document: &[u8]) -> Result<Self, Unreadable> {
        Self::default().edited(document)
    }

    /// Equals a new engine of another document, and compiles only the flags that differ.
    pub fn edited(&self, document: &[u8]) -> Result<Self, Unreadable> {
        let set = Set::read(document)?;
        let (mut outlines, mut compiled) = (Memo::default(), Memo::default());
        let outlined = set.outlines(&mut outlines, &self.outlines);
        let shared = hash((set.evaluators_source, set.metadata_source));
        let mut memory_bytes = 2 * document.len() + 5 * FLAG_BYTES * set.flags.len();
        let flags = set.flags.iter().zip(set.admit(outlined.iter().map(Arc::as_ref)));
        let flags = flags.map(|(Listed { key, source, .. }, admitted)| {
            let flag = match admitted {
                Ok(bytes) => {
                    memory_bytes += bytes;
                    compiled.get(&self.compiled, (key, source, shared), || {
                        Arc::new(
                            Flag::new(key, source, &set).unwrap_or_else(|flaw| Flag::failing(key, &flaw)),
                        )
                    })
                }
                Err(flaw) => Arc::new(Flag::failing(key, &flaw)),
            };
            (key.clone(), flag)
        });
        let flags: BTreeMap<_, _> = flags.collect();
        let work_bytes: usize = flags.values().map(|flag| flag.work_bytes).sum();
        let depth = flags.values().map(|flag| flag.depth()).max().unwrap_or(0);
        Ok(Self {
            flags,
            outlines,
            compiled,
            memory_bytes,
            depth,
            is_quick: work_bytes <= MAX_QUICK_RULE_BYTES,
        })
    }

    /// An estimate.
    pub fn memory_bytes(&self) -> usize {
        self.memory_bytes
    }

    /// Whether all flags together are small enough for [`Budget::quick`].
    pub fn is_quick(&self) -> bool {
        self.is_quick
    }

    pub fn flag(&self, key: &str) -> Option<&Flag> {
        self.flags.get(key).map(Arc::as_ref)
    }

    /// All flags in the order of their keys.
    pub fn evaluate(
        &self,
        user: &mut User,
        budget: &mut Budget,
    ) -> Vec<(&Flag, Result<Resolution<'_>, Failure>)> {
        budget.reserve_for(self.flags.len());
        // Otherwise each deep rule would allocate a stack of its own.
        with_stack(self.depth, || {
            self.flags.values().map(|flag| (&**flag, flag.evaluate(user, budget))).collect()
        })
    }
}

impl Flag {
    /// The caller has made sure that its rule fits into the memory of the engine.
    fn new(key: &str, source: &str, set: &Set<'_>) -> Result<Self, Flaw> {
        let published = PublishedFlag::read(source)?;
        let mut metadata = set.metadata.clone();
        metadata.extend(published.metadata());
        let hashing = Hashing::of(&metadata);
        let metadata = if metadata.is_empty() { None } else { to_raw_value(&metadata).ok() };
        let metadata_bytes = metadata.as_ref().map_or(0, |metadata| metadata.get().len());
        let value_bytes = published.variants.values().map(|value| value.get().len()).max().unwrap_or(0);
        let mut work_bytes = FLAG_BYTES + metadata_bytes + value_bytes;
        let targeting = if !published.is_enabled() {
            Targeting::Disabled
        } else if let Some(rule) = published.targeting()? {
            let rule = Rule::compile(&rule, &set.evaluators)?;
            work_bytes += rule.text_bytes;
            Targeting::Rule(Box::new(rule))
        } else {
            Targeting::None
        };
        let variants = published.variants.into_iter();
        let variants = variants.map(|(name, value)| Variant { name, value: value.to_owned() }).collect();
        let default_variant = published.default_variant;
        Ok(Self { key: key.to_owned(), metadata, variants, default_variant, targeting, hashing, work_bytes })
    }

    fn failing(key: &str, flaw: &Flaw) -> Self {
        Self {
            key: key.to_owned(),
            metadata: None,
            variants: Vec::new(),
            default_variant: None,
            targeting: Targeting::Failing(flaw.failure()),
            hashing: Hashing::Cbor,
            work_bytes: FLAG_BYTES,
        }
    }

    /// Whether it is small enough for [`Budget::quick`].
    pub fn is_quick(&self) -> bool {
        self.work_bytes <= MAX_QUICK_RULE_BYTES
    }

    pub fn evaluate(&self, user: &mut User, budget: &mut Budget) -> Result<Resolution<'_>, Failure> {
        budget.spend(|meter| self.resolve(user, meter))
    }

    fn resolve(&self, user: &mut User, meter: &mut Meter) -> Result<Resolution<'_>, Failure> {
        let metadata_bytes = self.metadata.as_ref().map_or(0, |metadata| metadata.get().len());
        meter.charge(STEPS_PER_METADATA_BYTE * metadata_bytes)?;
        let default = |reason| match self.default_variant.as_deref().and_then(|name| self.variant(name)) {
            Some(variant) => Resolution { variant: Some(variant), reason },
            None => Resolution { variant: None, reason: Reason::Default },
        };
        let rule = match &self.targeting {
            Targeting::Disabled => return Ok(Resolution { variant: None, reason: Reason::Disabled }),
            Targeting::None => return Ok(default(Reason::Static)),
            Targeting::Failing(failure) => return Err(*failure),
            Targeting::Rule(rule) => rule,
        };
        user.run(rule, &self.key, self.hashing, meter, |result| match result {
            DataValue::Null => Ok(default(Reason::Default)),
            DataValue::Array(_) | DataValue::Object(_) => Err(Failure::UnknownVariant),
            // Providers look up booleans and numbers by their text.
            DataValue::Bool(_) | DataValue::Number(_) | DataValue::String(_) => {
                let variant = self.variant(&operators::text_of(result)).ok_or(Failure::UnknownVariant)?;
                Ok(Resolution { variant: Some(variant), reason: Reason::TargetingMatch })
            }
        })
    }

    fn variant(&self, name: &str) -> Option<&Variant> {
        let index = self.variants.binary_search_by(|variant| variant.name.as_str().cmp(name)).ok()?;
        self.variants.get(index)
    }

    fn depth(&self) -> usize {
        match &self.targeting {
            Targeting::Rule(rule) => rule.depth,
            Targeting::Disabled | Targeting::None | Targeting::Failing(_) => 0,
        }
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
            Self::Rule | Self::TooCostly | Self::UnknownVariant => "GENERAL",
        }
    }
}

impl From<Exceeded> for Failure {
    fn from(_: Exceeded) -> Self {
        Self::TooCostly
    }
}
