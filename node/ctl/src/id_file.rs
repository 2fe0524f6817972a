//! Reads a file with one id per line, as editors, spreadsheets and databases save it.
//!
//! The hash of a garbled id silently matches no user. So a line that cannot be an id refuses the whole file, and
//! one that may be meant gets a warning. Double quotes, as in CSV, turn a refusal into a warning at most.

mod doubt;

use std::borrow::Cow;
use std::collections::BTreeMap;

use meridian_client::IdSet;
use meridian_client::proto::admin::{Finding, finding::Severity};
use meridian_client::proto::bounds::MAX_IDS_PER_LIST;

use crate::error::{CommandError, Kind};
use crate::input;
use crate::names::beginning;
use crate::text::counted;
use doubt::Doubt;

/// Longer than an email address.
const MAX_ID_BYTES: usize = 256;

/// Holds the largest list of the longest ids.
const MAX_FILE_BYTES: u64 = 256 << 20;

#[derive(Debug)]
pub(crate) struct IdFile {
    pub(crate) ids: IdSet,
    /// The first and the last id as they are hashed. They show the mistakes that no rule knows.
    pub(crate) first: Option<String>,
    pub(crate) last: Option<String>,
    /// At most one for each kind of doubt.
    pub(crate) warnings: Vec<Finding>,
    name: String,
}

/// The lines that raise one doubt.
struct Doubted {
    first_line: u64,
    first_id: String,
    lines: usize,
}

/// Reads this file, or stdin for `-`.
pub(crate) fn read(path: &str) -> Result<IdFile, CommandError> {
    Ok(read_with_text(path)?.0)
}

/// Like [`read`], with the ids as they are written.
pub(crate) fn read_with_ids(path: &str) -> Result<(IdFile, Vec<String>), CommandError> {
    let (file, text) = read_with_text(path)?;
    Ok((file, lines(&text).filter_map(|(_, line)| id(line).ok()).map(Cow::into_owned).collect()))
}

fn read_with_text(path: &str) -> Result<(IdFile, String), CommandError> {
    let name = if path == "-" { "stdin" } else { path };
    let refused = |why: String| {
        CommandError::new(Kind::DocumentRefused, why)
            .about(name)
            .reason("invalid-id-list")
            .hint("nothing was changed; export only the ids, as text, one per line. An id that is really written so needs double quotes")
    };
    let text = input::text_file(path, MAX_FILE_BYTES, refused)?.ok_or_else(|| {
        refused(format!("it has more than {MAX_FILE_BYTES} bytes: split it over several lists"))
    })?;
    Ok((parse(name, &text, MAX_IDS_PER_LIST).map_err(refused)?, text))
}

impl IdFile {
    pub(crate) fn summary(&self) -> String {
        let read = format!("read {} from {}", counted(self.ids.len(), "id"), self.name);
        match (&self.first, &self.last) {
            (Some(only), _) if self.ids.len() == 1 => format!("{read}: {only:?}"),
            (Some(first), Some(last)) => format!("{read}: first {first:?}, last {last:?}"),
            _ => read,
        }
    }

    /// A warning about this file.
    pub(crate) fn warning(&self, rule: &str, message: String) -> Finding {
        Finding {
            path: self.name.clone(),
            rule: rule.to_owned(),
            message,
            severity: Severity::Warning.into(),
        }
    }
}

fn parse(name: &str, text: &str, max_ids: usize) -> Result<IdFile, String> {
    let ids = lines(text).map(|(number, line)| match id(line) {
        Ok(id) => Ok((number, id)),
        Err(why) => Err(format!("line {number} is not an id, because {why}: {:?}", beginning(line))),
    });
    let mut doubts = BTreeMap::new();
    let mut words = 0;
    let mut long_numbers = 0;
    let mut first = None;
    let mut last = None;
    let ids = ids.map(|read| {
        let (number, id) = read?;
        if let Some(doubt) = Doubt::of(&id) {
            let new = || Doubted { first_line: number, first_id: beginning(&id), lines: 0 };
            doubts.entry(doubt).or_insert_with(new).lines += 1;
        }
        words += usize::from(!id.bytes().all(|byte| byte.is_ascii_digit()));
        long_numbers += usize::from(doubt::is_long_number(&id));
        first.get_or_insert_with(|| id.to_string());
        last = Some(id.clone());
        Ok(id)
    });
    let ids: IdSet = ids.collect::<Result<_, String>>()?;
    if ids.len() > max_ids {
        return Err(format!(
            "it has {} ids, and a list holds {max_ids}: split it over several lists",
            ids.len()
        ));
    }
    // One word above numbers is a heading in any language.
    if let Some(first) =
        first.as_deref().filter(|id| words == 1 && ids.len() > 1 && id.chars().all(char::is_alphabetic))
    {
        doubts.entry(Doubt::Heading).or_insert(Doubted {
            first_line: 1,
            first_id: beginning(first),
            lines: 1,
        });
    }
    // Some long numbers end in zeros by chance. After a spreadsheet, all do.
    doubts.retain(|doubt, doubted| *doubt != Doubt::CutDigits || doubted.lines == long_numbers);
    let last = last.map(Cow::into_owned);
    let mut file = IdFile { ids, first, last, warnings: Vec::new(), name: name.to_owned() };
    for (doubt, Doubted { first_line, first_id, lines }) in doubts {
        let more = if lines > 1 { format!(" and {} more", lines - 1) } else { String::new() };
        let message = format!("line {first_line}{more}: {first_id:?} {}", doubt.advice());
        file.warnings.push(file.warning("id-list/doubtful-id", message));
    }
    Ok(file)
}

/// The lines that have content, with their numbers.
fn lines(text: &str) -> impl Iterator<Item = (u64, &str)> {
    // Excel's "CSV (Macintosh)" ends lines with a carriage return.
    let lines = text.split(if text.contains('\n') { '\n' } else { '\r' });
    // Concatenated files have a byte order mark each.
    let lines = (1u64..).zip(lines.map(|line| line.trim_start_matches('\u{feff}').trim()));
    // A spreadsheet adds empty cells for the columns that it has once used.
    let lines = lines.map(|(number, line)| (number, line.trim_end_matches([',', ';'])));
    // In a file of one column, pandas and sqlite3 write an empty cell as two quotes.
    lines.filter(|(_, line)| !matches!(*line, "" | "\"\""))
}

fn id(line: &str) -> Result<Cow<'_, str>, &'static str> {
    if line.len() > MAX_ID_BYTES {
        return Err("it has more than 256 bytes");
    }
    if let Some(quoted) = line.strip_prefix('"').and_then(|rest| rest.strip_suffix('"'))
        && !quoted.replace("\"\"", "").contains('"')
    {
        return Ok(quoted.replace("\"\"", "\"").into());
    }
    let why = match line.as_bytes() {
        [b'<', b'<', b'<', ..] | [b'=', b'=', b'=', ..] | [b'>', b'>', b'>', ..] => {
            Some("it marks a merge conflict")
        }
        [b'#', ..] | [b'/', b'/', ..] => Some("it is a comment or a spreadsheet's error value"),
        [b'<' | b'{' | b'[', ..] => Some("it looks like HTML or JSON"),
        [b'(', ..] if line.ends_with(" rows)") || line.ends_with(" row)") => {
            Some("it is the footer of a table, which `psql -At` leaves out")
        }
        _ if doubt::is_rounded(line) => Some("the export has rounded this number"),
        _ => line.chars().find_map(|character| match character {
            ',' | ';' | '\t' => Some("it has several columns"),
            '"' => Some("its quotes do not enclose one id"),
            '!'..='~' => None,
            _ if character.is_whitespace() => Some("it has a space"),
            _ if doubt::is_invisible(character) => Some("it has an invisible character"),
            _ => None,
        }),
    };
    why.map_or(Ok(line.into()), Err)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    fn parse_bytes(bytes: &[u8], max_ids: usize) -> Result<IdFile, String> {
        let text = meridian_client::proto::text::decode(bytes).map_err(|error| error.to_string())?;
        parse("ids", &text, max_ids)
    }

    #[test]
    fn id_file_as_people_save_it_gives_its_ids() {
        for (text, ids) in [
            ("", &[][..]),
            ("007\nJörg@example.com", &["007", "Jörg@example.com"]),
            ("\u{feff}a\r\n\r\n b \r\n\u{feff}a\r\n", &["a", "b"]),
            ("a\rb\r", &["a", "b"]),
            ("\"Acme, Inc.\"\n\"#5\"\"\"", &["Acme, Inc.", "#5\""]),
            ("+4930123\n12e45", &["+4930123", "12e45"]),
            ("a\n\"\"\nb", &["a", "b"]),
            ("1001,\n,\n1002;;", &["1001", "1002"]),
            ("1234567890123450\n1234567890123451", &["1234567890123450", "1234567890123451"]),
        ] {
            let file = parse("ids", text, 2).unwrap();
            assert_eq!((file.ids, file.warnings), (ids.iter().collect(), Vec::new()), "{text:?}");
        }
    }

    #[test]
    fn id_file_keeps_doubtful_ids_and_warns_once_for_each_kind() {
        let file = parse("ids", "user_id\n\n1001.0\n1002.0\n\"1.2E+15\"\n", 9).unwrap();
        assert_eq!(file.ids, ["user_id", "1001.0", "1002.0", "1.2E+15"].iter().collect());
        assert_eq!(file.summary(), r#"read 4 ids from ids: first "user_id", last "1.2E+15""#);
        assert_eq!(
            file.warnings.iter().map(|warning| warning.message.as_str()).collect::<Vec<_>>(),
            [
                r#"line 1: "user_id" looks like the heading of a column: export without headings"#,
                r#"line 5: "1.2E+15" looks like a rounded number: export the column as text"#,
                r#"line 3 and 1 more: "1001.0" is read with its decimal places: export the column as text or as integers"#,
            ]
        );
    }

    #[test]
    fn id_file_warns_of_any_word_above_numbers() {
        let warnings = |text: &str| parse("ids", text, 9).unwrap().warnings.len();
        assert_eq!(["Kundennummer\n1\n2", "ann\nbob\n2", "ann"].map(warnings), [1, 0, 0]);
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
            (b"1.23457e+011", "rounded"),
            (b"1.23456789012E11", "rounded"),
            ("\u{202a}u1\u{202c}".as_bytes(), "invisible"),
            (b" id \n----\n u1\n(1 row)\n", "psql -At"),
            (b"#N/A", "error value"),
            (b"<<<<<<< HEAD", "merge conflict"),
            (b"[\"a\"]", "JSON"),
            (&[b'a'; 257], "more than 256 bytes"),
            (b"a\0\n\0", "UTF-16 without a byte order mark"),
            (b"a\n\"b\0\"", "line 2 has a NUL"),
            (b"a\nJ\xf6rg", "line 2 is not UTF-8"),
            (b"PK\x03\x04\x14\0", "workbook"),
            (b"a\nb\nc", "it has 3 ids, and a list holds 2"),
        ] {
            let why = parse_bytes(bytes, 2).unwrap_err();
            assert!(why.contains(expected), "{expected}: {why}");
        }
    }
}
