//! The stream through which an edge copies all state that its token may read.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use meridian_proto::relay::{FollowRequest, FollowResponse, ProveRequest, ProveResponse};
use tokio::time::Instant;

use crate::call::{Caller, answer, question};
use crate::peer::Peer;
use crate::retry_policy::Verdict;
use crate::stream::{Disconnect, ReconnectingStream, Step, elsewhere};
use crate::stubs::Line;
use crate::sync::lock;
use crate::{Endpoint, Error};

/// An event of an [`Upstream`].
#[derive(Clone, Debug, PartialEq)]
pub enum News {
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
    followed: Arc<Mutex<Option<Arc<Peer>>>>,
}

/// Asks the connected upstream node for a proof of freshness. Cheap to clone.
#[derive(Clone)]
pub struct Witness {
    caller: Arc<Caller>,
    followed: Arc<Mutex<Option<Arc<Peer>>>>,
}

impl Upstream {
    pub(crate) fn new(caller: Arc<Caller>) -> Self {
        Self { stream: ReconnectingStream::new(caller), followed: Arc::default() }
    }

    /// Returns a handle that proves how fresh the copy is.
    pub fn prover(&self) -> Witness {
        Witness { caller: self.stream.caller.clone(), followed: self.followed.clone() }
    }

    /// Alias of [`Upstream::prover`].
    pub fn witness(&self) -> Witness {
        self.prover()
    }

    /// Returns the next event. `ask` builds the request when a stream is opened. Cancel safe.
    ///
    /// An error is a node's definite response, such as a token without the edge role. Another call retries
    /// after a pause, at the next node.
    pub async fn next(&mut self, ask: impl FnOnce() -> FollowRequest) -> Result<News, Error> {
        let send = |line: Line, request| async move { line.relay().follow(request).await };
        let end = match self.stream.next(ask, &send, None).await {
            Ok(Step::Connected(peer)) => {
                *lock(&self.followed) = Some(peer.clone());
                return Ok(News::Connected { endpoint: peer.endpoint.clone() });
            }
            Ok(Step::Message(message)) => return Ok(News::Message(Box::new(message))),
            Ok(Step::Disconnected(disconnect)) => Ok(disconnect),
            // Unlike a watch, an edge closes the old stream first. It serves from its copy meanwhile.
            Ok(Step::Failback(_)) => {
                self.stream.close(Verdict::Aged { why: "a node of a preferred region is back".to_owned() })
            }
            Ok(Step::Idle) => unreachable!("an upstream has no idle timeout"),
            Err(error) => Err(error),
        };
        *lock(&self.followed) = None;
        end.map(disconnected)
    }

    /// Closes the open stream, if any, and prefers other nodes for the next one.
    pub fn leave(&mut self, why: &str) -> Option<News> {
        lock(&self.followed).take()?;
        self.stream.close(elsewhere(why)).ok().map(disconnected)
    }
}

fn disconnected(Disconnect { endpoint, why, retry_in }: Disconnect) -> News {
    News::Disconnected { endpoint, why, retry_in }
}

impl Witness {
    /// The connected node, if any.
    pub fn endpoint(&self) -> Option<Endpoint> {
        lock(&self.followed).as_ref().map(|peer| peer.endpoint.clone())
    }

    /// Requests a proof for the moment of this call, without retries.
    pub async fn prove(&self, confirm: bool, patience: Duration) -> Result<ProveResponse, Error> {
        let unavailable = |message: String| Error::Unavailable { message };
        let peer = lock(&self.followed)
            .clone()
            .ok_or_else(|| unavailable("no upstream node is connected".to_owned()))?;
        let send = |line: Line, request| async move { line.relay().prove(request).await };
        let question = question(ProveRequest { confirm }, send);
        let answered = self.caller.attempt(&peer, Instant::now() + patience, &question).await;
        answered.map(answer).map_err(|verdict| match verdict {
            Verdict::Final(error) => error,
            verdict => unavailable(verdict.why()),
        })
    }
}
