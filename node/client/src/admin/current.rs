//! Makes an operator's read prefer a current node.
//!
//! If a stale node responds, the client asks the remaining nodes too. It takes the first current response, or else the least
//! stale one, with a warning. So reads work without a majority, and one cut-off node never speaks for the cluster.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use futures::StreamExt as _;
use meridian_proto::admin::ClusterStatusResponse;
use meridian_proto::admin::node::Service;
use tokio::time::Instant;
use tonic::metadata::MetadataMap;
use tonic::{Code, Response, Status};

use crate::Error;
use crate::attempts::AttemptTime;
use crate::call::{AnyRequest, AnyResponse, Caller, SharedMessage, SharedRpc, any_request, downcast};
use crate::health::Circuit;
use crate::peer::Peer;
use crate::read::{Answered, ReadMode};
use crate::retry_policy::{AttemptError, classify};

/// Why another node may know better. Of two doubts, the lesser belongs to the better response.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Doubt {
    reaches_no_majority: bool,
    /// `Duration::MAX` if it is unknown.
    staleness: Duration,
    /// `None` if the response says it itself.
    warning: Option<String>,
}

/// Gets the doubt that the metadata raises, and returns the one that holds.
pub(super) type Judge<T> = fn(&T, Option<Doubt>) -> Option<Doubt>;

/// One node's response.
struct Opinion {
    result: Result<AnyResponse, Error>,
    doubt: Option<Doubt>,
}

impl Caller {
    /// `mode` is not hedged.
    pub(super) async fn read_current<M: SharedMessage, T: Send + 'static>(
        self: &Arc<Self>,
        mode: ReadMode,
        message: M,
        send: impl SharedRpc<M, T>,
    ) -> Result<T, Error> {
        self.read_judged(mode, message, send, |_, doubt| doubt).await
    }

    /// Like [`Caller::read_current`], for a response that shows the state of its node.
    pub(super) async fn read_judged<M: SharedMessage, T: Send + 'static>(
        self: &Arc<Self>,
        mode: ReadMode,
        message: M,
        send: impl SharedRpc<M, T>,
        judge: Judge<T>,
    ) -> Result<T, Error> {
        let send = move |stubs, request| {
            let response = send(stubs, request);
            async move { Opinion::of(response.await, judge).map(Response::new) }
        };
        let request = AnyRequest { is_lengthy: mode == ReadMode::Lengthy, ..any_request(message, send) };
        self.best_opinion(mode, request).await.map(downcast)
    }

    async fn best_opinion(
        self: &Arc<Self>,
        mode: ReadMode,
        request: AnyRequest,
    ) -> Result<AnyResponse, Error> {
        let Answered { response, peer, others, time } = self.ask_in_order(mode, request.clone()).await?;
        let mut best = Opinion::of_peer(&peer, response);
        if best.doubt.is_some() {
            // A patient read is costly, so it goes to one node at a time.
            let at_once = if matches!(mode, ReadMode::Patient | ReadMode::Lengthy) { 1 } else { usize::MAX };
            let asked: Vec<_> = worth_asking(others).map(|peer| self.opinion(peer, time, &request)).collect();
            let mut opinions = futures::stream::iter(asked).buffer_unordered(at_once);
            while best.doubt.is_some()
                && let Some(opinion) = opinions.next().await
            {
                best = opinion.filter(|opinion| opinion.doubt < best.doubt).unwrap_or(best);
            }
        }
        match best.doubt {
            None => self.has_warned_of_staleness.store(false, Relaxed),
            Some(Doubt { warning: Some(warning), .. })
                if !self.has_warned_of_staleness.swap(true, Relaxed) =>
            {
                tracing::warn!("no current node answers, and {warning}");
            }
            Some(_) => {}
        }
        best.result
    }

    /// `None` if the node fails, because the client has a response already.
    async fn opinion(&self, peer: Arc<Peer>, time: AttemptTime, request: &AnyRequest) -> Option<Opinion> {
        if Instant::now() >= time.deadline {
            return None;
        }
        match self.connect_and_attempt(&peer, time, request).await {
            Ok(response) => Some(Opinion::of_peer(&peer, response)),
            Err(AttemptError::Final(error @ Error::NotFound { .. })) => {
                Some(Opinion { result: Err(error), doubt: None })
            }
            Err(_) => None,
        }
    }
}

/// Leaves out the nodes that have just failed, because each read would otherwise wait for a lost region.
fn worth_asking(peers: VecDeque<Arc<Peer>>) -> impl Iterator<Item = Arc<Peer>> {
    let now = Instant::now();
    peers.into_iter().filter(move |peer| {
        let mut health = peer.health();
        health.circuit(now) == Circuit::Closed || health.try_again(now)
    })
}

impl Opinion {
    /// A stale node's "not found" is only an opinion too, because it may lack the object.
    fn of<T: Send + 'static>(response: Result<Response<T>, Status>, judge: Judge<T>) -> Result<Self, Status> {
        match response {
            Ok(response) => {
                let doubt = judge(response.get_ref(), Doubt::of_metadata(response.metadata()));
                Ok(Self { result: Ok(Box::new(response.into_inner())), doubt })
            }
            Err(status) => Self::of_refusal(status),
        }
    }

    fn of_refusal(status: Status) -> Result<Self, Status> {
        if status.code() == Code::NotFound
            && let Some(doubt) = Doubt::of_metadata(status.metadata())
            && let AttemptError::Final(error) = classify(&status)
        {
            return Ok(Self { result: Err(error), doubt: Some(doubt) });
        }
        Err(status)
    }

    /// Also notes the node's staleness, so that the next read begins with a current one.
    fn of_peer(peer: &Peer, response: AnyResponse) -> Self {
        let opinion: Self = downcast(response);
        match &opinion.doubt {
            Some(doubt) => peer.health().refused_as_stale(Instant::now(), doubt.staleness),
            None => peer.health().met(Duration::ZERO),
        }
        opinion
    }
}

impl Doubt {
    fn of_metadata(metadata: &MetadataMap) -> Option<Self> {
        let text = |name| metadata.get(name)?.to_str().ok();
        let number = |name| text(name)?.parse().ok();
        let degraded = text("meridian-degraded").filter(|degraded| !degraded.is_empty())?;
        let node: u64 = number("meridian-node").unwrap_or_default();
        Some(Self {
            reaches_no_majority: false,
            staleness: number("meridian-staleness-ms").map_or(Duration::MAX, Duration::from_millis),
            warning: Some(format!("node {node} {degraded}")),
        })
    }

    /// A node that has just been cut off is still current, but already misses the leader or the majority.
    pub(super) fn of_status(status: &ClusterStatusResponse, stamped: Option<Self>) -> Option<Self> {
        let Some(own) = status.nodes.iter().find(|node| node.id == status.answered_by) else {
            return stamped.map(|_| Self {
                reaches_no_majority: true,
                staleness: Duration::MAX,
                warning: None,
            });
        };
        let voters = || status.nodes.iter().filter(|node| node.role == "voter");
        let answering = voters().filter(|node| node.service() != Service::Unspecified).count();
        let reaches_no_majority = 2 * answering <= voters().count();
        let is_led = status.nodes.iter().any(|node| node.is_leader);
        let staleness = own.staleness_ms.map_or(Duration::MAX, Duration::from_millis);
        (stamped.is_some() || reaches_no_majority || !is_led).then_some(Self {
            reaches_no_majority,
            staleness,
            warning: None,
        })
    }
}
