//! The counts of one window, by key and address. It takes at most about 1.3 MB, however many addresses ask.

use std::collections::HashMap;
use std::ops::AddAssign;

use foldhash::quality::RandomState;
use meridian_model::{EnvironmentRef, KeyId};
use meridian_ratelimit::{Limit, Peer};
use tokio::time::Instant;

use crate::shares::ProjectSlots;

/// Further keys are not counted in this window. A heavy key is among the first of the next one.
pub(super) const MAX_KEYS: usize = 1_024;

/// An address with more than this part of its key's requests is always counted.
pub(super) const MAX_ADDRESSES: usize = 32;

#[derive(Debug)]
pub(super) struct Window {
    pub(super) began: Instant,
    /// `None` has the requests without a valid key.
    pub(super) keys: HashMap<Option<Credential>, KeyCounts, RandomState>,
    slots: ProjectSlots,
}

/// An operator's token may read several environments.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) struct Credential {
    pub(super) environment: EnvironmentRef,
    pub(super) key: KeyId,
}

#[derive(Debug, Default)]
pub(super) struct KeyCounts {
    pub(super) all: Counts,
    pub(super) addresses: Vec<AddressCounts>,
}

#[derive(Debug)]
pub(super) struct AddressCounts {
    pub(super) peer: Peer,
    /// Since it has taken its place.
    pub(super) counts: Counts,
    /// The most requests that it may have sent before that.
    pub(super) missed: u32,
}

/// As `meridian.relay.v1.RequestCounts`.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Counts {
    pub(super) admitted: u32,
    pub(super) refused: u32,
    pub(super) refused_streams: u32,
    pub(super) refused_light: u32,
    pub(super) limit: Option<Limit>,
}

impl Window {
    pub(super) fn new(began: Instant) -> Self {
        Self { began, keys: HashMap::default(), slots: ProjectSlots::default() }
    }

    pub(super) fn add(&mut self, credential: Option<Credential>, peer: Peer, counts: Counts) {
        if let Some(known) = self.keys.get_mut(&credential) {
            return known.add(peer, counts);
        }
        // Keys that are only admitted leave half of the capacity to those that are refused.
        let capacity = if counts.refusals() == 0 { MAX_KEYS / 2 } else { MAX_KEYS };
        if credential.as_ref().is_none_or(|it| self.slots.take(&it.environment.project, capacity)) {
            self.keys.entry(credential).or_default().add(peer, counts);
        }
    }
}

impl KeyCounts {
    /// A new address takes the place of the lightest one, as in the Space-Saving algorithm.
    fn add(&mut self, peer: Peer, counts: Counts) {
        self.all += counts;
        if let Some(known) = self.addresses.iter_mut().find(|known| known.peer == peer) {
            known.counts += counts;
        } else if self.addresses.len() < MAX_ADDRESSES {
            self.addresses.push(AddressCounts { peer, counts, missed: 0 });
        } else if let Some(lightest) = self.addresses.iter_mut().min_by_key(|known| known.upper_bound()) {
            *lightest = AddressCounts { peer, counts, missed: lightest.upper_bound() };
        }
    }
}

impl AddressCounts {
    fn upper_bound(&self) -> u32 {
        self.counts.requests().saturating_add(self.missed)
    }
}

impl Counts {
    pub(super) fn requests(&self) -> u32 {
        self.admitted.saturating_add(self.refusals())
    }

    pub(super) fn refusals(&self) -> u32 {
        self.refused.saturating_add(self.refused_streams)
    }
}

impl AddAssign for Counts {
    fn add_assign(&mut self, later: Self) {
        self.admitted = self.admitted.saturating_add(later.admitted);
        self.refused = self.refused.saturating_add(later.refused);
        self.refused_streams = self.refused_streams.saturating_add(later.refused_streams);
        self.refused_light = self.refused_light.saturating_add(later.refused_light);
        self.limit = later.limit.or(self.limit);
    }
}
