//! The two forms of a result: text for people and JSON for programs. Golden tests pin both.
//!
//! JSON field names are a contract with scripts: fields may be added, but never changed.

use std::collections::BTreeMap;
use std::io::{self, Write};

use clap::ValueEnum;
use serde::Serialize;

use crate::table::{Column, write_table};
use crate::text::clean;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub enum OutputFormat {
    /// For people.
    #[default]
    Text,
    /// For programs: one line of JSON per result; errors too, on stderr.
    Json,
}

/// A result. `Serialize` is its JSON form.
pub(crate) trait View: Serialize {
    /// Its text form, with line ends. Ages are relative to `now_ms`.
    fn text(&self, now_ms: u64, to: &mut dyn Write) -> io::Result<()>;
}

/// A value with the function that writes its text form.
#[derive(Serialize)]
#[serde(transparent)]
struct WithText<T, F>(T, #[serde(skip)] F);

impl<T: Serialize, F: Fn(&T, u64, &mut dyn Write) -> io::Result<()>> View for WithText<T, F> {
    fn text(&self, now_ms: u64, to: &mut dyn Write) -> io::Result<()> {
        self.1(&self.0, now_ms, to)
    }
}

/// A view whose text form is one line, made from the value and the current time. Escapes control characters.
pub(crate) fn line<T: Serialize>(value: T, text: impl Fn(&T, u64) -> String) -> impl View {
    WithText(value, move |value: &T, now_ms: u64, to: &mut dyn Write| {
        writeln!(to, "{}", clean(&text(value, now_ms)))
    })
}

/// A view that is a table in text, and `{name: rows}` in JSON.
pub(crate) fn list<T: Serialize>(name: &'static str, rows: Vec<T>, columns: &[Column<T>]) -> impl View {
    let text = move |json: &BTreeMap<&'static str, Vec<T>>, now_ms: u64, to: &mut dyn Write| {
        write_table(columns, &json[name], now_ms, to)
    };
    WithText(BTreeMap::from([(name, rows)]), text)
}

pub(crate) fn write_view(
    view: &impl View,
    format: OutputFormat,
    now_ms: u64,
    to: &mut impl Write,
) -> io::Result<()> {
    match format {
        OutputFormat::Text => view.text(now_ms, to),
        OutputFormat::Json => writeln!(to, "{}", crate::text::clean_json(&serde_json::to_string(view)?)),
    }
}

#[cfg(test)]
pub(crate) mod golden {
    #![allow(clippy::unwrap_used)]
    use super::*;

    pub(crate) const NOW_MS: u64 = 20_000 * 86_400_000;

    pub(crate) fn written(view: &impl View, format: OutputFormat) -> String {
        let mut bytes = Vec::new();
        write_view(view, format, NOW_MS, &mut bytes).unwrap();
        String::from_utf8(bytes).unwrap()
    }

    /// Compares both forms byte for byte. `json` has no line end.
    #[track_caller]
    pub(crate) fn check(view: &impl View, text: &str, json: &str) {
        assert_eq!(written(view, OutputFormat::Text), text);
        assert_eq!(written(view, OutputFormat::Json), format!("{json}\n"));
    }
}
