//! Protobuf conversions of log entries. Row conversions are in `rows`. Decoding never panics and checks
//! every length.

use bytes::Bytes;
use meridian_proto::raft as pb;
use prost::Message as _;

use crate::checksum;
use crate::command::{Command, Mutation};
use crate::credential::{KeyKind, Role, Targets};
use crate::document::{Document, Encoding, Format};
use crate::fleet::TokenPrefix;
use crate::ids::{Digest, EnvironmentRef, KeyHash, KeyId, Name, NameError, RequestId};
use crate::patch::Patch;
use crate::queue::ObjectChange;
use crate::quota::{QuotaOverride, QuotaTarget};

mod deletions;
mod facts;
mod grants;
mod id_lists;
mod issuers;
mod outcomes;
mod plans;
mod rollouts;
mod rows;

pub(crate) use deletions::{deletion_row, purged_row, read_deletion_row, read_purged_row};
pub use facts::facts_bytes;
pub(crate) use facts::{pin_row, pinning_row, queued_row, read_pin_row, read_pinning_row, read_queued_row};
use grants::{narrowing_from_proto, narrowing_to_proto};
pub(crate) use id_lists::{id_list_chunk_row, id_list_row, read_id_list_chunk_row, read_id_list_row};
pub(crate) use issuers::{issuer_row, read_issuer_row, read_rule_row, rule_row};
pub(crate) use rollouts::{policy_row, read_policy_row, read_rollout_row, rollout_row};
pub(crate) use rows::*;
pub use rows::{audit_head_row, audit_row, read_audit_head_row, read_audit_row};

/// The bytes are not a command, row or outcome that this version knows.
#[derive(Debug, thiserror::Error)]
pub enum DecodeError {
    #[error("not a protobuf message of the expected kind")]
    Protobuf(#[from] prost::DecodeError),
    #[error("a name is malformed")]
    Name(#[from] NameError),
    /// The mutation is absent. Every version writes one, so it is of an unknown kind.
    #[error(
        "it is of a kind that this version does not know: other nodes run a newer one, and this node needs it, too"
    )]
    Newer,
    #[error("it has state version {0}, and this program knows {known}", known = meridian_proto::formats::STATE)]
    NewerState(u32),
    #[error("field {0} is missing or malformed")]
    Field(&'static str),
}

/// The body of a log entry.
pub fn encode_command(command: &Command) -> Bytes {
    encode_traced(command, String::new())
}

/// Encodes a command with the W3C `traceparent` of its trace. [`decode_command`] drops it, so no decision,
/// fingerprint or digest depends on it.
pub fn encode_traced(command: &Command, traceparent: String) -> Bytes {
    pb::Command {
        request_id: request_id_to_proto(command.request_id),
        actor: command.actor.clone(),
        origin: command.origin.clone(),
        time_ms: command.time_ms,
        traceparent,
        facts: command.facts.as_deref().map(facts::facts_to_proto),
        mutation: Some(mutation_to_proto(&command.mutation)),
    }
    .encode_to_vec()
    .into()
}

/// Decodes a log entry without copying its document.
pub fn decode_command(body: Bytes) -> Result<Command, DecodeError> {
    let command = pb::Command::decode(body)?;
    let pb::Command { request_id, actor, origin, time_ms, traceparent: _, facts, mutation } = command;
    let request_id = request_id_from_proto(&request_id)?;
    let mutation = mutation_from_proto(mutation.ok_or(DecodeError::Newer)?)?;
    let facts = facts.map(facts::facts_from_proto).transpose()?.map(Box::new);
    Ok(Command { request_id, actor, origin, time_ms, mutation, facts })
}

/// Decodes only the `traceparent` of a log entry. Empty if it has none.
pub fn traceparent(body: Bytes) -> String {
    // The state machine reports malformed entries.
    pb::Traced::decode(body).map(|traced| traced.traceparent).unwrap_or_default()
}

fn request_id_to_proto(id: Option<RequestId>) -> Bytes {
    id.map_or_else(Bytes::new, |id| Bytes::copy_from_slice(&id.0))
}

fn request_id_from_proto(id: &[u8]) -> Result<Option<RequestId>, DecodeError> {
    match id {
        [] => Ok(None),
        id => Ok(Some(RequestId(array(id, "request_id")?))),
    }
}

/// A short checksum of a mutation. A document is represented by its digest.
pub fn fingerprint(mutation: &Mutation) -> [u8; 8] {
    // Snapshots store fingerprints, so this must stay as it was when `keep_format` and overrides depended on the state version.
    let mut mutation = match mutation.state_version() {
        ..3 => mutation_to_proto(mutation),
        3.. => mutation_to_proto(&mutation.clone().without_overrides()),
    };
    if let pb::command::Mutation::Publish(pb::Publish {
        document: Some(document),
        keep_format,
        pace,
        settled,
        ..
    }) = &mut mutation
    {
        *keep_format = false;
        *settled = None;
        document.stored = Bytes::new();
        if let Some(pb::publish::Pace::Switched(document)) = pace {
            document.stored = Bytes::new();
        }
    }
    // A rotation with an overlap may bring the creator's end forward between attempts.
    if let pb::command::Mutation::CreateOperator(create) = &mut mutation {
        create.ends_by_ms = create.ends_by_ms.and(Some(0));
    }
    // The pins may change between attempts too.
    if let pb::command::Mutation::Rollback(rollback) = &mut mutation {
        rollback.kept = None;
    }
    let asked = pb::Command { mutation: Some(mutation), ..Default::default() };
    let [a, b, c, d, e, f, g, h, ..] = checksum::of([&asked.encode_to_vec()]);
    [a, b, c, d, e, f, g, h]
}

/// A change of an object in its stored form, which no release changes.
pub fn encode_object_change(change: &ObjectChange) -> Vec<u8> {
    let mut bytes = Vec::new();
    plans::change_to_proto(change).encode(&mut bytes);
    bytes
}

fn mutation_to_proto(mutation: &Mutation) -> pb::command::Mutation {
    use pb::command::Mutation as To;
    let (project, environment) = match mutation {
        Mutation::CreateEnvironment { environment }
        | Mutation::CreateKey { environment, .. }
        | Mutation::Publish { environment, .. }
        | Mutation::Rollback { environment, .. }
        | Mutation::Amend { environment, .. }
        | Mutation::UseRolloutPolicy { environment, .. }
        | Mutation::StepRollout { environment, .. }
        | Mutation::MovePointer { environment, .. } => {
            (environment.project.to_string(), environment.environment.to_string())
        }
        Mutation::CreateProject { project } => (project.to_string(), String::new()),
        Mutation::Tick
        | Mutation::Delete { .. }
        | Mutation::Undelete { .. }
        | Mutation::Purge { .. }
        | Mutation::RevokeKey { .. }
        | Mutation::RotateKey { .. }
        | Mutation::CreateOperator { .. }
        | Mutation::RevokeOperator { .. }
        | Mutation::RotateOperator { .. }
        | Mutation::SetIssuer { .. }
        | Mutation::SetIssuerRule { .. }
        | Mutation::SignIn(_)
        | Mutation::SignOut { .. }
        | Mutation::ChangeIdList { .. }
        | Mutation::DeleteIdList { .. }
        | Mutation::Reinstate { .. }
        | Mutation::SkipVersions { .. }
        | Mutation::SetRolloutPolicy { .. }
        | Mutation::SetQuota { .. }
        | Mutation::SetPlacement { .. }
        | Mutation::Drain { .. }
        | Mutation::Retire { .. }
        | Mutation::Settle
        | Mutation::ListFirstTokens { .. }
        | Mutation::RaiseStateVersion { .. }
        | Mutation::Note { .. } => Default::default(),
    };
    match mutation {
        Mutation::Tick => To::Tick(pb::Tick {}),
        Mutation::CreateProject { .. } => To::CreateProject(pb::CreateProject { project }),
        Mutation::CreateEnvironment { .. } => {
            To::CreateEnvironment(pb::CreateEnvironment { project, environment })
        }
        Mutation::Delete { owner, expect_version, is_forced, reason } => To::Delete(pb::Delete {
            owner: Some(deletions::owner_to_proto(owner)),
            expect_version: *expect_version,
            is_forced: *is_forced,
            reason: reason.clone(),
        }),
        Mutation::Undelete { owner } => To::Undelete(deletions::owner_to_proto(owner)),
        Mutation::Purge { owner } => To::Purge(deletions::owner_to_proto(owner)),
        Mutation::CreateKey {
            hash,
            prefix,
            label,
            valid_for_ms,
            targets,
            kind,
            no_history,
            on_server,
            ..
        } => {
            let key = pb::CreateKey {
                project,
                environment,
                hash: Bytes::copy_from_slice(&hash.0),
                prefix: prefix.clone(),
                label: label.clone(),
                valid_for_ms: *valid_for_ms,
                targets: targets.iter().flat_map(Targets::names).cloned().collect(),
                kind: *kind as u32,
                no_history: *no_history,
                on_server: *on_server,
            };
            if targets.is_some() { To::CreateBoundKey(key) } else { To::CreateKey(key) }
        }
        Mutation::RotateKey { id, hash, prefix, overlap_ms, valid_for_ms } => To::RotateKey(pb::RotateKey {
            id: Bytes::copy_from_slice(&id.0),
            hash: Bytes::copy_from_slice(&hash.0),
            prefix: prefix.clone(),
            overlap_ms: *overlap_ms,
            valid_for_ms: *valid_for_ms,
        }),
        Mutation::RevokeKey { id } => To::RevokeKey(pb::RevokeKey { id: Bytes::copy_from_slice(&id.0) }),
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
        } => To::CreateOperator(pb::CreateOperator {
            ends_by_ms: *ends_by_ms,
            is_extendable: *is_extendable,
            hash: Bytes::copy_from_slice(&hash.0),
            prefix: prefix.clone(),
            name: name.clone(),
            role: role_to_proto(*role).into(),
            projects: projects.iter().map(Name::to_string).collect(),
            narrowing: narrowing_to_proto(narrowing),
            valid_for_ms: *valid_for_ms,
        }),
        Mutation::RevokeOperator { id } => {
            To::RevokeOperator(pb::RevokeOperator { id: Bytes::copy_from_slice(&id.0) })
        }
        Mutation::RotateOperator { id, hash, prefix, overlap_ms, valid_for_ms, moves_end } => {
            To::RotateOperator(pb::RotateOperator {
                moves_end: *moves_end,
                id: Bytes::copy_from_slice(&id.0),
                hash: Bytes::copy_from_slice(&hash.0),
                prefix: prefix.clone(),
                overlap_ms: *overlap_ms,
                valid_for_ms: *valid_for_ms,
            })
        }
        Mutation::SetIssuer { name, issuer } => To::SetIssuer(pb::SetIssuer {
            name: name.to_string(),
            issuer: issuer.as_deref().map(issuers::issuer_to_proto),
        }),
        Mutation::SetIssuerRule { issuer, name, rule } => To::SetIssuerRule(pb::SetIssuerRule {
            issuer: issuer.to_string(),
            name: name.to_string(),
            rule: rule.as_ref().map(issuers::rule_to_proto),
        }),
        Mutation::SignIn(sign_in) => To::SignIn(issuers::sign_in_to_proto(sign_in)),
        Mutation::SignOut { id } => To::SignOut(pb::RevokeOperator { id: Bytes::copy_from_slice(&id.0) }),
        Mutation::ChangeIdList { list, change } => To::ChangeIdList(id_lists::change_to_proto(list, change)),
        Mutation::DeleteIdList { list, accept_removal } => To::DeleteIdList(pb::DeleteIdList {
            list: Some(id_lists::ref_to_proto(list)),
            accept_removal: *accept_removal,
        }),
        Mutation::Reinstate { id, valid_for_ms } => {
            To::Reinstate(pb::Reinstate { id: Bytes::copy_from_slice(&id.0), valid_for_ms: *valid_for_ms })
        }
        Mutation::SkipVersions { floor } => To::SkipVersions(pb::SkipVersions { floor: *floor }),
        Mutation::SetQuota { target, quota } => To::SetLimit(pb::SetLimit {
            target: Some(match target {
                QuotaTarget::Project(name) => pb::set_limit::Target::Project(name.to_string()),
                QuotaTarget::Key(id) => pb::set_limit::Target::Key(Bytes::copy_from_slice(&id.0)),
            }),
            quota: quota.map(quota_to_proto),
        }),
        Mutation::Publish {
            document,
            expect_version,
            message,
            keep_format,
            pace,
            overrides,
            settled,
            ..
        } => To::Publish(pb::Publish {
            project,
            environment,
            document: Some(document_to_proto(document)),
            expect_version: *expect_version,
            message: message.clone(),
            keep_format: *keep_format,
            settled: settled.as_ref().map(document_to_proto),
            pace: rollouts::pace_to_proto(pace),
            overrides: rollouts::overrides_to_proto(overrides),
        }),
        Mutation::Rollback { to_version, expect_version, message, overrides, kept, .. } => {
            To::Rollback(pb::Rollback {
                project,
                environment,
                to_version: *to_version,
                expect_version: *expect_version,
                message: message.clone(),
                overrides: rollouts::overrides_to_proto(overrides),
                kept: kept.as_ref().map(document_to_proto),
            })
        }
        Mutation::Amend { amendment, reason, .. } => To::Amend(pb::Amend {
            project,
            environment,
            reason: reason.clone(),
            amendment: Some(facts::amendment_to_proto(amendment)),
        }),
        Mutation::SetRolloutPolicy { name, policy } => To::SetRolloutPolicy(pb::SetRolloutPolicy {
            name: name.to_string(),
            policy: policy.as_ref().map(rollouts::policy_to_proto),
        }),
        Mutation::UseRolloutPolicy { policy, .. } => To::UseRolloutPolicy(pb::UseRolloutPolicy {
            project,
            environment,
            policy: policy.as_ref().map(Name::to_string),
        }),
        Mutation::StepRollout { version, step, reason, .. } => To::StepRollout(pb::StepRollout {
            project,
            environment,
            version: *version,
            reason: reason.clone(),
            step: Some(rollouts::step_to_proto(step)),
        }),
        Mutation::MovePointer { version, regions, .. } => To::MovePointer(pb::MovePointer {
            project,
            environment,
            version: *version,
            regions: regions.iter().map(Name::to_string).collect(),
        }),
        Mutation::SetPlacement { regions, repair_after_ms, expect_version } => {
            To::SetPlacement(pb::SetPlacement {
                regions: regions.iter().map(Name::to_string).collect(),
                repair_after_ms: *repair_after_ms,
                expect_version: *expect_version,
            })
        }
        Mutation::Drain { nodes, undrain } => {
            To::Drain(pb::Drain { nodes: nodes.clone(), undrain: *undrain })
        }
        Mutation::Retire { nodes } => To::Retire(pb::Retire { nodes: nodes.clone() }),
        Mutation::RaiseStateVersion { version } => {
            To::RaiseStateVersion(pb::RaiseStateVersion { version: *version })
        }
        Mutation::ListFirstTokens { listed } => {
            To::ListFirstTokens(pb::ListFirstTokens { listed: listed.iter().map(|token| token.0).collect() })
        }
        Mutation::Settle => To::Settle(pb::Settle {}),
        Mutation::Note { text } => To::Note(pb::Note { text: text.clone() }),
    }
}

fn mutation_from_proto(mutation: pb::command::Mutation) -> Result<Mutation, DecodeError> {
    use pb::command::Mutation as From;
    Ok(match mutation {
        From::Tick(_) => Mutation::Tick,
        From::CreateProject(m) => Mutation::CreateProject { project: m.project.parse()? },
        From::CreateEnvironment(m) => {
            Mutation::CreateEnvironment { environment: EnvironmentRef::parse(&m.project, &m.environment)? }
        }
        From::Delete(m) => Mutation::Delete {
            owner: deletions::owner_from_proto(&m.owner.unwrap_or_default())?,
            expect_version: m.expect_version,
            is_forced: m.is_forced,
            reason: m.reason,
        },
        From::Undelete(m) => Mutation::Undelete { owner: deletions::owner_from_proto(&m)? },
        From::Purge(m) => Mutation::Purge { owner: deletions::owner_from_proto(&m)? },
        From::CreateKey(m) | From::CreateBoundKey(m) => Mutation::CreateKey {
            environment: EnvironmentRef::parse(&m.project, &m.environment)?,
            hash: KeyHash(array(&m.hash, "hash")?),
            prefix: m.prefix,
            label: m.label,
            targets: targets_from_proto(m.targets)?,
            kind: rollouts::nth(&KeyKind::ALL, m.kind, "kind")?,
            no_history: m.no_history,
            on_server: m.on_server,
            valid_for_ms: m.valid_for_ms,
        },
        From::RotateKey(m) => Mutation::RotateKey {
            id: KeyId(array(&m.id, "id")?),
            hash: KeyHash(array(&m.hash, "hash")?),
            prefix: m.prefix,
            overlap_ms: m.overlap_ms,
            valid_for_ms: m.valid_for_ms,
        },
        From::RevokeKey(m) => Mutation::RevokeKey { id: KeyId(array(&m.id, "id")?) },
        From::CreateOperator(m) => Mutation::CreateOperator {
            ends_by_ms: m.ends_by_ms,
            is_extendable: m.is_extendable,
            role: role_from_proto(m.role())?,
            hash: KeyHash(array(&m.hash, "hash")?),
            prefix: m.prefix,
            name: m.name,
            projects: names(&m.projects)?,
            narrowing: narrowing_from_proto(m.narrowing, &m.projects)?,
            valid_for_ms: m.valid_for_ms,
        },
        From::RevokeOperator(m) => Mutation::RevokeOperator { id: KeyId(array(&m.id, "id")?) },
        From::RotateOperator(m) => Mutation::RotateOperator {
            moves_end: m.moves_end,
            id: KeyId(array(&m.id, "id")?),
            hash: KeyHash(array(&m.hash, "hash")?),
            prefix: m.prefix,
            overlap_ms: m.overlap_ms,
            valid_for_ms: m.valid_for_ms,
        },
        From::SetIssuer(m) => Mutation::SetIssuer {
            name: m.name.parse()?,
            issuer: m.issuer.map(issuers::issuer_from_proto).map(Box::new),
        },
        From::SetIssuerRule(m) => Mutation::SetIssuerRule {
            issuer: m.issuer.parse()?,
            name: m.name.parse()?,
            rule: m.rule.map(issuers::rule_from_proto).transpose()?,
        },
        From::SignIn(m) => Mutation::SignIn(Box::new(issuers::sign_in_from_proto(m)?)),
        From::SignOut(m) => Mutation::SignOut { id: KeyId(array(&m.id, "id")?) },
        From::ChangeIdList(m) => id_lists::change_from_proto(m)?,
        From::DeleteIdList(m) => Mutation::DeleteIdList {
            list: id_lists::ref_from_proto(m.list)?,
            accept_removal: m.accept_removal,
        },
        From::Reinstate(m) => {
            Mutation::Reinstate { id: KeyId(array(&m.id, "id")?), valid_for_ms: m.valid_for_ms }
        }
        From::SkipVersions(m) => Mutation::SkipVersions { floor: m.floor },
        From::SetLimit(m) => Mutation::SetQuota {
            target: match m.target.ok_or(DecodeError::Field("target"))? {
                pb::set_limit::Target::Project(name) => QuotaTarget::Project(name.parse()?),
                pb::set_limit::Target::Key(id) => QuotaTarget::Key(KeyId(array(&id, "key")?)),
            },
            quota: m.quota.map(quota_from_proto),
        },
        From::Publish(m) => Mutation::Publish {
            environment: EnvironmentRef::parse(&m.project, &m.environment)?,
            document: document_from_proto(m.document.ok_or(DecodeError::Field("document"))?)?,
            expect_version: m.expect_version,
            message: m.message,
            keep_format: m.keep_format,
            settled: m.settled.map(document_from_proto).transpose()?,
            pace: rollouts::pace_from_proto(m.pace)?,
            overrides: rollouts::overrides_from_proto(m.overrides),
        },
        From::Rollback(m) => Mutation::Rollback {
            environment: EnvironmentRef::parse(&m.project, &m.environment)?,
            to_version: m.to_version,
            expect_version: m.expect_version,
            message: m.message,
            overrides: rollouts::overrides_from_proto(m.overrides),
            kept: m.kept.map(document_from_proto).transpose()?,
        },
        From::Amend(m) => Mutation::Amend {
            environment: EnvironmentRef::parse(&m.project, &m.environment)?,
            amendment: facts::amendment_from_proto(m.amendment)?,
            reason: m.reason,
        },
        From::SetRolloutPolicy(m) => Mutation::SetRolloutPolicy {
            name: m.name.parse()?,
            policy: m.policy.map(rollouts::policy_from_proto).transpose()?,
        },
        From::UseRolloutPolicy(m) => Mutation::UseRolloutPolicy {
            environment: EnvironmentRef::parse(&m.project, &m.environment)?,
            policy: m.policy.map(|name| name.parse()).transpose()?,
        },
        From::StepRollout(m) => Mutation::StepRollout {
            environment: EnvironmentRef::parse(&m.project, &m.environment)?,
            version: m.version,
            step: rollouts::step_from_proto(m.step)?,
            reason: m.reason,
        },
        From::MovePointer(m) => Mutation::MovePointer {
            environment: EnvironmentRef::parse(&m.project, &m.environment)?,
            version: m.version,
            regions: names(&m.regions)?,
        },
        From::SetPlacement(m) => Mutation::SetPlacement {
            regions: names(&m.regions)?,
            repair_after_ms: m.repair_after_ms,
            expect_version: m.expect_version,
        },
        From::Drain(m) => Mutation::Drain { nodes: m.nodes, undrain: m.undrain },
        From::Retire(m) => Mutation::Retire { nodes: m.nodes },
        From::RaiseStateVersion(m) => {
            Mutation::RaiseStateVersion { version: known_state_version(m.version)? }
        }
        From::ListFirstTokens(m) => {
            Mutation::ListFirstTokens { listed: m.listed.into_iter().map(TokenPrefix).collect() }
        }
        From::Settle(_) => Mutation::Settle,
        From::Note(m) => Mutation::Note { text: m.text },
    })
}

pub fn encode_document(document: &Document) -> Bytes {
    document_to_proto(document).encode_to_vec().into()
}

/// The bytes are verified later, by [`Document::open`].
pub fn decode_document(bytes: Bytes) -> Result<Document, DecodeError> {
    document_from_proto(pb::Document::decode(bytes)?)
}

pub fn encode_patch(patch: &Patch) -> Bytes {
    let message = pb::Document {
        format: patch.format.number(),
        digest: Bytes::copy_from_slice(&patch.digest.0),
        size_bytes: 0,
        encoding: pb::Encoding::Patch.into(),
        stored: patch.frame.clone(),
        base: Bytes::copy_from_slice(&patch.base.0),
    };
    message.encode_to_vec().into()
}

/// `None` for a result of [`encode_document`].
pub fn decode_patch(bytes: Bytes) -> Result<Option<Patch>, DecodeError> {
    let message = pb::Document::decode(bytes)?;
    if message.encoding() != pb::Encoding::Patch {
        return Ok(None);
    }
    Ok(Some(Patch {
        format: format_from_proto(message.format)?,
        digest: Digest(array(&message.digest, "digest")?),
        base: Digest(array(&message.base, "base")?),
        frame: message.stored,
    }))
}

fn document_to_proto(document: &Document) -> pb::Document {
    pb::Document {
        format: document.format.number(),
        digest: Bytes::copy_from_slice(&document.digest.0),
        size_bytes: document.size_bytes,
        encoding: match document.encoding {
            Encoding::Identity => pb::Encoding::Identity,
            Encoding::Zstd => pb::Encoding::Zstd,
        }
        .into(),
        stored: document.stored.clone(),
        base: Bytes::new(),
    }
}

fn document_from_proto(document: pb::Document) -> Result<Document, DecodeError> {
    Ok(Document {
        encoding: match document.encoding() {
            pb::Encoding::Identity => Encoding::Identity,
            pb::Encoding::Zstd => Encoding::Zstd,
            pb::Encoding::Unspecified | pb::Encoding::Patch => return Err(DecodeError::Field("encoding")),
        },
        format: format_from_proto(document.format)?,
        digest: Digest(array(&document.digest, "digest")?),
        size_bytes: document.size_bytes,
        stored: document.stored,
    })
}

fn format_from_proto(number: i32) -> Result<Format, DecodeError> {
    Format::from_proto(number).ok_or(DecodeError::Field("format"))
}

fn role_to_proto(role: Role) -> pb::Role {
    match role {
        Role::Reader => pb::Role::Reader,
        Role::Publisher => pb::Role::Publisher,
        Role::Admin => pb::Role::Admin,
        Role::Edge => pb::Role::Edge,
    }
}

fn role_from_proto(role: pb::Role) -> Result<Role, DecodeError> {
    match role {
        pb::Role::Reader => Ok(Role::Reader),
        pb::Role::Publisher => Ok(Role::Publisher),
        pb::Role::Admin => Ok(Role::Admin),
        pb::Role::Edge => Ok(Role::Edge),
        pb::Role::Unspecified => Err(DecodeError::Field("role")),
    }
}

fn quota_to_proto(quota: QuotaOverride) -> pb::Quota {
    let QuotaOverride { requests_per_1000_s, burst } = quota;
    pb::Quota { requests_per_1000_s, burst }
}

fn quota_from_proto(quota: pb::Quota) -> QuotaOverride {
    let pb::Quota { requests_per_1000_s, burst } = quota;
    QuotaOverride { requests_per_1000_s, burst }
}

fn targets_from_proto(names: Vec<String>) -> Result<Option<Targets>, DecodeError> {
    (!names.is_empty()).then(|| Targets::new(names)).transpose().map_err(|_| DecodeError::Field("targets"))
}

fn names(texts: &[String]) -> Result<Vec<Name>, NameError> {
    texts.iter().map(|text| text.parse()).collect()
}

fn array<const N: usize>(bytes: &[u8], field: &'static str) -> Result<[u8; N], DecodeError> {
    bytes.try_into().map_err(|_| DecodeError::Field(field))
}
