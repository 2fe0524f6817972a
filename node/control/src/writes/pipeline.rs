//! Makes attempts at a write until the log has decided it.
//!
//! The leader prepares a write on its own view, and the log decides. Two rules keep that safe:
//!
//! - The leader proposes without a read barrier, so a write takes one round trip. But it refuses a write, or calls it unchanged,
//!   only after it has looked up the request id behind a barrier. Otherwise a retry would be refused for its own result, and a
//!   deposed leader would judge by an old view.
//! - The log calls a write stale if a pin or a rollout has come since that view. The leader then prepares it again.

use std::sync::Arc;

use meridian_model::facts::Facts;
use meridian_model::queue::QueuedChange;
use meridian_model::{Mutation, Outcome, Refusal};
use meridian_replication::Lookup;
use meridian_replication::reads::catalog::View;
use tokio::time::Instant;

use super::changes::record_changes;
use super::documents::Documents;
use super::line::Turn;
use super::log::Log;
use super::prepare::prepare;
use super::proposal::{Attempt, Proposal};
use super::queue::entry_of;
use super::receipt::Written;
use super::validation::{Validated, validate};
use super::{Conflict, Effect, Kind, Mode, Receipt, Sender, Shared, To, What, Write, WriteError, retry};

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
            adoption: &self.shared.access.adoption,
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
    pub(super) async fn check(&self, view: &View) -> Result<Proposal, WriteError> {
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
            Ok(proposal) if proposal.receipt.effect != Effect::Unchanged => {
                self.commit_once(proposal, what).await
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
        unproved: Result<Proposal, WriteError>,
    ) -> Result<Receipt, WriteError> {
        if let Some(first) = self.first_receipt_behind_barrier(what).await? {
            return Ok(first);
        }
        let view = self.log.view();
        match if view.revision == revision { unproved } else { self.prepare(&view, what).await } {
            Ok(proposal) if proposal.mutation.is_some() => self.commit_once(proposal, what).await,
            Ok(unchanged) => self.settle(unchanged, what).await,
            // An earlier attempt may have committed since the look-up, so that the request has met its own result.
            Err(error) if error.is_refusal() && view.revision != revision => {
                self.first_receipt_behind_barrier(what).await?.ok_or(error)
            }
            Err(error) => Err(error),
        }
    }

    /// Lets the log recognise an earlier attempt that has committed since the look-up.
    async fn commit_once(&self, mut proposal: Proposal, what: &Validated<'_>) -> Result<Receipt, WriteError> {
        if let Some(facts) = &mut proposal.facts {
            facts.fingerprint = Some(retry::request_hash(self.write, what));
        }
        match self.commit(proposal).await {
            // A leader of 0.7.0 has remembered another hash, or the earlier attempt had another effect.
            Err(error @ WriteError::Refused(Refusal::RequestIdReused)) => {
                Box::pin(self.first_receipt_behind_barrier(what)).await?.ok_or(error)
            }
            receipt => receipt,
        }
    }

    async fn prepare(&self, view: &View, what: &Validated<'_>) -> Result<Proposal, WriteError> {
        let proposal = prepare(&self.on(view), what).await?;
        let ended =
            proposal.receipt.pins.iter().filter(|hit| hit.pin.stop.is_some() && hit.effect.ends_pin());
        match ended.map(|hit| &hit.pin.id).find(|id| self.shared.line.is_overtaken(self.write.id, id)) {
            Some(id) => Err(Conflict::StoppedMeanwhile { at: self.write.at.clone(), id: id.clone() }.into()),
            None => Ok(proposal),
        }
    }

    /// Proposes a prepared write. Every release passes here.
    pub(super) async fn commit(&self, mut proposal: Proposal) -> Result<Receipt, WriteError> {
        record_changes(&self.log, &self.documents, &mut proposal).await;
        let Proposal { mutation, mut facts, receipt, .. } = proposal;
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
    async fn settle(&self, proposal: Proposal, what: &Validated<'_>) -> Result<Receipt, WriteError> {
        if let Some(facts) = proposal.facts.filter(|facts| self.log.changes_pins(facts)) {
            self.log.amend(facts).await?;
        }
        // Uses up the request id. Otherwise a delayed or repeated attempt could undo a later write.
        if self.log.propose(self.write.id, Mutation::Settle, None).await?.outcome != SETTLED {
            return self.first_receipt_behind_barrier(what).await?.ok_or(Refusal::RequestIdReused.into());
        }
        Ok(proposal.receipt)
    }

    async fn dry_run(&self, what: &Validated<'_>) -> Result<Receipt, WriteError> {
        let Write { at, options, .. } = self.write;
        // The client has seen a version that this node does not have yet.
        let head = self.log.view().directory.head(at);
        if options.newest_read().is_some_and(|version| head < version) {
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
