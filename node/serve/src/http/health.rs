//! `GET /healthz` tells whether a client that can choose another region should come here. `GET /readyz` tells
//! whether a balancer within the region should send clients here.
//!
//! The public listener serves both without a credential, so the responses give no details.

use axum::Router;
use axum::extract::State;
use axum::http::StatusCode;
use axum::http::header::CACHE_CONTROL;
use axum::response::IntoResponse;
use axum::routing::get;

use crate::lifecycle::Health;

pub fn routes() -> Router<Health> {
    Router::new().route("/healthz", get(check).fallback(super::only_get))
}

/// The admin listener has its own `/readyz`, which gives the reason.
pub fn public_routes() -> Router<Health> {
    routes().route("/readyz", get(readiness).fallback(super::only_get))
}

async fn readiness(State(health): State<Health>) -> impl IntoResponse {
    let (status, text) = match health.ready() {
        Ok(()) => (StatusCode::OK, "ok\n"),
        Err(_) => (StatusCode::SERVICE_UNAVAILABLE, "not ready\n"),
    };
    (status, [(CACHE_CONTROL, "no-store")], text)
}

async fn check(State(health): State<Health>) -> impl IntoResponse {
    let (status, text) = match (health.ready(), health.fresh()) {
        (Ok(()), true) => (StatusCode::OK, "ok\n"),
        (Ok(()), false) => (StatusCode::SERVICE_UNAVAILABLE, "stale\n"),
        (Err(_), _) => (StatusCode::SERVICE_UNAVAILABLE, "not ready\n"),
    };
    (status, [(CACHE_CONTROL, "no-store")], text)
}
