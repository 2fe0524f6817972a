//! What a member's disk has left, and what its snapshots take (ADR 0045).

use crate::storage::space::{DiskClaim, Space};

/// The largest entry of the log, and its copies in two snapshots.
const LARGEST_GROWTH_BYTES: u64 = 3 * (16 << 20);

/// One measurement.
#[derive(Clone, Copy, Debug)]
pub(super) struct DiskBudget {
    pub(super) space: Space,
    /// The last log entry that is counted.
    pub(super) index: u64,
    /// A generous estimate of the next snapshot.
    pub(super) next_bytes: u64,
    pub(super) newest_bytes: u64,
    pub(super) previous_bytes: u64,
    /// The newest snapshot has format 1, and the next one has patches.
    pub(super) awaits_patches: bool,
}

impl DiskBudget {
    /// The free space that growth may use.
    pub(super) fn spare_bytes(&self) -> u64 {
        self.space.free_bytes.saturating_sub(self.kept_bytes())
    }

    /// Includes spare space for the publishes that come before other files have made way.
    pub(super) fn claim(&self) -> DiskClaim {
        let bytes = self.kept_bytes() + self.space.reserve_bytes().max(LARGEST_GROWTH_BYTES);
        DiskClaim { bytes, is_met: self.space.free_bytes >= bytes }
    }

    /// The log goes only after two more snapshots, and the second takes the place of the previous one.
    fn kept_bytes(&self) -> u64 {
        self.next_bytes + self.next_bytes.saturating_sub(self.previous_bytes) + self.space.reserve_bytes()
    }

    /// What the two snapshots hold beyond the present state, such as a purged history.
    pub(super) fn outdated_bytes(&self) -> u64 {
        self.newest_bytes.saturating_sub(self.next_bytes)
            + self.previous_bytes.saturating_sub(self.next_bytes)
    }
}
