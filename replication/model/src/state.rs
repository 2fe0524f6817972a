//! The whole replicated state, and the only way to change it.

use std::sync::Arc;

use foldhash::HashMap;

use crate::audit::Record;
use crate::command::{Command, Mutation};
use crate::credential::{Operator, SdkKey};
use crate::document::Document;
use crate::facts::Facts;
use crate::ids::{Digest, EnvironmentRef, RequestId, Version};
use crate::outcome::{Outcome, Refusal};
use crate::project::{Environment, Release};
use crate::row::RowKey;
use crate::wire;

mod audit;
mod credentials;
mod deleted;
mod deletion;
mod directory;
mod edge_subset;
mod excerpt;
mod expiry;
mod facts;
mod fleet;
mod history;
mod id_lists;
mod issuers;
mod keys;
mod large_rows;
mod mirrors;
mod pins;
mod plans;
mod policies;
mod projects;
mod publish;
mod published;
mod queue;
mod quota;
mod releases;
mod repeats;
mod requests;
mod retention;
mod rollout;
mod schemas;
mod tally;
mod usage;

use credentials::{Successor, expires_at};
pub use deleted::Deleted;
pub use directory::Directory;
pub use excerpt::Excerpt;
pub(crate) use expiry::Expiring;
use fleet::By;
pub use publish::PublishPlan;
use publish::Terms;
pub(crate) use repeats::Repeats;
pub use requests::Remembered;
pub(crate) use requests::Requests;
pub(crate) use retention::Retention;
pub use schemas::Schema;
pub use tally::Tally;

/// The replicated state, without the bytes of documents.
///
/// Equal command sequences give equal states on every node and in every version that knows those commands.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct State {
    pub(crate) directory: Directory,
    pub(crate) requests: Requests,
    pub(crate) repeats: repeats::Counted,
    /// Derived from the audit records, not stored.
    pub(crate) retention: Retention,
    /// The number of kept releases per document. Derived, not stored.
    pub(crate) document_uses: HashMap<Digest, u32>,
    /// Derived from keys and operators, not stored.
    pub(crate) expiring: Expiring,
    /// Derived from the files of ID lists, not stored.
    pub(crate) listed_ids: id_lists::ListedIds,
    pub(crate) tally: Tally,
}

#[derive(Debug, PartialEq, Eq)]
pub struct Applied {
    pub outcome: Outcome,
    pub changes: Changes,
}

/// The effects of one command.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Changes {
    /// Stored rows to write, or to remove where the value is `None`.
    pub rows: Vec<(Vec<u8>, Option<Vec<u8>>)>,
    /// Documents that are used for the first time.
    pub new_documents: Vec<Document>,
    /// Documents that no kept release uses any more.
    pub dropped_documents: Vec<Digest>,
    /// Environments whose streams must check their release and credential again.
    pub touched: Vec<EnvironmentRef>,
    /// Audit records that follow the command's own. Empty when `apply` returns.
    consequences: Vec<Record>,
}

impl State {
    /// The part that readers see. A clone is a cheap immutable view.
    pub fn directory(&self) -> &Directory {
        &self.directory
    }

    /// Equal states have equal tallies (invariant I3).
    pub fn tally(&self) -> Tally {
        self.tally
    }

    /// A recent request with its first outcome.
    pub fn request(&self, id: RequestId) -> Option<&Remembered> {
        self.requests.find(id)
    }

    /// Decides one command. A refused command changes only the remembered requests and the audit.
    pub fn apply(&mut self, command: Command) -> Applied {
        let mut changes = Changes::default();
        let Some(id) = command.request_id else {
            let outcome = self.decide_and_audit(self.draft_record(&command), command, &mut changes);
            return Applied { outcome, changes };
        };
        let as_sent = command.facts.as_ref().and_then(|facts| facts.fingerprint);
        let fingerprint = as_sent.unwrap_or_else(|| wire::fingerprint(&command.mutation));
        if let Some(first) = self.requests.find(id) {
            let settles = matches!(command.mutation, Mutation::Settle);
            let given_up = first.outcome == Outcome::Refused(Refusal::Abandoned);
            if first.fingerprint == fingerprint || settles || given_up {
                return Applied { outcome: first.outcome.clone(), changes };
            }
            let outcome = Outcome::Refused(Refusal::RequestIdReused);
            if let Some(record) = self.draft_record(&command) {
                self.record(record, &outcome, &mut changes);
            }
            return Applied { outcome, changes };
        }
        if self.is_stale(&command) {
            return Applied { outcome: Outcome::Refused(Refusal::Stale), changes };
        }
        let record = self.draft_record(&command);
        let project = record.as_ref().and_then(Record::share);
        let outcome = self.decide_and_audit(record, command, &mut changes);
        self.remember(Remembered { id, fingerprint, outcome: outcome.clone(), project }, &mut changes);
        Applied { outcome, changes }
    }

    fn decide_and_audit(
        &mut self,
        record: Option<Record>,
        command: Command,
        changes: &mut Changes,
    ) -> Outcome {
        let outcome = self.decide(command, changes).unwrap_or_else(Outcome::Refused);
        if let Some(record) = record {
            self.record_with_consequences(record, &outcome, changes);
        }
        outcome
    }

    fn decide(&mut self, command: Command, changes: &mut Changes) -> Result<Outcome, Refusal> {
        let Command { actor, time_ms, mutation, facts, .. } = command;
        let written = mutation.written_environment().cloned();
        let running = written.as_ref().and_then(|at| self.directory.running_rollout(at)).map(|it| it.version);
        let outcome = self.mutate(mutation, By { actor, time_ms }, facts.as_deref(), changes)?;
        let Some(at) = written else { return Ok(outcome) };
        if let Some(version) = running {
            self.follow_rollout(&at, version, changes);
        }
        if let Some(facts) = facts {
            self.take_facts(&at, *facts, &outcome, time_ms, changes);
        }
        Ok(outcome)
    }

    fn mutate(
        &mut self,
        mutation: Mutation,
        by: By,
        facts: Option<&Facts>,
        changes: &mut Changes,
    ) -> Result<Outcome, Refusal> {
        let time_ms = by.time_ms;
        match mutation {
            Mutation::Tick => {
                self.tick(time_ms, changes);
                Ok(Outcome::Done)
            }
            Mutation::RaiseStateVersion { version } => {
                if version > self.directory.state_version() {
                    self.edit_row(RowKey::StateVersion, changes, |directory| {
                        directory.state_version = Some(version)
                    });
                    self.note(by, format!("state version: raised to {version}"), changes);
                }
                Ok(Outcome::Done)
            }
            Mutation::CreateProject { project } => self.create_project(project, time_ms, changes),
            Mutation::CreateEnvironment { environment } => {
                self.create_environment(environment, time_ms, changes)
            }
            Mutation::Delete { owner, expect_version, reason, .. } => {
                self.delete(&owner, expect_version, reason, by, changes)
            }
            Mutation::Undelete { owner } => self.undelete(&owner, time_ms, changes),
            Mutation::Purge { owner } => self.purge(&owner, time_ms, changes),
            Mutation::CreateKey {
                environment,
                hash,
                prefix,
                label,
                valid_for_ms,
                targets,
                kind,
                no_history,
                on_server,
            } => {
                let expires_at_ms = expires_at(time_ms, valid_for_ms);
                let key = SdkKey {
                    hash,
                    environment,
                    prefix,
                    label,
                    created_at_ms: time_ms,
                    expires_at_ms,
                    targets,
                    kind,
                    no_history,
                    on_server,
                    replaces: None,
                    earlier: Vec::new(),
                };
                self.create_key(key, changes)
            }
            Mutation::RotateKey { id, hash, prefix, overlap_ms, valid_for_ms } => {
                self.rotate_key(id, Successor { hash, prefix, overlap_ms, valid_for_ms, time_ms }, changes)
            }
            Mutation::RevokeKey { id } => self.revoke_key(id, changes),
            Mutation::CreateOperator {
                hash,
                prefix,
                name,
                role,
                projects,
                narrowing,
                valid_for_ms,
                ends_by_ms,
                is_extendable,
            } => {
                let expires_at_ms = expires_at(time_ms, valid_for_ms).into_iter().chain(ends_by_ms).min();
                let created_at_ms = time_ms;
                let operator = Operator {
                    hash,
                    name,
                    prefix,
                    role,
                    projects,
                    narrowing,
                    created_at_ms,
                    expires_at_ms,
                    first_token: None,
                    keeps_end: ends_by_ms.is_some(),
                    is_extendable,
                    signed_in: None,
                };
                self.create_operator(operator, changes)
            }
            Mutation::RotateOperator { id, hash, prefix, overlap_ms, valid_for_ms, moves_end } => self
                .rotate_operator(
                    id,
                    Successor { hash, prefix, overlap_ms, valid_for_ms, time_ms },
                    moves_end,
                    changes,
                ),
            Mutation::RevokeOperator { id } => self.revoke_operator(id, changes),
            Mutation::SetIssuer { name, issuer: Some(issuer) } => self.set_issuer(name, *issuer, changes),
            Mutation::SetIssuer { name, issuer: None } => self.remove_issuer(&name, changes),
            Mutation::SetIssuerRule { issuer, name, rule } => {
                self.set_issuer_rule(issuer, name, rule, changes)
            }
            Mutation::SignIn(sign_in) => self.sign_in(*sign_in, time_ms, changes),
            Mutation::SignOut { id } => self.sign_out(id, changes),
            Mutation::ChangeIdList { list, change } => self.change_id_list(list, &change, time_ms, changes),
            Mutation::DeleteIdList { list, accept_removal } => {
                self.delete_id_list(list, accept_removal, changes)
            }
            Mutation::Reinstate { id, valid_for_ms } => self.reinstate(id, valid_for_ms, time_ms, changes),
            Mutation::SkipVersions { floor } => {
                self.pause_rollouts(&by, changes);
                self.pause_mirrors(time_ms, changes);
                for at in self.directory.queues() {
                    self.hold_queue(&at, "the cluster was restored or recovered", changes);
                }
                Ok(self.skip_versions(floor, changes))
            }
            Mutation::SetQuota { target, quota } => self.set_quota(target, quota, changes),
            Mutation::Publish {
                environment,
                document,
                expect_version,
                message,
                keep_format,
                pace,
                overrides,
                settled,
            } => {
                let edit = self.edit(environment, by, facts, changes)?;
                self.publish(
                    edit,
                    document,
                    keep_format,
                    pace,
                    settled,
                    Terms { expect_version, message, overrides },
                )
            }
            Mutation::Rollback { environment, to_version, expect_version, message, overrides, kept } => {
                let edit = self.edit(environment, by, facts, changes)?;
                self.rollback(edit, to_version, kept, Terms { expect_version, message, overrides })
            }
            Mutation::Amend { environment, amendment, reason } => {
                self.amend(&environment, amendment, reason, &by, changes)
            }
            Mutation::MovePointer { environment, version, regions } => {
                self.move_pointer(self.edit(environment, by, facts, changes)?, version, regions)
            }
            Mutation::SetRolloutPolicy { name, policy: Some(policy) } => {
                self.set_policy(name, policy, changes)
            }
            Mutation::SetRolloutPolicy { name, policy: None } => self.remove_policy(name, changes),
            Mutation::UseRolloutPolicy { environment, policy } => {
                self.use_policy(&environment, policy, changes)
            }
            Mutation::StepRollout { environment, version, step, reason } => {
                let edit = self.edit(environment, by, facts, changes)?;
                self.step_rollout(edit, version, step, reason)
            }
            Mutation::SetPlacement { regions, repair_after_ms, expect_version } => {
                self.set_placement(by, regions, repair_after_ms, expect_version, changes)
            }
            Mutation::Drain { nodes, undrain } => Ok(self.drain(by, nodes, undrain, changes)),
            Mutation::Retire { nodes } => Ok(self.retire(by, nodes, changes)),
            // Remembered under the id of the request that it settles.
            Mutation::Settle => Err(Refusal::Abandoned),
            Mutation::ListFirstTokens { listed } => {
                self.list_first_tokens(by, &listed, changes);
                Ok(Outcome::Done)
            }
            Mutation::Note { text } => {
                self.note(by, text, changes);
                Ok(Outcome::Done)
            }
        }
    }

    fn require_environment(&self, at: &EnvironmentRef) -> Result<Environment, Refusal> {
        self.directory.require_environment(at).cloned()
    }
}

/// Refuses unless one more item fits.
fn within(count: usize, limit: usize, what: &str) -> Result<(), Refusal> {
    if count < limit {
        Ok(())
    } else {
        Err(Refusal::LimitReached { what: what.to_owned(), limit: limit as u64 })
    }
}

/// Every change of a row ends in `write_row`, which keeps the tally and the usage right. The rows of a publish have
/// functions of their own, which save the lookups of `edit_row`.
impl State {
    /// Runs `edit`, which must change only the row at `key`.
    fn edit_row(&mut self, key: RowKey, changes: &mut Changes, edit: impl FnOnce(&mut Directory)) {
        let old = self.directory.row(&key);
        edit(&mut self.directory);
        let new = self.directory.row(&key);
        self.write_row(key, old, new, changes);
    }

    fn remove_row(&mut self, key: RowKey, changes: &mut Changes) {
        if let Some(old) = self.directory.row(&key) {
            self.directory.remove_row(&key);
            self.write_row(key, Some(old), None, changes);
        }
    }

    fn put_environment(&mut self, at: EnvironmentRef, environment: Environment, changes: &mut Changes) {
        let old = self.directory.environment(&at).map(wire::environment_row);
        let row = wire::environment_row(&environment);
        self.directory.environments.insert_mut(at.clone(), Arc::new(environment));
        self.write_row(RowKey::Environment(at), old, Some(row), changes);
    }

    fn put_release(&mut self, at: EnvironmentRef, release: Release, changes: &mut Changes) {
        let (version, row) = (release.version, wire::release_row(&release));
        *self.document_uses.entry(release.digest).or_default() += 1;
        self.directory.releases.insert(&at, release);
        self.write_row(RowKey::Release(at, version), None, Some(row), changes);
    }

    fn remove_release(&mut self, at: &EnvironmentRef, version: Version, changes: &mut Changes) {
        let Some(release) = self.directory.releases.remove(at, version) else { return };
        self.release_document(release.digest, changes);
        let row = wire::release_row(&release);
        self.write_row(RowKey::Release(at.clone(), version), Some(row), None, changes);
    }

    /// Counts one release less for a document, and drops it with the last.
    fn release_document(&mut self, digest: Digest, changes: &mut Changes) {
        let Some(uses) = self.document_uses.get_mut(&digest) else { return };
        *uses -= 1;
        if *uses == 0 {
            self.document_uses.remove(&digest);
            changes.dropped_documents.push(digest);
        }
    }

    fn remember(&mut self, mut request: Remembered, changes: &mut Changes) {
        let has_shares = self.directory.has_shares();
        if !has_shares {
            request.project = None;
        }
        let row = wire::request_row(&request);
        let sequence = self.requests.push(request);
        self.write_row(RowKey::Request(sequence), None, Some(row), changes);
        if let Some((sequence, oldest)) = self.requests.overflow(has_shares) {
            let row = wire::request_row(&oldest);
            self.write_row(RowKey::Request(sequence), Some(row), None, changes);
        }
    }

    fn write_row(&mut self, key: RowKey, old: Option<Vec<u8>>, new: Option<Vec<u8>>, changes: &mut Changes) {
        self.directory.usage.count(&key, old.as_deref(), new.as_deref());
        let key = key.encode();
        if let Some(old) = old {
            self.tally.remove(&key, &old);
        }
        if let Some(new) = &new {
            self.tally.add(&key, new);
        }
        changes.rows.push((key, new));
    }
}
