//! The admin listener: liveness, readiness, freshness, metrics, the console and its routes.
//!
//! It has its own thread and runtime, so that it responds while the node is overloaded.

use std::io;
use std::sync::Arc;

use axum::extract::State;
use axum::http::header::{ACCEPT, CONTENT_TYPE};
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use axum::{Json, Router};
use meridian_api::views::ServiceLevels;
use meridian_control::http::console;
use meridian_replication::platform;
use meridian_serve::http::health;
use meridian_serve::http::names::Names;
use meridian_serve::lifecycle::{Health, HealthError};
use meridian_serve::listener;
use meridian_serve::observability::metrics::{Format, Metrics};
use meridian_serve::observability::slo;
use meridian_serve::reads::consistency::Stamper;
use serde_json::json;
use tokio::runtime;
use tokio::sync::oneshot;
use tokio_util::sync::CancellationToken;

use super::runbooks;

/// Enough for probes, scrapers and a few operators. SDK connections have a separate limit.
pub const CONNECTIONS: usize = 64;

const INDEX: &str = "/console/ a page about the cluster, for people\n\
                     /livez    200 while this process should be left alone\n\
                     /readyz   200 while SDKs may be sent here, else 503 and why\n\
                     /freshz   200 while this node is known to be fresh enough, else 503; how fresh, as JSON\n\
                     /healthz  200 while this node is both ready and fresh, else 503\n\
                     /runbooks/NAME.md  the runbook of an alert\n\
                     /metrics  numbers, for Prometheus\n\
                     /objects/PROJECT/ENV  reads (GET) or changes (POST) flags, with a token\n\
                     /history, /compare and /evaluate, each with /PROJECT/ENV  tell more about flags, with a token\n\
                     /rollout/PROJECT/ENV  pauses, resumes, advances or aborts a rollout (POST), with a token\n\
                     /slo      how well all nodes keep what was promised, as JSON\n";

#[derive(Clone)]
pub(crate) struct Node {
    health: Health,
    metrics: Arc<Metrics>,
    names: Names,
    /// The serving runtime. Peer connections live there and must not move to this thread.
    runtime: runtime::Handle,
}

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("adopting the listener")]
    Machine(#[from] io::Error),
    #[error("its thread panicked")]
    Panicked,
}

/// Starts the thread. The returned future resolves when the listener ends.
pub fn spawn(
    listener: platform::Bound,
    health: Health,
    metrics: Arc<Metrics>,
    names: Names,
    console: console::Source,
    options: listener::Options,
    stopping: CancellationToken,
) -> Result<impl Future<Output = Result<(), Error>> + Send + 'static, io::Error> {
    let (ended, end) = oneshot::channel();
    let node = Node { health, metrics, names, runtime: runtime::Handle::current() };
    platform::spawn_apart("admin", async move {
        let served = async {
            let listener = platform::adopt(listener)?;
            let healthz = health::routes().with_state(node.health.clone());
            let calls = console::routes();
            let router = routes().with_state(node).merge(healthz).merge(calls.with_state(console));
            let Ok(()) = listener::serve_router(listener, router, options, stopping).await;
            io::Result::Ok(())
        };
        let served = served.await;
        // The receiver is gone if the process is exiting.
        let _ = ended.send(served);
    })?;
    Ok(async move { end.await.map_err(|_| Error::Panicked)?.map_err(Error::from) })
}

pub(crate) fn routes() -> Router<Node> {
    Router::new()
        .route("/", get(index))
        .route("/livez", get(|State(node): State<Node>| async move { verdict(node.health.live()) }))
        .route("/readyz", get(|State(node): State<Node>| async move { verdict(node.health.ready()) }))
        .route("/freshz", get(|State(node): State<Node>| async move { freshness(&node.health) }))
        .route(
            "/metrics",
            get(|State(node): State<Node>, headers: HeaderMap| async move { page(&node, &headers) }),
        )
        .route("/slo", get(levels))
        .merge(runbooks::routes())
        .fallback(|| async { (StatusCode::NOT_FOUND, INDEX) })
}

/// The routes of `listen.console`. Each of them needs a token, or tells nothing about the cluster but its issuers and health.
pub(crate) fn console_alone(source: console::Source, health: Health) -> Router {
    let router = console::routes().route("/", get(|| async { console::to_console() }));
    let router = router.merge(runbooks::routes()).with_state(source);
    router.merge(health::routes().with_state(health))
}

/// Redirects browsers to the console. Other clients get a list of paths.
async fn index(headers: HeaderMap) -> Response {
    if runbooks::is_browser(&headers) { console::to_console().into_response() } else { INDEX.into_response() }
}

fn verdict(verdict: Result<(), HealthError>) -> impl IntoResponse {
    match verdict {
        Ok(()) => (StatusCode::OK, "ok\n".to_owned()),
        Err(unfit) => (StatusCode::SERVICE_UNAVAILABLE, format!("{unfit}\n")),
    }
}

/// A node that is still loading its state is not fresh.
fn freshness(health: &Health) -> impl IntoResponse + use<> {
    let Some((replica, bounds)) = health.freshness() else {
        let starting = json!({ "fresh": false, "degraded": HealthError::Starting.to_string() });
        return (StatusCode::SERVICE_UNAVAILABLE, Json(starting));
    };
    let stamp = Stamper::new(replica, bounds).look().1;
    let freshness = stamp.freshness();
    let fresh = stamp.staleness.is_some_and(|staleness| staleness <= bounds.bound);
    let shown = json!({
        "fresh": fresh,
        "staleness_ms": freshness.staleness_ms,
        "bound_ms": bounds.bound.as_millis(),
        "fresh_as_of_ms": freshness.fresh_as_of_ms,
        "revision": freshness.revision,
        "leader": health.handle().and_then(|handle| handle.leader()),
        "degraded": stamp.degraded(),
    });
    (if fresh { StatusCode::OK } else { StatusCode::SERVICE_UNAVAILABLE }, Json(shown))
}

fn page(node: &Node, headers: &HeaderMap) -> impl IntoResponse + use<> {
    let format = Format::of(headers.get(ACCEPT).and_then(|accept| accept.to_str().ok()));
    ([(CONTENT_TYPE, format.content_type())], node.names.viewer(headers).metrics(&node.metrics.text(format)))
}

async fn levels(State(node): State<Node>, headers: HeaderMap) -> Response {
    let starting =
        || (StatusCode::SERVICE_UNAVAILABLE, format!("{}\n", HealthError::Starting)).into_response();
    let Some(handle) = node.health.handle().cloned() else {
        return match node.health.replica() {
            Some(_) => {
                (StatusCode::NOT_FOUND, "an edge keeps no service levels: ask a node\n").into_response()
            }
            None => starting(),
        };
    };
    let asked = node.runtime.spawn(async move { slo::of_cluster(&handle).await });
    // Fails only when the runtime shuts down.
    let Ok(mut levels) = asked.await else { return starting() };
    let viewer = node.names.viewer(&headers);
    levels.levels.retain(|level| level.project.is_empty() || viewer.sees(&level.project));
    Json(ServiceLevels::new(levels, true)).into_response()
}
