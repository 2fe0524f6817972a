//! Stores queued changes. Their texts are hashed state.

use std::slice::from_ref;
use std::sync::Arc;

use super::audit::joined;
use super::fleet::By;
use super::{Changes, Directory, Remembered, State, within};
use crate::audit::{Particulars, action};
use crate::bounds::MAX_QUEUED_CHANGES;
use crate::facts::TakenStep;
use crate::ids::{EnvironmentRef, beginning_of};
use crate::outcome::{Outcome, Refusal};
use crate::pin::names;
use crate::queue::QueuedChange;
use crate::queue::plan::Halt;
use crate::row::RowKey;

impl Directory {
    /// The queued changes of an environment with their numbers, oldest first.
    pub fn queue(&self, at: &EnvironmentRef) -> impl Iterator<Item = (u64, &Arc<QueuedChange>)> + use<'_> {
        self.queue_rows(at).filter(|(_, change)| !change.is_dropped())
    }

    /// The changes that were dropped in the last week, oldest first.
    pub fn dropped(&self, at: &EnvironmentRef) -> impl Iterator<Item = (u64, &Arc<QueuedChange>)> + use<'_> {
        self.queue_rows(at).filter(|(_, change)| change.is_dropped())
    }

    pub(super) fn queue_rows(
        &self,
        at: &EnvironmentRef,
    ) -> impl Iterator<Item = (u64, &Arc<QueuedChange>)> + use<'_> {
        self.queue
            .range((at.clone(), 0)..=(at.clone(), u64::MAX))
            .map(|((_, number), change)| (*number, change))
    }

    /// The changes with these ids, names or numbers, or all changes if there is no word.
    /// Only its number names the end of an `--until`, so that no sale becomes endless by accident.
    pub fn named_in_queue<'a>(
        &'a self,
        at: &EnvironmentRef,
        words: &'a [String],
    ) -> impl Iterator<Item = (u64, &'a Arc<QueuedChange>)> + use<'a> {
        self.queue(at).filter(move |(number, change)| {
            let is_named =
                words.is_empty() || words.iter().any(|word| change.ids().any(|id| names(word, id)));
            is_named && !change.plan.is_end() || self.has_plans() && words.contains(&number.to_string())
        })
    }

    /// The environments that have queued or dropped changes.
    pub fn queues(&self) -> Vec<EnvironmentRef> {
        let mut environments: Vec<_> = self.queue.keys().map(|(at, _)| at.clone()).collect();
        environments.dedup();
        environments
    }

    pub fn queued(&self, at: &EnvironmentRef, number: u64) -> Option<&Arc<QueuedChange>> {
        self.queue.get(&(at.clone(), number)).filter(|change| !change.is_dropped())
    }
}

impl State {
    pub(super) fn enqueue(
        &mut self,
        at: &EnvironmentRef,
        mut change: QueuedChange,
        time_ms: u64,
        changes: &mut Changes,
    ) -> Result<(), Refusal> {
        within(self.directory.queue(at).count(), MAX_QUEUED_CHANGES, "queued changes")?;
        let number = self.next_number(at, changes);
        if let Some(ramp) = &mut change.plan.ramp {
            // A share that users have already bakes first, because nobody knows whether it was ever checked.
            let is_rolling_out = self.directory.running_rollout(at).is_some();
            ramp.baked_at = match ramp.shares.first() {
                Some(0) | None => Some(self.directory.ticks),
                Some(_) => (!is_rolling_out).then(|| ramp.bake_end(self.directory.ticks)),
            };
        }
        self.put_queued(at, number, QueuedChange { time_ms, ..change }, changes);
        Ok(())
    }

    pub(super) fn remove_queued(
        &mut self,
        at: &EnvironmentRef,
        words: &[String],
        reason: &str,
        by: &By,
        changes: &mut Changes,
    ) -> Result<(), Refusal> {
        if let Some(word) =
            words.iter().find(|word| self.directory.named_in_queue(at, from_ref(word)).next().is_none())
        {
            return Err(Refusal::NotQueued { environment: at.to_string(), name: beginning_of(word) });
        }
        let named = self.directory.named_in_queue(at, words);
        for number in named.map(|(number, _)| number).collect::<Vec<_>>() {
            let mut why = format!("{} removed it", by.actor);
            if self.directory.has_plans() && !reason.is_empty() {
                why = format!("{why}: {reason}");
            }
            self.leave_queue(at, number, Outcome::Refused(Refusal::QueueDropped(why)), false, changes);
        }
        Ok(())
    }

    /// Removes a change, and remembers its outcome under its ticket.
    pub(super) fn leave_queue(
        &mut self,
        at: &EnvironmentRef,
        number: u64,
        outcome: Outcome,
        is_automatic: bool,
        changes: &mut Changes,
    ) {
        let Some(change) = self.directory.queued(at, number).cloned() else { return };
        audit_end(at, number, &change, &outcome, changes);
        match &outcome {
            Outcome::Refused(Refusal::QueueDropped(why)) if self.directory.has_plans() => {
                let halt = Halt {
                    why: why.clone(),
                    time_ms: self.directory.now_ms(),
                    is_dropped: true,
                    is_automatic,
                };
                self.keep_dropped(
                    at,
                    number,
                    QueuedChange { halt: Some(halt), ..QueuedChange::clone(&change) },
                    changes,
                );
            }
            _ => self.remove_row(RowKey::Queued(at.clone(), number), changes),
        }
        self.remember_ticket(at, &change, outcome, changes);
    }

    /// Takes the released step out of a change, which leaves the queue with its last one.
    pub(super) fn take_queued(
        &mut self,
        at: &EnvironmentRef,
        number: u64,
        step: Option<&TakenStep>,
        outcome: &Outcome,
        changes: &mut Changes,
    ) {
        let change =
            self.directory.queued(at, number).filter(|change| !change.plan.later.is_empty()).cloned();
        let Some((change, step)) = change.zip(step) else {
            return self.leave_queue(at, number, outcome.clone(), false, changes);
        };
        audit_end(at, number, &change, outcome, changes);
        // Whoever waits for a flag to go on does not wait for the end of its time.
        if change.plan.ramp.is_none() {
            self.remember_ticket(at, &change, outcome.clone(), changes);
        }
        let is_staged = self.directory.running_rollout(at).is_some();
        self.take_step(at, number, step, is_staged, changes);
    }

    fn keep_dropped(
        &mut self,
        at: &EnvironmentRef,
        number: u64,
        mut change: QueuedChange,
        changes: &mut Changes,
    ) {
        if self.directory.dropped(at).count() >= MAX_QUEUED_CHANGES {
            let oldest =
                self.directory.dropped(at).min_by_key(|(_, it)| it.halt.as_ref().map(|halt| halt.time_ms));
            let oldest = oldest.map_or(0, |(number, _)| number);
            self.remove_row(RowKey::Queued(at.clone(), oldest), changes);
        }
        change.objects.iter_mut().for_each(|object| object.change.forget_content());
        change.plan.later.clear();
        self.put_queued(at, number, change, changes);
    }

    fn remember_ticket(
        &mut self,
        at: &EnvironmentRef,
        change: &QueuedChange,
        outcome: Outcome,
        changes: &mut Changes,
    ) {
        // A client may have used the ticket as a request id, and an id must not be remembered twice.
        if self.requests.find(change.ticket).is_none() {
            let project = Some(at.project.clone());
            self.remember(Remembered { id: change.ticket, fingerprint: [0; 8], outcome, project }, changes);
        }
    }

    /// Pauses the whole queue, because its changes may no longer be wanted.
    pub(super) fn hold_queue(&mut self, at: &EnvironmentRef, why: &str, changes: &mut Changes) {
        if self.directory.has_plans() {
            return self.distrust_queue(at, why, changes);
        }
        let running = self.directory.queue(at).filter(|(_, change)| !change.is_paused);
        let running: Vec<_> = running.map(|(number, change)| (number, QueuedChange::clone(change))).collect();
        if !running.is_empty() {
            changes.audit(
                action::PAUSE_QUEUE,
                at,
                format!("changes that wait for an operator: {}", running.len()),
            );
        }
        for (number, change) in running {
            self.put_queued(at, number, QueuedChange { is_paused: true, ..change }, changes);
        }
    }

    pub(super) fn pause(
        &mut self,
        at: &EnvironmentRef,
        number: u64,
        why: &str,
        is_automatic: bool,
        changes: &mut Changes,
    ) {
        let Some(change) = self.directory.queued(at, number).filter(|change| !change.is_paused).cloned()
        else {
            return;
        };
        changes.audit_with(
            action::PAUSE_QUEUE,
            at,
            joined([&format!("queued by {}", change.by), why, &ids(&change)]),
            Particulars { what: why.to_owned(), ..Particulars::of_queued(number, &change) },
        );
        let halt =
            Halt { why: why.to_owned(), time_ms: self.directory.now_ms(), is_dropped: false, is_automatic };
        self.put_queued(
            at,
            number,
            QueuedChange { is_paused: true, halt: Some(halt), ..QueuedChange::clone(&change) },
            changes,
        );
    }

    pub(super) fn resume_queue(&mut self, at: &EnvironmentRef, changes: &mut Changes) {
        let paused = self.directory.queue(at).filter(|(_, change)| change.is_paused);
        for (number, mut change) in
            paused.map(|(number, it)| (number, QueuedChange::clone(it))).collect::<Vec<_>>()
        {
            self.excuse_delay(&mut change.plan);
            self.put_queued(at, number, QueuedChange { is_paused: false, halt: None, ..change }, changes);
        }
    }

    pub(super) fn put_queued(
        &mut self,
        at: &EnvironmentRef,
        number: u64,
        change: QueuedChange,
        changes: &mut Changes,
    ) {
        self.edit_row(RowKey::Queued(at.clone(), number), changes, |directory| {
            directory.queue.insert_mut((at.clone(), number), Arc::new(change));
        });
    }
}

/// The objects of a change, for the audit.
pub(super) fn ids(change: &QueuedChange) -> String {
    change.ids().map(|id| &**id).collect::<Vec<_>>().join(", ")
}

fn audit_end(
    at: &EnvironmentRef,
    number: u64,
    change: &QueuedChange,
    outcome: &Outcome,
    changes: &mut Changes,
) {
    let queued_by = format!("queued by {}", change.by);
    let mut particulars = Particulars::of_queued(number, change);
    if let Outcome::Refused(refusal) = outcome {
        if let Refusal::QueueDropped(why) = refusal {
            particulars.what.clone_from(why);
        }
        let detail = joined([&queued_by, &refusal.to_string(), &ids(change)]);
        return changes.audit_with(action::DROP_QUEUED, at, detail, particulars);
    }
    if let Outcome::Published { version, .. } = outcome {
        particulars.released_in = Some(*version);
    }
    changes.audit_with(action::RELEASE_QUEUED, at, joined([&queued_by, &ids(change)]), particulars);
}
