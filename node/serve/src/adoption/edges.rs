//! The last report of each edge behind this node.
//!
//! A node cannot call its edges. It hands them the recent questions, and answers from their next reports.

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::sync::Arc;
use std::time::Duration;

use meridian_model::state::Directory;
use meridian_model::{Name, Version};
use meridian_proto::relay::{NodeUptake, TrialQuestion, UptakeQuestion};
use parking_lot::Mutex;
use prost::Message as _;
use tokio::time::Instant;

use super::covers;
use super::progress::fit_registry;
use crate::counters::Table;
use crate::millis;

/// Edges answer a question for this long after it was last asked.
const QUESTION_LIFETIME: Duration = Duration::from_secs(10);

/// Twice the rollouts that may run. Further questions do not reach the edges.
const MAX_QUESTIONS: usize = 2_000;

/// An edge that is silent for this long is forgotten, unless it is the last one of its region and scope. It lasts until
/// the next working day, because an edge that is refused or cut off goes on serving its copy.
pub const EDGE_LIFETIME_MS: u64 = 86_400_000;

/// An edge that is silent for this long is *away*: it is neither restarting nor changing its upstream.
const AWAY_MS: u64 = 60_000;

/// The edges that are away or have stopped, which every response carries. The oldest are forgotten first.
const MAX_AWAY: usize = 256;

/// Keeps a response far below the limit of peer messages. At the bound, edges that are away are evicted,
/// or else a report is ignored.
const MAX_BYTES: usize = 4 << 20;

/// The longest name of a machine on Linux.
const MAX_HOST_BYTES: usize = 64;

/// A report that must shrink keeps one denial for each of this many keys, because one is enough to hold a wait.
const MIN_DENIALS: usize = 16;

/// What an edge costs besides its report.
const ENTRY_BYTES: usize = 256;

#[derive(Default)]
pub struct Edges {
    questions: BTreeMap<(String, Version), (Instant, Option<TrialQuestion>)>,
    reports: BTreeMap<u64, Report>,
    bytes: usize,
    /// Rises when an edge comes or signs off.
    pub(super) changes: u64,
}

struct Report {
    at: Instant,
    edge: NodeUptake,
    bytes: usize,
}

impl Report {
    fn age_ms(&self) -> u64 {
        self.edge.age_ms.saturating_add(millis(self.at.elapsed()))
    }

    /// A sign-off is kept as long as a report, because the edge's former upstream would otherwise list it as silent.
    fn kept_ms(&self) -> u64 {
        if self.edge.has_stopped { millis(self.at.elapsed()) } else { self.age_ms() }
    }
}

impl Edges {
    /// Keeps the reports, limited to the sender's scope, and returns the questions in that scope.
    pub(super) fn report(
        &mut self,
        edges: Vec<NodeUptake>,
        address: &str,
        scope: &[String],
    ) -> Vec<UptakeQuestion> {
        for mut edge in edges.into_iter().filter(|edge| edge.region.parse::<Name>().is_ok()) {
            if edge.address.is_empty() {
                address.clone_into(&mut edge.address);
            }
            edge.host.truncate(edge.host.floor_char_boundary(MAX_HOST_BYTES));
            if !scope.is_empty() {
                edge.projects =
                    scope.iter().filter(|project| covers(&edge.projects, project)).cloned().collect();
                if edge.projects.is_empty() {
                    continue;
                }
            }
            if let Some(traffic) = &mut edge.traffic {
                traffic.keys.retain(|key| key.environment.is_empty() || covers(scope, &key.environment));
            }
            edge.rejections.retain(|rejection| covers(scope, &rejection.environment));
            self.keep(edge);
        }
        self.questions.retain(|_, (at, _)| at.elapsed() < QUESTION_LIFETIME);
        let visible = self.questions.iter().filter(|((environment, _), _)| covers(scope, environment));
        let questions = visible.map(|((environment, version), (_, analysis))| UptakeQuestion {
            environment: environment.clone(),
            version: *version,
            trial: analysis.clone(),
        });
        questions.collect()
    }

    /// Returns each edge with the answers that it has given to these questions, most recent first.
    pub(super) fn ask(&mut self, questions: &[UptakeQuestion]) -> Vec<NodeUptake> {
        self.questions.retain(|_, (at, _)| at.elapsed() < QUESTION_LIFETIME);
        for UptakeQuestion { environment, version, trial: analysis } in questions {
            let question = (environment.clone(), *version);
            if self.questions.len() < MAX_QUESTIONS || self.questions.contains_key(&question) {
                // A question without the analysis must not end the counts for a rollout.
                let known = self.questions.remove(&question).and_then(|(_, analysis)| analysis);
                self.questions.insert(question, (Instant::now(), analysis.clone().or(known)));
            }
        }
        let mut edges = self.prune();
        edges.sort_by_key(|edge| edge.age_ms);
        let asked: HashSet<_> = questions.iter().map(|it| (it.environment.as_str(), it.version)).collect();
        let is_asked = |it: &UptakeQuestion| asked.contains(&(it.environment.as_str(), it.version));
        for edge in &mut edges {
            let is_present = edge.age_ms < AWAY_MS;
            if !is_present {
                edge.denials.clear();
            }
            edge.versions.retain(|it| is_present && it.question.as_ref().is_some_and(is_asked));
        }
        edges
    }

    /// The clients that reject a served version, behind the edges that report to this node now.
    pub(super) fn rejecting_clients(&self) -> u64 {
        let current = self.reports.values().filter(|report| report.age_ms() < millis(QUESTION_LIFETIME));
        current.flat_map(|report| &report.edge.rejections).map(|it| u64::from(it.clients)).sum()
    }

    /// The edges without their counts. After a restart they are silent until they report again.
    pub(super) fn save(&self) -> Vec<NodeUptake> {
        let saved = self.reports.values().map(|report| NodeUptake {
            id: report.edge.id,
            region: report.edge.region.clone(),
            projects: report.edge.projects.clone(),
            host: report.edge.host.clone(),
            address: report.edge.address.clone(),
            boot: report.edge.boot,
            uptime_ms: report.edge.uptime_ms,
            has_stopped: report.edge.has_stopped,
            age_ms: report.age_ms(),
            ..NodeUptake::default()
        });
        saved.collect()
    }

    /// `age_ms` is the time since the save.
    pub(super) fn restore(&mut self, saved: Vec<NodeUptake>, age_ms: u64) {
        for edge in saved {
            self.keep(NodeUptake { age_ms: edge.age_ms.saturating_add(age_ms), ..edge });
        }
    }

    /// Forgets the edges that are beyond a bound or replaced, and returns the others.
    fn prune(&mut self) -> Vec<NodeUptake> {
        let mut reports: Vec<_> = self.reports.values().collect();
        reports.sort_by_cached_key(|report| report.kept_ms());
        let mut groups = BTreeSet::new();
        let mut away_count = 0;
        let mut edges = Vec::new();
        for report in reports {
            let age_ms = report.age_ms();
            let is_away = age_ms >= AWAY_MS;
            away_count += usize::from(is_away);
            let is_within_bounds = !is_away || away_count <= MAX_AWAY && report.kept_ms() < EDGE_LIFETIME_MS;
            if groups.insert(group(&report.edge)) || is_within_bounds {
                edges.push(NodeUptake { age_ms, ..report.edge.clone() });
            }
        }
        forget_replaced(&mut edges);
        let kept: HashSet<u64> = edges.iter().map(|edge| edge.id).collect();
        self.retain(|report| kept.contains(&report.edge.id));
        edges
    }

    fn keep(&mut self, mut edge: NodeUptake) {
        if edge.has_stopped {
            // It is gone at once, and not only silent.
            edge.age_ms = u64::MAX;
        }
        // An edge that has moved is still passed on by its former upstream.
        let is_newer =
            |known: &Report| known.edge.has_stopped || !edge.has_stopped && known.age_ms() < edge.age_ms;
        if self.reports.get(&edge.id).is_some_and(is_newer) {
            return;
        }
        self.changes += u64::from(edge.has_stopped || !self.reports.contains_key(&edge.id));
        self.remove(edge.id);
        trim_if_crowded(&mut edge, self.bytes, MAX_BYTES);
        let bytes = ENTRY_BYTES + edge.encoded_len();
        if self.bytes + bytes > MAX_BYTES {
            self.retain(|report| report.age_ms() < AWAY_MS);
        }
        if self.bytes + bytes <= MAX_BYTES {
            self.bytes += bytes;
            self.reports.insert(edge.id, Report { at: Instant::now(), edge, bytes });
        }
    }

    fn remove(&mut self, id: u64) {
        self.bytes -= self.reports.remove(&id).map_or(0, |report| report.bytes);
    }

    fn retain(&mut self, stays: impl Fn(&Report) -> bool) {
        self.reports.retain(|_, report| stays(report));
        self.bytes = self.reports.values().map(|report| report.bytes).sum();
    }
}

/// Drops an edge's traffic and the lists of its registries if half of the space is used, because rollouts need the
/// counts of all edges.
pub(super) fn trim_if_crowded(edge: &mut NodeUptake, used_bytes: usize, max_bytes: usize) {
    if used_bytes > max_bytes / 2 {
        edge.traffic = None;
        edge.denials.dedup_by_key(|denial| denial.key);
        edge.denials.truncate(MIN_DENIALS);
        edge.versions.iter_mut().for_each(|counts| fit_registry(counts, &mut 0));
    }
}

/// Removes each edge that is away and has started again under a new id: an edge of the same machine, address, region
/// and scope has started after its last report.
pub fn forget_replaced(edges: &mut Vec<NodeUptake>) {
    let is_replaced = |old: &NodeUptake| {
        edges.iter().any(|new| {
            let started_ms_ago = new.age_ms.saturating_add(new.uptime_ms);
            let is_same_place = (&new.host, &new.address, &new.region, &new.projects)
                == (&old.host, &old.address, &old.region, &old.projects);
            new.uptime_ms > 0 && started_ms_ago < old.age_ms && is_same_place
        })
    };
    let away = edges.iter().filter(|edge| edge.age_ms >= AWAY_MS && !edge.has_stopped);
    let replaced: HashSet<u64> = away.filter(|edge| is_replaced(edge)).map(|edge| edge.id).collect();
    edges.retain(|edge| !replaced.contains(&edge.id));
}

/// `region/project/…`. Edges of one group can stand in for each other.
fn group(edge: &NodeUptake) -> String {
    edge.projects.iter().fold(edge.region.clone(), |group, project| group + "/" + project)
}

/// A row is a group, with the address of one edge. Without it, a lost registry file would turn a region whose edges are
/// silent into one without nodes, for which a rollout does not wait.
impl Table for Arc<Mutex<Edges>> {
    fn name(&self) -> &'static str {
        "edges"
    }

    fn revisions(&self) -> Vec<(String, u64)> {
        self.lock().reports.values().map(|report| (group(&report.edge), 0)).collect()
    }

    fn encode(&self, key: &str) -> Option<Vec<u8>> {
        Some(
            self.lock()
                .reports
                .values()
                .find(|report| group(&report.edge) == key)?
                .edge
                .address
                .clone()
                .into(),
        )
    }

    fn restore(&self, key: &str, value: &[u8]) -> Option<()> {
        let mut names = key.split('/').map(str::to_owned);
        self.lock().keep(NodeUptake {
            id: fastrand::u64(..),
            region: names.next()?,
            projects: names.collect(),
            address: String::from_utf8_lossy(value).into_owned(),
            age_ms: u64::MAX,
            ..NodeUptake::default()
        });
        Some(())
    }

    fn prune(&self, _: &str, _: &Directory) -> bool {
        false
    }
}
