//! The transitions of a rollout. Their texts are hashed state.
//!
//! They change the rollout's row, and [`State::store_head`] derives the served pointer from that row.
//! [`Rollout::from`] is always the release before the head, so the history never drops it.

use std::sync::Arc;

use super::audit::joined;
use super::fleet::By;
use super::publish::{Edit, Lineage};
use super::{Changes, Directory, State};
use crate::audit::{Particulars, action, truncate};
use crate::bounds::{MAX_AUDIT_TEXT_BYTES, MAX_LOSSES, MAX_ROLLOUT_DIGESTS, MAX_TEXT_BYTES};
use crate::document::Document;
use crate::facts::Origin;
use crate::ids::{Digest, EnvironmentRef, Name, Version};
use crate::outcome::{Outcome, Refusal};
use crate::project::Release;
use crate::rollout::{Policy, Rollout, RolloutState, Rollouts, Signal, Stage, Step, Verdict};
use crate::row::RowKey;

/// After this time a fleet may have another size for other reasons, so the next rollout does not wait for lost clients.
const LOSS_MEMORY_MS: u64 = 24 * 3_600_000;

impl Directory {
    /// The ticks that were committed while any rollout ran.
    pub fn ticks(&self) -> u64 {
        self.ticks
    }

    pub fn rollouts(&self) -> impl Iterator<Item = (&EnvironmentRef, &Rollouts)> {
        self.rollouts.iter()
    }

    /// The rows of one project's environments, by name.
    pub fn rollouts_of(&self, project: &Name) -> impl Iterator<Item = (&EnvironmentRef, &Rollouts)> {
        self.rollouts
            .range(EnvironmentRef::first_of(project)..)
            .take_while(move |(at, _)| at.project == *project)
    }

    pub fn rollouts_at(&self, at: &EnvironmentRef) -> Option<&Rollouts> {
        self.rollouts.get(at)
    }

    pub fn running_rollouts(&self) -> impl Iterator<Item = (&EnvironmentRef, &Arc<Rollout>)> {
        self.running.iter()
    }

    pub fn running_rollout(&self, at: &EnvironmentRef) -> Option<&Arc<Rollout>> {
        self.running.get(at)
    }

    /// The newest rollout, which may have ended.
    pub fn last_rollout(&self, at: &EnvironmentRef) -> Option<&Arc<Rollout>> {
        self.rollouts.get(at)?.last.as_ref()
    }

    /// The rollout of a version, if it had one that is still kept.
    pub fn rollout_of(&self, at: &EnvironmentRef, version: Version) -> Option<&Arc<Rollout>> {
        let Rollouts { last, previous, reverted, .. } = self.rollouts.get(at)?;
        [last, previous, reverted].into_iter().flatten().find(|rollout| rollout.covers(version))
    }

    /// The last reverted or aborted rollout, if that took this document away.
    pub fn reverted_with(&self, at: &EnvironmentRef, digest: Digest) -> Option<&Arc<Rollout>> {
        self.rollouts.get(at)?.reverted.as_ref().filter(|reverted| reverted.digests.contains(&digest))
    }

    /// The newest release that is not being rolled out. An edge has it only if its region serves it.
    pub fn settled(&self, at: &EnvironmentRef) -> Option<&Arc<Release>> {
        let environment = self.environment(at)?;
        self.release(at, environment.staged.map_or(environment.head, |staged| staged.from))
    }

    /// Refuses while a rollout runs.
    pub fn must_be_idle(&self, at: &EnvironmentRef) -> Result<(), Refusal> {
        let Some(running) = self.running_rollout(at) else { return Ok(()) };
        let left_s = (!running.waits_for_operator()).then(|| running.left_s(self.ticks));
        Err(Refusal::RolloutRunning { environment: at.to_string(), version: running.version, left_s })
    }

    /// Keeps the index of running rollouts right.
    pub(crate) fn put_rollouts(&mut self, at: &EnvironmentRef, row: Rollouts) {
        match row.last.clone().filter(|last| last.is_running()) {
            Some(running) => self.running.insert_mut(at.clone(), running),
            None => drop(self.running.remove_mut(at)),
        }
        self.rollouts.insert_mut(at.clone(), row);
    }
}

impl State {
    /// Begins the rollout of the release that the caller adds next.
    pub(super) fn begin_rollout(
        &mut self,
        edit: &mut Edit<'_>,
        policy_name: Name,
        policy: Arc<Policy>,
        digest: Digest,
    ) {
        let version = edit.head.next_version();
        let is_recent =
            |last: &&Arc<Rollout>| edit.by.time_ms < last.changed_at_ms.saturating_add(LOSS_MEMORY_MS);
        let last = self.directory.last_rollout(&edit.at).filter(is_recent);
        let mut rollout = Rollout {
            version,
            newest: version,
            from: edit.head.head,
            policy_name,
            policy,
            stages: Vec::new(),
            since_tick: self.directory.ticks,
            baked_ticks: 0,
            state: RolloutState::Baking,
            operator: truncate(edit.by.actor.clone(), MAX_AUDIT_TEXT_BYTES),
            reason: String::new(),
            changed_at_ms: edit.by.time_ms,
            signal: None,
            verdicts: Vec::new(),
            digests: vec![digest],
            passed_checks: Vec::new(),
            losses: last.map(|last| last.losses.clone()).unwrap_or_default(),
        };
        begin_stage(edit, &mut rollout);
        self.edit_rollouts(&edit.at, edit.changes, |row| row.previous = row.last.replace(Arc::new(rollout)));
    }

    pub(super) fn step_rollout(
        &mut self,
        mut edit: Edit<'_>,
        version: Version,
        step: Step,
        reason: String,
    ) -> Result<Outcome, Refusal> {
        let applies = |running: &Rollout| match step {
            Step::Baked { stage } => stage == running.stage() && running.may_advance(self.directory.ticks),
            Step::Advance { stage } | Step::Pause { stage } | Step::Resume { stage } => {
                stage == running.stage()
            }
            Step::Passed { stage, ref name } => {
                stage == running.stage()
                    && running.has_baked(self.directory.ticks)
                    && running.policy.required_checks.contains(name)
            }
            Step::Abort | Step::Revert(_) | Step::Verdict(_) | Step::Lost(_) => true,
        };
        let running = self.directory.running_rollout(&edit.at).cloned();
        let running = running.filter(|running| running.covers(version) && applies(running));
        let running = running.ok_or_else(|| Refusal::RolloutMoved(edit.at.to_string()))?;
        let rollout = match step {
            Step::Abort => return self.revert_rollout(edit, &running, None, reason),
            Step::Revert(signal) => return self.revert_rollout(edit, &running, Some(signal), reason),
            Step::Baked { .. } | Step::Advance { .. } => {
                // A reason such as "good to go" must not read as a verdict.
                let result = match step {
                    Step::Advance { .. } if self.directory.state_version() >= 4 => {
                        format!("advanced by {}: {reason}", edit.by.actor)
                    }
                    _ => reason.clone(),
                };
                self.end_stage(&mut edit, &running, &reason, result);
                self.store_head(edit);
                return Ok(Outcome::Done);
            }
            Step::Pause { .. } => self.turned(&running, RolloutState::Paused, &edit.by, &reason),
            Step::Resume { .. } => self.turned(&running, RolloutState::Baking, &edit.by, &reason),
            Step::Passed { name, .. } => {
                let mut rollout = Rollout::clone(&running);
                if !rollout.passed_checks.contains(&name) {
                    rollout.passed_checks.push(name);
                }
                rollout
            }
            Step::Lost(loss) => {
                let mut rollout = Rollout::clone(&running);
                rollout.losses.retain(|known| (&known.region, known.key) != (&loss.region, loss.key));
                rollout.losses.push(loss);
                rollout.losses.truncate(MAX_LOSSES);
                rollout
            }
            Step::Verdict(signal) => {
                let mut rollout = Rollout::clone(&running);
                if rollout.verdicts.iter().all(|verdict| verdict.signal != signal) {
                    let (stage, reason) = (rollout.stage(), truncate(reason, MAX_AUDIT_TEXT_BYTES));
                    rollout.verdicts.push(Verdict { signal, stage, time_ms: edit.by.time_ms, reason });
                }
                rollout
            }
        };
        self.put_rollout(&edit.at, rollout, edit.changes);
        Ok(Outcome::Done)
    }

    fn end_stage(&mut self, edit: &mut Edit<'_>, running: &Rollout, reason: &str, result: String) {
        let mut rollout = self.turned(running, RolloutState::Baking, &edit.by, reason);
        if let Some(stage) = rollout.stages.last_mut() {
            stage.result = truncate(result, MAX_AUDIT_TEXT_BYTES);
        }
        rollout.losses.retain(|loss| !running.is_last_stage() && !running.is_stage_of(loss));
        if rollout.is_last_stage() {
            rollout.state = RolloutState::Done;
            let particulars = Particulars::of_rollout(rollout.version, "", "");
            let detail = format!("version {}", rollout.version);
            edit.changes.audit_with(action::FINISH_ROLLOUT, &edit.at, detail, particulars);
        } else {
            begin_stage(edit, &mut rollout);
        }
        self.put_rollout(&edit.at, rollout, edit.changes);
    }

    /// Reverts a rollout for a signal, or aborts it.
    pub(super) fn revert_rollout(
        &mut self,
        mut edit: Edit<'_>,
        running: &Rollout,
        signal: Option<Signal>,
        reason: String,
    ) -> Result<Outcome, Refusal> {
        let from = self.directory.find_release(&edit.at, running.from)?;
        let state = if signal.is_some() { RolloutState::Reverted } else { RolloutState::Aborted };
        let ended = Some(Arc::new(Rollout { signal, ..self.turned(running, state, &edit.by, &reason) }));
        // A source that takes its own change back may bring it again, as a revert of a revert in git does.
        let is_by_source = edit.provenance.origin.is_some_and(Origin::is_source);
        if is_by_source {
            edit.provenance.origin = Some(Origin::Abort);
        }
        self.edit_rollouts(&edit.at, edit.changes, |row| {
            if !is_by_source {
                row.reverted.clone_from(&ended);
            }
            row.last = ended;
        });
        let outcome = self.add_copy(&mut edit, &from, truncate(reason, MAX_TEXT_BYTES));
        self.store_head(edit);
        Ok(outcome)
    }

    /// Aborts a rollout without holding its documents against a later publish.
    pub(super) fn replace_rollout(
        &mut self,
        edit: &mut Edit<'_>,
        running: &Rollout,
        successor: Version,
        settled: Option<Document>,
    ) -> Result<(), Refusal> {
        let from = self.directory.find_release(&edit.at, running.from)?;
        let reason = format!("version {} was replaced by version {successor}", running.version);
        self.put_rollout(
            &edit.at,
            self.turned(running, RolloutState::Aborted, &edit.by, &reason),
            edit.changes,
        );
        let particulars = Particulars::of_rollout(running.version, &reason, "");
        edit.changes.audit_with(action::ABORT_ROLLOUT, &edit.at, reason.clone(), particulars);
        match settled {
            Some(settled) => self.add_document(edit, settled, reason, Lineage::Restores(from.version)),
            None => self.add_copy(edit, &from, reason),
        };
        Ok(())
    }

    /// Ends a rollout for the release that the caller adds next.
    pub(super) fn supersede_rollout(&mut self, edit: &mut Edit<'_>, running: &Rollout, reason: &str) {
        let reason = joined([&format!("version {} went to all regions", edit.head.next_version()), reason]);
        self.put_rollout(
            &edit.at,
            self.turned(running, RolloutState::Superseded, &edit.by, &reason),
            edit.changes,
        );
        edit.changes.audit_with(
            action::SUPERSEDE_ROLLOUT,
            &edit.at,
            format!("version {}; {reason}", running.version),
            Particulars::of_rollout(running.version, &reason, ""),
        );
    }

    /// Lets a rollout go on from the head to the release that the caller adds next.
    pub(super) fn switch_rollout(&mut self, edit: &mut Edit<'_>, running: &Rollout, digest: Digest) {
        let mut rollout =
            Rollout { from: edit.head.head, newest: edit.head.next_version(), ..running.clone() };
        if rollout.digests.len() >= MAX_ROLLOUT_DIGESTS {
            rollout.digests.remove(1);
        }
        rollout.digests.push(digest);
        self.put_rollout(&edit.at, rollout, edit.changes);
    }

    /// Pauses all rollouts, because the lost history may have reverted them.
    pub(super) fn pause_rollouts(&mut self, by: &By, changes: &mut Changes) {
        const REASON: &str = "the cluster was restored or recovered";
        let running = self.directory.running.clone();
        for (at, baking) in running.iter().filter(|(_, running)| running.state == RolloutState::Baking) {
            self.put_rollout(at, self.turned(baking, RolloutState::Paused, by, REASON), changes);
            let particulars = Particulars::of_rollout(baking.version, REASON, "");
            changes.audit_with(
                action::PAUSE_ROLLOUT,
                at,
                format!("version {}; {REASON}", baking.version),
                particulars,
            );
        }
    }

    /// A document that gets a new release no longer counts as reverted.
    pub(super) fn allow_again(&mut self, edit: &mut Edit<'_>, digest: Digest) {
        let Some(mut reverted) = self.directory.reverted_with(&edit.at, digest).cloned() else { return };
        Arc::make_mut(&mut reverted).digests.retain(|other| *other != digest);
        self.edit_rollouts(&edit.at, edit.changes, |row| row.reverted = Some(reverted));
    }

    /// The rollout in another state, with the time that its stage has baked.
    fn turned(&self, rollout: &Rollout, state: RolloutState, by: &By, reason: &str) -> Rollout {
        Rollout {
            state,
            since_tick: self.directory.ticks,
            baked_ticks: rollout.stage_ticks(self.directory.ticks),
            operator: truncate(by.actor.clone(), MAX_AUDIT_TEXT_BYTES),
            reason: truncate(reason.to_owned(), MAX_TEXT_BYTES),
            changed_at_ms: by.time_ms,
            ..rollout.clone()
        }
    }

    fn put_rollout(&mut self, at: &EnvironmentRef, rollout: Rollout, changes: &mut Changes) {
        self.edit_rollouts(at, changes, |row| row.last = Some(Arc::new(rollout)));
    }

    pub(super) fn edit_rollouts(
        &mut self,
        at: &EnvironmentRef,
        changes: &mut Changes,
        edit: impl FnOnce(&mut Rollouts),
    ) {
        let mut row = self.directory.rollouts.get(at).cloned().unwrap_or_default();
        edit(&mut row);
        self.edit_row(RowKey::Rollout(at.clone()), changes, |directory| directory.put_rollouts(at, row));
    }
}

fn begin_stage(edit: &mut Edit<'_>, rollout: &mut Rollout) {
    rollout.baked_ticks = 0;
    rollout.passed_checks.clear();
    rollout.stages.push(Stage { began_at_ms: edit.by.time_ms, result: String::new() });
    let (stage, count, version) = (rollout.stage(), rollout.policy.stage_count(), rollout.newest);
    let detail = |regions: &str| format!("stage {stage} of {count}: {regions} may serve version {version}");
    let regions: Vec<&str> = rollout.policy.regions(stage).iter().map(Name::as_str).collect();
    let details = match detail(&regions.join(", ")) {
        _ if rollout.is_canary_stage() => vec![detail("canary keys")],
        _ if regions.is_empty() => vec![detail("all other regions")],
        together if together.len() <= MAX_AUDIT_TEXT_BYTES => vec![together],
        _ => regions.into_iter().map(detail).collect(),
    };
    for detail in details {
        let particulars = Particulars::of_rollout(rollout.version, &detail, "");
        edit.changes.audit_with(action::BEGIN_STAGE, &edit.at, detail, particulars);
    }
}
