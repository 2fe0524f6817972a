//! Replaces voters that are lost, where the cluster agreed to that: `repair_after_ms` of its placement, off unless set.
//!
//! Only the leader acts, and only one that has a majority and has led for at least as long as the lost one must have been
//! silent, so that it speaks of what it saw itself. A learner that answers and has caught up gets the vote, in one step
//! with the lost one leaving for good; so the number of voters stays, and below [`VOTERS_MIN`] nothing is done. Which
//! learner may, the rules about members decide as they would for an operator without `force`: no region gets a majority.
//! A drained voter is in an operator's hands, and left alone; so are all while an operator drills.
//!
//! It also removes learners that said, when they joined, that they do not come back: machines of a group that scales, which
//! were lost without leaving. Only while others of their region answer: a region that is cut off is to find its nodes members.
//!
//! Every step is in the cluster's journal, by the actor [`ACTOR`], and in this node's log; what stays as it is, is told
//! once.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use meridian_model::fleet::{Fleet, NodeId};
use openraft::Instant as _;

use super::Coordinator;
use super::change::{ChangeError, MembershipChange};
use super::execute::{self, Asked, By};
use super::roster::Roster;
use crate::time::ticker;

/// In whose name it is done.
const ACTOR: &str = "self-repair";

/// With fewer voters one more loss stops all writing, and an operator must look.
const VOTERS_MIN: usize = 3;

/// How often the leader looks. Bounds for a loss are longer.
const LOOK_INTERVAL: Duration = Duration::from_secs(1);

/// A leader that has not looked for so long begins to count anew.
const STOOD_STILL: Duration = Duration::from_secs(5);

/// After a step, whatever came of it: what was wrong for one may be wrong for all.
const PAUSE: Duration = Duration::from_secs(15);

/// For one change of the members.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(10);

/// Lines about one node that are remembered, so that reasons that alternate are not told again and again.
const TOLD_LINES: usize = 8;

/// A voter that is to be replaced.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Loss {
    lost: NodeId,
    /// What its silence is longer than.
    bound: Duration,
    /// Learners that could vote in its place, best first.
    candidates: Vec<NodeId>,
}

/// What the leader saw.
struct Sight<'a> {
    mine: NodeId,
    roster: &'a Roster,
    fleet: &'a Fleet,
    /// For how long this node has led.
    led_for: Duration,
    /// For how long each node has not answered; one that never did, since this leader knows it.
    silences: BTreeMap<NodeId, Duration>,
}

/// A learner that is gone for good, with how long it has been silent.
fn forgotten(sight: &Sight<'_>) -> Option<(NodeId, Duration)> {
    let Sight { mine: _, roster, fleet, led_for, silences } = sight;
    if roster.is_changing() {
        return None;
    }
    let region_answers =
        |region: &str| roster.members.values().any(|seen| seen.answers && seen.member.region == region);
    let gone = roster.members.iter().filter_map(|(node, seen)| {
        let bound = Duration::from_millis(seen.member.forget_after_ms?);
        let silence = *silences.get(node)?;
        let silent = !seen.answers && silence.min(*led_for) >= bound;
        let gone = !seen.voter && silent && fleet.drained_since_ms(*node).is_none();
        (gone && region_answers(&seen.member.region)).then_some((*node, silence))
    });
    gone.max_by_key(|(_, silence)| *silence)
}

/// The voter that was lost first, if there is one to replace.
fn decide(sight: &Sight<'_>) -> Option<Loss> {
    let Sight { mine, roster, fleet, led_for, silences } = sight;
    let bound = Duration::from_millis(fleet.placement().repair_after_ms?);
    let voters = roster.members.iter().filter(|(_, seen)| seen.voter);
    let (count, answering) =
        (voters.clone().count(), voters.clone().filter(|(_, seen)| seen.answers).count());
    if *led_for < bound || count < VOTERS_MIN || answering * 2 <= count || roster.is_changing() {
        return None;
    }
    let silent = voters.filter_map(|(node, seen)| {
        let silence = silences.get(node).copied().unwrap_or(*led_for);
        let lost =
            node != mine && !seen.answers && silence >= bound && fleet.drained_since_ms(*node).is_none();
        lost.then_some((silence, *node, seen))
    });
    // Of two that are lost since the same heartbeat, the lower id.
    let (_, lost, seen) = silent.max_by_key(|(silence, node, _)| (*silence, std::cmp::Reverse(*node)))?;
    let region = &seen.member.region;
    let learners = roster.available(fleet).filter(|(_, seen)| !seen.voter);
    let mut candidates: Vec<_> = learners
        .map(|(node, seen)| (seen.member.region != *region, !seen.member.wants_vote, *node))
        .collect();
    candidates.sort_unstable();
    Some(Loss { lost, bound, candidates: candidates.into_iter().map(|(_, _, node)| node).collect() })
}

pub(crate) async fn run(cluster: Arc<Coordinator>) {
    let mut interval = ticker(LOOK_INTERVAL);
    let mut tenure: Option<Tenure<'_>> = None;
    loop {
        let idle_since = Instant::now();
        interval.tick().await;
        let term =
            cluster.raft.with_metrics(|metrics| metrics.state.is_leader().then_some(metrics.current_term));
        let term = term.filter(|_| !cluster.raft.is_stopping());
        if term != tenure.as_ref().map(|tenure| tenure.term) {
            tenure = term.map(|term| Tenure::new(&cluster, term));
        }
        let Some(tenure) = &mut tenure else { continue };
        // Silence proves nothing after a stall of this process, or during a drill.
        if idle_since.elapsed() > STOOD_STILL || cluster.peers.drills.now().is_some() {
            tenure.observing_since = Instant::now();
            tenure.unheard.clear();
        }
        if tenure.next_step <= Instant::now() {
            tenure.step().await;
        }
    }
}

/// The memory of this task during one term as leader.
struct Tenure<'a> {
    cluster: &'a Arc<Coordinator>,
    term: u64,
    observing_since: Instant,
    next_step: Instant,
    /// Members that never answered this leader, with the time at which it first saw them.
    unheard: BTreeMap<NodeId, Instant>,
    /// The latest journal notes about each node.
    notes: BTreeMap<NodeId, Vec<String>>,
}

impl<'a> Tenure<'a> {
    fn new(cluster: &'a Arc<Coordinator>, term: u64) -> Self {
        let (unheard, notes) = Default::default();
        Self { cluster, term, observing_since: Instant::now(), next_step: Instant::now(), unheard, notes }
    }

    async fn step(&mut self) {
        let heard = self.cluster.raft.with_metrics(|metrics| metrics.heartbeat.clone()).unwrap_or_default();
        self.unheard.retain(|node, _| heard.get(node).is_some_and(Option::is_none));
        let silences = heard.into_iter().map(|(node, answered)| match answered {
            Some(at) => (node, at.elapsed()),
            None => (node, self.unheard.entry(node).or_insert_with(Instant::now).elapsed()),
        });
        let (roster, view) = (self.cluster.roster(), self.cluster.catalog.view());
        let sight = Sight {
            mine: self.cluster.raft.id,
            roster: &roster,
            fleet: view.directory.fleet(),
            led_for: self.observing_since.elapsed(),
            silences: silences.collect(),
        };
        match (decide(&sight), forgotten(&sight)) {
            (Some(loss), _) => self.replace(loss).await,
            (None, Some((learner, silence))) => self.remove(learner, silence).await,
            (None, None) => return,
        }
        self.next_step = Instant::now() + PAUSE;
    }

    async fn remove(&mut self, learner: NodeId, silence: Duration) {
        match self.change(MembershipChange::Remove(vec![learner]), false).await {
            Ok(()) => tracing::info!(learner, ?silence, "removed a learner that does not come back"),
            Err(error @ ChangeError::Refused(_)) => {
                self.note(learner, format!("learner {learner} is gone, and cannot be removed: {error}"))
                    .await;
            }
            Err(error) => tracing::info!(learner, %error, "self-repair waits"),
        }
    }

    /// Takes one step: a change of the members, or the reason why there is none.
    async fn replace(&mut self, loss: Loss) {
        let Loss { lost, bound, candidates } = loss;
        self.note(lost, format!("node {lost} has not answered for {bound:?}: it is to be replaced")).await;
        let mut reasons = Vec::new();
        for new in candidates {
            match self.change(MembershipChange::Replace { old: lost, new }, true).await {
                Ok(()) => {}
                Err(error @ ChangeError::Refused(_)) => {
                    reasons.push(format!("node {new}: {error}"));
                    continue;
                }
                // Another change is under way, or another leader: that goes first.
                Err(error) => return tracing::info!(lost, new, %error, "self-repair waits"),
            }
            self.note(lost, format!("node {new} is to vote in the place of node {lost}")).await;
            // One that succeeds is in the journal as every change of the members is.
            if let Err(error) = self.change(MembershipChange::Replace { old: lost, new }, false).await {
                self.note(lost, format!("node {new} did not get the vote of node {lost}: {error}")).await;
            }
            return;
        }
        let why = match reasons.is_empty() {
            true => "no learner that is in service answers and has caught up".to_owned(),
            false => reasons.join("; "),
        };
        self.note(lost, format!("nobody can take the place of node {lost}: {why}")).await;
    }

    async fn change(&self, change: MembershipChange, validate_only: bool) -> Result<(), ChangeError> {
        let asked = Asked { validate_only, ..Asked::automatic(change, ACTOR) };
        execute::change(self.cluster, asked, CHANGE_TIMEOUT).await.map(drop)
    }

    /// Writes a note to the cluster's journal, unless it repeats a recent one.
    async fn note(&mut self, node: NodeId, text: String) {
        let notes = self.notes.entry(node).or_default();
        if notes.contains(&text) {
            return;
        }
        tracing::warn!(node, "self-repair: {text}");
        notes.push(text.clone());
        if notes.len() > TOLD_LINES {
            notes.remove(0);
        }
        execute::write_note(self.cluster, By::itself(ACTOR), text).await;
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use meridian_model::Mutation;

    use super::*;
    use crate::membership::roster::{Lag, Progress};
    use crate::membership::testing::{fleet, fleet_after, roster};

    const BOUND: Duration = Duration::from_secs(60);

    /// A cluster where all is well: three voters led by node 1, and a learner in each region. Each case takes something
    /// away.
    struct Case {
        roster: Roster,
        led_for: Duration,
        silences: BTreeMap<NodeId, Duration>,
        repair_after: Option<Duration>,
        drained: Vec<NodeId>,
    }

    impl Case {
        fn new() -> Self {
            Self {
                roster: roster("abc", "abc"),
                led_for: BOUND * 10,
                silences: (2..=6).map(|node| (node, Duration::ZERO)).collect(),
                repair_after: Some(BOUND),
                drained: Vec::new(),
            }
        }

        fn seen(mut self, node: NodeId, change: impl FnOnce(&mut Progress)) -> Self {
            self.roster.members.entry(node).and_modify(change);
            self
        }

        fn silent(mut self, node: NodeId, silence: Option<Duration>) -> Self {
            self.silences.remove(&node);
            self.silences.extend(silence.map(|silence| (node, silence)));
            self.seen(node, |seen| seen.answers = false)
        }

        fn decides(self, expected: Option<(NodeId, &[NodeId])>) {
            let drain = Mutation::Drain { nodes: self.drained, undrain: false };
            let fleet = fleet_after(&[], self.repair_after.map(crate::time::millis), drain);
            let (led_for, silences) = (self.led_for, self.silences);
            let sight = Sight { mine: 1, roster: &self.roster, fleet: &fleet, led_for, silences };
            let decided = decide(&sight).map(|loss| (loss.lost, loss.candidates));
            assert_eq!(decided, expected.map(|(lost, candidates)| (lost, candidates.to_vec())));
        }
    }

    #[test]
    fn a_voter_that_is_silent_for_long_enough_is_lost() {
        Case::new().decides(None);
        let lost = || Case::new().silent(3, Some(BOUND));
        lost().decides(Some((3, &[6, 4, 5])));
        Case::new().silent(3, Some(BOUND - Duration::from_millis(1))).decides(None);
        // It never answered this leader.
        Case::new().silent(3, None).decides(Some((3, &[6, 4, 5])));
        Case { led_for: BOUND - Duration::from_secs(1), ..Case::new().silent(3, None) }.decides(None);
        // Off, or not seen by this leader for long enough.
        Case { repair_after: None, ..lost() }.decides(None);
        Case { led_for: BOUND - Duration::from_secs(1), ..lost() }.decides(None);
        // In an operator's hands.
        Case { drained: vec![3], ..lost() }.decides(None);
        // A lost learner is not replaced.
        Case::new().silent(6, Some(BOUND)).decides(None);
    }

    #[test]
    fn a_learner_that_does_not_come_back_is_forgotten() {
        let check = |case: Case, expected: Option<NodeId>| {
            let Case { roster, led_for, silences, drained, .. } = case;
            let fleet = fleet(&[], &drained);
            let sight = Sight { mine: 1, roster: &roster, fleet: &fleet, led_for, silences };
            assert_eq!(forgotten(&sight).map(|(node, _)| node), expected);
        };
        let passing = |seen: &mut Progress| seen.member.forget_after_ms = Some(BOUND.as_millis() as u64);
        let lost = || Case::new().seen(6, passing).silent(6, Some(BOUND));
        check(lost(), Some(6));
        check(Case::new().silent(6, Some(BOUND)), None);
        check(Case::new().seen(6, passing).silent(6, Some(BOUND - Duration::from_millis(1))), None);
        // Nobody of its region answers: that one may be cut off, and then nobody there may find that it was removed.
        check(lost().silent(3, Some(BOUND)), None);
        // It joined just now, and was not heard yet.
        check(Case::new().seen(6, passing).silent(6, None), None);
        // Not seen by this leader for long enough, in an operator's hands, with a vote.
        check(Case { led_for: BOUND - Duration::from_secs(1), ..lost() }, None);
        check(Case { drained: vec![6], ..lost() }, None);
        check(lost().seen(6, |seen| seen.voter = true), None);
        let mut changing = lost();
        changing.roster.uncommitted = true;
        check(changing, None);
    }

    #[test]
    fn who_may_take_the_place() {
        let lost = || Case::new().silent(2, Some(BOUND));
        lost().decides(Some((2, &[5, 4, 6])));
        lost().seen(6, |seen| seen.member.wants_vote = true).decides(Some((2, &[5, 6, 4])));
        lost().seen(5, |seen| seen.answers = false).decides(Some((2, &[4, 6])));
        lost().seen(5, |seen| seen.behind = Lag { entries: 99_999, bytes: 0 }).decides(Some((2, &[4, 6])));
        Case { drained: vec![4, 5, 6], ..lost() }.decides(Some((2, &[])));
    }

    #[test]
    fn nothing_is_done_where_it_could_do_harm() {
        let lost = || Case::new().silent(3, Some(BOUND));
        // No majority: this node may lead no more.
        lost().silent(2, Some(BOUND)).decides(None);
        // Two voters are too few.
        lost().seen(2, |seen| seen.voter = false).decides(None);
        let mut changing = lost();
        changing.roster.joint = true;
        changing.decides(None);
        let mut changing = lost();
        changing.roster.uncommitted = true;
        changing.decides(None);
    }

    #[test]
    fn one_at_a_time_and_the_longest_lost_first() {
        let five = |case: Case| case.seen(4, |seen| seen.voter = true).seen(5, |seen| seen.voter = true);
        let lost =
            |longer, shorter| five(Case::new().silent(longer, Some(BOUND * 2)).silent(shorter, Some(BOUND)));
        lost(2, 3).decides(Some((2, &[6])));
        lost(3, 2).decides(Some((3, &[6])));
        five(Case::new().silent(2, Some(BOUND)).silent(3, Some(BOUND))).decides(Some((2, &[6])));
    }
}
