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
use crate::counters::Table;
use crate::millis;

/// Edges answer a question for this long after it was last asked.
const QUESTION_LIFETIME: Duration = Duration::from_secs(10);

/// Twice the rollouts that may run. Further questions do not reach the edges.
const MAX_QUESTIONS: usize = 2_000;

/// An edge that is silent for this long is forgotten, unless it is the last one of its region and scope.
const EDGE_LIFETIME_MS: u64 = 60_000;

/// Keeps a response far below the limit of peer messages. At the bound, edges that have expired make room,
/// or else a report is ignored.
const MAX_BYTES: usize = 4 << 20;

/// The longest name of a machine on Linux.
const MAX_HOST_BYTES: usize = 64;

/// What an edge costs besides its report.
const ENTRY_BYTES: usize = 256;

#[derive(Default)]
pub struct Edges {
    questions: BTreeMap<(String, Version), (Instant, Option<TrialQuestion>)>,
    reports: BTreeMap<u64, Report>,
    bytes: usize,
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
            self.keep(edge);
        }
        self.questions.retain(|_, (at, _)| at.elapsed() < QUESTION_LIFETIME);
        let visible = self.questions.iter().filter(|((environment, _), _)| covers(scope, environment));
        let questions = visible.map(|((environment, version), (_, trial))| UptakeQuestion {
            environment: environment.clone(),
            version: *version,
            trial: trial.clone(),
        });
        questions.collect()
    }

    /// Returns each edge with the answers that it has given to these questions, most recent first.
    pub(super) fn ask(&mut self, questions: &[UptakeQuestion]) -> Vec<NodeUptake> {
        self.questions.retain(|_, (at, _)| at.elapsed() < QUESTION_LIFETIME);
        for UptakeQuestion { environment, version, trial } in questions {
            let question = (environment.clone(), *version);
            if self.questions.len() < MAX_QUESTIONS || self.questions.contains_key(&question) {
                // An older member asks without the trial.
                let known = self.questions.remove(&question).and_then(|(_, trial)| trial);
                self.questions.insert(question, (Instant::now(), trial.clone().or(known)));
            }
        }
        let current = |report: &Report| NodeUptake { age_ms: report.age_ms(), ..report.edge.clone() };
        let mut edges: Vec<_> = self.reports.values().map(current).collect();
        edges.sort_by_key(|edge| edge.age_ms);
        let asked: HashSet<_> = questions.iter().map(|it| (it.environment.as_str(), it.version)).collect();
        let is_asked = |it: &UptakeQuestion| asked.contains(&(it.environment.as_str(), it.version));
        let mut seen = BTreeSet::new();
        edges.retain_mut(|edge| {
            edge.versions.retain(|it| it.question.as_ref().is_some_and(is_asked));
            let stays = seen.insert(group(edge)) || edge.age_ms < EDGE_LIFETIME_MS;
            if !stays {
                self.remove(edge.id);
            }
            stays
        });
        edges
    }

    fn keep(&mut self, mut edge: NodeUptake) {
        if edge.has_stopped {
            // It is gone at once, and not only silent.
            edge.age_ms = u64::MAX;
        } else if self.reports.get(&edge.id).is_some_and(|known| known.age_ms() < edge.age_ms) {
            // An edge that has moved is still passed on by its former upstream.
            return;
        }
        self.remove(edge.id);
        let bytes = ENTRY_BYTES + edge.encoded_len();
        if self.bytes + bytes > MAX_BYTES {
            self.reports.retain(|_, report| report.age_ms() < EDGE_LIFETIME_MS);
            self.bytes = self.reports.values().map(|report| report.bytes).sum();
        }
        if self.bytes + bytes <= MAX_BYTES {
            self.bytes += bytes;
            self.reports.insert(edge.id, Report { at: Instant::now(), edge, bytes });
        }
    }

    fn remove(&mut self, id: u64) {
        self.bytes -= self.reports.remove(&id).map_or(0, |report| report.bytes);
    }
}

/// `region/project/…`. Edges of one group can stand in for each other.
fn group(edge: &NodeUptake) -> String {
    edge.projects.iter().fold(edge.region.clone(), |group, project| group + "/" + project)
}

/// A row is a group, with the address of one edge. Without it, a restart would turn a region whose edges are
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
