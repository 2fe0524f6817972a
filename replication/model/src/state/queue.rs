//! Stores queued changes. Their texts are hashed state.

use std::sync::Arc;

use super::audit::joined;
use super::fleet::By;
use super::{Changes, Directory, Remembered, State, within};
use crate::audit::action;
use crate::bounds::MAX_QUEUED_CHANGES;
use crate::ids::{EnvironmentRef, beginning_of};
use crate::outcome::{Outcome, Refusal};
use crate::pin::names;
use crate::queue::QueuedChange;
use crate::row::RowKey;

impl Directory {
    /// The queued changes of an environment with their numbers, oldest first.
    pub fn queue(&self, at: &EnvironmentRef) -> impl Iterator<Item = (u64, &Arc<QueuedChange>)> + use<'_> {
        self.queue
            .range((at.clone(), 0)..=(at.clone(), u64::MAX))
            .map(|((_, number), change)| (*number, change))
    }

    /// The environments that have queued changes.
    pub fn queues(&self) -> Vec<EnvironmentRef> {
        let mut environments: Vec<_> = self.queue.keys().map(|(at, _)| at.clone()).collect();
        environments.dedup();
        environments
    }

    pub(super) fn queued(&self, at: &EnvironmentRef, number: u64) -> Option<&Arc<QueuedChange>> {
        self.queue.get(&(at.clone(), number))
    }
}

impl State {
    pub(super) fn enqueue(
        &mut self,
        at: &EnvironmentRef,
        change: QueuedChange,
        time_ms: u64,
        changes: &mut Changes,
    ) -> Result<(), Refusal> {
        within(self.directory.queue(at).count(), MAX_QUEUED_CHANGES, "queued changes")?;
        let number = self.next_number(at, changes);
        self.put_queued(at, number, QueuedChange { time_ms, ..change }, changes);
        Ok(())
    }

    /// Drops the changes of these ids or names, or all changes if there is no name.
    pub(super) fn remove_queued(
        &mut self,
        at: &EnvironmentRef,
        words: &[String],
        by: &By,
        changes: &mut Changes,
    ) -> Result<(), Refusal> {
        let has =
            |change: &QueuedChange, word: &str| change.objects.iter().any(|object| names(word, &object.id));
        if let Some(word) =
            words.iter().find(|word| !self.directory.queue(at).any(|(_, change)| has(change, word)))
        {
            return Err(Refusal::NotQueued { environment: at.to_string(), name: beginning_of(word) });
        }
        let named = self
            .directory
            .queue(at)
            .filter(|(_, change)| words.is_empty() || words.iter().any(|word| has(change, word)));
        for number in named.map(|(number, _)| number).collect::<Vec<_>>() {
            let why = format!("{} removed it", by.actor);
            self.leave_queue(at, number, Outcome::Refused(Refusal::QueueDropped(why)), changes);
        }
        Ok(())
    }

    /// Removes a change, and remembers its outcome under its ticket.
    pub(super) fn leave_queue(
        &mut self,
        at: &EnvironmentRef,
        number: u64,
        outcome: Outcome,
        changes: &mut Changes,
    ) {
        let Some(change) = self.directory.queued(at, number).cloned() else { return };
        let queued_by = format!("queued by {}", change.by);
        match &outcome {
            Outcome::Refused(why) => {
                changes.audit(action::DROP_QUEUED, at, joined([&queued_by, &why.to_string(), &ids(&change)]));
            }
            Outcome::Done | Outcome::Published { .. } | Outcome::IdListChanged { .. } => {
                changes.audit(action::RELEASE_QUEUED, at, joined([&queued_by, &ids(&change)]));
            }
        }
        self.remove_row(RowKey::Queued(at.clone(), number), changes);
        // A client may have used the ticket as a request id, and an id must not be remembered twice.
        if self.requests.find(change.ticket).is_none() {
            let project = Some(at.project.clone());
            self.remember(Remembered { id: change.ticket, fingerprint: [0; 8], outcome, project }, changes);
        }
    }

    pub(super) fn pause_queue(&mut self, at: &EnvironmentRef, is_paused: bool, changes: &mut Changes) {
        let others = self.directory.queue(at).filter(|(_, change)| change.is_paused != is_paused);
        let others: Vec<_> = others.map(|(number, change)| (number, QueuedChange::clone(change))).collect();
        if is_paused && !others.is_empty() {
            changes.audit(
                action::PAUSE_QUEUE,
                at,
                format!("changes that wait for an operator: {}", others.len()),
            );
        }
        for (number, change) in others {
            self.put_queued(at, number, QueuedChange { is_paused, ..change }, changes);
        }
    }

    fn put_queued(&mut self, at: &EnvironmentRef, number: u64, change: QueuedChange, changes: &mut Changes) {
        self.edit_row(RowKey::Queued(at.clone(), number), changes, |directory| {
            directory.queue.insert_mut((at.clone(), number), Arc::new(change));
        });
    }
}

/// The objects of a change, for the audit.
pub(super) fn ids(change: &QueuedChange) -> String {
    change.objects.iter().map(|object| &*object.id).collect::<Vec<_>>().join(", ")
}
