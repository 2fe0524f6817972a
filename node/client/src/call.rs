//! Sends single attempts and records their effect on a node's health. `read` and `change` choose the nodes.

use std::any::Any;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use meridian_proto::config::Release;
use tokio::time::{Instant, timeout_at};
use tonic::metadata::{Ascii, MetadataValue};
use tonic::{Request, Response, Status, Streaming};

use crate::Error;
use crate::attempts::Call;
use crate::backpressure::{Gate, Limited, Pause, Scope};
use crate::budget::Budget;
use crate::handshake_error::Refusal;
use crate::patch;
use crate::peer::{Connection, Peer};
use crate::pool::Pool;
use crate::retry_policy::{Verdict, judge};
use crate::stubs::{Line, Messages};

/// The node's timeout ends this long after the client's, so that the two never race.
const NODE_SLACK: Duration = Duration::from_millis(100);

/// The state that all calls of a client share.
pub(crate) struct Caller {
    pub(crate) pool: Pool,
    pub(crate) authorization: Option<MetadataValue<Ascii>>,
    pub(crate) traceparent: Option<MetadataValue<Ascii>>,
    pub(crate) deadline: Duration,
    pub(crate) attempt_timeout: Duration,
    /// Pauses all calls while the project or key is over its quota.
    pub(crate) gate: Gate,
    pub(crate) hedges: Budget,
    pub(crate) retries: Budget,
    pub(crate) tally: Tally,
}

#[derive(Default)]
pub(crate) struct Tally {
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
pub(crate) type Question =
    Arc<dyn Fn(Line, Duration) -> BoxFuture<'static, Result<Answer, Status>> + Send + Sync>;

pub(crate) type Answer = Box<dyn Any + Send>;

pub(crate) fn question<M, T>(
    message: M,
    send: impl Ask<M, T, Answer: Send> + Send + Sync + 'static,
) -> Question
where
    M: Clone + Send + Sync + 'static,
    T: Send + 'static,
{
    Arc::new(move |line, time| {
        let mut request = line.request(message.clone());
        request.set_timeout(time);
        let response = send(line, request);
        Box::pin(async move { Ok(Box::new(response.await?.into_inner()) as Answer) })
    })
}

pub(crate) fn answer<T: 'static>(answer: Answer) -> T {
    *answer.downcast().expect("the question decides what kind its answer is")
}

/// Sends one kind of request. It is called once per attempt.
pub(crate) trait Ask<M, T>: Fn(Line, Request<M>) -> Self::Answer {
    type Answer: Future<Output = Result<Response<T>, Status>> + 'static;
}

impl<M, T, F, Fut> Ask<M, T> for F
where
    F: Fn(Line, Request<M>) -> Fut,
    Fut: Future<Output = Result<Response<T>, Status>> + 'static,
{
    type Answer = Fut;
}

impl Caller {
    /// Connects to a node. After an error it is certain that no request was sent.
    pub(crate) async fn line(&self, peer: &Peer) -> Result<Line, Verdict> {
        let connection = peer.connect().await?;
        let (authorization, traceparent) = (self.authorization.clone(), self.traceparent.clone());
        Ok(Line { connection, authorization, traceparent })
    }

    /// Makes one attempt, and records in the node's health whether it responded.
    pub(crate) async fn attempt(
        &self,
        peer: &Peer,
        until: Instant,
        question: &Question,
    ) -> Result<Answer, Verdict> {
        let line = match timeout_at(until, self.line(peer)).await {
            Ok(line) => line?,
            Err(_) => {
                let why = "cannot connect in time".to_owned();
                peer.failed(&why);
                return Err(Verdict::Unreachable { why });
            }
        };
        let (connection, refusal) = (line.connection.number, line.connection.refusal.clone());
        let sent = Instant::now();
        let time = until.saturating_duration_since(sent) + NODE_SLACK;
        self.tally.attempts.fetch_add(1, Relaxed);
        peer.asked();
        let verdict = match timeout_at(until, question(line, time)).await {
            Ok(Ok(answer)) => {
                self.tally.answered.fetch_add(1, Relaxed);
                peer.answered(sent);
                return Ok(answer);
            }
            Ok(Err(status)) => judge_on(&status, &refusal),
            Err(_) => Verdict::Silent,
        };
        match &verdict {
            Verdict::Final(_) | Verdict::Stale(_) => peer.answered(sent),
            Verdict::Elsewhere { .. }
            | Verdict::Limited { .. }
            | Verdict::Aged { .. }
            | Verdict::Ambiguous { is_broken: false, .. } => peer.heard(),
            Verdict::Unreachable { why } | Verdict::Unfit { why } | Verdict::Ambiguous { why, .. } => {
                peer.broke(connection, why);
            }
            Verdict::Silent => peer.kept_silent(connection, sent, "no answer in time"),
        }
        self.heed(peer, &verdict);
        tracing::debug!(endpoint = %peer.label, ?verdict, "attempt failed");
        Err(verdict)
    }

    /// Makes one attempt to open a stream, and records the result like [`Caller::attempt`].
    pub(crate) async fn open<M, T>(
        &self,
        peer: &Peer,
        message: M,
        send: &impl Ask<M, Streaming<T>>,
    ) -> Result<(Connection, Messages<T>), Verdict> {
        let sent = Instant::now();
        let until = sent + self.attempt_timeout;
        let Ok(line) = timeout_at(until, self.line(peer)).await else {
            return Err(Verdict::Unreachable { why: "cannot connect in time".to_owned() });
        };
        let line = line?;
        let connection = line.connection.clone();
        let request = line.request(message);
        peer.asked();
        let verdict = match timeout_at(until, send(line, request)).await {
            Ok(Ok(response)) => {
                peer.pushed();
                let messages = Messages::new(response.into_inner(), connection.channel.clone());
                return Ok((connection, messages));
            }
            Ok(Err(status)) => judge_on(&status, &connection.refusal),
            Err(_) => Verdict::Silent,
        };
        match &verdict {
            Verdict::Unreachable { why }
            | Verdict::Unfit { why }
            | Verdict::Ambiguous { why, is_broken: true } => {
                peer.broke(connection.number, why);
            }
            Verdict::Silent => peer.kept_silent(connection.number, sent, "no answer in time"),
            _ => peer.heard(),
        }
        Err(verdict)
    }

    /// Records that a node refused or ended a stream, and returns the reason. Staleness, backpressure and the
    /// maximum stream age do not count as failures.
    pub(crate) fn lost(&self, peer: &Peer, verdict: Verdict) -> String {
        self.heed(peer, &verdict);
        let is_well = matches!(verdict, Verdict::Stale(_) | Verdict::Limited { .. } | Verdict::Aged { .. });
        let why = verdict.why();
        if !is_well {
            peer.failed(&why);
        }
        why
    }

    /// Calls one node, without retries.
    pub(crate) async fn ask_one(&self, peer: &Peer, question: Question) -> Result<Answer, Error> {
        let mut call = Call::new(self.deadline, self.deadline);
        if let Some(pause) = self.pause(peer)
            && !call.wait_out(pause).await
        {
            return Err(call.undone());
        }
        match self.attempt(peer, call.attempt_ends(), &question).await {
            Ok(answer) => Ok(answer),
            Err(Verdict::Final(error)) => Err(error),
            Err(verdict) => {
                call.note(peer, verdict);
                Err(call.undone())
            }
        }
    }

    /// Applies a patch to the held document; `None` if that fails.
    pub(crate) fn patched(&self, held: &[u8], patch: &[u8], release: &Release) -> Option<Bytes> {
        match patch::apply(held, patch, release) {
            Ok(document) => {
                self.tally.patches.fetch_add(1, Relaxed);
                Some(document)
            }
            Err(misfit) => {
                self.tally.misfits.fetch_add(1, Relaxed);
                let misfit = &misfit as &dyn std::error::Error;
                tracing::warn!(misfit, version = release.version, "the whole config is asked for");
                None
            }
        }
    }

    /// Starts the pause that a node asked for.
    pub(crate) fn heed(&self, peer: &Peer, verdict: &Verdict) {
        let Verdict::Limited { limited: Limited { scope, wait }, why } = verdict else { return };
        let gate = match scope {
            Scope::Node => &peer.gate,
            Scope::Client => &self.gate,
        };
        gate.shut(Pause {
            until: Instant::now() + *wait,
            endpoint: peer.endpoint.clone(),
            label: peer.label.clone(),
            why: why.clone(),
        });
    }

    /// The pause of the whole client or of this node, if one is in force.
    pub(crate) fn pause(&self, peer: &Peer) -> Option<Pause> {
        let now = Instant::now();
        self.gate.pause(now).or_else(|| peer.gate.pause(now))
    }
}

/// Classifies a status. A handshake failure takes precedence over the transport error that it caused.
pub(crate) fn judge_on(status: &Status, refusal: &Refusal) -> Verdict {
    match (judge(status), refusal.why()) {
        (Verdict::Unreachable { .. } | Verdict::Ambiguous { is_broken: true, .. }, Some(why)) => {
            Verdict::Unfit { why: why.to_owned() }
        }
        (verdict, _) => verdict,
    }
}
