//! Reads a file with one id per line, as editors and spreadsheets save it.
//!
//! A doubtful line refuses the whole file, because the hash of a garbled id would silently match no user. Double
//! quotes, as in CSV, mark an id that is meant as it is.

use std::borrow::Cow;

use meridian_client::IdSet;

use crate::error::{CommandError, Kind};
use crate::input;
use crate::names::beginning;

/// Matches the cluster's bound.
const MAX_IDS: usize = 1_000_000;

/// Longer than an email address.
const MAX_ID_BYTES: usize = 256;

/// Holds the largest list of the longest ids.
const MAX_FILE_BYTES: u64 = 256 << 20;

/// The ids in this file, or on stdin for `-`.
pub(crate) fn read(path: &str) -> Result<IdSet, CommandError> {
    let bytes = input::file(path, MAX_FILE_BYTES)?;
    let bytes =
        bytes.ok_or_else(|| format!("it has more than {MAX_FILE_BYTES} bytes: split it over several lists"));
    bytes.and_then(|bytes| parse(&bytes, MAX_IDS)).map_err(|why| {
        CommandError::new(Kind::DocumentRefused, why)
            .about(if path == "-" { "stdin" } else { path })
            .reason("invalid-id-list")
            .hint("nothing was changed; write one id per line, in double quotes if it has unusual characters")
    })
}

fn parse(bytes: &[u8], max_ids: usize) -> Result<IdSet, String> {
    let text = match bytes {
        [0xff, 0xfe, ..] | [0xfe, 0xff, ..] | [_, 0, ..] | [0, ..] => {
            Err("it is UTF-16: save it as UTF-8".to_owned())
        }
        [b'P', b'K', 3, 4, ..] => Err("it is a workbook or a zip archive: save one column as CSV".to_owned()),
        _ => str::from_utf8(bytes).map_err(|error| {
            let line = bytes[..error.valid_up_to()].split(|byte| *byte == b'\n').count();
            format!("line {line} is not UTF-8: save the file as UTF-8")
        }),
    }?;
    // Excel's "CSV (Macintosh)" ends lines with a carriage return.
    let lines = text.split(if text.contains('\n') { '\n' } else { '\r' });
    // Concatenated files have a byte order mark each.
    let lines = (1u64..).zip(lines.map(|line| line.trim_start_matches('\u{feff}').trim()));
    let ids = lines.filter(|(_, line)| !line.is_empty()).map(|(number, line)| {
        id(line).map_err(|why| format!("line {number} is not an id, because {why}: {:?}", beginning(line)))
    });
    let ids: IdSet = ids.collect::<Result<_, _>>()?;
    if ids.len() > max_ids {
        return Err(format!(
            "it has {} ids, and a list holds {max_ids}: split it over several lists",
            ids.len()
        ));
    }
    Ok(ids)
}

fn id(line: &str) -> Result<Cow<'_, str>, &'static str> {
    if line.len() > MAX_ID_BYTES {
        return Err("it has more than 256 bytes");
    }
    if let Some(quoted) = line.strip_prefix('"').and_then(|rest| rest.strip_suffix('"'))
        && !quoted.is_empty()
        && !quoted.replace("\"\"", "").contains('"')
    {
        return Ok(quoted.replace("\"\"", "\"").into());
    }
    let is_number = || line.replace(',', ".").parse::<f64>().is_ok();
    let why = match line.as_bytes() {
        [b'<', b'<', b'<', ..] | [b'=', b'=', b'=', ..] | [b'>', b'>', b'>', ..] => {
            Some("it marks a merge conflict")
        }
        [b'#', ..] | [b'/', b'/', ..] => Some("it is a comment or a spreadsheet's error value"),
        [b'<' | b'{' | b'[', ..] => Some("it looks like HTML or JSON"),
        [.., b'E' | b'e', b'+', _, _] if is_number() => Some("a spreadsheet has rounded this number"),
        _ => line.chars().find_map(|character| match character {
            ',' | ';' | '\t' => Some("it has several columns"),
            '"' => Some("its quotes do not enclose one id"),
            '!'..='~' => None,
            _ if character.is_whitespace() => Some("it has a space"),
            '\0'..='\u{9f}' | '\u{200b}'..='\u{200f}' | '\u{feff}' => Some("it has an invisible character"),
            _ => None,
        }),
    };
    why.map_or(Ok(line.into()), Err)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn id_file_as_people_save_it_gives_its_ids() {
        for (text, ids) in [
            ("", &[][..]),
            ("007\nJörg@example.com", &["007", "Jörg@example.com"]),
            ("\u{feff}a\r\n\r\n b \r\n\u{feff}a\r\n", &["a", "b"]),
            ("a\rb\r", &["a", "b"]),
            ("\"Acme, Inc.\"\n\"#5\"\"\"", &["Acme, Inc.", "#5\""]),
            ("+4930123\n12e45", &["+4930123", "12e45"]),
        ] {
            assert_eq!(parse(text.as_bytes(), 2), Ok(ids.iter().collect()), "{text:?}");
        }
    }

    #[test]
    fn id_file_with_doubtful_content_names_the_cause() {
        for (bytes, expected) in [
            (&b"a\r\n\r\nb,c"[..], "line 3 is not an id, because it has several columns: \"b,c\""),
            (b"\"a\",\"b\"", "do not enclose one id"),
            (b"user id", "a space"),
            (b"a\xe2\x80\x8b", "invisible"),
            (b"1.23457E+15", "rounded"),
            (b"1,23457E+15", "rounded"),
            (b"#N/A", "error value"),
            (b"<<<<<<< HEAD", "merge conflict"),
            (b"[\"a\"]", "JSON"),
            (&[b'a'; 257], "more than 256 bytes"),
            (b"\xff\xfea\0", "UTF-16"),
            (b"a\nJ\xf6rg", "line 2 is not UTF-8"),
            (b"PK\x03\x04", "workbook"),
            (b"a\nb\nc", "it has 3 ids, and a list holds 2"),
        ] {
            let why = parse(bytes, 2).unwrap_err();
            assert!(why.contains(expected), "{expected}: {why}");
        }
    }
}
