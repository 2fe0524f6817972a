//! Following the state itself, as an edge does: one stream for everything that the token reads.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use meridian_proto::relay::{FollowRequest, FollowResponse, ProveRequest, ProveResponse};
use tokio::time::Instant;

use crate::call::{Caller, answer, question};
use crate::line::Line;
use crate::peer::Peer;
use crate::stream::{Disconnect, ReconnectingStream, Step, elsewhere};
use crate::sync::lock;
use crate::verdict::Verdict;
use crate::{Endpoint, Error};

/// What comes from upstream.
#[derive(Clone, Debug, PartialEq)]
pub enum News {
    /// A node has accepted the stream. What it says begins with a whole copy.
    Connected {
        /// Which node.
        endpoint: Endpoint,
    },
    /// Its next message.
    Message(Box<FollowResponse>),
    /// The stream ended or could not be opened; another node is asked next.
    Disconnected {
        /// Which node.
        endpoint: Endpoint,
        /// What happened.
        why: String,
        /// Until then.
        retry_in: Duration,
    },
}

/// Follows the state for as long as [`Upstream::next`] is called, from one node at a time. A lost node is replaced by another;
/// who ended up in another region than the preferred one goes back there when it can.
pub struct Upstream {
    stream: ReconnectingStream<FollowResponse>,
    /// Who is followed, for those who ask.
    followed: Arc<Mutex<Option<Arc<Peer>>>>,
}

/// Asks the node that is followed how complete its copy is. Cheap to clone.
#[derive(Clone)]
pub struct Witness {
    caller: Arc<Caller>,
    followed: Arc<Mutex<Option<Arc<Peer>>>>,
}

impl Upstream {
    pub(crate) fn new(caller: Arc<Caller>) -> Self {
        Self { stream: ReconnectingStream::new(caller), followed: Arc::default() }
    }

    /// Who can say how complete the copy is.
    pub fn prover(&self) -> Witness {
        Witness { caller: self.stream.caller.clone(), followed: self.followed.clone() }
    }

    /// Alias of [`Upstream::prover`].
    pub fn witness(&self) -> Witness {
        self.prover()
    }

    /// What comes next. `ask` makes the request for a stream that is opened. Dropping the future loses nothing.
    ///
    /// An error is a node's definite answer, e.g. that the token may not follow. A caller who expects that to change may call
    /// again: the next attempt, at another node if there is one, comes after a pause.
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

    /// Turns to another node, if there is one that can be asked.
    pub fn leave(&mut self, why: &str) -> Option<News> {
        lock(&self.followed).take()?;
        self.stream.close(elsewhere(why)).ok().map(disconnected)
    }
}

fn disconnected(Disconnect { endpoint, why, retry_in }: Disconnect) -> News {
    News::Disconnected { endpoint, why, retry_in }
}

impl Witness {
    /// Which node it is, if any.
    pub fn endpoint(&self) -> Option<Endpoint> {
        lock(&self.followed).as_ref().map(|peer| peer.endpoint.clone())
    }

    /// Asks once, for as long as `patience`. The answer is about the moment of this call.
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
