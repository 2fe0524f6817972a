//! Knows when each peer was last heard, and decides whether it answers. All bounds follow from Raft's timers.
//!
//! | A peer is | When | Effect |
//! |---|---|---|
//! | heard | it has answered within [`Silence::Usual`] | the leader may choose it, for example as its successor |
//! | late | it is neither heard nor lost | [`FailureDetector::ask`] waits for it |
//! | lost | it has missed all calls for [`Silence::Tolerated`], or has refused two in a row | the status reports it |
//!
//! Elections, leases and the proof of freshness do not depend on this module.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use futures::future::join_all;
use meridian_proto::admin::RoundTrip;
use openraft::{Instant as _, RaftMetrics};
use parking_lot::Mutex;
use tokio::time::{Instant, timeout};
use tonic::Status;

use crate::timing::Timing;
use crate::types::TypeConfig;

/// Spans four pings. A busy machine can cause a shorter silence, which must not page an operator.
const MIN_SILENCE: Duration = Duration::from_secs(2);

const MIN_CALL_TIMEOUT: Duration = Duration::from_millis(500);

/// Bounds what distance adds, because an operator's command waits for such calls, and gives an attempt two seconds.
const FAR_CALL_TIMEOUT: Duration = Duration::from_secs(1);

/// A call to a far peer connects in three round trips, and is answered in the fourth.
const ROUND_TRIPS_PER_CALL: u32 = 5;

/// The first refusal can come from an old connection. The second one comes from a new connection.
const FINAL_REFUSALS: u32 = 2;

/// Round trips for each peer. The shortest is reported, because longer ones include connecting and load.
const MAX_SAMPLES: usize = 8;

/// A round trip outlives the usual silence by this time. So all nodes stop to reach a dead peer before one of them misses
/// its round trip, which would look like a broken link.
const SAMPLE_GRACE: Duration = Duration::from_secs(3);

/// A bound on the silence of a peer. Both are two seconds with each profile.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Silence {
    /// Four heartbeats.
    Usual,
    /// Two election timeouts, which is as long as a follower bears the silence of its leader.
    Tolerated,
}

#[derive(Debug, thiserror::Error)]
pub(crate) enum NoAnswer {
    #[error("unreachable: {0}")]
    Failed(String),
    #[error("no answer in time")]
    TimedOut,
}

#[derive(Debug)]
pub(crate) struct FailureDetector {
    timing: Timing,
    /// By node id. [`Self::retain`] bounds it to the members.
    contacts: Mutex<BTreeMap<u64, Contact>>,
}

#[derive(Debug, Default)]
struct Contact {
    heard_at: Option<Instant>,
    misses: Option<Misses>,
    /// Newest first.
    samples: VecDeque<Sample>,
}

/// Calls in a row that got no answer.
#[derive(Clone, Copy, Debug)]
struct Misses {
    since: Instant,
    until: Instant,
}

#[derive(Debug)]
struct Sample {
    at: Instant,
    round_trip: Duration,
}

impl FailureDetector {
    pub(crate) fn new(timing: Timing) -> Self {
        Self { timing, contacts: Mutex::default() }
    }

    pub(crate) fn bound(&self, silence: Silence) -> Duration {
        MIN_SILENCE.max(Duration::from_millis(match silence {
            Silence::Usual => 4 * self.timing.heartbeat_interval_ms,
            Silence::Tolerated => 2 * self.timing.election_timeout_max_ms,
        }))
    }

    /// The time for one small call. Slow timers and far peers lengthen it.
    pub(crate) fn call_timeout(&self) -> Duration {
        let farthest = self.round_trips().iter().map(|trip| trip.micros).max().unwrap_or(0);
        let by_distance = Duration::from_micros(farthest) * ROUND_TRIPS_PER_CALL;
        let by_timers = Duration::from_millis(self.timing.election_timeout_max_ms / 4);
        by_distance.clamp(MIN_CALL_TIMEOUT, FAR_CALL_TIMEOUT).max(by_timers)
    }

    /// The time for a call whose answer takes several round trips.
    pub(crate) fn large_call_timeout(&self) -> Duration {
        self.call_timeout().max(FAR_CALL_TIMEOUT)
    }

    /// The time for a call on a connection of its own, to a node whose distance is unknown.
    pub(crate) fn first_call_timeout(&self) -> Duration {
        2 * self.large_call_timeout()
    }

    /// Calls a peer until it answers, until it is lost, or for `patience`. A lost peer gets one call, because it may be back.
    pub(crate) async fn ask<T, F: Future<Output = Result<T, Status>>>(
        &self,
        node_id: u64,
        patience: Duration,
        call: impl Fn() -> F,
    ) -> Result<T, NoAnswer> {
        let began = Instant::now();
        let call_timeout = self.call_timeout();
        let silence = began - self.contacts.lock().entry(node_id).or_default().silent_since(began);
        let patience = patience.min(self.bound(Silence::Tolerated).saturating_sub(silence));
        if patience.is_zero() {
            return self.call(node_id, call_timeout, call()).await;
        }
        let mut refusals = 0;
        // The second period has its own start, because a stall of this process may have used up the first.
        for period in [patience.saturating_sub(call_timeout), call_timeout] {
            let end = Instant::now() + period;
            while Instant::now() < end {
                let called_at = Instant::now();
                let answer = self.call(node_id, end - called_at, call()).await;
                // A call that fails after a wait has met a timeout of its connection, which is only silence.
                let is_refusal =
                    matches!(answer, Err(NoAnswer::Failed(_))) && called_at.elapsed() < MIN_CALL_TIMEOUT;
                refusals = if is_refusal { refusals + 1 } else { 0 };
                if answer.is_ok() || refusals == FINAL_REFUSALS {
                    return answer;
                }
            }
        }
        Err(NoAnswer::TimedOut)
    }

    /// Makes one call, and notes whether the peer answered it.
    pub(crate) async fn call<T>(
        &self,
        node_id: u64,
        within: Duration,
        call: impl Future<Output = Result<T, Status>>,
    ) -> Result<T, NoAnswer> {
        let began = Instant::now();
        let answer = match timeout(within, call).await {
            Ok(answer) => answer.map_err(|status| NoAnswer::Failed(status.message().to_owned())),
            Err(_) => Err(NoAnswer::TimedOut),
        };
        let mut contacts = self.contacts.lock();
        let contact = contacts.entry(node_id).or_default();
        match answer {
            Ok(_) => contact.hear(),
            Err(_) => {
                contact.misses = Some(Misses { since: contact.silent_since(began), until: Instant::now() })
            }
        }
        answer
    }

    /// Notes the answer to a call that the peer answers without delay.
    pub(crate) fn note_round_trip(&self, node_id: u64, round_trip: Duration) {
        let mut contacts = self.contacts.lock();
        let contact = contacts.entry(node_id).or_default();
        contact.hear();
        contact.samples.truncate(MAX_SAMPLES - 1);
        contact.samples.push_front(Sample { at: Instant::now(), round_trip });
    }

    /// The shortest recent round trip to each peer.
    pub(crate) fn round_trips(&self) -> Vec<RoundTrip> {
        let max_age = self.bound(Silence::Usual) + SAMPLE_GRACE;
        let contacts = self.contacts.lock();
        let shortest = contacts.iter().filter_map(|(node, contact)| {
            let recent = contact.samples.iter().filter(|sample| sample.at.elapsed() < max_age);
            let shortest = recent.map(|sample| sample.round_trip).min()?;
            Some(RoundTrip { node: *node, micros: shortest.as_micros().try_into().unwrap_or(u64::MAX) })
        });
        shortest.collect()
    }

    /// Whether a peer acknowledges the heartbeats of this leader. A read-only peer answers calls, but does not do that.
    pub(crate) fn acknowledges(
        &self,
        metrics: &RaftMetrics<TypeConfig>,
        node_id: u64,
        within: Silence,
    ) -> bool {
        match metrics.heartbeat.as_ref().and_then(|by_node| *by_node.get(&node_id)?) {
            Some(at) => at.elapsed() < self.bound(within),
            // The leader may be new, so the peer counts as late.
            None => matches!(within, Silence::Tolerated),
        }
    }

    /// The peers that have just answered a call or a heartbeat.
    pub(crate) fn heard(&self, metrics: &RaftMetrics<TypeConfig>) -> Vec<u64> {
        let contacts = self.contacts.lock();
        let is_heard = |node_id: &u64| {
            let heard_at = contacts.get(node_id).and_then(|contact| contact.heard_at);
            heard_at.is_some_and(|at| at.elapsed() < self.bound(Silence::Usual))
                || self.acknowledges(metrics, *node_id, Silence::Usual)
        };
        let members = metrics.membership_config.nodes().map(|(node_id, _)| *node_id);
        members.filter(|node_id| *node_id != metrics.id).filter(is_heard).collect()
    }

    pub(super) fn retain(&self, is_member: impl Fn(u64) -> bool) {
        self.contacts.lock().retain(|node_id, _| is_member(*node_id));
    }
}

/// Asks peers side by side, each within the patience that is left. It then asks those again that have answered, because
/// one may have died during the wait for another.
pub(crate) async fn ask_all<P: Clone, T, F: Future<Output = T>>(
    peers: &[P],
    patience: Duration,
    ask: impl Fn(P, Duration) -> F,
    has_answered: fn(&T) -> bool,
) -> Vec<T> {
    let began = Instant::now();
    let calls: Vec<_> = peers.iter().map(|peer| ask(peer.clone(), patience)).collect();
    let answers = join_all(calls).await;
    let mut calls = Vec::new();
    for (peer, answer) in peers.iter().zip(answers) {
        let again = ask(peer.clone(), patience.saturating_sub(began.elapsed()));
        calls.push(async move { if has_answered(&answer) { again.await } else { answer } });
    }
    join_all(calls).await
}

impl Contact {
    fn hear(&mut self) {
        self.heard_at = Some(Instant::now());
        self.misses = None;
    }

    /// The start of the silence, if the peer misses a call that begins at this time.
    fn silent_since(&self, called_at: Instant) -> Instant {
        match self.misses {
            // Older misses say nothing about a peer that this node seldom calls, such as a learner.
            Some(Misses { since, until }) if called_at < until + MIN_SILENCE => since,
            _ => self.heard_at.map_or(called_at, |heard_at| heard_at.max(called_at)),
        }
    }
}

#[cfg(test)]
mod tests;
