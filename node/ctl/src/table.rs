//! Aligned text tables.

use std::io::{self, Write};

use meridian_client::proto::text::{pad, width};

use crate::text::clean;

/// A heading, and the function that makes a cell from a row and the current Unix time in milliseconds.
pub(crate) type Column<T> = (&'static str, fn(&T, u64) -> String);

pub(crate) fn write_table<T>(
    columns: &[Column<T>],
    rows: &[T],
    now_ms: u64,
    to: &mut dyn Write,
) -> io::Result<()> {
    let mut table = Table::new(columns.iter().map(|(heading, _)| *heading));
    for row in rows {
        table.row(columns.iter().map(|(_, cell)| cell(row, now_ms)));
    }
    table.write(to)
}

/// Rows under a heading, which the default lacks. Control characters in cells are escaped.
#[derive(Default)]
pub struct Table {
    rows: Vec<Vec<String>>,
}

impl Table {
    pub fn new<'a>(heading: impl IntoIterator<Item = &'a str>) -> Self {
        Self { rows: vec![heading.into_iter().map(str::to_owned).collect()] }
    }

    pub fn row(&mut self, cells: impl IntoIterator<Item = String>) {
        self.rows.push(cells.into_iter().map(|cell| clean(&cell).into_owned()).collect());
    }

    pub fn write(&self, to: &mut dyn Write) -> io::Result<()> {
        let cells = |column: usize| self.rows.iter().filter_map(move |row| row.get(column));
        let widest = |column| cells(column).map(|cell| width(cell)).max().unwrap_or(0);
        let widths: Vec<usize> = (0..self.rows.first().map_or(0, Vec::len)).map(widest).collect();
        for row in &self.rows {
            let cells = row.iter().zip(&widths).map(|(cell, &width)| pad(cell, width));
            writeln!(to, "{}", cells.collect::<Vec<_>>().join("  ").trim_end())?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn columns_are_as_wide_as_their_widest_cell() {
        let mut table = Table::new(["NAME", "N", "LAST"]);
        table.row(["ä".into(), "1000".into(), String::new()]);
        table.row(["longer".into(), "2".into(), "x\ny".into()]);
        let mut text = Vec::new();
        table.write(&mut text).unwrap();
        assert_eq!(
            String::from_utf8(text).unwrap(),
            "NAME    N     LAST\nä       1000\nlonger  2     x\\ny\n"
        );
    }

    #[test]
    fn wide_and_combining_characters_keep_columns_aligned() {
        let mut table = Table::new(["ID", "N"]);
        for id in ["東京都", "🚀", "e\u{301}"] {
            table.row([id.into(), "1".into()]);
        }
        let mut text = Vec::new();
        table.write(&mut text).unwrap();
        assert_eq!(String::from_utf8(text).unwrap(), "ID      N\n東京都  1\n🚀      1\ne\u{301}       1\n");
    }
}
