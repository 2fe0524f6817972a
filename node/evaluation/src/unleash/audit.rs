//! Decides which features work in their document: those whose segments compile, and whose patterns fit into memory.
//!
//! Only patterns can take much more memory than their text, so only they compete for it.

use std::collections::{BTreeSet, HashMap, HashSet};

use meridian_flags::json::path::Quoted;

use super::document::{Needs, Used};
use super::flaw::Flaw;
use crate::MAX_ENGINE_BYTES;
use crate::budget::affordable;
use crate::pattern::{Source, Unusable};

/// Forty different patterns such as `^[\w.+-]{1,64}@example\.com$`, or 50,000 without classes.
const MAX_PATTERNS_BYTES: usize = MAX_ENGINE_BYTES / 2;

pub(super) struct Audit<'a> {
    segments: HashMap<i32, Option<Finding>>,
    patterns: HashMap<&'a Source, Usability>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Usability {
    Usable,
    Unusable(Unusable),
    OverBudget,
}

#[derive(Clone)]
pub(super) struct Finding {
    pub(super) flaw: Flaw,
    /// The segment in which the flaw lies. `None` if it lies in the feature.
    pub(super) segment: Option<i32>,
    pub(super) effect: Effect,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Effect {
    /// The feature is off here, and in each SDK with Yggdrasil.
    DoesNotCompile,
    /// The feature is off here.
    IsOverBudget,
    /// A pattern matches nothing, here and in each SDK with Yggdrasil.
    NeverMatches,
    /// Its parent is off here. Only a review looks for this, because the engine follows a parent by itself.
    LosesParent,
}

/// The segments that enabled features name.
pub(super) fn used_segments<'a>(features: impl Iterator<Item = &'a Needs>) -> HashSet<i32> {
    features.filter(|it| it.is_enabled).flat_map(|it| &it.segments).map(|used| used.what).collect()
}

impl<'a> Audit<'a> {
    /// `weigh` is [`Source::compiled_bytes`] and `is_portable` is [`Source::is_portable`], or they remember these.
    pub(super) fn new(
        features: impl Iterator<Item = &'a Needs> + Clone,
        segments: impl Iterator<Item = (i32, &'a Needs)> + Clone,
        weigh: impl FnMut(&Source) -> Result<usize, Unusable>,
        is_portable: impl FnMut(&Source, usize) -> bool,
    ) -> Self {
        let used = used_segments(features.clone());
        let used = segments.clone().filter(|(id, _)| used.contains(id)).map(|(_, needs)| needs);
        let owners = features.filter(|feature| feature.is_enabled).chain(used);
        // Sorted, so that all nodes leave out the same patterns.
        let sources: BTreeSet<_> = owners.flat_map(|needs| &needs.patterns).map(|used| &used.what).collect();
        let mut audit =
            Self { segments: HashMap::new(), patterns: admit(Vec::from_iter(sources), weigh, is_portable) };
        let findings = segments.map(|(id, needs)| {
            (id, audit.finding(needs).map(|finding| Finding { segment: Some(id), ..finding }))
        });
        audit.segments = findings.collect();
        audit
    }

    pub(super) fn usable_patterns(&self) -> impl Iterator<Item = &'a Source> {
        self.patterns.iter().filter(|(_, verdict)| **verdict == Usability::Usable).map(|(source, _)| *source)
    }

    pub(super) fn turns_off(&self, feature: &Needs) -> bool {
        self.finding(feature).is_some_and(|finding| finding.effect != Effect::NeverMatches)
    }

    /// The worst one.
    pub(super) fn finding(&self, needs: &Needs) -> Option<Finding> {
        let own =
            needs.flaw.clone().map(|flaw| Finding { flaw, segment: None, effect: Effect::DoesNotCompile });
        let segments = needs.segments.iter().filter_map(|used| self.of_segment(used));
        let patterns = needs.patterns.iter().filter_map(|used| self.of_pattern(used));
        own.into_iter().chain(segments).chain(patterns).min_by_key(|finding| finding.effect)
    }

    fn of_segment(&self, Used { what: id, place }: &Used<i32>) -> Option<Finding> {
        self.segments.get(id).cloned().unwrap_or_else(|| {
            let flaw = Flaw { place: place.clone(), cause: format!("the segment {id} does not exist") };
            Some(Finding { flaw, segment: None, effect: Effect::DoesNotCompile })
        })
    }

    fn of_pattern(&self, Used { what: source, place }: &Used<Source>) -> Option<Finding> {
        let (effect, cause) = match self.patterns.get(source)? {
            Usability::Usable => return None,
            Usability::Unusable(unusable) => {
                (Effect::NeverMatches, Flaw::of_pattern(source, *unusable).cause)
            }
            Usability::OverBudget => {
                let pattern = Quoted(&source.text);
                let limit = MAX_PATTERNS_BYTES >> 20;
                let cause = format!(
                    "the patterns of this document take over {limit} MB, and {pattern} is among the largest: write \
                     [A-Za-z0-9_] for \\w, and + for a range such as {{1,64}}"
                );
                (Effect::IsOverBudget, cause)
            }
        };
        Some(Finding { flaw: Flaw { place: place.clone(), cause }, segment: None, effect })
    }
}

/// Parsing has a bound too, because only a parsed pattern can be weighed.
fn admit(
    sources: Vec<&Source>,
    mut weigh: impl FnMut(&Source) -> Result<usize, Unusable>,
    mut is_portable: impl FnMut(&Source, usize) -> bool,
) -> HashMap<&Source, Usability> {
    let reading: Vec<_> = sources.iter().map(|source| source.reading_bytes()).collect();
    let readable = sources.iter().zip(affordable(&reading, MAX_ENGINE_BYTES));
    let weights: Vec<_> = readable.map(|(source, is_read)| is_read.then(|| weigh(source))).collect();
    let bytes: Vec<_> = weights.iter().map(|weight| weight.and_then(Result::ok).unwrap_or(0)).collect();
    let judged = sources.into_iter().zip(weights).zip(affordable(&bytes, MAX_PATTERNS_BYTES));
    let outcomes = judged.map(|((source, weight), fits)| {
        let verdict = match weight {
            Some(Err(unusable)) => Usability::Unusable(unusable),
            Some(Ok(bytes)) if fits && is_portable(source, bytes) => Usability::Usable,
            Some(Ok(_)) if fits => Usability::Unusable(Unusable::TooLarge),
            Some(Ok(_)) | None => Usability::OverBudget,
        };
        (source, verdict)
    });
    outcomes.collect()
}
