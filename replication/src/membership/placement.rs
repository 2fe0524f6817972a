//! Keeps the leader in the most preferred region that has an eligible voter, and off drained nodes.
//!
//! The leader transfers to a preferred voter that has been eligible for [`MIN_STABLE_TIME`]. Attempts back
//! off up to [`MAX_BACKOFF`], which bounds the effect of a flapping voter. Leadership cannot bounce, because
//! all nodes rank the voters alike. A leader that is drained or has a wrong clock transfers at once.

use std::sync::Arc;
use std::time::{Duration, Instant};

use meridian_model::fleet::{Fleet, NodeId};

use super::links::Eligibility;
use super::view::MembershipView;
use super::{Coordinator, leadership};
use crate::time::ticker;

/// Bounds how long a leader takes to notice that it is drained.
const CHECK_INTERVAL: Duration = Duration::from_millis(250);

const MIN_STABLE_TIME: Duration = Duration::from_secs(5);

const MIN_BACKOFF: Duration = Duration::from_secs(5);
const MAX_BACKOFF: Duration = Duration::from_secs(60);

const URGENT_BACKOFF: Duration = Duration::from_secs(2);

const BACKOFF_RESET_TIME: Duration = Duration::from_secs(600);

/// A transfer over a slow link takes 0.7 s.
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(2);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Transfer {
    pub(crate) to: NodeId,
    /// Whether the leader is drained or has a wrong clock.
    pub(crate) urgent: bool,
}

/// Lists the voters that could take over from `own_id`, best first.
pub(crate) fn successors(
    own_id: NodeId,
    membership: &MembershipView,
    fleet: &Fleet,
) -> impl Iterator<Item = NodeId> {
    let others = membership.available(fleet).filter(|(node, progress)| **node != own_id && progress.voter);
    let mut others: Vec<_> = others
        .map(|(node, progress)| (progress.eligibility, rank(&progress.member.region, fleet), *node))
        .collect();
    others.sort_unstable();
    others.into_iter().map(|(.., node)| node)
}

/// Returns the transfer that the leader `own_id` should make, if any.
pub(crate) fn decide(own_id: NodeId, membership: &MembershipView, fleet: &Fleet) -> Option<Transfer> {
    if membership.is_changing() {
        return None;
    }
    if fleet.drained_since_ms(own_id).is_some() {
        return urgent(own_id, membership, fleet);
    }
    let to = successors(own_id, membership, fleet)
        .find(|to| membership.members[to].eligibility == Eligibility::Eligible)?;
    let rank_of = |node: NodeId| Some(rank(&membership.members.get(&node)?.member.region, fleet));
    (rank_of(to)? < rank_of(own_id)?).then_some(Transfer { to, urgent: false })
}

/// Also takes a voter that backs off, because this leader must leave.
fn urgent(own_id: NodeId, membership: &MembershipView, fleet: &Fleet) -> Option<Transfer> {
    let to = successors(own_id, membership, fleet)
        .find(|to| membership.members[to].eligibility != Eligibility::Blocked)?;
    Some(Transfer { to, urgent: true })
}

/// Lower is better. Regions outside the placement share the last rank.
pub(super) fn rank(region: &str, fleet: &Fleet) -> usize {
    let regions = &fleet.placement().regions;
    regions.iter().position(|preferred| preferred.as_str() == region).unwrap_or(regions.len())
}

/// Spaces out transfer attempts.
#[derive(Debug, Default)]
struct Backoff {
    wanted: Option<(Transfer, Instant)>,
    tried: Option<(Instant, Duration)>,
}

impl Backoff {
    /// Returns the target if an attempt is due. Must be called on every check, also without a transfer.
    fn admits(&mut self, transfer: Option<Transfer>, now: Instant) -> Option<NodeId> {
        let since = |at: Instant| now.saturating_duration_since(at);
        self.wanted = transfer.map(|transfer| match self.wanted {
            Some((before, at)) if before == transfer => (transfer, at),
            _ => (transfer, now),
        });
        let (transfer, at) = self.wanted?;
        let (steady, pause) = match (transfer.urgent, self.tried) {
            (true, _) => (Duration::ZERO, URGENT_BACKOFF),
            (false, tried) => (MIN_STABLE_TIME, tried.map_or(Duration::ZERO, |(_, pause)| pause)),
        };
        let rested = self.tried.is_none_or(|(tried_at, _)| since(tried_at) >= pause);
        if since(at) < steady || !rested {
            return None;
        }
        let pause = match self.tried {
            Some((tried_at, pause)) if since(tried_at) < BACKOFF_RESET_TIME => (pause * 2).min(MAX_BACKOFF),
            _ => MIN_BACKOFF,
        };
        self.tried = Some((now, pause));
        Some(transfer.to)
    }
}

pub(crate) async fn run(cluster: Arc<Coordinator>) {
    let mut interval = ticker(CHECK_INTERVAL);
    let mut backoff = Backoff::default();
    loop {
        interval.tick().await;
        let transfer = if cluster.raft.is_leader() && !cluster.raft.is_stopping() {
            wanted_transfer(&cluster)
        } else {
            None
        };
        let Some(to) = backoff.admits(transfer, Instant::now()) else { continue };
        tracing::info!(to, "handing leadership over, because of the placement, a drain or a wrong clock");
        if let Err(error) = leadership::transfer_to(&cluster, to, TRANSFER_TIMEOUT).await {
            tracing::warn!(to, %error, "leadership not handed over");
        }
    }
}

fn wanted_transfer(cluster: &Coordinator) -> Option<Transfer> {
    let view = cluster.catalog.view();
    let fleet = view.directory.fleet();
    let own_id = cluster.raft.id;
    let (is_drained, outliers) = (fleet.drained_since_ms(own_id).is_some(), cluster.raft.clock.outliers());
    if fleet.placement().regions.is_empty() && !is_drained && outliers.is_empty() {
        return None;
    }
    let mut membership = cluster.membership_view();
    if !is_drained {
        // A voter with a wrong clock would hand leadership back.
        membership.members.retain(|node, _| !outliers.contains(node));
        if outliers.contains(&own_id) && !membership.is_changing() {
            return urgent(own_id, &membership, fleet);
        }
    }
    decide(own_id, &membership, fleet)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::membership::testing::{fleet, membership};
    use crate::membership::view::{Lag, Progress};

    fn transfer(to: NodeId, urgent: bool) -> Option<Transfer> {
        Some(Transfer { to, urgent })
    }

    #[test]
    fn placement_picks_most_preferred_eligible_voter() {
        // Node 1 in a, 2 in b, 3 and 4 in c.
        let check = |regions: &[&str],
                     drained: &[NodeId],
                     ineligible: &[NodeId],
                     own_id,
                     expected: Option<Transfer>| {
            type Flaw = fn(&mut Progress);
            let flaws: [Flaw; 4] = [
                |progress| progress.eligibility = Eligibility::Blocked,
                |progress| progress.voter = false,
                |progress| progress.answers = false,
                |progress| progress.behind = Lag { entries: 9_999, bytes: 0 },
            ];
            for flaw in flaws {
                let mut membership = membership("abcc", "");
                for node in ineligible {
                    membership.members.entry(*node).and_modify(flaw);
                }
                let decided = decide(own_id, &membership, &fleet(regions, drained));
                assert_eq!(
                    decided, expected,
                    "{regions:?} drained {drained:?} unfit {ineligible:?} led by {own_id}"
                );
            }
        };
        // No preference, no reason to move.
        check(&[], &[], &[], 1, None);
        check(&["a", "b"], &[], &[], 1, None);
        check(&["a", "b"], &[], &[], 2, transfer(1, false));
        check(&["a", "b"], &[], &[], 3, transfer(1, false));
        check(&["a", "b"], &[], &[1], 3, transfer(2, false));
        check(&["a", "b"], &[1], &[], 3, transfer(2, false));
        // The remaining voters are not better, or not eligible.
        check(&["a", "b"], &[], &[1], 2, None);
        check(&["a", "b"], &[1, 2], &[], 3, None);
        check(&["a", "b"], &[], &[1, 2], 3, None);
        // Voters of one region rank equally.
        check(&["c"], &[], &[], 4, None);
        check(&["c"], &[], &[], 1, transfer(3, false));
        check(&["c"], &[3], &[], 1, transfer(4, false));
        // A region without members has no effect.
        check(&["x"], &[], &[], 1, None);
        // A drained leader transfers at once, even to a worse region, unless all voters are drained.
        check(&["a", "b"], &[1], &[], 1, transfer(2, true));
        check(&["a", "b"], &[1, 2], &[], 1, transfer(3, true));
        check(&[], &[1], &[], 1, transfer(2, true));
        check(&["a", "b"], &[1, 2], &[3, 4], 1, None);
        check(&["a"], &[1, 2, 3, 4], &[], 1, None);
    }

    #[test]
    fn voter_that_backs_off_takes_over_only_from_a_leader_that_must_leave() {
        let mut membership = membership("abc", "");
        membership.members.entry(1).and_modify(|progress| progress.eligibility = Eligibility::BackingOff);
        assert_eq!(decide(2, &membership, &fleet(&["a"], &[])), None);
        assert_eq!(decide(2, &membership, &fleet(&["a"], &[2])), transfer(3, true));
        assert_eq!(decide(2, &membership, &fleet(&["a"], &[2, 3])), transfer(1, true));
    }

    #[test]
    fn placement_waits_during_membership_change() {
        let settled = membership("abc", "");
        let fleet = fleet(&["a"], &[]);
        assert_eq!(decide(2, &settled, &fleet), transfer(1, false));
        assert_eq!(decide(2, &MembershipView { joint: true, ..settled.clone() }, &fleet), None);
        assert_eq!(decide(2, &MembershipView { uncommitted: true, ..settled }, &fleet), None);
    }

    /// Each target ranks better than its leader, so transfers cannot form a cycle.
    #[test]
    fn placement_converges_after_one_transfer() {
        let membership = membership("abcca", "");
        let orders: [&[&str]; 5] = [&[], &["a"], &["c", "a"], &["b", "c", "a"], &["x", "c"]];
        for regions in orders {
            for drained in 0..32u64 {
                let drained: Vec<NodeId> = (1..=5).filter(|node| drained >> (node - 1) & 1 == 1).collect();
                let fleet = fleet(regions, &drained);
                for start in 1..=5 {
                    let mut leader = start;
                    let mut moves = 0;
                    while let Some(transfer) = decide(leader, &membership, &fleet) {
                        leader = transfer.to;
                        moves += 1;
                        assert!(moves <= 1, "{regions:?} drained {drained:?} from {start}");
                    }
                }
            }
        }
    }

    /// Checks once a second, and returns the seconds with an attempt.
    fn attempts(transfers: impl IntoIterator<Item = Option<Transfer>>) -> Vec<usize> {
        let mut backoff = Backoff::default();
        let start = Instant::now();
        let looks = transfers.into_iter().enumerate();
        let acted = looks.filter_map(|(second, transfer)| {
            let now = start + Duration::from_secs(second as u64);
            backoff.admits(transfer, now).map(|_| second)
        });
        acted.collect()
    }

    #[test]
    fn transfer_waits_for_stable_target() {
        let there = |seconds| std::iter::repeat_n(transfer(1, false), seconds);
        assert_eq!(attempts(there(7)), [5]);
        // An interruption restarts the wait.
        assert_eq!(attempts(there(4).chain([None]).chain(there(7))), [10]);
        // So does another target.
        assert_eq!(attempts(there(4).chain(std::iter::repeat_n(transfer(2, false), 7))), [9]);
        // A flapping voter never qualifies.
        let flapping = (0..600).map(|second| if second % 5 == 0 { None } else { transfer(1, false) });
        assert_eq!(attempts(flapping), [] as [usize; 0]);
    }

    #[test]
    fn transfer_attempts_back_off() {
        let always = attempts(std::iter::repeat_n(transfer(1, false), 300));
        let pauses: Vec<usize> = always.windows(2).map(|pair| pair[1] - pair[0]).collect();
        assert_eq!(pauses, [5, 10, 20, 40, 60, 60, 60]);
        // The back-off resets after a long pause.
        let again = std::iter::repeat_n(transfer(1, false), 20).chain(std::iter::repeat_n(None, 600));
        let again = attempts(again.chain(std::iter::repeat_n(transfer(1, false), 13)));
        assert_eq!(again, [5, 10, 625, 630]);
    }

    #[test]
    fn urgent_transfer_skips_stable_time() {
        assert_eq!(attempts(std::iter::repeat_n(transfer(1, true), 6)), [0, 2, 4]);
    }
}
