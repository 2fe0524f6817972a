//! The steps of every write, in their order.
//!
//! The leader prepares a write on its own view, and the log decides. Two rules keep that safe:
//!
//! - The leader refuses a write, or calls it unchanged, only after it has looked up the request id behind a read barrier.
//!   Otherwise a retry would be refused for its own result, and a deposed leader would judge by an old view.
//! - The log calls a write stale if a pin or a rollout has come since that view. The leader then prepares it again.

use std::sync::Arc;
use std::time::Duration;

use meridian_flags::formats::{Finding, Severity, rule};
use meridian_model::command::Amendment;
use meridian_model::facts::{Facts, Origin};
use meridian_model::queue::QueuedChange;
use meridian_model::state::Directory;
use meridian_model::{Mutation, Outcome, Refusal, RequestId, Version};
use meridian_proto::formats::PINS_STATE_VERSION;
use meridian_replication::reads::catalog::View;
use meridian_replication::{Committed, Handle};
use meridian_serve::auth::Reason;
use tokio::time::Instant;
use uuid::Uuid;

use super::documents::Indexes;
use super::faults::Written;
use super::validation::Valid;
use super::{Answer, Author, Conflict, Effect, Mode, Sender, Shared, To, What, Write, WriteError, Writes};

/// Each stale attempt has lost to an emergency change or to another rollout, and those are rare.
pub(super) const MAX_ATTEMPTS: usize = 8;

/// The outcome of a request that changed nothing.
const SETTLED: Outcome = Outcome::Refused(Refusal::Abandoned);

/// A write on its way.
pub(super) struct Job<'a> {
    pub(super) shared: &'a Shared,
    pub(super) sender: &'a Sender,
    pub(super) write: &'a Write,
    /// The queued changes that the write releases, with their numbers.
    pub(super) queued: &'a [(u64, Arc<QueuedChange>)],
    pub(super) indexes: Indexes,
}

/// A write as the leader has prepared it on one view.
pub(super) struct Prepared {
    /// `None` if all regions have what the write asks for.
    pub(super) mutation: Option<Mutation>,
    /// `None` below state version 4.
    pub(super) facts: Option<Facts>,
    /// Complete for a dry run.
    pub(super) answer: Answer,
}

impl Writes {
    /// Makes a write at most once, and as a whole. The caller has checked the operator's role.
    pub(crate) async fn submit(&self, sender: &Sender, write: &Write) -> Result<Answer, WriteError> {
        self.check_overrides(sender, write)?;
        write.check()?;
        let job = Job::new(&self.0, sender, write);
        let mut answer = match write.options.mirror {
            Some(mirror) => Box::pin(super::mirror::submit(&self.0, sender, write, mirror)).await?,
            None => job.run().await.map_err(|error| super::running::explain(&self.0, &write.at, error))?,
        };
        if answer.written.is_some() {
            Box::pin(job.warn_of_faults(&mut answer)).await;
        }
        Ok(answer)
    }

    /// A plan may have any option, because it uses them to find out what a change needs.
    fn check_overrides(&self, sender: &Sender, Write { options, .. }: &Write) -> Result<(), WriteError> {
        let flag = options.overriding_flag().filter(|_| options.mode != Mode::Plan);
        let (Author::Operator(operator), Some(flag)) = (&sender.author, flag) else { return Ok(()) };
        operator.must_override(flag).map_err(|lack| {
            self.0.access.auth.denials().note(lack.reason(), sender.address, Some(operator));
            WriteError::NotAllowed(lack)
        })
    }
}

impl<'a> Job<'a> {
    pub(super) fn new(shared: &'a Shared, sender: &'a Sender, write: &'a Write) -> Self {
        Self { shared, sender, write, queued: &[], indexes: Indexes::default() }
    }

    pub(super) async fn run(&self) -> Result<Answer, WriteError> {
        // The rules of a format do not depend on the state, so a document passes them once.
        let valid = match &self.write.what {
            What::Document { format, content } => Some(self.validate(*format, content).await?),
            What::Objects { .. } | What::Rollback(_) | What::List(..) => None,
        };
        if self.write.options.mode != Mode::Commit {
            // Boxed, as are other rare paths, so that they do not enlarge the future of a publish.
            return Box::pin(self.dry_run(valid.as_ref())).await;
        }
        // A change of objects is made on the newest document, so two of them would conflict. Others stay concurrent.
        let _turn = match self.write.what {
            What::Objects { .. } => Some(Box::pin(self.take_turn()).await?),
            What::Document { .. } | What::Rollback(_) | What::List(..) => None,
        };
        for _ in 0..MAX_ATTEMPTS {
            match self.attempt(valid.as_ref()).await {
                Err(WriteError::Refused(Refusal::Stale)) => {}
                answer => return answer,
            }
        }
        Err(WriteError::Busy(Refusal::Stale.to_string()))
    }

    async fn attempt(&self, valid: Option<&Valid>) -> Result<Answer, WriteError> {
        // An ordinary publish passes on this node's view alone.
        if !self.depends_on_state() {
            match self.prepare(&self.view(), valid).await {
                Ok(prepared) if prepared.answer.effect != Effect::Unchanged => {
                    return self.commit(prepared).await;
                }
                Err(error) if !error.is_refusal() => return Err(error),
                Ok(_) | Err(_) => {}
            }
        }
        Box::pin(self.attempt_behind_barrier(valid)).await
    }

    async fn attempt_behind_barrier(&self, valid: Option<&Valid>) -> Result<Answer, WriteError> {
        if let Some(first) = self.first_answer(valid).await? {
            return Ok(first);
        }
        match self.prepare(&self.view(), valid).await {
            Ok(prepared) if prepared.mutation.is_some() => self.commit(prepared).await,
            Ok(unchanged) => self.settle(unchanged, valid).await,
            // An earlier attempt may have committed since the look-up, so that the request has met its own result.
            Err(error) if error.is_refusal() => self.first_answer(valid).await?.ok_or(error),
            Err(error) => Err(error),
        }
    }

    /// Derives the document, compares it with those that regions serve, and checks pins and policy.
    pub(super) async fn prepare(&self, view: &View, valid: Option<&Valid>) -> Result<Prepared, WriteError> {
        if self.write.options.keep_pins && view.directory.state_version() < PINS_STATE_VERSION {
            return Err(Conflict::PinsOff.into());
        }
        if self.write.options.source == Some(Origin::Apply) && view.directory.mirror(&self.write.at).is_some()
        {
            return Err(Conflict::Mirrored(self.write.at.clone()).into());
        }
        match (&self.write.what, valid) {
            (What::Document { .. }, Some(valid)) => self.prepare_publish(view, valid).await,
            (What::Document { .. }, None) => Err(WriteError::Interrupted),
            (What::Objects { changes, format }, _) => {
                Box::pin(self.prepare_objects(view, changes, *format)).await
            }
            (What::Rollback(to), _) => Box::pin(self.prepare_rollback(view, *to)).await,
            (What::List(name, change), _) => self.prepare_list(view, name, change),
        }
    }

    pub(super) async fn commit(
        &self,
        Prepared { mutation, facts, answer }: Prepared,
    ) -> Result<Answer, WriteError> {
        let mutation = mutation.ok_or(WriteError::Interrupted)?;
        let committed = self.propose(self.write.id, mutation, facts).await?;
        self.complete(answer, committed)
    }

    /// Ends a write that makes no release.
    async fn settle(&self, prepared: Prepared, valid: Option<&Valid>) -> Result<Answer, WriteError> {
        if let Some(facts) = prepared.facts.filter(|facts| self.changes_pins(facts)) {
            self.amend(facts).await?;
        }
        // Uses up the request id. Otherwise a delayed or repeated attempt could undo a later write.
        if self.propose(self.write.id, Mutation::Settle, None).await?.outcome != SETTLED {
            return self.first_answer(valid).await?.ok_or(Refusal::RequestIdReused.into());
        }
        Ok(prepared.answer)
    }

    async fn dry_run(&self, valid: Option<&Valid>) -> Result<Answer, WriteError> {
        let Write { at, options, .. } = self.write;
        // The client has seen a version that this node does not have yet.
        let head = self.view().directory.environment(at).map_or(0, |environment| environment.head);
        if options.based_on.is_some_and(|version| head < version) {
            self.handle().barrier(self.time_left()).await?;
        }
        let view = self.view();
        let is_new = options.allow_new_environment && view.directory.environment(at).is_none();
        if let Some(valid) = valid.filter(|_| is_new) {
            let warnings = valid.warnings.clone();
            return Ok(Answer {
                warnings,
                written: Written::whole(&valid.document),
                ..Answer::new(Effect::Released, 0)
            });
        }
        Ok(self.prepare(&view, valid).await?.answer)
    }

    /// Whether the mutation of a retry could differ from that of its first attempt. The log would then take the retry
    /// for another request, so the leader looks up the id first.
    fn depends_on_state(&self) -> bool {
        match self.write.what {
            What::Document { .. } => self.write.options.keep_pins,
            What::Rollback(To::Revert(..)) => false,
            What::Objects { .. } | What::Rollback(_) => true,
            // Here the look-up is for its barrier, because the log does not check the pins of lists again.
            What::List(..) => self.write.options.source.is_some(),
        }
    }

    /// The answer to a request that the log has decided. Afterwards the view has all earlier commits.
    async fn first_answer(&self, valid: Option<&Valid>) -> Result<Option<Answer>, WriteError> {
        self.check_leader()?;
        let (outcome, revision) = self.handle().outcome(self.write.id, self.time_left()).await?;
        // A request that changed nothing gets that answer for as long as it is true.
        let Some(outcome) = outcome.filter(|outcome| *outcome != SETTLED) else { return Ok(None) };
        let first = Committed { revision, outcome };
        let answer = match (&self.write.what, valid) {
            (What::Document { .. }, Some(valid)) => self.repeat_publish(valid, first).await,
            (What::Document { .. }, None) => Err(WriteError::Interrupted),
            (What::Objects { changes, format }, _) => self.repeat_objects(changes, *format, first).await,
            (What::Rollback(to), _) => self.repeat_rollback(*to, first).await,
            (What::List(name, change), _) => self.repeat_list(name, change).await,
        };
        answer.map(Some)
    }

    /// Adds what only the log knows to a prepared answer.
    pub(super) fn complete(
        &self,
        mut answer: Answer,
        Committed { revision, outcome }: Committed,
    ) -> Result<Answer, WriteError> {
        answer.revision = revision;
        match (outcome, answer.effect) {
            (Outcome::Refused(refusal), _) => return Err(refusal.into()),
            (Outcome::Done, Effect::Queued(_)) => {}
            (Outcome::IdListChanged { added, removed, ids, created }, Effect::ListChanged(_)) => {
                answer.effect = Effect::ListChanged(super::ListChanged { added, removed, ids, created });
            }
            (
                Outcome::Published { version, time_ms },
                Effect::Released | Effect::Unchanged | Effect::Aborted,
            ) => {
                self.complete_release(&mut answer, version, time_ms);
            }
            _ => return Err(Refusal::RequestIdReused.into()),
        }
        Ok(answer)
    }

    fn complete_release(&self, answer: &mut Answer, version: Version, time_ms: u64) {
        let (directory, at) = (&self.view().directory, &self.write.at);
        // The rollout that had this document may have ended before the commit.
        if answer.effect == Effect::Unchanged && version != answer.newest_version {
            answer.effect = Effect::Released;
        }
        // A switch during a rollout is shown by its lower version.
        let below = answer
            .release
            .as_ref()
            .map_or(0, |release| answer.newest_version.saturating_sub(release.version));
        answer.newest_version = version;
        // The stored release differs if another operator sent the request first. It is gone after a thousand newer ones.
        match directory.release(at, version - below) {
            Some(stored) => answer.release = Some(stored.clone()),
            None => {
                if let Some(release) = answer.release.as_mut().map(Arc::make_mut) {
                    release.version = version - below;
                    release.time_ms = time_ms;
                }
            }
        }
        if answer.effect != Effect::Unchanged {
            super::pins::warn_as_recorded(answer);
            answer.warnings.extend(self.gap_before(directory, version - below));
        }
        if let What::Document { .. } = self.write.what {
            answer.schedule = super::schedule::of_running(directory, at, version);
        }
    }

    /// Proposes facts without a release, under a request id of their own.
    pub(super) async fn amend(&self, facts: Facts) -> Result<(), WriteError> {
        let environment = self.write.at.clone();
        let amend = Mutation::Amend {
            environment,
            amendment: Amendment::Facts,
            reason: self.write.options.reason.clone(),
        };
        match self.propose(RequestId(Uuid::new_v4().into_bytes()), amend, Some(facts)).await?.outcome {
            Outcome::Refused(refusal) => Err(refusal.into()),
            Outcome::Done | Outcome::Published { .. } | Outcome::IdListChanged { .. } => Ok(()),
        }
    }

    pub(super) async fn propose(
        &self,
        id: RequestId,
        mutation: Mutation,
        facts: Option<Facts>,
    ) -> Result<Committed, WriteError> {
        let Sender { author, address, .. } = self.sender;
        // A large document may have waited long for its turn to be checked.
        if let Author::Operator(operator) = author
            && self.shared.access.auth.operator(operator.hash()).is_none()
        {
            self.shared.access.auth.denials().note(Reason::Revoked, *address, Some(operator));
            return Err(WriteError::Revoked);
        }
        let address = address.map(|address| address.ip().to_canonical().to_string()).unwrap_or_default();
        let proposed = self.handle().propose_with(
            id,
            author.name(),
            address,
            mutation,
            facts.map(Box::new),
            self.time_left(),
        );
        proposed.await.map_err(|error| WriteError::Propose { error, id: self.write.id })
    }

    /// The facts of a write that has met no pin yet. `None` if the cluster takes no facts.
    pub(super) fn facts(&self, directory: &Directory, origin: Origin) -> Option<Facts> {
        (directory.state_version() >= PINS_STATE_VERSION)
            .then(|| Facts::new(origin, self.sender.author.principal()))
    }

    /// A warning that explains the first version after a restore, a recovery or a purge.
    pub(super) fn gap_before(&self, directory: &Directory, version: Version) -> Option<Finding> {
        let floor = directory.environment(&self.write.at)?.version_floor;
        (version == floor).then(|| {
            let text = if floor == directory.version_floor() {
                format!(
                    "the cluster was restored or recovered, so versions continue at {floor}: clients that hold a lost \
                     version take this one when their region serves it"
                )
            } else {
                format!("versions continue at {floor}, because clients may hold those of a purged environment")
            };
            Finding::at_root(Severity::Warning, rule::HISTORY_GAP, text)
        })
    }

    async fn take_turn(&self) -> Result<impl Sized + use<>, WriteError> {
        self.check_leader()?;
        let at = &self.write.at;
        self.shared.turns.take(at, self.time_left()).await.ok_or_else(|| {
            WriteError::Busy(format!("too many changes of {at} wait: put several objects into one change"))
        })
    }

    /// Refuses on a follower, whose state may be too old to check a request against.
    pub(super) fn check_leader(&self) -> Result<(), WriteError> {
        self.handle().check_leader().map_err(|error| WriteError::Propose { error, id: self.write.id })
    }

    pub(super) fn handle(&self) -> &Handle {
        &self.shared.handle
    }

    pub(super) fn view(&self) -> Arc<View> {
        self.handle().catalog().view()
    }

    pub(super) fn time_left(&self) -> Duration {
        self.sender.deadline.saturating_duration_since(Instant::now())
    }
}
