//! Keeps a node out of elections for one lease after each start of Raft (ADR 0008).
//!
//! A follower that answers the leader promises to elect no other for a lease. openraft keeps that promise in
//! memory, so a new instance has forgotten it.

use std::time::Duration;

use openraft::Config;
use openraft::raft::VoteRequest;
use tokio::time::{Instant, sleep_until};

use super::Engine;
use crate::types::{TypeConfig, Vote};

#[derive(Clone, Copy, Debug)]
pub(crate) struct StartHold {
    until: Instant,
    holds_campaigns: bool,
}

impl StartHold {
    /// Begins now. `vote` is the vote on disk.
    pub(crate) fn new(node_id: u64, vote: Option<Vote>, config: &Config) -> Self {
        // A node without a vote has never answered a leader.
        let lease_ms = if vote.is_some() { config.election_timeout_max } else { 0 };
        // A node that last voted for itself, such as a lone voter, has no promise that its campaign could break.
        let holds_campaigns = vote.is_some_and(|vote| vote.leader_id.node_id != node_id);
        Self { until: Instant::now() + Duration::from_millis(lease_ms), holds_campaigns }
    }

    /// The configuration with which the instance starts.
    pub(crate) fn configure(self, config: &Config) -> Config {
        Config { enable_elect: !self.holds_campaigns, ..config.clone() }
    }

    /// Lets the instance campaign once the hold has ended.
    pub(crate) async fn release(self, engine: Engine) {
        sleep_until(self.until).await;
        engine.runtime_config().elect(true);
    }

    /// A leader that transfers its leadership has given up its lease.
    pub(super) fn refuses(self, request: &VoteRequest<TypeConfig>) -> bool {
        Instant::now() < self.until && !request.leadership_transfer
    }
}

#[cfg(test)]
mod tests;
