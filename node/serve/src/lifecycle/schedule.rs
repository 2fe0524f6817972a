//! Decides when a stale node lets its clients go. It reads no clock.
//!
//! The first round for each [`Cause`] is urgent, because clients may lack a stop. Further rounds come ever more seldom,
//! because the clients that are still here have shown that they come back.

use std::time::Duration;

use tokio::time::Instant;

/// How long a cause must hold. That outlasts an election, and gives a balancer time for a few checks.
const PATIENCE: Duration = Duration::from_secs(5);

/// With a bound of 15 s, the last client then leaves 28 s after its node was cut off.
const URGENT_WINDOW: Duration = Duration::from_secs(8);

/// The pause doubles after each round, so ten minutes without a majority have four. SDKs reset their back-off within
/// the first pause, and Unleash's for Node stops streaming after five ends in a minute.
const FIRST_PAUSE: Duration = Duration::from_secs(60);

/// An isolated node cannot see a majority return, so its clients may then wait this long. With half of it, ten minutes
/// would have more than five rounds.
const MAX_PAUSE: Duration = Duration::from_secs(240);

/// After this time without a current member, all nodes may have let their clients go, and some have come here. The next
/// current member then starts an urgent round. The time doubles with each use, because a link may flap.
const FIRST_MAJORITY_LOST_AFTER: Duration = Duration::from_secs(15);

/// A repeated round is spread over this part of the pause before it.
const WINDOWS_PER_PAUSE: u32 = 4;

/// After this time as a current node, a balancer may have sent new clients, which need an urgent round again.
const RECOVERED_AFTER: Duration = Duration::from_secs(10);

/// After this time as a current node, its link no longer counts as flapping.
const STABLE_AFTER: Duration = Duration::from_secs(600);

/// What a stale node knows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Stale {
    pub(super) knows_current_member: bool,
    pub(super) fails_healthz: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Cause {
    CurrentMember,
    /// The node cannot tell its own isolation from a lost majority, but a balancer can.
    FailsHealthz,
}

/// Ends the streams and connections that are open at its beginning.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Round {
    pub(super) cause: Cause,
    pub(super) window: Duration,
}

#[derive(Debug, Default)]
pub(super) struct Schedule {
    current_since: Option<Instant>,
    /// Since when the node has been stale, and has known no current member.
    alone_since: Option<Instant>,
    lost_majorities: u32,
    current_member: Trigger,
    fails_healthz: Trigger,
    last: Option<LastRound>,
}

#[derive(Debug, Default)]
struct Trigger {
    holds_since: Option<Instant>,
    has_had_round: bool,
}

#[derive(Clone, Copy, Debug)]
struct LastRound {
    began: Instant,
    pause: Duration,
}

impl Schedule {
    /// Records that the node has no reason to let clients go.
    pub(super) fn current(&mut self, now: Instant) {
        let current_for = now - *self.current_since.get_or_insert(now);
        self.alone_since = None;
        self.current_member.holds_since = None;
        self.fails_healthz.holds_since = None;
        if current_for >= RECOVERED_AFTER {
            self.fails_healthz.has_had_round = false;
        }
        if current_for >= STABLE_AFTER {
            self.current_member.has_had_round = false;
            self.lost_majorities = 0;
            self.last = None;
        }
    }

    /// Records that the node is stale, and returns the round that begins now, if any.
    pub(super) fn stale(&mut self, now: Instant, stale: Stale) -> Option<Round> {
        self.current_since = None;
        self.note_majority(now, stale.knows_current_member);
        let current_member = self.current_member.observe(now, stale.knows_current_member);
        let fails_healthz = self.fails_healthz.observe(now, stale.fails_healthz);
        let cause = match (current_member, fails_healthz) {
            (Urgency::None, Urgency::None) => return None,
            (Urgency::None, _) => Cause::FailsHealthz,
            _ => Cause::CurrentMember,
        };
        let window = match self.last {
            Some(last) if current_member.max(fails_healthz) == Urgency::Repeat => {
                (now >= last.began + last.pause).then_some(last.pause / WINDOWS_PER_PAUSE)?
            }
            _ => URGENT_WINDOW,
        };
        let pause = self.last.map_or(FIRST_PAUSE, |last| (last.pause * 2).min(MAX_PAUSE));
        self.last = Some(LastRound { began: now, pause });
        Some(Round { cause, window })
    }

    fn note_majority(&mut self, now: Instant, knows_current_member: bool) {
        self.alone_since = (!knows_current_member).then(|| self.alone_since.unwrap_or(now));
        let lost_after = FIRST_MAJORITY_LOST_AFTER * 2_u32.saturating_pow(self.lost_majorities);
        let is_lost = self.alone_since.is_some_and(|since| now - since >= lost_after);
        if is_lost && self.current_member.has_had_round {
            self.current_member.has_had_round = false;
            self.lost_majorities += 1;
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Urgency {
    None,
    Repeat,
    First,
}

impl Trigger {
    /// The caller must begin a round after [`Urgency::First`].
    fn observe(&mut self, now: Instant, holds: bool) -> Urgency {
        self.holds_since = holds.then(|| self.holds_since.unwrap_or(now));
        if self.holds_since.is_none_or(|since| now - since < PATIENCE) {
            return Urgency::None;
        }
        if std::mem::replace(&mut self.has_had_round, true) { Urgency::Repeat } else { Urgency::First }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const BOUND_S: u64 = 15;

    #[derive(Clone, Copy, PartialEq)]
    enum Link {
        Up,
        /// The node reaches a current member, but not the leader.
        Broken,
        /// The node reaches no current member.
        Cut,
    }
    use Link::{Broken, Cut, Up};

    /// Plays each state of the link for its seconds. Returns the first and the last second of each round.
    fn rounds(script: &[(Link, u64)]) -> Vec<(u64, u64)> {
        let start = Instant::now();
        let mut schedule = Schedule::default();
        let mut proved_s = 0;
        let mut rounds = Vec::new();
        let links = script.iter().flat_map(|(link, seconds)| (0..*seconds).map(|_| *link));
        for (second, link) in (0..).zip(links) {
            let now = start + Duration::from_secs(second);
            if link == Up {
                proved_s = second;
            }
            let staleness_s = second - proved_s;
            let stale = Stale { knows_current_member: link == Broken, fails_healthz: staleness_s >= BOUND_S };
            if staleness_s < 5 {
                schedule.current(now);
            } else if let Some(round) = schedule.stale(now, stale) {
                rounds.push((second, second + round.window.as_secs()));
            }
        }
        rounds
    }

    #[test]
    fn node_without_current_member_waits_for_balancers_and_repeats_ever_more_seldom() {
        let in_ten_minutes = [(20, 28), (80, 95), (200, 230), (440, 500)];
        assert_eq!(rounds(&[(Cut, 600)]), in_ten_minutes);
        assert_eq!(rounds(&[(Cut, 1_500)])[4..], [(680, 740), (920, 980), (1_160, 1_220), (1_400, 1_460)]);
    }

    #[test]
    fn node_with_current_member_begins_early_and_again_when_balancers_have_noticed() {
        assert_eq!(rounds(&[(Broken, 180)]), [(10, 18), (20, 28), (140, 170)]);
    }

    #[test]
    fn majority_that_returns_without_the_node_ends_its_pause() {
        assert_eq!(rounds(&[(Cut, 100), (Broken, 20)]), [(20, 28), (80, 95), (105, 113)]);
        let after_an_earlier_round = rounds(&[(Broken, 30), (Cut, 60), (Broken, 20)]);
        assert_eq!(after_an_earlier_round, [(10, 18), (20, 28), (95, 103)]);
    }

    #[test]
    fn flapping_link_to_a_current_member_is_urgent_only_at_first() {
        let rounds = rounds(&[(Broken, 20), (Cut, 20)].repeat(15));
        assert_eq!(rounds, [(10, 18), (20, 28), (45, 53), (285, 345), (525, 585)]);
    }

    #[test]
    fn elections_and_short_cuts_move_no_client() {
        assert_eq!(rounds(&[(Up, 1), (Cut, 14), (Broken, 4)].repeat(50)), []);
        assert_eq!(rounds(&[(Up, 1), (Broken, 9)].repeat(50)), []);
    }

    #[test]
    fn flapping_link_does_not_restart_the_schedule() {
        for flap in [[(Up, 30), (Broken, 12)], [(Up, 2), (Cut, 25)]] {
            let rounds = rounds(&flap.repeat(30));
            let early = rounds.iter().filter(|(began_s, _)| *began_s < 600);
            assert!((1..=4).contains(&early.count()), "{rounds:?}");
        }
    }

    #[test]
    fn next_outage_is_urgent_again() {
        let soon_after = rounds(&[(Cut, 180), (Up, 11), (Cut, 30)]);
        assert_eq!(soon_after, [(20, 28), (80, 95), (210, 218)]);
        let long_after = rounds(&[(Broken, 30), (Up, 601), (Broken, 30)]);
        assert_eq!(long_after, [(10, 18), (20, 28), (640, 648), (650, 658)]);
    }
}
