//! A node's side of joining, changing its address, leaving, and learning of its removal.
//!
//! A node outside the membership asks its seeds for the leader, and sends the leader join requests until it
//! is accepted or refused for good. A member whose address changed uses the same request. A member that
//! cannot prove its freshness asks its peers whether it was removed. A removed node cannot disturb elections,
//! because peers refuse its vote requests.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use meridian_proto::raft as proto;
use parking_lot::Mutex;
use tokio::time::{Instant, sleep, timeout, timeout_at};

use super::Coordinator;
use super::enrollment::{self, JoinError};
use super::history::{Lookout, is_rival};
use crate::error::FatalError;
use crate::network::identify::{IdentifyError, identify_peer};
use crate::network::peer::member_of;
use crate::reads::freshness::Prover;
use crate::reads::readiness::NotReady;
use crate::types::Member;
use crate::wire::Wire as _;

const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Retries back off exponentially, because operators wait for a join but a whole fleet may start at once.
const MIN_BACKOFF: Duration = Duration::from_millis(200);
const MAX_BACKOFF: Duration = Duration::from_secs(3);

/// A refused address change is retried at this interval, so that it stays visible in the log.
const REFUSED_RETRY_INTERVAL: Duration = Duration::from_secs(60);

/// A member that is staler than this asks whether it was removed. Longer than any election.
const MAX_STALENESS: Duration = Duration::from_secs(3);

/// A sample is enough, because any informed peer can answer.
const MAX_PEERS_ASKED: usize = 8;

/// The leader calls back and waits for a majority before it responds.
const JOIN_TIMEOUT: Duration = Duration::from_secs(10);

/// Longer than an election, but short enough for a shutdown.
const LEAVE_TIMEOUT: Duration = Duration::from_secs(5);

/// This node as its configuration describes it, whether or not it is a member yet.
pub(crate) struct LocalNode {
    pub(crate) id: u64,
    /// The membership entry that this node asks for.
    pub(crate) member: Member,
    pub(crate) cluster: Arc<Coordinator>,
    pub(crate) lookout: Lookout,
    /// The reasons why it has no membership yet, for the readiness check.
    pub(crate) waiting_for: Mutex<Vec<String>>,
    /// The progress of an incoming snapshot, for the readiness check.
    pub(crate) receiving: Mutex<Option<NotReady>>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Standing {
    /// The membership describes this node correctly.
    Member,
    /// The membership does not have this node.
    Outside,
    /// Its address or zone differs from the membership.
    Moved,
    /// It is a member as far as it knows, but cannot prove its freshness.
    Silent,
    /// It has applied its own removal, at these Unix milliseconds.
    Removed(u64),
}

#[derive(Debug)]
enum Outcome {
    In,
    Retry(String),
    Never(FatalError),
}

/// Returns only if the cluster has refused or removed this node.
pub(crate) async fn run(node: &LocalNode, prover: &Prover) -> FatalError {
    let since = Instant::now();
    let mut pause = MIN_BACKOFF;
    let mut logged = String::new();
    loop {
        let standing = standing(node, prover.staleness().unwrap_or(since.elapsed()));
        let outcome = match standing {
            Standing::Member => Outcome::In,
            Standing::Removed(at_ms) => Outcome::Never(removed(node, at_ms)),
            Standing::Outside => request_join(node).await,
            Standing::Moved if node.cluster.raft.is_leader() => update_own_entry(node).await,
            Standing::Moved => request_join(node).await,
            Standing::Silent => diagnose_silence(node).await,
        };
        let is_in = matches!(outcome, Outcome::In);
        let why = match outcome {
            Outcome::In => match standing {
                Standing::Outside => "it is let in, and waits for its log".to_owned(),
                _ => String::new(),
            },
            Outcome::Retry(why) => why,
            // A refused address change must not stop a member.
            Outcome::Never(FatalError::NotLetIn(why)) if standing == Standing::Moved => {
                tracing::warn!("the membership does not say where this node is: {why}");
                sleep(jittered(REFUSED_RETRY_INTERVAL)).await;
                continue;
            }
            Outcome::Never(fatal) => return fatal,
        };
        if !why.is_empty() && why != logged {
            match standing {
                Standing::Silent => tracing::info!("waiting for a leader: {why}"),
                _ if is_in => tracing::info!("this node has joined, and waits for the log"),
                _ => tracing::info!("waiting to be let in: {why}"),
            }
        }
        if standing == Standing::Outside {
            *node.waiting_for.lock() = vec![format!("the cluster to let this node in: {why}")];
        }
        logged = why;
        pause = if standing == Standing::Member { MIN_BACKOFF } else { (pause * 2).min(MAX_BACKOFF) };
        sleep(if standing == Standing::Member { CHECK_INTERVAL } else { jittered(pause) }).await;
    }
}

fn jittered(pause: Duration) -> Duration {
    pause.mul_f64(0.5 + fastrand::f64() / 2.0)
}

fn standing(node: &LocalNode, staleness: Duration) -> Standing {
    if let Some(at_ms) = node.cluster.retired_at_ms(node.id) {
        return Standing::Removed(at_ms);
    }
    let Some(known) = node.cluster.raft.member(node.id) else { return Standing::Outside };
    if staleness > MAX_STALENESS {
        return Standing::Silent;
    }
    if known == known.moved_to(&node.member) { Standing::Member } else { Standing::Moved }
}

fn removed(node: &LocalNode, at_ms: u64) -> FatalError {
    FatalError::Removed { node_id: node.id, at_ms }
}

async fn update_own_entry(node: &LocalNode) -> Outcome {
    match enrollment::update_own_entry(&node.cluster, node.member.clone()).await {
        Ok(()) => Outcome::In,
        Err(JoinError::Retry(why)) => Outcome::Retry(why),
        Err(JoinError::Final(why)) => Outcome::Never(FatalError::NotLetIn(why)),
    }
}

/// Asks the leader to add this node, or to update its address.
async fn request_join(node: &LocalNode) -> Outcome {
    let answers = identify_peers(node).await;
    if let Some(fatal) = reported_removal(node, &answers).or_else(|| wrong_cluster(&answers)) {
        return Outcome::Never(fatal);
    }
    let leaders: BTreeSet<&str> = answers
        .iter()
        .flatten()
        .map(|answer| answer.leader_peer_address.as_str())
        .filter(|address| !address.is_empty())
        .collect();
    let mut why = no_leader_reason(node, &answers);
    for address in leaders {
        match ask_leader(node, address).await {
            Outcome::Retry(later) => why = later,
            decided => return decided,
        }
    }
    Outcome::Retry(why)
}

async fn ask_leader(node: &LocalNode, address: &str) -> Outcome {
    let leader = match identify_peer(&node.cluster.peers, address).await {
        Ok(leader) => leader,
        Err(error) => return Outcome::Retry(format!("the leader does not answer: {error}")),
    };
    let mut client = node.cluster.peers.by_address(leader.node_id, address);
    let member = (node.id, node.member.clone()).into_message();
    let token = node.cluster.join.token.clone().unwrap_or_default();
    let request = client.join(proto::JoinRequest { member: Some(member), token });
    let answer = match timeout(JOIN_TIMEOUT, request).await {
        Ok(Ok(answer)) => answer.into_inner(),
        Ok(Err(status)) => return Outcome::Retry(format!("{address}: {}", status.message())),
        Err(_) => return Outcome::Retry(format!("{address}: no answer within {JOIN_TIMEOUT:?}")),
    };
    match answer.refused {
        refused if refused.is_empty() => Outcome::In,
        refused if answer.try_again => Outcome::Retry(refused),
        refused => Outcome::Never(FatalError::NotLetIn(refused)),
    }
}

/// Finds out why no leader contacts this node. It may have been removed. It joins again if the leader has an
/// old address, or does not know it because its join was never committed.
async fn diagnose_silence(node: &LocalNode) -> Outcome {
    let answers = identify_peers(node).await;
    if let Some(fatal) = reported_removal(node, &answers) {
        return Outcome::Never(fatal);
    }
    let own_id = node.id;
    let leads = |answer: &&proto::IdentifyResponse| {
        let own = member_of(answer, answer.node_id);
        own.is_some_and(|own| own.peer_address == answer.leader_peer_address)
    };
    let mut known = answers.iter().flatten().filter(leads).map(|leader| member_of(leader, own_id));
    if known.clone().any(|known| known.is_none()) {
        return request_join(node).await;
    }
    if known.any(|known| known.is_some_and(|known| known.peer_address != node.member.peer_address)) {
        return match request_join(node).await {
            Outcome::Never(FatalError::NotLetIn(why)) => Outcome::Retry(why),
            outcome => outcome,
        };
    }
    Outcome::Retry("this node has not heard from a leader".to_owned())
}

type Answers = Vec<Result<proto::IdentifyResponse, IdentifyError>>;

/// Sends `Identify` to a random sample of the seeds and known members. A member with a majority ignores another history,
/// so that a rehearsal on a copy and the live cluster neither end nor join each other.
pub(super) async fn identify_peers(node: &LocalNode) -> Answers {
    let mut addresses: BTreeSet<String> = node.cluster.join.seeds.iter().cloned().collect();
    addresses.extend(node.cluster.raft.membership().nodes().map(|(_, member)| member.peer_address.clone()));
    addresses.remove(&node.member.peer_address);
    let mut addresses: Vec<String> = addresses.into_iter().collect();
    fastrand::shuffle(&mut addresses);
    addresses.truncate(MAX_PEERS_ASKED);
    let mut answers =
        join_all(addresses.iter().map(|address| identify_peer(&node.cluster.peers, address))).await;
    if node.cluster.raft.member(node.id).is_some() && !node.lookout.believes_rivals() {
        let stored = node.cluster.raft.membership();
        answers.retain(|answer| !answer.as_ref().is_ok_and(|answer| is_rival(stored.membership(), answer)));
    }
    answers
}

fn reported_removal(node: &LocalNode, answers: &Answers) -> Option<FatalError> {
    let removed_at = answers.iter().flatten().map(|answer| answer.caller_removed_at_ms);
    removed_at.filter(|at_ms| *at_ms > 0).min().map(|at_ms| removed(node, at_ms))
}

/// Returns an error if all peers report that this node belongs to another cluster.
fn wrong_cluster(answers: &Answers) -> Option<FatalError> {
    let why = answers.iter().map(|answer| match answer {
        Err(error @ IdentifyError::Refused { .. }) => Some(error.to_string()),
        _ => None,
    });
    let why: Vec<String> = why.collect::<Option<_>>()?;
    (!why.is_empty()).then(|| FatalError::NotLetIn(why.join("; ")))
}

fn no_leader_reason(node: &LocalNode, answers: &Answers) -> String {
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
                return tracing::info!("this node has left the cluster permanently");
            }
            Ok(proto::LeaveResponse { refused, try_again: false }) => {
                why = refused;
                break;
            }
            Ok(proto::LeaveResponse { refused: later, .. }) | Err(later) => why = later,
        }
        sleep(MIN_BACKOFF).await;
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

    fn refused() -> Result<proto::IdentifyResponse, IdentifyError> {
        Err(IdentifyError::Refused { address: "a:1".to_owned(), why: "belongs to cluster \"b\"".to_owned() })
    }

    fn silent() -> Result<proto::IdentifyResponse, IdentifyError> {
        Err(IdentifyError::Silent { address: "a:2".to_owned(), why: "refused".to_owned() })
    }

    #[test]
    fn wrong_cluster_is_fatal_only_if_all_peers_agree() {
        let check = |answers: Answers, expected: bool| {
            assert_eq!(wrong_cluster(&answers).is_some(), expected, "{answers:?}")
        };
        check(vec![], false);
        check(vec![refused()], true);
        check(vec![refused(), refused()], true);
        check(vec![refused(), silent()], false);
        check(vec![refused(), Ok(proto::IdentifyResponse::default())], false);
    }

    #[test]
    fn jitter_stays_in_upper_half() {
        for _ in 0..100 {
            let pause = jittered(MAX_BACKOFF);
            assert!((MAX_BACKOFF / 2..=MAX_BACKOFF).contains(&pause), "{pause:?}");
        }
    }
}
