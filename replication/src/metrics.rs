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

/// What this node keeps on disk, at one instant.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct StorageMetrics {
    /// Files of the log, purged entries included until their whole chunk goes.
    pub log_bytes: u64,
    /// Entries in the log.
    pub log_entries: u64,
    /// Last index of the newest snapshot; 0 without one. The log may be purged up to here.
    pub snapshot_index: u64,
    /// Files of the catalog.
    pub catalog_bytes: u64,
    /// Documents in the catalog.
    pub documents: u64,
    /// What they take, compressed.
    pub document_bytes: u64,
    /// Files that the catalog's engine must never make. Above zero its guards have failed.
    pub blob_files: u64,
    /// fsyncs that the catalog's engine asked for since the process started.
    pub catalog_syncs: u64,
    /// Since the last catalog checkpoint. Small while ticks are applied.
    pub checkpoint_age: Duration,
}
