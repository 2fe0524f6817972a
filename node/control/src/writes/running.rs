//! Tells a refused publisher whose rollout runs, and why it does not move.
//!
//! The log's own refusal cannot, because it is hashed state and only the leader's memory has the holds.

use meridian_model::rollout::{Rollout, RolloutState, duration_text};
use meridian_model::{EnvironmentRef, Refusal};
use meridian_serve::adoption::AdoptionTracker;

use super::objection::OperatorStep;
use super::{Objection, Shared, WriteError};

/// Leaves other errors as they are, and so the refusal of a rollout that has ended since.
pub(super) fn explain(shared: &Shared, at: &EnvironmentRef, error: WriteError) -> WriteError {
    match error {
        WriteError::Refused(refusal) => {
            explained(shared, at, &refusal).map_or(refusal.into(), WriteError::from)
        }
        WriteError::Objections(mut objections) => {
            if let Objection::Log(refusal) = &objections[0]
                && let Some(explained) = explained(shared, at, refusal)
            {
                objections[0] = explained;
            }
            WriteError::Objections(objections)
        }
        error => error,
    }
}

fn explained(shared: &Shared, at: &EnvironmentRef, refusal: &Refusal) -> Option<Objection> {
    let Refusal::RolloutRunning { version, .. } = *refusal else { return None };
    let directory = &shared.handle.catalog().view().directory;
    let rollout = directory.running_rollout(at).filter(|it| it.version == version)?;
    let author = directory.release(at, version).map(|release| format!(" by {}", release.author));
    let progress =
        progress(rollout, hold(&shared.access.adoption, at, rollout).as_deref(), directory.ticks());
    let step = if rollout.state == RolloutState::Paused {
        Some(OperatorStep::Resume)
    } else {
        rollout.policy.confirm.then_some(OperatorStep::Advance)
    };
    let fact =
        format!("{at} is rolling out version {version}{}, which {progress}", author.unwrap_or_default());
    Some(Objection::RolloutRunning { at: at.clone(), fact, step })
}

/// Why the leader holds a rollout in its stage, if it does.
pub(super) fn hold(adoption: &AdoptionTracker, at: &EnvironmentRef, rollout: &Rollout) -> Option<String> {
    let held = (&at.to_string(), rollout.version, rollout.stage());
    let holds = adoption.holds.lock();
    holds
        .iter()
        .find(|hold| (&hold.environment, hold.version, hold.stage) == held)
        .map(|hold| hold.reason.clone())
}

fn progress(rollout: &Rollout, hold: Option<&str>, ticks: u64) -> String {
    let stage = format!("stage {} of {}", rollout.stage(), rollout.policy.stage_count());
    match hold {
        _ if rollout.state == RolloutState::Paused => {
            format!(
                "waits for an operator, because {} paused it in {stage} ({})",
                rollout.operator, rollout.reason
            )
        }
        Some(reason) => format!("is held in {stage} ({reason})"),
        None if rollout.policy.confirm => format!("waits for an operator to advance {stage}"),
        None => format!("has {} left", duration_text(rollout.left_s(ticks))),
    }
}
