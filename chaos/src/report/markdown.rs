//! The report as Markdown, for the summary of a CI job. The applications and the reasons against a pass come first.

use std::fmt::Write as _;

use super::html::{count, time};
use super::tables::{self, Table};
use super::text::harmful_faults;
use super::{Report, limits};
use crate::availability::percent;
use crate::check::Status;
use crate::output::printable;

pub(super) fn of(report: &Report) -> String {
    let mut text = format!(
        "## {}: {}\n\n{}\n\n{:.0} s, seed {}, {}\n\n",
        report.verdict,
        escape(&report.scenario),
        report.sentence(),
        report.duration_s,
        report.seed,
        escape(&report.build)
    );
    text.extend(tables::applications(report).iter().map(titled));
    for finding in report.findings.iter().filter(|finding| finding.status() == Status::Broken) {
        let details = block(&finding.details().join("\n"));
        let _ = writeln!(text, "**Broken:** {}\n\n{details}", escape(&finding.check.promise));
    }
    if !report.shortfalls.is_empty() {
        let _ = writeln!(text, "**Missing:**\n\n{}", block(&report.shortfalls.join("\n")));
    }

    text.extend(tables::details(report).iter().map(titled));
    let planes = report.planes().filter_map(|(name, plane)| {
        let shares = [plane.availability?, plane.proved].map(percent);
        let times = [plane.latency.p50_ms, plane.latency.p99_ms].map(time);
        let counts = [plane.valid, plane.bad].map(count);
        Some([&[name.to_owned()][..], &counts, &shares, &[harmful_faults(plane)], &times].concat())
    });
    let head = [
        "requests",
        "counted",
        "failed",
        "good",
        "proved",
        "faults that cost any",
        "median",
        "99th percentile",
    ];
    text += &table(&head, planes);
    text += "*Proved* and *at least* are lower bounds with 95 % confidence.\n\n";
    let limits: String = limits::of(report).iter().map(|limit| format!("- {limit}\n")).collect();
    let _ = writeln!(text, "**{}:**\n\n{limits}", limits::TITLE);
    let promises = report.findings.iter().map(|finding| {
        vec![finding.status().word().to_owned(), escape(&finding.check.promise), count(finding.judged as u64)]
    });
    text += &table(&["result", "promise", "looked at"], promises);
    let classes = report.classes.iter().map(|class| {
        let counts = [class.installed as u64, class.reads.bad, class.publishes.bad].map(count);
        [escape(&class.name)].into_iter().chain(counts).chain([time(class.write_gap.max_ms)]).collect()
    });
    text + &table(&["fault", "times", "reads failed", "publishes failed", "no publish done for"], classes)
}

/// Text within a line. No such text begins a line, so lists and headings need no care.
pub(super) fn escape(text: &str) -> String {
    let mut escaped = String::new();
    for character in printable(text).replace('\n', " ").chars() {
        if "\\`*_[]<>|&~$#!".contains(character) {
            escaped.push('\\');
        }
        escaped.push(character);
    }
    escaped
}

/// An indented code block, which no content can end.
pub(super) fn block(text: &str) -> String {
    printable(text).lines().map(|line| format!("    {line}\n")).collect()
}

fn titled(Table { title, head, rows }: &Table) -> String {
    let escaped = |cells: &Vec<String>| cells.iter().map(|cell| escape(cell)).collect::<Vec<_>>();
    let head = escaped(head);
    let head: Vec<&str> = head.iter().map(String::as_str).collect();
    format!("**{title}:**\n\n{}", table(&head, rows.iter().map(escaped)))
}

/// Returns nothing without rows.
fn table(head: &[&str], rows: impl Iterator<Item = Vec<String>>) -> String {
    let rows: String = rows.map(|cells| format!("| {} |\n", cells.join(" | "))).collect();
    if rows.is_empty() {
        return rows;
    }
    format!("| {} |\n|{}\n{rows}\n", head.join(" | "), "---|".repeat(head.len()))
}
