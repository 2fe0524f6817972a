//! The text form of findings.

use std::io::{self, Write};

use meridian_api::views::FindingView;
use meridian_client::proto::rule;

use crate::text::clean;

pub(crate) fn line(FindingView { severity, path, rule, message }: &FindingView) -> String {
    let place = if path == "$" { String::new() } else { format!("{path}: ") };
    clean(&format!("{severity}: {place}{message} ({rule})")).into_owned()
}

pub(crate) fn write<'a>(
    findings: impl Iterator<Item = &'a FindingView>,
    to: &mut dyn Write,
) -> io::Result<()> {
    findings.map(line).try_for_each(|line| writeln!(to, "{line}"))
}

/// Whether it goes before the line of success, because an operator in a hurry reads only the first line.
pub(crate) fn is_urgent(finding: &FindingView) -> bool {
    [rule::STOP_ENDED, rule::STOP_GUESSED, rule::STOP_UNFORCED, rule::STOP_UNGUARDED]
        .contains(&finding.rule.as_str())
}
