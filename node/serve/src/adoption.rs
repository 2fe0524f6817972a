//! What the clients of this node do with the versions that it serves. Rollouts are judged by this.
//!
//! | module | subject |
//! |---|---|
//! | `clients` | streams and pollers, by environment and SDK key |
//! | `ledger` | the counts of one key |
//! | `record` | one client, and the reports of a stream |
//! | `reports` | the way of a report to the member that has its stream |
//! | `poller` | the polls of one session or address |
//! | `client_id` | how a client names its process |
//! | `agent` | an agent that follows this node, and its clients |
//! | `registry` | the client registry: the clients of one key that were lost or refused |
//! | `denied` | the clients whose credential is not valid |
//! | `saved`, `registry_file` | the registries across a restart |
//! | `handover` | the registries of an edge that stops |
//! | `progress` | which clients of one key have a version |
//! | `roll_call` | joins the registries of all nodes, and finds the missing clients |
//! | `history` | when the clients of a key have ended |
//! | `deadlines` | the streams that their clients end at a deadline |
//! | `baselines` | the baselines of all nodes, as the leader hands them out |
//! | `names` | objects for which SDKs ask |
//! | `usage`, `usage_keeper` | the record of their last use |
//! | `edges` | the same counts from the edges behind this node |
//! | `local` | what an agent tells its upstream about its clients |
//! | `offers` | the documents that edges and agents have kept through a restore |
//!
//! The counts for rollouts begin at 0 after a restart.

use std::cell::LazyCell;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt as _;
use meridian_client::FreshnessProver;
use meridian_model::{EnvironmentRef, KeyKind, Name};
use meridian_proto::raft::{RolloutHold, UptakeRequest, UptakeResponse};
use meridian_proto::relay::{
    NodeUptake, Rejection, ReportUptakeRequest, ReportUptakeResponse, UptakeQuestion, VersionUptake,
};
use meridian_replication::{Catalog, Handle, Replica};
use parking_lot::Mutex;
use prost::Message as _;
use tokio_util::sync::CancellationToken;

use crate::config::Freshness;
use crate::objects::Objects;
use crate::traffic::{Client, MAX_KEYS_OF_EDGE, MAX_KEYS_OF_MEMBER, Traffic};

mod agent;
mod baselines;
mod client_id;
mod clients;
mod deadlines;
mod denied;
mod edges;
mod handover;
mod history;
mod ledger;
mod local;
mod names;
mod offers;
mod poller;
mod progress;
mod record;
mod registry;
mod registry_file;
mod reports;
mod roll_call;
mod saved;
mod usage;
mod usage_keeper;

pub use agent::{Permit, TrackedAgent};
pub use baselines::Baselines;
pub use client_id::ClientId;
pub(crate) use client_id::SESSION_IDS;
pub use clients::{Clients, Counted, Exposed, TrackedStream};
pub use denied::DeniedClient;
pub use edges::{EDGE_LIFETIME_MS, forget_replaced};
pub use history::{WINDOW_MS, WINDOWS};
pub use names::MAX_ID_BYTES;
pub(crate) use offers::Offerer;
pub use offers::Offers;
pub use poller::{Holds, Poll};
pub use progress::discount;
pub use record::{Delivery, Report, SUDDEN_MS, UNKNOWN_VERSION};
pub(crate) use registry::stable_hash;
pub use registry::{MISSING_MS, REFUSED_MS, Refused, address_hash};
pub use registry_file::RegistryFile;
pub use roll_call::{Missing, SKEW_MS, roll_call};
pub use saved::SavedRegistries;
pub use usage::{Record, Span, Subject, Usage};
pub use usage_keeper::{Gathered, UsageKeeper};

const SWEEP_INTERVAL: Duration = Duration::from_secs(30);

/// The counts of keys in one answer: those of about 5,000 keys. A rollout whose keys do not fit is held.
const MAX_ANALYSIS_BYTES: usize = 256 << 10;

/// The registries in one answer: about 25,000 lost streams, or 50,000 new ones. An edge sends a quarter of that.
const MAX_REGISTRY_BYTES: usize = 1 << 20;
const MAX_EDGE_REGISTRY_BYTES: usize = 256 << 10;

/// The environments with rejections in one answer, and those of one project.
const MAX_REJECTIONS: usize = 100;
const MAX_REJECTIONS_PER_PROJECT: usize = 10;

const REPORT_INTERVAL: Duration = Duration::from_secs(1);
const REPORT_TIMEOUT: Duration = Duration::from_secs(2);

/// Keeps the names of one report below 256 KB.
const MAX_REPORTED_NAMES: usize = 500;

/// Leaves space for the names within the upstream's limit of 1 MB for a request.
const MAX_REPORTED_EDGE_BYTES: usize = 640 << 10;

pub struct AdoptionTracker {
    catalog: Arc<Catalog>,
    pub clients: Arc<Clients>,
    /// It travels with the counts, because they reach operators from members and edges.
    traffic: Arc<Traffic>,
    pub names: Arc<names::Names>,
    /// Only a member has records.
    pub usage: Usage,
    pub edges: Arc<Mutex<edges::Edges>>,
    pub offers: Offers,
    /// The holds of this node's controller. Responses carry them, so that any member can show them.
    pub holds: Mutex<Vec<RolloutHold>>,
    kept: Mutex<Baselines>,
    outbox: reports::Outbox,
    /// Tells this run of the node from others. Never 0.
    boot: u64,
    /// An edge cancels it after its last report.
    pub signed_off: CancellationToken,
}

impl AdoptionTracker {
    pub fn new(catalog: Arc<Catalog>, traffic: Arc<Traffic>) -> Arc<Self> {
        let (clients, names, edges, holds, kept) = Default::default();
        let boot = fastrand::u64(1..);
        Arc::new(Self {
            offers: Offers::new(catalog.clone()),
            catalog,
            clients,
            traffic,
            names,
            usage: Usage::default(),
            edges,
            holds,
            kept,
            outbox: Default::default(),
            boot,
            signed_off: CancellationToken::new(),
        })
    }

    /// Remembers a refused client, if the clients of its key count.
    pub(crate) fn refused(&self, Client { environment, key, from }: Client<'_>, what: Refused) {
        let kind = self.catalog.view().directory.key_by_id(key).map(|key| key.kind);
        if let (Some(KeyKind::Service | KeyKind::Canary), Some(from)) = (kind, from) {
            let is_canary = kind == Some(KeyKind::Canary);
            self.clients.refused(
                Counted { at: environment, id: u64::from_be_bytes(key.0), is_canary },
                from.ip(),
                what,
            );
        }
    }

    /// Records that a client gets the served version, in case it was refused before.
    #[inline]
    pub(crate) fn admitted(&self, client: Client<'_>) {
        if self.clients.may_have_refused(u64::from_be_bytes(client.key.0)) {
            self.admitted_beside_refusals(client);
        }
    }

    #[cold]
    fn admitted_beside_refusals(&self, Client { environment, key, from }: Client<'_>) {
        let view = self.catalog.view();
        let served =
            view.directory.key_by_id(key).and_then(|key| view.served_to(environment, key.kind, None));
        if let (Some(served), Some(from)) = (served, from) {
            self.clients.admitted(u64::from_be_bytes(key.0), from.ip(), served.release.version);
        }
    }

    /// Frees the counts that have become useless.
    pub async fn sweep(self: Arc<Self>, stopping: CancellationToken) -> Result<(), Infallible> {
        let mut ticks = crate::ticks(SWEEP_INTERVAL);
        let running =
            |at: &EnvironmentRef| Some(self.catalog.view().directory.environment(at)?.staged?.version);
        let sweeping = async {
            loop {
                ticks.tick().await;
                self.clients.sweep(running);
                self.offers.forget_unlocked();
                self.kept.lock().retain(|at, rollout| parse(at).and_then(|at| running(&at)) == Some(rollout));
            }
        };
        stopping.run_until_cancelled(sweeping).await.unwrap_or(Ok(()))
    }

    /// Installs the responder. It runs on the current runtime, to keep the work off Raft's thread. The future keeps the
    /// record of use until the node stops.
    pub fn respond_to_peers(
        self: Arc<Self>,
        handle: &Handle,
        objects: Objects,
        stopping: CancellationToken,
    ) -> impl Future<Output = Result<(), Infallible>> + use<> {
        let (runtime, id) = (tokio::runtime::Handle::current(), handle.node_id());
        let (responder, flushes) = usage_keeper::Responder::new(self.usage.clone());
        let keeper = UsageKeeper { handle: handle.clone(), objects, usage: self.usage.clone() };
        let keeping = keeper.run(self.names.clone(), flushes, stopping);
        handle.on_adoption(Box::new(move |request| {
            let (adoption, responder) = (self.clone(), responder.clone());
            let respond = async move {
                if request.usage_of.is_empty() {
                    return adoption.respond(id, request);
                }
                UptakeResponse {
                    usage: responder.answer(&request.usage_of).await,
                    ..UptakeResponse::default()
                }
            };
            runtime.spawn(respond).map(Result::unwrap_or_default).boxed()
        }));
        keeping
    }

    /// Sends an edge's counts to its upstream.
    pub async fn report_to(
        self: Arc<Self>,
        upstream: FreshnessProver,
        replica: Arc<dyn Replica>,
        freshness: Freshness,
        stopping: CancellationToken,
    ) -> Result<(), Infallible> {
        let (id, mut questions) = (fastrand::u64(..), Vec::new());
        let host = std::fs::read_to_string("/proc/sys/kernel/hostname").unwrap_or_default();
        let mut ticks = crate::ticks(REPORT_INTERVAL);
        let reporting = async {
            loop {
                ticks.tick().await;
                let staleness = replica.staleness();
                // These come first, so that no sign-off is ahead of the registries that it has brought.
                let behind = self.edges.lock().ask(&questions);
                let mut edges = vec![NodeUptake {
                    host: host.trim().to_owned(),
                    endpoints: upstream.urls(),
                    is_stale: !freshness.is_current(staleness),
                    staleness_ms: staleness.map(crate::millis),
                    traffic: Some(self.traffic.report(MAX_KEYS_OF_EDGE)),
                    ..self.own(id, &questions, Some(MAX_EDGE_REGISTRY_BYTES))
                }];
                let mut bytes = 0;
                edges.extend(behind);
                edges.retain_mut(|edge| {
                    edges::trim_if_crowded(edge, bytes, MAX_REPORTED_EDGE_BYTES);
                    bytes += edge.encoded_len();
                    bytes <= MAX_REPORTED_EDGE_BYTES
                });
                let names = self.names.take_changed(MAX_REPORTED_NAMES);
                let report = ReportUptakeRequest { edges, names: names.clone(), rosters: Bytes::new() };
                match upstream.report_uptake(report, REPORT_TIMEOUT).await {
                    Some(response) => questions = response.questions,
                    None => self.names.restore_changed(names),
                }
            }
        };
        stopping.run_until_cancelled(reporting).await;
        // An edge behind this one may have signed off since the last report.
        let mut edges = self.edges.lock().save();
        edges.retain(|edge| edge.has_stopped);
        edges.push(NodeUptake { has_stopped: true, host: host.trim().to_owned(), ..self.own(id, &[], None) });
        let report = ReportUptakeRequest {
            edges,
            names: self.names.take_changed(MAX_REPORTED_NAMES),
            rosters: self.clients.handover(),
        };
        if upstream.report_uptake(report, REPORT_TIMEOUT).await.is_some_and(|it| it.has_taken_rosters) {
            self.clients.set_handed_over();
        }
        self.signed_off.cancel();
        Ok(())
    }

    /// Keeps the report of an edge whose token has this scope.
    pub(crate) fn edge_reported(
        &self,
        report: ReportUptakeRequest,
        address: &str,
        scope: &[Name],
    ) -> ReportUptakeResponse {
        let scope: Vec<_> = scope.iter().map(Name::to_string).collect();
        let view = self.catalog.view();
        for used in report.names.into_iter().filter(|used| covers(&scope, &used.environment)) {
            if parse(&used.environment).is_some_and(|at| view.directory.environment(&at).is_some()) {
                self.names.record(&used.environment, &used.id, &used.misses);
            }
        }
        let has_taken_rosters =
            !report.rosters.is_empty() && self.clients.take_over(&report.rosters, &scope, &view.directory);
        let questions = self.edges.lock().report(report.edges, address, &scope);
        ReportUptakeResponse { questions, has_taken_rosters }
    }

    fn respond(&self, id: u64, request: UptakeRequest) -> UptakeResponse {
        if !request.reports.is_empty() {
            return self.take_reports(&request.reports);
        }
        if !request.offer_of.is_empty() {
            return UptakeResponse { offer: self.offers.of(&request.offer_of), ..UptakeResponse::default() };
        }
        let mut kept = self.kept.lock();
        request.kept.into_iter().for_each(|counts| kept.merge(counts));
        let recalled = if request.recall {
            let questions = request.questions.iter();
            let known = questions.filter_map(|it| Some(kept.of(&it.environment, it.trial.as_ref()?.rollout)));
            known.flatten().cloned().collect()
        } else {
            Vec::new()
        };
        drop(kept);
        let names = request.names.iter().flat_map(|asked| self.names.missed(&asked.environment, &asked.ids));
        let traffic = request.with_traffic.then(|| self.traffic.report(MAX_KEYS_OF_MEMBER));
        let mut edges = self.edges.lock().ask(&request.questions);
        let registry_bytes = request.with_rosters.then_some(MAX_REGISTRY_BYTES);
        if !request.with_rosters {
            edges.iter_mut().for_each(|edge| edge.denials.clear());
            edges.iter_mut().flat_map(|edge| &mut edge.versions).for_each(|counts| counts.roster = None);
        }
        if !request.with_traffic {
            edges.iter_mut().for_each(|edge| edge.traffic = None);
        }
        UptakeResponse {
            node: Some(NodeUptake { traffic, ..self.own(id, &request.questions, registry_bytes) }),
            names: names.collect(),
            edges,
            holds: self.holds.lock().clone(),
            kept: recalled,
            counted_reports: Vec::new(),
            usage: None,
            offer: None,
        }
    }

    /// `registry_bytes` is the size limit for registries, if they are wanted.
    fn own(&self, id: u64, questions: &[UptakeQuestion], registry_bytes: Option<usize>) -> NodeUptake {
        let view = self.catalog.view();
        let staged = |at: &EnvironmentRef| view.directory.environment(at)?.staged;
        let has_rollout = |at: &EnvironmentRef| staged(at).is_some();
        let neighbours = LazyCell::new(|| self.clients.neighbours(has_rollout));
        let mut bytes = 0;
        let versions =
            questions.iter().filter_map(|UptakeQuestion { environment, version, trial: analysis }| {
                let at = parse(environment)?;
                let serves = view.served(&at).map_or(0, |served| served.release.version);
                let analysis =
                    analysis.as_ref().zip(staged(&at)).filter(|(asked, it)| asked.rollout == it.version);
                let analysis = analysis.map(|(asked, staged)| {
                    let exposed = match view.directory.running_rollout(&at) {
                        _ if serves > staged.from => Exposed::All,
                        // An edge has no such row, and lacks the document.
                        Some(rollout) if rollout.policy.has_canary_stage => Exposed::CanaryKeys,
                        Some(_) | None => Exposed::None,
                    };
                    let mut counts =
                        self.clients.canary_analysis(&at, *version, asked, exposed, *neighbours, has_rollout);
                    counts.is_truncated = bytes + counts.encoded_len() > MAX_ANALYSIS_BYTES;
                    if counts.is_truncated {
                        counts.keys.clear();
                    }
                    bytes += counts.encoded_len();
                    counts
                });
                let question =
                    UptakeQuestion { environment: environment.clone(), version: *version, trial: None };
                let counts = match registry_bytes {
                    Some(_) => self.clients.progress_with_registry(&at, *version),
                    None => self.clients.progress(&at, *version),
                };
                let counts = VersionUptake { question: Some(question), serves, trial: analysis, ..counts };
                Some(self.clients.discounted(counts))
            });
        let mut versions: Vec<_> = versions.collect();
        if let Some(mut bytes_left) = registry_bytes {
            // The smallest come first, so that a large fleet cuts only its own lists.
            versions.sort_by_cached_key(VersionUptake::encoded_len);
            versions.iter_mut().for_each(|counts| progress::fit_registry(counts, &mut bytes_left));
        }
        let rejections = self.rejections();
        let projects =
            rejections.chunk_by(|a, b| a.environment.split('/').next() == b.environment.split('/').next());
        let rejections = projects.flat_map(|project| project.iter().take(MAX_REJECTIONS_PER_PROJECT));
        NodeUptake {
            id,
            region: self.catalog.region().to_string(),
            streams: self.clients.open_streams(),
            versions,
            rejections: rejections.take(MAX_REJECTIONS).cloned().collect(),
            denials: registry_bytes.map(|_| self.clients.denials()).unwrap_or_default(),
            boot: self.boot,
            uptime_ms: self.clients.uptime_ms(),
            ..NodeUptake::default()
        }
    }

    /// The clients of this node and its edges that reject a served version outside a rollout.
    pub fn rejecting_clients(&self) -> u64 {
        let own: u64 = self.rejections().iter().map(|it| u64::from(it.clients)).sum();
        own + self.edges.lock().rejecting_clients()
    }

    /// Leaves out the environments with a rollout, because its guards judge them.
    fn rejections(&self) -> Vec<Rejection> {
        let view = self.catalog.view();
        self.clients.rejections(|at| {
            view.directory.environment(at).filter(|it| it.staged.is_none()).map(|it| it.head)
        })
    }
}

/// Parses `project/environment`.
pub fn parse(environment: &str) -> Option<EnvironmentRef> {
    let (project, environment) = environment.split_once('/')?;
    EnvironmentRef::parse(project, environment).ok()
}

/// Whether a token with this scope reads `project/environment`.
pub fn covers(scope: &[String], environment: &str) -> bool {
    scope.is_empty() || scope.iter().any(|project| environment.split('/').next() == Some(project))
}

#[cfg(test)]
mod tests;
