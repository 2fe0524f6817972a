//! Outcomes of recent requests, so that a retry gets the first outcome.
//!
//! They are replicated, but readers do not see them, so plain maps suffice.

use std::collections::{BTreeMap, HashMap};

use crate::bounds::MAX_REMEMBERED_REQUESTS;
use crate::holdings::Holdings;
use crate::ids::{Name, RequestId};
use crate::outcome::Outcome;

/// One request and its first outcome.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Remembered {
    pub(crate) id: RequestId,
    /// Distinguishes a retry from a reused id.
    pub fingerprint: [u8; 8],
    pub outcome: Outcome,
    /// The project in whose share the request counts. `None` before state version 4.
    pub(crate) project: Option<Name>,
}

/// Up to [`MAX_REMEMBERED_REQUESTS`] requests, in the order in which they came.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Requests {
    by_sequence: BTreeMap<u64, Remembered>,
    by_id: HashMap<RequestId, u64>,
    holdings: Holdings<u64, Option<Name>>,
}

impl Requests {
    pub(crate) fn find(&self, id: RequestId) -> Option<&Remembered> {
        self.by_sequence.get(self.by_id.get(&id)?)
    }

    /// Appends a request and returns its sequence number.
    pub(crate) fn push(&mut self, request: Remembered) -> u64 {
        let sequence = self.by_sequence.last_key_value().map_or(1, |(last, _)| last.saturating_add(1));
        self.restore(sequence, request);
        sequence
    }

    pub(crate) fn restore(&mut self, sequence: u64, request: Remembered) {
        self.holdings.insert(sequence, request.project.clone());
        self.by_id.insert(request.id, sequence);
        self.by_sequence.insert(sequence, request);
    }

    /// Removes an old request past the bound.
    pub(crate) fn overflow(&mut self, has_shares: bool) -> Option<(u64, Remembered)> {
        let sequence = self.holdings.excess(MAX_REMEMBERED_REQUESTS, has_shares)?;
        self.holdings.remove(sequence);
        let oldest = self.by_sequence.remove(&sequence)?;
        self.by_id.remove(&oldest.id);
        Some((sequence, oldest))
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (u64, &Remembered)> {
        self.by_sequence.iter().map(|(sequence, request)| (*sequence, request))
    }
}
