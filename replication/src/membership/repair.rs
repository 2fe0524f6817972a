//! Self-repair: replaces lost voters if the placement sets `repair_after_ms`.
//!
//! The leader acts only if it has a majority and has observed the whole silence itself. A caught-up learner
//! takes the vote in the same change that removes the lost voter, under the rules for an operator without
//! `force`. Drained nodes are left to the operator, and so are all nodes during a drill.
//!
//! Silent learners that joined with `forget_after_ms` are removed too. That requires another responding node
//! in their region, so that a partitioned region keeps its members. Their silence counts from the return of the region.
//!
//! Each step goes to the cluster's journal and to this node's log, once.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use meridian_model::fleet::{Fleet, NodeId};
use openraft::Instant as _;

use super::Coordinator;
use super::change::{ChangeError, MembershipChange};
use super::execute::{self, Actor, ChangeRequest};
use super::view::MembershipView;
use crate::raft::quorum_age;
use crate::time::ticker;

/// The actor in the journal and the audit log.
const ACTOR: &str = "self-repair";

/// With fewer voters, a loss stops all writes and needs an operator.
const MIN_VOTERS: usize = 3;

const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// A longer gap between checks means that this process stalled.
const MAX_CHECK_GAP: Duration = Duration::from_secs(5);

/// Follows every step, because a wrong verdict about one node may repeat for the others.
const COOLDOWN: Duration = Duration::from_secs(15);

const CHANGE_TIMEOUT: Duration = Duration::from_secs(10);

/// Several notes are remembered, so that alternating reasons are not repeated.
const MAX_NOTES_PER_NODE: usize = 8;

#[derive(Clone, Debug, PartialEq, Eq)]
struct Loss {
    lost: NodeId,
    /// The configured silence that it exceeded.
    bound: Duration,
    /// Learners that could vote in its place, best first.
    candidates: Vec<NodeId>,
}

struct Observation<'a> {
    own_id: NodeId,
    membership: &'a MembershipView,
    fleet: &'a Fleet,
    led_for: Duration,
    /// The time since each node's last response, or since this leader first saw it.
    silences: BTreeMap<NodeId, Duration>,
    /// For how long each region has had a node that answers. A silent region is absent.
    regions: BTreeMap<String, Duration>,
}

/// Picks a learner to remove, and returns it with its silence.
fn expired_learner(observation: &Observation<'_>) -> Option<(NodeId, Duration)> {
    let Observation { membership, fleet, led_for, silences, regions, .. } = observation;
    if membership.is_changing() {
        return None;
    }
    let gone = membership.members.iter().filter_map(|(node, progress)| {
        let bound = Duration::from_millis(progress.member.forget_after_ms?);
        let silence = *silences.get(node)?;
        let observed = silence.min(*led_for).min(*regions.get(&progress.member.region)?);
        let silent = !progress.answers && observed >= bound;
        let gone = !progress.voter && silent && fleet.drained_since_ms(*node).is_none();
        gone.then_some((*node, silence))
    });
    gone.max_by_key(|(_, silence)| *silence)
}

/// Picks the voter that has been silent the longest, if one is due for replacement.
fn decide(observation: &Observation<'_>) -> Option<Loss> {
    let Observation { own_id, membership, fleet, led_for, silences, .. } = observation;
    let bound = Duration::from_millis(fleet.placement().repair_after_ms?);
    let voters = membership.members.iter().filter(|(_, progress)| progress.voter);
    let (count, answering) =
        (voters.clone().count(), voters.clone().filter(|(_, progress)| progress.answers).count());
    if *led_for < bound || count < MIN_VOTERS || answering * 2 <= count || membership.is_changing() {
        return None;
    }
    let silent = voters.filter_map(|(node, progress)| {
        let silence = silences.get(node).copied().unwrap_or(*led_for);
        let lost = node != own_id
            && !progress.answers
            && silence >= bound
            && fleet.drained_since_ms(*node).is_none();
        lost.then_some((silence, *node, progress))
    });
    // The lower id wins a tie.
    let (_, lost, progress) = silent.max_by_key(|(silence, node, _)| (*silence, std::cmp::Reverse(*node)))?;
    let region = &progress.member.region;
    let learners = membership.available(fleet).filter(|(_, progress)| !progress.voter);
    let mut candidates: Vec<_> = learners
        .map(|(node, progress)| (progress.member.region != *region, !progress.member.wants_vote, *node))
        .collect();
    candidates.sort_unstable();
    Some(Loss { lost, bound, candidates: candidates.into_iter().map(|(_, _, node)| node).collect() })
}

pub(crate) async fn run(cluster: Arc<Coordinator>) {
    let mut interval = ticker(CHECK_INTERVAL);
    let mut tenure: Option<Tenure<'_>> = None;
    loop {
        let idle_since = Instant::now();
        interval.tick().await;
        let term =
            cluster.raft.with_metrics(|metrics| metrics.state.is_leader().then_some(metrics.current_term));
        let term = if cluster.raft.is_stopping() { None } else { term };
        if term != tenure.as_ref().map(|tenure| tenure.term) {
            tenure = term.map(|term| Tenure::new(&cluster, term));
        }
        let Some(tenure) = &mut tenure else { continue };
        // Silence proves nothing after a stall of this process, without a majority, or during a drill.
        let lacks_majority = cluster.raft.with_metrics(quorum_age).is_some_and(|age| age > MAX_CHECK_GAP);
        if idle_since.elapsed() > MAX_CHECK_GAP || lacks_majority || cluster.peers.drills.now().is_some() {
            tenure.observing_since = Instant::now();
            tenure.unheard.clear();
        }
        tenure.regions.observe(&cluster.membership_view(), Instant::now());
        if tenure.next_step <= Instant::now() {
            tenure.step().await;
        }
    }
}

/// Since when each region has had a node that answers.
#[derive(Default)]
struct AnsweringRegions(BTreeMap<String, Instant>);

impl AnsweringRegions {
    fn observe(&mut self, membership: &MembershipView, now: Instant) {
        let answering = membership.members.values().filter(|progress| progress.answers);
        let regions = answering.map(|progress| &progress.member.region);
        self.0 = regions.map(|region| (region.clone(), *self.0.get(region).unwrap_or(&now))).collect();
    }

    fn ages(&self, now: Instant) -> BTreeMap<String, Duration> {
        self.0.iter().map(|(region, since)| (region.clone(), now - *since)).collect()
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
    regions: AnsweringRegions,
    /// The latest journal notes about each node.
    notes: BTreeMap<NodeId, Vec<String>>,
}

impl<'a> Tenure<'a> {
    fn new(cluster: &'a Arc<Coordinator>, term: u64) -> Self {
        let (unheard, regions, notes) = Default::default();
        Self {
            cluster,
            term,
            observing_since: Instant::now(),
            next_step: Instant::now(),
            unheard,
            regions,
            notes,
        }
    }

    async fn step(&mut self) {
        let heard = self.cluster.raft.with_metrics(|metrics| metrics.heartbeat.clone()).unwrap_or_default();
        self.unheard.retain(|node, _| heard.get(node).is_some_and(Option::is_none));
        let silences = heard.into_iter().map(|(node, answered)| match answered {
            Some(at) => (node, at.elapsed()),
            None => (node, self.unheard.entry(node).or_insert_with(Instant::now).elapsed()),
        });
        let (membership, view) = (self.cluster.membership_view(), self.cluster.catalog.view());
        let observation = Observation {
            own_id: self.cluster.raft.id,
            membership: &membership,
            fleet: view.directory.fleet(),
            led_for: self.observing_since.elapsed(),
            silences: silences.collect(),
            regions: self.regions.ages(Instant::now()),
        };
        match (decide(&observation), expired_learner(&observation)) {
            (Some(loss), _) => self.replace(loss).await,
            (None, Some((learner, silence))) => self.remove(learner, silence).await,
            (None, None) => return,
        }
        self.next_step = Instant::now() + COOLDOWN;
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

    /// Replaces a voter by the first allowed candidate, or notes why there is none.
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
                // Another change or another leader takes precedence.
                Err(error) => return tracing::info!(lost, new, %error, "self-repair waits"),
            }
            self.note(lost, format!("node {new} is to vote in the place of node {lost}")).await;
            // A successful change writes its own journal note.
            if let Err(error) = self.change(MembershipChange::Replace { old: lost, new }, false).await {
                self.note(lost, format!("node {new} did not get the vote of node {lost}: {error}")).await;
            }
            return;
        }
        let why = if reasons.is_empty() {
            "no learner that is in service answers and has caught up".to_owned()
        } else {
            reasons.join("; ")
        };
        self.note(lost, format!("no learner can take the place of node {lost}: {why}")).await;
    }

    async fn change(&self, change: MembershipChange, validate_only: bool) -> Result<(), ChangeError> {
        let request = ChangeRequest { validate_only, ..ChangeRequest::automatic(change, ACTOR) };
        execute::change(self.cluster, request, CHANGE_TIMEOUT).await.map(drop)
    }

    /// Writes a note to the cluster's journal, unless it repeats a recent one.
    async fn note(&mut self, node: NodeId, text: String) {
        let notes = self.notes.entry(node).or_default();
        if notes.contains(&text) {
            return;
        }
        tracing::warn!(node, "self-repair: {text}");
        notes.push(text.clone());
        if notes.len() > MAX_NOTES_PER_NODE {
            notes.remove(0);
        }
        execute::write_note(self.cluster, Actor::internal(ACTOR), text).await;
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use meridian_model::Mutation;

    use super::*;
    use crate::membership::testing::{fleet, fleet_after, membership};
    use crate::membership::view::{Lag, Progress};

    const BOUND: Duration = Duration::from_secs(60);

    /// A healthy cluster: three voters led by node 1, and a learner in each region.
    struct Case {
        membership: MembershipView,
        led_for: Duration,
        silences: BTreeMap<NodeId, Duration>,
        repair_after: Option<Duration>,
        drained: Vec<NodeId>,
        /// How long ago the regions returned from an outage.
        returned: Option<Duration>,
    }

    impl Case {
        fn new() -> Self {
            Self {
                membership: membership("abc", "abc"),
                led_for: BOUND * 10,
                silences: (2..=6).map(|node| (node, Duration::ZERO)).collect(),
                repair_after: Some(BOUND),
                drained: Vec::new(),
                returned: None,
            }
        }

        fn progress(mut self, node: NodeId, change: impl FnOnce(&mut Progress)) -> Self {
            self.membership.members.entry(node).and_modify(change);
            self
        }

        fn silent(mut self, node: NodeId, silence: Option<Duration>) -> Self {
            self.silences.remove(&node);
            self.silences.extend(silence.map(|silence| (node, silence)));
            self.progress(node, |progress| progress.answers = false)
        }

        fn decides(self, expected: Option<(NodeId, &[NodeId])>) {
            let drain = Mutation::Drain { nodes: self.drained, undrain: false };
            let fleet = fleet_after(&[], self.repair_after.map(crate::time::millis), drain);
            let (led_for, silences) = (self.led_for, self.silences);
            let regions = BTreeMap::new();
            let observation = Observation {
                own_id: 1,
                membership: &self.membership,
                fleet: &fleet,
                led_for,
                silences,
                regions,
            };
            let decided = decide(&observation).map(|loss| (loss.lost, loss.candidates));
            assert_eq!(decided, expected.map(|(lost, candidates)| (lost, candidates.to_vec())));
        }
    }

    #[test]
    fn repair_picks_voter_after_configured_silence() {
        Case::new().decides(None);
        let lost = || Case::new().silent(3, Some(BOUND));
        lost().decides(Some((3, &[6, 4, 5])));
        Case::new().silent(3, Some(BOUND - Duration::from_millis(1))).decides(None);
        // It never answered this leader.
        Case::new().silent(3, None).decides(Some((3, &[6, 4, 5])));
        Case { led_for: BOUND - Duration::from_secs(1), ..Case::new().silent(3, None) }.decides(None);
        // Repair is off, or this leader has not observed for long enough.
        Case { repair_after: None, ..lost() }.decides(None);
        Case { led_for: BOUND - Duration::from_secs(1), ..lost() }.decides(None);
        // A drained voter is left to the operator.
        Case { drained: vec![3], ..lost() }.decides(None);
        // A lost learner is not replaced.
        Case::new().silent(6, Some(BOUND)).decides(None);
    }

    #[test]
    fn ephemeral_learner_is_removed_after_silence() {
        let check = |case: Case, expected: Option<NodeId>| {
            let Case { membership, led_for, silences, drained, returned, .. } = case;
            let fleet = fleet(&[], &drained);
            let began = Instant::now();
            let now = began + led_for;
            let mut regions = AnsweringRegions::default();
            regions.observe(&membership, began);
            if let Some(ago) = returned {
                regions.observe(&MembershipView::default(), began);
                regions.observe(&membership, now - ago);
            }
            regions.observe(&membership, now);
            let regions = regions.ages(now);
            let observation =
                Observation { own_id: 1, membership: &membership, fleet: &fleet, led_for, silences, regions };
            assert_eq!(expired_learner(&observation).map(|(node, _)| node), expected);
        };
        let passing =
            |progress: &mut Progress| progress.member.forget_after_ms = Some(BOUND.as_millis() as u64);
        let lost = || Case::new().progress(6, passing).silent(6, Some(BOUND));
        check(lost(), Some(6));
        check(Case::new().silent(6, Some(BOUND)), None);
        check(Case::new().progress(6, passing).silent(6, Some(BOUND - Duration::from_millis(1))), None);
        // Its whole region is silent, and may only be partitioned.
        check(lost().silent(3, Some(BOUND)), None);
        // Its region has returned, and its other nodes get the whole time to follow.
        check(Case { returned: Some(BOUND - Duration::from_secs(1)), ..lost() }, None);
        check(Case { returned: Some(BOUND), ..lost() }, Some(6));
        // It joined just now, and was not heard yet.
        check(Case::new().progress(6, passing).silent(6, None), None);
        // Observed too briefly, drained, or a voter.
        check(Case { led_for: BOUND - Duration::from_secs(1), ..lost() }, None);
        check(Case { drained: vec![6], ..lost() }, None);
        check(lost().progress(6, |progress| progress.voter = true), None);
        let mut changing = lost();
        changing.membership.uncommitted = true;
        check(changing, None);
    }

    #[test]
    fn repair_prefers_available_learner_of_same_region() {
        let lost = || Case::new().silent(2, Some(BOUND));
        lost().decides(Some((2, &[5, 4, 6])));
        lost().progress(6, |progress| progress.member.wants_vote = true).decides(Some((2, &[5, 6, 4])));
        lost().progress(5, |progress| progress.answers = false).decides(Some((2, &[4, 6])));
        lost()
            .progress(5, |progress| progress.behind = Lag { entries: 99_999, bytes: 0 })
            .decides(Some((2, &[4, 6])));
        Case { drained: vec![4, 5, 6], ..lost() }.decides(Some((2, &[])));
    }

    #[test]
    fn repair_waits_without_stable_majority() {
        let lost = || Case::new().silent(3, Some(BOUND));
        // Without a majority this node may be deposed.
        lost().silent(2, Some(BOUND)).decides(None);
        // Two voters are too few.
        lost().progress(2, |progress| progress.voter = false).decides(None);
        let mut changing = lost();
        changing.membership.joint = true;
        changing.decides(None);
        let mut changing = lost();
        changing.membership.uncommitted = true;
        changing.decides(None);
    }

    #[test]
    fn repair_picks_longest_silence_first() {
        let five = |case: Case| {
            case.progress(4, |progress| progress.voter = true).progress(5, |progress| progress.voter = true)
        };
        let lost =
            |longer, shorter| five(Case::new().silent(longer, Some(BOUND * 2)).silent(shorter, Some(BOUND)));
        lost(2, 3).decides(Some((2, &[6])));
        lost(3, 2).decides(Some((3, &[6])));
        five(Case::new().silent(2, Some(BOUND)).silent(3, Some(BOUND))).decides(Some((2, &[6])));
    }
}
