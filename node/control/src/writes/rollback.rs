//! Prepares the ways back: a rollback, the abort of a rollout, and its revert by a guard. None of them fails for a document
//! that cannot be compared. A pin refuses an abort only if a policy-only token would end a colleague's stop.

use std::sync::Arc;

use meridian_flags::pins::Effect as PinEffect;
use meridian_model::facts::{Origin, Seen};
use meridian_model::pin::{Cause, PinMode};
use meridian_model::rollout::{Rollout, Step};
use meridian_model::state::Directory;
use meridian_model::{Document, Mutation, Outcome, Refusal, Release, Version};
use meridian_replication::Committed;
use meridian_replication::failpoint::planted;
use meridian_replication::reads::catalog::View;

use super::checks::{Candidate, refuse_unaccepted};
use super::pins::Verdict;
use super::pipeline::{Job, Prepared};
use super::{Answer, Conflict, Effect, Mode, To, Write, WriteError};

/// Two operators who take a release back within this time react to the same fault.
const REACTION_MS: u64 = 60_000;

/// A rollback passes over this many releases that are only stops, or with `keep_pins` only kill switches.
const MAX_SKIPPED_SWITCHES: usize = 16;

impl Job<'_> {
    pub(super) async fn prepare_rollback(&self, view: &View, to: To) -> Result<Prepared, WriteError> {
        let Write { at, options, .. } = self.write;
        let directory = &view.directory;
        let step = |version, step| {
            let reason = options.reason.clone();
            Mutation::StepRollout { environment: at.clone(), version, step, reason }
        };
        match to {
            To::Revert(version, signal) => {
                self.take_back(directory, Origin::Revert, step(version, Step::Revert(signal))).await
            }
            To::Abort(version) => {
                directory.find_environment(at)?;
                // The log refuses the abort of a rollout that has ended as too late.
                let last = directory.last_rollout(at).filter(|last| last.is_running() || version.is_some());
                let last = last.ok_or_else(|| Conflict::NoRollout(at.clone()))?;
                let origin = options.source.unwrap_or(Origin::Abort);
                self.take_back(directory, origin, step(version.unwrap_or(last.version), Step::Abort)).await
            }
            // The log takes version 0 as an abort, and the message as its reason.
            To::Previous if self.means_abort(directory) => {
                let reason = if options.message.is_empty() { &options.reason } else { &options.message };
                self.take_back(directory, Origin::Abort, self.rollback_mutation(0, reason.clone(), None))
                    .await
            }
            To::Previous => self.restore_previous(view).await,
            To::Version(version) => self.restore(view, version).await,
        }
    }

    /// Answers a retry. The log compares it with the first attempt, unless the leader has chosen its version.
    pub(super) async fn repeat_rollback(&self, to: To, mut first: Committed) -> Result<Answer, WriteError> {
        let Write { at, id, options, .. } = self.write;
        if let To::Version(version) = to {
            first = self
                .propose(*id, self.rollback_mutation(version, options.message.clone(), None), None)
                .await?;
        }
        let mut effect = Effect::Released;
        if let Outcome::Published { version, time_ms } = first.outcome {
            let release = self.view().directory.find_release(at, version)?;
            if release.rollback_of.is_none()
                || release.time_ms != time_ms
                || !release.message.starts_with(&options.message) && to == To::Previous
            {
                return Err(Refusal::RequestIdReused.into());
            }
            if matches!(to, To::Abort(_)) || release.provenance.origin == Some(Origin::Abort) {
                effect = Effect::Aborted;
            }
        }
        self.complete(Answer::new(effect, 0), first)
    }

    /// Prepares a mutation that ends the running rollout, and brings back the settled document.
    async fn take_back(
        &self,
        directory: &Directory,
        origin: Origin,
        mutation: Mutation,
    ) -> Result<Prepared, WriteError> {
        let at = &self.write.at;
        let running = directory.running_rollout(at);
        let mut verdict = Verdict { facts: self.facts(directory, origin), ..Verdict::default() };
        if let (Some(facts), Some(settled)) = (&mut verdict.facts, running.and(directory.settled(at))) {
            // No new pin can stop it, but its own pins are those of this rollout.
            facts.seen = Some(Seen { counter: u64::MAX, rollout: running.map(|running| running.version) });
            let makes = (!origin.is_source()).then_some(Cause::TakenBack);
            // A source's files are not in this write, so it adopts no pin.
            let writer = self.writer(directory, if origin.is_source() { Origin::Abort } else { origin });
            let mut held = Verdict { facts: Some(facts.clone()), ..Verdict::default() };
            let hold =
                async { self.meet(directory, writer, makes, &self.stored(settled).await?, &mut held).await };
            match tokio::time::timeout(self.time_left() / 2, hold).await {
                Ok(Ok(())) => verdict = held,
                Ok(Err(_)) | Err(_) => verdict.is_unchecked = true,
            }
        }
        self.refuse_guarded(&verdict)?;
        let version = directory.environment(at).map_or(0, |environment| environment.next_version());
        let mut answer = Answer::new(Effect::Aborted, version);
        if self.write.options.mode != Mode::Commit {
            let settled =
                running.and(directory.settled(at)).ok_or_else(|| Refusal::RolloutMoved(at.to_string()))?;
            answer.release = Some(self.draft_copy(settled, version));
        }
        let facts = self.record(directory, verdict, &mut answer);
        Ok(Prepared { mutation: Some(mutation), facts, answer })
    }

    async fn restore_previous(&self, view: &View) -> Result<Prepared, WriteError> {
        let Write { at, options, .. } = self.write;
        let directory = &view.directory;
        let mut version = directory.find_environment(at)?.head;
        self.must_not_follow_take_back(directory, version)?;
        let mut skipped = 0;
        loop {
            version =
                directory.earlier_than(at, version).ok_or_else(|| Conflict::NoEarlierDocument(at.clone()))?;
            let prepared = self.restore(view, version).await?;
            let skips = options.keep_pins
                || prepared.facts.as_ref().is_some_and(|facts| !facts.kept_stops.is_empty());
            if prepared.mutation.is_some() || !skips || skipped == MAX_SKIPPED_SWITCHES {
                return Ok(prepared);
            }
            skipped += 1;
        }
    }

    async fn restore(&self, view: &View, version: Version) -> Result<Prepared, WriteError> {
        let Write { at, options, what, .. } = self.write;
        let directory = &view.directory;
        let is_dry_run = options.mode != Mode::Commit;
        let mut verdict = Verdict::new(self.facts(directory, Origin::Rollback), directory, at);
        let target = match directory.find_release(at, version) {
            Ok(target) => target,
            Err(refusal) if is_dry_run => return Err(refusal.into()),
            // The log refuses the version, and audits that.
            Err(_) => {
                let mutation = Some(self.rollback_mutation(version, options.message.clone(), None));
                return Ok(Prepared {
                    mutation,
                    facts: verdict.facts,
                    answer: Answer::new(Effect::Released, 0),
                });
            }
        };
        self.must_be_tested(directory, &target)?;
        let document = self.stored(&target).await?;
        let bounds = self.bounds(directory);
        bounds.check_rollback(&document)?;
        if verdict.facts.is_some() && !planted("pins-skip-rollback") {
            self.meet_pins_of_rollback(directory, &target, &document, &mut verdict).await?;
        }
        let kept = verdict.kept.clone();
        let environment = directory.find_environment(at)?;
        let served = match &kept {
            Some(_) if verdict.is_all_kept() && !environment.is_cut() => {
                self.served_already_as(directory, environment.head)
            }
            kept => self.served_already(directory, kept.as_ref().unwrap_or(&document)),
        };
        if served.is_some() && !options.keep_pins {
            // The switch is all that this rollback would undo.
            let is_strict = directory.pinning(at).is_some_and(|pinning| pinning.mode == PinMode::Strict);
            let kept = verdict.ruling.met.iter_mut().filter(|met| met.effect == PinEffect::Kept);
            kept.filter(|met| met.pin.stop.is_none() || is_strict)
                .for_each(|met| met.effect = PinEffect::Stops);
        }
        self.refuse_pinned(&verdict)?;

        let mut answer = Answer::new(
            if served.is_some() { Effect::Unchanged } else { Effect::Released },
            environment.head,
        );
        if let Some(served) = served {
            answer.release = Some(served.clone());
            answer.revision = view.revision;
            verdict.leave_pins();
            let facts = self.record(directory, verdict, &mut answer);
            return Ok(Prepared { mutation: None, facts, answer });
        }
        kept.iter().try_for_each(|kept| bounds.check_rollback(kept))?;
        answer.warnings.extend(bounds.warning(kept.as_ref().unwrap_or(&document)));
        // Undoing the last publish is the way out of a wrong format.
        let may_change_format = matches!(what, super::What::Rollback(To::Previous));
        let content = self.content(&target).await?;
        let mut warnings = self
            .check_change(directory, Candidate::Restored { release: &target, content, may_change_format })
            .await?;
        refuse_unaccepted(at, &warnings)?;
        if self.has_bound_keys(directory) {
            warnings.extend(self.review_targets(directory, &document).await?);
        }
        let mutation = self.rollback_mutation(version, options.message.clone(), kept);
        if is_dry_run {
            directory.must_not_be_reverted(at, target.digest, &options.overrides())?;
            answer.newest_version = environment.next_version();
            answer.release = Some(self.draft_copy(&target, environment.next_version()));
        }
        let facts = self.record(directory, verdict, &mut answer);
        answer.warnings.extend(warnings);
        Ok(Prepared { mutation: Some(mutation), facts, answer })
    }

    async fn meet_pins_of_rollback(
        &self,
        directory: &Directory,
        target: &Release,
        document: &Document,
        verdict: &mut Verdict,
    ) -> Result<(), WriteError> {
        let at = &self.write.at;
        let head = directory.environment(at).map_or(0, |environment| environment.head);
        let mut writer = self.writer(directory, Origin::Rollback);
        let undoes_newest =
            directory.release_before(at, head).is_some_and(|before| before.digest == target.digest);
        let newest = directory.release(at, head).filter(|_| undoes_newest);
        let is_slip = newest.is_some_and(|newest| writer.corrects_slip(&self.pins(directory), newest));
        if is_slip {
            writer.based_on = Some(head);
        }
        self.meet(directory, writer, (!is_slip).then_some(Cause::TakenBack), document, verdict).await
    }

    /// The newest release, if a rollback that only differs from it in layout would change nothing.
    fn served_already_as<'d>(&self, directory: &'d Directory, head: Version) -> Option<&'d Arc<Release>> {
        let Write { at, options, .. } = self.write;
        let is_settled = directory.running_rollout(at).is_none()
            && options.expect_version.is_none_or(|expected| expected == head);
        directory.release(at, head).filter(|_| is_settled)
    }

    fn rollback_mutation(&self, to_version: Version, message: String, kept: Option<Document>) -> Mutation {
        let Write { at, options, .. } = self.write;
        let expect_version = options.expect_version;
        Mutation::Rollback {
            environment: at.clone(),
            to_version,
            expect_version,
            message,
            overrides: options.overrides(),
            kept,
        }
    }

    /// The release that a dry run would make of an old one.
    fn draft_copy(&self, old: &Release, version: Version) -> Arc<Release> {
        Arc::new(Release {
            version,
            author: self.sender.author.name(),
            message: self.write.options.message.clone(),
            time_ms: 0,
            rollback_of: Some(old.version),
            follows: None,
            provenance: Default::default(),
            ..*old
        })
    }

    /// Whether a rollback without a version is about the last rollout. Just after a guard's revert it still is, and
    /// the log refuses it, because both react to one fault and would together go back two versions.
    fn means_abort(&self, directory: &Directory) -> bool {
        let at = &self.write.at;
        let Some((last, environment)) = directory.last_rollout(at).zip(directory.environment(at)) else {
            return false;
        };
        let serves_revert = last.signal.is_some() && environment.head == last.newest + 1;
        last.is_running() || serves_revert && self.is_recent(last.changed_at_ms)
    }

    /// The same holds just after the abort or the rollback of another operator.
    fn must_not_follow_take_back(&self, directory: &Directory, head: Version) -> Result<(), WriteError> {
        let Write { at, options, .. } = self.write;
        let Some(newest) = directory.release(at, head) else { return Ok(()) };
        let is_take_back = matches!(newest.provenance.origin, Some(Origin::Rollback | Origin::Abort));
        let is_unseen = options.expect_version.is_none() && newest.author != self.sender.author.name();
        if is_take_back && is_unseen && self.is_recent(newest.time_ms) && self.heeds_pins(directory) {
            return Err(
                Conflict::JustTakenBack { at: at.clone(), version: head, by: newest.author.clone() }.into()
            );
        }
        Ok(())
    }

    /// A rollback to a document that never left its stages would take it to all regions.
    fn must_be_tested(&self, directory: &Directory, target: &Release) -> Result<(), WriteError> {
        let Write { at, options, .. } = self.write;
        if directory.settled(at).is_some_and(|settled| settled.digest == target.digest) {
            return Ok(());
        }
        let has_target = |running: &Arc<Rollout>| running.digests.contains(&target.digest);
        if directory.running_rollout(at).is_some_and(has_target) {
            return Err(Conflict::UntestedVersion { at: at.clone(), version: target.version }.into());
        }
        // The log refuses the document of the last take-back, in its own words.
        let is_left_to_log = directory.reverted_with(at, target.digest).is_some();
        match directory.taken_back_by(at, target.version) {
            Some(abort) if !options.again && !is_left_to_log && self.heeds_pins(directory) => {
                let (by, reason) = (abort.author.clone(), abort.message.clone());
                Err(Conflict::TakenBack { at: at.clone(), version: target.version, by, reason }.into())
            }
            _ => Ok(()),
        }
    }

    fn heeds_pins(&self, directory: &Directory) -> bool {
        directory.pinning(&self.write.at).is_none_or(|pinning| pinning.mode != PinMode::Warn)
    }

    fn is_recent(&self, time_ms: u64) -> bool {
        self.handle().now_ms().abs_diff(time_ms) < REACTION_MS
    }
}
