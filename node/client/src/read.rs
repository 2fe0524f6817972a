//! Sends reads to any node, and takes the first definite response.
//!
//! If a node is slower than its p95, the client also asks a second one, preferably in another region (a
//! *hedge*). If a node fails, it asks the next at once (a *retry*). A [`Budget`] limits both.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use futures::future::select_all;
use meridian_proto::config::Demand;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep_until, timeout};

use crate::Error;
use crate::attempts::{AttemptTime, Call};
use crate::budget::Budget;
use crate::call::{AnyRequest, AnyResponse, Caller, SharedMessage, SharedRpc, any_request, downcast};
use crate::health::Circuit;
use crate::peer::Peer;
use crate::retry_policy::AttemptError;

/// Longer than a round trip around the world, and leaves time for another one within a deadline of a second.
const SECOND_HEDGE_AFTER: Duration = Duration::from_millis(400);

type Failures = Vec<(Arc<Peer>, AttemptError)>;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum ReadMode {
    /// One node at a time, for costly calls and for operators.
    Plain,
    /// Like `Plain`, and first the node that took this client's last change. That is the leader if the client reaches it,
    /// and only the leader is sure to reach all current nodes.
    AfterChange,
    /// Like `Plain`, with twice the time for an attempt, because the node waits for its late peers.
    Status,
    /// One node at a time, and each may take as long as the call.
    Patient,
    /// Like `Patient`, and a node may take longer while it makes progress.
    Lengthy,
    /// For reads that applications wait for.
    Hedged {
        /// With a consistency requirement, an unknown environment or key does not end the read, because the
        /// node may be lagging.
        demand: Option<Demand>,
    },
}

impl ReadMode {
    /// A linearizable read accepts no staleness.
    fn max_staleness(self) -> Option<Duration> {
        let Self::Hedged { demand: Some(demand) } = self else { return None };
        if demand.linearizable {
            Some(Duration::ZERO)
        } else {
            demand.max_staleness_ms.map(Duration::from_millis)
        }
    }
}

/// The first definite response to a read.
pub(crate) struct Answered {
    pub(crate) response: AnyResponse,
    /// The node that has responded, unless the read was hedged.
    pub(crate) peer: Arc<Peer>,
    /// The nodes that the round has not come to.
    pub(crate) others: VecDeque<Arc<Peer>>,
    pub(crate) time: AttemptTime,
}

impl Caller {
    /// Tries the nodes in rounds until a definite response or the deadline. Gives up after a round in which
    /// no node accepts a connection, and no timeout has grown. An operator's read takes `read_current` instead.
    pub(crate) async fn read<M: SharedMessage, T: Send + 'static>(
        self: &Arc<Self>,
        mode: ReadMode,
        message: M,
        send: impl SharedRpc<M, T>,
    ) -> Result<T, Error> {
        self.ask_in_order(mode, any_request(message, send)).await.map(|answered| downcast(answered.response))
    }

    pub(crate) async fn ask_in_order(
        self: &Arc<Self>,
        mode: ReadMode,
        request: AnyRequest,
    ) -> Result<Answered, Error> {
        self.counters.reads.fetch_add(1, Relaxed);
        self.retry_budget(mode).earn();
        let mut call = match mode {
            ReadMode::Plain | ReadMode::AfterChange => {
                Call::new(&self.pool, self.deadline, self.attempt_timeout)
            }
            ReadMode::Status => Call::new(&self.pool, self.deadline, self.attempt_timeout.saturating_mul(2)),
            ReadMode::Patient | ReadMode::Lengthy => Call::new(&self.pool, self.deadline, self.deadline),
            ReadMode::Hedged { .. } => {
                self.hedges.earn();
                Call::new(&self.pool, self.deadline, self.attempt_timeout)
            }
        };
        let mut is_first = true;
        loop {
            let round = self.pool.round(call.deadline).await;
            call.note_unresolved(round.unresolved);
            let mut peers = round.peers;
            match (mode, mode.max_staleness()) {
                (_, Some(max_staleness)) => put_stale_behind(&mut peers, max_staleness),
                (ReadMode::Hedged { .. }, None) => {}
                (_, None) => put_stale_behind(&mut peers, Duration::ZERO),
            }
            if mode == ReadMode::AfterChange
                && let Some(leader) = self.pool.leader().filter(|leader| leader.is_healthy(Instant::now()))
            {
                peers.retain(|peer| !Arc::ptr_eq(peer, &leader));
                peers.push_front(leader);
            }
            let mut reached = false;
            while let Some(peer) = peers.pop_front() {
                // The node has asked for a pause since the round began.
                if !peer.throttle.is_open(Instant::now()) {
                    reached = true;
                    continue;
                }
                if !std::mem::take(&mut is_first) && !self.may_retry(mode, &mut call).await {
                    return Err(call.into_read_error());
                }
                let time = call.attempt_time();
                let had_connect_expired = peer.timeouts().has_connect_expired();
                let start = |peer: Arc<Peer>| {
                    let (caller, request, asked) = (self.clone(), request.clone(), peer.clone());
                    // The wait for a connection counts as silence too. Otherwise each node of a lost region would
                    // hold all new reads until its connection times out.
                    peer.asked();
                    let task = tokio::spawn(async move {
                        let response = caller.connect_and_attempt(&asked, time, &request).await;
                        record_staleness(&asked, mode, &response);
                        response
                    });
                    Attempt { peer, task }
                };
                let failures = match self.race(mode, start, peer.clone(), &mut peers).await {
                    Ok(response) => return Ok(Answered { response, peer, others: peers, time }),
                    Err(failures) => failures,
                };
                // The next round gives the node more time, which a slow link needs.
                reached |= !had_connect_expired && peer.timeouts().has_connect_expired();
                let mut end = None;
                for (peer, failure) in failures {
                    match &failure {
                        AttemptError::Final(error) if !error.may_be_outdated() => end = Some(error.clone()),
                        // The node responds, but does not serve reads.
                        AttemptError::Elsewhere { why, .. }
                        | AttemptError::Ambiguous { why, is_broken: false } => {
                            peer.failed(why);
                        }
                        _ => {}
                    }
                    reached |=
                        !matches!(failure, AttemptError::Unreachable { .. } | AttemptError::Handshake { .. });
                    call.note(&peer, failure);
                }
                if let Some(error) = end {
                    return Err(error);
                }
                let goes_on = matches!(mode, ReadMode::Hedged { demand: Some(_) }) && any_is_healthy(&peers);
                if call.is_denied() && !goes_on || call.is_over() {
                    return Err(call.into_read_error());
                }
            }
            let goes_on = match (reached, round.limited) {
                (true, _) => call.pause().await,
                (false, Some(pause)) => call.wait_out(pause).await,
                (false, None) => false,
            };
            if !goes_on {
                return Err(call.into_read_error());
            }
        }
    }

    fn retry_budget(&self, mode: ReadMode) -> &Budget {
        if mode.max_staleness().is_some() { &self.fresh_retries } else { &self.retries }
    }

    /// Waits for a share of the budget; false when the deadline comes first.
    async fn may_retry(&self, mode: ReadMode, call: &mut Call<'_>) -> bool {
        while !self.retry_budget(mode).take() {
            self.counters.held_back.fetch_add(1, Relaxed);
            if !call.pause().await {
                return false;
            }
        }
        self.counters.retries.fetch_add(1, Relaxed);
        true
    }

    /// Makes an attempt, and hedges it if it is slow. Losing attempts keep running, because cancelling slow
    /// responses would make a node look faster than it is.
    async fn race(
        &self,
        mode: ReadMode,
        start: impl Fn(Arc<Peer>) -> Attempt,
        peer: Arc<Peer>,
        others: &mut VecDeque<Arc<Peer>>,
    ) -> Result<AnyResponse, Failures> {
        let now = Instant::now();
        let (hedge_delay, circuit) = {
            let health = peer.health();
            (health.hedge_after(), health.circuit(now))
        };
        let mut first = start(peer);
        if !matches!(mode, ReadMode::Hedged { .. }) {
            return first.end().await.map_err(|failure| vec![(first.peer, failure)]);
        }
        if let Some(hedge_target) = hedge_target(others, &first.peer).and_then(|at| others.get(at)) {
            hedge_target.warm_up();
        }
        if let Ok(response) = timeout(hedge_delay, first.end()).await {
            return response.map_err(|failure| vec![(first.peer, failure)]);
        }
        // A trial may also use the retry budget, because it takes a risk for all other reads. Trials are
        // rare.
        let is_trial = circuit != Circuit::Closed;
        let may_hedge = |_: &usize| self.hedges.take() || is_trial && self.retry_budget(mode).take();
        let allowed = hedge_target(others, &first.peer).filter(may_hedge);
        let Some(hedge_target) = allowed.and_then(|at| others.remove(at)) else {
            return without_hedge(first, others).await;
        };
        self.counters.hedges.fetch_add(1, Relaxed);
        tracing::trace!(slow = %first.peer.label, hedge = %hedge_target.label, ?hedge_delay, "hedging");
        let second = start(hedge_target);
        self.first_success(mode, vec![first, second], start, others).await
    }

    /// Returns the first success, or all failures. The hedge may have hit a faulty node too. So a failed attempt is
    /// replaced while another one is silent, and a long silence of all gets one more hedge.
    async fn first_success(
        &self,
        mode: ReadMode,
        mut attempts: Vec<Attempt>,
        start: impl Fn(Arc<Peer>) -> Attempt,
        others: &mut VecDeque<Arc<Peer>>,
    ) -> Result<AnyResponse, Failures> {
        let mut failures = Failures::new();
        let second_hedge_at = Instant::now() + SECOND_HEDGE_AFTER;
        let mut may_hedge = true;
        loop {
            let ends = select_all(attempts.iter_mut().map(|attempt| Box::pin(attempt.end())));
            let ended = tokio::select! {
                (response, at, _) = ends => Some((at, response)),
                () = sleep_until(second_hedge_at), if may_hedge => None,
            };
            let (budget, counter) = match ended {
                Some((_, Ok(response))) => return Ok(record_refusals(failures, response)),
                Some((at, Err(failure))) => {
                    let peer = attempts.remove(at).peer;
                    if matches!(&failure, AttemptError::Final(error) if !error.may_be_outdated()) {
                        return Err(vec![(peer, failure)]);
                    }
                    let has_answered = matches!(failure, AttemptError::Final(_));
                    failures.push((peer, failure));
                    if attempts.is_empty() {
                        return Err(failures);
                    }
                    if has_answered {
                        may_hedge = false;
                        continue;
                    }
                    (self.retry_budget(mode), &self.counters.retries)
                }
                None => {
                    may_hedge = false;
                    (&self.hedges, &self.counters.hedges)
                }
            };
            let silent = &attempts[attempts.len() - 1].peer;
            if let Some(at) = hedge_target(others, silent)
                && budget.take()
                && let Some(next) = others.remove(at)
            {
                counter.fetch_add(1, Relaxed);
                attempts.push(start(next));
            }
        }
    }
}

/// Waits for a slow attempt. If that fails, the retry goes where a hedge would go, because the other nodes of a lost
/// region would use up the deadline and the budget of retries.
async fn without_hedge(mut slow: Attempt, others: &mut VecDeque<Arc<Peer>>) -> Result<AnyResponse, Failures> {
    let failure = match slow.end().await {
        Ok(response) => return Ok(response),
        Err(failure) => failure,
    };
    if let Some(next) = hedge_target(others, &slow.peer).and_then(|at| others.remove(at)) {
        others.push_front(next);
    }
    Err(vec![(slow.peer, failure)])
}

/// An attempt that keeps running when it is dropped.
struct Attempt {
    peer: Arc<Peer>,
    task: JoinHandle<Result<AnyResponse, AttemptError>>,
}

impl Attempt {
    async fn end(&mut self) -> Result<AnyResponse, AttemptError> {
        // It only fails when the runtime is shut down, and its tasks with it.
        (&mut self.task)
            .await
            .unwrap_or_else(|error| Err(AttemptError::Unreachable { why: error.to_string() }))
    }
}

/// Returns the response, and opens the circuits of the nodes that refused to serve.
fn record_refusals(failures: Failures, response: AnyResponse) -> AnyResponse {
    for (peer, failure) in failures {
        if let AttemptError::Elsewhere { why, .. } = failure {
            peer.failed(&why);
        }
    }
    response
}

fn record_staleness(peer: &Peer, mode: ReadMode, response: &Result<AnyResponse, AttemptError>) {
    let Some(max_staleness) = mode.max_staleness() else { return };
    match response {
        Ok(_) => peer.health().met(max_staleness),
        Err(AttemptError::Stale(stale))
            if let Some(freshness) = &stale.freshness
                && !freshness.degraded.is_empty() =>
        {
            let staleness = freshness.staleness_ms.map_or(Duration::MAX, Duration::from_millis);
            peer.health().refused_as_stale(Instant::now(), staleness);
        }
        Err(_) => {}
    }
}

/// Moves the stale nodes at the front behind the other healthy ones. Each read would otherwise need a hedge or a
/// retry, and the budgets allow those only for a part of the reads.
fn put_stale_behind(peers: &mut VecDeque<Arc<Peer>>, max_staleness: Duration) {
    let now = Instant::now();
    let healthy_count = peers.iter().take_while(|peer| peer.is_healthy(now)).count();
    let healthy = &mut peers.make_contiguous()[..healthy_count];
    let stale_count =
        healthy.iter().take_while(|peer| peer.health().skips_as_stale(now, max_staleness)).count();
    healthy.rotate_left(stale_count);
}

fn any_is_healthy(peers: &VecDeque<Arc<Peer>>) -> bool {
    let now = Instant::now();
    peers.iter().any(|peer| peer.is_healthy(now))
}

/// Picks the hedge target: the next healthy node, preferably in another region.
///
/// Falls back to a half-open node. Such a node gets no trial while a better one serves, so without the
/// fallback one old failure would exclude it forever.
fn hedge_target(others: &VecDeque<Arc<Peer>>, first: &Peer) -> Option<usize> {
    let now = Instant::now();
    [Circuit::Closed, Circuit::HalfOpen].into_iter().find_map(|circuit| {
        let answers = |at: &usize| others[*at].answers_at(circuit, now);
        let elsewhere = (0..others.len()).filter(|at| others[*at].rank != first.rank).find(answers);
        elsewhere.or_else(|| (0..others.len()).find(answers))
    })
}
