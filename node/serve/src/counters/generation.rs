//! Tells the counts of a project from those of a purged one of the same name, which may be another team's.
//! Pruning is not enough, because a node misses the time between the two if that is short, or if the node is down.

use meridian_model::Name;
use meridian_model::state::Directory;
use prost::Message;

/// Orders the projects that have had one name.
#[derive(Clone, Copy, Message)]
pub(crate) struct Generation {
    /// `None` if it is unknown, as in rows before 0.5.0. No message of a row has this tag, so their decoders skip it.
    #[prost(uint64, optional, tag = "1000")]
    first_audit_sequence: Option<u64>,
}

impl Generation {
    pub(crate) fn of(project: &Name, directory: &Directory) -> Self {
        Self { first_audit_sequence: directory.project(project).map(|known| known.first_audit_sequence) }
    }

    pub(crate) fn precedes(self, other: Self) -> bool {
        self.first_audit_sequence.is_some() && self.first_audit_sequence < other.first_audit_sequence
    }

    /// Returns whether the counts so far are a purged project's. It never goes back, because the directory of a
    /// starting node may be older than its rows.
    pub(crate) fn advance(&mut self, to: Self) -> bool {
        let is_purged = self.precedes(to);
        self.first_audit_sequence = self.first_audit_sequence.max(to.first_audit_sequence);
        is_purged
    }

    /// Appends itself to an encoded message, from which `decode` reads it again.
    pub(crate) fn stamp(self, mut row: Vec<u8>) -> Vec<u8> {
        row.extend(self.encode_to_vec());
        row
    }
}
