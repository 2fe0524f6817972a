//! Writes the message of a release that changes objects: `gate/checkout off: cart is slow`.
//!
//! Messages are stored, and `meridian apply` recognizes a change of objects in the history by this wording, so it stays.

use meridian_model::bounds::MAX_TEXT_BYTES;
use meridian_model::queue::{Intent, ObjectChange};
use meridian_proto::formats::quoted_id;

use super::Derived;
use crate::writes::attempt::Attempt;
use crate::writes::queue;

pub(super) fn message(attempt: &Attempt<'_>, Derived { draft, ids, changes, .. }: &Derived) -> String {
    if !attempt.queued.is_empty() {
        let parts = attempt.queued.iter().map(|(_, change)| queue::describe_release(change));
        let mut message = parts.collect::<Vec<_>>().join("; ");
        message.truncate(message.floor_char_boundary(MAX_TEXT_BYTES));
        return message;
    }
    let done = draft.positions.iter().map(|position| {
        let id = &*ids[*position];
        match &changes[*position] {
            ObjectChange::Put(_) | ObjectChange::Merge(_)
                if draft.documents().all(|edited| edited.new.get(id).is_none()) =>
            {
                (id, &ObjectChange::Delete)
            }
            ObjectChange::Resume => match draft.newest.new.get(id).map(|object| object.enabled) {
                None => (id, &ObjectChange::Delete),
                Some(Some(true)) => (id, &ObjectChange::Switch(true)),
                Some(_) => (id, &ObjectChange::Switch(false)),
            },
            change => (id, change),
        }
    });
    let own = &attempt.write.options.message;
    let done = what_was_done(done, MAX_TEXT_BYTES - own.len());
    let separator = if done.is_empty() || own.is_empty() { "" } else { ": " };
    format!("{done}{separator}{own}")
}

/// Names the changes, switches first. It allows for a colon and a space within `most_bytes`.
pub(in crate::writes) fn what_was_done<'a>(
    changes: impl Iterator<Item = (&'a str, &'a ObjectChange)>,
    most_bytes: usize,
) -> String {
    let mut changes: Vec<_> = changes.collect();
    changes.sort_by_key(|(_, change)| change.switch().is_none());
    let mut remaining_bytes = most_bytes - "and 10000 more: ".len();
    let parts = changes.iter().map_while(|(id, change)| {
        let id = quoted_id(id);
        let part = match (change.switch(), change) {
            (Some(true), _) => format!("{id} on"),
            (Some(false), _) => format!("{id} off"),
            (None, ObjectChange::AsInVersion(version)) => format!("{id} as in {version}"),
            (None, _) if change.intent() == Intent::Delete => format!("{id} deleted"),
            (None, ObjectChange::Resume) => format!("{id} resumed"),
            (None, _) => format!("{id} set"),
        };
        remaining_bytes = remaining_bytes.checked_sub(part.len() + ", ".len())?;
        Some(part)
    });
    let mut parts: Vec<_> = parts.collect();
    if parts.len() < changes.len() {
        parts.push(format!("and {} more", changes.len() - parts.len()));
    }
    parts.join(", ")
}
