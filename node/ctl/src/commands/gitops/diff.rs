//! Diffs of documents. They ignore layout, and show each number as it is written, because readers keep numbers that do
//! not fit into 64 bits. The order of keys counts only in plain JSON, whose readers may take the first match.
//! A text is compared line by line, as it is.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::io::{self, Write};
use std::panic::resume_unwind;
use std::thread;
use std::time::Duration;

use serde::Deserialize;
use serde::ser::{Error as _, Serialize, Serializer};
use serde_json::value::RawValue;

use crate::format::DocumentFormat;
use crate::text::clean_json;

/// Unrelated documents take quadratic time. After the timeout the diff is correct but not minimal.
const DIFF_TIMEOUT: Duration = Duration::from_secs(2);

/// As `serde_json`'s bound. A deeper document is compared as text.
const MAX_DEPTH: usize = 128;

/// A few screens for one document.
const MAX_LINES: usize = 200;
const MAX_LINE_BYTES: usize = 400;

/// For all diffs of a plan. GitHub drops a summary of more than 1 MiB.
const MAX_BYTES: usize = 256 << 10;

/// Diffs two named documents.
pub(crate) fn unified(format: Option<DocumentFormat>, from: (&str, &[u8]), to: (&str, &[u8])) -> String {
    let sorts = format != Some(DocumentFormat::Json);
    let lines = |document: &[u8]| {
        if format.is_some_and(DocumentFormat::is_opaque) {
            visible(document)
        } else {
            formatted(document, sorts)
        }
    };
    let (old, new) = thread::scope(|scope| {
        let old = scope.spawn(|| lines(from.1));
        let new = lines(to.1);
        (old.join().unwrap_or_else(|panic| resume_unwind(panic)), new)
    });
    similar::TextDiff::configure()
        .timeout(DIFF_TIMEOUT)
        .diff_lines(old, new)
        .unified_diff()
        .header(from.0, to.0)
        .to_string()
}

/// Prints the beginning of each diff, and says what it leaves out.
#[derive(Default)]
pub(super) struct Excerpts {
    printed_bytes: usize,
}

impl Excerpts {
    pub(super) fn write(&mut self, diff: &str, to: &mut dyn Write) -> io::Result<()> {
        let mut lines = diff.lines();
        for _ in 0..MAX_LINES {
            if self.printed_bytes >= MAX_BYTES {
                break;
            }
            let Some(line) = lines.next() else { break };
            let (shown, rest) = line.split_at(line.floor_char_boundary(MAX_LINE_BYTES));
            self.printed_bytes += shown.len() + 1;
            match rest.len() {
                0 => writeln!(to, "{shown}")?,
                more => writeln!(to, "{shown}… and {more} more bytes: `--full` shows them")?,
            }
        }
        let rest = lines.filter(|line| !line.starts_with("+++ ") && !line.starts_with("--- "));
        let count = |sign| rest.clone().filter(|line| line.starts_with(sign)).count();
        match (count('+'), count('-')) {
            (0, 0) => Ok(()),
            (added, removed) => {
                writeln!(to, "… and {added} added and {removed} removed lines: `--full` shows them")
            }
        }
    }
}

/// Keeps tabs, and escapes what a terminal would hide or obey, so that a changed line ending shows.
fn visible(text: &[u8]) -> String {
    let parts: Vec<_> = String::from_utf8_lossy(text).split('\t').map(clean_json).collect();
    parts.join("\t").replace('\u{feff}', "\\ufeff")
}

/// Formatted JSON; other bytes as they are.
fn formatted(document: &[u8], sorts: bool) -> String {
    let formatted = serde_json::from_slice(document)
        .and_then(|value| serde_json::to_string_pretty(&Formatted { value, depth: 0, sorts }))
        .map(|text| text + "\n");
    clean_json(&formatted.unwrap_or_else(|_| String::from_utf8_lossy(document).into_owned()))
}

struct Formatted<'a> {
    value: &'a RawValue,
    depth: usize,
    sorts: bool,
}

/// Borrows from the document unless it has escapes.
#[derive(Deserialize, PartialEq, Eq, PartialOrd, Ord)]
struct Key<'a>(#[serde(borrow)] Cow<'a, str>);

impl Serialize for Formatted<'_> {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        let text = self.value.get();
        let inner = |value| Formatted { value, depth: self.depth + 1, sorts: self.sorts };
        match text.as_bytes().first() {
            _ if self.depth > MAX_DEPTH => Err(S::Error::custom("too deep")),
            Some(b'{') => {
                let members: BTreeMap<Key<'_>, &RawValue> =
                    serde_json::from_str(text).map_err(S::Error::custom)?;
                let mut members = Vec::from_iter(members);
                if !self.sorts {
                    // Each value is a slice of the text.
                    members.sort_by_key(|(_, value)| value.get().as_ptr());
                }
                to.collect_map(members.into_iter().map(|(key, value)| (key.0, inner(value))))
            }
            Some(b'[') => {
                let items: Vec<&RawValue> = serde_json::from_str(text).map_err(S::Error::custom)?;
                to.collect_seq(items.into_iter().map(inner))
            }
            Some(b'"') if text.contains('\\') => {
                serde_json::from_str::<String>(text).map_err(S::Error::custom)?.serialize(to)
            }
            _ => self.value.serialize(to),
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    fn diff(from: &str, to: &str) -> String {
        unified(None, ("a", from.as_bytes()), ("b", to.as_bytes()))
    }

    #[test]
    fn diff_shows_numbers_of_any_size_and_ignores_layout() {
        for (from, to) in [
            ("100000000000000000001", "100000000000000000009"),
            ("0.10000000000000000001", "0.10000000000000000002"),
            ("1e999", "2e999"),
        ] {
            let shown = diff(&format!(r#"{{"n":[{from}]}}"#), &format!(r#"{{"n":[{to}]}}"#));
            assert!(shown.contains(&format!("-    {from}\n+    {to}\n")), "{shown}");
        }
        assert_eq!(diff(r#"{"a":"\u0078","b":[ ]}"#, " {\"b\": [],\n \"a\": \"x\"}\n"), "");
        assert!(diff("1", &("[".repeat(10_000) + &"]".repeat(10_000))).contains("+[[["));
    }

    #[test]
    fn excerpts_bound_lines_and_total_and_count_the_rest() {
        let long = diff("[]", &serde_json::to_string(&vec!["ü".repeat(300); 1_000]).unwrap());
        let mut excerpts = Excerpts::default();
        let mut printed = Vec::new();
        for _ in 0..100 {
            excerpts.write(&long, &mut printed).unwrap();
        }
        let printed = String::from_utf8(printed).unwrap();
        assert!(printed.len() < 2 * MAX_BYTES, "{}", printed.len());
        assert!(printed.contains("ü… and 206 more bytes"));
        assert!(printed.contains("\n… and 806 added and 0 removed lines"));
        assert!(printed.ends_with("\n… and 1002 added and 1 removed lines: `--full` shows them\n"));
    }
}
