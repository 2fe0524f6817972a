//! Tells which writes can leave a row that ends the snapshots and backups of a node of 0.7.0.

use meridian_proto::formats::{LARGE_ROWS_STATE_VERSION, LIST_PINS_STATE_VERSION};

use super::Directory;
use crate::bounds::MAX_SMALL_ROW_BYTES;
use crate::facts::Facts;
use crate::ids::EnvironmentRef;
use crate::pin::Pin;

/// Leaves space for the key, which is longest in a deleted environment.
const MAX_SMALL_VALUE_BYTES: usize = MAX_SMALL_ROW_BYTES - 512;

impl Directory {
    /// The state version that the cluster must have before the leader proposes a write with these facts.
    pub fn state_version_of_rows(&self, at: &EnvironmentRef, facts: &Facts) -> u32 {
        // Earlier versions replace a long pin by one that holds the whole list.
        let keeps_long_pins = self.state_version() >= LIST_PINS_STATE_VERSION;
        let mut list_pins = facts.new_pins.iter().filter(|pin| pin.is_of_list());
        if keeps_long_pins && list_pins.any(|pin| self.may_become_large(at, pin)) {
            LARGE_ROWS_STATE_VERSION
        } else {
            1
        }
    }

    /// The log merges the pins of a list, so they count together. If a leader of 0.7.0 has already let one grow, refusing
    /// further ids would help no node.
    fn may_become_large(&self, at: &EnvironmentRef, new: &Pin) -> bool {
        let sizes = || self.pins(at).filter(|(_, pin)| pin.id == new.id).map(|(_, pin)| pin.size_bytes());
        sizes().all(|bytes| bytes <= MAX_SMALL_VALUE_BYTES)
            && sizes().sum::<usize>() + new.size_bytes() > MAX_SMALL_VALUE_BYTES
    }
}
