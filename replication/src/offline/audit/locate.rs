//! Finds the record whose bytes were changed where the engine cannot say more than that its file does not add up: one
//! flipped byte costs it all that it wrote after that one.
//!
//! Looks through the file itself for what is nearly one of the rows that should be in it. The hash in a row is what it is
//! recognised by: no other row has it.

use std::collections::HashMap;
use std::fs::File;
use std::io::{self, Read as _};
use std::path::Path;

use meridian_model::audit::{Head, Link};

/// Read at once.
const BLOCK_BYTES: usize = 1 << 20;

/// More than any row takes: five texts of at most 256 bytes, two names, two ids, and numbers.
const LONGEST_ROW_BYTES: usize = 4 << 10;

/// With which a row begins: the tag and length of its hash.
const HASH_TAG: [u8; 2] = [0x0a, 0x20];

/// The tag of the record in a row.
const RECORD_TAG: u8 = 0x12;

/// What a row is recognised by.
const ANCHOR_BYTES: usize = 8;

/// Where in a row: at either end of its hash, so that one changed byte leaves one of them.
const ANCHORS_AT: [usize; 2] = [2, 26];

/// The first of these rows, by number, of which the file holds a changed copy.
pub(super) fn changed_row(file: &Path, rows: &[(u64, Vec<u8>)]) -> io::Result<Option<u64>> {
    let anchors = anchors(rows);
    let mut first = None;
    look_through(file, |window| {
        first = [first, changed_within(window, rows, &anchors)].into_iter().flatten().min();
    })?;
    Ok(first)
}

/// Whether the file holds a record after this one, whole or damaged, and whether or not the engine finds its way to it.
pub(super) fn goes_on_after(file: &Path, newest: Head) -> io::Result<bool> {
    let successor = [&HASH_TAG[..], &newest.hash].concat();
    let mut goes_on = false;
    look_through(file, |window| {
        // One changed byte leaves the hash that names this record, or the record after the hash.
        goes_on |= newest != Head::default() && window.windows(successor.len()).any(|row| row == successor)
            || (0..window.len())
                .filter_map(|at| record_at(&window[at..]))
                .any(|later| later > newest.sequence);
    })?;
    Ok(goes_on)
}

/// Shows the file in pieces that overlap by more than a row.
fn look_through(file: &Path, mut look: impl FnMut(&[u8])) -> io::Result<()> {
    let mut file = File::open(file)?;
    let mut window = Vec::new();
    loop {
        let read = file.by_ref().take(BLOCK_BYTES as u64).read_to_end(&mut window)?;
        look(&window);
        if read == 0 {
            return Ok(());
        }
        window.drain(..window.len().saturating_sub(LONGEST_ROW_BYTES));
    }
}

/// The number of the record whose field in a row begins here, if one does.
fn record_at(bytes: &[u8]) -> Option<u64> {
    let (length, rest) = match *bytes {
        [RECORD_TAG, length @ ..0x80, ref rest @ ..] => (usize::from(length), rest),
        [RECORD_TAG, low, high @ ..0x80, ref rest @ ..] => {
            (usize::from(low & 0x7f) | usize::from(high) << 7, rest)
        }
        _ => return None,
    };
    // It begins with its number.
    let record = rest.get(..length).filter(|record| record.first() == Some(&0x08))?;
    let link = Link { previous_hash: [0; 32], record: record.into() };
    let record =
        link.record().ok().filter(|record| !record.action.is_empty() && !record.outcome.is_empty())?;
    Some(record.sequence)
}

fn anchors(rows: &[(u64, Vec<u8>)]) -> HashMap<[u8; ANCHOR_BYTES], (usize, usize)> {
    let mut anchors = HashMap::new();
    for (nth, (_, row)) in rows.iter().enumerate() {
        for at in ANCHORS_AT {
            // Zeros, before the first record, are everywhere.
            if let Some(anchor) =
                row.get(at..).and_then(|rest| rest.first_chunk()).filter(|a| **a != [0; ANCHOR_BYTES])
            {
                anchors.insert(*anchor, (nth, at));
            }
        }
    }
    anchors
}

fn changed_within(
    bytes: &[u8],
    rows: &[(u64, Vec<u8>)],
    anchors: &HashMap<[u8; ANCHOR_BYTES], (usize, usize)>,
) -> Option<u64> {
    let found = bytes.windows(ANCHOR_BYTES).enumerate().filter_map(|(at, window)| {
        // Much of the file is.
        if window == [0; ANCHOR_BYTES] {
            return None;
        }
        let (nth, before) = *anchors.get(window.first_chunk()?)?;
        let (sequence, row) = &rows[nth];
        let start = at.checked_sub(before)?;
        let copy = bytes.get(start..start + row.len())?;
        let same = copy.iter().zip(row).filter(|(one, other)| one == other).count();
        // Fewer: what names the hash of this row, and is another one.
        (same < row.len() && same > row.len() * 3 / 4).then_some(*sequence)
    });
    found.min()
}
