//! Sends single attempts and records their effect on a node's health. `read` and `change` choose the nodes.

use std::any::Any;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use meridian_proto::config::Release;
use tokio::time::{Instant, timeout_at};
use tonic::metadata::{Ascii, MetadataValue};
use tonic::{Request, Response, Status, Streaming};

use crate::Error;
use crate::attempts::{AttemptTime, Call};
use crate::backpressure::Pause;
use crate::budget::Budget;
use crate::credential::{Credential, Header};
use crate::handshake_error::HandshakeFailure;
use crate::patch;
use crate::peer::{Connection, Peer};
use crate::pool::Pool;
use crate::progress;
use crate::retry_policy::{AttemptError, classify};
use crate::stream::elsewhere;
use crate::stubs::{Messages, Stubs};

/// The node's timeout ends this long after the client's, so that the two never race.
const NODE_TIMEOUT_MARGIN: Duration = Duration::from_millis(100);

/// The state that all calls of a client share.
pub(crate) struct Caller {
    pub(crate) pool: Pool,
    pub(crate) credential: Arc<Credential>,
    pub(crate) traceparent: Option<MetadataValue<Ascii>>,
    /// The region that this client runs in, if it is known.
    pub(crate) region: Option<MetadataValue<Ascii>>,
    /// Set in the client of a member that forwards a command.
    pub(crate) forwarded_for: Option<MetadataValue<Ascii>>,
    pub(crate) deadline: Duration,
    pub(crate) attempt_timeout: Duration,
    pub(crate) hedges: Budget,
    pub(crate) retries: Budget,
    /// For reads that demand freshness. Without a majority they all retry in vain, and would leave other reads no retry.
    pub(crate) fresh_retries: Budget,
    pub(crate) counters: Counters,
    /// Set from the warning about a stale response to the next current one.
    pub(crate) has_warned_of_staleness: AtomicBool,
}

#[derive(Default)]
pub(crate) struct Counters {
    pub(crate) reads: AtomicU64,
    pub(crate) attempts: AtomicU64,
    pub(crate) answered: AtomicU64,
    pub(crate) hedges: AtomicU64,
    pub(crate) retries: AtomicU64,
    pub(crate) held_back: AtomicU64,
    pub(crate) patches: AtomicU64,
    pub(crate) misfits: AtomicU64,
}

/// Sends a request with a timeout. The type is erased, so that the retry loops are compiled only once.
#[derive(Clone)]
pub(crate) struct AnyRequest {
    pub(crate) send: Arc<AnySend>,
    /// The time of an attempt counts from the node's last [`progress`].
    pub(crate) is_lengthy: bool,
}

type AnySend = dyn Fn(Stubs, Duration) -> BoxFuture<'static, Result<AnyResponse, Status>> + Send + Sync;

pub(crate) type AnyResponse = Box<dyn Any + Send>;

pub(crate) fn any_request<M: SharedMessage, T: Send + 'static>(
    message: M,
    send: impl SharedRpc<M, T>,
) -> AnyRequest {
    let send: Arc<AnySend> = Arc::new(move |stubs, time| {
        let mut request = stubs.request(message.clone());
        request.set_timeout(time);
        let response = send(stubs, request);
        Box::pin(async move { Ok(Box::new(response.await?.into_inner()) as AnyResponse) })
    });
    AnyRequest { send, is_lengthy: false }
}

pub(crate) fn downcast<T: 'static>(response: AnyResponse) -> T {
    *response.downcast().expect("the request determines the response type")
}

/// Sends one kind of request. It is called once per attempt.
pub(crate) trait Rpc<M, T>: Fn(Stubs, Request<M>) -> Self::Future {
    type Future: Future<Output = Result<Response<T>, Status>> + 'static;
}

impl<M, T, F, Fut> Rpc<M, T> for F
where
    F: Fn(Stubs, Request<M>) -> Fut,
    Fut: Future<Output = Result<Response<T>, Status>> + 'static,
{
    type Future = Fut;
}

/// An [`Rpc`] that attempts on other tasks can share.
pub(crate) trait SharedRpc<M, T>: Rpc<M, T, Future: Send> + Send + Sync + 'static {}

impl<M, T, F: Rpc<M, T, Future: Send> + Send + Sync + 'static> SharedRpc<M, T> for F {}

/// The message of a [`SharedRpc`]. Each attempt sends a clone.
pub(crate) trait SharedMessage: Clone + Send + Sync + 'static {}

impl<M: Clone + Send + Sync + 'static> SharedMessage for M {}

pub(crate) struct Opened<T> {
    pub(crate) connection: Connection,
    pub(crate) messages: Messages<T>,
    /// The stream keeps it, also after the client has got another one.
    pub(crate) token: Option<Header>,
}

impl Caller {
    /// Connects to a node. After an error it is certain that no request was sent.
    pub(crate) async fn stubs(&self, peer: &Peer) -> Result<Stubs, AttemptError> {
        let connection = peer.connect().await?;
        Ok(Stubs {
            connection,
            authorization: self.credential.header(),
            traceparent: self.traceparent.clone(),
            region: self.region.clone(),
            forward_to: None,
            forwarded_for: self.forwarded_for.clone(),
        })
    }

    async fn stubs_by(&self, peer: &Peer, until: Instant) -> Result<Stubs, AttemptError> {
        timeout_at(until, self.stubs(peer)).await.unwrap_or_else(|_| {
            let why = "cannot connect in time".to_owned();
            peer.timeouts().connect_expired();
            peer.failed(&why);
            Err(AttemptError::Unreachable { why })
        })
    }

    /// Like [`Self::attempt`]. Connecting has a timeout of its own, because on a slow link it would use up that of the request.
    pub(crate) async fn connect_and_attempt(
        &self,
        peer: &Peer,
        AttemptTime { timeout, deadline }: AttemptTime,
        request: &AnyRequest,
    ) -> Result<AnyResponse, AttemptError> {
        let connect_timeout = peer.timeouts().for_connecting(timeout);
        self.stubs_by(peer, deadline.min(Instant::now() + connect_timeout)).await?;
        self.attempt(peer, deadline.min(Instant::now() + timeout), request).await
    }

    /// Makes one attempt. A denied request had no effect, so it is sent again if there is a new token.
    pub(crate) async fn attempt(
        &self,
        peer: &Peer,
        until: Instant,
        request: &AnyRequest,
    ) -> Result<AnyResponse, AttemptError> {
        let token = self.credential.header();
        let time = until.saturating_duration_since(Instant::now());
        let failure = match self.send(peer, until, request).await {
            Err(failure) if self.credential.may_mend(&failure) => failure,
            answer => return answer,
        };
        if self.credential.replace(token).await {
            Box::pin(self.send(peer, Instant::now() + time, request)).await
        } else {
            Err(failure)
        }
    }

    /// Sends a request, and records in the node's health whether it responded.
    async fn send(
        &self,
        peer: &Peer,
        until: Instant,
        request: &AnyRequest,
    ) -> Result<AnyResponse, AttemptError> {
        let stubs = self.stubs_by(peer, until).await?;
        let (connection, handshake) = (stubs.connection.number, stubs.connection.handshake.clone());
        let sent = Instant::now();
        let time = until.saturating_duration_since(sent) + NODE_TIMEOUT_MARGIN;
        self.counters.attempts.fetch_add(1, Relaxed);
        peer.asked();
        let answer = if request.is_lengthy {
            tokio::select! {
                answer = (request.send)(stubs.clone(), progress::MAX_TIME) => Some(answer),
                // Boxed, so that this rare case does not enlarge every call.
                () = Box::pin(progress::stall(stubs, until.saturating_duration_since(sent))) => None,
            }
        } else {
            timeout_at(until, (request.send)(stubs, time)).await.ok()
        };
        let failure = match answer {
            Some(Ok(response)) => {
                self.counters.answered.fetch_add(1, Relaxed);
                peer.answered(sent);
                return Ok(response);
            }
            Some(Err(status)) => {
                let failure = classify_on(&status, &handshake);
                crate::details::record(&failure, &status);
                failure
            }
            None => AttemptError::Silent,
        };
        match &failure {
            AttemptError::Final(_) | AttemptError::Stale(_) => peer.answered(sent),
            AttemptError::Elsewhere { .. }
            | AttemptError::Limited { .. }
            | AttemptError::Aged { .. }
            | AttemptError::Ambiguous { is_broken: false, .. } => peer.heard(),
            AttemptError::Unreachable { why }
            | AttemptError::Handshake { why }
            | AttemptError::Ambiguous { why, .. } => {
                peer.broke(connection, why);
            }
            AttemptError::Silent => peer.timed_out(connection, sent, "no answer in time"),
        }
        apply_retry_after(peer, &failure);
        tracing::debug!(endpoint = %peer.label, ?failure, "attempt failed");
        Err(failure)
    }

    /// Makes one attempt to open a stream, and records the result like [`Caller::attempt`].
    pub(crate) async fn open<M, T>(
        &self,
        peer: &Peer,
        message: M,
        send: &impl Rpc<M, Streaming<T>>,
    ) -> Result<Opened<T>, AttemptError> {
        let connect_timeout = peer.timeouts().for_connecting(self.attempt_timeout);
        let stubs = self.stubs_by(peer, Instant::now() + connect_timeout).await?;
        let sent = Instant::now();
        let until = sent + peer.timeouts().for_stream(self.attempt_timeout);
        let connection = stubs.connection.clone();
        let token = stubs.authorization.clone();
        let request = stubs.request(message);
        peer.asked();
        let opened = timeout_at(until, send(stubs, request)).await;
        peer.timeouts().tried_stream(opened.is_err());
        let failure = match opened {
            Ok(Ok(response)) => {
                peer.pushed();
                let messages = Messages::new(response.into_inner(), connection.channel.clone());
                return Ok(Opened { connection, messages, token });
            }
            Ok(Err(status)) => classify_on(&status, &connection.handshake),
            Err(_) => AttemptError::Silent,
        };
        match &failure {
            AttemptError::Unreachable { why }
            | AttemptError::Handshake { why }
            | AttemptError::Ambiguous { why, is_broken: true } => {
                peer.broke(connection.number, why);
            }
            AttemptError::Silent => peer.timed_out(connection.number, sent, "no answer in time"),
            _ => peer.heard(),
        }
        if self.credential.may_mend(&failure) && self.credential.replace(token).await {
            return Err(elsewhere("the token was replaced"));
        }
        Err(failure)
    }

    /// Calls one node, without retries.
    pub(crate) async fn ask_one(&self, peer: &Peer, request: AnyRequest) -> Result<AnyResponse, Error> {
        let mut call = Call::new(&self.pool, self.deadline, self.deadline);
        if let Some(pause) = peer.pause()
            && !call.wait_out(pause).await
        {
            return Err(call.no_effect_error());
        }
        match self.attempt(peer, call.deadline, &request).await {
            Ok(response) => Ok(response),
            Err(AttemptError::Final(error)) => Err(error),
            Err(failure) => {
                call.note(peer, failure);
                Err(call.no_effect_error())
            }
        }
    }

    /// Applies a patch to the held document; `None` if that fails.
    pub(crate) fn patched(&self, held: &[u8], patch: &[u8], release: &Release) -> Option<Bytes> {
        match patch::apply(held, patch, release) {
            Ok(document) => {
                self.counters.patches.fetch_add(1, Relaxed);
                Some(document)
            }
            Err(misfit) => {
                self.counters.misfits.fetch_add(1, Relaxed);
                let misfit = &misfit as &dyn std::error::Error;
                tracing::warn!(misfit, version = release.version, "the whole config is asked for");
                None
            }
        }
    }
}

/// Records that a node refused or ended a stream, and returns the reason. Staleness, backpressure and the
/// maximum stream age do not count as failures.
pub(crate) fn lost(peer: &Peer, failure: AttemptError) -> String {
    apply_retry_after(peer, &failure);
    let is_healthy =
        matches!(failure, AttemptError::Stale(_) | AttemptError::Limited { .. } | AttemptError::Aged { .. });
    let why = failure.why();
    if !is_healthy {
        peer.failed(&why);
    }
    why
}

/// Starts the pause that a node asked for.
fn apply_retry_after(peer: &Peer, failure: &AttemptError) {
    let AttemptError::Limited { wait, why } = failure else { return };
    peer.throttle.extend(Pause {
        until: Instant::now() + *wait,
        endpoint: peer.endpoint.clone(),
        label: peer.label.clone(),
        why: why.clone(),
    });
}

/// Classifies a status. A handshake failure takes precedence over the transport error that it caused.
pub(crate) fn classify_on(status: &Status, handshake: &HandshakeFailure) -> AttemptError {
    match (classify(status), handshake.why()) {
        (AttemptError::Unreachable { .. } | AttemptError::Ambiguous { is_broken: true, .. }, Some(why)) => {
            AttemptError::Handshake { why: why.to_owned() }
        }
        (failure, _) => failure,
    }
}
