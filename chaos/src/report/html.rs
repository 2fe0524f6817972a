//! The report as a self-contained page, with the verdict and the applications first.

use std::fmt::Write as _;
use std::time::{Duration, UNIX_EPOCH};

use super::tables::{self, Table};
use super::text::harmful_faults;
use super::{Report, limits};
use crate::availability::attempts::Attempts;
use crate::availability::{Plane, percent};
use crate::check::Status;
use crate::output::printable;
use crate::percentiles::Percentiles;
use crate::recording::FaultOutcome;

/// Faults that are listed; `report.json` has them all.
const MAX_LISTED_FAULTS: usize = 500;

pub(super) fn page(report: &Report) -> String {
    let class = report.verdict.to_string().to_lowercase();
    let sentence = report.sentence();
    format!(
        r#"<!doctype html>
<html lang="en">
<head>
<meta charset="utf-8">
<meta name="viewport" content="width=device-width, initial-scale=1">
<meta name="color-scheme" content="light dark">
<title>{verdict}: {scenario}, seed {seed}</title>
<style>
{style}</style>
</head>
<body>
<header class="{class}">
<h1>{verdict}</h1>
<p>{sentence}</p>
{reasons}</header>
<main>
{applications}{facts}
{details}{load}<section>
<h2>Course of the run</h2>
<div class="wide">{timeline}</div>
{legend}
</section>
{limits}{classes}{findings}{faults}</main>
</body>
</html>
"#,
        verdict = report.verdict,
        scenario = escape(&report.scenario),
        seed = report.seed,
        style = include_str!("style.css"),
        reasons = reasons(report),
        facts = facts(report),
        timeline = report.timeline,
        legend = legend(),
        details = tables::details(report).iter().map(plain_table).collect::<String>(),
        load = load(report),
        applications = applications(report),
        limits = limits(report),
        classes = classes(report),
        findings = findings(report),
        faults = faults(report),
    )
}

/// Text between tags or in an attribute.
pub(super) fn escape(text: &str) -> String {
    printable(text).replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;").replace('"', "&quot;")
}

fn legend() -> String {
    let items = [
        ("bad", "failed"),
        ("served", "served"),
        ("median", "median latency"),
        ("spread", "up to the 99th percentile"),
        ("fault", "fault"),
        ("doubtful", "not proved"),
    ];
    let items = items.map(|(class, name)| format!("<span><i class=\"{class}\"></i>{name}</span>\n"));
    format!("<p class=\"legend\">{}</p>", items.concat())
}

/// Lists the reasons against a pass.
fn reasons(report: &Report) -> String {
    let broken = report.findings.iter().filter(|finding| !finding.check.kept);
    let broken = broken.map(|finding| {
        let first = finding.check.examples.first().map(|first| format!(" ({first})")).unwrap_or_default();
        format!("Broken: {}{first}", finding.check.promise)
    });
    let short = report.shortfalls.iter().map(|shortfall| format!("Missing: {shortfall}"));
    let items: String = broken.chain(short).map(|reason| format!("<li>{}</li>\n", escape(&reason))).collect();
    if items.is_empty() { items } else { format!("<ul>\n{items}</ul>\n") }
}

fn facts(report: &Report) -> String {
    let started = httpdate::fmt_http_date(UNIX_EPOCH + Duration::from_millis(report.started_ms));
    let seconds = report.duration_s.round() as u64;
    let duration = match (seconds / 60, seconds % 60) {
        (0, seconds) => format!("{seconds} s"),
        (minutes, 0) => format!("{minutes} min"),
        (minutes, seconds) => format!("{minutes} min {seconds} s"),
    };
    let facts = [
        ("Scenario", &report.scenario),
        ("Seed", &report.seed.to_string()),
        ("Build", &report.build),
        ("Regions", &report.regions.join(", ")),
        ("Started", &started),
        ("Duration", &duration),
    ];
    let items = facts.map(|(name, value)| format!("<div><dt>{name}</dt><dd>{}</dd></div>\n", escape(value)));
    format!("<dl class=\"facts\">\n{}</dl>", items.concat())
}

/// The figures of the harness's own clients. Beside applications they are folded away, because a reader would take
/// their "100 %" for a result of those.
fn load(report: &Report) -> String {
    let linearizable = report.linearizable_reads.as_ref();
    let tiles = [
        plane("Reads", "data plane", &report.reads, &attempts(report)),
        linearizable
            .map(|reads| plane("Linearizable reads", "need the leader", reads, ""))
            .unwrap_or_default(),
        plane("Publishes", "control plane", &report.publishes, ""),
        watches(&report.watch_gaps),
    ];
    let tiles = format!("<section class=\"planes\">\n{}</section>\n", tiles.concat());
    if report.applications.is_empty() {
        return tiles;
    }
    format!(
        "<section>\n<details>\n<summary>Requests of the harness itself</summary>\n{tiles}</details>\n</section>\n"
    )
}

/// `more` is extra HTML for this plane.
fn plane(name: &str, which: &str, plane: &Plane, more: &str) -> String {
    let Plane { valid, bad, refused, in_outages, availability, proved, required, latency, .. } = plane;
    let share = availability.map_or_else(|| "none".to_owned(), percent);
    let target = required.map_or_else(|| "no figure".to_owned(), percent);
    let mark = match required {
        Some(required) if proved < required => " class=\"short\"",
        _ => "",
    };
    let apart = [(*refused, "refused rightly"), (*in_outages, "sent while no node was left")];
    let apart = apart.into_iter().filter(|(number, _)| *number > 0);
    let apart: Vec<String> = apart.map(|(number, why)| format!("{} {why}", count(number))).collect();
    let apart =
        if apart.is_empty() { String::new() } else { format!("<p>Not counted: {}</p>\n", apart.join(", ")) };
    format!(
        r#"<article>
<h2>{name} <small>{which}</small></h2>
<p class="figure">{share}</p>
<p>{} failed of {}</p>
{apart}<p{mark}>Proved: at least <strong>{}</strong> <small>with 95 % confidence</small></p>
<p>Required: {target}</p>
<p>Faults that cost any: {}</p>
<p>Latency: median {}, 99th percentile {}, longest {}</p>
{more}</article>
"#,
        count(*bad),
        count(*valid),
        percent(*proved),
        harmful_faults(plane),
        time(latency.p50_ms),
        time(latency.p99_ms),
        time(latency.max_ms),
    )
}

fn attempts(report: &Report) -> String {
    let Some(Attempts { answered, steady, in_faults, .. }) = report.attempts else { return String::new() };
    let rates = [(steady, ""), (in_faults, " during faults")];
    let rates = rates.into_iter().filter_map(|(rate, when)| Some(format!("{:.2}{when}", rate?)));
    let rates = rates.collect::<Vec<_>>().join(", ");
    // A short run has too few reads for a ratio.
    let rates =
        if rates.is_empty() { rates } else { format!("<p>Requests sent for each read: {rates}</p>\n") };
    format!("{rates}<p>Requests answered: {}</p>\n", percent(answered))
}

/// Colours each row by its verdict, and links its name to the application's log.
fn applications(report: &Report) -> String {
    let Some(table) = tables::applications(report) else { return String::new() };
    let rows = table.rows.iter().zip(&report.applications).map(|(row, summary)| {
        let (class, log) = (summary.verdict.to_string().to_lowercase(), escape(&summary.experience.log));
        let name = format!("<th scope=\"row\"><a href=\"./{log}\">{}</a></th>", escape(&row[0]));
        format!("<tr class=\"{class}\">{name}{}</tr>\n", cells("td", &row[1..]))
    });
    table_section(&table, &rows.collect::<String>())
}

fn plain_table(table: &Table) -> String {
    let rows: String = table.rows.iter().map(|row| format!("<tr>{}</tr>\n", cells("td", row))).collect();
    table_section(table, &rows)
}

fn table_section(Table { title, head, .. }: &Table, rows: &str) -> String {
    format!(
        "<section>\n<h2>{title}</h2>\n<div class=\"wide\"><table>\n<thead><tr>{}</tr></thead>\n<tbody>\n{rows}</tbody>\n\
         </table></div>\n</section>\n",
        cells("th", head)
    )
}

fn cells(element: &str, texts: &[String]) -> String {
    texts.iter().map(|text| format!("<{element}>{}</{element}>", escape(text))).collect()
}

fn watches(gaps: &Percentiles) -> String {
    if gaps.count == 0 {
        return String::new();
    }
    format!(
        r#"<article>
<h2>Watches <small>data plane</small></h2>
<p class="figure">{}</p>
<p>was the longest time without a node</p>
<p>{} such times: median {}, 95th percentile {}</p>
</article>
"#,
        time(gaps.max_ms),
        count(gaps.count as u64),
        time(gaps.p50_ms),
        time(gaps.p95_ms),
    )
}

fn limits(report: &Report) -> String {
    let items: String = limits::of(report).iter().map(|limit| format!("<li>{limit}</li>\n")).collect();
    format!("<section>\n<h2>{}</h2>\n<ul>\n{items}</ul>\n</section>\n", limits::TITLE)
}

fn classes(report: &Report) -> String {
    if report.classes.is_empty() {
        return String::new();
    }
    let mut rows = String::new();
    for class in &report.classes {
        let cells = [
            class.installed.to_string(),
            failed(class.reads.bad),
            recovery(&class.reads.recovery, class.reads.not_recovered),
            failed(class.publishes.bad),
            recovery(&class.publishes.recovery, class.publishes.not_recovered),
            recovery(&class.write_gap, class.installed - class.write_gap.count),
        ];
        let cells = cells.map(|cell| format!("<td>{cell}</td>"));
        let _ = writeln!(rows, "<tr><th scope=\"row\">{}</th>{}</tr>", escape(&class.name), cells.concat());
    }
    format!(
        r#"<section>
<h2>By kind of fault</h2>
<div class="wide"><table>
<thead><tr><th></th><th>faults</th><th>reads failed</th><th>reads recovered</th><th>publishes failed</th><th>publishes recovered</th><th>no publish done for</th></tr></thead>
<tbody>
{rows}</tbody>
</table></div>
<p class="note">Times are median / 95th percentile / longest, from the moment at which the fault was proved to be there. Recovered: the beginning of the first 5 seconds without a failure.</p>
</section>
"#
    )
}

fn findings(report: &Report) -> String {
    let mut items = String::new();
    for finding in &report.findings {
        let class = match finding.status() {
            Status::Kept => "kept",
            Status::Broken => "broken",
            Status::NotTested | Status::Undecided => "open",
        };
        let word = finding.status().word().to_lowercase();
        let _ = write!(
            items,
            "<li class=\"{class}\"><b>{word}</b> <span>{} <small>{} looked at</small></span>",
            escape(&finding.check.promise),
            count(finding.judged as u64)
        );
        let examples: String = finding
            .details()
            .iter()
            .chain(&finding.undecided)
            .map(|text| format!("<li>{}</li>", escape(text)))
            .collect();
        if !examples.is_empty() {
            let _ = write!(items, "<ul>{examples}</ul>");
        }
        items.push_str("</li>\n");
    }
    format!("<section>\n<h2>Promises</h2>\n<ul class=\"promises\">\n{items}</ul>\n</section>\n")
}

fn faults(report: &Report) -> String {
    if report.faults.is_empty() {
        return String::new();
    }
    let mut rows = String::new();
    for fault in report.faults.iter().take(MAX_LISTED_FAULTS) {
        let at = fault
            .install
            .map_or_else(String::new, |install| format!("{:.1} s", install.dispatched_us as f64 / 1e6));
        let (class, outcome) = match &fault.outcome {
            FaultOutcome::Installed { proof } => ("", escape(proof)),
            FaultOutcome::Skipped { why } => (" class=\"short\"", format!("skipped: {}", escape(why))),
            FaultOutcome::Indeterminate { why } => {
                (" class=\"short\"", format!("not proved: {}", escape(why)))
            }
        };
        let _ = writeln!(
            rows,
            "<tr><td>{at}</td><td>{}</td><td>{}</td><td{class}>{outcome}</td></tr>",
            escape(&fault.kind()),
            escape(&fault.target)
        );
    }
    let all = report.faults.len();
    let more = if all > MAX_LISTED_FAULTS {
        format!("<p class=\"note\">The first {MAX_LISTED_FAULTS}; report.json has all.</p>\n")
    } else {
        String::new()
    };
    format!(
        "<section>\n<details>\n<summary>All {all} faults, and what shows that they were there</summary>\n<div class=\"wide\"><table \
         class=\"faults\">\n<thead><tr><th>at</th><th>kind</th><th>done to</th><th>proof</th></tr></thead>\n<tbody>\n{rows}</tbody>\n\
         </table></div>\n{more}</details>\n</section>\n"
    )
}

fn failed(count: u64) -> String {
    if count == 0 { "0".to_owned() } else { format!("<b class=\"short\">{}</b>", self::count(count)) }
}

fn recovery(figures: &Percentiles, not_recovered: usize) -> String {
    match (figures.max_ms > 0.0, not_recovered) {
        (false, 0) => "at once".to_owned(),
        (true, 0) if figures.count == 1 => time(figures.max_ms),
        (true, 0) => [figures.p50_ms, figures.p95_ms, figures.max_ms].map(time).join(" / "),
        (_, not_recovered) => format!("<b class=\"short\">{not_recovered} did not</b>"),
    }
}

pub(super) fn time(ms: f64) -> String {
    match ms {
        0.0 => "0".to_owned(),
        ms if ms < 10.0 => format!("{ms:.1} ms"),
        ms if ms < 1_000.0 => format!("{ms:.0} ms"),
        ms => format!("{:.1} s", ms / 1e3),
    }
}

/// Adds thousands separators.
pub(super) fn count(number: u64) -> String {
    let digits = number.to_string();
    let mut text = String::new();
    for (index, digit) in digits.char_indices() {
        if index > 0 && (digits.len() - index).is_multiple_of(3) {
            text.push(',');
        }
        text.push(digit);
    }
    text
}
