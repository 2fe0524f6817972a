//! How an edge gets what it serves: follows one node or edge of those it was told, takes in what that says, and turns to
//! another one when it is lost, or knows too little itself.

use std::convert::Infallible;
use std::path::PathBuf;
use std::time::Duration;

use meridian_client::{News, Upstream, Witness};
use meridian_model::Name;
use meridian_replication::edge::{self, EdgeReplica, Receiver, Taken};
use meridian_replication::platform::offload;
use meridian_replication::{BarrierError, Proof, ProofSource, Replica as _, StartError};
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::{Registry, Unit};
use prost::Message as _;
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

/// Between two looks at how stale whoever is followed has become.
const LOOK_INTERVAL: Duration = Duration::from_secs(1);

/// Whoever tells of another cluster, or what makes no state, would do it again at once.
const PAUSE_AFTER_NONSENSE: Duration = Duration::from_secs(1);

/// Where nobody knows better, an edge goes from one to the next ever more seldom: each time it is told all rows.
const LONGEST_STAY: Duration = Duration::from_secs(300);

/// What happens between an edge and whoever it follows.
#[derive(Clone, Debug, Default)]
pub struct Metrics {
    connected: Gauge,
    connects: Counter,
    received: Counter,
    behind: Counter,
}

impl Metrics {
    /// Makes the counters and shows them in `registry`.
    pub fn register(registry: &mut Registry) -> Self {
        let metrics = Self::default();
        let registry = registry.sub_registry_with_prefix("meridian_edge");
        registry.register("connected", "1 while somebody is followed, else 0", metrics.connected.clone());
        registry.register("connects", "Streams that were opened to be followed", metrics.connects.clone());
        registry.register_with_unit(
            "received",
            "Bytes of messages about the state, documents compressed",
            Unit::Bytes,
            metrics.received.clone(),
        );
        registry.register(
            "behind",
            "States that were told and not shown, since readers had seen a later one",
            metrics.behind.clone(),
        );
        metrics
    }
}

/// Where the copy is, and whose it is.
pub(crate) struct Place {
    pub(crate) data_dir: PathBuf,
    pub(crate) cluster_id: Name,
    pub(crate) region: Name,
}

/// Keeps a copy up to date.
pub(crate) struct Follower {
    upstream: Upstream,
    receiver: Receiver,
    relay: EdgeReplica,
    metrics: Metrics,
    /// Whoever is followed may have missed so much.
    stale_after: Duration,
    /// For so long it is followed all the same.
    stay: Duration,
    connected_at: Option<Instant>,
    /// It was said that this one is behind.
    told_behind: bool,
}

/// Opens the copy on disk, which may take seconds, beside the runtime.
pub(crate) async fn open(
    place: Place,
    upstream: Upstream,
    stale_after: Duration,
    metrics: Metrics,
) -> Result<(EdgeReplica, Follower), StartError> {
    let ask = ask(upstream.witness());
    let opened = offload(move || edge::open(&place.data_dir, &place.cluster_id, &place.region, ask)).await;
    let (relay, receiver) =
        opened.unwrap_or_else(|panicked| std::panic::resume_unwind(panicked.into_panic()))?;
    let follower = Follower {
        upstream,
        receiver,
        relay: relay.clone(),
        metrics,
        stale_after,
        stay: stale_after,
        connected_at: None,
        told_behind: false,
    };
    Ok((relay, follower))
}

fn ask(witness: Witness) -> ProofSource {
    Box::new(move |question| {
        let witness = witness.clone();
        Box::pin(async move {
            let answer = witness.prove(question.confirm, question.timeout).await;
            let answer = answer.map_err(|error| BarrierError::Upstream(error.to_string()))?;
            Ok(Proof {
                revision: answer.revision,
                staleness: Duration::from_millis(answer.staleness_ms),
                leader_clock_ms: answer.leader_clock_ms,
            })
        })
    })
}

impl Follower {
    /// Until cancelled.
    pub(crate) async fn run(mut self, stopping: CancellationToken) -> Result<(), Infallible> {
        while stopping.run_until_cancelled(self.step()).await.is_some() {}
        Ok(())
    }

    async fn step(&mut self) {
        let Self { upstream, receiver, relay, connected_at, stale_after, stay, .. } = self;
        let outstayed = async {
            loop {
                sleep(LOOK_INTERVAL).await;
                let is_stale = relay.staleness().is_none_or(|staleness| staleness > *stale_after);
                if is_stale && connected_at.is_some_and(|at| at.elapsed() > *stay) {
                    return;
                }
            }
        };
        let news = tokio::select! {
            news = upstream.next(|| receiver.begin()) => news,
            () = outstayed => {
                self.stay = (self.stay * 2).min(LONGEST_STAY);
                self.leave("it may have missed something for too long");
                return;
            }
        };
        match news {
            Ok(News::Connected { endpoint }) => {
                tracing::info!(%endpoint, "following");
                self.relay.waits_for(format!("{endpoint} has begun to send one"));
                self.metrics.connects.inc();
                self.metrics.connected.set(1);
                (self.connected_at, self.told_behind) = (Some(Instant::now()), false);
            }
            Ok(News::Message(message)) => {
                self.metrics.received.inc_by(message.encoded_len() as u64);
                match self.receiver.take(*message).await {
                    Ok(Taken::Part) => {}
                    Ok(Taken::Shown(_)) => {
                        if self.relay.staleness().is_some_and(|staleness| staleness <= self.stale_after) {
                            self.stay = self.stale_after;
                        }
                    }
                    Ok(Taken::Behind { told, shown }) => self.note_behind(told, shown),
                    Err(error) => {
                        self.leave(&error.to_string());
                        sleep(PAUSE_AFTER_NONSENSE).await;
                    }
                }
            }
            Ok(News::Disconnected { endpoint, why, .. }) => self.note_lost(&format!("{endpoint}: {why}")),
            Err(error) => self.note_lost(&error.to_string()),
        }
    }

    /// Not for long as a rule: a node that was just started catches up.
    fn note_behind(&mut self, told: u64, shown: u64) {
        self.metrics.behind.inc();
        if !std::mem::replace(&mut self.told_behind, true) {
            tracing::warn!(
                told,
                shown,
                "whoever is followed has an earlier state than readers have seen here: not shown until it has caught up; if \
                 the cluster was restored from a backup, empty this edge's data_dir"
            );
        }
    }

    fn leave(&mut self, why: &str) {
        match self.upstream.leave(why) {
            Some(News::Disconnected { endpoint, why, .. }) => self.note_lost(&format!("{endpoint}: {why}")),
            _ => self.note_lost(why),
        }
    }

    fn note_lost(&mut self, why: &str) {
        tracing::warn!(why, "following nobody: readers are served what is here");
        self.relay.waits_for(why);
        self.metrics.connected.set(0);
        self.connected_at = None;
    }
}
