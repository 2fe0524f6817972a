//! The steps of every write, in their order.
//!
//! The leader prepares a write on its own view, and the log decides. Two rules keep that safe:
//!
//! - The leader proposes without a read barrier, so a write takes one round trip. But it refuses a write, or calls it unchanged,
//!   only after it has looked up the request id behind a barrier. Otherwise a retry would be refused for its own result, and a
//!   deposed leader would judge by an old view.
//! - The log calls a write stale if a pin or a rollout has come since that view. The leader then prepares it again.

use std::sync::Arc;

use meridian_model::facts::{Facts, Origin};
use meridian_model::id_list::IdListName;
use meridian_model::queue::QueuedChange;
use meridian_model::{Format, Mutation, Outcome, Refusal};
use meridian_replication::Lookup;
use meridian_replication::reads::catalog::View;
use tokio::time::Instant;

use super::attempt::{Attempt, Prepared};
use super::changes::record_changes;
use super::documents::Documents;
use super::faults::{Written, warn_of_faults};
use super::flag_rollback::prepare_flag_rollback;
use super::line::Turn;
use super::lists::prepare_list;
use super::log::Log;
use super::objects::prepare_objects;
use super::publish::prepare_publish;
use super::queue::{entry_of, overtaken};
use super::reconciliation::prepare_reconciliation;
use super::request::Timing;
use super::rollback::prepare_rollback;
use super::route::{Stages, route};
use super::validation::{Valid, validate};
use super::{
    Author, Conflict, Effect, Kind, ListChange, LostDocument, Mode, NamedChange, Receipt, Route, Sender,
    Shared, To, What, WhenBusy, Write, WriteError, Writes, approvals, retry, schemas,
};

/// Each stale attempt has lost to an emergency change or to another rollout, and those are rare.
pub(super) const MAX_ATTEMPTS: usize = 8;

/// The outcome of a request that changed nothing.
const SETTLED: Outcome = Outcome::Refused(Refusal::Abandoned);

/// A write on its way, with the parts that its steps use.
pub(super) struct Job<'a> {
    shared: &'a Shared,
    sender: &'a Sender,
    write: &'a Write,
    queued: &'a [(u64, Arc<QueuedChange>)],
    pub(super) log: Log<'a>,
    pub(super) documents: Documents<'a>,
}

/// [`What`], after a document has passed the rules of its format.
pub(super) enum Validated<'a> {
    Document(Valid),
    Objects { changes: &'a [NamedChange], format: Option<Format> },
    Rollback(To),
    List(&'a IdListName, &'a ListChange),
    Reconciliation(Option<&'a LostDocument>),
    Schemas,
}

impl Writes {
    /// Makes a write at most once, and as a whole. The caller has checked the operator's role.
    pub(crate) async fn submit(&self, sender: &Sender, write: &Write) -> Result<Receipt, WriteError> {
        self.check_overrides(sender, write)?;
        write.check()?;
        let job = Job::new(&self.0, sender, write);
        let head = job.log.view().directory.head(&write.at);
        let mut receipt = match write.options.mirror {
            Some(mirror) => Box::pin(super::mirror::submit(&self.0, sender, write, mirror)).await?,
            None => job.run().await.map_err(|error| super::running::explain(&self.0, &write.at, error))?,
        };
        receipt.kind = Some(write.kind());
        retry::warn_if_outdated(&mut receipt, head);
        self.0.interventions.count(write, &receipt);
        super::mirror::warn_of_pause(&job.log.view().directory, &write.at, &mut receipt);
        if receipt.written.is_some() {
            Box::pin(warn_of_faults(&self.0.access, sender, write, &mut receipt)).await;
        }
        Ok(receipt)
    }

    /// A plan may have any option, because it uses them to find out what a change needs.
    fn check_overrides(&self, sender: &Sender, write: &Write) -> Result<(), WriteError> {
        if write.options.mode == Mode::Plan {
            return Ok(());
        }
        let Author::Operator(operator) = &sender.author else { return Ok(()) };
        let Some(flag) = write.options.overriding_flag(write.kind()) else { return Ok(()) };
        operator.must_override(flag).map_err(|lack| {
            self.0.access.auth.denials().note(lack.reason(), sender.addresses.seen, Some(operator));
            WriteError::NotAllowed(lack)
        })
    }
}

impl<'a> Job<'a> {
    pub(super) fn new(shared: &'a Shared, sender: &'a Sender, write: &'a Write) -> Self {
        let log = Log { handle: &shared.handle, auth: &shared.access.auth, sender, write };
        Self { shared, sender, write, queued: &[], log, documents: Documents::new(shared, sender, write) }
    }

    /// For a write that releases these queued changes.
    pub(super) fn releasing(self, queued: &'a [(u64, Arc<QueuedChange>)]) -> Self {
        Self { queued, ..self }
    }

    pub(super) fn on<'v>(&'v self, view: &'v View) -> Attempt<'v> {
        let Self { write, sender, queued, documents, .. } = self;
        let now_ms = self.log.handle.now_ms();
        Attempt {
            write,
            sender,
            queued,
            documents,
            directory: &view.directory,
            syncs: &self.shared.syncs,
            revision: view.revision,
            now_ms,
        }
    }

    pub(super) async fn run(&self) -> Result<Receipt, WriteError> {
        let what = &self.validate().await?;
        if self.write.options.mode != Mode::Commit {
            // Boxed, as are other rare paths, so that they do not enlarge the future of a publish.
            return Box::pin(self.dry_run(what)).await;
        }
        let (line, at, arrived) = (&self.shared.line, &self.write.at, Instant::now());
        if self.write.may_end_stop() {
            line.note_arrival(at, self.write.id);
        }
        // A change of objects is made on the newest document, so two of them would conflict. Others stay concurrent.
        let mut turn = match self.write.what {
            What::Objects { .. } | What::Reconciliation(_) | What::Schemas => {
                Some(Box::pin(self.take_turn()).await?)
            }
            What::Document { .. } | What::Rollback(_) | What::List(..) => None,
        };
        for _ in 0..MAX_ATTEMPTS {
            match self.attempt(what).await {
                Err(WriteError::Refused(Refusal::Stale)) => {}
                Ok(receipt) if !receipt.stops.is_empty() => {
                    line.note_stop(at, arrived, receipt.stops.iter().map(|pin| &pin.id));
                    return Ok(receipt);
                }
                receipt => return receipt,
            }
            // Otherwise a series of changes could overtake each attempt of an abort.
            if turn.is_none() && matches!(self.write.what, What::Rollback(_)) {
                turn = Box::pin(self.take_turn()).await.ok();
            }
        }
        Err(WriteError::Busy(Refusal::Stale.to_string()))
    }

    /// What the leader would propose on this view.
    pub(super) async fn check(&self, view: &View) -> Result<Prepared, WriteError> {
        self.prepare(view, &self.validate().await?).await
    }

    /// The rules of a format do not depend on the state, so a document passes them once.
    async fn validate(&self) -> Result<Validated<'a>, WriteError> {
        Ok(match &self.write.what {
            What::Document { format, content } => {
                Validated::Document(validate(&self.log, &self.documents, *format, content).await?)
            }
            What::Objects { changes, format } => Validated::Objects { changes, format: *format },
            What::Rollback(to) => Validated::Rollback(*to),
            What::List(name, change) => Validated::List(name, change),
            What::Reconciliation(source) => Validated::Reconciliation(source.as_ref()),
            What::Schemas => Validated::Schemas,
        })
    }

    async fn attempt(&self, what: &Validated<'_>) -> Result<Receipt, WriteError> {
        if self.depends_on_state() {
            self.log.check_leader()?;
            let lookup = self.log.handle.look_up_as_leader(self.write.id, self.sender.time_left()).await?;
            if let Some(first) = self.first_receipt(what, lookup).await? {
                return Ok(first);
            }
        }
        let view = self.log.view();
        match self.prepare(&view, what).await {
            Ok(prepared) if prepared.receipt.effect != Effect::Unchanged => {
                self.commit_once(prepared, what).await
            }
            Err(error) if !error.is_refusal() => Err(error),
            unproved => Box::pin(self.confirm(what, view.revision, unproved)).await,
        }
    }

    /// Answers with a refusal or "unchanged" only if that holds behind a barrier. `unproved` was prepared at `revision`.
    async fn confirm(
        &self,
        what: &Validated<'_>,
        revision: u64,
        unproved: Result<Prepared, WriteError>,
    ) -> Result<Receipt, WriteError> {
        if let Some(first) = self.first_receipt_behind_barrier(what).await? {
            return Ok(first);
        }
        let view = self.log.view();
        match if view.revision == revision { unproved } else { self.prepare(&view, what).await } {
            Ok(prepared) if prepared.mutation.is_some() => self.commit_once(prepared, what).await,
            Ok(unchanged) => self.settle(unchanged, what).await,
            // An earlier attempt may have committed since the look-up, so that the request has met its own result.
            Err(error) if error.is_refusal() && view.revision != revision => {
                self.first_receipt_behind_barrier(what).await?.ok_or(error)
            }
            Err(error) => Err(error),
        }
    }

    /// Lets the log recognise an earlier attempt that has committed since the look-up.
    async fn commit_once(&self, mut prepared: Prepared, what: &Validated<'_>) -> Result<Receipt, WriteError> {
        if let Some(facts) = &mut prepared.facts {
            facts.fingerprint = Some(retry::request_hash(self.write, what));
        }
        match self.commit(prepared).await {
            // A leader of 0.7.0 has remembered another hash, or the earlier attempt had another effect.
            Err(error @ WriteError::Refused(Refusal::RequestIdReused)) => {
                Box::pin(self.first_receipt_behind_barrier(what)).await?.ok_or(error)
            }
            receipt => receipt,
        }
    }

    /// Derives the document, compares it with those that regions serve, and checks pins and policy.
    async fn prepare(&self, view: &View, what: &Validated<'_>) -> Result<Prepared, WriteError> {
        if self.write.options.source == Some(Origin::Apply) && view.directory.mirror(&self.write.at).is_some()
        {
            return Err(Conflict::Mirrored(self.write.at.clone()).into());
        }
        let kind = self.write.kind();
        if view.directory.is_locked(&self.write.at) && !matches!(kind, Kind::List | Kind::Reconciliation) {
            return Err(Conflict::Locked(self.write.at.clone()).into());
        }
        let attempt = &self.on(view);
        attempt.pins().refuse_over_stop()?;
        let mut prepared = match what {
            Validated::Document(valid) => prepare_publish(attempt, valid).await,
            Validated::Objects { changes, .. } if kind == Kind::Rollback => {
                Box::pin(prepare_flag_rollback(attempt, changes)).await
            }
            Validated::Objects { changes, format } => {
                Box::pin(prepare_objects(attempt, changes, *format)).await
            }
            Validated::Rollback(to) => Box::pin(prepare_rollback(attempt, *to)).await,
            Validated::List(name, change) => prepare_list(attempt, name, change),
            Validated::Reconciliation(source) => Box::pin(prepare_reconciliation(attempt, *source)).await,
            Validated::Schemas => Ok(Prepared::nothing(&view.directory, &self.write.at)),
        }?;
        let ended =
            prepared.receipt.pins.iter().filter(|hit| hit.pin.stop.is_some() && hit.effect.ends_pin());
        if let Some(pin) =
            ended.map(|hit| &hit.pin).find(|pin| self.shared.line.is_overtaken(self.write.id, &pin.id))
        {
            return Err(Conflict::StoppedMeanwhile { at: self.write.at.clone(), id: pin.id.clone() }.into());
        }
        let options = &self.write.options;
        if !options.schemas.is_empty() {
            Box::pin(schemas::change(attempt, &mut prepared)).await?;
        }
        if view.directory.schemas(&self.write.at).next().is_some() {
            Box::pin(schemas::remove_inherited(attempt, &mut prepared)).await?;
        }
        prepared.receipt.route = Some(route(kind, options, Stages::of(&view.directory, &self.write.at)));
        match (approvals::clear(attempt, &mut prepared).await, what) {
            (
                Err(WriteError::Conflict(Conflict::NeedsApproval { .. })),
                Validated::Objects { changes, format },
            ) if options.when_busy == WhenBusy::Queue => {
                let mut request = self.write.clone();
                request.options.timing = Some(Timing::default());
                prepared =
                    Box::pin(prepare_objects(&Attempt { write: &request, ..*attempt }, changes, *format))
                        .await?;
                prepared.receipt.route = Some(Route::Queued);
            }
            (cleared, _) => cleared?,
        }
        if view.directory.queue(&self.write.at).next().is_some() {
            Box::pin(overtaken::drop_with(attempt, &mut prepared)).await?;
        }
        Ok(prepared)
    }

    /// Proposes a prepared write. Every release passes here.
    pub(super) async fn commit(&self, mut prepared: Prepared) -> Result<Receipt, WriteError> {
        record_changes(&self.log, &self.documents, &mut prepared).await;
        let Prepared { mutation, mut facts, receipt } = prepared;
        let mutation = mutation.ok_or(WriteError::Interrupted)?;
        // The log checks the bound of the queue before it takes facts, so the drops go ahead.
        // The turn keeps their places free.
        if let (Effect::Queued(_), Some(facts)) = (receipt.effect, &mut facts)
            && !facts.drops.is_empty()
        {
            let drops = std::mem::take(&mut facts.drops);
            Box::pin(self.log.amend(Facts { drops, ..Facts::new(facts.origin, facts.principal.clone()) }))
                .await?;
        }
        let committed = self.log.propose(self.write.id, mutation, facts).await?;
        let mut receipt = self.log.complete(receipt, committed)?;
        if receipt.entry.is_some() {
            receipt.entry = entry_of(self.write, &self.log.view().directory);
        }
        Ok(receipt)
    }

    /// Ends a write that makes no release.
    async fn settle(&self, prepared: Prepared, what: &Validated<'_>) -> Result<Receipt, WriteError> {
        if let Some(facts) = prepared.facts.filter(|facts| self.log.changes_pins(facts)) {
            self.log.amend(facts).await?;
        }
        // Uses up the request id. Otherwise a delayed or repeated attempt could undo a later write.
        if self.log.propose(self.write.id, Mutation::Settle, None).await?.outcome != SETTLED {
            return self.first_receipt_behind_barrier(what).await?.ok_or(Refusal::RequestIdReused.into());
        }
        Ok(prepared.receipt)
    }

    async fn dry_run(&self, what: &Validated<'_>) -> Result<Receipt, WriteError> {
        let Write { at, options, .. } = self.write;
        // The client has seen a version that this node does not have yet.
        let head = self.log.view().directory.head(at);
        if options.based_on.is_some_and(|version| head < version) {
            self.log.handle.barrier(self.sender.time_left()).await?;
        }
        let view = self.log.view();
        let is_new = options.allow_new_environment && view.directory.environment(at).is_none();
        if let Validated::Document(valid) = what
            && is_new
        {
            let warnings = valid.warnings.clone();
            return Ok(Receipt {
                warnings,
                written: Written::whole(&valid.document),
                ..Receipt::new(Effect::Released, 0)
            });
        }
        Ok(self.prepare(&view, what).await?.receipt)
    }

    /// Whether the write is made from the state. It then needs a view with all acknowledged changes, and its retry would
    /// describe another change than its first attempt.
    fn depends_on_state(&self) -> bool {
        match self.write.what {
            What::Document { .. } => self.write.options.keep_pins,
            What::Rollback(To::Revert(..)) => false,
            What::Objects { .. } | What::Rollback(_) | What::Reconciliation(_) | What::Schemas => true,
            // The log does not check the pins of lists again.
            What::List(_, ref change) => self.write.options.source.is_some() || change.is_file(),
        }
    }

    /// Afterwards the view has all earlier commits.
    async fn first_receipt_behind_barrier(
        &self,
        what: &Validated<'_>,
    ) -> Result<Option<Receipt>, WriteError> {
        self.log.check_leader()?;
        let lookup = self.log.handle.look_up_behind_barrier(self.write.id, self.sender.time_left()).await?;
        self.first_receipt(what, lookup).await
    }

    /// The receipt of a request that the log has decided.
    async fn first_receipt(
        &self,
        what: &Validated<'_>,
        lookup: Lookup,
    ) -> Result<Option<Receipt>, WriteError> {
        // A request that changed nothing gets that receipt for as long as it is true.
        let Some(first) = lookup.first.filter(|first| first.outcome != SETTLED) else { return Ok(None) };
        let view = self.log.view();
        Box::pin(retry::first_receipt(&self.log, &self.on(&view), what, first, lookup.revision))
            .await
            .map(Some)
    }

    async fn take_turn(&self) -> Result<Turn, WriteError> {
        self.log.check_leader()?;
        let (line, at, deadline) = (&self.shared.line, &self.write.at, self.sender.deadline);
        if self.write.kind() == Kind::Stop {
            let busy =
                || WriteError::Busy(format!("too many stops of {at} wait: name several flags in one stop"));
            return line.wait_as_stop(at, deadline).await.ok_or_else(busy);
        }
        line.wait_as_edit(at, deadline).await.ok_or_else(|| {
            WriteError::Busy(format!("too many changes of {at} wait: put several objects into one change"))
        })
    }
}
