//! The tables about stops, elections and tallies, which all forms of the report share.

use std::fmt::Write as _;

use meridian_client::proto::text::{pad, width};

use super::Report;
use super::html::{count, escape, time};
use crate::availability::{CONFIDENCE, confidence, percent, share};
use crate::check::pipeline::Progress;
use crate::check::stops::{Arrival, Comeback, Command, Endurance, Stops, Wait};
use crate::recording::{Background, Elections, Tally, Way};

const NOT_TESTED: &str = "not tested";

pub(super) struct Table {
    pub(super) title: &'static str,
    pub(super) head: &'static [&'static str],
    pub(super) rows: Vec<Vec<String>>,
}

/// Omits the tables without rows.
pub(super) fn tables(report: &Report) -> Vec<Table> {
    let mut tables = Vec::new();
    if let Some(stops) = &report.stops {
        tables.extend([
            ways(stops, &report.pipeline),
            waits(stops),
            comebacks(stops),
            without_majority(stops),
            background(stops),
        ]);
    }
    tables.push(apart(report));
    tables.push(elections(&report.elections));
    tables.push(tallies(&report.tallies));
    tables.retain(|table| !table.rows.is_empty());
    tables
}

impl Table {
    pub(super) fn text(&self) -> String {
        let head: Vec<String> = self.head.iter().map(|&name| name.to_owned()).collect();
        let rows = || [&head].into_iter().chain(&self.rows);
        let widest = |column: usize| rows().map(|row| width(&row[column])).max().unwrap_or(0);
        let mut text = format!("  {}:\n", self.title);
        for row in rows() {
            let cells = row.iter().enumerate().map(|(column, cell)| pad(cell, widest(column)));
            let _ = writeln!(text, "    {}", cells.collect::<Vec<_>>().join("  ").trim_end());
        }
        text
    }

    pub(super) fn html(&self) -> String {
        let head: String = self.head.iter().map(|name| format!("<th>{name}</th>")).collect();
        let mut rows = String::new();
        for row in &self.rows {
            let cells: String = row.iter().map(|cell| format!("<td>{}</td>", escape(cell))).collect();
            let _ = writeln!(rows, "<tr>{cells}</tr>");
        }
        format!(
            "<section>\n<h2>{}</h2>\n<div class=\"wide\"><table>\n<thead><tr>{head}</tr></thead>\n<tbody>\n{rows}</tbody>\n\
             </table></div>\n</section>\n",
            self.title
        )
    }
}

/// Has the stops of both the operator and the pipeline.
fn ways(stops: &Stops, pipeline: &[Progress]) -> Table {
    let rows = pipeline.iter().filter(|it| it.observed_us > 0).map(|progress| {
        let own = stops.waits.iter().filter(|wait| wait.application == progress.application);
        let waits_ms = own.filter_map(|wait| match wait.arrival {
            Arrival::Came { after_ms } | Arrival::Lacking { after_ms } => Some(after_ms),
            Arrival::NeverOn | Arrival::Unknown => None,
        });
        let longest_ms = waits_ms.clone().chain(progress.longest_wait_ms).max();
        vec![
            progress.way.to_string(),
            progress.application.clone(),
            count((waits_ms.count() + progress.stops) as u64),
            longest_ms.map_or_else(|| NOT_TESTED.to_owned(), |ms| time(ms as f64)),
            percent(share(progress.current_us, progress.observed_us)),
        ]
    });
    let head = &["through", "application", "stops", "longest wait for a stop", "time with a current config"];
    Table { title: "Ways of connecting", head, rows: rows.collect() }
}

fn apart(report: &Report) -> Table {
    let rows = report.planes().filter(|(_, plane)| plane.without_majority.sent > 0).map(|(name, plane)| {
        vec![name.to_owned(), count(plane.without_majority.sent), count(plane.without_majority.bad)]
    });
    let title = "Not counted: changes, and reads that demand freshness, while there was no majority";
    Table { title, head: &["requests", "sent", "failed"], rows: rows.collect() }
}

fn waits(stops: &Stops) -> Table {
    // The operator also stops the flags of families that no application reads.
    let is_read = |family: &str| stops.waits.is_empty() || stops.waits.iter().any(|it| it.family == family);
    let commands = stops.commands.iter().filter(|it| it.failure.is_some() || is_read(&it.family));
    let rows = commands.map(|Command { flag, fault, family, took_ms, failure }| {
        let commands = if failure.is_some() { "FAILED".to_owned() } else { time(*took_ms as f64) };
        let through = |way| {
            let waits =
                stops.waits.iter().filter(|it| it.flag == *flag && it.family == *family && it.way == way);
            let cells: Vec<String> = waits.map(wait).collect();
            if cells.is_empty() { NOT_TESTED.to_owned() } else { cells.join(", ") }
        };
        let ways = Way::ALL.map(through);
        [fault.clone(), family.clone(), commands].into_iter().chain(ways).collect()
    });
    let head = &["fault", "SDK", "token and stop", "agent", "edge", "balancer"];
    Table { title: "How long a stop took", head, rows: rows.collect() }
}

fn wait(wait: &Wait) -> String {
    match wait.arrival {
        Arrival::Came { after_ms } if after_ms > wait.within_ms => format!("{} LATE", time(after_ms as f64)),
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
    Table { title: "Nodes that started or returned", head, rows: rows.collect() }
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
    Table { title: "Without a majority", head, rows: rows.collect() }
}

fn background(stops: &Stops) -> Table {
    let rows =
        stops.background.iter().map(|&Background { document_bytes, kept_releases, changes, loop_reads }| {
            [document_bytes as u64 / 1_000, changes, kept_releases, loop_reads].map(count).into()
        });
    let head =
        &["KB of a document", "changes of one flag", "releases from before", "reads of a neighbour's loop"];
    Table { title: "Beside the stops", head, rows: rows.collect() }
}

fn elections(elections: &[Elections]) -> Table {
    let rows =
        elections.iter().map(|it| vec![it.class.clone(), time_us(it.until_us - it.from_us), count(it.count)]);
    Table { title: "Elections", head: &["fault", "for", "elections"], rows: rows.collect() }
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
    Table { title: "What applications counted", head, rows: rows.collect() }
}

fn how_long(for_ms: Option<u64>) -> String {
    for_ms.map_or_else(|| "to the end".to_owned(), |for_ms| format!("for {}", time(for_ms as f64)))
}

fn time_us(us: u64) -> String {
    time(us as f64 / 1e3)
}
