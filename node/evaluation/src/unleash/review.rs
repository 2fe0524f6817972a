//! Names the features that the engine turns off, and those with a pattern that matches nothing.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use meridian_flags::objects::Type;

use super::audit::{Audit, Effect, Finding};
use super::document::{self, Document, Needs};
use super::flaw::Flaw;
use crate::explain::judge::short;
use crate::memo::Memo;
use crate::pattern::Unusable;
use crate::{Fault, Unreadable};

#[derive(Default)]
pub(crate) struct Known {
    features: Memo<Arc<Needs>>,
    segments: Memo<Arc<Needs>>,
    patterns: Memo<Result<usize, Unusable>>,
    portable: Memo<bool>,
}

impl Known {
    pub(crate) fn review(&mut self, document: &[u8], earlier: &Self) -> Result<Vec<Fault>, Unreadable> {
        let published = Document::read(document)?;
        let features: Vec<_> = published
            .features()
            .map(|source| {
                self.features.get(&earlier.features, source, || Arc::new(document::needs_of_feature(source)))
            })
            .collect();
        let mut segments = Vec::new();
        let mut segment_indexes = HashMap::new();
        for listed in published.segments() {
            let compile = || Arc::new(document::segment(listed.source).needs);
            segments.push((listed.id, self.segments.get(&earlier.segments, listed.source, compile)));
            segment_indexes.insert(listed.id, listed.index);
        }
        let audit = Audit::new(
            features.iter().map(Arc::as_ref),
            segments.iter().map(|(id, needs)| (*id, &**needs)),
            |source| self.patterns.get(&earlier.patterns, source, || source.compiled_bytes()),
            |source, bytes| self.portable.get(&earlier.portable, source, || source.is_portable(bytes)),
        );
        let lost = features.iter().filter(|feature| feature.is_enabled && audit.turns_off(feature));
        let lost: HashSet<&str> = lost.map(|feature| feature.name.as_str()).collect();
        let faults = features.iter().enumerate().filter_map(|(index, feature)| {
            let finding = audit.finding(feature).or_else(|| lost_parent(feature, &lost))?;
            let owner = match finding.segment {
                Some(id) => format!("$.segments[{}]", segment_indexes[&id]),
                None => format!("$.features[{index}]"),
            };
            Some(fault(feature, &owner, &finding))
        });
        Ok(faults.collect())
    }

    pub(crate) fn memory_bytes(&self) -> usize {
        let needs_bytes = |needs: &Arc<Needs>| needs.memory_bytes();
        self.features.memory_bytes(needs_bytes)
            + self.segments.memory_bytes(needs_bytes)
            + self.patterns.memory_bytes(|_| 0)
            + self.portable.memory_bytes(|_| 0)
    }
}

fn lost_parent(feature: &Needs, lost: &HashSet<&str>) -> Option<Finding> {
    let (index, parent) =
        feature.parents.iter().enumerate().find(|(_, name)| lost.contains(name.as_str()))?;
    let cause = format!("its parent {} is off for them: fix that feature", short(parent));
    let flaw = Flaw { place: format!(".dependencies[{index}]"), cause };
    Some(Finding { flaw, segment: None, effect: Effect::LosesParent })
}

fn fault(feature: &Needs, owner: &str, finding: &Finding) -> Fault {
    const READERS: &str = "browsers, phones and SDKs with Unleash's engine, such as Python's";
    let when = if feature.is_enabled { "" } else { "once it is enabled, " };
    let name = short(&feature.name);
    let effect = match finding.effect {
        Effect::DoesNotCompile => format!("{name} is off for all users of {READERS}"),
        Effect::IsOverBudget => format!("{name} is off for all users of browsers and phones"),
        Effect::LosesParent => format!("{name} may give browsers and phones another result than SDKs"),
        Effect::NeverMatches => format!("a pattern of {name} matches nothing for {READERS}"),
    };
    Fault {
        id: Type::Feature.id(&feature.name),
        path: format!("{owner}{}", finding.flaw.place),
        message: format!("{when}{effect}, because {}", finding.flaw.cause),
        is_enabled: feature.is_enabled,
    }
}
