//! Prefers the recovered history of a cluster while retired nodes still answer (ADR 0052).
//!
//! Both histories have a leader, so both prove to be fresh. A reader tells them apart by their revisions, and a command by
//! the metadata of a health check.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use futures::future::BoxFuture;
use futures::stream::{FuturesUnordered, StreamExt as _};
use meridian_proto::formats::{HISTORY_METADATA, MISSES_MEMBER_METADATA};
use tokio::time::{Instant, timeout, timeout_at};

use crate::failover::too_stale;
use crate::peer::Peer;
use crate::retry_policy::AttemptError;
use crate::{Client, Endpoint};

/// A recovery skips this many revisions for each ten seconds since the last one. A fresh node never lags so far.
const MIN_JUMP: u64 = 1_000_000;

/// Fits TCP, TLS and one call at a round trip of 300 ms.
const PATIENCE: Duration = Duration::from_secs(1);

/// A stop waits this long for an endpoint in a lost region. It fits a round trip of 190 ms.
const SHORT_PATIENCE: Duration = Duration::from_millis(600);

/// The time for the first lookups of names.
const LOOKUP_TIME: Duration = Duration::from_millis(250);

/// The time in which only the preferred node is asked, because its answer usually makes the others needless. A node that
/// takes longer is in another region.
const HEAD_START: Duration = Duration::from_millis(10);

/// The endpoints that answer with one history of a cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct History {
    /// The version at which it has continued after its last recovery or restore, or 0.
    pub continued_at: u64,
    /// A host name appears once for each of its addresses.
    pub endpoints: Vec<Endpoint>,
}

/// The highest revision that a reader has got. Clones share it.
#[derive(Clone, Default)]
pub(crate) struct HeldRevision(Arc<AtomicU64>);

#[derive(Clone, Copy, PartialEq, Eq)]
enum Ask {
    All,
    IfMemberIsMissed,
}

struct Answer {
    peer: Arc<Peer>,
    /// `None` from an edge.
    continued_at: Option<u64>,
    misses_member: bool,
}

impl Client {
    /// Lists the histories that the endpoints answer with, the latest first. There are several while nodes run that a recovery
    /// or a restore has left out. Calls avoid those nodes until the next comparison.
    ///
    /// Waits a second for a silent node. A client of one node asks nothing.
    pub fn compare_histories(&self) -> BoxFuture<'_, Vec<History>> {
        Box::pin(self.compare(Ask::All))
    }

    /// Like [`Client::compare_histories`], but ends with the first node that all members answer. The next change goes to that
    /// node first, because it is the nearest. Logs a warning if there are several histories.
    pub fn prefer_latest_history(&self) -> BoxFuture<'_, ()> {
        Box::pin(async {
            if let [latest, _, ..] = &self.compare(Ask::IfMemberIsMissed).await[..] {
                tracing::warn!(
                    "the cluster has two histories: using the recovered one at {}. Clients of the other one get no change \
                     from it (`meridian help MeridianTwoHistories`)",
                    latest.endpoints[0]
                );
            }
        })
    }

    async fn compare(&self, ask: Ask) -> Vec<History> {
        let pool = &self.caller.pool;
        pool.look_up(Instant::now() + LOOKUP_TIME).await;
        let answers = self.answers(&pool.peers().collect::<Vec<_>>(), ask).await;
        let nearest =
            answers.last().filter(|answer| ask == Ask::IfMemberIsMissed && answer.is_of_whole_cluster());
        if let Some(nearest) = nearest.filter(|_| pool.leader().is_none()) {
            pool.set_leader(Some(nearest.peer.clone()));
        }
        let latest = answers.iter().filter_map(|answer| answer.continued_at).max();
        let mut histories = BTreeMap::<u64, Vec<Endpoint>>::new();
        let mut superseded = Vec::new();
        for Answer { peer, continued_at, .. } in answers {
            let Some(own) = continued_at else { continue };
            histories.entry(own).or_default().push(peer.endpoint.clone());
            superseded.extend((continued_at < latest).then_some(peer));
        }
        pool.set_superseded(superseded);
        histories
            .into_iter()
            .rev()
            .map(|(continued_at, endpoints)| History { continued_at, endpoints })
            .collect()
    }

    async fn answers(&self, peers: &[Arc<Peer>], ask: Ask) -> Vec<Answer> {
        let mut answers = Vec::new();
        let [preferred, _, ..] = peers else { return answers };
        // A task outlives the comparison, so that the next call can use a connection that is still being opened.
        let start = |peer: &Arc<Peer>| tokio::spawn(timeout(self.caller.deadline, answer_of(peer.clone())));
        let settles = |answer: &Answer| {
            let is_preferred = Arc::ptr_eq(&answer.peer, preferred);
            ask == Ask::IfMemberIsMissed
                && (is_preferred && !answer.misses_member || answer.is_of_whole_cluster())
        };
        let mut asked = FuturesUnordered::from_iter([start(preferred)]);
        if let Ok(Some(Ok(Ok(answer)))) = timeout(HEAD_START, asked.next()).await {
            answers.extend(answer);
        }
        if !answers.iter().any(settles) {
            asked.extend(peers[1..].iter().map(start));
        }
        let deadline = Instant::now() + if ask == Ask::All { PATIENCE } else { SHORT_PATIENCE };
        while !answers.iter().any(settles)
            && let Ok(Some(ended)) = timeout_at(deadline, asked.next()).await
        {
            answers.extend(ended.ok().and_then(Result::ok).flatten());
        }
        answers
    }
}

impl Answer {
    /// Whether the cluster has only this history. After a recovery, the preferred node may still have the earlier one.
    fn is_of_whole_cluster(&self) -> bool {
        self.continued_at == Some(0) && !self.misses_member
    }
}

async fn answer_of(peer: Arc<Peer>) -> Option<Answer> {
    let headers = peer.connect().await.ok()?.channel.ask_health().await.ok()?;
    let continued_at = headers.get(HISTORY_METADATA).and_then(|value| value.to_str().ok()?.parse().ok());
    Some(Answer { peer, continued_at, misses_member: headers.contains_key(MISSES_MEMBER_METADATA) })
}

/// Whether a recovery or a restore lies between `earlier` and `later`.
pub(crate) fn is_jump(earlier: u64, later: u64) -> bool {
    later.saturating_sub(earlier) >= MIN_JUMP
}

impl HeldRevision {
    pub(crate) fn get(&self) -> u64 {
        self.0.load(Relaxed)
    }

    pub(crate) fn raise(&self, revision: u64) {
        self.0.fetch_max(revision, Relaxed);
    }

    /// Fails for a node whose revision is of an earlier history.
    pub(crate) fn check(&self, revision: u64) -> Result<(), AttemptError> {
        if is_jump(revision, self.get()) {
            Err(too_stale("the cluster was recovered or restored without this node".to_owned()))
        } else {
            Ok(())
        }
    }
}
