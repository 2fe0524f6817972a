//! Storage metrics. Raft's own metrics are in [`crate::NodeStatus`].

use std::time::Duration;

/// Upper bounds of the buckets of [`Flushes`], from a fast disk to one that costs elections.
pub const FLUSH_MICROS: [u64; 10] =
    [200, 500, 1_000, 2_000, 5_000, 10_000, 25_000, 100_000, 500_000, 2_000_000];

/// A histogram of log flush latencies since the start of the process.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Flushes {
    /// Non-cumulative counts for [`FLUSH_MICROS`], and one overflow bucket.
    pub counts: [u64; FLUSH_MICROS.len() + 1],
    pub sum: Duration,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct StorageMetrics {
    /// Purged entries count until their whole chunk is deleted.
    pub log_bytes: u64,
    pub log_entries: u64,
    /// Of the newest snapshot; 0 without one.
    pub snapshot_index: u64,
    pub snapshot_bytes: u64,
    /// The last attempt to write a snapshot failed.
    pub snapshot_postponed: bool,
    /// How often Raft was started again in this process.
    pub raft_restarts: u64,
    /// Documents of all kept releases.
    pub documents: u64,
    /// Their compressed size.
    pub document_bytes: u64,
}
