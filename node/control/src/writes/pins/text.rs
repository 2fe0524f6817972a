//! Finds out whether a text undoes a pinned change. A text has no fields to compare, so its blocks of lines stand in for them.

use std::ops::Range;
use std::time::Instant;

use meridian_proto::formats::without_byte_order_mark;
use similar::{Algorithm, DiffOp, DiffTag, capture_diff_slices_deadline};

/// Whether `next` has a block of lines as it was `before` a change, and not as it was `after` that change.
///
/// The diffs place each block by its context, so an edit of other lines does not hide it. Their result is only a rough one after
/// the deadline, and the text then counts as undoing the change.
pub(super) fn undoes(before: &[u8], after: &[u8], next: &[u8], deadline: Instant) -> bool {
    let [before, after, next] = [before, after, next].map(lines);
    let diff = |old, new| capture_diff_slices_deadline(Algorithm::Myers, old, new, Some(deadline));
    let change = diff(&before, &after);
    let from_before = diff(&before, &next);
    let from_after = diff(&after, &next);
    let mut blocks = change.iter().filter(|block| block.tag() != DiffTag::Equal);
    Instant::now() >= deadline
        || blocks
            .any(|block| keeps(&from_before, block.old_range()) && !keeps(&from_after, block.new_range()))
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
    use std::time::Duration;

    use super::*;

    fn judge(texts: [&str; 3], time: Duration) -> bool {
        let [before, after, next] = texts.map(|text| text.replace(' ', "\n"));
        undoes(before.as_bytes(), after.as_bytes(), next.as_bytes(), Instant::now() + time)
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
                judge([before, after, next], Duration::from_secs(600)),
                expected,
                "{before} / {after} / {next}"
            );
        }
    }

    #[test]
    fn text_that_cannot_be_compared_in_time_counts_as_undoing() {
        assert!(judge(["a bad", "a good", "b good"], Duration::ZERO));
    }
}
