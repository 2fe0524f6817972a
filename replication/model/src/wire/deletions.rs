//! Protobuf conversions of deleted environments and projects.

use meridian_proto::raft as pb;
use prost::Message as _;

use super::DecodeError;
use crate::deletion::{Deletion, Owner, Purged};

pub(super) fn owner_to_proto(owner: &Owner) -> pb::Owner {
    pb::Owner { project: owner.project.to_string(), environment: owner.environment_name().to_owned() }
}

pub(super) fn owner_from_proto(owner: &pb::Owner) -> Result<Owner, DecodeError> {
    Ok(Owner::parse(&owner.project, &owner.environment)?)
}

/// Parses what [`Owner`] displays.
pub(super) fn owner_from_text(text: &str) -> Result<Owner, DecodeError> {
    let (project, environment) = text.split_once('/').unwrap_or((text, ""));
    Ok(Owner::parse(project, environment)?)
}

pub(crate) fn deletion_row(deletion: &Deletion) -> Vec<u8> {
    let Deletion { time_ms, by, reason, kept_until_ms } = deletion.clone();
    pb::DeletionRow { time_ms, by, reason, kept_until_ms }.encode_to_vec()
}

pub(crate) fn read_deletion_row(row: &[u8]) -> Result<Deletion, DecodeError> {
    let pb::DeletionRow { time_ms, by, reason, kept_until_ms } = pb::DeletionRow::decode(row)?;
    Ok(Deletion { time_ms, by, reason, kept_until_ms })
}

pub(crate) fn purged_row(Purged { version, last_time_ms, purged_at_ms }: Purged) -> Vec<u8> {
    pb::PurgedRow { version, last_time_ms, purged_at_ms }.encode_to_vec()
}

pub(crate) fn read_purged_row(row: &[u8]) -> Result<Purged, DecodeError> {
    let pb::PurgedRow { version, last_time_ms, purged_at_ms } = pb::PurgedRow::decode(row)?;
    Ok(Purged { version, last_time_ms, purged_at_ms })
}
