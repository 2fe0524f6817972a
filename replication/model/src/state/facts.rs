//! Takes the facts of a write into the state, after the mutation itself was decided.

use meridian_proto::documents::Id;
use meridian_proto::formats::STOPS_STATE_VERSION;

use super::fleet::By;
use super::plans::Emergency;
use super::{Changes, Directory, State};
use crate::audit::action;
use crate::command::{Amendment, Command, Mutation};
use crate::facts::{Action, Facts, MAX_ACTIONS, Origin};
use crate::ids::{EnvironmentRef, Version};
use crate::outcome::{Outcome, Refusal};
use crate::queue::plan::Clearance;
use crate::rollout::RolloutState;

impl Directory {
    /// The first flags that a write stops, and then those that it resumes. Call it before the write is applied.
    pub fn actions(&self, at: &EnvironmentRef, facts: &Facts) -> Vec<(Id, Action)> {
        // A whole document also ends a stop when its file takes that over, and nothing is resumed then.
        if !matches!(facts.origin, Origin::Objects | Origin::Queue) {
            return Vec::new();
        }
        let new_stops = facts.new_pins.iter().filter(|pin| pin.stop.is_some());
        let mut actions: Vec<_> =
            new_stops.take(MAX_ACTIONS).map(|pin| (pin.id.clone(), Action::Stop)).collect();
        let ended = facts.ended_pins.iter().filter_map(|number| self.pins.get(&(at.clone(), *number)));
        for pin in ended.filter(|pin| pin.stop.is_some()) {
            // A stop with another value replaces the earlier one.
            if actions.len() < MAX_ACTIONS && actions.iter().all(|(id, _)| *id != pin.id) {
                actions.push((pin.id.clone(), Action::Resume));
            }
        }
        actions
    }

    /// Whether the leader has applied the rule of approvals to a command that needs it, and its verdict still holds.
    fn is_cleared(&self, at: &EnvironmentRef, command: &Command) -> bool {
        match (&command.mutation, command.facts.as_ref().and_then(|facts| facts.cleared)) {
            (Mutation::Amend { .. } | Mutation::StepRollout { .. }, _) => true,
            (_, Some(cleared))
                if matches!(cleared.clearance, Clearance::Safer | Clearance::RecentRollback) =>
            {
                cleared.head == self.head(at)
            }
            (_, cleared) => cleared.is_some(),
        }
    }
}

impl State {
    /// Whether the leader has checked a write against a state that has changed in a way that matters.
    pub(super) fn is_stale(&self, command: &Command) -> bool {
        if let Mutation::SignIn(sign_in) = &command.mutation {
            return !self.directory.still_admits(sign_in);
        }
        let Some(at) = command.mutation.written_environment() else { return false };
        let directory = &self.directory;
        // The pins of lists stop only sources, whose checksum notices a change.
        let has_guard_after = |counter| {
            directory.pins_after(at, counter).any(|(_, pin)| !pin.is_of_list())
                || directory.schemas(at).any(|(_, schema)| schema.number > counter)
        };
        let rollout = || directory.running_rollout(at).map(|running| running.version);
        let head = || directory.environment(at).map(|environment| environment.head);
        let is_overtaken = |facts: &Facts| {
            facts.changed.as_ref().is_some_and(|changed| Some(changed.compared_with) != head())
        };
        if directory.needs_approvals(at) && !directory.is_cleared(at, command) {
            return true;
        }
        match (&command.mutation, &command.facts) {
            (mutation, Some(facts)) if directory.is_stale_for_mirror(at, mutation, facts) => true,
            (Mutation::Amend { amendment: Amendment::Enqueue(change), .. }, _) => {
                change.plan.is_plain() && rollout().is_none()
            }
            // A write that changes nothing expects no version. Without this, a kill switch would pin a flag as off
            // that a publish has just switched on.
            (Mutation::Amend { amendment: Amendment::Facts, .. }, Some(facts)) if is_overtaken(facts) => true,
            // A change with `--now` has reached both documents of the rollout, so an abort or a revert would pin values
            // that it does not take back. Nodes before state version 5 accept that.
            (Mutation::StepRollout { .. } | Mutation::Rollback { to_version: 0, .. }, Some(facts))
                if is_overtaken(facts) && directory.state_version() >= STOPS_STATE_VERSION =>
            {
                true
            }
            (_, Some(facts)) => {
                facts.seen.is_some_and(|seen| has_guard_after(seen.counter) || seen.rollout != rollout())
                    || facts
                        .kept_stops
                        .iter()
                        .any(|number| !directory.pins.contains_key(&(at.clone(), *number)))
                    || facts.takes.iter().any(|number| {
                        directory
                            .queued(at, *number)
                            .is_none_or(|change| !directory.may_take(change, facts.step.as_ref()))
                    })
            }
            // A new leader has not applied the raise of the state version yet.
            (Mutation::Publish { .. } | Mutation::Rollback { .. }, None) => has_guard_after(0),
            (_, None) => false,
        }
    }

    /// Ends or frees what has waited for a rollout, if the command has ended that.
    pub(super) fn follow_rollout(&mut self, at: &EnvironmentRef, version: Version, changes: &mut Changes) {
        let state = self.directory.rollout_of(at, version).map(|rollout| rollout.state);
        match state {
            Some(RolloutState::Baking | RolloutState::Paused) => {}
            Some(RolloutState::Done) => {
                self.end_pins_with(at, version, changes);
                self.begin_baking(at, changes);
            }
            Some(RolloutState::Reverted | RolloutState::Aborted | RolloutState::Superseded) | None => {
                self.keep_pins_of(at, version, changes);
                if self.directory.queues_instructions() {
                    // The ramps that remain have lost no step. A rollout that replaces this one may carry their steps.
                    if self.directory.running_rollout(at).is_none() {
                        self.begin_baking(at, changes);
                    }
                } else if self.directory.has_plans() {
                    self.follow_ended_rollout(at, changes);
                } else {
                    self.hold_queue(at, "", changes);
                }
            }
        }
    }

    pub(super) fn take_facts(
        &mut self,
        at: &EnvironmentRef,
        mut facts: Facts,
        outcome: &Outcome,
        time_ms: u64,
        changes: &mut Changes,
    ) {
        let version = match outcome {
            Outcome::Published { version, .. } => Some(*version),
            Outcome::Done | Outcome::IdListChanged { .. } | Outcome::Refused(_) => None,
        };
        let running = self.directory.running_rollout(at).map(|running| running.version);
        let begun = running.filter(|it| Some(*it) == version);
        let emergency = match facts.origin {
            Origin::Rollback | Origin::Abort | Origin::Revert => version.and(Some(Emergency::TakeBack)),
            _ => facts.new_pins.iter().any(|pin| pin.stop.is_some()).then_some(Emergency::Stop),
        };
        if let Some(exception) = facts.cleared.and_then(|cleared| cleared.clearance.exception()) {
            changes.audit(action::SKIP_APPROVAL, at, exception.to_owned());
        }
        self.take_mirror_facts(at, &facts, time_ms, changes);
        let ended = facts.ended_pins.iter().map(|number| (*number, begun));
        for (number, ends_with) in ended.chain(facts.leaving_pins.iter().map(|number| (*number, running))) {
            match ends_with {
                Some(rollout) => self.edit_pin(at, number, changes, |pin| pin.ends_with = Some(rollout)),
                None => self.end_pin(at, number, "a write ended it", changes),
            }
        }
        if facts.origin.is_source() {
            self.edit_pinning(at, changes, |pinning| pinning.source = Some(facts.origin));
        }
        // All regions have a switch during a rollout from the lower of its two releases on.
        let head = self.directory.environment(at).map_or(0, |environment| environment.head);
        let twin = version.and_then(|version| self.directory.release(at, version)?.provenance.twin);
        self.add_pins(at, std::mem::take(&mut facts.new_pins), twin.unwrap_or(head), time_ms, changes);
        self.republish_stops(at, &facts, changes);
        if facts.origin == Origin::Publish && version.is_some() {
            self.edit_pinning(at, changes, |pinning| pinning.last_publisher = Some(facts.principal));
        }
        for change in facts.schemas {
            self.change_schema(at, change, time_ms, changes);
        }
        for number in facts.takes {
            self.take_queued(at, number, facts.step.as_ref(), outcome, changes);
        }
        let is_automatic = matches!(facts.origin, Origin::Queue | Origin::Revert | Origin::Mirror);
        for dropped in facts.drops {
            let outcome = Outcome::Refused(Refusal::QueueDropped(dropped.why));
            self.leave_queue(at, dropped.number, outcome, is_automatic, changes);
        }
        if let Some(emergency) = emergency
            && !self.directory.queues_instructions()
        {
            self.follow_emergency(at, emergency, changes);
        }
    }

    pub(super) fn amend(
        &mut self,
        at: &EnvironmentRef,
        amendment: Amendment,
        reason: String,
        by: &By,
        changes: &mut Changes,
    ) -> Result<Outcome, Refusal> {
        let mut environment = self.require_environment(at)?;
        match amendment {
            Amendment::Facts => {}
            Amendment::RemovePins(names) => self.remove_pins(at, &names, changes)?,
            Amendment::SetPinMode(mode) => self.edit_pinning(at, changes, |pinning| pinning.mode = mode),
            Amendment::Enqueue(change) => self.enqueue(at, *change, by.time_ms, changes)?,
            Amendment::RemoveQueued(names) => self.remove_queued(at, &names, &reason, by, changes)?,
            Amendment::ResumeQueue => self.resume_queue(at, changes),
            Amendment::Pending(change) => self.change_pending(at, change, &reason, by, changes)?,
            Amendment::Mirror(change) => self.change_mirror(at, change, reason, by, changes),
            Amendment::SetLargeDocuments(is_on) => {
                environment.takes_large_documents = is_on;
                self.put_environment(at.clone(), environment, changes);
            }
            Amendment::SetKeptReleases(count) => self.keep_releases(at, environment, count, changes),
        }
        Ok(Outcome::Done)
    }
}
