//! The one rule by which a reader leaves a node that still responds. Watches, subscriptions and edges share it.
//!
//! A reader moves only to a node that has just proved to be fresh: at once if its own node is stale, and now and
//! then to return to a preferred region. If no node is fresh, it keeps its stream and says so. The probes run
//! beside the stream, so they never delay a config.

use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use futures::stream::{FuturesUnordered, StreamExt as _};
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep, sleep_until};

use crate::Endpoint;
use crate::attempts::Call;
use crate::backoff::Backoff;
use crate::call::Caller;
use crate::peer::Peer;
use crate::retry_policy::AttemptError;

/// The staleness up to which a node is worth a move. It is far below the 5 s after which a node is stale,
/// because without a quorum all nodes grow stale at nearly the same time.
pub(crate) const FRESH_WITHIN: Duration = Duration::from_secs(2);

/// How often a stream checks for a node in a preferred region. Jitter of ±50 % keeps clients from returning
/// all at once.
const FAILBACK_INTERVAL: Duration = Duration::from_secs(20);

/// The head start of each node over the next one. A stale node takes 500 ms to refuse.
const PROBE_STAGGER: Duration = Duration::from_millis(250);

/// When a quorum returns, the reader's own node needs a proof and a heartbeat to show that it is fresh too.
const RECOVERY_TIME: Duration = Duration::from_millis(1_500);

/// Bounds the pause after a move that did not help. It doubles, because each move of an edge transfers all rows.
const MIN_STAY: Duration = Duration::from_secs(2);
const MAX_STAY: Duration = Duration::from_secs(60);

/// A reader's node is stale, and no other endpoint is fresh. The reader stays, and keeps looking.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct AllStale {
    /// The node that the reader stays with.
    pub endpoint: Endpoint,
    /// What each endpoint answered last.
    pub why: String,
}

/// Tells whether all nodes of a reader are stale. Cheap to clone. The library also logs a warning when that begins.
#[derive(Clone, Debug)]
pub struct StaleAlarm(watch::Receiver<Option<AllStale>>);

impl StaleAlarm {
    /// `Some` from a search that finds no fresh node until the reader hears from a fresh one.
    pub fn current(&self) -> Option<AllStale> {
        self.0.borrow().clone()
    }

    /// Waits until the alarm begins or ends, and returns [`Self::current`]. Cancel safe. It never returns after
    /// the reader is dropped.
    pub async fn changed(&mut self) -> Option<AllStale> {
        if self.0.changed().await.is_err() {
            std::future::pending::<()>().await;
        }
        self.current()
    }
}

/// Succeeds if this node is fresh.
pub(crate) type Probe = Arc<dyn Fn(Arc<Peer>) -> BoxFuture<'static, Result<(), AttemptError>> + Send + Sync>;

/// A fresh node to move to.
pub(crate) struct Move {
    pub(crate) to: Arc<Peer>,
    pub(crate) reason: Reason,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Reason {
    Stale,
    Failback,
}

pub(crate) struct Failover {
    scout: Scout,
    search: Option<Search>,
    failback_at: Instant,
    /// The pause before the next search for a fresh node.
    stay: Duration,
}

/// Ends when it is dropped.
struct Search {
    reason: Reason,
    task: JoinHandle<Option<Arc<Peer>>>,
}

impl Drop for Search {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl Failover {
    pub(crate) fn new(caller: Arc<Caller>, probe: Probe) -> Self {
        let scout = Scout { caller, probe, alarm: watch::Sender::new(None) };
        Self { scout, search: None, failback_at: next_failback(), stay: Duration::ZERO }
    }

    pub(crate) fn alarm(&self) -> StaleAlarm {
        StaleAlarm(self.scout.alarm.subscribe())
    }

    /// Ends the search of a stream that is closed or replaced.
    pub(crate) fn reset(&mut self) {
        self.search = None;
        self.failback_at = next_failback();
    }

    /// Records that the stream's node is fresh.
    pub(crate) fn fresh(&mut self) {
        self.search.take_if(|search| search.reason == Reason::Stale);
        self.stay = Duration::ZERO;
        if self.scout.alarm.send_if_modified(|alarm| alarm.take().is_some()) {
            tracing::info!("the node is fresh again");
        }
    }

    /// Records that the stream's node is stale, and searches until another call says otherwise.
    pub(crate) fn stale(&mut self, own: &Arc<Peer>) {
        if self.search.as_ref().is_none_or(|search| search.reason != Reason::Stale) {
            let task = tokio::spawn(self.scout.clone().replace(own.clone(), self.stay));
            self.search = Some(Search { reason: Reason::Stale, task });
        }
    }

    /// Waits until the stream should leave its node. Cancel safe.
    pub(crate) async fn next_move(&mut self, own: &Peer) -> Move {
        loop {
            let Some(search) = &mut self.search else {
                sleep_until(self.failback_at).await;
                self.failback_at = next_failback();
                self.search = self.scout.caller.pool.better_than(own.rank).map(|preferred| {
                    let scout = self.scout.clone();
                    let task = tokio::spawn(async move { scout.first_fresh(vec![preferred]).await.ok() });
                    Search { reason: Reason::Failback, task }
                });
                continue;
            };
            let reason = search.reason;
            let found = (&mut search.task).await;
            self.search = None;
            if let Ok(Some(to)) = found {
                if reason == Reason::Stale {
                    self.stay = (self.stay * 2).clamp(MIN_STAY, MAX_STAY);
                }
                return Move { to, reason };
            }
        }
    }
}

/// Probes nodes for one reader.
#[derive(Clone)]
struct Scout {
    caller: Arc<Caller>,
    probe: Probe,
    alarm: watch::Sender<Option<AllStale>>,
}

impl Scout {
    /// Searches until a node is fresh. The own node comes last: if it is fresh, only its stream is stuck.
    async fn replace(self, own: Arc<Peer>, stay: Duration) -> Option<Arc<Peer>> {
        sleep(stay).await;
        let mut backoff = Backoff::between_streams();
        loop {
            let mut peers = self.caller.pool.round(Instant::now() + self.caller.attempt_timeout).await.peers;
            peers.retain(|peer| !Arc::ptr_eq(peer, &own));
            peers.push_back(own.clone());
            match self.first_fresh(peers.into()).await {
                Ok(found) => {
                    let were_all_stale = self.alarm.borrow().is_some();
                    if were_all_stale || Arc::ptr_eq(&found, &own) {
                        sleep(RECOVERY_TIME).await;
                    }
                    return Some(found);
                }
                Err(why) => self.raise(AllStale { endpoint: own.endpoint.clone(), why }),
            }
            sleep(backoff.pause()).await;
        }
    }

    /// Probes the nodes in their order, without waiting for slow ones. The error has the answer of each.
    async fn first_fresh(&self, peers: Vec<Arc<Peer>>) -> Result<Arc<Peer>, String> {
        let probe = |(place, peer): (u32, Arc<Peer>)| async move {
            sleep(PROBE_STAGGER * place).await;
            let probed = match self.caller.pause(&peer) {
                Some(pause) => Err(pause.why),
                None => (self.probe)(peer.clone()).await.map_err(|failure| self.caller.lost(&peer, failure)),
            };
            (peer, probed)
        };
        let mut probes: FuturesUnordered<_> = (0..).zip(peers).map(probe).collect();
        let mut answers = Call::new(self.caller.deadline, self.caller.attempt_timeout);
        while let Some((peer, probed)) = probes.next().await {
            match probed {
                Ok(()) => return Ok(peer),
                Err(why) => answers.note_text(&peer.label, why),
            }
        }
        answers.note_unresolved(self.caller.pool.unresolved());
        Err(answers.summary())
    }

    fn raise(&self, stale: AllStale) {
        if self.alarm.borrow().is_none() {
            let AllStale { endpoint, why } = &stale;
            tracing::warn!(
                "no node is fresh, so newer versions may be missing; staying at {endpoint} ({why})"
            );
        }
        self.alarm.send_if_modified(|alarm| alarm.replace(stale).is_none());
    }
}

/// The failure of a probe that a stale node has answered.
pub(crate) fn too_stale(reason: String) -> AttemptError {
    AttemptError::Stale(Box::new(meridian_proto::config::Stale { reason, ..Default::default() }))
}

fn next_failback() -> Instant {
    Instant::now() + FAILBACK_INTERVAL.mul_f64(0.5 + fastrand::f64())
}
