//! A node from start to end: what is brought up in which order, and how it is taken down.
//!
//! Up: listeners are bound, health and metrics answer, what is on disk is read, SDKs and operators are let in. Down:
//! not ready any more, leadership handed over while streams are ended with `UNAVAILABLE` one by one and reads are still
//! answered, listeners closed, requests finished, Raft stopped and the catalog flushed. A node whose storage failed
//! writes nothing more.

use std::convert::Infallible;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context as _;
use futures::FutureExt as _;
#[cfg(not(feature = "simulation"))]
use futures::future::LocalBoxFuture;
use meridian_replication::platform::{self, adopt};
use meridian_replication::{Fatal, Handle, Options, PeerTls};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use tokio::runtime::{self, Runtime};
use tokio::time::{Instant, timeout};
use tokio_util::sync::CancellationToken;

use crate::backup;
use crate::config::Config;
#[cfg(not(feature = "simulation"))]
use crate::config::Listen;
use crate::events::peer_activity;
use crate::grpc;
use crate::http;
use crate::observability::host_status;
use crate::observability::slo;
use crate::observability::telemetry;
use crate::reads::streams::Streams;
use crate::server::supervisor::{Policy, Supervisor};

mod drain;
pub mod edge;
pub mod edge_upstream;
mod frontend;
mod signals;
pub mod supervisor;
pub mod systemd;

pub use frontend::Frontend;
pub use signals::{Stop, asked_to_stop};

/// The task that ends when replication cannot go on.
const REPLICATION: &str = "replication";

/// When a node stops, its streams end spread over this time: a rolling restart makes no herd, and whoever runs the
/// process need not wait for long.
const STREAMS_END: Duration = Duration::from_secs(3);

/// At least so long a node that stops says that it is not ready, and answers all the same: balancers ask once a second
/// or so, and until they have, they send readers here.
const LEAD: Duration = Duration::from_secs(1);

/// Connections that may wait in the kernel to be accepted; it takes no more than `net.core.somaxconn`. Of those that find
/// no room it forgets some that believe they are connected, and a client that then waits for the node waits for ever. The
/// standard library asks for 128, which a restarted application fills.
#[cfg(not(feature = "simulation"))]
const ACCEPT_QUEUE: i32 = 4_096;

/// Every listener gives its requests five seconds to finish; then it must be gone.
const TASKS_END: Duration = Duration::from_secs(6);

/// [`Handle::stop`] is bounded by about five seconds. A disk that hangs is not.
const REPLICATION_STOPS: Duration = Duration::from_secs(7);

/// The other members do not take this node as it is: starting it again would not change that.
#[derive(Debug, thiserror::Error)]
#[error(transparent)]
pub struct Unwelcome(Fatal);

/// Why nothing listens on an address that the configuration names, and the way out.
pub(crate) fn cannot_listen(key: &str, address: SocketAddr, error: io::Error) -> anyhow::Error {
    let way_out = match error.kind() {
        io::ErrorKind::AddrInUse => ", which another process holds: stop it, or choose another port",
        io::ErrorKind::AddrNotAvailable => ", which is no address of this machine: choose one that is",
        io::ErrorKind::PermissionDenied => ", which takes a right: choose a port above 1023, or grant it",
        _ => "",
    };
    anyhow::Error::new(error).context(format!("listen.{key}: cannot listen on {address}{way_out}"))
}

/// The four listeners, bound.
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
}

#[cfg(not(feature = "simulation"))]
impl Listeners {
    /// Binds all of them, or none.
    pub fn bind(listen: &Listen) -> anyhow::Result<Self> {
        Ok(Self {
            grpc: bind("grpc", listen.grpc)?,
            peer: bind("peer", listen.peer)?,
            http: bind("http", listen.http)?,
            admin: bind("admin", listen.admin)?,
        })
    }
}

#[cfg(not(feature = "simulation"))]
fn bind(key: &'static str, address: SocketAddr) -> anyhow::Result<platform::Bound> {
    let failed = |error| cannot_listen(key, address, error);
    let listener = platform::Bound::bind(address).map_err(failed)?;
    // Once more, which only changes the length of the queue.
    rustix::net::listen(&listener, ACCEPT_QUEUE).map_err(|error| failed(error.into()))?;
    // Port 0 has become a real one.
    tracing::info!(listener = key, address = %listener.local_addr().map_err(failed)?, "listening");
    Ok(listener)
}

/// Lets this process open as many files as the system allows it: each SDK connection is one, and so is each file of
/// the log, for which one must be left. Tells how many that are; `None` for no limit.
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

/// The runtime that a node is to run on. Raft has threads of its own, and these are not made nicer than they are: beside a
/// flood that made the slowest of a hundred reads take three to four times as long, and publishes no faster.
pub fn runtime() -> io::Result<Runtime> {
    runtime::Builder::new_multi_thread().thread_name("serve").enable_all().build()
}

/// Runs a node as a process of its own, until it is asked to stop by a signal, or by the end of stdin.
#[cfg(not(feature = "simulation"))]
pub fn process(config: Config, until_stdin_closes: bool) -> Process {
    Box::pin(async move {
        let stop = asked_to_stop(until_stdin_closes)?;
        let listeners = Listeners::bind(&config.listen)?;
        run(config, listeners, stop).await
    })
}

/// A node or an edge that runs. Boxed, because an `async fn` is compiled where it is awaited: the binary would compile the
/// whole daemon once more.
#[cfg(not(feature = "simulation"))]
pub type Process = LocalBoxFuture<'static, anyhow::Result<()>>;

/// Runs a node until `stop`, or until it cannot go on. Needs a runtime with several threads.
pub async fn run(
    config: Config,
    listeners: Listeners,
    stop: impl Future<Output = Stop>,
) -> anyhow::Result<()> {
    let (front, mut metrics) = Frontend::new(&config, raise_descriptor_limit())?;
    let levels = slo::Levels::new(config.region.to_string(), config.objectives);
    levels.register(metrics.registry());
    let backup_metrics = backup::schedule::Metrics::register(metrics.registry());
    let vitals = host_status::Source::new(&config, front.places.clone(), front.tls_metrics.clone());

    let console = http::console::Source::default();
    let admin_stopping = CancellationToken::new();
    let _stops_admin = admin_stopping.clone().drop_guard();
    let metrics = Arc::new(metrics);
    let admin =
        front.answer_probes(&config, listeners.admin, metrics.clone(), console.clone(), admin_stopping)?;

    let handle = start_replication(&config, front.tls.peers(), listeners.peer).await?;
    let state = grpc::Backend::Member(handle.clone());
    let access = front.access(&config, &state);
    peer_activity::answer_others(&handle, access.events.clone(), front.admission.clone());
    let (health, streams, admission) = (front.health.clone(), front.streams.clone(), front.admission.clone());
    let service = health.service().clone();
    let drainer = drain::Drainer {
        handle: handle.clone(),
        service: service.clone(),
        window: config.drain.window,
        streams: streams.clone(),
    };
    drainer.begin();
    health.running(state.replica(), state.member().cloned(), config.freshness);
    let prober = slo::Prober::new(handle.clone(), levels.clone(), &config);
    let keeper = slo::Keeper {
        levels,
        sources: slo::Sources {
            tallies: [front.grpc_metrics.readers().clone(), front.http_metrics.readers().clone()],
            overload_refusals: Box::new(move || admission.refused_by_node() + streams.refused_by_node()),
        },
        handle: handle.clone(),
        service: service.clone(),
        stale_after: config.freshness.degraded_after,
    };
    let canaries = access.auth.canaries().clone();
    // Before anybody can ask: other nodes look at this one as soon as it answers.
    canaries.follow(&handle.members());

    let tasks = Supervisor::default();
    let stopping = tasks.stopping();
    tasks.spawn("admin listener", Policy::Essential, unless_stopping(stopping.clone(), admin));
    let failed = {
        let handle = handle.clone();
        async move { Err(handle.failed().await) }
    };
    tasks.spawn(REPLICATION, Policy::Essential, unless_stopping::<Fatal>(stopping.clone(), failed));
    front.start_listeners(&config, state, &access, (listeners.grpc, listeners.http), &console, &tasks)?;
    tasks.spawn("slo", Policy::Dispensable, keeper.run(stopping.clone()));
    tasks.spawn("prober", Policy::Dispensable, prober.run(canaries, stopping.clone()));
    tasks.spawn("vitals", Policy::Dispensable, host_status::keep(vitals, handle.clone(), stopping.clone()));
    tasks.spawn("drain", Policy::Essential, drainer.run(stopping.clone()));
    let shared = telemetry::share(front.requests.clone(), handle.clone(), stopping.clone());
    tasks.spawn("shared samples", Policy::Dispensable, shared);
    front.push_metrics(&config, metrics, &tasks)?;
    if let Some(config) = config.backup {
        let schedule = backup::schedule::run(handle.clone(), config, backup_metrics, stopping.clone());
        tasks.spawn("backup schedule", Policy::Dispensable, schedule.map(Ok::<(), Infallible>));
    }
    // The last, since what it says first is that all of this is there.
    if systemd::listens() {
        let raft = handle.clone();
        let told = systemd::keep_told(health.clone(), async move || raft.pulse().await, stopping.clone());
        tasks.spawn("systemd", Policy::Essential, told);
    }

    let (may_write, leaves) = tokio::select! {
        asked = stop => {
            tracing::info!("stopping");
            (true, asked == Stop::ForGood)
        }
        failure = tasks.failed() => {
            health.failed(failure.to_string());
            // After a write that failed, nobody knows what the next one would do.
            (failure.task != REPLICATION, false)
        }
    };
    systemd::stopping();
    service.stop(STREAMS_END);
    if may_write {
        tokio::join!(handle.hand_over(), let_go(&front.streams));
    }
    tasks.stop(TASKS_END).await;
    if leaves {
        // Now that nobody minds that it hears no more: what leaves gets no log.
        handle.leave().await;
    }
    if may_write && timeout(REPLICATION_STOPS, handle.stop()).await.is_err() {
        tracing::warn!("replication did not stop in time");
    }
    if let Some(export) = front.export {
        export.finish().await;
    }
    match (tasks.failed().now_or_never(), handle.failed().now_or_never()) {
        (Some(_), Some(fatal)) if is_unwelcome(&fatal) => Err(Unwelcome(fatal).into()),
        (Some(failure), _) => Err(failure.into()),
        (None, _) => Ok(()),
    }
}

fn is_unwelcome(fatal: &Fatal) -> bool {
    match fatal {
        Fatal::Wiped(_) | Fatal::Removed { .. } | Fatal::NotLetIn(_) => true,
        Fatal::Storage(_) | Fatal::Raft(_) => false,
    }
}

/// Waits until no stream is open, for as long as they may take to end, and for a while in any case.
async fn let_go(streams: &Streams) {
    /// Coarse enough to cost nothing.
    const LOOK_INTERVAL: Duration = Duration::from_millis(50);
    let began = Instant::now();
    while began.elapsed() < LEAD || (streams.open_streams() > 0 && began.elapsed() < STREAMS_END) {
        tokio::time::sleep(LOOK_INTERVAL).await;
    }
}

/// Reads what is on disk, which may take seconds, beside the runtime.
async fn start_replication(
    config: &Config,
    tls: Option<PeerTls>,
    listener: platform::Bound,
) -> anyhow::Result<Handle> {
    let options = Options { tls, ..config.replication() };
    #[cfg(feature = "simulation")]
    return meridian_replication::start(options, listener).await.context("cannot start");
    #[cfg(not(feature = "simulation"))]
    match tokio::task::spawn_blocking(move || meridian_replication::start(options, listener)).await {
        Ok(started) => started.context("cannot start"),
        Err(panicked) => std::panic::resume_unwind(panicked.into_panic()),
    }
}

/// Watches over what runs on threads of its own, and is stopped in its own turn.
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

    /// Whoever finds the queue full hears nothing: the kernel drops what it sends.
    #[test]
    fn a_herd_finds_room_before_anybody_accepts() {
        const HERD: usize = 500;
        let any = "127.0.0.1:0".parse().unwrap();
        let bound = Listeners::bind(&Listen { grpc: any, peer: any, http: any, admin: any }).unwrap();
        for listener in [bound.grpc, bound.peer, bound.http, bound.admin] {
            let address = listener.local_addr().unwrap();
            let connect = |_| TcpStream::connect_timeout(&address, Duration::from_secs(10));
            let herd = (0..HERD).map(connect).collect::<io::Result<Vec<_>>>();
            assert_eq!(herd.unwrap().len(), HERD);
        }
    }

    #[test]
    fn a_port_in_use_is_named_with_its_listener() {
        let holder = TcpListener::bind("127.0.0.1:0").unwrap();
        let (taken, free) = (holder.local_addr().unwrap(), "127.0.0.1:0".parse().unwrap());
        for place in 0..4 {
            let address = |own| if place == own { taken } else { free };
            let listen = Listen { grpc: address(0), peer: address(1), http: address(2), admin: address(3) };
            let key = listen.by_key()[place].0;
            let error = format!("{:#}", Listeners::bind(&listen).unwrap_err());
            assert!(error.starts_with(&format!("listen.{key}: cannot listen on {taken}")), "{error}");
            assert!(error.contains("choose another port"), "{error}");
        }
    }
}
