//! Proposes a prepared write, and completes its receipt with what the log has decided.

use std::sync::Arc;

use meridian_flags::findings::{Finding, rule};
use meridian_model::command::Amendment;
use meridian_model::facts::Facts;
use meridian_model::state::Directory;
use meridian_model::{EnvironmentRef, Mutation, Outcome, Refusal, RequestId, Role, Version};
use meridian_replication::reads::catalog::View;
use meridian_replication::{Committed, Handle, ProposeError};
use meridian_serve::auth::{Auth, Reason};
use uuid::Uuid;

use super::{Author, Effect, Receipt, Sender, What, Write, WriteError};

/// The replicated log, as one write uses it.
pub(super) struct Log<'a> {
    pub(super) handle: &'a Handle,
    pub(super) auth: &'a Auth,
    pub(super) sender: &'a Sender,
    pub(super) write: &'a Write,
}

impl Log<'_> {
    /// Whether facts are worth a log entry without a release.
    pub(super) fn changes_pins(&self, facts: &Facts) -> bool {
        let view = self.view();
        let source = view.directory.pinning(&self.write.at).and_then(|pinning| pinning.source);
        facts.origin.is_source() && source != Some(facts.origin)
            || !facts.new_pins.is_empty()
            || !facts.ended_pins.is_empty()
            || !facts.leaving_pins.is_empty()
            || !view.directory.republished_stops(&self.write.at, facts).is_empty()
            || !facts.takes.is_empty()
            || !facts.drops.is_empty()
            || !facts.schemas.is_empty()
    }

    /// Adds what only the log knows to a prepared receipt.
    pub(super) fn complete(
        &self,
        mut receipt: Receipt,
        Committed { revision, outcome }: Committed,
    ) -> Result<Receipt, WriteError> {
        receipt.revision = revision;
        match (outcome, receipt.effect) {
            (Outcome::Refused(refusal), _) => return Err(refusal.into()),
            (Outcome::Done, Effect::Queued(_)) => {}
            (Outcome::IdListChanged { added, removed, ids, created }, Effect::ListChanged(_)) => {
                receipt.effect = Effect::ListChanged(super::ListChanged { added, removed, ids, created });
            }
            (
                Outcome::Published { version, time_ms },
                Effect::Released | Effect::Unchanged | Effect::Aborted,
            ) => {
                self.complete_release(&mut receipt, version, time_ms);
            }
            _ => return Err(Refusal::RequestIdReused.into()),
        }
        Ok(receipt)
    }

    fn complete_release(&self, receipt: &mut Receipt, version: Version, time_ms: u64) {
        let (directory, at) = (&self.view().directory, &self.write.at);
        // The rollout that had this document may have ended before the commit.
        if receipt.effect == Effect::Unchanged && version != receipt.newest_version {
            receipt.effect = Effect::Released;
        }
        // A switch during a rollout is shown by its lower version.
        let below = receipt
            .release
            .as_ref()
            .map_or(0, |release| receipt.newest_version.saturating_sub(release.version));
        receipt.newest_version = version;
        // The stored release differs if another operator sent the request first. It is gone after a thousand newer ones.
        match directory.release(at, version - below) {
            Some(stored) => receipt.release = Some(stored.clone()),
            None => {
                if let Some(release) = receipt.release.as_mut().map(Arc::make_mut) {
                    release.version = version - below;
                    release.time_ms = time_ms;
                }
            }
        }
        if receipt.effect != Effect::Unchanged {
            super::pins::warn_as_recorded(receipt);
            receipt.warnings.extend(gap_before(self.write, directory, version - below));
        }
        if let What::Document { .. } = self.write.what {
            receipt.schedule = super::schedule::of_running(directory, at, version);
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
        let Sender { author, addresses, .. } = self.sender;
        // A large document may have waited long for its turn to be checked.
        if let Author::Operator(operator) = author
            && self.auth.operator(operator.hash()).is_none()
        {
            self.auth.denials().note(Reason::Revoked, addresses.seen, Some(operator));
            return Err(WriteError::Revoked);
        }
        let proposed = self.handle.propose_with(
            id,
            author.name(),
            addresses.to_string(),
            mutation,
            facts.map(Box::new),
            self.sender.time_left(),
        );
        let may_read = |at: &EnvironmentRef| match author {
            Author::Operator(operator) => operator.token().may_in(Role::Reader, at),
            Author::Cluster(_) => true,
        };
        proposed
            .await
            .map_err(|error| WriteError::Propose { error: error.hiding_unless(may_read), id: self.write.id })
    }

    /// See [`check_working_leader`]. A leader that is cut off loses its lease about 1.5 s before it knows of the lost quorum.
    /// Its refusal then sends the client on to the next leader.
    pub(super) fn check_leader(&self) -> Result<(), WriteError> {
        check_working_leader(self.handle)
            .and_then(|()| self.handle.check_lease())
            .map_err(|error| WriteError::Propose { error, id: self.write.id })
    }

    pub(super) fn view(&self) -> Arc<View> {
        self.handle.catalog().view()
    }
}

/// A warning that explains the first version after a restore, a recovery or a purge.
pub(super) fn gap_before(write: &Write, directory: &Directory, version: Version) -> Option<Finding> {
    let environment = directory.environment(&write.at)?;
    let floor = environment.version_floor;
    (version == floor).then(|| {
            let text = if directory.was_restored(environment) {
                format!(
                    "the cluster was restored or recovered, so versions continue at {floor}: clients that hold a lost \
                     version take this one when their region serves it. \
                     A client whose key was lost gets nothing until `meridian key create {} --import -` brings the key back",
                    write.at
                )
            } else {
                format!("versions continue at {floor}, because clients may hold those of a purged environment")
            };
            Finding::warning(rule::HISTORY_GAP, text)
        })
}

/// Refuses on a follower, whose state may be too old to check a request against. Also refuses on a leader without a
/// quorum, because its read barrier would outlast the client's attempt, and leave the outcome unknown.
pub(crate) fn check_working_leader(handle: &Handle) -> Result<(), ProposeError> {
    handle.check_leader()?;
    handle.lost_quorum().map_or(Ok(()), |why| Err(ProposeError::Unavailable { why, leader: None }))
}
