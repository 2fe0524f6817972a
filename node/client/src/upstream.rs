//! The stream through which an edge copies all state that its token may read.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use meridian_proto::formats;
use meridian_proto::relay::{
    FollowRequest, FollowResponse, ProveRequest, ProveResponse, ReportUptakeRequest, ReportUptakeResponse,
};
use tokio::time::Instant;
use tonic::Request;

use crate::call::{Caller, any_request, downcast};
use crate::peer::Peer;
use crate::retry_policy::AttemptError;
use crate::stream::{Disconnect, ReconnectingStream, Step, elsewhere};
use crate::stubs::Stubs;
use crate::sync::lock;
use crate::{Endpoint, Error};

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

/// Streams the state from one node at a time while [`Upstream::next`] is called. It replaces a lost node, and
/// returns to a preferred region when one is available.
pub struct Upstream {
    stream: ReconnectingStream<FollowResponse>,
    /// The connected node, shared with each [`FreshnessProver`].
    connected: Arc<Mutex<Option<Arc<Peer>>>>,
}

/// Asks the connected upstream node for a proof of freshness. Cheap to clone.
#[derive(Clone)]
pub struct FreshnessProver {
    caller: Arc<Caller>,
    connected: Arc<Mutex<Option<Arc<Peer>>>>,
}

impl Upstream {
    pub(crate) fn new(caller: Arc<Caller>) -> Self {
        Self { stream: ReconnectingStream::new(caller), connected: Arc::default() }
    }

    /// Returns a handle that proves how fresh the copy is.
    pub fn prover(&self) -> FreshnessProver {
        FreshnessProver { caller: self.stream.caller.clone(), connected: self.connected.clone() }
    }

    /// Alias of [`Upstream::prover`].
    pub fn witness(&self) -> FreshnessProver {
        self.prover()
    }

    /// Returns the next event. `ask` builds the request when a stream is opened. Cancel safe.
    ///
    /// An error is a node's definite response, such as a token without the edge role. Another call retries
    /// after a pause, at the next node.
    pub async fn next(&mut self, ask: impl FnOnce() -> FollowRequest) -> Result<UpstreamEvent, Error> {
        let send = |stubs: Stubs, request| async move {
            stubs.relay().follow(versioned(request, formats::STATE)).await
        };
        let end = match self.stream.next(ask, &send, None).await {
            Ok(Step::Connected(peer)) => {
                *lock(&self.connected) = Some(peer.clone());
                return Ok(UpstreamEvent::Connected { endpoint: peer.endpoint.clone() });
            }
            Ok(Step::Message(message)) => return Ok(UpstreamEvent::Message(Box::new(message))),
            Ok(Step::Disconnected(disconnect)) => Ok(disconnect),
            // Unlike a watch, an edge closes the old stream first. It serves from its copy meanwhile.
            Ok(Step::Failback(_)) => self
                .stream
                .close(AttemptError::Aged { why: "a node of a preferred region is back".to_owned() }),
            Ok(Step::Idle) => unreachable!("an upstream has no idle timeout"),
            Err(error) => Err(error),
        };
        *lock(&self.connected) = None;
        end.map(disconnected)
    }

    /// Closes the open stream, if any, and prefers other nodes for the next one.
    pub fn leave(&mut self, why: &str) -> Option<UpstreamEvent> {
        lock(&self.connected).take()?;
        self.stream.close(elsewhere(why)).ok().map(disconnected)
    }
}

fn versioned<M>(mut request: Request<M>, state_version: u32) -> Request<M> {
    request.metadata_mut().insert(formats::STATE_METADATA, state_version.into());
    request
}

fn disconnected(Disconnect { endpoint, why, retry_in }: Disconnect) -> UpstreamEvent {
    UpstreamEvent::Disconnected { endpoint, why, retry_in }
}

impl FreshnessProver {
    /// The connected node, if any.
    pub fn endpoint(&self) -> Option<Endpoint> {
        lock(&self.connected).as_ref().map(|peer| peer.endpoint.clone())
    }

    /// Sends the edge's counts, without retries. A failure does not count against the node's health, because
    /// older nodes lack the call.
    pub async fn report_uptake(
        &self,
        report: ReportUptakeRequest,
        timeout: Duration,
    ) -> Option<ReportUptakeResponse> {
        let peer = lock(&self.connected).clone()?;
        let call = async {
            let stubs = self.caller.stubs(&peer).await.ok()?;
            let request = stubs.request(report);
            Some(stubs.relay().report_uptake(request).await.ok()?.into_inner())
        };
        tokio::time::timeout(timeout, call).await.ok()?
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
        let unavailable = |message: String| Error::Unavailable { message };
        let peer = lock(&self.connected)
            .clone()
            .ok_or_else(|| unavailable("no upstream node is connected".to_owned()))?;
        let send = move |stubs: Stubs, request| async move {
            stubs.relay().prove(versioned(request, state_version)).await
        };
        let request = any_request(ProveRequest { confirm }, send);
        let answered = self.caller.attempt(&peer, Instant::now() + timeout, &request).await;
        answered.map(downcast).map_err(|failure| match failure {
            AttemptError::Final(error) => error,
            failure => unavailable(failure.why()),
        })
    }
}
