//! Finds the queued changes that will not happen by themselves, or have not happened on time.

use meridian_model::EnvironmentRef;
use meridian_model::queue::QueuedChange;
use meridian_model::state::Directory;
use meridian_proto::admin::Diagnosis;
use meridian_serve::observability::diagnosis::Subject;

/// Longer than the leader takes to check and release a change, or than an election.
const PATIENCE_MS: u64 = 30_000;

pub(super) fn diagnoses(directory: &Directory, now_ms: u64) -> Vec<(EnvironmentRef, Diagnosis)> {
    let mut diagnoses = Vec::new();
    for at in directory.queues() {
        let numbers = |is_meant: &dyn Fn(&QueuedChange) -> bool| {
            let meant = directory.queue(&at).filter(|(_, change)| is_meant(change));
            let numbers: Vec<_> = meant.map(|(number, _)| number.to_string()).collect();
            match &numbers[..] {
                [] => None,
                [only] => Some(format!("change {only} of {at} is")),
                _ => Some(format!("changes {} of {at} are", numbers.join(", "))),
            }
        };
        if let Some(paused) = numbers(&|change| change.is_paused) {
            let advice = format!(
                "`meridian queue list {at}` says why, and `meridian queue resume {at}` ends the pause"
            );
            diagnoses.push((at.clone(), Subject::Queues.warning(format!("{paused} paused"), advice)));
        }
        let is_late =
            |change: &QueuedChange| change.plan.time_ms().is_some_and(|it| it + PATIENCE_MS < now_ms);
        if let Some(late) = numbers(&|change| !change.is_paused && is_late(change)) {
            let advice = if directory.is_locked(&at) {
                format!("the queue waits for `meridian reconcile {at}`")
            } else if directory.running_rollout(&at).is_some() {
                format!(
                    "a launch waits for its approval, and for the rollout that `meridian rollout status {at}` shows"
                )
            } else {
                format!("`meridian queue list {at}` shows what each waits for")
            };
            diagnoses.push((at.clone(), Subject::Queues.warning(format!("{late} overdue"), advice)));
        }
    }
    diagnoses
}
