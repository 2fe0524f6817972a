//! Finds the column of ids in a text: the only one, or the one that its heading names.

use csv::{Reader, ReaderBuilder, StringRecord};

use super::doubt::{heading_word, is_heading};
use crate::names::beginning;

/// The first wins if several give as many columns.
const DELIMITERS: [u8; 3] = [b',', b';', b'\t'];

/// Beside one of these, the columns that only describe a user are not meant.
const USER_IDS: [&str; 5] = ["id", "uid", "uuid", "userid", "userids"];
const DESCRIPTIONS: [&str; 7] = ["email", "emailaddress", "emails", "user", "users", "username", "value"];

pub(super) struct Table {
    /// Has the lines of the file, without their padding.
    text: String,
    delimiter: u8,
    width: usize,
    column: usize,
    pub(super) heading: Option<String>,
}

pub(super) struct Cell<'a> {
    pub(super) line: u64,
    /// Empty if only other columns of its row have content.
    pub(super) text: String,
    pub(super) is_quoted: bool,
    row: &'a str,
}

impl Table {
    /// `wanted` is the heading that the user has named.
    pub(super) fn new(text: &str, wanted: Option<&str>) -> Result<Self, String> {
        // Excel's "CSV (Macintosh)" ends lines with a carriage return.
        let lines = text.split(if text.contains('\n') { '\n' } else { '\r' });
        // Concatenated files have a byte order mark each.
        let lines = lines.map(|line| line.trim_start_matches('\u{feff}'));
        // Some exports name their delimiter for Excel.
        let lines = lines.map(|line| if matches!(line.trim_end(), "sep=," | "sep=;") { "" } else { line });
        let has_content =
            |line: &&str| line.contains(|c: char| !c.is_whitespace() && !matches!(c, ',' | ';' | '"'));
        let first = lines.clone().find(has_content).unwrap_or_default();
        let split = DELIMITERS.into_iter().rev().map(|delimiter| (delimiter, cells(first, delimiter)));
        let filled = |cells: &[String]| cells.iter().filter(|cell| has_content(&cell.as_str())).count();
        let (delimiter, head) =
            split.max_by_key(|(_, cells)| (filled(cells), cells.len())).unwrap_or_default();
        // pandas leaves the heading of its index empty.
        if filled(&head) > 1 || head.iter().skip(1).any(|cell| is_heading(cell)) {
            let column = choose(&head, wanted)?;
            let text = lines.flat_map(|line| [line.trim_matches([' ', '\r']), "\n"]).collect();
            return Ok(Self {
                text,
                delimiter,
                width: head.len(),
                column,
                heading: Some(head[column].clone()),
            });
        }
        let head = cells(without_empty_cells(first), b',');
        let heading = match wanted {
            Some(_) if !head.is_empty() => Some(head[choose(&head, wanted)?].clone()),
            _ => head.into_iter().next().filter(|cell| is_heading(cell)),
        };
        let text = lines.flat_map(|line| [without_empty_cells(line), "\n"]).collect();
        Ok(Self { text, delimiter: b',', width: 1, column: 0, heading })
    }

    pub(super) fn has_columns(&self) -> bool {
        self.width > 1
    }

    /// The cells below the heading, without those of blank rows.
    pub(super) fn cells(&self) -> impl Iterator<Item = Result<Cell<'_>, String>> {
        let (mut reader, mut record) = (reader(&self.text, self.delimiter), StringRecord::new());
        let (mut start, mut next_line) = (0, 1);
        let rows = std::iter::from_fn(move || {
            match reader.read_record(&mut record) {
                Ok(true) => {}
                Ok(false) => return None,
                Err(error) => return Some(Err(error.to_string())),
            }
            let end = reader.position().byte() as usize;
            // The library counts the blank lines before a row as its beginning.
            let read = &self.text[start..end];
            let row = read.trim_start_matches('\n');
            let line = next_line + (read.len() - row.len()) as u64;
            (start, next_line) = (end, reader.position().line());
            Some(self.cell(&record, line, row.trim_end_matches('\n')))
        });
        rows.filter_map(Result::transpose).skip(usize::from(self.heading.is_some()))
    }

    fn cell<'a>(&self, record: &StringRecord, line: u64, row: &'a str) -> Result<Option<Cell<'a>>, String> {
        let text = record.get(self.column).unwrap_or_default();
        let is_quoted = row.contains('"') && row.contains(&format!("\"{}\"", text.replace('"', "\"\"")));
        // The library accepts any quotes, so a stray one would swallow the rows after it.
        let why = if row.matches('"').count() % 2 == 1
            || text.contains('\n')
            || !is_quoted && !row.contains(text)
        {
            "its quotes do not enclose one id"
        } else if record.iter().skip(self.width).any(|cell| !cell.trim().is_empty()) {
            "it has more columns than the first line"
        } else {
            let text = if is_quoted { text } else { text.trim() }.to_owned();
            let is_blank = record.iter().all(|cell| cell.trim().is_empty());
            return Ok((!is_blank).then_some(Cell { line, text, is_quoted, row }));
        };
        Err(Cell { line, text: String::new(), is_quoted, row }.refusal(why))
    }
}

impl Cell<'_> {
    pub(super) fn refusal(&self, why: &str) -> String {
        format!("line {} is not an id, because {why}: {:?}", self.line, beginning(self.row))
    }
}

fn choose(head: &[String], wanted: Option<&str>) -> Result<usize, String> {
    let is_among = |words: &[&str], column: usize| words.contains(&heading_word(&head[column]).as_str());
    let mut columns: Vec<_> = (0..head.len()).collect();
    match wanted {
        Some(wanted) => columns.retain(|column| head[*column].to_lowercase() == wanted.to_lowercase()),
        // A row such as `1001,ID` has a country.
        None if head[0].contains(|c: char| c.is_ascii_digit() || c == '@') => columns.clear(),
        None => columns.retain(|column| is_heading(&head[*column])),
    }
    if columns.iter().any(|column| is_among(&USER_IDS, *column)) {
        columns.retain(|column| !is_among(&DESCRIPTIONS, *column));
    }
    let first = beginning(&head.join(", "));
    match (&columns[..], wanted) {
        (&[only], _) => Ok(only),
        ([], Some(wanted)) => Err(format!("its first line has no heading {wanted:?}: {first:?}")),
        ([], None) => Err(format!("it has several columns, and no heading such as user_id: {first:?}")),
        (&[a, b, ..], _) => Err(format!(
            "both the columns {:?} and {:?} may hold the ids",
            beginning(&head[a]),
            beginning(&head[b])
        )),
    }
}

/// A spreadsheet adds empty cells for the columns that it has once used.
fn without_empty_cells(line: &str) -> &str {
    line.trim().trim_end_matches([',', ';'])
}

fn cells(line: &str, delimiter: u8) -> Vec<String> {
    let record = reader(line.trim_matches([' ', '\r']), delimiter).into_records().next().and_then(Result::ok);
    record.iter().flatten().map(|cell| cell.trim().to_owned()).collect()
}

fn reader(text: &str, delimiter: u8) -> Reader<&[u8]> {
    let mut builder = ReaderBuilder::new();
    builder.has_headers(false).flexible(true).delimiter(delimiter).terminator(csv::Terminator::Any(b'\n'));
    builder.from_reader(text.as_bytes())
}
