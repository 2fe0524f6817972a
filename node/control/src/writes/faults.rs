//! Tells the writer about flags that nodes cannot evaluate.
//!
//! The warnings come after the write has committed and given up its turn. So the check can delay a receipt, but no change.

use std::time::Duration;

use meridian_evaluation::Review;
use meridian_flags::edits::{Change, Content, Rewording};
use meridian_flags::findings::{Finding, rule};
use meridian_flags::objects::{Id, ObjectError};
use meridian_serve::reads::access::Access;
use meridian_serve::reviews::{Pending, has_readers};

use super::receipt::Written;
use super::{Author, Mode, Pace, Receipt, Sender, Write};
use crate::writes::draft::Edited;

/// As many as for any other rule.
const MAX_FINDINGS: usize = 10;

/// An operator in an emergency waits no longer for warnings, and neither does a mirror, whose next sync may bring a switch.
const URGENT_PATIENCE: Duration = Duration::from_secs(1);

pub(super) async fn warn_of_faults(access: &Access, sender: &Sender, write: &Write, receipt: &mut Receipt) {
    let (Some(written), Author::Operator(_)) = (receipt.written.take(), &sender.author) else {
        return;
    };
    let Written { document, ids } = *written;
    let at = &write.at;
    if !has_readers(&access.replica.catalog().view().directory, at, document.format) {
        return;
    }
    let options = &write.options;
    let is_urgent = options.mode == Mode::Commit && (options.pace == Pace::Now || options.mirror.is_some());
    // The receipt must reach the client before its deadline.
    let patience = (sender.time_left() / 2).min(if is_urgent { URGENT_PATIENCE } else { Duration::MAX });
    let key = (document.format, document.digest);
    let review = match access.reviews.review(at, key, patience, async { Some(document) }).await {
        Ok(review) => review,
        Err(Pending) => {
            let text = format!(
                "the leader has not yet checked that nodes can evaluate each flag: `meridian flag list {at}` shows \
                     the result for a published document"
            );
            return receipt.warnings.push(Finding::warning(rule::EVALUATION_UNCHECKED, text));
        }
    };
    let mut faults =
        review.faults().iter().filter(|fault| ids.as_ref().is_none_or(|ids| ids.contains(&fault.id)));
    receipt.warnings.extend(
        faults
            .by_ref()
            .take(MAX_FINDINGS)
            .map(|fault| Finding::warning(rule::EVALUATION_FAILS, fault.message.clone()).at(&fault.path)),
    );
    if let more @ 1.. = faults.count() {
        let text = format!("nodes cannot evaluate {more} more flags: `meridian flag list {at}` shows all");
        receipt.warnings.push(Finding::warning(rule::DOCUMENT_MORE, text));
    }
}

/// Refuses a value from `flag create` or from a form of the page that would turn the feature off for browsers. Blocks.
pub(super) fn refuse_unreadable_values(edited: &Edited, changes: &[(Id, Change)]) -> Result<(), ObjectError> {
    let Edited { old_authored: old, new_authored: new, .. } = edited;
    let is_form =
        |change: &Change| matches!(change, Change::Reword(Rewording { content: Content::Rules(_), .. }));
    let forms = changes.iter().filter(|(_, change)| is_form(change));
    let findings: Vec<_> = forms
        .filter_map(|(id, _)| {
            let message = Review::new_flaw(
                new.format(),
                old.get(id).map(|object| old.source(object)),
                new.source(new.get(id)?),
            )?;
            Some(Finding::error(rule::OBJECTS_RULES, message).at(format!("{id}#rules")))
        })
        .collect();
    if findings.is_empty() { Ok(()) } else { Err(ObjectError::Invalid(findings)) }
}
