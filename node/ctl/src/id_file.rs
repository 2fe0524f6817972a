//! Reads a file of ids, as editors, spreadsheets and databases save it.
//!
//! The hash of a garbled id silently matches no user. So a line that cannot be an id refuses the whole file, and
//! one that may be meant gets a warning. Double quotes, as in CSV, turn a refusal into a warning at most.

mod doubt;
mod table;

use std::collections::BTreeMap;

use meridian_client::IdSet;
use meridian_client::proto::admin::{Finding, finding::Severity};
use meridian_client::proto::bounds::MAX_IDS_PER_LIST;

use crate::error::{CommandError, Kind};
use crate::input;
use crate::names::beginning;
use crate::text::counted;
use doubt::Doubt;
use table::{Cell, Table};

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
    heading: Option<String>,
}

/// The lines that raise one doubt.
struct Doubted {
    first_line: u64,
    first_id: String,
    lines: usize,
}

/// Reads this file, or stdin for `-`. `column` is the heading of its ids.
pub(crate) fn read(path: &str, column: Option<&str>) -> Result<IdFile, CommandError> {
    read_each(path, column, |_| {})
}

/// Like [`read`], with the ids as they are written.
pub(crate) fn read_with_ids(path: &str, column: Option<&str>) -> Result<(IdFile, Vec<String>), CommandError> {
    let mut ids = Vec::new();
    Ok((read_each(path, column, |id| ids.push(id.to_owned()))?.filled()?, ids))
}

fn read_each(path: &str, column: Option<&str>, each: impl FnMut(&str)) -> Result<IdFile, CommandError> {
    let name = if path == "-" { "stdin" } else { path };
    let not_ids = |why| {
        refused(name, why).hint("nothing was changed; export the ids as text or CSV. An id that is really written so needs double quotes")
    };
    let text = input::text_file(path, MAX_FILE_BYTES, not_ids)?.ok_or_else(|| {
        not_ids(format!("it has more than {MAX_FILE_BYTES} bytes: split it over several lists"))
    })?;
    let table = Table::new(&text, column).map_err(|why| {
        refused(name, why).hint("nothing was changed; export only the ids, one per line, or give `list` or `flag` their heading as --column NAME")
    })?;
    parse(name, &table, MAX_IDS_PER_LIST, each).map_err(not_ids)
}

fn refused(name: &str, why: String) -> CommandError {
    CommandError::new(Kind::DocumentRefused, why).about(name).reason("invalid-id-list")
}

impl IdFile {
    /// Refuses a file without ids, because a failed export leaves one.
    pub(crate) fn filled(self) -> Result<Self, CommandError> {
        if self.first.is_some() {
            return Ok(self);
        }
        let below = self
            .heading
            .as_ref()
            .map(|it| format!(" below its heading {:?}", beginning(it)))
            .unwrap_or_default();
        Err(refused(&self.name, format!("it has no ids{below}"))
            .hint("nothing was changed; check the export. To make an ID list empty, use `list set` with --accept removed"))
    }

    pub(crate) fn summary(&self) -> String {
        let column =
            self.heading.as_ref().map(|it| format!("the column {:?} of ", beginning(it))).unwrap_or_default();
        let read = format!("read {} from {column}{}", counted(self.ids.len(), "id"), self.name);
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

fn parse(name: &str, table: &Table, max_ids: usize, mut each: impl FnMut(&str)) -> Result<IdFile, String> {
    let mut doubts = BTreeMap::new();
    let mut words = 0;
    let mut long_numbers = 0;
    let mut first = None;
    let mut last: Option<String> = None;
    let ids = table.cells().map(|cell| {
        let cell = cell?;
        if let Some(why) = fault(&cell, table.has_columns()) {
            return Err(cell.refusal(why));
        }
        let Cell { line, text: id, .. } = cell;
        if let Some(doubt) = Doubt::of(&id) {
            let new = || Doubted { first_line: line, first_id: beginning(&id), lines: 0 };
            doubts.entry(doubt).or_insert_with(new).lines += 1;
        }
        if id.is_empty() {
            return Ok(None);
        }
        words += usize::from(!id.bytes().all(|byte| byte.is_ascii_digit()));
        long_numbers += usize::from(doubt::is_long_number(&id));
        first.get_or_insert_with(|| id.clone());
        id.clone_into(last.get_or_insert_default());
        each(&id);
        Ok(Some(id))
    });
    let ids: IdSet = ids.filter_map(Result::transpose).collect::<Result<_, String>>()?;
    if ids.len() > max_ids {
        return Err(format!(
            "it has {} ids, and a list holds {max_ids}: split it over several lists",
            ids.len()
        ));
    }
    // One word above numbers may be a heading in any language, or an id such as `admin`.
    if let Some(first) = first.as_deref().filter(|id| {
        table.heading.is_none() && words == 1 && ids.len() > 1 && id.chars().all(char::is_alphabetic)
    }) {
        doubts.entry(Doubt::Heading).or_insert(Doubted {
            first_line: 1,
            first_id: beginning(first),
            lines: 1,
        });
    }
    // Some long numbers end in zeros by chance. After a spreadsheet, all do.
    doubts.retain(|doubt, doubted| *doubt != Doubt::CutDigits || doubted.lines == long_numbers);
    let heading = table.heading.clone();
    let mut file = IdFile { ids, first, last, warnings: Vec::new(), name: name.to_owned(), heading };
    for (doubt, Doubted { first_line, first_id, lines }) in doubts {
        let more = if lines > 1 { format!(" and {} more", lines - 1) } else { String::new() };
        let message = format!("line {first_line}{more}: {first_id:?} {}", doubt.advice());
        file.warnings.push(file.warning("id-list/doubtful-id", message));
    }
    Ok(file)
}

/// Why a cell cannot be an id.
fn fault(Cell { text, is_quoted, .. }: &Cell<'_>, has_columns: bool) -> Option<&'static str> {
    match text.as_bytes() {
        _ if text.len() > MAX_ID_BYTES => Some("it has more than 256 bytes"),
        _ if *is_quoted => None,
        [b'<', b'<', b'<', ..] | [b'=', b'=', b'=', ..] | [b'>', b'>', b'>', ..] => {
            Some("it marks a merge conflict")
        }
        [b'#', ..] | [b'/', b'/', ..] => Some("it is a comment or a spreadsheet's error value"),
        [b'<' | b'{' | b'[', ..] => Some("it looks like HTML or JSON"),
        [b'(', ..] if text.ends_with(" rows)") || text.ends_with(" row)") => {
            Some("it is the footer of a table, which `psql -At` leaves out")
        }
        _ if doubt::is_rounded(text) => Some("the export has rounded this number"),
        _ => text.chars().find_map(|character| match character {
            ';' | '\t' if !has_columns => Some("it has more columns than the first line"),
            '"' => Some("its quotes do not enclose one id"),
            '!'..='~' => None,
            _ if character.is_whitespace() => Some("it has a space"),
            _ if doubt::is_invisible(character) => Some("it has an invisible character"),
            _ => None,
        }),
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    fn parse_bytes(bytes: &[u8], max_ids: usize) -> Result<IdFile, String> {
        let text = meridian_client::proto::text::decode(bytes).map_err(|error| error.to_string())?;
        parse("ids", &text, max_ids)
    }

    fn parse(name: &str, text: &str, max_ids: usize) -> Result<IdFile, String> {
        super::parse(name, &Table::new(text, None)?, max_ids, |_| {})
    }

    #[test]
    fn export_gives_the_column_that_its_heading_names() {
        for text in [
            "user_id\n1001\n1002\n",
            "\u{feff}\r\n\"User ID\",,\r\n1001,,\r\n1002,,\r\n",
            "user_id,plan\n1001,pro\n,\n1002\n",
            "Name;Customer ID;Total\r\nLee, Ann;1001;1,5\r\n;1002;\r\n",
            "\tname\tuserId\n0\t\t1001\n1\tBo\t1002",
            "\"note\",\"email\",\"id\"\n\"a,\n\"\"b\"\"\",\"a@example.com\",\"1001\"\n,,1002",
            ",user_id\n0,1001\n1,1002",
            "sep=;\r\nid;plan\r\n1001;pro\r\n1002;free",
            "plan, user_id\npro, 1001\nfree, 1002",
        ] {
            let file = parse("ids", text, 2).unwrap_or_else(|why| panic!("{text:?}: {why}"));
            assert_eq!(
                (file.ids, file.warnings),
                (["1001", "1002"].iter().collect(), Vec::new()),
                "{text:?}"
            );
        }
    }

    #[test]
    fn named_column_decides_and_its_empty_cells_are_shown() {
        let table = Table::new("user_id,Org\n1,acme\n\n2,\n", Some("org")).unwrap();
        let file = super::parse("ids", &table, 9, |_| {}).unwrap();
        assert_eq!(file.summary(), r#"read 1 id from the column "Org" of ids: "acme""#);
        assert!(file.warnings[0].message.starts_with(r#"line 4: "" looks like an empty value"#));
        assert!(Table::new("user_id\n1", Some("org")).is_err_and(|why| why.contains("no heading")));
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
        let file = parse("ids", "id\nuser_id\n1001.0\n1002.0\n\"1.2E+15\"\n", 9).unwrap();
        assert_eq!(file.ids, ["user_id", "1001.0", "1002.0", "1.2E+15"].iter().collect());
        assert_eq!(
            file.summary(),
            r#"read 4 ids from the column "id" of ids: first "user_id", last "1.2E+15""#
        );
        assert_eq!(
            file.warnings.iter().map(|warning| warning.message.as_str()).collect::<Vec<_>>(),
            [
                r#"line 2: "user_id" looks like a heading, but is read as an id: remove that line if it is one"#,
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
            (
                &b"a\r\n\r\nb,c"[..],
                "line 3 is not an id, because it has more columns than the first line: \"b,c\"",
            ),
            (b"a\nb;c", "more columns"),
            (b"\"a\",\"b\"", "several columns, and no heading"),
            (b"1001,ID\n1002,DE", "several columns, and no heading"),
            (b"id,user_id\n1,2", "both the columns \"id\" and \"user_id\""),
            (b"email,org_id\na,2", "both the columns"),
            (b"name,id\nLee, Ann,1", "line 2 is not an id, because it has more columns"),
            (b"id,note\n1,\"a\n2,b\n", "line 2 is not an id, because its quotes"),
            (b"\"a\"b", "do not enclose one id"),
            (b"\"a\nb\"", "do not enclose one id"),
            (b"id,plan\n1.2E+15,pro", "rounded"),
            (b"Ann Lee", "a space"),
            (b"a\xe2\x80\x8b", "invisible"),
            (b"1.23457E+15", "rounded"),
            (b"id;plan\n1,23457E+15;pro", "rounded"),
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
