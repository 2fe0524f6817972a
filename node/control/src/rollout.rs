//! Carries out rollouts: the leader collects what clients do, and proposes the next step (ADR 0026).
//!
//! | module | subject |
//! |---|---|
//! | `survey` | asks all nodes, and sums their counts for operators |
//! | `arrival` | the verdict on whether a version has arrived |
//! | `doubts` | the missing and the rejecting clients of a survey |
//! | `ended_keys` | the clients of revoked, expired and lost keys |
//! | `denials` | the clients that still ask with such a key |
//! | `groups` | sums a survey by region and SDK key |
//! | `rule` | judges the counts of one such group |
//! | `judge` | decides on a rollout from its groups, without I/O or a clock |
//! | `words` | the sentences of verdicts |
//! | `controller` | the leader's task |
//! | `metrics` | counts how rollouts end |
//!
//! The log checks each step again, so a late or failed controller moves nothing.

use std::time::Duration;

use meridian_model::EnvironmentRef;
use meridian_model::rollout::{RolloutState, duration_text};
use meridian_model::state::Directory;
use meridian_proto::admin::Diagnosis;
use meridian_proto::raft::UptakeRequest;
use meridian_replication::Handle;
use meridian_serve::adoption;
use meridian_serve::observability::diagnosis::Subject;

pub(crate) mod arrival;
mod controller;
#[cfg(test)]
mod count_law;
mod denials;
mod doubts;
mod ended_keys;
mod groups;
mod judge;
mod losses;
mod metrics;
#[cfg(test)]
mod replay;
mod roll_calls;
mod rule;
mod survey;
mod words;

pub use controller::Controller;
pub use metrics::Metrics;
pub(crate) use survey::EdgeClients;
pub use survey::Survey;

/// The threshold of the alert `MeridianRolloutHeld`.
const LONG_HOLD_MS: u64 = 15 * 60_000;

/// The rollouts that have been held for long, the versions that clients reject outside a rollout, and the denied clients.
/// Only the readers of the whole cluster may see a diagnosis without an environment.
pub(crate) async fn diagnoses(
    handle: &Handle,
    patience: Duration,
) -> Vec<(Option<EnvironmentRef>, Diagnosis)> {
    let request = UptakeRequest { with_rosters: true, ..UptakeRequest::default() };
    let Ok(survey) = tokio::time::timeout(patience, Survey::ask(handle, &request)).await else {
        return Vec::new();
    };
    let long = survey.holds.iter().filter(|hold| hold.held_ms >= LONG_HOLD_MS).filter_map(|hold| {
        let (at, time) = (adoption::parse(&hold.environment)?, duration_text(hold.held_ms / 1_000));
        let seen =
            format!("the rollout of {at} version {} has been held for {time}: {}", hold.version, hold.reason);
        let advice = format!(
            "remove the cause, or use `meridian rollout advance {at} --reason TEXT` or \
             `meridian rollout abort {at} --reason TEXT`"
        );
        Some((at, Subject::Rollouts.warning(seen, advice)))
    });
    long.chain(survey.rejections()).map(|(at, it)| (Some(at), it)).chain(survey.denials()).collect()
}

/// The paused rollouts. Each refuses the publishes of its environment until an operator acts.
pub(crate) fn pauses(directory: &Directory) -> impl Iterator<Item = (EnvironmentRef, Diagnosis)> {
    let paused = directory.running_rollouts().filter(|(_, rollout)| rollout.state == RolloutState::Paused);
    paused.map(|(at, rollout)| {
        let seen = format!(
            "{} paused the rollout of {at} version {} ({})",
            rollout.operator, rollout.version, rollout.reason
        );
        let advice = format!(
            "continue with `meridian rollout resume {at} --reason TEXT`, or roll it back with `meridian rollout \
             abort {at} --reason TEXT`"
        );
        (at.clone(), Subject::Pauses.warning(seen, advice))
    })
}
