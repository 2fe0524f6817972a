//! Evaluates Unleash's features with the rules of Yggdrasil, the engine of Unleash's own proxy and of its Python SDK.
//!
//! Yggdrasil compiles each strategy and each constraint. This module joins their results, because Yggdrasil would copy
//! a segment into each feature, recurse once for each constraint, and run without a bound.
//!
//! A strategy that only the application knows passes no user, and neither does `applicationHostname`.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use serde::Serialize;
use unleash_types::client_features::{FeatureDependency, Payload};

use crate::budget::{Exceeded, Meter, text_steps};
use crate::guard::with_stack;
use crate::memo::Memo;
use crate::pattern::{Pattern, Source};
use crate::review::COMPILING_OPERATORS;
use crate::{Budget, MAX_QUICK_RULE_BYTES, Unreadable};

mod additions;
mod audit;
mod document;
pub(crate) mod explain;
mod flaw;
mod probes;
pub(crate) mod review;
mod test;
mod user;
mod variants;

pub(crate) use additions::new_flaw;
use audit::Audit;
use document::{Compiled, Constraint, Document, Feature, Strategy};
pub use user::User;
use variants::Variant;

/// Compiled rules take this many times the bytes of their JSON, at most.
const BYTES_PER_DOCUMENT_BYTE: usize = 12;

#[derive(Default)]
pub struct Engine {
    features: BTreeMap<String, Arc<Feature>>,
    compiled: Memo<Arc<Compiled<Arc<Feature>>>>,
    segments: HashMap<i32, Vec<Constraint>>,
    /// Lacks those that match nothing.
    patterns: HashMap<Source, Pattern>,
    memory_bytes: usize,
    is_quick: bool,
}

/// A feature for one user, as the frontend API gives it.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Toggle<'a> {
    pub name: &'a str,
    pub enabled: bool,
    pub variant: ToggleVariant<'a>,
    pub impression_data: bool,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct ToggleVariant<'a> {
    /// `disabled` if the user gets none.
    pub name: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub payload: Option<&'a Payload>,
    pub enabled: bool,
    pub feature_enabled: bool,
    /// The same, in the spelling that the SDKs for Android and iOS read.
    #[serde(rename = "feature_enabled")]
    feature_enabled_for_phones: bool,
}

/// One user's way through the features.
struct Walk<'a, 'u> {
    engine: &'a Engine,
    user: &'u User,
    /// Whether the user is in each segment that a strategy has asked for.
    segments: HashMap<i32, bool>,
}

/// What the strategies of a feature give a user.
struct Outcome<'a> {
    passes: bool,
    variant: Option<&'a Variant>,
}

impl Engine {
    pub fn new(document: &[u8]) -> Result<Self, Unreadable> {
        Self::default().edited(document)
    }

    /// Equals a new engine of another document, and compiles only the features that differ.
    pub fn edited(&self, document: &[u8]) -> Result<Self, Unreadable> {
        let published = Document::read(document)?;
        Ok(with_stack(COMPILING_OPERATORS, || self.compile(&published, document.len())))
    }

    fn compile(&self, published: &Document<'_>, document_bytes: usize) -> Self {
        let mut compiled = Memo::default();
        let features = published.features().map(|source| {
            compiled.get(&self.compiled, source, || {
                let Compiled { value, needs } = document::feature_if_enabled(source);
                Arc::new(Compiled { value: Arc::new(value), needs })
            })
        });
        let features: Vec<_> = features.collect();
        let used = audit::used_segments(features.iter().map(|feature| &feature.needs));
        let segments = published.segments().filter(|listed| used.contains(&listed.id));
        let segments: Vec<_> = segments.map(|listed| (listed.id, document::segment(listed.source))).collect();
        let audit = Audit::new(
            features.iter().map(|feature| &feature.needs),
            segments.iter().map(|(id, segment)| (*id, &segment.needs)),
            Source::compiled_bytes,
            Source::is_portable,
        );
        let patterns =
            audit.usable_patterns().filter_map(|source| Some((source.clone(), source.compile().ok()?)));
        let patterns: HashMap<_, _> = patterns.collect();
        let features = features.iter().zip(published.features()).map(|(feature, source)| {
            let value = if audit.turns_off(&feature.needs) {
                Arc::new(document::feature_switched_off(source))
            } else {
                feature.value.clone()
            };
            (feature.needs.name.clone(), value)
        });
        let features: BTreeMap<_, _> = features.collect();
        let pattern_bytes: usize = patterns.values().map(Pattern::memory_bytes).sum();
        let answer_bytes: usize =
            features.iter().map(|(name, feature)| name.len() + feature.answer_bytes()).sum();
        Self {
            features,
            compiled,
            segments: segments.into_iter().map(|(id, segment)| (id, segment.value)).collect(),
            patterns,
            memory_bytes: BYTES_PER_DOCUMENT_BYTE * document_bytes + pattern_bytes,
            is_quick: answer_bytes <= MAX_QUICK_RULE_BYTES,
        }
    }

    /// An estimate.
    pub fn memory_bytes(&self) -> usize {
        self.memory_bytes
    }

    /// Whether all features together are small enough for [`Budget::quick`].
    pub fn is_quick(&self) -> bool {
        self.is_quick
    }

    /// The features that are on for this user, in the order of their names. One that exceeds the budget is off, because
    /// the protocol has no error for one feature.
    pub fn enabled(&self, user: &User, budget: &mut Budget) -> Vec<Toggle<'_>> {
        budget.reserve_for(self.features.len());
        let mut walk = Walk { engine: self, user, segments: HashMap::new() };
        let toggles =
            self.features.iter().map(|(name, it)| budget.spend(|meter| walk.toggle(name, it, meter)));
        toggles.flatten().filter(|toggle| toggle.enabled).collect()
    }

    /// One feature, on or off. `None` if it is unknown.
    pub fn toggle(&self, name: &str, user: &User, budget: &mut Budget) -> Option<Toggle<'_>> {
        let (name, feature) = self.features.get_key_value(name)?;
        let toggle = budget.spend(|meter| self.evaluate(name, user, meter));
        toggle.unwrap_or_else(|_| Some(Toggle::new(name, feature, &Outcome::OFF)))
    }

    /// `None` for an unknown feature.
    fn evaluate(&self, name: &str, user: &User, meter: &mut Meter) -> Result<Option<Toggle<'_>>, Exceeded> {
        let mut walk = Walk { engine: self, user, segments: HashMap::new() };
        self.features.get_key_value(name).map(|(name, feature)| walk.toggle(name, feature, meter)).transpose()
    }
}

impl<'a> Toggle<'a> {
    fn new(name: &'a str, feature: &Feature, outcome: &Outcome<'a>) -> Self {
        let variant = if outcome.passes { outcome.variant } else { None };
        let variant = ToggleVariant {
            name: variant.map_or("disabled", |variant| &variant.name),
            payload: variant.and_then(|variant| variant.payload.as_ref()),
            enabled: variant.is_some(),
            feature_enabled: outcome.passes,
            feature_enabled_for_phones: outcome.passes,
        };
        Self { name, enabled: outcome.passes, variant, impression_data: feature.impression_data }
    }
}

impl Outcome<'_> {
    const OFF: Self = Self { passes: false, variant: None };
}

impl<'a> Walk<'a, '_> {
    fn toggle(
        &mut self,
        name: &'a str,
        feature: &'a Feature,
        meter: &mut Meter,
    ) -> Result<Toggle<'a>, Exceeded> {
        let mut outcome = Outcome::OFF;
        if feature.is_enabled && all(&feature.dependencies, |it| self.is_met(it, name, meter))? {
            outcome = self.outcome(feature, name, name, meter)?;
        }
        Ok(Toggle::new(name, feature, &outcome))
    }

    fn is_met(
        &mut self,
        dependency: &FeatureDependency,
        child: &str,
        meter: &mut Meter,
    ) -> Result<bool, Exceeded> {
        let wanted = dependency.variants.as_deref().unwrap_or_default();
        meter.charge(text_steps(dependency.feature.len()) + wanted.len())?;
        let parent = self.engine.features.get(&dependency.feature);
        // SDKs allow only one level.
        let Some(parent) = parent.filter(|parent| parent.dependencies.is_empty()) else { return Ok(false) };
        let outcome = self.outcome(parent, &dependency.feature, child, meter)?;
        let has_variant = wanted.is_empty() || outcome.variant.is_none_or(|it| wanted.contains(&it.name));
        Ok(has_variant && outcome.passes == dependency.enabled.unwrap_or(true))
    }

    /// A strategy without a `groupId` hashes `asked`, which Yggdrasil takes from the child for a parent too.
    fn outcome(
        &mut self,
        feature: &'a Feature,
        name: &str,
        asked: &str,
        meter: &mut Meter,
    ) -> Result<Outcome<'a>, Exceeded> {
        let mut passes = feature.is_enabled && feature.strategies.is_empty();
        let mut variants = feature.variants.as_ref();
        for strategy in &feature.strategies {
            if self.passes(strategy, asked, meter)? {
                passes = true;
                variants = strategy.variants.as_ref().or(variants);
                break;
            }
        }
        let variant = variants.map(|variants| variants.choose(name, self.user, meter)).transpose()?;
        Ok(Outcome { passes, variant })
    }

    fn passes(&mut self, strategy: &Strategy, asked: &str, meter: &mut Meter) -> Result<bool, Exceeded> {
        Ok(strategy.test.holds(self.user, asked, meter)?
            && all(&strategy.constraints, |constraint| self.holds(constraint, meter))?
            && all(&strategy.segments, |id| self.is_in_segment(*id, meter))?)
    }

    fn is_in_segment(&mut self, id: i32, meter: &mut Meter) -> Result<bool, Exceeded> {
        meter.charge(4)?;
        if let Some(is_inside) = self.segments.get(&id) {
            return Ok(*is_inside);
        }
        let Some(constraints) = self.engine.segments.get(&id) else { return Ok(false) };
        let is_inside = all(constraints, |constraint| self.holds(constraint, meter))?;
        self.segments.insert(id, is_inside);
        Ok(is_inside)
    }

    fn holds(&self, constraint: &Constraint, meter: &mut Meter) -> Result<bool, Exceeded> {
        match constraint {
            Constraint::Test(test) => test.holds(self.user, "", meter),
            Constraint::Pattern { attribute, source, is_inverted } => {
                meter.charge(text_steps(attribute.len() + source.text.len()))?;
                let is_match = match self.engine.patterns.get(source).zip(self.user.text(attribute)) {
                    Some((pattern, text)) => pattern.is_match(&text, meter)?,
                    None => false,
                };
                Ok(is_match != *is_inverted)
            }
        }
    }
}

fn all<T>(items: &[T], mut holds: impl FnMut(&T) -> Result<bool, Exceeded>) -> Result<bool, Exceeded> {
    for item in items {
        if !holds(item)? {
            return Ok(false);
        }
    }
    Ok(true)
}
