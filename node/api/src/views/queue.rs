//! Changes that wait for a rollout, an approval, their time or their check.

use meridian_proto::admin_v2::{self, Wait};
use serde::Serialize;

#[derive(Serialize)]
pub struct QueuedChange {
    /// 0 in a dry run.
    pub number: u64,
    pub ids: Vec<String>,
    pub by: String,
    pub message: String,
    pub time_ms: u64,
    pub paused: bool,
    /// A request id for `meridian outcome`.
    pub ticket: String,
    pub waits_for: WaitsFor,
    /// When the wait for a time or for a bake ends, if that is known.
    pub wait_ends_ms: Option<u64>,
    /// Why it is paused or was dropped, and when.
    pub why: Option<String>,
    pub halted_ms: Option<u64>,
    pub approved_by: Option<String>,
    pub overrides: String,
    pub steps_done: u32,
    /// Those that are left.
    pub steps: Vec<QueuedStep>,
    pub ramp: Option<QueuedRamp>,
}

#[derive(Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum WaitsFor {
    /// For nothing but a running rollout.
    Rollout,
    Resume,
    Approval,
    Time,
    Bake,
    Check,
}

#[derive(Serialize)]
pub struct QueuedStep {
    pub not_before_ms: Option<u64>,
    /// One for each object, if the step was described.
    pub changes: Vec<StepChange>,
}

#[derive(Serialize)]
pub struct StepChange {
    /// Empty if the step changes nothing.
    pub description: String,
    pub before: String,
    pub after: String,
}

#[derive(Serialize)]
pub struct QueuedRamp {
    /// The percentage before the first step, and that after each step.
    pub shares: Vec<f64>,
    pub bake_ms: u64,
    pub check: Option<String>,
}

impl QueuedChange {
    /// The percentage that its ramp has reached.
    pub fn share(&self) -> Option<f64> {
        self.ramp.as_ref()?.shares.get(self.steps_done as usize).copied()
    }
}

impl From<admin_v2::QueuedChange> for QueuedChange {
    fn from(change: admin_v2::QueuedChange) -> Self {
        let text = |text: String| (!text.is_empty()).then_some(text);
        let time = |time_ms: u64| (time_ms > 0).then_some(time_ms);
        let words = |it: admin_v2::Consequence| StepChange {
            description: it.description,
            before: it.before,
            after: it.after,
        };
        let step = |step: admin_v2::QueuedStep| QueuedStep {
            not_before_ms: time(step.not_before_ms),
            changes: step.consequences.into_iter().map(words).collect(),
        };
        Self {
            waits_for: match change.wait() {
                _ if change.is_paused => WaitsFor::Resume,
                Wait::Approval => WaitsFor::Approval,
                Wait::Time => WaitsFor::Time,
                Wait::Bake => WaitsFor::Bake,
                Wait::Check => WaitsFor::Check,
                _ => WaitsFor::Rollout,
            },
            number: change.number,
            ids: change.ids,
            by: change.by,
            message: change.message,
            time_ms: change.time_ms,
            paused: change.is_paused,
            ticket: change.ticket,
            wait_ends_ms: time(change.wait_ends_ms),
            why: text(change.why),
            halted_ms: time(change.halted_ms),
            approved_by: text(change.approved_by),
            overrides: change.overrides,
            steps_done: change.steps_done,
            steps: change.steps.into_iter().map(step).collect(),
            ramp: change.ramp.map(|it| QueuedRamp {
                shares: it.shares,
                bake_ms: it.bake_ms,
                check: text(it.check),
            }),
        }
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
    /// `None` if it has left the queue already.
    pub change: Option<QueuedChange>,
}

impl From<admin_v2::Queued> for Queued {
    fn from(queued: admin_v2::Queued) -> Self {
        let admin_v2::Queued { behind_version, others, begins_in_ms, ticket, change, .. } = queued;
        Self { behind_version, others, begins_in_ms, ticket, change: change.map(QueuedChange::from) }
    }
}
