//! Gives a release the ids that it changes, so that a history need not read its document, and describes them in answers.
//!
//! The record only saves work, because a node compares a release that has none. So a write never fails for it.

use meridian_flags::description::{Values, describe};
use meridian_flags::objects::changed_ids;
use meridian_model::facts::{ChangedIds, ObjectEdit};
use meridian_model::{Document, Mutation};
use tokio::time::timeout;

use super::Effect;
use super::documents::Documents;
use super::log::Log;
use super::proposal::{Attempt, Proposal};

/// A publish does not index a document up to this size only for the record. That would slow down the cheapest publishes
/// the most, and a node compares such a release in less than a millisecond.
const MAX_UNRECORDED_BYTES: u64 = 16 << 10;

/// More do not fit on a screen.
const MAX_DESCRIBED: usize = 20;

/// What a document changes in the newest one.
pub(super) struct Described {
    pub(super) record: ChangedIds,
    pub(super) words: Vec<String>,
}

/// Adds the record, unless the preparation has made it. A change of objects, a rollback and a check of pins do that.
pub(super) async fn record_changes(log: &Log<'_>, documents: &Documents<'_>, proposal: &mut Proposal) {
    let Proposal { mutation: Some(Mutation::Publish { document, .. }), facts: Some(facts), receipt, .. } =
        proposal
    else {
        return;
    };
    let is_worthwhile = document.size_bytes > MAX_UNRECORDED_BYTES || documents.has_indexed(document);
    if facts.changed.is_none() && receipt.effect == Effect::Released && is_worthwhile {
        // Boxed, so that it does not enlarge the future of a small publish.
        facts.changed = Box::pin(compare_in_time(log, documents, document)).await;
    }
}

/// `None` for a first release, and if the comparison fails or would take much of the request's time,
/// because a rollback must not fail for its words.
pub(super) async fn describe_document(attempt: &Attempt<'_>, new: &Document) -> Option<Described> {
    let Attempt { directory, documents, write, sender, .. } = *attempt;
    let head = directory.head(&write.at);
    let described = documents.compare(directory.release(&write.at, head)?, new, move |before, after| {
        let mut changed = changed_ids(before, after);
        let record = ChangedIds::new(head, &changed);
        changed.sort_by_key(|it| it.edit != ObjectEdit::Deleted);
        let others = changed.split_off(MAX_DESCRIBED.min(changed.len()));
        let summary = match (others.len(), others.iter().filter(|it| it.edit == ObjectEdit::Deleted).count())
        {
            (0, _) => None,
            (count, 0) => Some(format!("and {count} more")),
            (count, deleted) => Some(format!("and {count} more, {deleted} of them deleted")),
        };
        let first = changed.iter().map(|it| describe(before, after, &it.id, None, Values::Shown));
        Described { record, words: first.chain(summary).collect() }
    });
    timeout(sender.time_left() / 4, Box::pin(described)).await.ok()?.ok()?.ok()
}

/// Leaves half of the request's time to the log.
async fn compare_in_time(log: &Log<'_>, documents: &Documents<'_>, new: &Document) -> Option<ChangedIds> {
    timeout(log.sender.time_left() / 2, compare_with_newest(log, documents, new)).await.ok()?
}

/// `None` for a first release, and if a document cannot be read or has no index.
async fn compare_with_newest(log: &Log<'_>, documents: &Documents<'_>, new: &Document) -> Option<ChangedIds> {
    documents.check_leader_for_commit().ok()?;
    let at = &log.write.at;
    let view = log.view();
    let head = view.directory.head(at);
    let old = view.directory.release(at, head)?;
    let changed = documents.compare(old, new, move |old, new| ChangedIds::new(head, &changed_ids(old, new)));
    changed.await.ok()?.ok()
}
