//! The one rule by which a reader leaves a node that still responds. Every stream shares it.
//!
//! A reader moves only to a node that has just proved to be fresh: at once if its own node is stale, and now and
//! then to return to a preferred region. If no node is fresh, it keeps its stream and says so. The probes run
//! beside the stream, so they never delay a config. Some use a new connection to the reader's own endpoint, because
//! that may be a balancer.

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
use crate::call::{Caller, lost};
use crate::peer::Peer;
use crate::retry_policy::AttemptError;

/// The staleness up to which a node is worth a move. It is far below the 5 s after which a node is stale,
/// because without a quorum all nodes grow stale at nearly the same time.
pub(crate) const FRESH_WITHIN: Duration = Duration::from_secs(2);

/// How often a stream checks for a node in a preferred region. Jitter of ±50 % keeps clients from returning
/// all at once.
const FAILBACK_INTERVAL: Duration = Duration::from_secs(20);

/// The interval grows by this factor whenever a reader has to leave a node within [`MAX_FAILBACK_INTERVAL`] of its
/// return, so that a link that flaps does not move it back and forth.
const FAILBACK_GROWTH: u32 = 4;
const MAX_FAILBACK_INTERVAL: Duration = Duration::from_secs(600);

/// Bounds the pause between probes on a new connection. It is as long as the node has been stale, because without a
/// quorum all readers probe, and each handshake costs a node a millisecond.
const MIN_REDIAL_PAUSE: Duration = Duration::from_secs(2);
const MAX_REDIAL_PAUSE: Duration = Duration::from_secs(120);

/// The searches of a reader whose first node is stale. A balancer that takes turns among three nodes needs two.
const FIRST_SEARCHES: usize = 3;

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
    /// Another node has a later history.
    Recovery,
    Failback,
}

pub(crate) struct Failover {
    scout: Scout,
    search: Option<Search>,
    failback_at: Instant,
    failback: Failback,
    /// Since when the reader has had no fresh node. It outlasts streams.
    stale_since: Option<Instant>,
    /// The pause before the next search for a fresh node.
    stay: Duration,
}

/// How long a reader stays away from its preferred region.
struct Failback {
    interval: Duration,
    returned_at: Option<Instant>,
}

impl Failback {
    fn new() -> Self {
        Self { interval: FAILBACK_INTERVAL, returned_at: None }
    }

    fn moved(&mut self, reason: Reason, now: Instant) {
        self.forget_old_flaps(now);
        match reason {
            Reason::Failback => self.returned_at = Some(now),
            Reason::Stale if self.returned_at.take().is_some() => {
                self.interval = (self.interval * FAILBACK_GROWTH).min(MAX_FAILBACK_INTERVAL);
            }
            Reason::Stale | Reason::Recovery => {}
        }
    }

    fn next_check(&mut self) -> Instant {
        let now = Instant::now();
        self.forget_old_flaps(now);
        now + self.interval.mul_f64(0.5 + fastrand::f64())
    }

    fn forget_old_flaps(&mut self, now: Instant) {
        if self.returned_at.is_some_and(|returned_at| now - returned_at >= MAX_FAILBACK_INTERVAL) {
            *self = Self::new();
        }
    }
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
        let mut failback = Failback::new();
        let failback_at = failback.next_check();
        Self { scout, search: None, failback_at, failback, stale_since: None, stay: Duration::ZERO }
    }

    pub(crate) fn alarm(&self) -> StaleAlarm {
        StaleAlarm(self.scout.alarm.subscribe())
    }

    /// Ends the search of a stream that is closed or replaced.
    pub(crate) fn reset(&mut self) {
        self.search = None;
        self.failback_at = self.failback.next_check();
    }

    /// Records that the stream's node is fresh.
    pub(crate) fn fresh(&mut self) {
        self.search.take_if(|search| search.reason == Reason::Stale);
        self.stale_since = None;
        self.stay = Duration::ZERO;
        if self.scout.alarm.send_if_modified(|alarm| alarm.take().is_some()) {
            tracing::info!("the node is fresh again");
        }
    }

    /// Records that the stream's node is stale, and searches until another call says otherwise.
    pub(crate) fn stale(&mut self, own: &Arc<Peer>) {
        if self.search.as_ref().is_none_or(|search| search.reason != Reason::Stale) {
            let stale_since = *self.stale_since.get_or_insert_with(Instant::now);
            let task = tokio::spawn(self.scout.clone().replace(own.clone(), self.stay, stale_since));
            self.search = Some(Search { reason: Reason::Stale, task });
        }
    }

    /// Probes the node of a stream that has delivered nothing yet. If that is stale, returns a fresh one, if any.
    pub(crate) async fn better_start(&self, own: &Arc<Peer>) -> Option<Move> {
        let scout = &self.scout;
        // A node that has never had a leader answers that it is unavailable.
        let Err(AttemptError::Stale(_) | AttemptError::Elsewhere { .. }) = (scout.probe)(own.clone()).await
        else {
            return None;
        };
        for _ in 0..FIRST_SEARCHES {
            match scout.search(own, Dial::Anew).await {
                Ok(Found::Own) => return None,
                Ok(found) => return Some(Move { to: found.into_peer(own).await, reason: Reason::Stale }),
                Err(_) => {}
            }
        }
        None
    }

    /// Waits until the stream should leave its node. Cancel safe.
    pub(crate) async fn next_move(&mut self, own: &Peer) -> Move {
        loop {
            let Some(search) = &mut self.search else {
                sleep_until(self.failback_at).await;
                self.failback_at = self.failback.next_check();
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
                self.failback.moved(reason, Instant::now());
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

/// Whether a search also probes the reader's own endpoint on a new connection.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Dial {
    Anew,
    Reuse,
}

/// A fresh node.
enum Found {
    Other(Arc<Peer>),
    /// Only the reader's stream is stuck.
    Own,
    /// A new connection to the reader's own endpoint has reached it.
    Twin(Arc<Peer>),
}

impl Found {
    async fn into_peer(self, own: &Arc<Peer>) -> Arc<Peer> {
        match self {
            Self::Other(peer) => return peer,
            Self::Own => {}
            Self::Twin(twin) => own.adopt(&twin).await,
        }
        own.clone()
    }
}

impl Scout {
    /// Searches until a node is fresh.
    async fn replace(self, own: Arc<Peer>, stay: Duration, stale_since: Instant) -> Option<Arc<Peer>> {
        let mut redial_at = Instant::now() + stale_since.elapsed().min(MAX_REDIAL_PAUSE);
        sleep(stay).await;
        let mut backoff = Backoff::between_streams();
        loop {
            let dial = if Instant::now() >= redial_at { Dial::Anew } else { Dial::Reuse };
            if dial == Dial::Anew {
                redial_at = Instant::now() + stale_since.elapsed().clamp(MIN_REDIAL_PAUSE, MAX_REDIAL_PAUSE);
            }
            match self.search(&own, dial).await {
                Ok(found) => {
                    let were_all_stale = self.alarm.borrow().is_some();
                    if were_all_stale || !matches!(found, Found::Other(_)) {
                        sleep(RECOVERY_TIME).await;
                    }
                    return Some(found.into_peer(&own).await);
                }
                Err(why) => self.raise(AllStale { endpoint: own.endpoint.clone(), why }),
            }
            sleep(backoff.pause()).await;
        }
    }

    /// Probes each node once. The own endpoint comes last.
    async fn search(&self, own: &Arc<Peer>, dial: Dial) -> Result<Found, String> {
        let mut peers = self.caller.pool.round(Instant::now() + self.caller.attempt_timeout).await.peers;
        peers.retain(|peer| !Arc::ptr_eq(peer, own));
        peers.push_back(own.clone());
        let may_dial = dial == Dial::Anew && own.pause().is_none();
        let twin = may_dial.then(|| Arc::new(own.twin()));
        peers.extend(twin.clone());
        let found = self.first_fresh(peers.into()).await?;
        Ok(if Arc::ptr_eq(&found, own) {
            Found::Own
        } else if twin.is_some_and(|twin| Arc::ptr_eq(&found, &twin)) {
            Found::Twin(found)
        } else {
            Found::Other(found)
        })
    }

    /// Probes the nodes in their order, without waiting for slow ones. The error has the answer of each.
    async fn first_fresh(&self, peers: Vec<Arc<Peer>>) -> Result<Arc<Peer>, String> {
        let probe = |(place, peer): (u32, Arc<Peer>)| async move {
            sleep(PROBE_STAGGER * place).await;
            let probed = match peer.pause() {
                Some(pause) => Err(pause.why),
                None => (self.probe)(peer.clone()).await.map_err(|failure| lost(&peer, failure)),
            };
            (peer, probed)
        };
        let mut probes: FuturesUnordered<_> = (0..).zip(peers).map(probe).collect();
        let mut answers = Call::new(&self.caller.pool, self.caller.deadline, self.caller.attempt_timeout);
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

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn failback_waits_longer_while_the_preferred_node_flaps() {
        let mut failback = Failback::new();
        let mut now = Instant::now();
        failback.moved(Reason::Stale, now);
        assert_eq!(failback.interval, FAILBACK_INTERVAL);
        for (fresh_for_s, interval_s) in [(30, 80), (30, 320), (30, 600), (599, 600), (600, 20)] {
            failback.moved(Reason::Failback, now);
            now += Duration::from_secs(fresh_for_s);
            failback.moved(Reason::Stale, now);
            assert_eq!(failback.interval.as_secs(), interval_s);
        }
    }
}
