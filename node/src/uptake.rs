//! What the clients of this node do with the versions that it serves. Rollouts are judged by this.
//!
//! | module | subject |
//! |---|---|
//! | `clients` | the version that each config stream has, and the reports of its client |
//! | `churn` | streams that each SDK key opens and ends early |
//! | `names` | objects for which Statsig SDKs ask |
//! | `edges` | the same counts from the edges behind this node |
//!
//! The counts begin at 0 after a restart. Fetches are not counted.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt as _;
use meridian_client::FreshnessProver;
use meridian_model::{EnvironmentRef, Name};
use meridian_proto::raft::{RolloutHold, UptakeRequest, UptakeResponse};
use meridian_proto::relay::{NodeUptake, ReportUptakeRequest, UptakeQuestion, VersionUptake};
use meridian_replication::{Catalog, Handle};
use parking_lot::Mutex;
use prost::Message as _;
use tokio_util::sync::CancellationToken;

pub(crate) mod churn;
mod clients;
mod edges;
mod names;

pub(crate) use clients::{ClientId, TrackedStream};

const REPORT_INTERVAL: Duration = Duration::from_secs(1);
const REPORT_TIMEOUT: Duration = Duration::from_secs(2);

/// Leaves room for the names within the upstream's limit of 1 MB for a request.
const MAX_REPORTED_EDGE_BYTES: usize = 640 << 10;

pub(crate) struct Uptake {
    catalog: Arc<Catalog>,
    pub(crate) clients: Arc<clients::Clients>,
    pub(crate) names: names::Names,
    pub(crate) edges: Arc<Mutex<edges::Edges>>,
    /// The holds of this node's controller. Responses carry them, so that any member can show them.
    pub(crate) holds: Mutex<Vec<RolloutHold>>,
}

impl Uptake {
    pub(crate) fn new(catalog: Arc<Catalog>) -> Arc<Self> {
        let (clients, names, edges, holds) = Default::default();
        Arc::new(Self { catalog, clients, names, edges, holds })
    }

    /// Installs the responder. It runs on the current runtime, to keep the work off Raft's thread.
    pub(crate) fn respond_to_peers(self: Arc<Self>, handle: &Handle) {
        let (runtime, id) = (tokio::runtime::Handle::current(), handle.node_id());
        handle.on_uptake(Box::new(move |request| {
            let uptake = self.clone();
            runtime.spawn(async move { uptake.respond(id, &request) }).map(Result::unwrap_or_default).boxed()
        }));
    }

    /// Sends an edge's counts to its upstream.
    pub(crate) async fn report_to(
        self: Arc<Self>,
        upstream: FreshnessProver,
        stopping: CancellationToken,
    ) -> Result<(), Infallible> {
        let (id, mut questions) = (fastrand::u64(..), Vec::new());
        let mut ticks = crate::ticks(REPORT_INTERVAL);
        let reporting = async {
            loop {
                ticks.tick().await;
                let (mut edges, mut bytes) = (vec![self.own(id, &questions)], 0);
                edges.extend(self.edges.lock().ask(&questions));
                edges.retain(|edge| {
                    bytes += edge.encoded_len();
                    bytes <= MAX_REPORTED_EDGE_BYTES
                });
                let names = self.names.take_changed();
                let report = ReportUptakeRequest { edges, names: names.clone() };
                match upstream.report_uptake(report, REPORT_TIMEOUT).await {
                    Some(response) => questions = response.questions,
                    None => self.names.restore_changed(names),
                }
            }
        };
        stopping.run_until_cancelled(reporting).await.unwrap_or(Ok(()))
    }

    /// Keeps the report of an edge whose token has this scope, and returns the questions for its next one.
    pub(crate) fn edge_reported(
        &self,
        report: ReportUptakeRequest,
        address: &str,
        scope: &[Name],
    ) -> Vec<UptakeQuestion> {
        let scope: Vec<_> = scope.iter().map(Name::to_string).collect();
        let view = self.catalog.view();
        for used in report.names.into_iter().filter(|used| covers(&scope, &used.environment)) {
            if parse(&used.environment).is_some_and(|at| view.directory.environment(&at).is_some()) {
                self.names.record(&used.environment, &used.id, &used.misses);
            }
        }
        self.edges.lock().report(report.edges, address, &scope)
    }

    fn respond(&self, id: u64, request: &UptakeRequest) -> UptakeResponse {
        let names = request.names.iter().flat_map(|asked| self.names.used(&asked.environment, &asked.ids));
        UptakeResponse {
            node: Some(self.own(id, &request.questions)),
            names: names.collect(),
            edges: self.edges.lock().ask(&request.questions),
            holds: self.holds.lock().clone(),
        }
    }

    fn own(&self, id: u64, questions: &[UptakeQuestion]) -> NodeUptake {
        let view = self.catalog.view();
        let versions = questions.iter().filter_map(|question| {
            let at = parse(&question.environment)?;
            Some(VersionUptake {
                question: Some(question.clone()),
                serves: view.served(&at).map_or(0, |served| served.release.version),
                ..self.clients.count(&at, question.version)
            })
        });
        NodeUptake {
            id,
            region: self.catalog.region().to_string(),
            streams: self.clients.open_streams(),
            versions: versions.collect(),
            ..NodeUptake::default()
        }
    }
}

/// Parses `project/environment`.
pub(crate) fn parse(environment: &str) -> Option<EnvironmentRef> {
    let (project, environment) = environment.split_once('/')?;
    EnvironmentRef::parse(project, environment).ok()
}

/// Whether a token with this scope reads `project/environment`.
pub(crate) fn covers(scope: &[String], environment: &str) -> bool {
    scope.is_empty() || scope.iter().any(|project| environment.split('/').next() == Some(project))
}

#[cfg(test)]
mod tests;
