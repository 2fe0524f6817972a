//! Records in each stop how a write has published its flag.

use std::collections::BTreeMap;

use super::{Changes, Directory, State};
use crate::facts::{Facts, Origin};
use crate::ids::{EnvironmentRef, Version};
use crate::pin::Pin;
use crate::published::{Published, flag_hash};

impl Directory {
    /// The stops that these facts change, as they are afterwards.
    pub fn republished_stops(&self, at: &EnvironmentRef, facts: &Facts) -> Vec<(u64, Pin)> {
        if facts.publications.is_empty() {
            return Vec::new();
        }
        let by_flag: BTreeMap<_, _> = facts.publications.iter().map(|it| (it.flag, it)).collect();
        let head = self.head(at);
        let before: Option<Version> = self.release_before(at, head).map(|release| release.version);
        let changed = self.pins(at).filter(|(_, pin)| pin.stop.is_some()).filter_map(|(number, old)| {
            let publication = by_flag.get(&flag_hash(&old.id))?;
            let mut pin = Pin::clone(old);
            let timeline = &mut pin.stop.as_mut()?.timeline;
            if let Some((version, settled)) = before.zip(publication.settled) {
                timeline.record(version, settled);
            }
            timeline.record(head, publication.newest);
            if facts.origin == Origin::Mirror {
                pin.was_off_at_source = publication.newest != Published::On;
            }
            (pin != **old).then_some((number, pin))
        });
        changed.collect()
    }
}

impl State {
    pub(super) fn republish_stops(&mut self, at: &EnvironmentRef, facts: &Facts, changes: &mut Changes) {
        for (number, pin) in self.directory.republished_stops(at, facts) {
            self.put_pin(at, number, pin, changes);
        }
    }
}
