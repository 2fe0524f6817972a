//! The verdict on whether a version has arrived. Waits, kill switches, rollbacks, aborts and the console all show this one.

use std::collections::{BTreeMap, BTreeSet};

use meridian_api::views::is_running;
use meridian_model::rollout::{Rollout, RolloutState};
use meridian_model::state::Directory;
use meridian_model::{EnvironmentRef, KeyId, Name, Version};
use meridian_proto::admin::RolloutProgress;
use meridian_proto::admin::rollout::State;
use meridian_proto::admin_v2::arrival::Verdict;
use meridian_proto::admin_v2::{self, Arrival, ProgressAdditions};
use meridian_proto::relay::absence::Cause;
use meridian_serve::now_ms;

use super::rule::are_too_many;
use super::survey::{MAX_LAGGARDS, Survey};

const MILLION: u64 = 1_000_000;

/// A healthy stream has a version within this time, and its edge or agent has reported that.
const PUSH_MS: u64 = 3_000;

#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Goal {
    pub(crate) kind: admin_v2::Goal,
    pub(crate) clients_per_million: u32,
}

/// A verdict with its evidence.
pub(crate) struct Judged {
    pub(crate) arrival: Arrival,
    pub(crate) progress: RolloutProgress,
    pub(crate) additions: ProgressAdditions,
    /// Clients lack the version because they reject the running rollout.
    pub(crate) is_rollout_rejected: bool,
}

/// What the clients of one key in one region have said about a version.
#[derive(Clone, Copy, Default)]
struct Reports {
    clients: u64,
    rejecting: u64,
    unanswered: u64,
}

/// What the reports of all clients amount to, by the threshold of the guard `rejected`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Acceptance {
    Accepted,
    /// The clients that have not answered can still reject the version.
    Undecided,
    Rejected,
}

impl Reports {
    fn acceptance(&self) -> Acceptance {
        if are_too_many(self.rejecting, self.clients) {
            Acceptance::Rejected
        } else if are_too_many(self.rejecting + self.unanswered, self.clients) {
            Acceptance::Undecided
        } else {
            Acceptance::Accepted
        }
    }
}

/// The rollout that a version waits for. The lower version of a switch in the middle has none, because all regions
/// get the switch at once.
pub(crate) fn own_rollout<'a>(
    directory: &'a Directory,
    at: &EnvironmentRef,
    version: Version,
) -> Option<&'a Rollout> {
    if directory.release(at, version).is_some_and(|release| release.follows.is_some()) {
        return None;
    }
    directory.rollout_of(at, version).map(|rollout| &**rollout)
}

/// The version that carries this one's document after the switches in the middle of its rollout.
pub(crate) fn successor(directory: &Directory, at: &EnvironmentRef, version: Version) -> Version {
    own_rollout(directory, at, version).map_or(version, |rollout| rollout.newest)
}

impl Survey {
    /// The survey must have asked about the [`successor`] of this version in `directory`.
    pub(crate) fn arrival(
        &self,
        directory: &Directory,
        at: &EnvironmentRef,
        version: Version,
        goal: Goal,
    ) -> Judged {
        let rollout = own_rollout(directory, at, version);
        let asked = successor(directory, at, version);
        let mut progress = self.progress(at, asked, rollout);
        let (state, reason) = state(directory, at, version);
        progress.state = state.into();
        progress.reason = reason;
        // A revert or switch during the survey gives every region a higher version, but not this document.
        progress.in_all_regions &= rollout.is_none_or(Rollout::is_last_stage);

        let mut additions = self.additions(at, asked);
        let reports = self.reports(at, asked, additions.reported_clients > 0);
        // With stages, the guards decide about the clients of SDK keys. Those of tokens are judged here when it is over.
        let is_judged = |key: u64| {
            let is_sdk_key = directory.known_key(KeyId(key.to_be_bytes())).is_some();
            rollout.is_none_or(|rollout| rollout.state == RolloutState::Done && !is_sdk_key)
        };
        let acceptance =
            reports.iter().filter(|((_, key), _)| is_judged(*key)).map(|(_, it)| it.acceptance()).max();
        let acceptance = acceptance.unwrap_or(Acceptance::Accepted);
        additions.is_rejected = acceptance == Acceptance::Rejected;

        let mut arrival = Arrival::default();
        arrival.set_verdict(verdict(goal, &progress, &additions, acceptance));
        arrival.unanswered_clients = reports.values().map(|it| it.unanswered).sum();
        let is_new = directory.release(at, asked).is_some_and(|it| now_ms().abs_diff(it.time_ms) < PUSH_MS);
        let has_uncounted_edge = self
            .answers(at, asked, rollout)
            .iter()
            .any(|(node, counts)| node.silent_ms.is_none() && counts.is_none());
        arrival.is_counting = (is_new && additions.awaited_clients > 0) || has_uncounted_edge;

        let (mut nodes, clients): (Vec<_>, Vec<_>) =
            std::mem::take(&mut progress.laggards).into_iter().partition(|laggard| laggard.key.is_empty());
        arrival.unconfirmed_nodes = nodes.len() as u32;
        let regions: BTreeSet<_> = nodes.iter().map(|node| node.region.clone()).collect();
        arrival.unconfirmed_regions = regions.into_iter().collect();
        nodes.truncate(MAX_LAGGARDS / 2);
        progress.laggards = nodes.into_iter().chain(clients).take(MAX_LAGGARDS).collect();

        let is_rollout_rejected = directory.running_rollout(at).is_some() && self.is_rejected(at, asked);
        Judged { arrival, progress, additions, is_rollout_rejected }
    }

    /// Like the guard, it leaves out the rejections of clients that rejected the previous version too, but only if another client
    /// has accepted this one. No revert has taken the previous version away here, so a second broken version would otherwise pass.
    fn reports(
        &self,
        at: &EnvironmentRef,
        version: Version,
        has_any_accepted: bool,
    ) -> BTreeMap<(&Name, u64), Reports> {
        let mut sums = BTreeMap::<(&Name, u64), Reports>::new();
        for (node, counts) in self.answers(at, version, None) {
            let Some(counts) = counts else { continue };
            for key in &counts.reports {
                let sum = sums.entry((&node.region, key.key)).or_default();
                sum.clients += u64::from(key.clients);
                sum.rejecting += u64::from(if has_any_accepted { key.turned } else { key.rejecting });
                sum.unanswered += u64::from(key.unanswered());
            }
        }
        // A lost stream has a version only if its client has reported one.
        let lost = self.missing(at, version).iter().filter(|client| {
            client.absence.has > 0 && matches!(client.absence.cause(), Cause::Silent | Cause::SentAway)
        });
        for client in lost {
            let sum = sums.entry((&self.nodes[client.answer].region, client.key)).or_default();
            // It may have been replaced, so it must not dilute the rejections of the connected clients.
            if sum.acceptance() != Acceptance::Rejected {
                sum.clients += 1;
            }
            sum.unanswered += 1;
        }
        sums
    }
}

/// The state of a version, and why it has ended.
fn state(directory: &Directory, at: &EnvironmentRef, version: Version) -> (State, String) {
    if let Some(rollout) = own_rollout(directory, at, version) {
        return (state_to_proto(rollout.state), rollout.reason.clone());
    }
    let previous = directory.rollouts_at(at).and_then(|row| row.previous.as_ref());
    if previous.is_some_and(|previous| version < previous.version) {
        return (State::Unspecified, String::new());
    }
    let mut later = directory.releases(at, version + 1..Version::MAX);
    match later.find_map(|release| release.rollback_of.filter(|restored| *restored < version)) {
        Some(restored) => (State::Superseded, format!("rollback to version {restored}")),
        None => (State::Done, String::new()),
    }
}

pub(crate) fn state_to_proto(state: RolloutState) -> State {
    match state {
        RolloutState::Baking => State::Baking,
        RolloutState::Paused => State::Paused,
        RolloutState::Done => State::Done,
        RolloutState::Reverted => State::Reverted,
        RolloutState::Aborted => State::Aborted,
        RolloutState::Superseded => State::Superseded,
    }
}

fn verdict(
    goal: Goal,
    progress: &RolloutProgress,
    additions: &ProgressAdditions,
    acceptance: Acceptance,
) -> Verdict {
    use admin_v2::Goal::{Clients, Done, Everywhere, FirstStage, Regions};
    let state = progress.state();
    if !is_running(state) && state != State::Done {
        return Verdict::Ended;
    }
    let has_share = |per_million: u64| {
        let has_uncounted = additions.has_overflowed || additions.has_silent_node;
        progress.in_all_regions
            && progress.updated_clients.saturating_mul(MILLION)
                >= progress.clients.saturating_mul(per_million)
            && !(has_uncounted && per_million >= MILLION)
    };
    let is_reached = match goal.kind {
        Done | Everywhere if acceptance == Acceptance::Rejected => return Verdict::Rejected,
        Done => progress.in_all_regions && state == State::Done && acceptance == Acceptance::Accepted,
        FirstStage => progress.in_first_stage,
        Regions => progress.in_all_regions,
        Clients => has_share(goal.clients_per_million.into()),
        Everywhere => has_share(MILLION) && progress.laggards.is_empty(),
        _ => false,
    };
    if is_reached { Verdict::Reached } else { Verdict::Pending }
}

#[cfg(test)]
mod tests {
    use admin_v2::Goal::{Clients, Done, Everywhere, FirstStage, Regions};

    use super::*;

    fn progress(state: State, in_all_regions: bool, updated_clients: u64) -> RolloutProgress {
        RolloutProgress {
            state: state.into(),
            in_first_stage: true,
            in_all_regions,
            clients: 1_000,
            updated_clients,
            ..RolloutProgress::default()
        }
    }

    #[test]
    fn verdict_follows_goal_and_progress() {
        for (kind, clients_per_million, state, in_all_regions, updated_clients, expected) in [
            (FirstStage, 0, State::Paused, false, 0, Verdict::Reached),
            (Regions, 0, State::Baking, false, 0, Verdict::Pending),
            (Regions, 0, State::Baking, true, 0, Verdict::Reached),
            (Clients, 999_000, State::Baking, true, 999, Verdict::Reached),
            (Clients, 999_000, State::Done, true, 998, Verdict::Pending),
            (Clients, 500_000, State::Baking, false, 999, Verdict::Pending),
            (Done, 0, State::Baking, true, 1_000, Verdict::Pending),
            (Done, 0, State::Done, false, 1_000, Verdict::Pending),
            (Done, 0, State::Done, true, 0, Verdict::Reached),
            (Everywhere, 0, State::Done, true, 999, Verdict::Pending),
            (Everywhere, 0, State::Done, true, 1_000, Verdict::Reached),
            (FirstStage, 0, State::Reverted, true, 1_000, Verdict::Ended),
            (Regions, 0, State::Aborted, true, 1_000, Verdict::Ended),
            (Done, 0, State::Superseded, true, 1_000, Verdict::Ended),
            (FirstStage, 0, State::Unspecified, true, 1_000, Verdict::Ended),
        ] {
            let progress = progress(state, in_all_regions, updated_clients);
            let goal = Goal { kind, clients_per_million };
            let judged = verdict(goal, &progress, &ProgressAdditions::default(), Acceptance::Accepted);
            assert_eq!(judged, expected, "{goal:?}, {state:?}");
        }
    }

    #[test]
    fn overflowed_registry_or_silent_node_holds_only_the_goals_for_all_clients() {
        for has_overflowed in [true, false] {
            let mut additions = ProgressAdditions::default();
            additions.has_overflowed = has_overflowed;
            additions.has_silent_node = !has_overflowed;
            let goals = [(Done, 0), (Clients, 990_000), (Clients, 1_000_000), (Everywhere, 0)];
            let reached = goals.map(|(kind, clients_per_million)| {
                let (goal, progress) =
                    (Goal { kind, clients_per_million }, progress(State::Done, true, 1_000));
                verdict(goal, &progress, &additions, Acceptance::Accepted) == Verdict::Reached
            });
            assert_eq!(reached, [true, true, false, false]);
        }
    }

    #[test]
    fn clients_are_awaited_while_they_can_change_the_verdict() {
        for (clients, rejecting, unanswered, expected) in [
            (1, 0, 1, Acceptance::Undecided),
            (1, 1, 0, Acceptance::Rejected),
            (2, 0, 1, Acceptance::Accepted),
            (2, 0, 2, Acceptance::Undecided),
            (50, 1, 0, Acceptance::Accepted),
            (50, 1, 1, Acceptance::Undecided),
            (50, 2, 48, Acceptance::Rejected),
            (1_000, 0, 9, Acceptance::Accepted),
            (1_000, 0, 10, Acceptance::Undecided),
        ] {
            let acceptance = Reports { clients, rejecting, unanswered }.acceptance();
            assert_eq!(acceptance, expected, "{rejecting} and {unanswered} of {clients}");
        }
    }
}
