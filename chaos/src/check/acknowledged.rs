//! An index of acknowledged versions by time.

use std::collections::HashMap;

use crate::recording::{Publish, PublishOutcome};

/// The newest acknowledged version of each environment, over time.
pub(super) struct Acknowledged(HashMap<u32, Vec<Newest>>);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Newest {
    pub(super) at_us: u64,
    pub(super) version: u64,
}

impl Acknowledged {
    pub(super) fn of(publishes: &[Publish]) -> Self {
        let mut environments: HashMap<u32, Vec<Newest>> = HashMap::new();
        for publish in publishes {
            if let PublishOutcome::Acknowledged { version, .. } = publish.outcome {
                let newest = Newest { at_us: publish.ended_us, version };
                environments.entry(publish.environment).or_default().push(newest);
            }
        }
        for newest in environments.values_mut() {
            newest.sort_unstable_by_key(|newest| (newest.at_us, newest.version));
            let mut highest = 0;
            newest.retain(|newest| {
                let rises = newest.version > highest;
                highest = highest.max(newest.version);
                rises
            });
        }
        Self(environments)
    }

    /// Returns the newest version acknowledged before `before_us`, if it is above `version`.
    pub(super) fn lacking(&self, environment: u32, version: u64, before_us: u64) -> Option<Newest> {
        let newest = self.0.get(&environment)?;
        let count = newest.partition_point(|newest| newest.at_us < before_us);
        newest[..count].last().filter(|newest| newest.version > version).copied()
    }
}
