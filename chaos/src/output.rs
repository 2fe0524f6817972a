//! Results go to stdout, progress to stderr.

use std::io::Write as _;

use anyhow::Context as _;
use serde::Serialize;

#[derive(Clone, Copy, Debug, Default, clap::ValueEnum)]
pub(crate) enum Output {
    #[default]
    Text,
    Json,
}

impl Output {
    pub(crate) fn print(self, report: &impl Serialize, text: &str) -> anyhow::Result<()> {
        let mut out = std::io::stdout();
        match self {
            Self::Text => writeln!(out, "{text}"),
            Self::Json => writeln!(out, "{}", serde_json::to_string(report)?),
        }
        .context("cannot print the result")
    }
}

/// Prints progress. A closed stderr does not stop the run.
pub(crate) fn note(line: &str) {
    let _ = writeln!(std::io::stderr(), "{line}");
}

/// Replaces the characters that would steer a terminal, and those that XML forbids.
pub(crate) fn printable(text: &str) -> String {
    let is_unprintable = |c: char| c.is_control() && !"\n\t".contains(c) || "\u{fffe}\u{ffff}".contains(c);
    text.replace("\r\n", "\n").replace(is_unprintable, "\u{fffd}")
}
