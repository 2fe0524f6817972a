//! Changes that wait for a rollout.

use meridian_proto::admin_v2;
use serde::Serialize;

#[derive(Serialize)]
pub struct QueuedChange {
    pub ids: Vec<String>,
    pub by: String,
    pub message: String,
    pub time_ms: u64,
    pub paused: bool,
    /// A request id for `meridian outcome`.
    pub ticket: String,
}

impl From<admin_v2::QueuedChange> for QueuedChange {
    fn from(change: admin_v2::QueuedChange) -> Self {
        let admin_v2::QueuedChange { ids, by, message, time_ms, is_paused, ticket, .. } = change;
        Self { ids, by, message, time_ms, paused: is_paused, ticket }
    }
}

#[derive(Serialize)]
pub struct Queued {
    pub behind_version: u64,
    pub others: u32,
    /// `None` if the rollout waits for an operator.
    pub begins_in_ms: Option<u64>,
    /// A request id for `meridian outcome`.
    pub ticket: String,
}

impl From<admin_v2::Queued> for Queued {
    fn from(queued: admin_v2::Queued) -> Self {
        let admin_v2::Queued { behind_version, others, begins_in_ms, ticket, .. } = queued;
        Self { behind_version, others, begins_in_ms, ticket }
    }
}
