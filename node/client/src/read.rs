//! Sends reads to any node, and takes the first definite response.
//!
//! If a node is slower than its p95, the client also asks a second one, preferably in another region (a
//! *hedge*). If a node fails, it asks the next at once (a *retry*). A [`Budget`](crate::budget::Budget)
//! limits both.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use tokio::task::JoinHandle;
use tokio::time::{Instant, timeout};

use crate::Error;
use crate::attempts::Call;
use crate::call::{Answer, Ask, Caller, Question, answer, question};
use crate::health::Circuit;
use crate::peer::Peer;
use crate::retry_policy::Verdict;

type Failures = Vec<(Arc<Peer>, Verdict)>;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Manner {
    /// One node at a time, for costly calls and for operators.
    Plain,
    /// One node at a time, and each may take as long as the call.
    Patient,
    /// For reads that applications wait for.
    Hedged {
        /// With a consistency requirement, an unknown environment or key does not end the read, because the
        /// node may be lagging.
        is_demanding: bool,
    },
}

impl Caller {
    /// Tries the nodes in rounds until a definite response or the deadline. Gives up after a round in which
    /// no node accepts a connection.
    pub(crate) async fn read<M, T, F>(
        self: &Arc<Self>,
        manner: Manner,
        message: M,
        send: F,
    ) -> Result<T, Error>
    where
        M: Clone + Send + Sync + 'static,
        T: Send + 'static,
        F: Ask<M, T, Answer: Send> + Send + Sync + 'static,
    {
        self.ask_in_order(manner, question(message, send)).await.map(answer)
    }

    async fn ask_in_order(self: &Arc<Self>, manner: Manner, question: Question) -> Result<Answer, Error> {
        self.tally.reads.fetch_add(1, Relaxed);
        self.retries.earn();
        let mut call = match manner {
            Manner::Plain => Call::new(self.deadline, self.attempt_timeout),
            Manner::Patient => Call::new(self.deadline, self.deadline),
            Manner::Hedged { .. } => {
                self.hedges.earn();
                Call::new(self.deadline, self.attempt_timeout)
            }
        };
        let mut is_first = true;
        loop {
            let round = self.pool.round(call.deadline).await;
            call.note_unresolved(round.unresolved);
            if let Some(pause) = round.limited.filter(|_| round.peers.is_empty()) {
                if call.wait_out(pause).await {
                    continue;
                }
                return Err(call.unanswered());
            }
            let mut peers = round.peers;
            let mut reached = false;
            while let Some(peer) = peers.pop_front() {
                if let Some(pause) = self.gate.pause(Instant::now())
                    && !call.wait_out(pause).await
                {
                    return Err(call.unanswered());
                }
                // The node has asked for a pause since the round began.
                if !peer.gate.is_open(Instant::now()) {
                    reached = true;
                    continue;
                }
                if !std::mem::take(&mut is_first) && !self.may_retry(&mut call).await {
                    return Err(call.unanswered());
                }
                let until = call.attempt_ends();
                let start = |peer: Arc<Peer>| {
                    let (caller, question, asked) = (self.clone(), question.clone(), peer.clone());
                    let task = tokio::spawn(async move { caller.attempt(&asked, until, &question).await });
                    Attempt { peer, task }
                };
                let failures = match self.race(manner, start, peer, &mut peers).await {
                    Ok(answer) => return Ok(answer),
                    Err(failures) => failures,
                };
                let mut end = None;
                for (peer, verdict) in failures {
                    match &verdict {
                        Verdict::Final(error) if !error.may_be_outdated() => end = Some(error.clone()),
                        // The node responds, but does not serve reads.
                        Verdict::Elsewhere { why, .. } | Verdict::Ambiguous { why, is_broken: false } => {
                            peer.failed(why);
                        }
                        _ => {}
                    }
                    reached |= !matches!(verdict, Verdict::Unreachable { .. } | Verdict::Unfit { .. });
                    call.note(&peer, verdict);
                }
                if let Some(error) = end {
                    return Err(error);
                }
                let goes_on = manner == Manner::Hedged { is_demanding: true } && any_is_sound(&peers);
                if call.is_denied() && !goes_on || call.is_over() {
                    return Err(call.unanswered());
                }
            }
            if !reached || !call.pause().await {
                return Err(call.unanswered());
            }
        }
    }

    /// Waits for a share of the budget; false when the deadline comes first.
    async fn may_retry(&self, call: &mut Call) -> bool {
        while !self.retries.take() {
            self.tally.held_back.fetch_add(1, Relaxed);
            if !call.pause().await {
                return false;
            }
        }
        self.tally.retries.fetch_add(1, Relaxed);
        true
    }

    /// Makes an attempt, and hedges it if it is slow. Losing attempts keep running, because cancelling slow
    /// responses would make a node look faster than it is.
    async fn race(
        &self,
        manner: Manner,
        start: impl Fn(Arc<Peer>) -> Attempt,
        peer: Arc<Peer>,
        others: &mut VecDeque<Arc<Peer>>,
    ) -> Result<Answer, Failures> {
        let now = Instant::now();
        let (patience, circuit) = {
            let health = peer.health();
            (health.hedge_after(), health.circuit(now))
        };
        let mut first = start(peer);
        if !matches!(manner, Manner::Hedged { .. }) {
            return first.end().await.map_err(|verdict| vec![(first.peer, verdict)]);
        }
        if let Some(backup) = backup(others, &first.peer).and_then(|at| others.get(at)) {
            backup.warm_up();
        }
        if let Ok(answer) = timeout(patience, first.end()).await {
            return answer.map_err(|verdict| vec![(first.peer, verdict)]);
        }
        // A trial may also use the retry budget, because it takes a risk for all other reads. Trials are
        // rare.
        let is_trial = circuit != Circuit::Closed;
        let may_hedge = |_: &usize| self.hedges.take() || is_trial && self.retries.take();
        let backup = backup(others, &first.peer).filter(may_hedge);
        let Some(backup) = backup.and_then(|at| others.remove(at)) else {
            return first.end().await.map_err(|verdict| vec![(first.peer, verdict)]);
        };
        self.tally.hedges.fetch_add(1, Relaxed);
        tracing::trace!(slow = %first.peer.label, hedge = %backup.label, ?patience, "hedging");
        let second = start(backup);
        self.either(first, second, start, others).await
    }

    /// Returns the first success, or all failures. A failed attempt is replaced while the other one is
    /// silent, because the hedge may have hit a dead connection too.
    async fn either(
        &self,
        mut one: Attempt,
        mut other: Attempt,
        start: impl Fn(Arc<Peer>) -> Attempt,
        others: &mut VecDeque<Arc<Peer>>,
    ) -> Result<Answer, Failures> {
        let mut failures = Failures::new();
        loop {
            let answer = tokio::select! {
                answer = one.end() => answer,
                answer = other.end() => {
                    std::mem::swap(&mut one, &mut other);
                    answer
                }
            };
            let verdict = match answer {
                Ok(answer) => return Ok(despite(failures, answer)),
                Err(verdict) => verdict,
            };
            if matches!(&verdict, Verdict::Final(error) if !error.may_be_outdated()) {
                return Err(vec![(one.peer, verdict)]);
            }
            let has_answered = matches!(verdict, Verdict::Final(_));
            failures.push((one.peer, verdict));
            let next = backup(others, &other.peer).filter(|_| !has_answered && self.retries.take());
            let Some(next) = next.and_then(|at| others.remove(at)) else { break };
            self.tally.retries.fetch_add(1, Relaxed);
            one = start(next);
        }
        match other.end().await {
            Ok(answer) => Ok(despite(failures, answer)),
            Err(verdict) => {
                failures.push((other.peer, verdict));
                Err(failures)
            }
        }
    }
}

/// An attempt that keeps running when it is dropped.
struct Attempt {
    peer: Arc<Peer>,
    task: JoinHandle<Result<Answer, Verdict>>,
}

impl Attempt {
    async fn end(&mut self) -> Result<Answer, Verdict> {
        // It only fails when the runtime is shut down, and its tasks with it.
        (&mut self.task).await.unwrap_or_else(|error| Err(Verdict::Unreachable { why: error.to_string() }))
    }
}

/// Returns the response, and opens the circuits of the nodes that refused to serve.
fn despite(failures: Failures, answer: Answer) -> Answer {
    for (peer, verdict) in failures {
        if let Verdict::Elsewhere { why, .. } = verdict {
            peer.failed(&why);
        }
    }
    answer
}

fn any_is_sound(peers: &VecDeque<Arc<Peer>>) -> bool {
    let now = Instant::now();
    peers.iter().any(|peer| peer.is_sound(now))
}

/// Picks the hedge target: the next healthy node, preferably in another region.
///
/// Falls back to a half-open node. Such a node gets no trial while a better one serves, so without the
/// fallback one old failure would exclude it forever.
fn backup(others: &VecDeque<Arc<Peer>>, first: &Peer) -> Option<usize> {
    let now = Instant::now();
    [Circuit::Closed, Circuit::HalfOpen].into_iter().find_map(|circuit| {
        let answers = |at: &usize| others[*at].answers_at(circuit, now);
        let elsewhere = (0..others.len()).filter(|at| others[*at].rank != first.rank).find(answers);
        elsewhere.or_else(|| (0..others.len()).find(answers))
    })
}
