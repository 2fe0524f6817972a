//! Keeps the copy of an edge or an agent up to date from one upstream. The client library replaces a lost or stale one.

use std::convert::Infallible;
use std::fs;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use meridian_client::{Error, FreshnessProver, Upstream, UpstreamEvent};
use meridian_model::{KeyId, Version};
use meridian_proto::formats;
use meridian_proto::relay::FollowRequest;
use meridian_replication::edge::{self, EdgeReplica, Receiver, Taken};
use meridian_replication::{BarrierError, Proof, ProofSource, Replica as _, StartError};
use meridian_serve::config::Config;
use meridian_serve::reads::access::Access;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::{Registry, Unit};
use prost::Message as _;
use tokio::sync::Notify;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

/// An upstream that sent invalid state, or that of another cluster, would send it again at once. The pause
/// doubles up to the maximum, because each attempt transfers all rows.
const MIN_INVALID_STATE_BACKOFF: Duration = Duration::from_secs(1);
const MAX_INVALID_STATE_BACKOFF: Duration = Duration::from_secs(60);

#[derive(Clone, Debug, Default)]
pub struct Metrics {
    connected: Gauge,
    connects: Counter,
    received: Counter,
    behind: Counter,
}

impl Metrics {
    pub fn register(registry: &mut Registry) -> Self {
        let metrics = Self::default();
        let registry = registry.sub_registry_with_prefix("meridian_edge");
        registry.register("connected", "1 while connected to an upstream, else 0", metrics.connected.clone());
        registry.register("connects", "Streams opened to an upstream", metrics.connects.clone());
        registry.register_with_unit(
            "received",
            "Bytes of messages about the state, documents compressed",
            Unit::Bytes,
            metrics.received.clone(),
        );
        registry.register(
            "behind",
            "Upstream states ignored because the edge already served a later one",
            metrics.behind.clone(),
        );
        metrics
    }
}

#[derive(Clone, Copy)]
pub(crate) enum Follower {
    Edge,
    #[cfg_attr(feature = "simulation", expect(dead_code, reason = "the simulation has no agents"))]
    Agent {
        key: KeyId,
    },
}

pub(crate) struct UpstreamSync {
    upstream: Upstream,
    /// Ends the stream, because an upstream matches a stream and the proofs of freshness by their credential.
    pub(super) new_token: Arc<Notify>,
    receiver: Receiver,
    /// Whether only this machine can show a key here. An expired key must open nothing over the network.
    is_local: bool,
    replica: EdgeReplica,
    metrics: Metrics,
    invalid_state_backoff: Duration,
    /// Whether the lag of this upstream was logged.
    logged_behind: bool,
    /// The version that an agent has logged last.
    logged_version: Option<Version>,
    logged_refusal: bool,
    /// Only for an agent: a file that exists while the cluster refuses its key, so that a restart does not forget that.
    refusal_file: Option<PathBuf>,
}

pub(crate) async fn open(
    config: &Config,
    follower: Follower,
    upstream: Upstream,
    metrics: Metrics,
) -> Result<(EdgeReplica, UpstreamSync), StartError> {
    let ask = ask(upstream.prover());
    let Config { data_dir, cluster_id, region, listen, .. } = config;
    let (replica, receiver) = match follower {
        Follower::Edge => edge::open(data_dir, cluster_id, region, ask).await?,
        Follower::Agent { key } => edge::open_for_key(data_dir, key, region, ask).await?,
    };
    // The directory exists only now.
    let upstream = match follower {
        Follower::Edge => upstream,
        Follower::Agent { .. } => upstream.keeping(data_dir),
    };
    let sync = UpstreamSync {
        new_token: Arc::default(),
        upstream: upstream.stale_after(config.freshness.degraded_after).taking_patches().duplex(),
        receiver,
        is_local: [listen.grpc, listen.http].iter().chain(&listen.sdk_grpc).all(|it| it.ip().is_loopback()),
        replica: replica.clone(),
        metrics,
        invalid_state_backoff: MIN_INVALID_STATE_BACKOFF,
        logged_behind: false,
        logged_version: None,
        logged_refusal: false,
        refusal_file: matches!(follower, Follower::Agent { .. }).then(|| data_dir.join("refused")),
    };
    Ok((replica, sync))
}

fn ask(prover: FreshnessProver) -> ProofSource {
    Box::new(move |question| {
        let prover = prover.clone();
        Box::pin(async move {
            let state_version = question.oldest_edge.unwrap_or(formats::STATE);
            let answer = prover.prove_as(state_version, question.confirm, question.timeout).await;
            let answer = answer.map_err(|error| BarrierError::Upstream(error.to_string()))?;
            Ok(Proof {
                revision: answer.revision,
                staleness: Duration::from_millis(answer.staleness_ms),
                leader_clock_ms: answer.leader_clock_ms,
            })
        })
    })
}

impl UpstreamSync {
    pub(crate) async fn run(
        mut self,
        access: Arc<Access>,
        stopping: CancellationToken,
    ) -> Result<(), Infallible> {
        self.note_version();
        while stopping.run_until_cancelled(self.step(&access)).await.is_some() {}
        Ok(())
    }

    /// Whether the cluster had refused the key when the agent last ran.
    pub(crate) fn was_refused(&self) -> bool {
        self.refusal_file.as_ref().is_some_and(|file| file.exists())
    }

    fn set_refused(&self, access: &Access, is_refused: bool) {
        let Some(file) = &self.refusal_file else { return };
        access.auth.set_refused_upstream(is_refused);
        // Only a restart depends on the file.
        let _ = if is_refused { fs::write(file, "") } else { fs::remove_file(file) };
    }

    async fn step(&mut self, access: &Access) {
        let clients = &access.adoption.clients;
        self.upstream.holds(self.replica.catalog().view().revision);
        let begin = || FollowRequest { takes_expired_key: self.is_local, ..self.receiver.begin() };
        let news = tokio::select! {
            news = self.upstream.next(begin) => news,
            () = self.new_token.notified() => return self.leave("the credential has changed"),
        };
        match news {
            Ok(UpstreamEvent::Connected { endpoint }) => {
                tracing::info!(%endpoint, "following");
                self.replica.waits_for(format!("{endpoint} has begun to send one"));
                self.metrics.connects.inc();
                self.metrics.connected.set(1);
                self.logged_behind = false;
                self.logged_refusal = false;
            }
            Ok(UpstreamEvent::Message(message)) => {
                self.metrics.received.inc_by(message.encoded_len() as u64);
                match self.receiver.take(*message).await {
                    Ok(Taken::Part) => {}
                    Ok(Taken::Shown(_)) => {
                        clients.set_ignores_upstream(false);
                        // The state that has arrived no longer has the revoked keys.
                        if access.auth.is_refused_upstream() {
                            self.set_refused(access, false);
                        }
                        self.invalid_state_backoff = MIN_INVALID_STATE_BACKOFF;
                        self.note_version();
                    }
                    Ok(Taken::Behind { told, shown }) => {
                        clients.set_ignores_upstream(true);
                        self.note_behind(told, shown);
                    }
                    Err(error) => {
                        self.leave(&error.to_string());
                        sleep(self.invalid_state_backoff).await;
                        self.invalid_state_backoff =
                            (self.invalid_state_backoff * 2).min(MAX_INVALID_STATE_BACKOFF);
                    }
                }
            }
            Ok(UpstreamEvent::Disconnected { endpoint, why, .. }) => {
                self.note_lost(&format!("{endpoint}: {why}"))
            }
            Err(refused @ Error::PermissionDenied { .. }) => {
                self.set_refused(access, true);
                self.note_refused(&refused.to_string());
            }
            Err(error) => self.note_lost(&error.to_string()),
        }
    }

    fn note_version(&mut self) {
        let Some(key) = self.receiver.key() else { return };
        let view = self.replica.catalog().view();
        let Some(environment) = view.directory.key_by_id(key).map(|key| &key.environment) else { return };
        let version = view.served(environment).map_or(0, |served| served.release.version);
        if self.logged_version.replace(version) != Some(version) {
            match version {
                0 => tracing::warn!(%environment, "the environment has no version yet: publish one"),
                _ => tracing::info!(%environment, version, "serving"),
            }
        }
    }

    /// Logs once, because the refusal repeats until an operator acts.
    fn note_refused(&mut self, why: &str) {
        if !std::mem::replace(&mut self.logged_refusal, true) {
            tracing::error!(
                why,
                "the upstream refuses the credential, so no change arrives: replace its file, or restart with a valid one"
            );
        }
        self.replica.waits_for(why);
        self.metrics.connected.set(0);
    }

    /// Usually brief, while a restarted upstream catches up.
    fn note_behind(&mut self, told: u64, shown: u64) {
        self.metrics.behind.inc();
        if !std::mem::replace(&mut self.logged_behind, true) {
            tracing::warn!(
                told,
                shown,
                "the upstream has an earlier state than the copy: ignored until it has caught up; if the cluster \
                 was created anew, empty this edge's data_dir or this agent's --cache-dir"
            );
        }
    }

    fn leave(&mut self, why: &str) {
        match self.upstream.leave(why) {
            Some(UpstreamEvent::Disconnected { endpoint, why, .. }) => {
                self.note_lost(&format!("{endpoint}: {why}"))
            }
            _ => self.note_lost(why),
        }
    }

    fn note_lost(&mut self, why: &str) {
        if self.replica.readiness().is_ready() {
            tracing::warn!(why, "no upstream: serving the local copy")
        } else {
            tracing::warn!(why, "no upstream, and no copy: clients get no config")
        }
        self.replica.waits_for(why);
        self.metrics.connected.set(0);
    }
}
