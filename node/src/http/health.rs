//! `GET /healthz`: whether a client that can choose another region should come here.
//!
//! The public listener serves it without a credential, so that a health check outside the region can ask. The
//! response therefore gives no details.

use axum::Router;
use axum::extract::State;
use axum::http::StatusCode;
use axum::http::header::CACHE_CONTROL;
use axum::response::IntoResponse;
use axum::routing::get;

use crate::lifecycle::Health;

pub(crate) fn routes() -> Router<Health> {
    Router::new().route("/healthz", get(check).fallback(super::only_get))
}

async fn check(State(health): State<Health>) -> impl IntoResponse {
    let (status, text) = match (health.ready(), health.fresh()) {
        (Ok(()), true) => (StatusCode::OK, "ok\n"),
        (Ok(()), false) => (StatusCode::SERVICE_UNAVAILABLE, "stale\n"),
        (Err(_), _) => (StatusCode::SERVICE_UNAVAILABLE, "not ready\n"),
    };
    (status, [(CACHE_CONTROL, "no-store")], text)
}
