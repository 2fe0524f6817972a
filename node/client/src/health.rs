//! A circuit breaker for one node. It is pure: the caller passes the time in.
//!
//! A *failure* is a broken connection or a refusal to serve. It opens the circuit: the node comes last until
//! a pause ends that doubles with each consecutive failure. Then one trial request goes to it.
//!
//! *Silence* is only a suspicion: requests are unanswered for longer than usual. Any response ends it.
//!
//! A *stale* node has refused a read because it hears from no leader. Its circuit stays closed, because it
//! still serves the reads that accept its staleness.

use std::time::Duration;

use tokio::time::Instant;

use crate::latency::Latency;

/// Keeps most calls away from a node that is restarting.
const FIRST_PAUSE: Duration = Duration::from_millis(500);

/// Clients find a recovered region within this time.
const MAX_PAUSE: Duration = Duration::from_secs(10);

/// A trial without a result blocks the next trial for this long.
const TRIAL_TIMEOUT: Duration = Duration::from_secs(3);

/// Clients return to a node within this time after it is fresh again.
const STALE_TRIAL_INTERVAL: Duration = Duration::from_secs(1);

/// The assumed latency before any response: somewhat more than a round trip across an ocean.
const UNKNOWN_P95: Duration = Duration::from_millis(100);

/// Bounds the hedge delay, which is the node's p95. With less, a busy scheduler would look like a lost node.
/// With more, a reader would notice the loss.
const HEDGE_AFTER: [Duration; 2] = [Duration::from_millis(10), Duration::from_millis(150)];

/// Bounds the time after which a node counts as silent, which is three times its p95.
const SILENT_AFTER: [Duration; 2] = [Duration::from_millis(60), Duration::from_secs(1)];

/// A reason must fit one line of an error.
const MAX_REASON_BYTES: usize = 300;

/// The state of a node's circuit breaker.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Circuit {
    /// The node has no known failure.
    Closed,
    /// The pause after a failure is over. The next request that prefers the node tries it.
    HalfOpen,
    /// The node failed recently. The client uses it only if all others fail too.
    Open,
}

#[derive(Default)]
pub(crate) struct Health {
    latency: Latency,
    /// The send time of the first request since the last response.
    waiting_since: Option<Instant>,
    heard_at: Option<Instant>,
    failure: Option<Failure>,
    stale: Option<Stale>,
}

struct Stale {
    staleness: Duration,
    next_trial: Instant,
}

struct Failure {
    at: Instant,
    why: String,
    in_a_row: u32,
    until: Instant,
    trial_at: Option<Instant>,
}

impl Health {
    pub(crate) fn asked(&mut self, now: Instant) {
        self.waiting_since.get_or_insert(now);
    }

    /// Records any response, even a refusal.
    pub(crate) fn heard(&mut self, now: Instant) {
        self.heard_at = Some(now);
        self.waiting_since = None;
    }

    /// Records a success, which closes the circuit.
    pub(crate) fn served(&mut self, now: Instant) {
        self.heard(now);
        self.failure = None;
    }

    pub(crate) fn took(&mut self, latency: Duration) {
        self.latency.add(latency);
    }

    /// `jitter` is between 0 and 1.
    pub(crate) fn failed(&mut self, now: Instant, why: &str, jitter: f64) {
        self.waiting_since = None;
        let why = why[..why.floor_char_boundary(MAX_REASON_BYTES)].to_owned();
        match &mut self.failure {
            // All calls in flight report the same loss. It counts as one failure.
            Some(failure) if now < failure.until => (failure.at, failure.why) = (now, why),
            failure => {
                let in_a_row = failure.as_ref().map_or(0, |failure| failure.in_a_row).saturating_add(1);
                let longest = FIRST_PAUSE.saturating_mul(1 << (in_a_row - 1).min(10)).min(MAX_PAUSE);
                // Jitter takes at most half, so that the pause is never zero.
                let until = now + longest.mul_f64(0.5 + jitter / 2.0);
                *failure = Some(Failure { at: now, why, in_a_row, until, trial_at: None });
            }
        }
    }

    pub(crate) fn circuit(&self, now: Instant) -> Circuit {
        match &self.failure {
            None => Circuit::Closed,
            Some(failure) if now < failure.until => Circuit::Open,
            Some(_) => Circuit::HalfOpen,
        }
    }

    /// Claims the trial request for a failed node. True once, until that request ends or times out.
    pub(crate) fn try_again(&mut self, now: Instant) -> bool {
        match &mut self.failure {
            Some(failure) if now >= failure.until => {
                let is_due = failure.trial_at.is_none_or(|at| now.duration_since(at) >= TRIAL_TIMEOUT);
                if is_due {
                    failure.trial_at = Some(now);
                }
                is_due
            }
            _ => false,
        }
    }

    pub(crate) fn refused_as_stale(&mut self, now: Instant, staleness: Duration) {
        self.stale = Some(Stale { staleness, next_trial: now + STALE_TRIAL_INTERVAL });
    }

    /// Records that the node has served a read with this limit.
    pub(crate) fn met(&mut self, max_staleness: Duration) {
        self.stale.take_if(|stale| stale.staleness > max_staleness);
    }

    /// Whether a read with this limit should ask other nodes first. Once in each interval it claims a trial
    /// instead, and returns false.
    pub(crate) fn skips_as_stale(&mut self, now: Instant, max_staleness: Duration) -> bool {
        let Some(stale) = self.stale.as_mut().filter(|stale| stale.staleness > max_staleness) else {
            return false;
        };
        let is_trial = now >= stale.next_trial;
        if is_trial {
            stale.next_trial = now + STALE_TRIAL_INTERVAL;
        }
        !is_trial
    }

    pub(crate) fn is_silent(&self, now: Instant) -> bool {
        let patience = (self.p95() * 3).clamp(SILENT_AFTER[0], SILENT_AFTER[1]);
        self.waiting_since.is_some_and(|since| now.duration_since(since) > patience)
    }

    pub(crate) fn was_heard_since(&self, then: Instant) -> bool {
        self.heard_at.is_some_and(|heard_at| heard_at >= then)
    }

    pub(crate) fn hedge_after(&self) -> Duration {
        self.p95().clamp(HEDGE_AFTER[0], HEDGE_AFTER[1])
    }

    fn p95(&self) -> Duration {
        self.latency.p95().unwrap_or(UNKNOWN_P95)
    }

    pub(crate) fn measured_p95(&self) -> Option<Duration> {
        self.latency.p95()
    }

    /// When the node failed, if it did not serve since.
    pub(crate) fn failed_at(&self) -> Option<Instant> {
        self.failure.as_ref().map(|failure| failure.at)
    }

    pub(crate) fn failure_since(&self, then: Instant) -> Option<String> {
        self.failure.as_ref().filter(|failure| failure.at > then).map(|failure| failure.why.clone())
    }

    pub(crate) fn last_failure(&self) -> Option<String> {
        self.failure.as_ref().map(|failure| failure.why.clone())
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn ms(ms: u64) -> Duration {
        Duration::from_millis(ms)
    }

    #[test]
    fn stale_node_gets_one_trial_each_interval_until_it_is_fresh() {
        let (mut health, start) = (Health::default(), Instant::now());
        let (tight, loose) = (ms(5_000), ms(60_000));
        health.refused_as_stale(start, ms(6_000));
        health.met(loose);
        assert!(!health.skips_as_stale(start, loose));
        let skips = [0, 999, 1_000, 1_001, 2_000].map(|at| health.skips_as_stale(start + ms(at), tight));
        assert_eq!(skips, [true, true, false, true, false]);
        health.met(tight);
        assert!(!health.skips_as_stale(start + ms(2_001), tight));
    }

    #[test]
    fn circuit_pause_doubles_to_cap() {
        let mut now = Instant::now();
        let mut health = Health::default();
        for longest in [500, 1_000, 2_000, 4_000, 8_000, 10_000, 10_000] {
            health.failed(now, "refused", 1.0);
            health.failed(now, "refused again", 1.0);
            assert_eq!(health.circuit(now), Circuit::Open);
            assert_eq!(health.circuit(now + ms(longest - 1)), Circuit::Open);
            now += ms(longest);
            assert_eq!(health.circuit(now), Circuit::HalfOpen);
        }
        health.served(now);
        assert_eq!(health.circuit(now), Circuit::Closed);
        health.failed(now, "refused", 0.0);
        assert_eq!(health.circuit(now + ms(251)), Circuit::HalfOpen, "it starts over");
    }

    #[test]
    fn circuit_half_open_allows_one_trial() {
        let now = Instant::now();
        let mut health = Health::default();
        assert!(!health.try_again(now), "it did not fail");
        health.failed(now, "refused", 1.0);
        assert!(!health.try_again(now), "its pause is not over");
        let later = now + ms(500);
        assert!(health.try_again(later) && !health.try_again(later));
        assert!(health.try_again(later + TRIAL_TIMEOUT), "the trial has timed out");
    }

    #[test]
    fn silence_starts_at_first_unanswered_request() {
        let now = Instant::now();
        let mut health = Health::default();
        assert!(!health.is_silent(now + ms(10_000)), "no request was sent");
        health.asked(now);
        health.asked(now + ms(250));
        assert!(!health.is_silent(now + ms(300)), "three times the latency of an unknown node");
        assert!(health.is_silent(now + ms(301)));
        health.heard(now + ms(302));
        assert!(!health.is_silent(now + ms(10_000)));

        (0..16).for_each(|_| health.took(ms(1)));
        health.asked(now);
        assert!(!health.is_silent(now + ms(60)) && health.is_silent(now + ms(61)), "the lower bound");
    }

    #[derive(Clone, Debug)]
    enum Step {
        Ask,
        Hear,
        Serve,
        Fail(f64),
        Try,
        Wait(u64),
    }

    fn steps() -> impl Strategy<Value = Vec<Step>> {
        let step = prop_oneof![
            Just(Step::Ask),
            Just(Step::Hear),
            Just(Step::Serve),
            (0.0..1.0).prop_map(Step::Fail),
            Just(Step::Try),
            (0_u64..5_000).prop_map(Step::Wait),
        ];
        prop::collection::vec(step, 0..100)
    }

    proptest! {
        #[test]
        fn circuit_always_allows_a_later_trial(steps in steps()) {
            let mut now = Instant::now();
            let mut health = Health::default();
            for step in steps {
                match step {
                    Step::Ask => health.asked(now),
                    Step::Hear => health.heard(now),
                    Step::Serve => health.served(now),
                    Step::Fail(jitter) => health.failed(now, "why", jitter),
                    Step::Try => { health.try_again(now); }
                    Step::Wait(millis) => now += ms(millis),
                }
                let hedge_after = health.hedge_after();
                prop_assert!((HEDGE_AFTER[0]..=HEDGE_AFTER[1]).contains(&hedge_after), "{hedge_after:?}");
            }
            let later = now + MAX_PAUSE.max(TRIAL_TIMEOUT);
            prop_assert!(health.circuit(later) == Circuit::Closed || health.try_again(later));
        }
    }
}
