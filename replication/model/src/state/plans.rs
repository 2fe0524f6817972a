//! Moves the plans of queued changes on, and holds them back. All of this needs state version 9 (ADR 0062).

use std::collections::BTreeSet;
use std::sync::Arc;

use meridian_proto::formats::{INSTRUCTIONS_STATE_VERSION, PENDING_STATE_VERSION};

use super::fleet::By;
use super::{Changes, Directory, State};
use crate::command::PendingChange;
use crate::credential::Operator;
use crate::facts::TakenStep;
use crate::ids::EnvironmentRef;
use crate::outcome::{Outcome, Refusal};
use crate::queue::QueuedChange;
use crate::queue::plan::{Approval, DAY_MS, HOUR_MS, Pass, Plan, Start, WEEK_MS, Wait};
use crate::row::RowKey;

/// What makes timed steps wait for a person below state version 10.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Emergency {
    Stop,
    TakeBack,
}

impl Directory {
    pub fn needs_approvals(&self, at: &EnvironmentRef) -> bool {
        self.pinning(at).is_some_and(|pinning| pinning.needs_approvals)
    }

    /// `None` if its next step is due as soon as no rollout runs.
    pub fn wait_of(&self, change: &QueuedChange) -> Option<Wait> {
        let plan = &change.plan;
        if change.is_paused {
            return Some(Wait::Resume);
        } else if plan.approval == Approval::Wanted {
            return Some(Wait::Approval);
        }
        match (plan.start, &plan.ramp) {
            (Start::At(time_ms) | Start::Closing(time_ms), _) => {
                (self.now_ms() < time_ms).then_some(Wait::Time(time_ms))
            }
            (Start::Baked, Some(ramp)) => match ramp.bake_left_s(self.ticks) {
                Some(0) if ramp.check.is_none() => None,
                Some(0) => {
                    ramp.fresh_pass(self.now_ms()).is_none_or(|pass| !pass.has_baked).then_some(Wait::Check)
                }
                left_s => Some(Wait::Bake(left_s)),
            },
            (Start::Soon | Start::Baked, _) => None,
        }
    }

    pub(super) fn has_plans(&self) -> bool {
        self.state_version() >= PENDING_STATE_VERSION
    }

    /// Whether queued changes outlast edits of their flags. The leader then drops those of a flag that is taken back, and the
    /// log leaves the others alone.
    pub fn queues_instructions(&self) -> bool {
        self.state_version() >= INSTRUCTIONS_STATE_VERSION
    }

    /// Whether a ramp needs the ticks to advance.
    pub fn has_ramps(&self) -> bool {
        self.queue.values().any(|change| change.plan.ramp.is_some() && !change.is_dropped())
    }

    pub(super) fn now_ms(&self) -> u64 {
        self.clock_ms.unwrap_or(0)
    }

    /// Whether a write may release this step of the change now.
    pub(super) fn may_take(&self, change: &QueuedChange, step: Option<&TakenStep>) -> bool {
        let plan = &change.plan;
        let is_next = step.map_or(plan.later.is_empty(), |step| step.steps_done == plan.steps_done);
        plan.is_plain() || is_next && self.wait_of(change).is_none()
    }

    fn is_due_soon(&self, plan: &Plan, after: Emergency) -> bool {
        match (plan.start, &plan.ramp) {
            (Start::At(time_ms), _) => time_ms <= self.now_ms().saturating_add(HOUR_MS),
            // Its check has just found the flag healthy.
            (Start::Baked, Some(ramp))
                if after == Emergency::Stop && ramp.fresh_pass(self.now_ms()).is_some() =>
            {
                false
            }
            (Start::Baked, Some(ramp)) => ramp.bake_left_s(self.ticks).unwrap_or(0) <= HOUR_MS / 1_000,
            (Start::Soon | Start::Baked | Start::Closing(_), _) => false,
        }
    }
}

impl State {
    pub(super) fn change_pending(
        &mut self,
        at: &EnvironmentRef,
        pending: PendingChange,
        reason: &str,
        by: &By,
        changes: &mut Changes,
    ) -> Result<(), Refusal> {
        let find = |number: u64| {
            let unknown = || Refusal::NotQueued { environment: at.to_string(), name: number.to_string() };
            self.directory.queued(at, number).map(|it| QueuedChange::clone(it)).ok_or_else(unknown)
        };
        match pending {
            PendingChange::SetApprovals(is_on) => {
                let is_new = is_on && !self.directory.needs_approvals(at);
                self.edit_pinning(at, changes, |pinning| pinning.needs_approvals = is_on);
                self.edit_plans(at, changes, |plan| {
                    if is_new
                        && plan.approval == Approval::NotAsked
                        && plan.steps_done == 0
                        && !plan.is_closing()
                    {
                        plan.approval = Approval::Wanted;
                    }
                });
            }
            PendingChange::Approve { number, principal } => {
                let mut change = find(number)?;
                if change.principal == principal {
                    return Err(Refusal::Stale);
                } else if change.plan.approval == Approval::Wanted {
                    change.plan.approval = Approval::Given { by: by.actor.clone(), principal };
                    self.put_queued(at, number, change, changes);
                }
            }
            PendingChange::Pause => {
                let why = format!("{} paused the queue: {reason}", by.actor);
                self.pause_where(at, &why, changes, |_, _| true);
            }
            PendingChange::Pass { number, steps_done, has_baked } => {
                let mut change = find(number)?;
                if change.plan.steps_done == steps_done
                    && let Some(ramp) = &mut change.plan.ramp
                {
                    let has_baked = has_baked && ramp.bake_left_s(self.directory.ticks) == Some(0);
                    ramp.pass = Some(Pass { time_ms: self.directory.now_ms(), has_baked });
                    self.put_queued(at, number, change, changes);
                }
            }
        }
        Ok(())
    }

    /// Makes the step after a released one the next. `is_staged` says that the release has begun a rollout.
    pub(super) fn take_step(
        &mut self,
        at: &EnvironmentRef,
        number: u64,
        step: &TakenStep,
        is_staged: bool,
        changes: &mut Changes,
    ) {
        let Some(mut change) = self.directory.queued(at, number).map(|it| QueuedChange::clone(it)) else {
            return;
        };
        let plan = &mut change.plan;
        let next = plan.later.remove(0);
        plan.start = next.start;
        plan.steps_done += 1;
        if let Some(ramp) = &mut plan.ramp {
            ramp.pass = None;
            ramp.baked_at = (!is_staged).then(|| ramp.bake_end(self.directory.ticks));
        }
        let next = step.end.as_ref().unwrap_or(&next.change);
        for (object, digest) in change.objects.iter_mut().zip(&step.digests) {
            (object.change, object.digest) = (next.clone(), *digest);
        }
        self.put_queued(at, number, change, changes);
    }

    /// A step bakes from the end of its rollout.
    pub(super) fn begin_baking(&mut self, at: &EnvironmentRef, changes: &mut Changes) {
        let ticks = self.directory.ticks;
        self.edit_plans(at, changes, |plan| {
            if let Some(ramp) = &mut plan.ramp {
                ramp.baked_at = ramp.baked_at.or(Some(ramp.bake_end(ticks)));
            }
        });
    }

    /// Below state version 10, ends the ramps whose step a rollout has carried, and pauses what has waited only for it.
    pub(super) fn follow_ended_rollout(&mut self, at: &EnvironmentRef, changes: &mut Changes) {
        for (number, change) in self.entries(at) {
            if change.plan.ramp.as_ref().is_some_and(|ramp| ramp.baked_at.is_none()) {
                self.drop_queued(
                    at,
                    number,
                    "the rollout of its step did not finish".to_owned(),
                    false,
                    changes,
                );
            }
        }
        let why = "the rollout that it waited for did not finish";
        self.pause_where(at, why, changes, |directory, change| directory.wait_of(change).is_none());
    }

    pub(super) fn follow_emergency(
        &mut self,
        at: &EnvironmentRef,
        emergency: Emergency,
        changes: &mut Changes,
    ) {
        let why = match emergency {
            Emergency::Stop => "a flag was stopped shortly before its next step",
            Emergency::TakeBack => "a version was rolled back shortly before its next step",
        };
        self.pause_where(at, why, changes, |directory, change| {
            directory.is_due_soon(&change.plan, emergency)
        });
    }

    /// After a restore or a deletion. The removal of a change may have been lost, so its approval no longer counts.
    pub(super) fn distrust_queue(&mut self, at: &EnvironmentRef, why: &str, changes: &mut Changes) {
        self.pause_where(at, why, changes, |_, _| true);
        self.edit_plans(at, changes, |plan| {
            if matches!(plan.approval, Approval::Given { .. }) && !plan.is_closing() {
                plan.approval = Approval::Wanted;
            }
        });
    }

    /// Drops the changes of the principals whose last token is gone, and takes their approvals back.
    pub(super) fn follow_revocation(&mut self, revoked: &[Arc<Operator>], changes: &mut Changes) {
        let mut gone: BTreeSet<_> = revoked.iter().map(|operator| operator.principal()).collect();
        for operator in self.directory.operators.values() {
            gone.remove(&operator.principal());
        }
        for at in self.directory.queues() {
            for (number, change) in self.entries(&at) {
                if gone.contains(&change.principal) && !change.plan.is_closing() {
                    self.drop_queued(
                        &at,
                        number,
                        format!("the token of {} was revoked", change.by),
                        false,
                        changes,
                    );
                }
            }
            self.edit_plans(&at, changes, |plan| {
                if matches!(&plan.approval, Approval::Given { principal, .. } if gone.contains(principal))
                    && !plan.is_closing()
                {
                    plan.approval = Approval::Wanted;
                }
            });
        }
    }

    /// Holds back what has waited too long. It runs in the tick that makes a step due, so none catches up after an outage.
    pub(super) fn tend_queues(&mut self, changes: &mut Changes) {
        let now_ms = self.directory.now_ms();
        let is_past = |time_ms: u64, span_ms: u64| now_ms > time_ms.saturating_add(span_ms);
        for ((at, number), change) in &self.directory.queue.clone() {
            let plan = &change.plan;
            let unchecked_s =
                plan.ramp.as_ref().and_then(|ramp| self.directory.ticks.checked_sub(ramp.baked_at?));
            if let Some(halt) = change.halt.as_ref().filter(|halt| halt.is_dropped) {
                if is_past(halt.time_ms, WEEK_MS) {
                    self.remove_row(RowKey::Queued(at.clone(), *number), changes);
                }
            } else if plan.until_ms().is_some_and(|until_ms| until_ms <= now_ms) {
                self.drop_queued(at, *number, "its end came before it had begun".to_owned(), true, changes);
            } else if plan.approval == Approval::Wanted
                && !change.is_paused
                && is_past(change.time_ms, WEEK_MS)
            {
                self.drop_queued(
                    at,
                    *number,
                    "nobody has approved it within a week".to_owned(),
                    true,
                    changes,
                );
            } else if matches!(plan.start, Start::At(time_ms) if is_past(time_ms, HOUR_MS)) {
                self.pause(at, *number, "it could not begin within an hour of its time", true, changes);
            } else if unchecked_s > Some(DAY_MS / 1_000) && plan.approval != Approval::Wanted {
                self.pause(at, *number, "it has not advanced for a day after its bake time", true, changes);
            }
        }
    }

    /// Whoever resumes a change has seen that it is late, so the same cause does not pause it again.
    pub(super) fn excuse_delay(&self, plan: &mut Plan) {
        if matches!(plan.start, Start::At(time_ms) if time_ms <= self.directory.now_ms()) {
            plan.start = Start::At(self.directory.now_ms());
        }
        if let Some(ramp) = &mut plan.ramp {
            ramp.baked_at = ramp.baked_at.map(|baked_at| baked_at.max(self.directory.ticks));
        }
    }

    fn pause_where(
        &mut self,
        at: &EnvironmentRef,
        why: &str,
        changes: &mut Changes,
        is_meant: impl Fn(&Directory, &QueuedChange) -> bool,
    ) {
        for (number, change) in self.entries(at) {
            if !change.plan.is_closing() && is_meant(&self.directory, &change) {
                self.pause(at, number, why, false, changes);
            }
        }
    }

    fn drop_queued(
        &mut self,
        at: &EnvironmentRef,
        number: u64,
        why: String,
        is_automatic: bool,
        changes: &mut Changes,
    ) {
        self.leave_queue(at, number, Outcome::Refused(Refusal::QueueDropped(why)), is_automatic, changes);
    }

    fn edit_plans(&mut self, at: &EnvironmentRef, changes: &mut Changes, edit: impl Fn(&mut Plan)) {
        for (number, change) in self.entries(at) {
            let mut plan = change.plan.clone();
            edit(&mut plan);
            if plan != change.plan {
                self.put_queued(at, number, QueuedChange { plan, ..QueuedChange::clone(&change) }, changes);
            }
        }
    }

    fn entries(&self, at: &EnvironmentRef) -> Vec<(u64, Arc<QueuedChange>)> {
        self.directory.queue(at).map(|(number, change)| (number, change.clone())).collect()
    }
}
