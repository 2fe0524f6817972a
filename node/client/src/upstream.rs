//! The stream through which an edge or an agent copies all state that its credential may read.

mod calls;
mod survey;

use std::ffi::OsStr;
use std::path::Path;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use meridian_proto::formats;
use meridian_proto::relay::agent_call::Request as Call;
use meridian_proto::relay::{
    FollowRequest, FollowResponse, OfferDocumentsRequest, OfferDocumentsResponse, PassEventsRequest,
    PassEventsResponse, ProveRequest, ProveResponse, ReportClientsRequest, ReportUptakeRequest,
    ReportUptakeResponse, SendEventsRequest,
};
use tokio::time::{Instant, timeout_at};
use tonic::metadata::MetadataValue;
use tonic::{Request, Response, Status};

use self::calls::StreamCalls;
use self::survey::Survey;
use crate::call::{Caller, any_request, downcast};
use crate::failover::{FRESH_WITHIN, Move, Probe, Reason, StaleAlarm, too_stale};
use crate::history::HeldRevision;
use crate::name::{self, NAME_METADATA};
use crate::peer::Peer;
use crate::retry_policy::{AttemptError, classify};
use crate::stream::{Disconnect, ReconnectingStream, Step, elsewhere};
use crate::stubs::Stubs;
use crate::sync::lock;
use crate::{Endpoint, Error};

/// As a node's `freshness.degraded_after_ms`.
const DEFAULT_STALE_AFTER: Duration = Duration::from_secs(5);

/// A healthy node sends only the leader's tick, once a second. It must also exceed [`FRESH_WITHIN`].
const MIN_STALE_AFTER: Duration = Duration::from_secs(3);

/// How often a silent stream is judged.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);

/// How long the first copy waits while the upstream looks for a fresh node. An application may be waiting too.
const FIRST_SEARCH_TIMEOUT: Duration = Duration::from_secs(2);

/// An event of an [`Upstream`].
#[derive(Clone, Debug, PartialEq)]
pub enum UpstreamEvent {
    /// A node has accepted the stream, which begins with a full copy.
    Connected {
        /// The node.
        endpoint: Endpoint,
    },
    /// Its next message.
    Message(Box<FollowResponse>),
    /// The stream ended or could not be opened; another node is asked next.
    Disconnected {
        /// The node.
        endpoint: Endpoint,
        /// The cause.
        why: String,
        /// The pause before the next attempt.
        retry_in: Duration,
    },
}

/// Streams the state from one node at a time while [`Upstream::next`] is called. It replaces a lost node, leaves
/// a stale one for a fresh one, and returns to a preferred region when that is fresh.
///
/// A node is stale if it sends nothing, or if its last answer to a [`FreshnessProver`] says so. If the first node
/// is stale, its copy is held back for up to 2 s of search, because it may have a flag on that was stopped since.
///
/// A node also counts as stale if another endpoint, or the [copy](Upstream::holds), has a recovered history that it lacks.
pub struct Upstream {
    stream: ReconnectingStream<FollowResponse>,
    role: Role,
    name: Option<u64>,
    /// Shared with each [`FreshnessProver`].
    connected: Arc<Mutex<Option<Connected>>>,
    calls: StreamCalls,
    stale_after: Duration,
    takes_patch: bool,
    is_duplex: bool,
    opened_streams: u64,
    /// The time of the stream's last message, or of its start.
    heard_at: Instant,
    check_at: Instant,
    /// The node's last revision, once its full copy has come. Each further message shows that it hears from a leader.
    revision: Option<u64>,
    held: HeldRevision,
    survey: Survey,
    start: Start,
}

/// The check of the first node that accepts a stream.
#[derive(Clone, Copy)]
enum Start {
    Unconnected,
    Checking { until: Instant },
    Done,
}

/// Decides which service is called.
#[derive(Clone, Copy)]
pub(crate) enum Role {
    Edge,
    /// The id ties the agent's other calls to its stream.
    Agent {
        id: u64,
    },
}

impl Role {
    fn introduce<M>(self, mut request: Request<M>, state_version: u32) -> Request<M> {
        request.metadata_mut().insert(formats::STATE_METADATA, state_version.into());
        if let Self::Agent { id } = self {
            request.metadata_mut().insert(formats::CLIENT_ID_METADATA, id.into());
        }
        request
    }
}

struct Connected {
    peer: Arc<Peer>,
    stream_number: u64,
    /// From the node's last proof.
    staleness: Duration,
}

/// Asks the connected upstream node for a proof of freshness. Cheap to clone.
#[derive(Clone)]
pub struct FreshnessProver {
    caller: Arc<Caller>,
    role: Role,
    connected: Arc<Mutex<Option<Connected>>>,
    calls: StreamCalls,
}

impl Upstream {
    pub(crate) fn new(caller: Arc<Caller>, role: Role) -> Self {
        let held = HeldRevision::default();
        Self {
            stream: ReconnectingStream::new(caller.clone(), probe(caller, role, held.clone())),
            role,
            name: None,
            connected: Arc::default(),
            calls: StreamCalls::default(),
            stale_after: DEFAULT_STALE_AFTER,
            takes_patch: false,
            is_duplex: false,
            opened_streams: 0,
            heard_at: Instant::now(),
            check_at: Instant::now(),
            revision: None,
            held,
            survey: Survey::new(),
            start: Start::Unconnected,
        }
    }

    /// Sets the staleness from which the upstream looks for a fresh node; 5 s by default, and at least 3 s.
    pub fn stale_after(mut self, staleness: Duration) -> Self {
        self.stale_after = staleness.max(MIN_STALE_AFTER);
        self
    }

    /// Lets a document come as a patch against one that the copy has. The caller must rebuild it.
    pub fn taking_patches(mut self) -> Self {
        self.takes_patch = true;
        self
    }

    /// Sends an agent's proofs and reports on its stream, so that they reach the same node through any proxy. Their answers
    /// then arrive only while [`Upstream::next`] is called.
    pub fn duplex(mut self) -> Self {
        self.is_duplex = true;
        self
    }

    /// Lets the nodes take this agent for the successor of an earlier one that kept its copy in the same directory.
    #[doc(hidden)]
    pub fn keeping(mut self, directory: &Path) -> Self {
        self.name = name::of_keeper(directory, OsStr::new(""));
        self
    }

    /// Records the revision of the caller's copy, so that the upstream leaves the nodes of an earlier history.
    pub fn holds(&self, revision: u64) {
        self.held.raise(revision);
    }

    /// Returns a handle that tells when no node is fresh.
    pub fn stale_alarm(&self) -> StaleAlarm {
        self.stream.stale_alarm()
    }

    /// Returns a handle that proves how fresh the copy is.
    pub fn prover(&self) -> FreshnessProver {
        FreshnessProver {
            caller: self.stream.caller.clone(),
            role: self.role,
            connected: self.connected.clone(),
            calls: self.calls.clone(),
        }
    }

    /// Returns the next event. `ask` builds the request when a stream is opened. Cancel safe.
    ///
    /// An error is a node's definite response, such as a token without the edge role. Another call retries
    /// after a pause, at the next node.
    pub async fn next(&mut self, ask: impl FnOnce() -> FollowRequest) -> Result<UpstreamEvent, Error> {
        let Self { role, name, takes_patch, .. } = *self;
        let calls = self.is_duplex.then(|| self.calls.clone());
        let send = move |stubs: Stubs, request: Request<FollowRequest>| {
            let mut request = role.introduce(request, formats::STATE);
            if let Some(name) = name {
                request.metadata_mut().insert(NAME_METADATA, name.into());
            }
            if takes_patch {
                request
                    .metadata_mut()
                    .insert(formats::TAKES_PATCH_METADATA, MetadataValue::from_static("true"));
            }
            let calls = calls.clone();
            async move {
                match (role, calls) {
                    (Role::Edge, _) => stubs.relay().follow(request).await,
                    (Role::Agent { .. }, Some(calls)) => calls.attach(stubs, request).await,
                    (Role::Agent { .. }, None) => stubs.agent().follow(request).await,
                }
            }
        };
        let mut ask = Some(ask);
        let end = loop {
            let ask = || ask.take().expect("an attempt to connect ends the loop")();
            let step = match self.check_start().await.or_else(|| self.later_history()) {
                Some(better) => Ok(Step::Move(better)),
                None => self.stream.next(ask, &send, Some(self.check_at)).await,
            };
            match step {
                Ok(Step::Connected(peer)) => {
                    let endpoint = peer.endpoint.clone();
                    self.opened_streams += 1;
                    *lock(&self.connected) = Some(Connected {
                        peer,
                        stream_number: self.opened_streams,
                        staleness: Duration::ZERO,
                    });
                    self.heard_at = Instant::now();
                    self.revision = None;
                    if let Start::Unconnected = self.start {
                        self.start = Start::Checking { until: Instant::now() + FIRST_SEARCH_TIMEOUT };
                    }
                    return Ok(UpstreamEvent::Connected { endpoint });
                }
                // A node without a leader answers too, so an answer does not count as news.
                Ok(Step::Message(FollowResponse { answer: Some(answer), .. })) => self.calls.answered(answer),
                Ok(Step::Message(message)) => {
                    self.heard_at = Instant::now();
                    if self.revision.is_some() {
                        self.stream.set_stale(self.is_stale());
                    }
                    self.revision = message.position.as_ref().map(|at| at.revision).or(self.revision);
                    return Ok(UpstreamEvent::Message(Box::new(message)));
                }
                Ok(Step::Idle) => {
                    self.check_at = Instant::now() + CHECK_INTERVAL;
                    if self.is_stale() {
                        self.stream.set_stale(true);
                    }
                }
                Ok(Step::Disconnected(disconnect)) => break Ok(disconnect),
                // Unlike a watch, an edge closes the old stream first. It serves from its copy meanwhile.
                Ok(Step::Move(Move { to, reason })) => {
                    let why = match reason {
                        Reason::Stale if !self.is_superseded() => {
                            format!("it is stale, and {} is fresh", to.label)
                        }
                        Reason::Stale | Reason::Recovery => {
                            format!(
                                "the cluster was recovered or restored without it: moving to {}",
                                to.label
                            )
                        }
                        Reason::Failback => "a node of a preferred region is back".to_owned(),
                    };
                    let closed = self.stream.close(AttemptError::Aged { why });
                    self.stream.restart_at(Some(to));
                    break closed.map(|closed| Disconnect { retry_in: Duration::ZERO, ..closed });
                }
                Err(error) => break Err(error),
            }
        };
        *lock(&self.connected) = None;
        self.calls.close();
        end.map(disconnected)
    }

    async fn check_start(&mut self) -> Option<Move> {
        let Start::Checking { until } = self.start else { return None };
        let better = timeout_at(until, self.stream.better_start()).await;
        self.start = Start::Done;
        better.ok().flatten()
    }

    fn later_history(&mut self) -> Option<Move> {
        let own = self.stream.peer().upgrade()?;
        let revision = self.revision?.max(self.held.get());
        let to = self.survey.poll(&self.stream.caller, self.role, &own, revision)?;
        Some(Move { to, reason: Reason::Recovery })
    }

    /// Whether the copy has a later history than the node.
    fn is_superseded(&self) -> bool {
        self.revision.is_some_and(|revision| self.held.check(revision).is_err())
    }

    fn is_stale(&self) -> bool {
        if self.is_superseded() {
            return true;
        }
        let proved = lock(&self.connected).as_ref().map(|connected| connected.staleness);
        let excused = if self.revision.is_some() { Duration::ZERO } else { self.stream.transfer_time() };
        self.heard_at.elapsed().saturating_sub(excused).max(proved.unwrap_or_default()) > self.stale_after
    }

    /// Closes the open stream, if any, and prefers other nodes for the next one.
    pub fn leave(&mut self, why: &str) -> Option<UpstreamEvent> {
        lock(&self.connected).take()?;
        self.calls.close();
        self.stream.close(elsewhere(why)).ok().map(disconnected)
    }
}

impl Drop for Upstream {
    fn drop(&mut self) {
        self.calls.close();
    }
}

fn disconnected(Disconnect { endpoint, why, retry_in }: Disconnect) -> UpstreamEvent {
    UpstreamEvent::Disconnected { endpoint, why, retry_in }
}

impl FreshnessProver {
    /// The connected node, if any.
    pub fn endpoint(&self) -> Option<Endpoint> {
        self.peer().map(|peer| peer.endpoint.clone())
    }

    /// All endpoints that the upstream may use, as URLs.
    pub fn urls(&self) -> Vec<String> {
        self.caller.pool.urls()
    }

    /// Tells the open stream, if any, from earlier ones. Behind a balancer they all have one endpoint.
    pub fn stream_number(&self) -> Option<u64> {
        lock(&self.connected).as_ref().map(|connected| connected.stream_number)
    }

    /// Sends the edge's counts, without retries.
    pub async fn report_uptake(
        &self,
        report: ReportUptakeRequest,
        timeout: Duration,
    ) -> Option<ReportUptakeResponse> {
        let send = |stubs: Stubs, request| async move { stubs.relay().report_uptake(request).await };
        self.tell(report, timeout, send).await.ok()
    }

    /// Names an agent's clients, without retries.
    pub async fn report_clients(&self, report: ReportClientsRequest, timeout: Duration) -> Result<(), Error> {
        let send = |stubs: Stubs, request: Request<ReportClientsRequest>| async move {
            let sent = if self.calls.is_open() {
                self.calls.call(Call::ReportClients(request.into_inner())).await.map(drop)
            } else {
                stubs.agent().report_clients(request).await.map(drop)
            };
            sent.map(Response::new)
        };
        self.tell(report, timeout, send).await
    }

    /// Passes on a batch that an agent has received, without retries.
    pub async fn send_events(&self, batch: SendEventsRequest, timeout: Duration) -> Result<(), Error> {
        let send = |stubs: Stubs, request| async move { stubs.agent().send_events(request).await };
        self.tell(batch, timeout, send).await.map(drop)
    }

    /// Passes on a batch that an edge has received, without retries.
    pub async fn pass_events(
        &self,
        batch: PassEventsRequest,
        timeout: Duration,
    ) -> Result<PassEventsResponse, Error> {
        let send = |stubs: Stubs, request| async move { stubs.relay().pass_events(request).await };
        self.tell(batch, timeout, send).await
    }

    /// Offers what the copy had before a restore or a recovery, without retries.
    pub async fn offer_documents(
        &self,
        offers: OfferDocumentsRequest,
        timeout: Duration,
    ) -> Result<OfferDocumentsResponse, Error> {
        let send = |stubs: Stubs, request| async move {
            match self.role {
                Role::Edge => stubs.relay().offer_documents(request).await,
                Role::Agent { .. } => stubs.agent().offer_documents(request).await,
            }
        };
        self.tell(offers, timeout, send).await
    }

    /// Calls the connected node. A failure does not count against its health.
    async fn tell<M, R, F>(
        &self,
        message: M,
        timeout: Duration,
        send: impl FnOnce(Stubs, Request<M>) -> F,
    ) -> Result<R, Error>
    where
        F: Future<Output = Result<Response<R>, Status>>,
    {
        let peer = self.peer().ok_or_else(not_connected)?;
        let call = async {
            let stubs = self.caller.stubs(&peer).await?;
            let request = self.role.introduce(stubs.request(message), formats::STATE);
            send(stubs, request).await.map(Response::into_inner).map_err(|status| classify(&status))
        };
        tokio::time::timeout(timeout, call).await.unwrap_or(Err(AttemptError::Silent)).map_err(public)
    }

    /// Requests a proof for the moment of this call, without retries.
    pub async fn prove(&self, confirm: bool, timeout: Duration) -> Result<ProveResponse, Error> {
        self.prove_as(formats::STATE, confirm, timeout).await
    }

    /// Like [`Self::prove`], for an edge that reports the state version of an older edge behind it.
    pub async fn prove_as(
        &self,
        state_version: u32,
        confirm: bool,
        timeout: Duration,
    ) -> Result<ProveResponse, Error> {
        let peer = self.peer().ok_or_else(not_connected)?;
        let proof = if self.calls.is_open() {
            self.prove_on_stream(&peer, confirm, timeout).await
        } else {
            prove(&self.caller, &peer, self.role, state_version, confirm, timeout).await
        };
        let proof = proof.map_err(public)?;
        if let Some(connected) = lock(&self.connected).as_mut().filter(|now| Arc::ptr_eq(&now.peer, &peer)) {
            connected.staleness = Duration::from_millis(proof.staleness_ms);
        }
        Ok(proof)
    }

    /// Counts for the node's health like a call of its own.
    async fn prove_on_stream(
        &self,
        peer: &Peer,
        confirm: bool,
        timeout: Duration,
    ) -> Result<ProveResponse, AttemptError> {
        let calls = self.calls.clone();
        let send = move |_: Stubs, request: Request<ProveRequest>| {
            let calls = calls.clone();
            async move {
                let answer = calls.call(Call::Prove(request.into_inner())).await?;
                answer.proof.map(Response::new).ok_or_else(|| Status::internal("the answer has no proof"))
            }
        };
        let request = any_request(ProveRequest { confirm }, send);
        self.caller.attempt(peer, Instant::now() + timeout, &request).await.map(downcast)
    }

    fn peer(&self) -> Option<Arc<Peer>> {
        lock(&self.connected).as_ref().map(|connected| connected.peer.clone())
    }
}

fn not_connected() -> Error {
    Error::Unavailable { message: "no upstream node is connected".to_owned() }
}

fn public(failure: AttemptError) -> Error {
    match failure {
        AttemptError::Final(error) => error,
        failure => Error::Unavailable { message: failure.why() },
    }
}

async fn prove(
    caller: &Caller,
    peer: &Peer,
    role: Role,
    state_version: u32,
    confirm: bool,
    timeout: Duration,
) -> Result<ProveResponse, AttemptError> {
    let send = move |stubs: Stubs, request| async move {
        let request = role.introduce(request, state_version);
        match role {
            Role::Edge => stubs.relay().prove(request).await,
            Role::Agent { .. } => stubs.agent().prove(request).await,
        }
    };
    let request = any_request(ProveRequest { confirm }, send);
    caller.attempt(peer, Instant::now() + timeout, &request).await.map(downcast)
}

fn probe(caller: Arc<Caller>, role: Role, held: HeldRevision) -> Probe {
    Arc::new(move |peer| {
        let caller = caller.clone();
        let held = held.clone();
        Box::pin(async move {
            let proof = prove(&caller, &peer, role, formats::STATE, false, caller.attempt_timeout).await?;
            if Duration::from_millis(proof.staleness_ms) > FRESH_WITHIN {
                return Err(too_stale(format!(
                    "this node may have missed the last {} ms",
                    proof.staleness_ms
                )));
            }
            held.check(proof.revision)
        })
    })
}
