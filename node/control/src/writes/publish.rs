//! Prepares the publish of a whole document.

use std::sync::Arc;

use meridian_flags::formats::{Finding, Severity, rule};
use meridian_flags::objects::{Id, changed_ids, with_change};
use meridian_model::facts::Origin;
use meridian_model::pin::Cause;
use meridian_model::rollout::{self, Overrides};
use meridian_model::state::{Directory, PublishPlan};
use meridian_model::{Document, Mutation, Refusal, Release, Role, Shown, Version, wire};
use meridian_replication::Committed;
use meridian_replication::reads::catalog::View;

use super::checks::{Candidate, refuse_unaccepted};
use super::error::and_more;
use super::faults::Written;
use super::pins::Verdict;
use super::pipeline::{Job, Prepared};
use super::validation::{Valid, run};
use super::{Answer, Author, Effect, GitRevert, Mode, Pace, Write, WriteError, schedule};

impl Job<'_> {
    pub(super) async fn prepare_publish(&self, view: &View, valid: &Valid) -> Result<Prepared, WriteError> {
        let Write { at, options, .. } = self.write;
        let directory = &view.directory;
        let is_dry_run = options.mode != Mode::Commit;
        self.check_named_policy(directory)?;

        // What the log would do. A refusal of the log is left to the log, which audits it.
        let mut overrides = options.overrides();
        let is_repeat =
            |document| self.plan(directory, document, &options.overrides()).is_ok_and(|plan| plan.is_repeat);

        // Pins. Stops give another document, and so does `keep_pins`.
        let origin = options.source.unwrap_or(Origin::Publish);
        let mut verdict = Verdict::new(self.facts(directory, origin), directory, at);
        if !is_repeat(&valid.document) {
            let is_by_hand = options.source.is_none()
                && directory.pinning(at).is_some_and(|pinning| pinning.source.is_some())
                && (options.pace == Pace::Now
                    // A mirror would undo any publish at its next look.
                    || directory.mirror(at).is_some()
                    || overrides.replace && directory.running_rollout(at).is_some());
            self.meet_pins(directory, &valid.document, is_by_hand.then_some(Cause::ByHand), &mut verdict)
                .await?;
        }
        if let Some(kept) = &verdict.kept {
            self.bounds(directory).check_rollback(kept)?;
        }
        let document = verdict.kept.as_ref().unwrap_or(&valid.document).clone();
        let has_stops = verdict.kept_stops().next().is_some();
        let compared = if has_stops { &document } else { &valid.document };
        let is_repeat = is_repeat(compared);
        if is_repeat {
            verdict.leave_pins();
        }
        let git_revert = self.git_revert(directory, compared).await?;
        overrides.replace |= git_revert.is_some();
        overrides.again |= verdict.lifts_take_back();
        // Pins decide for a mirror, because a take-back pauses it if an object gets none.
        overrides.again |= origin == Origin::Mirror && directory.reverted_with(at, document.digest).is_some();
        let plan = self.plan(directory, &document, &overrides);
        if let Err(pinned) = self.refuse_pinned(&verdict) {
            // A pin tells more about a take-back than the log does.
            let is_told = |refusal: &WriteError| {
                matches!(refusal, WriteError::Refused(Refusal::RevertedBefore { .. }))
                    && verdict.is_stopped_by_take_back()
            };
            return Err(plan.err().filter(|refusal| !is_told(refusal)).unwrap_or(pinned));
        }

        // The checks of the policy. The running rollout's document has passed them when that began.
        let candidate = Candidate::Published { document: &document, content: valid.content };
        let served = self.served_already(directory, &document);
        let mut warnings = Vec::new();
        if served.is_none() && !is_repeat {
            warnings = self.check_change(directory, candidate).await?;
            // A running rollout takes precedence, because `--accept` would not help.
            if let Err(unaccepted) = refuse_unaccepted(at, &warnings) {
                return Err(plan.err().unwrap_or(unaccepted));
            }
            warnings.extend(self.untested_changes(directory, &document).await);
        }
        let plan = match plan {
            Err(refusal) if is_dry_run => return Err(refusal),
            plan => plan.ok(),
        };
        let begins = plan.as_ref().and_then(|plan| plan.policy.as_ref()).filter(|_| served.is_none());
        if begins.is_some() {
            self.let_queue_go_first(directory)?;
        }

        // The answer.
        let version =
            served.map(|served| served.version).or(plan.as_ref().map(|plan| plan.version)).unwrap_or(0);
        let effect = if served.is_some() || is_repeat { Effect::Unchanged } else { Effect::Released };
        let mut answer = Answer::new(effect, version);
        answer.release = match served {
            Some(served) if !is_dry_run => Some(served.clone()),
            _ => Some(self.draft_release(&document, version, options.message.clone())),
        };
        answer.revision = if is_dry_run { 0 } else { view.revision };
        answer.has_no_policy = options.pace == Pace::Policy && schedule::has_no_policy(directory, at);
        answer.git_revert = git_revert;
        answer.written = Written::whole(&document);
        let settled = verdict.settled.take();
        let mut facts = self.record(directory, verdict, &mut answer);
        if let Some(facts) = facts.as_mut().filter(|_| has_stops) {
            // A retry may meet other stops.
            let as_sent = self.publish_mutation(directory, valid.document.clone(), None, overrides.clone());
            facts.fingerprint = Some(wire::fingerprint(&as_sent));
        }
        answer.warnings.extend(warnings);
        answer.warnings.extend(valid.warnings.iter().cloned());
        if is_dry_run {
            answer
                .warnings
                .extend(self.gap_before(directory, version).filter(|_| effect == Effect::Released));
            answer.schedule = match begins {
                Some((_, policy)) => Some(schedule::planned(policy, version)),
                None => schedule::of_running(directory, at, version),
            };
        }
        let mutation =
            served.is_none().then(|| self.publish_mutation(directory, document, settled, overrides));
        Ok(Prepared { mutation, facts, answer })
    }

    /// Answers a retry. The log compares it with the first attempt, unless it depends on `keep_pins`.
    pub(super) async fn repeat_publish(
        &self,
        valid: &Valid,
        mut first: Committed,
    ) -> Result<Answer, WriteError> {
        let Write { at, options, id, .. } = self.write;
        let directory = &self.view().directory;
        if !options.keep_pins {
            let mutation =
                self.publish_mutation(directory, valid.document.clone(), None, options.overrides());
            first = self.propose(*id, mutation, None).await?;
        }
        let mut answer = Answer::new(Effect::Released, 0);
        answer.release = Some(self.draft_release(&valid.document, 0, options.message.clone()));
        answer.warnings.clone_from(&valid.warnings);
        answer.written = Written::whole(&valid.document);
        answer.has_no_policy = options.pace == Pace::Policy && schedule::has_no_policy(directory, at);
        self.complete(answer, first)
    }

    /// The release that a write would make.
    pub(super) fn draft_release(
        &self,
        document: &Document,
        version: Version,
        message: String,
    ) -> Arc<Release> {
        Arc::new(Release {
            version,
            digest: document.digest,
            format: document.format,
            size_bytes: document.size_bytes,
            author: self.sender.author.name(),
            message,
            time_ms: 0,
            rollback_of: None,
            follows: None,
            provenance: Default::default(),
        })
    }

    /// The release with which all regions serve this document already. A version conflict takes precedence.
    pub(super) fn served_already<'d>(
        &self,
        directory: &'d Directory,
        document: &Document,
    ) -> Option<&'d Arc<Release>> {
        let environment = directory.environment(&self.write.at)?;
        let is_settled = self.write.options.expect_version.is_none_or(|expected| expected == environment.head)
            && environment.served.is_everywhere(environment.head)
            && environment.staged.is_none()
            // After a restore, clients may hold lost versions, which only a new version replaces.
            && !environment.is_cut();
        let newest = directory.release(&self.write.at, environment.head)?;
        (is_settled && (newest.digest, newest.format) == (document.digest, document.format)).then_some(newest)
    }

    fn publish_mutation(
        &self,
        directory: &Directory,
        document: Document,
        settled: Option<Document>,
        overrides: Overrides,
    ) -> Mutation {
        let Write { at, options, .. } = self.write;
        Mutation::Publish {
            environment: at.clone(),
            document,
            expect_version: options.expect_version,
            message: options.message.clone(),
            // Lets the log refuse the second of two concurrent publishes. Nodes that know only state version 1 ignore the
            // field, and would diverge.
            keep_format: !options.accepted.has_format() && directory.state_version() >= 2,
            pace: self.pace(),
            overrides,
            settled,
        }
    }

    fn plan(
        &self,
        directory: &Directory,
        document: &Document,
        overrides: &Overrides,
    ) -> Result<PublishPlan, WriteError> {
        let Write { at, options, .. } = self.write;
        directory.find_environment(at)?;
        Ok(directory.plan_publish(
            at,
            document.digest,
            document.format,
            options.expect_version,
            &self.pace(),
            overrides,
        )?)
    }

    pub(super) fn pace(&self) -> rollout::Pace {
        match &self.write.options.pace {
            Pace::Policy => rollout::Pace::Policy,
            Pace::Named(name) => rollout::Pace::Named(name.clone()),
            Pace::Now => rollout::Pace::Now,
        }
    }

    /// An admin chooses the policy of an environment, so a publisher needs a reason to escape it.
    fn check_named_policy(&self, directory: &Directory) -> Result<(), WriteError> {
        let Write { at, options, .. } = self.write;
        let (Pace::Named(named), Author::Operator(operator)) = (&options.pace, &self.sender.author) else {
            return Ok(());
        };
        let is_free = options.mode != Mode::Commit
            || !options.reason.is_empty()
            || operator.token().may_in(Role::Admin, at);
        match directory.policy(named).zip(directory.policy_of(at)) {
            Some((policy, (own, own_policy))) if !is_free && policy.asks_less_than(own_policy) => {
                Err(WriteError::LaxPolicy { at: at.clone(), named: named.clone(), own: own.clone() })
            }
            _ => Ok(()),
        }
    }

    /// In a dry run, finds that a source has taken back the change that it is rolling out.
    async fn git_revert(
        &self,
        directory: &Directory,
        document: &Document,
    ) -> Result<Option<GitRevert>, WriteError> {
        let Write { at, options, .. } = self.write;
        let Some(source) = options.source.filter(|_| options.mode != Mode::Commit) else { return Ok(None) };
        let Some(running) = directory.running_rollout(at) else { return Ok(None) };
        let origin = directory.release(at, running.version).and_then(|release| release.provenance.origin);
        if origin != Some(source) || running.digests.contains(&document.digest) {
            return Ok(None);
        }
        let abort_suffices = directory.settled(at).is_some_and(|settled| settled.digest == document.digest);
        let is_revert = abort_suffices
            || Box::pin(self.rollout_changes_in(directory, document))
                .await?
                .is_some_and(|ids| ids.is_empty());
        Ok(is_revert.then_some(GitRevert { rollout: running.version, abort_suffices }))
    }

    /// Warns if a document for all regions was read where the running rollout has arrived.
    async fn untested_changes(&self, directory: &Directory, document: &Document) -> Option<Finding> {
        const SHOWN: usize = 3;
        let running =
            directory.running_rollout(&self.write.at).filter(|_| self.write.options.pace == Pace::Now)?;
        // An emergency change does not fail for a warning.
        let ids = Box::pin(self.rollout_changes_in(directory, document)).await.ok()??;
        let shown = Vec::from_iter(ids.iter().take(SHOWN).map(|id| Shown(id).to_string())).join(", ")
            + &and_more(ids.len().saturating_sub(SHOWN));
        let text = format!(
            "all regions get the changes of {shown} from the rollout of version {}, which has not finished: \
             `meridian rollback --to {}` takes them back",
            running.version, running.from
        );
        (!ids.is_empty()).then(|| Finding::at_root(Severity::Warning, rule::ROLLOUT_UNTESTED, text))
    }

    /// The objects in which a document has changes of the running rollout. `None` if that cannot be told.
    async fn rollout_changes_in(
        &self,
        directory: &Directory,
        document: &Document,
    ) -> Result<Option<Vec<Id>>, WriteError> {
        let served = self.served_indexes(directory).await?;
        let (Ok([settled, newest]), Ok(own)) = (<[_; 2]>::try_from(served), self.index(document).await?)
        else {
            return Ok(None);
        };
        run(self.turn().await?, move || {
            let changed = changed_ids(&settled, &newest);
            Ok((!changed.is_empty()).then(|| with_change(&own, &settled, &newest, &changed)))
        })
        .await
    }
}
