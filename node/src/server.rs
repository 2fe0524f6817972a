//! Starts and stops a cluster member.
//!
//! Startup: bind the listeners, serve health and metrics, load the state, serve SDKs and operators.
//!
//! Shutdown: report not ready, hand over leadership while streams end one by one and reads continue, close
//! the listeners, finish requests, stop Raft.

use std::convert::Infallible;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context as _;
use futures::FutureExt as _;
#[cfg(not(feature = "simulation"))]
use futures::future::LocalBoxFuture;
use meridian_control::backup;
use meridian_control::http::console;
use meridian_proto::raft::Backups;
use meridian_replication::platform::{self, adopt};
use meridian_replication::{FatalError, Handle, Options, PeerTls, StartError};
use meridian_serve::adoption::RegistryFile;
use meridian_serve::config::Config;
#[cfg(not(feature = "simulation"))]
use meridian_serve::config::Listen;
use meridian_serve::counters;
use meridian_serve::events::peer_activity;
use meridian_serve::grpc;
use meridian_serve::observability::{host_status, slo, telemetry};
use meridian_serve::reads::streams::Streams;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use tokio::runtime::{self, Runtime};
use tokio::time::{Instant, timeout};
use tokio_util::sync::CancellationToken;

use crate::server::supervisor::{Policy, Supervisor};

#[cfg(not(feature = "simulation"))]
pub mod agent;
mod catch_up;
mod drain;
pub mod edge;
pub mod edge_upstream;
mod events;
mod frontend;
pub mod log;
mod reload;
mod signals;
pub mod supervisor;
pub mod systemd;

pub use frontend::Frontend;
pub use reload::{Load, Reloader};
pub use signals::{Stop, asked_to_stop};

/// The task that reports a fatal replication error.
const REPLICATION: &str = "replication";

/// Spreads the end of streams at shutdown, so that a rolling restart causes no thundering herd.
const STREAM_SHUTDOWN_WINDOW: Duration = Duration::from_secs(3);

/// A stopping node keeps serving at least this long, because load balancers probe about once a second.
const MIN_SHUTDOWN_DELAY: Duration = Duration::from_secs(1);

/// The listen backlog, capped by `net.core.somaxconn`. A restarted application overflows the default of 128,
/// and the kernel then drops connections that clients consider established.
#[cfg(not(feature = "simulation"))]
const LISTEN_BACKLOG: i32 = 4_096;

/// Listeners give their requests five seconds.
const TASK_STOP_TIMEOUT: Duration = Duration::from_secs(6);

/// [`Handle::stop`] takes about five seconds at most, unless the disk hangs.
const REPLICATION_STOP_TIMEOUT: Duration = Duration::from_secs(7);

/// The cluster rejects this node. A restart does not help.
#[derive(Debug, thiserror::Error)]
#[error(transparent)]
pub struct RejectedError(FatalError);

/// Explains a bind error and names the next step.
pub(crate) fn cannot_listen(key: &str, address: SocketAddr, error: io::Error) -> anyhow::Error {
    let hint = match error.kind() {
        io::ErrorKind::AddrInUse => ", which another process holds: stop it, or choose another port",
        io::ErrorKind::AddrNotAvailable => ", which is not an address of this machine: choose one that is",
        io::ErrorKind::PermissionDenied => ", which needs a privilege: choose a port above 1023, or grant it",
        _ => "",
    };
    anyhow::Error::new(error).context(format!("listen.{key}: cannot listen on {address}{hint}"))
}

#[cfg_attr(not(feature = "simulation"), derive(Debug))]
pub struct Listeners {
    /// SDKs, proxies and operators.
    pub grpc: platform::Bound,
    /// Other nodes.
    pub peer: platform::Bound,
    /// Config over HTTP.
    pub http: platform::Bound,
    /// Health and metrics.
    pub admin: platform::Bound,
    /// SDKs and proxies only.
    pub sdk_grpc: Option<platform::Bound>,
    /// Browsers only.
    pub console: Option<platform::Bound>,
}

#[cfg(not(feature = "simulation"))]
impl Listeners {
    pub fn bind(listen: &Listen) -> anyhow::Result<Self> {
        Ok(Self {
            grpc: bind("grpc", listen.grpc)?,
            peer: bind("peer", listen.peer)?,
            http: bind("http", listen.http)?,
            admin: bind("admin", listen.admin)?,
            sdk_grpc: listen.sdk_grpc.map(|address| bind("sdk_grpc", address)).transpose()?,
            console: listen.console.map(|address| bind("console", address)).transpose()?,
        })
    }
}

#[cfg(not(feature = "simulation"))]
fn bind(key: &'static str, address: SocketAddr) -> anyhow::Result<platform::Bound> {
    let failed = |error| cannot_listen(key, address, error);
    let listener = meridian_serve::listener::bind(address).map_err(failed)?;
    // A second `listen` only changes the backlog.
    rustix::net::listen(&listener, LISTEN_BACKLOG).map_err(|error| failed(error.into()))?;
    // Logs the actual port in case of port 0.
    tracing::info!(listener = key, address = %listener.local_addr().map_err(failed)?, "listening");
    Ok(listener)
}

/// Raises the limit of open files to the hard limit and returns it. `None` means unlimited.
fn raise_descriptor_limit() -> Option<u64> {
    let limit = getrlimit(Resource::Nofile);
    let raised = Rlimit { current: limit.maximum, maximum: limit.maximum };
    match setrlimit(Resource::Nofile, raised) {
        Ok(()) => limit.maximum,
        Err(error) => {
            tracing::warn!(%error, limit = limit.current, "the limit of open files stays as it is");
            limit.current
        }
    }
}

/// The serving runtime. Its threads keep the same priority as Raft's: under a flood, a lower one made the p99
/// of reads three to four times worse and publishes no faster.
pub fn runtime() -> io::Result<Runtime> {
    runtime::Builder::new_multi_thread().thread_name("serve").enable_all().build()
}

/// Runs a node until a signal arrives or stdin closes.
#[cfg(not(feature = "simulation"))]
pub fn process(config: Config, reloader: Reloader, until_stdin_closes: bool) -> Process {
    Box::pin(async move {
        let stop = asked_to_stop(until_stdin_closes)?;
        let listeners = Listeners::bind(&config.listen)?;
        run_with(config, listeners, stop, Some(reloader)).await
    })
}

/// A running node, edge or agent. Boxed, because the binary would otherwise compile the daemon's future again.
#[cfg(not(feature = "simulation"))]
pub type Process = LocalBoxFuture<'static, anyhow::Result<()>>;

/// Runs a node until `stop` resolves or a task fails. Needs a multi-threaded runtime.
pub async fn run(
    config: Config,
    listeners: Listeners,
    stop: impl Future<Output = Stop>,
) -> anyhow::Result<()> {
    run_with(config, listeners, stop, None).await
}

async fn run_with(
    config: Config,
    listeners: Listeners,
    stop: impl Future<Output = Stop>,
    reloader: Option<Reloader>,
) -> anyhow::Result<()> {
    let (frontend, mut metrics) = Frontend::new(&config, raise_descriptor_limit())?;
    let levels = slo::ServiceLevels::new(config.region.to_string(), config.objectives);
    levels.register(metrics.registry());
    let counter_errors = counters::register(metrics.registry());
    let backup_metrics = backup::schedule::Metrics::register(metrics.registry());
    let vitals = host_status::Source::new(&config, frontend.places.clone(), frontend.tls_metrics.clone())
        .with_budget(frontend.derived.clone());

    let console = console::Source::default();
    let metrics = Arc::new(metrics);
    let (admin, _stops_admin) =
        frontend.start_admin_listener(&config, listeners.admin, &metrics, &console)?;

    let has_run_before = config.data_dir.join("identity").exists();
    let handle = start_replication(&config, frontend.tls.peers(), listeners.peer).await?;
    let state = grpc::Backend::Member(handle.clone());
    let access = frontend.access(&config, &state);
    let registry_file = RegistryFile::open(&config.data_dir, has_run_before, &access.adoption).await?;
    let (events, last_use) = (access.events.clone(), access.auth.last_use().clone());
    peer_activity::respond_to_peers(&handle, events.clone(), last_use.clone());
    let replica = access.replica.clone();
    let saver = counters::Saver::new(
        &config.data_dir,
        vec![
            Box::new(levels.clone()),
            Box::new(last_use),
            Box::new(access.adoption.edges.clone()),
            Box::new(events),
            Box::new(access.adoption.usage.clone()),
        ],
        move || replica.readiness().is_ready().then(|| replica.catalog().view().directory.clone()),
    );
    let (health, admission) = (frontend.health.clone(), frontend.admission.clone());
    let service = health.service().clone();
    let drainer = drain::Drainer {
        handle: handle.clone(),
        service: service.clone(),
        window: config.drain.window,
        streams: frontend.streams.clone(),
    };
    drainer.begin();
    health.running(state.replica(), state.member().cloned(), config.freshness);
    let prober = slo::Prober::new(handle.clone(), levels.clone(), &config);
    let keeper = slo::Recorder {
        levels,
        tallies: [
            frontend.grpc_metrics.readers().clone(),
            frontend.http_metrics.readers().clone(),
            admission.traffic().failed_reads().clone(),
        ],
        overload_refusals: Box::new(move || admission.refused_deliveries()),
        handle: handle.clone(),
        service: service.clone(),
        stale_after: config.freshness.degraded_after,
    };
    let probe_keys = access.auth.probe_keys().clone();
    // Precedes the listeners, because peers probe this node as soon as it responds.
    probe_keys.set_members(&handle.members());

    let tasks = Supervisor::default();
    let stopping = tasks.stopping();
    tasks.spawn("admin listener", Policy::Essential, unless_stopping(stopping.clone(), admin));
    let failed = {
        let handle = handle.clone();
        async move { Err(handle.failed().await) }
    };
    tasks.spawn(REPLICATION, Policy::Essential, unless_stopping::<FatalError>(stopping.clone(), failed));
    let public = (listeners.grpc, listeners.http, listeners.sdk_grpc);
    frontend.start_listeners(&config, state, &access, public, &console, &tasks)?;
    if let Some(listener) = listeners.console {
        frontend.start_console_listener(&config, listener, &console, &tasks)?;
    }
    tasks.spawn("counters", Policy::Dispensable, saver.run(counter_errors, stopping.clone()));
    tasks.spawn("roster", Policy::Dispensable, registry_file.close_on(stopping.clone()));
    tasks.spawn("slo", Policy::Dispensable, keeper.run(stopping.clone()));
    tasks.spawn("prober", Policy::Dispensable, prober.run(probe_keys, stopping.clone()));
    tasks.spawn("vitals", Policy::Dispensable, host_status::run(vitals, handle.clone(), stopping.clone()));
    tasks.spawn("drain", Policy::Essential, drainer.run(stopping.clone()));
    let shared = telemetry::gossip(frontend.requests.clone(), handle.clone(), stopping.clone());
    tasks.spawn("shared samples", Policy::Dispensable, shared);
    frontend.push_metrics(&config, metrics, &tasks)?;
    if let Some(reloader) = reloader {
        reloader.spawn(&config, &frontend, Some(handle.clone()), &tasks);
    }
    handle.report_settings(config.shared);
    handle.report_backups(Backups::default(), 0);
    if let Some(backup) = config.backup {
        let schedule = backup::schedule::run(handle.clone(), backup, backup_metrics, stopping.clone());
        tasks.spawn("backup schedule", Policy::Dispensable, schedule.map(Ok::<(), Infallible>));
    }
    tasks.spawn("catch-up log", Policy::Dispensable, catch_up::log(health.clone(), stopping.clone()));
    // Last, because it reports that startup is complete.
    if systemd::is_enabled() {
        let raft = handle.clone();
        let told = systemd::report_status(health.clone(), async move || raft.pulse().await, stopping.clone());
        tasks.spawn("systemd", Policy::Essential, told);
    }

    let (may_write, leaves) = tokio::select! {
        asked = stop => {
            tracing::info!("stopping");
            (true, asked == Stop::ForGood)
        }
        failure = tasks.failed() => {
            health.failed(failure.to_string());
            // A node that the cluster rejects has nothing to hand over.
            (failure.task != REPLICATION, false)
        }
    };
    systemd::stopping();
    service.stop(STREAM_SHUTDOWN_WINDOW);
    if may_write {
        tokio::join!(handle.hand_over(), wait_for_streams(&frontend.streams));
    }
    tasks.stop(TASK_STOP_TIMEOUT).await;
    if leaves {
        // Leaves after the listeners have closed, because a removed node receives no more entries.
        handle.leave().await;
    }
    telemetry::expect_raft_to_stop();
    if may_write && timeout(REPLICATION_STOP_TIMEOUT, handle.stop()).await.is_err() {
        tracing::warn!("replication did not stop in time");
    }
    if let Some(export) = frontend.export {
        export.finish().await;
    }
    match (tasks.failed().now_or_never(), handle.failed().now_or_never()) {
        (Some(_), Some(fatal)) if is_rejection(&fatal) => Err(RejectedError(fatal).into()),
        (Some(failure), _) => Err(failure.into()),
        (None, _) => Ok(()),
    }
}

fn is_rejection(fatal: &FatalError) -> bool {
    match fatal {
        FatalError::Wiped(_)
        | FatalError::Removed { .. }
        | FatalError::Retired { .. }
        | FatalError::NotLetIn(_) => true,
        FatalError::Storage(_) | FatalError::Raft(_) => false,
    }
}

/// Waits for the streams to end: at least [`MIN_SHUTDOWN_DELAY`], at most [`STREAM_SHUTDOWN_WINDOW`].
async fn wait_for_streams(streams: &Streams) {
    const POLL_INTERVAL: Duration = Duration::from_millis(50);
    let began = Instant::now();
    while began.elapsed() < MIN_SHUTDOWN_DELAY
        || (streams.open_streams() > 0 && began.elapsed() < STREAM_SHUTDOWN_WINDOW)
    {
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Loads the state off the runtime, because that may take seconds.
async fn start_replication(
    config: &Config,
    tls: Option<PeerTls>,
    listener: platform::Bound,
) -> anyhow::Result<Handle> {
    let options = Options { tls, ..config.replication() };
    #[cfg(feature = "simulation")]
    let started = meridian_replication::start(options, listener).await;
    #[cfg(not(feature = "simulation"))]
    let started = backup::blocking(move || meridian_replication::start(options, listener)).await;
    match started {
        Err(StartError::Rejected(fatal)) => Err(RejectedError(fatal).into()),
        started => started.context("cannot start"),
    }
}

/// Monitors a component that is stopped separately.
async fn unless_stopping<E>(
    stopping: CancellationToken,
    end: impl Future<Output = Result<(), E>>,
) -> Result<(), E> {
    stopping.run_until_cancelled(end).await.unwrap_or(Ok(()))
}

fn adopted(listener: platform::Bound) -> anyhow::Result<platform::TcpListener> {
    adopt(listener).context("cannot start a listener")
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use std::net::{TcpListener, TcpStream};

    use super::*;

    /// The kernel silently drops connections beyond the backlog.
    #[test]
    fn listen_backlog_holds_connection_burst() {
        const HERD: usize = 500;
        let any = "127.0.0.1:0".parse().unwrap();
        let bound = Listeners::bind(&Listen {
            grpc: any,
            peer: any,
            http: any,
            admin: any,
            sdk_grpc: None,
            console: None,
        })
        .unwrap();
        for listener in [bound.grpc, bound.peer, bound.http, bound.admin] {
            let address = listener.local_addr().unwrap();
            let connect = |_| TcpStream::connect_timeout(&address, Duration::from_secs(10));
            let herd = (0..HERD).map(connect).collect::<io::Result<Vec<_>>>();
            assert_eq!(herd.unwrap().len(), HERD);
        }
    }

    #[test]
    fn bind_error_names_listener() {
        let holder = TcpListener::bind("127.0.0.1:0").unwrap();
        let (taken, free) = (holder.local_addr().unwrap(), "127.0.0.1:0".parse().unwrap());
        for index in 0..4 {
            let address = |own| if index == own { taken } else { free };
            let listen = Listen {
                grpc: address(0),
                peer: address(1),
                http: address(2),
                admin: address(3),
                sdk_grpc: None,
                console: None,
            };
            let key = listen.by_key()[index].0;
            let error = format!("{:#}", Listeners::bind(&listen).unwrap_err());
            assert!(error.starts_with(&format!("listen.{key}: cannot listen on {taken}")), "{error}");
            assert!(error.contains("choose another port"), "{error}");
        }
    }
}
