//! Starts and stops an edge or an agent: the frontend of a node over a copy of an upstream's state.
//!
//! The edge serves its copy on disk before it connects upstream. It shuts down like a member, without Raft.

use std::sync::Arc;
use std::time::Duration;

use anyhow::Context as _;
use futures::FutureExt as _;
use meridian_control::http::console;
use meridian_ctl::{Connection, Reloaded, TlsFiles};
use meridian_replication::platform;
use meridian_serve::adoption::RegistryFile;
use meridian_serve::config::edge::UpstreamFiles;
use meridian_serve::config::{Config, Edge};
use meridian_serve::grpc;
use tokio::sync::Notify;
use tokio::time::timeout;

use super::frontend::Frontend;
use super::reload::Reloader;
#[cfg(not(feature = "simulation"))]
use super::{Process, asked_to_stop};
use super::{
    STREAM_SHUTDOWN_WINDOW, Stop, TASK_STOP_TIMEOUT, raise_descriptor_limit, unless_stopping,
    wait_for_streams,
};
use crate::server::edge_upstream::{self, Follower};
use crate::server::supervisor::{Policy, Supervisor};
use crate::server::systemd;

/// systemd holds an application back this long for its agent's first config, and then lets it start with defaults.
const FIRST_COPY_TIMEOUT: Duration = Duration::from_secs(10);

#[cfg_attr(not(feature = "simulation"), derive(Debug))]
pub struct Listeners {
    /// SDKs, proxies and further edges.
    pub grpc: platform::Bound,
    /// Config over HTTP.
    pub http: platform::Bound,
    /// Health and metrics.
    pub admin: platform::Bound,
    /// SDKs and proxies only.
    pub sdk_grpc: Option<platform::Bound>,
}

#[cfg(not(feature = "simulation"))]
impl Listeners {
    pub fn bind(listen: &meridian_serve::config::Listen) -> anyhow::Result<Self> {
        Ok(Self {
            grpc: super::bind("grpc", listen.grpc)?,
            http: super::bind("http", listen.http)?,
            admin: super::bind("admin", listen.admin)?,
            sdk_grpc: listen.sdk_grpc.map(|address| super::bind("sdk_grpc", address)).transpose()?,
        })
    }
}

/// Runs an edge until a signal arrives or stdin closes.
#[cfg(not(feature = "simulation"))]
pub fn process(edge: Edge, reloader: Reloader, until_stdin_closes: bool) -> Process {
    Box::pin(async move {
        let stop = asked_to_stop(until_stdin_closes)?;
        let listeners = Listeners::bind(&edge.common.listen)?;
        let upstream = connection(&edge);
        run_with(edge.common, upstream, Follower::Edge, listeners, stop, Some(reloader)).await
    })
}

/// Runs an edge until `stop` resolves or a task fails. Needs a multi-threaded runtime.
pub async fn run(edge: Edge, listeners: Listeners, stop: impl Future<Output = Stop>) -> anyhow::Result<()> {
    let upstream = connection(&edge);
    run_with(edge.common, upstream, Follower::Edge, listeners, stop, None).await
}

fn connection(edge: &Edge) -> Connection {
    let UpstreamFiles { token, ca, certificate, key } = edge.upstream_files.clone();
    Connection::of_files(edge.upstream.clone(), token, TlsFiles { ca, certificate, key })
}

pub(super) async fn run_with(
    config: Config,
    connection: Connection,
    follower: Follower,
    listeners: Listeners,
    stop: impl Future<Output = Stop>,
    reloader: Option<Reloader>,
) -> anyhow::Result<()> {
    let (frontend, mut metrics) = Frontend::new(&config, raise_descriptor_limit())?;
    let edge_metrics = edge_upstream::Metrics::register(metrics.registry());
    let console = console::Source::default();
    let metrics = Arc::new(metrics);
    let (admin, _stops_admin) =
        frontend.start_admin_listener(&config, listeners.admin, &metrics, &console)?;

    let client = connection.clone().client().context("cannot follow the upstream")?;
    let upstream = match follower {
        Follower::Edge => client.upstream(),
        Follower::Agent { .. } => client.agent_upstream(),
    };
    let followed = upstream.prover();
    let (replica, sync) = edge_upstream::open(&config, follower, upstream, edge_metrics).await?;
    let state = match follower {
        Follower::Edge => grpc::Backend::Edge(replica.clone(), followed),
        Follower::Agent { .. } => grpc::Backend::Agent(replica.clone(), followed),
    };
    let health = frontend.health.clone();
    let access = frontend.access(&config, &state);
    health.running(state.replica(), state.member().cloned(), config.freshness);

    let tasks = Supervisor::default();
    let stopping = tasks.stopping();
    tasks.spawn("admin listener", Policy::Essential, unless_stopping(stopping.clone(), admin));
    // An agent saves no client registry, because its applications usually restart with it.
    if let Follower::Edge = follower {
        let has_run_before = access.replica.catalog().view().revision > 0;
        let registry_file = RegistryFile::open(&config.data_dir, has_run_before, &access.adoption).await?;
        tasks.spawn(
            "roster",
            Policy::Dispensable,
            registry_file.close_on(access.adoption.signed_off.clone()),
        );
    }
    let public = (listeners.grpc, listeners.http, listeners.sdk_grpc);
    access.auth.set_refused_upstream(sync.was_refused());
    frontend.start_listeners(&config, state, &access, public, &console, &tasks)?;
    frontend.push_metrics(&config, metrics, &tasks)?;
    if let Some(reloader) = reloader {
        reloader.spawn(&config, &frontend, None, &tasks);
        let new_token = sync.new_token.clone();
        let loading = connection.keep_loaded(client, move |reloaded| note_reloaded(&reloaded, &new_token));
        tasks.spawn("credentials", Policy::Dispensable, unless_stopping(stopping.clone(), loading.map(Err)));
    }
    tasks.spawn("follower", Policy::Essential, sync.run(access.clone(), stopping.clone()));
    let awaited = replica.clone();
    let proving = async move { replica.keep_proving().await };
    let proving = unless_stopping::<std::convert::Infallible>(stopping.clone(), proving.map(Ok));
    tasks.spawn("freshness", Policy::Essential, proving);
    if systemd::is_enabled() {
        let told = systemd::report_status(health.clone(), async || (), stopping.clone());
        let stopping = stopping.clone();
        tasks.spawn("systemd", Policy::Essential, async move {
            if let Follower::Agent { .. } = follower {
                stopping.run_until_cancelled(timeout(FIRST_COPY_TIMEOUT, awaited.wait_for_copy())).await;
            }
            told.await
        });
    }

    tokio::select! {
        _ = stop => tracing::info!("stopping"),
        failure = tasks.failed() => health.failed(failure.to_string()),
    }
    systemd::stopping();
    health.service().stop(STREAM_SHUTDOWN_WINDOW);
    wait_for_streams(&frontend.streams).await;
    tasks.stop(TASK_STOP_TIMEOUT).await;
    if let Some(export) = frontend.export {
        export.finish().await;
    }
    match tasks.failed().now_or_never() {
        Some(failure) => Err(failure.into()),
        None => Ok(()),
    }
}

fn note_reloaded(reloaded: &Reloaded, new_token: &Notify) {
    match reloaded {
        Reloaded::Token => {
            tracing::info!("{reloaded}");
            new_token.notify_one();
        }
        Reloaded::Certificates => tracing::info!("{reloaded}"),
        Reloaded::Failed(_) => tracing::error!("{reloaded}"),
    }
}
