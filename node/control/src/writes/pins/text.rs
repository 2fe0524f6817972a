//! Finds out whether a text undoes a pinned change. A text has no fields to compare, so its blocks of lines stand in for them.

use std::ops::Range;
use std::time::{Duration, Instant};

use meridian_flags::objects::REST;
use meridian_flags::pins::{Effect, PinHit, Ruling, Writer};
use meridian_model::Document;
use meridian_model::pin::{Cause, Pin};
use meridian_proto::formats::without_byte_order_mark;
use meridian_serve::objects;
use similar::{Algorithm, DiffOp, DiffTag, capture_diff_slices_deadline};

use super::Pins;
use crate::writes::WriteError;

/// Unrelated texts take quadratic time to compare.
const TIMEOUT: Duration = Duration::from_secs(1);

/// The texts around a pinned change.
struct Texts<'a> {
    before: &'a [u8],
    after: &'a [u8],
    newest: &'a [u8],
    next: &'a [u8],
}

impl Pins<'_> {
    /// Judges a text anew by the lines that each pinned change has touched, because a pin knows only a text's digest.
    pub(super) async fn check_text(
        &self,
        writer: &Writer,
        document: &Document,
        ruling: &mut Ruling,
    ) -> Result<(), WriteError> {
        for (number, pin) in self.all().into_iter().filter(|(_, pin)| &*pin.id == REST) {
            let is_refused =
                ruling.hits.iter().any(|hit| hit.number == number && hit.effect == Effect::Stops);
            let (if_undone, if_agreed) = (writer.if_undone(&pin), writer.if_agreed());
            // This is the very text that was taken back.
            if is_refused && pin.cause == Cause::TakenBack || if_undone == if_agreed {
                continue;
            }
            let effect = if self.undoes_lines(&pin, document).await? { if_undone } else { if_agreed };
            ruling.hits.retain(|hit| hit.number != number);
            ruling.hits.extend(effect.map(|effect| PinHit { number, pin, effect }));
        }
        Ok(())
    }

    async fn undoes_lines(&self, pin: &Pin, document: &Document) -> Result<bool, WriteError> {
        let Self { directory, documents, write, .. } = self;
        let newest = directory.find_release(&write.at, directory.head(&write.at))?;
        let after = directory.release(&write.at, pin.version);
        let before = after.and_then(|after| directory.replaced_by(&write.at, after));
        if newest.digest == document.digest {
            return Ok(false);
        }
        // The history no longer tells what the change was.
        let Some((before, after)) = before.zip(after) else { return Ok(true) };
        let before = documents.index_of(before).await?.map_err(objects::Error::from)?;
        let after = documents.index_of(after).await?.map_err(objects::Error::from)?;
        let newest = documents.index_of(&newest).await?.map_err(objects::Error::from)?;
        let next = documents.index(document).await?.map_err(objects::Error::from)?;
        let cause = pin.cause;
        let compare = move || {
            let [before, after, newest, next] =
                [&before, &after, &newest, &next].map(|it| &it.document()[..]);
            Ok(undoes(cause, &Texts { before, after, newest, next }, Instant::now() + TIMEOUT))
        };
        documents.run(compare).await
    }
}

/// Whether the next text changes a block of lines that an edit holds, or has one that was taken back.
///
/// The diffs place each block by its context, so an edit of other lines does not hide it. Their result is only a rough one after
/// the deadline, and the text then counts as undoing the change.
fn undoes(cause: Cause, texts: &Texts<'_>, deadline: Instant) -> bool {
    let [before, after, newest, next] = [texts.before, texts.after, texts.newest, texts.next].map(lines);
    let diff = |old, new| capture_diff_slices_deadline(Algorithm::Myers, old, new, Some(deadline));
    let change = diff(&before, &after);
    let from_after = diff(&after, &next);
    let blocks = change.iter().filter(|block| block.tag() != DiffTag::Equal);
    let mut changed = blocks.filter(|block| !keeps(&from_after, block.new_range()));
    let is_undone = if cause == Cause::ByHand {
        // A later edit of the same lines has its own pin.
        let since = diff(&after, &newest);
        changed.any(|block| keeps(&since, block.new_range()))
    } else {
        let from_before = diff(&before, &next);
        changed.any(|block| keeps(&from_before, block.old_range()))
    };
    is_undone || Instant::now() >= deadline
}

/// Without what an editor changes by itself: line endings, trailing spaces and a byte order mark.
fn lines(text: &[u8]) -> Vec<&[u8]> {
    let text = without_byte_order_mark(text);
    text.trim_ascii_end().split(|byte| *byte == b'\n').map(<[u8]>::trim_ascii_end).collect()
}

/// Whether a diff leaves these old lines as they are. An empty range is a place between two lines, where it must add none.
fn keeps(diff: &[DiffOp], lines: Range<usize>) -> bool {
    let first = diff.partition_point(|step| step.old_range().end < lines.start);
    let mut near = diff[first..].iter().take_while(|step| step.old_range().start <= lines.end);
    if lines.is_empty() {
        near.all(|step| step.new_range().len() <= step.old_range().len())
    } else {
        let covers = |old: Range<usize>| old.start <= lines.start && lines.end <= old.end;
        near.any(|step| step.tag() == DiffTag::Equal && covers(step.old_range()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn judge(cause: Cause, texts: [&str; 4], time: Duration) -> bool {
        let texts = texts.map(|text| text.replace(' ', "\n"));
        let [before, after, newest, next] = texts.each_ref().map(String::as_bytes);
        undoes(cause, &Texts { before, after, newest, next }, Instant::now() + time)
    }

    #[test]
    fn text_keeps_the_lines_of_an_edit() {
        for (newest, next, expected) in [
            ("a b good c", "A b good c d", false),
            ("a b good c", "a b bad c", true),
            ("a b good c", "a b better c", true),
            ("a b good c", "a b c", true),
            ("a b better c", "A b better c", false),
        ] {
            let texts = ["a b bad c", "a b good c", newest, next];
            assert_eq!(judge(Cause::ByHand, texts, Duration::from_secs(600)), expected, "{newest} / {next}");
        }
    }

    #[test]
    fn text_undoes_a_block_whatever_happens_to_other_lines() {
        for (before, after, next, expected) in [
            // The change has corrected a line.
            ("a b bad c", "a b good c", "A b bad c", true),
            ("a b bad c", "a b good c", "a B bad C new", true),
            ("a b bad c", "a b good c", "\u{feff}a\r b\r bad\r c\r ", true),
            ("a b bad c", "a b good c", "A b good c", false),
            ("a b bad c", "a b good c", "a b better c", false),
            ("a b bad c", "a b good c", "a b c", false),
            // It has deleted lines.
            ("a bad worse c", "a c", "A bad worse c", true),
            ("a bad worse c", "a c", "a bad fine c", false),
            ("a b b c", "a b c", "A a b c", false),
            // It has added lines.
            ("a b c d", "a b limit c d", "A b c d", true),
            ("a b c d", "a b limit c d", "a B c d", true),
            ("a b c d", "a b limit c d", "A b limit c d", false),
            ("a b c d", "a b limit c d", "a b other c d", false),
            // It has two blocks, and the same line stands in another place.
            ("bad a b worse", "good a b fine", "good a b worse", true),
            ("one off x two off", "one on x two off", "one on x two off y", false),
        ] {
            assert_eq!(
                judge(Cause::TakenBack, [before, after, after, next], Duration::from_secs(600)),
                expected,
                "{before} / {after} / {next}"
            );
        }
    }

    #[test]
    fn text_that_cannot_be_compared_in_time_counts_as_undoing() {
        assert!(judge(Cause::TakenBack, ["a bad", "a good", "a good", "b good"], Duration::ZERO));
    }
}
