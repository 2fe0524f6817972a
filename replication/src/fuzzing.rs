//! Exposes private parsers to `chaos/fuzz`. Not a stable interface.

use openraft::raft::{
    AppendEntriesRequest, AppendResult, ConflictHint, TransferLeaderRequest, VoteRequest, VoteResponse,
};
use prost::Message;

use crate::types::{Entry, SnapshotMeta, StoredMembership, TypeConfig};
use crate::wire::Wire;

/// Decodes a peer message of the type that `kind` selects, and checks that it survives a round trip.
pub fn peer_message(kind: u8, bytes: &[u8]) {
    match kind % 9 {
        0 => check::<AppendEntriesRequest<TypeConfig>>(bytes),
        1 => check::<ConflictHint<TypeConfig>>(bytes),
        2 => check::<AppendResult<TypeConfig>>(bytes),
        3 => check::<VoteRequest<TypeConfig>>(bytes),
        4 => check::<VoteResponse<TypeConfig>>(bytes),
        5 => check::<TransferLeaderRequest<TypeConfig>>(bytes),
        6 => check::<SnapshotMeta>(bytes),
        7 => check::<StoredMembership>(bytes),
        _ => check::<Entry>(bytes),
    }
}

fn check<T: Wire>(bytes: &[u8])
where
    T::Message: Message + Default,
{
    if let Ok(message) = T::Message::decode(bytes)
        && let Ok(value) = T::from_message(message)
    {
        let again = T::Message::decode(&*value.into_message().encode_to_vec());
        let taken = again.map(T::from_message);
        assert!(matches!(taken, Ok(Ok(_))), "what was decoded cannot be decoded again");
    }
}
