//! Encoders and decoders of stored rows. Encoding must be deterministic, because the tally depends on it.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use meridian_proto::documents::Id;
use meridian_proto::raft as pb;
use prost::Message as _;

use super::facts::{changed_from_proto, changed_to_proto, optional_array, optional_bytes, origin};
use super::grants::{narrowing_from_proto, narrowing_to_proto};
use super::issuers::{signed_in_from_proto, signed_in_to_proto};
use super::outcomes::{outcome_from_proto, outcome_to_proto};
use super::rollouts::{staged_from_proto, staged_to_proto};
use super::{
    DecodeError, array, format_from_proto, names, quota_from_proto, quota_to_proto, request_id_from_proto,
    request_id_to_proto, role_from_proto, role_to_proto, targets_from_proto,
};
use crate::audit::{Head, Link, Particulars, Record};
use crate::credential::{Expired, ExpiredCredential, KeyKind, Operator, SdkKey};
use crate::facts::{Action, Provenance};
use crate::fleet::{Event, FirstTokens, Placement, TokenPrefix};
use crate::ids::{Digest, EnvironmentRef, KeyHash, KeyId, Name, RequestId, Version};
use crate::project::{Environment, Project, Release, ServedPointer};
use crate::quota::QuotaOverride;
use crate::state::Schema;
use crate::state::{Remembered, Repeats};

pub(crate) fn clock_row(time_ms: u64, expiry_held_until_ms: u64, ticks: u64) -> Vec<u8> {
    pb::ClockRow { time_ms, expiry_held_until_ms, ticks }.encode_to_vec()
}

pub(crate) fn read_clock_row(row: &[u8]) -> Result<(u64, u64, u64), DecodeError> {
    let pb::ClockRow { time_ms, expiry_held_until_ms, ticks } = pb::ClockRow::decode(row)?;
    Ok((time_ms, expiry_held_until_ms, ticks))
}

pub(crate) fn version_floor_row(floor: Version) -> Vec<u8> {
    pb::VersionFloorRow { floor }.encode_to_vec()
}

pub(crate) fn read_version_floor_row(row: &[u8]) -> Result<Version, DecodeError> {
    Ok(pb::VersionFloorRow::decode(row)?.floor)
}

pub(crate) fn state_version_row(version: u32) -> Vec<u8> {
    pb::StateVersionRow { version }.encode_to_vec()
}

pub(crate) fn read_state_version_row(row: &[u8]) -> Result<u32, DecodeError> {
    known_state_version(pb::StateVersionRow::decode(row)?.version)
}

/// Refuses a newer state version, because this program would decide by older rules than its peers.
pub(super) fn known_state_version(version: u32) -> Result<u32, DecodeError> {
    (version <= meridian_proto::formats::STATE).then_some(version).ok_or(DecodeError::NewerState(version))
}

pub(crate) fn project_row(project: &Project) -> Vec<u8> {
    let Project { created_at_ms, first_audit_sequence } = *project;
    pb::ProjectRow { created_at_ms, first_audit_sequence }.encode_to_vec()
}

pub(crate) fn read_project_row(row: &[u8]) -> Result<Project, DecodeError> {
    let pb::ProjectRow { created_at_ms, first_audit_sequence } = pb::ProjectRow::decode(row)?;
    Ok(Project { created_at_ms, first_audit_sequence })
}

pub(crate) fn environment_row(environment: &Environment) -> Vec<u8> {
    let served = &environment.served;
    let pointer = |(region, version): (&Name, &Version)| pb::RegionPointer {
        region: region.to_string(),
        version: *version,
    };
    pb::EnvironmentRow {
        created_at_ms: environment.created_at_ms,
        head_version: environment.head,
        last_time_ms: environment.last_time_ms,
        served_everywhere: served.everywhere,
        served_by_region: served.by_region.iter().map(pointer).collect(),
        key_count: environment.key_count,
        version_floor: environment.version_floor,
        staged: environment.staged.map(staged_to_proto),
        large_documents: environment.takes_large_documents,
        kept_releases: environment.kept_releases.unwrap_or(0),
    }
    .encode_to_vec()
}

pub(crate) fn read_environment_row(row: &[u8]) -> Result<Environment, DecodeError> {
    let row = pb::EnvironmentRow::decode(row)?;
    let mut by_region = BTreeMap::new();
    for pointer in row.served_by_region {
        by_region.insert(pointer.region.parse()?, pointer.version);
    }
    Ok(Environment {
        created_at_ms: row.created_at_ms,
        head: row.head_version,
        last_time_ms: row.last_time_ms,
        served: ServedPointer { everywhere: row.served_everywhere, by_region },
        key_count: row.key_count,
        version_floor: row.version_floor,
        staged: row.staged.map(staged_from_proto).transpose()?,
        takes_large_documents: row.large_documents,
        kept_releases: (row.kept_releases > 0).then_some(row.kept_releases),
    })
}

pub(crate) fn release_row(release: &Release) -> Vec<u8> {
    let ids = |wanted: Action| {
        let actions = release.provenance.actions.iter().filter(|(_, action)| *action == wanted);
        actions.map(|(id, _)| id.to_string()).collect()
    };
    pb::ReleaseRow {
        digest: Bytes::copy_from_slice(&release.digest.0),
        format: release.format.number(),
        size_bytes: release.size_bytes,
        author: release.author.clone(),
        message: release.message.clone(),
        time_ms: release.time_ms,
        rollback_of: release.rollback_of.unwrap_or(0),
        follows: release.follows,
        origin: release.provenance.origin.map(|origin| origin as u32),
        reason: release.provenance.reason.clone(),
        twin: release.provenance.twin,
        changed: release.provenance.changed.as_deref().map(changed_to_proto),
        undid: release.provenance.undid.clone(),
        stopped: ids(Action::Stop),
        resumed: ids(Action::Resume),
        is_staged: release.provenance.is_staged,
    }
    .encode_to_vec()
}

pub(crate) fn read_release_row(version: Version, row: &[u8]) -> Result<Release, DecodeError> {
    let row = pb::ReleaseRow::decode(row)?;
    let stopped = row.stopped.into_iter().map(|id| (id.into(), Action::Stop));
    let resumed = row.resumed.into_iter().map(|id| (id.into(), Action::Resume));
    Ok(Release {
        version,
        digest: Digest(array(&row.digest, "digest")?),
        format: format_from_proto(row.format)?,
        size_bytes: row.size_bytes,
        author: row.author,
        message: row.message,
        time_ms: row.time_ms,
        rollback_of: Some(row.rollback_of).filter(|version| *version > 0),
        follows: row.follows,
        provenance: Provenance {
            origin: row.origin.map(origin).transpose()?,
            reason: row.reason,
            twin: row.twin,
            changed: row.changed.map(changed_from_proto).transpose()?.map(Arc::new),
            undid: row.undid,
            actions: stopped.chain(resumed).collect(),
            is_staged: row.is_staged,
        },
    })
}

pub(crate) fn key_row(key: &SdkKey) -> Vec<u8> {
    pb::KeyRow {
        project: key.environment.project.to_string(),
        environment: key.environment.environment.to_string(),
        prefix: key.prefix.clone(),
        label: key.label.clone(),
        created_at_ms: key.created_at_ms,
        expires_at_ms: key.expires_at_ms,
        targets: key.target_names().to_vec(),
        kind: key.kind as u32,
        no_history: key.no_history,
        on_server: key.on_server,
        replaces: super::facts::optional_bytes(key.replaces.map(|id| id.0)),
        earlier: key.earlier.iter().map(|id| id.0.to_vec().into()).collect(),
    }
    .encode_to_vec()
}

pub(crate) fn read_key_row(hash: KeyHash, row: &[u8]) -> Result<SdkKey, DecodeError> {
    let row = pb::KeyRow::decode(row)?;
    let earlier = row.earlier.iter().map(|id| array(id, "earlier").map(KeyId));
    Ok(SdkKey {
        hash,
        environment: EnvironmentRef::parse(&row.project, &row.environment)?,
        prefix: row.prefix,
        label: row.label,
        targets: targets_from_proto(row.targets)?,
        kind: super::rollouts::nth(&KeyKind::ALL, row.kind, "kind")?,
        no_history: row.no_history,
        on_server: row.on_server,
        replaces: super::facts::optional_array(&row.replaces, "replaces")?.map(KeyId),
        earlier: earlier.collect::<Result<_, _>>()?,
        created_at_ms: row.created_at_ms,
        expires_at_ms: row.expires_at_ms,
    })
}

pub(crate) fn operator_row(operator: &Operator) -> Vec<u8> {
    pb::OperatorRow {
        name: operator.name.clone(),
        prefix: operator.prefix.clone(),
        role: role_to_proto(operator.role).into(),
        projects: operator.projects.iter().map(Name::to_string).collect(),
        narrowing: narrowing_to_proto(&operator.narrowing),
        created_at_ms: operator.created_at_ms,
        expires_at_ms: operator.expires_at_ms,
        first_token: optional_bytes(operator.first_token.map(|id| id.0)),
        keeps_end: operator.keeps_end,
        is_extendable: operator.is_extendable,
        signed_in: operator.signed_in.as_deref().map(signed_in_to_proto),
    }
    .encode_to_vec()
}

pub(crate) fn read_operator_row(hash: KeyHash, row: &[u8]) -> Result<Operator, DecodeError> {
    let row = pb::OperatorRow::decode(row)?;
    Ok(Operator {
        hash,
        role: role_from_proto(row.role())?,
        projects: names(&row.projects)?,
        narrowing: narrowing_from_proto(row.narrowing, &row.projects)?,
        first_token: optional_array(&row.first_token, "first_token")?.map(KeyId),
        keeps_end: row.keeps_end,
        is_extendable: row.is_extendable,
        signed_in: row.signed_in.map(signed_in_from_proto).transpose()?.map(Arc::new),
        name: row.name,
        prefix: row.prefix,
        created_at_ms: row.created_at_ms,
        expires_at_ms: row.expires_at_ms,
    })
}

pub(crate) fn expired_row(expired: &Expired) -> Vec<u8> {
    use pb::expired_row::Credential as To;
    let (credential, quota) = match &expired.credential {
        ExpiredCredential::Key(key, quota) => (To::Key(key_row(key).into()), quota.map(quota_to_proto)),
        ExpiredCredential::Operator(operator) => (To::Operator(operator_row(operator).into()), None),
    };
    pb::ExpiredRow { kept_until_ms: expired.kept_until_ms, credential: Some(credential), quota }
        .encode_to_vec()
}

pub(crate) fn read_expired_row(hash: KeyHash, row: &[u8]) -> Result<Expired, DecodeError> {
    use pb::expired_row::Credential as From;
    let pb::ExpiredRow { kept_until_ms, credential, quota } = pb::ExpiredRow::decode(row)?;
    let credential = match credential.ok_or(DecodeError::Field("credential"))? {
        From::Key(key) => ExpiredCredential::Key(read_key_row(hash, &key)?, quota.map(quota_from_proto)),
        From::Operator(operator) => ExpiredCredential::Operator(read_operator_row(hash, &operator)?),
    };
    Ok(Expired { credential, kept_until_ms })
}

pub(crate) fn quota_row(quota: QuotaOverride) -> Vec<u8> {
    pb::LimitRow { quota: Some(quota_to_proto(quota)) }.encode_to_vec()
}

pub(crate) fn read_quota_row(row: &[u8]) -> Result<QuotaOverride, DecodeError> {
    pb::LimitRow::decode(row)?.quota.map(quota_from_proto).ok_or(DecodeError::Field("quota"))
}

pub(crate) fn placement_row(placement: &Placement) -> Vec<u8> {
    pb::PlacementRow {
        version: placement.version,
        regions: placement.regions.iter().map(Name::to_string).collect(),
        repair_after_ms: placement.repair_after_ms,
    }
    .encode_to_vec()
}

pub(crate) fn read_placement_row(row: &[u8]) -> Result<Placement, DecodeError> {
    let row = pb::PlacementRow::decode(row)?;
    Ok(Placement {
        version: row.version,
        regions: names(&row.regions)?,
        repair_after_ms: row.repair_after_ms,
    })
}

pub(crate) fn schema_row(schema: &Schema) -> Vec<u8> {
    pb::SchemaRow { text: schema.text.to_string(), time_ms: schema.time_ms, number: schema.number }
        .encode_to_vec()
}

pub(crate) fn read_schema_row(row: &[u8]) -> Result<Schema, DecodeError> {
    let pb::SchemaRow { text, time_ms, number } = pb::SchemaRow::decode(row)?;
    Ok(Schema { text: text.into(), time_ms, number })
}

pub(crate) fn first_tokens_row(tokens: &FirstTokens) -> Vec<u8> {
    pb::FirstTokensRow {
        listed: tokens.listed.iter().map(|token| token.0).collect(),
        retired: tokens.retired.iter().map(|token| token.0).collect(),
    }
    .encode_to_vec()
}

pub(crate) fn read_first_tokens_row(row: &[u8]) -> Result<FirstTokens, DecodeError> {
    let row = pb::FirstTokensRow::decode(row)?;
    Ok(FirstTokens {
        listed: row.listed.into_iter().map(TokenPrefix).collect(),
        retired: row.retired.into_iter().map(TokenPrefix).collect(),
    })
}

pub(crate) fn drained_row(since_ms: u64) -> Vec<u8> {
    pb::DrainedRow { since_ms }.encode_to_vec()
}

pub(crate) fn read_drained_row(row: &[u8]) -> Result<u64, DecodeError> {
    Ok(pb::DrainedRow::decode(row)?.since_ms)
}

pub(crate) fn retired_row(at_ms: u64) -> Vec<u8> {
    pb::RetiredRow { at_ms }.encode_to_vec()
}

pub(crate) fn read_retired_row(row: &[u8]) -> Result<u64, DecodeError> {
    Ok(pb::RetiredRow::decode(row)?.at_ms)
}

pub(crate) fn event_row(event: &Event) -> Vec<u8> {
    let Event { time_ms, actor, text } = event.clone();
    pb::EventRow { time_ms, actor, text }.encode_to_vec()
}

pub(crate) fn read_event_row(row: &[u8]) -> Result<Event, DecodeError> {
    let pb::EventRow { time_ms, actor, text } = pb::EventRow::decode(row)?;
    Ok(Event { time_ms, actor, text })
}

pub(crate) fn request_row(request: &Remembered) -> Vec<u8> {
    pb::RequestRow {
        request_id: Bytes::copy_from_slice(&request.id.0),
        fingerprint: Bytes::copy_from_slice(&request.fingerprint),
        outcome: Some(pb::Outcome { result: Some(outcome_to_proto(&request.outcome)) }),
        project: request.project.as_ref().map(Name::to_string).unwrap_or_default(),
    }
    .encode_to_vec()
}

pub(crate) fn read_request_row(row: &[u8]) -> Result<Remembered, DecodeError> {
    let row = pb::RequestRow::decode(row)?;
    let outcome = row.outcome.and_then(|outcome| outcome.result).ok_or(DecodeError::Field("outcome"))?;
    Ok(Remembered {
        id: RequestId(array(&row.request_id, "request_id")?),
        fingerprint: array(&row.fingerprint, "fingerprint")?,
        outcome: outcome_from_proto(outcome)?,
        project: (!row.project.is_empty()).then(|| row.project.parse()).transpose()?,
    })
}

pub(crate) fn repeats_row(repeats: &Repeats) -> Vec<u8> {
    let Repeats { ref first, count, last_time_ms } = *repeats;
    pb::RepeatsRow { first: encode_record(first).into(), count, last_time_ms }.encode_to_vec()
}

pub(crate) fn read_repeats_row(row: &[u8]) -> Result<Repeats, DecodeError> {
    let pb::RepeatsRow { first, count, last_time_ms } = pb::RepeatsRow::decode(row)?;
    Ok(Repeats { first: decode_record(&first)?, count, last_time_ms })
}

pub fn audit_row(link: &Link) -> Vec<u8> {
    pb::AuditRow {
        previous_hash: Bytes::copy_from_slice(&link.previous_hash),
        record: Bytes::copy_from_slice(&link.record),
    }
    .encode_to_vec()
}

/// Rejects a row with extra bytes, because a change to them would go unnoticed.
pub fn read_audit_row(row: &[u8]) -> Result<Link, DecodeError> {
    let decoded = pb::AuditRow::decode(row)?;
    let link = Link {
        previous_hash: array(&decoded.previous_hash, "previous_hash")?,
        record: decoded.record.as_ref().into(),
    };
    if audit_row(&link) == row { Ok(link) } else { Err(DecodeError::Field("record")) }
}

pub fn audit_head_row(head: Head) -> Vec<u8> {
    pb::AuditHeadRow { sequence: head.sequence, hash: Bytes::copy_from_slice(&head.hash) }.encode_to_vec()
}

pub fn read_audit_head_row(row: &[u8]) -> Result<Head, DecodeError> {
    let row = pb::AuditHeadRow::decode(row)?;
    Ok(Head { sequence: row.sequence, hash: array(&row.hash, "hash")? })
}

pub(crate) fn encode_record(record: &Record) -> Vec<u8> {
    let record = record.clone();
    pb::AuditRecord {
        sequence: record.sequence,
        time_ms: record.time_ms,
        actor: record.actor,
        origin: record.origin,
        action: record.action,
        project: record.project,
        subject: record.subject,
        before_version: record.before_version,
        after_version: record.after_version,
        outcome: record.outcome,
        detail: record.detail,
        request_id: request_id_to_proto(record.request_id),
        charged_to: record.charged_to,
        seal: optional_bytes(record.seal),
        particulars: Some(record.particulars).filter(|it| !it.is_empty()).map(particulars_to_proto),
    }
    .encode_to_vec()
}

fn particulars_to_proto(particulars: Particulars) -> pb::AuditParticulars {
    let texts = |ids: Vec<Id>| ids.iter().map(ToString::to_string).collect();
    pb::AuditParticulars {
        change: particulars.change,
        author: particulars.author,
        approver: particulars.approver,
        released_in: particulars.released_in,
        rollout: particulars.rollout,
        ids: texts(particulars.ids),
        object_count: particulars.object_count,
        stopped: texts(particulars.stopped),
        resumed: texts(particulars.resumed),
        what: particulars.what,
        reason: particulars.reason,
        releases_queued: particulars.releases_queued,
    }
}

fn particulars_from_proto(particulars: pb::AuditParticulars) -> Particulars {
    let ids = |texts: Vec<String>| texts.into_iter().map(Id::from).collect();
    Particulars {
        change: particulars.change,
        author: particulars.author,
        approver: particulars.approver,
        released_in: particulars.released_in,
        rollout: particulars.rollout,
        ids: ids(particulars.ids),
        object_count: particulars.object_count,
        stopped: ids(particulars.stopped),
        resumed: ids(particulars.resumed),
        what: particulars.what,
        reason: particulars.reason,
        releases_queued: particulars.releases_queued,
    }
}

pub(crate) fn decode_record(bytes: &[u8]) -> Result<Record, DecodeError> {
    let record = pb::AuditRecord::decode(bytes)?;
    Ok(Record {
        request_id: request_id_from_proto(&record.request_id)?,
        sequence: record.sequence,
        time_ms: record.time_ms,
        actor: record.actor,
        origin: record.origin,
        action: record.action,
        project: record.project,
        subject: record.subject,
        before_version: record.before_version,
        after_version: record.after_version,
        outcome: record.outcome,
        detail: record.detail,
        charged_to: record.charged_to,
        seal: optional_array(&record.seal, "seal")?,
        particulars: record.particulars.map(particulars_from_proto).unwrap_or_default(),
    })
}

/// Decodes one field of an `AuditRecord` and skips the others.
#[derive(prost::Message)]
struct ProjectOfRecord {
    #[prost(string, tag = "6")]
    project: String,
}

pub(crate) fn decode_record_project(bytes: &[u8]) -> Result<String, DecodeError> {
    Ok(ProjectOfRecord::decode(bytes)?.project)
}
