//! A server stream that reconnects to the next node when it is lost. Watches and edges share it.

use std::sync::{Arc, Weak};
use std::time::Duration;

use meridian_link::TransferClock;
use tokio::time::{Instant, sleep_until};
use tonic::Streaming;

use crate::backoff::Backoff;
use crate::backpressure::Pause;
use crate::call::{Caller, Opened, Rpc, classify_on, lost};
use crate::credential::Header;
use crate::failover::{Failover, Move, Probe, StaleAlarm};
use crate::peer::{Connection, Peer};
use crate::pool::{Rotation, Round};
use crate::retry_policy::AttemptError;
use crate::stubs::Messages;
use crate::{Endpoint, Error};

pub(crate) enum Step<M> {
    Connected(Arc<Peer>),
    Message(M),
    Disconnected(Disconnect),
    /// The stream should move to a fresh node. It stays open.
    Move(Move),
    /// No message arrived in time. The stream stays open.
    Idle,
}

pub(crate) struct Disconnect {
    pub(crate) endpoint: Endpoint,
    pub(crate) why: String,
    pub(crate) retry_in: Duration,
}

pub(crate) struct ReconnectingStream<M> {
    pub(crate) caller: Arc<Caller>,
    failover: Failover,
    rotation: Rotation,
    backoff: Backoff,
    open: Option<Box<Open<M>>>,
    /// The time of the next attempt while no stream is open.
    retry_at: Instant,
}

struct Open<M> {
    peer: Arc<Peer>,
    connection: Connection,
    messages: Messages<M>,
    token: Option<Header>,
    /// Starts with the stream, and again with each message.
    transfer: TransferClock,
}

impl<M> ReconnectingStream<M> {
    pub(crate) fn new(caller: Arc<Caller>, probe: Probe) -> Self {
        let failover = Failover::new(caller.clone(), probe);
        let (rotation, backoff) = (Rotation::default(), Backoff::between_streams());
        Self { caller, failover, rotation, backoff, open: None, retry_at: Instant::now() }
    }

    /// Waits for the next step, and calls `request` if it opens a stream. An error is a node's definite
    /// response. Cancel safe.
    pub(crate) async fn next<R>(
        &mut self,
        request: impl FnOnce() -> R,
        send: &impl Rpc<R, Streaming<M>>,
        idle_at: Option<Instant>,
    ) -> Result<Step<M>, Error> {
        let Some(open) = &mut self.open else {
            sleep_until(self.retry_at).await;
            return self.connect(request(), send).await;
        };
        let failure = tokio::select! {
            // A caller that polls late must see a waiting message before the idle timeout.
            biased;
            found = self.failover.next_move(&open.peer) => return Ok(Step::Move(found)),
            message = open.messages.next() => match message {
                Ok(Some(message)) => {
                    open.peer.pushed();
                    open.transfer = open.connection.transfers.start_clock();
                    self.backoff.reset();
                    return Ok(Step::Message(message));
                }
                Ok(None) => elsewhere("the stream ended"),
                Err(status) => classify_on(&status, &open.connection.handshake),
            },
            () = sleep_until(idle_at.unwrap_or(self.retry_at)), if idle_at.is_some() => {
                return Ok(Step::Idle);
            }
        };
        // The attempt to open the next stream replaces a token that has expired.
        let is_renewable = self.caller.credential.may_mend(&failure);
        let failure = if is_renewable { elsewhere(&failure.why()) } else { failure };
        self.close(failure).map(Step::Disconnected)
    }

    async fn connect<R>(&mut self, request: R, send: &impl Rpc<R, Streaming<M>>) -> Result<Step<M>, Error> {
        let deadline = Instant::now() + self.caller.attempt_timeout;
        let peer = match self.rotation.next(&self.caller.pool, deadline).await {
            Ok(peer) => peer,
            Err(Round { limited: Some(pause), .. }) => return Ok(Step::Disconnected(self.paused(pause))),
            Err(Round { unresolved, .. }) => {
                let (endpoint, why) = unresolved.into_iter().next().expect("a client has an endpoint");
                return Ok(Step::Disconnected(self.back_off(endpoint, why)));
            }
        };
        match self.open(&peer, request, send).await {
            Ok(()) => Ok(Step::Connected(peer)),
            Err(failure) => self.failed(&peer, failure).map(Step::Disconnected),
        }
    }

    /// Opens a stream to this node. A stream that is open already is replaced only on success.
    pub(crate) async fn open<R>(
        &mut self,
        peer: &Arc<Peer>,
        request: R,
        send: &impl Rpc<R, Streaming<M>>,
    ) -> Result<(), AttemptError> {
        let Opened { connection, messages, token } = self.caller.open(peer, request, send).await?;
        let transfer = connection.transfers.start_clock();
        self.open = Some(Box::new(Open { peer: peer.clone(), connection, messages, token, transfer }));
        self.failover.reset();
        Ok(())
    }

    /// The part of the wait for the next message in which bytes were arriving.
    ///
    /// Only a stream's first state gets that time. A reader that falls behind later moves, because another node may have a
    /// better link, and its new stream then gets the time.
    pub(crate) fn transfer_time(&self) -> Duration {
        self.open.as_ref().map_or(Duration::ZERO, |open| open.transfer.elapsed())
    }

    /// The node of the open stream.
    pub(crate) fn peer(&self) -> Weak<Peer> {
        self.open.as_ref().map_or_else(Weak::new, |open| Arc::downgrade(&open.peer))
    }

    /// The token with which the open stream has begun.
    pub(crate) fn token(&self) -> Option<Header> {
        self.open.as_ref()?.token.clone()
    }

    /// Records whether the node of the open stream is stale. [`Step::Move`] follows once another one is fresh.
    pub(crate) fn set_stale(&mut self, is_stale: bool) {
        match &self.open {
            Some(open) if is_stale => self.failover.stale(&open.peer),
            Some(_) => self.failover.fresh(),
            None => {}
        }
    }

    /// See [`Failover::better_start`]. `None` without an open stream.
    pub(crate) async fn better_start(&mut self) -> Option<Move> {
        let own = self.open.as_ref()?.peer.clone();
        self.failover.better_start(&own).await
    }

    pub(crate) fn stale_alarm(&self) -> StaleAlarm {
        self.failover.alarm()
    }

    /// Reconnects to this node without a pause, and blames no node.
    pub(crate) fn restart_at(&mut self, peer: Option<Arc<Peer>>) {
        self.open = None;
        self.failover.reset();
        self.rotation = Rotation::of(peer);
        self.retry_at = Instant::now();
    }

    /// Closes the stream, which must be open.
    pub(crate) fn close(&mut self, failure: AttemptError) -> Result<Disconnect, Error> {
        let open = self.open.take().expect("callers close only an open stream");
        self.failover.reset();
        if let AttemptError::Ambiguous { why, is_broken: true } | AttemptError::Handshake { why } = &failure {
            open.peer.broke(open.connection.number, why);
        }
        // The best order may have changed. But a stale node would come first again, because it is healthy.
        if !matches!(failure, AttemptError::Stale(_)) {
            self.rotation = Rotation::default();
        }
        self.failed(&open.peer, failure)
    }

    fn failed(&mut self, peer: &Peer, failure: AttemptError) -> Result<Disconnect, Error> {
        if let AttemptError::Final(error) = failure {
            self.retry_at = Instant::now() + self.backoff.pause();
            return Err(error);
        }
        Ok(self.back_off(peer.endpoint.clone(), lost(peer, failure)))
    }

    fn paused(&mut self, pause: Pause) -> Disconnect {
        let now = Instant::now();
        self.retry_at = pause.jittered_end(now);
        let retry_in = self.retry_at.saturating_duration_since(now);
        Disconnect { endpoint: pause.endpoint, why: pause.why, retry_in }
    }

    fn back_off(&mut self, endpoint: Endpoint, why: String) -> Disconnect {
        let retry_in = self.backoff.pause();
        self.retry_at = Instant::now() + retry_in;
        Disconnect { endpoint, why, retry_in }
    }
}

/// The verdict that makes a stream try other nodes first.
pub(crate) fn elsewhere(why: &str) -> AttemptError {
    AttemptError::Elsewhere { leader: None, why: why.to_owned() }
}
