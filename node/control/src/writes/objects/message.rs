//! Writes the message of a release that changes objects: `gate/checkout off: cart is slow`.
//!
//! Messages are stored, and `meridian apply` recognizes a change of objects in the history by this wording, so it stays.

use meridian_model::bounds::MAX_TEXT_BYTES;
use meridian_model::queue::ObjectChange;

use crate::writes::draft::Derived;
use crate::writes::proposal::Attempt;
use crate::writes::queue;
use crate::writes::wording::what_was_done;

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
