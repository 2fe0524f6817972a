//! Protobuf conversions of the commands and rows of ID lists.

use bytes::Bytes;
use meridian_proto::raft as pb;
use prost::Message as _;

use super::DecodeError;
use crate::command::Mutation;
use crate::id_list::{ENTRY_BYTES, IdHashes, IdList, IdListChange, IdListRef};
use crate::ids::EnvironmentRef;

pub(super) fn change_to_proto(list: &IdListRef, change: &IdListChange) -> pb::ChangeIdList {
    let IdListChange { added, removed, replace, expect_checksum, accept_removal, message } = change.clone();
    let (list, added, removed) = (Some(ref_to_proto(list)), added.0, removed.0);
    pb::ChangeIdList { list, added, removed, replace, expect_checksum, accept_removal, message }
}

pub(super) fn change_from_proto(change: pb::ChangeIdList) -> Result<Mutation, DecodeError> {
    let pb::ChangeIdList { list, added, removed, replace, expect_checksum, accept_removal, message } = change;
    let added = IdHashes::parse(added).map_err(|_| DecodeError::Field("added"))?;
    let removed = IdHashes::parse(removed).map_err(|_| DecodeError::Field("removed"))?;
    let change = IdListChange { added, removed, replace, expect_checksum, accept_removal, message };
    Ok(Mutation::ChangeIdList { list: ref_from_proto(list)?, change })
}

pub(super) fn ref_to_proto(IdListRef { environment, name }: &IdListRef) -> pb::IdListRef {
    pb::IdListRef {
        project: environment.project.to_string(),
        environment: environment.environment.to_string(),
        name: name.as_str().to_owned(),
    }
}

pub(super) fn ref_from_proto(list: Option<pb::IdListRef>) -> Result<IdListRef, DecodeError> {
    let list = list.ok_or(DecodeError::Field("list"))?;
    Ok(IdListRef {
        environment: EnvironmentRef::parse(&list.project, &list.environment)?,
        name: list.name.parse().map_err(|_| DecodeError::Field("name"))?,
    })
}

pub(crate) fn id_list_row(list: &IdList) -> Vec<u8> {
    let IdList { ids, checksum, changed_at_ms, file_id, file_created_at_ms, file_entries } = *list;
    pb::IdListRow { ids, checksum, changed_at_ms, file_id, file_created_at_ms, file_entries }.encode_to_vec()
}

pub(crate) fn read_id_list_row(row: &[u8]) -> Result<IdList, DecodeError> {
    let pb::IdListRow { ids, checksum, changed_at_ms, file_id, file_created_at_ms, file_entries } =
        pb::IdListRow::decode(row)?;
    Ok(IdList { ids, checksum, changed_at_ms, file_id, file_created_at_ms, file_entries })
}

pub(crate) fn id_list_chunk_row(entries: &Bytes) -> Vec<u8> {
    pb::IdListChunkRow { entries: entries.clone() }.encode_to_vec()
}

pub(crate) fn read_id_list_chunk_row(row: &[u8]) -> Result<Bytes, DecodeError> {
    let entries = pb::IdListChunkRow::decode(row)?.entries;
    if entries.len().is_multiple_of(ENTRY_BYTES) { Ok(entries) } else { Err(DecodeError::Field("entries")) }
}
