//! The status board of a development cluster: its problems, and one row per region.

use std::io::{self, Write as _};
use std::slice;
use std::time::{Duration, UNIX_EPOCH};

use futures::future::join_all;
use meridian_client::proto::admin::Node;
use meridian_client::proto::admin::node::Service;
use meridian_client::{Client, Fetched};
use meridian_ctl::Table;

use super::data_dir::DataDir;
use super::processes::Process;
use super::seed;
use crate::commands::init::Site;

/// Below the refresh interval, so that a silent node does not stall the board.
const POLL_TIMEOUT: Duration = Duration::from_millis(900);

const COLUMNS: [&str; 8] = ["REGION", "STATE", "PID", "ROLE", "TERM", "APPLIED", "VERSION", "FRESH"];

const CLEAR_LINE: &str = "\x1b[K";
const CLEAR_BELOW: &str = "\x1b[J";
const CURSOR_HOME: &str = "\x1b[H";

type Row = [String; COLUMNS.len()];

#[derive(Debug, Default)]
pub(super) struct Board {
    problems: Vec<String>,
    rows: Vec<Row>,
}

pub(super) struct Poller {
    cluster: Client,
    regions: Vec<Region>,
}

struct Region {
    site: Site,
    client: Client,
    /// The newest version of the sample that the region has served.
    version: u64,
}

impl Poller {
    pub(super) fn new(dir: &DataDir) -> anyhow::Result<Self> {
        let mut regions = Vec::new();
        for site in &dir.sites {
            let client = dir.client(slice::from_ref(site), POLL_TIMEOUT)?;
            regions.push(Region { site: site.clone(), client, version: 0 });
        }
        Ok(Self { cluster: dir.client(&dir.sites, POLL_TIMEOUT)?, regions })
    }

    pub(super) async fn poll(&mut self, processes: Vec<Process>) -> Board {
        let reads = join_all(self.regions.iter_mut().map(Region::read_sample));
        let (status, ages) = tokio::join!(self.cluster.cluster_status(), reads);
        let status = status.unwrap_or_default();
        let rows = self.regions.iter().zip(processes).zip(ages).map(|((region, process), age)| {
            let node = status.nodes.iter().find(|node| node.id == region.site.id).cloned();
            row(region.site.region.as_str(), process, node.unwrap_or_default(), region.version, age)
        });
        Board { rows: rows.collect(), problems: status.problems }
    }
}

impl Region {
    /// Returns how long ago the region was last known to be up to date.
    async fn read_sample(&mut self) -> Option<Duration> {
        let fresh_as_of_ms = match self.client.get_config(seed::request(self.version)).await.ok()? {
            Fetched::Config(config) => {
                self.version = config.release.version;
                config.freshness.fresh_as_of_ms
            }
            Fetched::NotModified(freshness) => freshness.fresh_as_of_ms,
        };
        let age = (UNIX_EPOCH + Duration::from_millis(fresh_as_of_ms)).elapsed().unwrap_or_default();
        (fresh_as_of_ms > 0).then_some(age)
    }
}

fn row(region: &str, process: Process, node: Node, version: u64, age: Option<Duration>) -> Row {
    let pid = match process {
        Ok(pid) => pid.to_string(),
        Err(status) => {
            return [region, &format!("dead ({status})"), "-", "-", "-", "-", "-", "-"].map(str::to_owned);
        }
    };
    let state = match node.service() {
        // A drain explains the problem that such a node reports.
        Service::Draining => "alive, draining",
        Service::Drained => "alive, drained",
        Service::Serving | Service::Unspecified if node.problem.is_empty() => "alive",
        Service::Serving | Service::Unspecified => &format!("alive, {}", node.problem),
    };
    let role = if node.is_leader { "leader" } else { &node.role };
    let number = |number: u64| if number == 0 { String::new() } else { number.to_string() };
    let fresh = age.map(|age| format!("{:.1} s ago", age.as_secs_f64())).unwrap_or_default();
    [region, state, &pid, role, &number(node.term), &number(node.applied_index), &number(version), &fresh]
        .map(|cell| if cell.is_empty() { "-" } else { cell }.to_owned())
}

impl Board {
    /// Returns a line for each region that changed, and for each problem that began or ended.
    pub(super) fn changes_since(&self, before: &Self) -> Vec<String> {
        let unchanged = |row: &Row| before.rows.iter().any(|old| stable_cells(old) == stable_cells(row));
        let rows = self.rows.iter().filter(|row| !unchanged(row)).map(line);
        let began = self.problems.iter().filter(|problem| !before.problems.contains(problem));
        let ended = before.problems.iter().filter(|problem| !self.problems.contains(problem));
        let began = began.map(|problem| format!("PROBLEM: {problem}"));
        rows.chain(began).chain(ended.map(|problem| format!("over: {problem}"))).collect()
    }

    /// Renders a terminal screen. It overwrites the previous one, because clearing first would flicker.
    pub(super) fn screen(&self, footer: &str) -> io::Result<String> {
        let mut text = Vec::new();
        self.problems.iter().try_for_each(|problem| writeln!(text, "PROBLEM: {problem}"))?;
        let mut table = Table::new(COLUMNS);
        self.rows.iter().for_each(|row| table.row(row.clone()));
        table.write(&mut text)?;
        write!(text, "\n{footer}")?;
        let text = String::from_utf8_lossy(&text).replace('\n', &format!("{CLEAR_LINE}\r\n"));
        Ok(format!("{CURSOR_HOME}{text}{CLEAR_BELOW}"))
    }
}

/// Leaves out the cells that change at every poll.
fn stable_cells([region, state, pid, role, term, _applied, version, _fresh]: &Row) -> [&String; 6] {
    [region, state, pid, role, term, version]
}

fn line([region, state, pid, role, term, applied, version, fresh]: &Row) -> String {
    if pid == "-" {
        return format!("{region}: {state}");
    }
    format!(
        "{region}: {state}, pid {pid}, {role}, term {term}, applied {applied}, version {version}, fresh {fresh}"
    )
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use std::os::unix::process::ExitStatusExt;

    use super::*;

    fn healthy(region: &str, is_leader: bool, applied_index: u64) -> Row {
        let node = Node { role: "voter".into(), is_leader, term: 2, applied_index, ..Node::default() };
        row(region, Ok(71), node, 3, Some(Duration::from_millis(100 * applied_index)))
    }

    fn unhealthy(region: &str, process: Process, service: Service, problem: &str) -> Row {
        let node = Node { service: service.into(), problem: problem.into(), ..Node::default() };
        row(region, process, node, 0, None)
    }

    fn killed(region: &str, problem: &str) -> Row {
        unhealthy(region, Err(ExitStatusExt::from_raw(9)), Service::Unspecified, problem)
    }

    fn board(problems: &[&str], rows: &[Row]) -> Board {
        Board { problems: problems.iter().map(ToString::to_string).collect(), rows: rows.to_vec() }
    }

    #[test]
    fn board_screen_shows_problems_rows_and_footer() {
        let rows = [
            healthy("a", true, 12),
            killed("b", "no answer"),
            unhealthy("c", Ok(72), Service::Serving, "catching up"),
            unhealthy("d", Ok(73), Service::Drained, "not ready"),
        ];
        let expected = "\x1b[HPROBLEM: quorum lost
REGION  STATE                       PID  ROLE    TERM  APPLIED  VERSION  FRESH
a       alive                       71   leader  2     12       3        1.2 s ago
b       dead (signal: 9 (SIGKILL))  -    -       -     -        -        -
c       alive, catching up          72   -       -     -        -        -
d       alive, drained              73   -       -     -        -        -

try this
\x1b[J";
        let screen = board(&["quorum lost"], &rows).screen("try this\n").unwrap();
        assert_eq!(screen, expected.replace('\n', "\x1b[K\r\n"));
    }

    #[test]
    fn board_reports_each_change_once() {
        let mut before = board(&[], &[healthy("a", true, 12), healthy("b", false, 12)]);
        assert_eq!(before.changes_since(&Board::default()).len(), 2);
        let mut check = |problems: &[&str], rows: [Row; 2], lines: &[&str]| {
            let next = board(problems, &rows);
            assert_eq!(next.changes_since(&before), lines);
            before = next;
        };
        check(&[], [healthy("a", true, 99), healthy("b", false, 12)], &[]);
        let failover = [
            "a: dead (signal: 9 (SIGKILL))",
            "b: alive, pid 71, leader, term 2, applied 12, version 3, fresh 1.2 s ago",
            "PROBLEM: quorum lost",
        ];
        check(&["quorum lost"], [killed("a", "refused"), healthy("b", true, 12)], &failover);
        check(&["quorum lost"], [killed("a", "no answer"), healthy("b", true, 12)], &[]);
        check(&[], [killed("a", "no answer"), healthy("b", true, 12)], &["over: quorum lost"]);
    }
}
