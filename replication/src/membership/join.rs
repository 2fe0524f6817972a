//! A node's own part in being a member: getting in, saying where it is reached, leaving, and finding out that it was
//! removed.
//!
//! A node that no membership names asks its seeds who leads, and the leader to let it in, again and again, until it is
//! told that asking is of no use. A member that is reached elsewhere than the membership says asks in the same way to have
//! that corrected. A member that can prove no freshness for a while asks whether it was removed: the others do not speak
//! to it any more, but they tell it that much. Its vote was never in their way, because they refuse to be asked for one.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use meridian_proto::raft as proto;
use parking_lot::Mutex;
use tokio::time::{Instant, sleep, timeout, timeout_at};

use super::Coordinator;
use super::enrollment::{self, Refusal};
use crate::error::Fatal;
use crate::network::identify::{Unmet, meet};
use crate::network::peer::member_of;
use crate::reads::freshness::Prover;
use crate::types::Member;
use crate::wire::Wire as _;

/// How often a member looks whether all is well.
const LOOK_INTERVAL: Duration = Duration::from_secs(1);

/// Between two attempts to get in: from the first to the second, doubling to the second one. People wait for it, and a
/// fleet may start at once.
const FIRST_PAUSE: Duration = Duration::from_millis(200);
/// See [`FIRST_PAUSE`].
const LONGEST_PAUSE: Duration = Duration::from_secs(3);

/// A refusal that a member survives is repeated so often, so that it is seen in the log.
const REFUSED_PAUSE: Duration = Duration::from_secs(60);

/// Without proof of freshness for so long, a member asks whether it still is one. Longer than any election.
const SILENCE: Duration = Duration::from_secs(3);

/// Nodes asked at once. Any of them that has heard of it can tell.
const ASKED: usize = 8;

/// For the leader's answer: it calls back, and waits for a majority.
const JOIN_TIMEOUT: Duration = Duration::from_secs(10);

/// For leaving. A leader that is lost is replaced in less, and whoever ends the process need not wait for long.
const LEAVE_TIMEOUT: Duration = Duration::from_secs(5);

/// This node as its configuration describes it, whether or not it is a member yet.
pub(crate) struct LocalNode {
    pub(crate) id: u64,
    /// The membership entry that this node asks for.
    pub(crate) member: Member,
    pub(crate) cluster: Arc<Coordinator>,
    /// The reasons why it has no membership yet, for the readiness check.
    pub(crate) waiting_for: Mutex<Vec<String>>,
}

/// How this node stands towards the membership.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Standing {
    /// A member, reached where the membership says.
    Member,
    /// No membership names it.
    Outside,
    /// Reached elsewhere, or described otherwise.
    Moved,
    /// A member as far as it knows, but nobody proves it fresh.
    Silent,
    /// It has applied its own removal, at this time.
    Removed(u64),
}

/// What an attempt came to.
#[derive(Debug)]
enum Outcome {
    /// Let in, or still in.
    In,
    /// Not now.
    Later(String),
    /// Not ever.
    Never(Fatal),
}

/// Runs as long as the member does, or until it turns out that this node has no place in the cluster: that rings the
/// alarm.
pub(crate) async fn run(node: &LocalNode, prover: &Prover) -> Fatal {
    let since = Instant::now();
    let mut pause = FIRST_PAUSE;
    let mut told = String::new();
    loop {
        let standing = standing(node, prover.staleness().unwrap_or(since.elapsed()));
        let outcome = match standing {
            Standing::Member => Outcome::In,
            Standing::Removed(at_ms) => Outcome::Never(removed(node, at_ms)),
            Standing::Outside => get_in(node).await,
            Standing::Moved if node.cluster.raft.is_leader() => correct_own(node).await,
            Standing::Moved => get_in(node).await,
            Standing::Silent => why_silent(node).await,
        };
        let why = match outcome {
            Outcome::In => match standing {
                Standing::Outside => "it is let in, and waits for its log".to_owned(),
                _ => String::new(),
            },
            Outcome::Later(why) => why,
            // What the leader does not let into the membership is no reason to end a member.
            Outcome::Never(Fatal::NotLetIn(why)) if standing == Standing::Moved => {
                tracing::warn!("the membership does not say where this node is: {why}");
                sleep(jittered(REFUSED_PAUSE)).await;
                continue;
            }
            Outcome::Never(fatal) => return fatal,
        };
        if !why.is_empty() && why != told {
            tracing::info!("waiting to be let in: {why}");
        }
        if standing == Standing::Outside {
            *node.waiting_for.lock() = vec![format!("the cluster to let this node in: {why}")];
        }
        told = why;
        pause = if standing == Standing::Member { FIRST_PAUSE } else { (pause * 2).min(LONGEST_PAUSE) };
        sleep(if standing == Standing::Member { LOOK_INTERVAL } else { jittered(pause) }).await;
    }
}

/// Between half of it and all of it.
fn jittered(pause: Duration) -> Duration {
    pause.mul_f64(0.5 + fastrand::f64() / 2.0)
}

fn standing(node: &LocalNode, staleness: Duration) -> Standing {
    if let Some(at_ms) = node.cluster.retired_at_ms(node.id) {
        return Standing::Removed(at_ms);
    }
    let Some(known) = node.cluster.raft.member(node.id) else { return Standing::Outside };
    if staleness > SILENCE {
        return Standing::Silent;
    }
    // Both are asked once, when it joins.
    let (wants_vote, forget_after_ms) = (known.wants_vote, known.forget_after_ms);
    let own = Member { wants_vote, forget_after_ms, ..node.member.clone() };
    if known == own { Standing::Member } else { Standing::Moved }
}

fn removed(node: &LocalNode, at_ms: u64) -> Fatal {
    Fatal::Removed { node_id: node.id, at_ms }
}

async fn correct_own(node: &LocalNode) -> Outcome {
    match enrollment::correct_own(&node.cluster, node.member.clone()).await {
        Ok(()) => Outcome::In,
        Err(Refusal::Later(why)) => Outcome::Later(why),
        Err(Refusal::Final(why)) => Outcome::Never(Fatal::NotLetIn(why)),
    }
}

/// Asks the leader to let this node in, or to write down where it is.
async fn get_in(node: &LocalNode) -> Outcome {
    let answers = ask_around(node).await;
    if let Some(fatal) = told_removed(node, &answers).or_else(|| misplaced(&answers)) {
        return Outcome::Never(fatal);
    }
    let leaders: BTreeSet<&str> = answers
        .iter()
        .flatten()
        .map(|answer| answer.leader_peer_address.as_str())
        .filter(|address| !address.is_empty())
        .collect();
    let mut why = nobody_leads(node, &answers);
    for address in leaders {
        match ask_leader(node, address).await {
            Outcome::Later(later) => why = later,
            decided => return decided,
        }
    }
    Outcome::Later(why)
}

async fn ask_leader(node: &LocalNode, address: &str) -> Outcome {
    let leader = match meet(&node.cluster.peers, address).await {
        Ok(leader) => leader,
        Err(unmet) => return Outcome::Later(format!("the leader does not answer: {unmet}")),
    };
    let mut client = node.cluster.peers.stranger(leader.node_id, address);
    let member = (node.id, node.member.clone()).into_message();
    let token = node.cluster.join.token.clone().unwrap_or_default();
    let asked = client.join(proto::JoinRequest { member: Some(member), token });
    let answer = match timeout(JOIN_TIMEOUT, asked).await {
        Ok(Ok(answer)) => answer.into_inner(),
        Ok(Err(status)) => return Outcome::Later(format!("{address}: {}", status.message())),
        Err(_) => return Outcome::Later(format!("{address}: no answer within {JOIN_TIMEOUT:?}")),
    };
    match answer.refused {
        refused if refused.is_empty() => Outcome::In,
        refused if answer.try_again => Outcome::Later(refused),
        refused => Outcome::Never(Fatal::NotLetIn(refused)),
    }
}

/// Asks others whether this node was removed; and the leader to let it in again, where that one does not know it: it was
/// let in by a leader that was lost before a majority heard of it. Or to correct where it is, where the leader looks for
/// it elsewhere: then it is silent for that reason.
async fn why_silent(node: &LocalNode) -> Outcome {
    let answers = ask_around(node).await;
    if let Some(fatal) = told_removed(node, &answers) {
        return Outcome::Never(fatal);
    }
    let mine = node.id;
    let leads = |answer: &&proto::IdentifyResponse| {
        let own = member_of(answer, answer.node_id);
        own.is_some_and(|own| own.peer_address == answer.leader_peer_address)
    };
    let mut known = answers.iter().flatten().filter(leads).map(|leader| member_of(leader, mine));
    if known.clone().any(|known| known.is_none()) {
        return get_in(node).await;
    }
    if known.any(|known| known.is_some_and(|known| known.peer_address != node.member.peer_address)) {
        return match get_in(node).await {
            Outcome::Never(Fatal::NotLetIn(why)) => Outcome::Later(why),
            outcome => outcome,
        };
    }
    Outcome::Later("this node has not heard from a leader".to_owned())
}

type Answers = Vec<Result<proto::IdentifyResponse, Unmet>>;

/// Asks some of the seeds and known members who they are, who leads, and what became of this node.
async fn ask_around(node: &LocalNode) -> Answers {
    let mut addresses: BTreeSet<String> = node.cluster.join.seeds.iter().cloned().collect();
    addresses.extend(node.cluster.raft.membership().nodes().map(|(_, member)| member.peer_address.clone()));
    addresses.remove(&node.member.peer_address);
    let mut addresses: Vec<String> = addresses.into_iter().collect();
    fastrand::shuffle(&mut addresses);
    addresses.truncate(ASKED);
    join_all(addresses.iter().map(|address| meet(&node.cluster.peers, address))).await
}

fn told_removed(node: &LocalNode, answers: &Answers) -> Option<Fatal> {
    let removed_at = answers.iter().flatten().map(|answer| answer.caller_removed_at_ms);
    removed_at.filter(|at_ms| *at_ms > 0).min().map(|at_ms| removed(node, at_ms))
}

/// Everybody says that this node is in the wrong place: another cluster, by its id.
fn misplaced(answers: &Answers) -> Option<Fatal> {
    let why = answers.iter().map(|answer| match answer {
        Err(unmet @ Unmet::Refused { .. }) => Some(unmet.to_string()),
        _ => None,
    });
    let why: Vec<String> = why.collect::<Option<_>>()?;
    (!why.is_empty()).then(|| Fatal::NotLetIn(why.join("; ")))
}

fn nobody_leads(node: &LocalNode, answers: &Answers) -> String {
    if answers.is_empty() {
        return format!(
            "no `join.seeds` to ask: set them, or let it in with `meridian member add {}`",
            node.member.peer_address
        );
    }
    let silent: Vec<String> =
        answers.iter().filter_map(|answer| Some(answer.as_ref().err()?.to_string())).collect();
    match answers.len() - silent.len() {
        0 => format!("no seed answers: {}", silent.join("; ")),
        _ => "no seed knows a leader".to_owned(),
    }
}

/// See [`Handle::leave`](crate::Handle::leave).
pub(crate) async fn leave(cluster: &Coordinator) {
    let deadline = Instant::now() + LEAVE_TIMEOUT;
    let mut why = "no answer in time".to_owned();
    while let Ok(answer) = timeout_at(deadline, ask_to_leave(cluster)).await {
        match answer {
            Ok(proto::LeaveResponse { refused, .. }) if refused.is_empty() => {
                return tracing::info!("this node has left the cluster for good");
            }
            Ok(proto::LeaveResponse { refused, try_again: false }) => {
                why = refused;
                break;
            }
            Ok(proto::LeaveResponse { refused: later, .. }) | Err(later) => why = later,
        }
        sleep(FIRST_PAUSE).await;
    }
    tracing::warn!("this node is still a member: {why}");
}

async fn ask_to_leave(cluster: &Coordinator) -> Result<proto::LeaveResponse, String> {
    let (node_id, member) = cluster.raft.leader().ok_or("it knows no leader")?;
    if node_id == cluster.raft.id {
        return Err("it leads".to_owned());
    }
    let answer = cluster.peers.control(node_id, &member).leave(proto::LeaveRequest {}).await;
    answer.map(tonic::Response::into_inner).map_err(|status| status.message().to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn refused() -> Result<proto::IdentifyResponse, Unmet> {
        Err(Unmet::Refused { address: "a:1".to_owned(), why: "belongs to cluster \"b\"".to_owned() })
    }

    fn silent() -> Result<proto::IdentifyResponse, Unmet> {
        Err(Unmet::Silent { address: "a:2".to_owned(), why: "refused".to_owned() })
    }

    #[test]
    fn a_node_is_misplaced_only_if_everybody_says_so() {
        let check = |answers: Answers, expected: bool| {
            assert_eq!(misplaced(&answers).is_some(), expected, "{answers:?}")
        };
        check(vec![], false);
        check(vec![refused()], true);
        check(vec![refused(), refused()], true);
        check(vec![refused(), silent()], false);
        check(vec![refused(), Ok(proto::IdentifyResponse::default())], false);
    }

    #[test]
    fn pauses_are_spread_over_their_second_half() {
        for _ in 0..100 {
            let pause = jittered(LONGEST_PAUSE);
            assert!((LONGEST_PAUSE / 2..=LONGEST_PAUSE).contains(&pause), "{pause:?}");
        }
    }
}
