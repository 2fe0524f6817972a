//! Continues a history above the part that a restore or a recovery has lost (ADR 0025).
//!
//! Clients, edges and caches ignore numbers that are not above theirs, and the lost numbers are unknown. The
//! new ones come from the wall clock, because only that differs between two restores of one backup.

use meridian_model::bounds::MAX_TICK_STEP_MS;
use meridian_model::{Command, Mutation};
use openraft::storage::RaftLogStorage as _;
use serde::Serialize;

use super::Error;
use crate::state::applied::AppliedState;
use crate::storage::log::LogStore;
use crate::time::now_ms;
use crate::types::{LeaderId, LogId};

/// More than a cluster commits. Revisions stay below 2^53, so JavaScript reads them exactly.
const REVISIONS_PER_MS: u64 = 100;

/// The assumed age of the data if this machine's clock is behind it.
const ASSUMED_AGE_MS: u64 = 30 * 86_400_000;

/// The numbers from which a cluster continues.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub struct Continuation {
    /// The version of each environment's next release. Release times continue above it too.
    pub next_version: u64,
    pub revision: u64,
    /// Whether this machine's clock is behind the data, so that the numbers are a guess.
    pub clock_is_behind: bool,
}

impl Continuation {
    pub(super) fn after(applied: &AppliedState, min_version: u64) -> Self {
        let directory = applied.state.directory();
        let known =
            [directory.highest_version(), directory.clock_ms().unwrap_or(0), directory.version_floor() + 1];
        Self::above(
            known.into_iter().fold(applied.index() / REVISIONS_PER_MS, u64::max),
            now_ms().max(min_version),
        )
    }

    fn above(known: u64, now_ms: u64) -> Self {
        let clock_is_behind = now_ms + MAX_TICK_STEP_MS < known;
        let next_version = if clock_is_behind { known + ASSUMED_AGE_MS } else { now_ms.max(known + 1) };
        Self { next_version, revision: next_version * REVISIONS_PER_MS, clock_is_behind }
    }

    pub(super) fn log_id(self, term: u64, node_id: u64) -> LogId {
        LogId { leader_id: LeaderId { term, node_id }, index: self.revision }
    }

    /// Skips the lost versions, locks the environments, and writes `note` to the journal. Ends all drains, because the only
    /// node must serve.
    pub(super) fn apply(self, applied: &mut AppliedState, actor: &str, note: &str) {
        let nodes: Vec<u64> = applied.state.directory().fleet().drained().collect();
        let undrain = (!nodes.is_empty()).then_some(Mutation::Drain { nodes, undrain: true });
        let skip = Mutation::SkipVersions { floor: self.next_version };
        let raise = Mutation::RaiseStateVersion { version: skip.state_version() };
        let note = Mutation::Note { text: format!("{note}; versions continue at {}", self.next_version) };
        for mutation in [raise, skip, note].into_iter().chain(undrain) {
            applied.state.apply(Command::by_cluster(actor, mutation, now_ms()));
        }
        applied.state.lock_restored();
    }
}

/// Lets the log begin after a durable snapshot at `last`.
pub(super) async fn begin_log(log: &mut LogStore, last: LogId) -> Result<(), Error> {
    log.allow_purge(last.index);
    log.purge(last).await.map_err(Error::log("begin"))?;
    log.sync().await.map_err(Error::log("sync"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn continuation_is_above_known_numbers_with_any_clock() {
        const KNOWN: u64 = 1_800_000_000_000;
        for (now_ms, next_version, clock_is_behind) in
            [(KNOWN + 7, KNOWN + 7, false), (KNOWN - 7, KNOWN + 1, false), (0, KNOWN + ASSUMED_AGE_MS, true)]
        {
            let expected = Continuation { next_version, revision: next_version * 100, clock_is_behind };
            assert_eq!(Continuation::above(KNOWN, now_ms), expected);
        }
    }
}
