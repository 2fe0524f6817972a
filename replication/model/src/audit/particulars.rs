//! The facts of an audit record as fields, so that no reader has to take them out of its `detail`.

use meridian_proto::documents::Id;

use super::truncate;
use crate::bounds::MAX_AUDIT_TEXT_BYTES;
use crate::ids::Version;
use crate::queue::QueuedChange;
use crate::queue::plan::Approval;

/// For each list. About fifty flags fit.
const MAX_IDS_BYTES: usize = 1 << 10;

/// Empty below state version 10, and in a record whose `detail` says all.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Particulars {
    /// The number of the queued change that the record is about. The next five fields belong to it.
    pub change: Option<u64>,
    pub author: String,
    pub approver: String,
    /// The version that has the step which the record releases. `None` if the step has changed nothing.
    pub released_in: Option<Version>,
    /// The first of its objects.
    pub ids: Vec<Id>,
    pub object_count: u32,
    /// The first version of the rollout that the record is about.
    pub rollout: Option<Version>,
    pub stopped: Vec<Id>,
    pub resumed: Vec<Id>,
    /// The part of `detail` that has no field of its own.
    pub what: String,
    pub reason: String,
    /// The write releases queued changes, and each of them has a record of its own.
    pub releases_queued: bool,
}

impl Particulars {
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    pub(crate) fn of_queued(number: u64, change: &QueuedChange) -> Self {
        let approver = match &change.plan.approval {
            Approval::Given { by, .. } => by.clone(),
            Approval::NotAsked | Approval::Wanted | Approval::Waived => String::new(),
        };
        let reason = if change.message.is_empty() { &change.overrides.reason } else { &change.message };
        Self {
            change: Some(number),
            author: change.by.clone(),
            approver,
            ids: change.ids().cloned().collect(),
            object_count: change.objects.len() as u32,
            reason: reason.clone(),
            ..Self::default()
        }
    }

    pub(crate) fn of_rollout(version: Version, what: &str, reason: &str) -> Self {
        Self { rollout: Some(version), ..Self::of(what, reason) }
    }

    pub(crate) fn of(what: &str, reason: &str) -> Self {
        Self { what: what.to_owned(), reason: reason.to_owned(), ..Self::default() }
    }

    pub(super) fn bounded(self) -> Self {
        Self {
            author: truncate(self.author, MAX_AUDIT_TEXT_BYTES),
            approver: truncate(self.approver, MAX_AUDIT_TEXT_BYTES),
            ids: first(self.ids),
            stopped: first(self.stopped),
            resumed: first(self.resumed),
            what: truncate(self.what, MAX_AUDIT_TEXT_BYTES),
            reason: truncate(self.reason, MAX_AUDIT_TEXT_BYTES),
            ..self
        }
    }
}

fn first(ids: Vec<Id>) -> Vec<Id> {
    let mut bytes = 0;
    let fits = |id: &Id| {
        bytes += id.len();
        bytes <= MAX_IDS_BYTES
    };
    ids.into_iter().take_while(fits).collect()
}
