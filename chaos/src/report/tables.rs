//! The tables about applications, stops, elections and tallies, which all forms of the report share.

use std::fmt::Write as _;

use meridian_client::proto::text::{pad, width};

use super::Report;
use super::applications::Summary;
use super::html::{count, time};
use crate::availability::{CONFIDENCE, confidence, percent, share};
use crate::check::stops::{Arrival, Comeback, Endurance, Stops, Wait};
use crate::recording::{Background, Elections, Tally};

const NOT_TESTED: &str = "not tested";

pub(super) struct Table {
    pub(super) title: &'static str,
    /// May have the names of applications, so it needs escaping as the rows do.
    pub(super) head: Vec<String>,
    pub(super) rows: Vec<Vec<String>>,
}

/// The table that a report begins with. It has one row for each application, and no column that applies to none.
pub(super) fn applications(report: &Report) -> Option<Table> {
    let rows: Vec<_> = report.applications.iter().map(|summary| application(report, summary)).collect();
    let is_used = |column: &usize| rows.iter().any(|row| !row[*column].1.is_empty());
    let first = rows.first()?;
    let columns: Vec<usize> = (0..first.len()).filter(is_used).collect();
    Some(Table {
        title: "Applications",
        head: columns.iter().map(|&column| first[column].0.to_owned()).collect(),
        rows: rows.iter().map(|row| columns.iter().map(|&column| row[column].1.clone()).collect()).collect(),
    })
}

/// Returns the other tables, without those that have no rows.
pub(super) fn details(report: &Report) -> Vec<Table> {
    let mut tables = vec![evaluations(report)];
    if let Some(stops) = &report.stops {
        tables.extend([waits(stops), comebacks(stops), without_majority(stops), background(stops)]);
    }
    tables.push(apart(report));
    tables.push(elections(&report.elections));
    tables.push(tallies(&report.tallies));
    tables.retain(|table| !table.rows.is_empty());
    tables
}

impl Table {
    fn new(title: &'static str, head: &[&str], rows: impl Iterator<Item = Vec<String>>) -> Self {
        Self { title, head: head.iter().map(|&name| name.to_owned()).collect(), rows: rows.collect() }
    }

    pub(super) fn text(&self) -> String {
        let rows = || [&self.head].into_iter().chain(&self.rows);
        let widest = |column: usize| rows().map(|row| width(&row[column])).max().unwrap_or(0);
        let mut text = format!("  {}:\n", self.title);
        for row in rows() {
            let cells = row.iter().enumerate().map(|(column, cell)| pad(cell, widest(column)));
            let _ = writeln!(text, "    {}", cells.collect::<Vec<_>>().join("  ").trim_end());
        }
        text
    }
}

/// Returns the name and the cell of each column. A cell that does not apply is empty.
fn application(report: &Report, summary: &Summary) -> [(&'static str, String); 9] {
    let Summary { experience, way, stops, slowest_stop, within_ms, verdict, reason } = summary;
    let has_stops = way.is_some() || *stops > 0;
    let change = experience.observed.as_ref().map(|seen| match (seen.wait.count, seen.unseen_changes) {
        (0, _) => NOT_TESTED.to_owned(),
        (_, 0) => time(seen.wait.max_ms),
        (_, _) => format!("{} or more", time(seen.wait.max_ms)),
    });
    let progress = report.pipeline.iter().find(|it| it.application == experience.name && it.observed_us > 0);
    [
        ("application", Some(experience.name.clone())),
        ("through", way.map(|way| way.to_string())),
        ("stops", has_stops.then(|| count(*stops as u64))),
        ("slowest stop", has_stops.then(|| arrival(slowest_stop.unwrap_or_default()))),
        ("slowest change", change),
        ("bound", within_ms.map(|ms| time(ms as f64))),
        ("verdict", Some(verdict.to_string())),
        ("current config", progress.map(|it| percent(share(it.current_us, it.observed_us)))),
        ("reason", reason.clone()),
    ]
    .map(|(name, cell)| (name, cell.unwrap_or_default()))
}

fn evaluations(report: &Report) -> Table {
    let rows = report.applications.iter().filter_map(|Summary { experience, .. }| {
        let seen = experience.observed.as_ref()?;
        let counts = [seen.evaluations, seen.wrong_values, seen.default_values, seen.older_values].map(count);
        let median = if seen.wait.count > 0 { time(seen.wait.p50_ms) } else { NOT_TESTED.to_owned() };
        Some([&[experience.name.clone(), experience.region.clone()][..], &counts, &[median]].concat())
    });
    let head = &[
        "application",
        "region",
        "evaluations",
        "wrong values",
        "default values",
        "older values",
        "median wait for a change",
    ];
    Table::new("What applications evaluated", head, rows)
}

fn apart(report: &Report) -> Table {
    let rows = report.planes().filter(|(_, plane)| plane.without_majority.sent > 0).map(|(name, plane)| {
        vec![name.to_owned(), count(plane.without_majority.sent), count(plane.without_majority.bad)]
    });
    let title = "Not counted: changes, and reads that demand freshness, while there was no majority";
    Table::new(title, &["requests", "sent", "failed"], rows)
}

/// Has a row for each stopped flag, and a column for each application.
fn waits(stops: &Stops) -> Table {
    let mut names: Vec<&str> = Vec::new();
    for Wait { application, .. } in &stops.waits {
        if !names.contains(&application.as_str()) {
            names.push(application);
        }
    }
    // The operator also stops the flags of families that no application reads.
    let is_read = |family: &str| stops.waits.is_empty() || stops.waits.iter().any(|it| it.family == family);
    let rows = stops.commands.chunk_by(|one, next| one.flag == next.flag).map(|commands| {
        let (flag, fault) = (commands[0].flag, commands[0].fault.clone());
        let took = match commands.iter().filter(|it| is_read(&it.family)).map(|it| it.took_ms).max() {
            _ if commands.iter().any(|it| it.failure.is_some()) => "FAILED".to_owned(),
            Some(took_ms) => time(took_ms as f64),
            None => NOT_TESTED.to_owned(),
        };
        let cells = names.iter().map(|name| {
            let found = stops.waits.iter().find(|it| it.flag == flag && it.application == *name);
            found.map_or_else(|| NOT_TESTED.to_owned(), wait)
        });
        [fault, took].into_iter().chain(cells).collect()
    });
    Table::new("How long a stop took", &[&["fault", "token and stop"], &names[..]].concat(), rows)
}

fn wait(wait: &Wait) -> String {
    let is_late = matches!(wait.arrival, Arrival::Came { after_ms } if after_ms > wait.within_ms);
    arrival(wait.arrival) + if is_late { " LATE" } else { "" }
}

fn arrival(arrival: Arrival) -> String {
    match arrival {
        Arrival::Came { after_ms } => time(after_ms as f64),
        Arrival::Lacking { after_ms } => format!("not in {}", time(after_ms as f64)),
        Arrival::NeverOn => "never on".to_owned(),
        Arrival::Unknown => NOT_TESTED.to_owned(),
    }
}

fn comebacks(stops: &Stops) -> Table {
    let rows = stops.comebacks.iter().map(|Comeback { fault, node, has_stop, on_at_us, on_for_ms }| {
        let on = match on_at_us {
            Some(_) => how_long(*on_for_ms),
            None if *has_stop => "never".to_owned(),
            None => NOT_TESTED.to_owned(),
        };
        vec![fault.clone(), node.clone(), on]
    });
    let head = &["fault", "node", "served the stopped flag as on"];
    Table::new("Nodes that started or returned", head, rows)
}

fn without_majority(stops: &Stops) -> Table {
    let rows = stops.without_majority.iter().map(|endurance| {
        let Endurance {
            application,
            from_us,
            until_us,
            evaluations,
            failed_reads,
            default_values,
            reconnects,
        } = endurance;
        let counted = |number| if *evaluations == 0 { NOT_TESTED.to_owned() } else { count(number) };
        vec![
            application.clone(),
            time_us(until_us - from_us),
            counted(*failed_reads),
            counted(*default_values as u64),
            reconnects.map_or_else(|| "polls".to_owned(), count),
        ]
    });
    let head = &["application", "for", "failed reads", "default values", "reconnects"];
    Table::new("Without a majority", head, rows)
}

fn background(stops: &Stops) -> Table {
    let rows =
        stops.background.iter().map(|&Background { document_bytes, kept_releases, changes, loop_reads }| {
            [document_bytes as u64 / 1_000, changes, kept_releases, loop_reads].map(count).into()
        });
    let head =
        &["KB of a document", "changes of one flag", "releases from before", "reads of a neighbour's loop"];
    Table::new("Beside the stops", head, rows)
}

fn elections(elections: &[Elections]) -> Table {
    let rows =
        elections.iter().map(|it| vec![it.class.clone(), time_us(it.until_us - it.from_us), count(it.count)]);
    Table::new("Elections", &["fault", "for", "elections"], rows)
}

fn tallies(tallies: &[Tally]) -> Table {
    let rows = tallies.iter().map(|tally| {
        let (tried, failed) = (tally.tried as u64, tally.failed as u64);
        let proved = if tally.not_tested.is_some() || tried == 0 {
            NOT_TESTED.to_owned()
        } else {
            percent(1.0 - confidence::highest_rate(failed, tried, CONFIDENCE))
        };
        vec![tally.promise.clone(), count(tried), count(failed), proved]
    });
    let head = &["promise", "tried", "failed", "share that this proves"];
    Table::new("What applications counted", head, rows)
}

fn how_long(for_ms: Option<u64>) -> String {
    for_ms.map_or_else(|| "to the end".to_owned(), |for_ms| format!("for {}", time(for_ms as f64)))
}

fn time_us(us: u64) -> String {
    time(us as f64 / 1e3)
}
