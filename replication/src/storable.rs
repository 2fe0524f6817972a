//! The check that every log entry passes before it is proposed.
//!
//! A committed entry that the log, a message or a snapshot refuses would fail on all members, and again at each
//! start.

use meridian_model::bounds::{MAX_QUEUED_CHANGE_BYTES, MAX_SMALL_ROW_BYTES};
use meridian_model::command::Amendment;
use meridian_model::id_list::HASH_BYTES;
use meridian_model::{Command, Mutation, wire};

use crate::storage::log::MAX_ENTRY_BYTES;
use crate::storage::snapshot::{MAX_MEMBERSHIP_BYTES, Meta};
use crate::types::{LeaderId, LogId, Membership, StoredMembership};

/// Leaves space for the append request around the entry, which has the same bound as the log.
const MAX_COMMAND_BYTES: usize = MAX_ENTRY_BYTES - (1 << 10);

/// Bounds the texts of a command, which every member keeps in memory. A row holds texts of two commands at most, such as
/// the label of a key and the prefix of its successor. The row of rollouts holds more, and truncates them.
const MAX_FIELD_BYTES: usize = MAX_SMALL_ROW_BYTES / 3;

#[derive(Clone, Copy)]
pub(crate) enum Proposal<'a> {
    /// A command and its encoding.
    Command(&'a Command, &'a [u8]),
    Membership(&'a Membership),
}

pub(crate) fn check(proposal: Proposal<'_>) -> Result<(), String> {
    let within = |what: &str, bytes: usize, limit: usize, remedy: &str| {
        if bytes <= limit {
            Ok(())
        } else {
            Err(format!("{what} would take {bytes} bytes, and at most {limit} can be stored: {remedy}"))
        }
    };
    match proposal {
        Proposal::Command(command, encoded) => {
            within("the change", encoded.len(), MAX_COMMAND_BYTES, "split it")?;
            if let Mutation::Amend { amendment: Amendment::Enqueue(change), .. } = &command.mutation {
                return within("the queued change", change.size_bytes(), MAX_QUEUED_CHANGE_BYTES, "split it");
            }
            let fields = encoded.len().saturating_sub(bulk_bytes(command));
            within("the names and texts of the change", fields, MAX_FIELD_BYTES, "shorten or split it")
        }
        Proposal::Membership(membership) => {
            let remedy = "remove members, or shorten their addresses";
            within("the membership", membership_bytes(membership), MAX_MEMBERSHIP_BYTES, remedy)
        }
    }
}

/// The size of a membership in a snapshot, at any position of the log.
pub(crate) fn membership_bytes(membership: &Membership) -> usize {
    let last = LogId { leader_id: LeaderId { term: u64::MAX, node_id: u64::MAX }, index: u64::MAX };
    Meta::encode_membership(&StoredMembership::new(Some(last), membership.clone())).len()
}

/// The part of a command that has bounds of its own: documents, ids and facts.
fn bulk_bytes(command: &Command) -> usize {
    let mutation = &command.mutation;
    let own_bytes = match mutation {
        Mutation::ChangeIdList { change, .. } => {
            (change.added.iter().len() + change.removed.iter().len()) * HASH_BYTES
        }
        _ => mutation.documents().map(|document| document.stored.len()).sum(),
    };
    own_bytes + command.facts.as_deref().map_or(0, wire::facts_bytes)
}

#[cfg(test)]
mod tests;
