//! `GET /openapi.json`: the description of the HTTP listener. It needs no credential, because it is the same on all nodes.

use axum::Router;
use axum::http::header::{CACHE_CONTROL, CONTENT_TYPE};
use axum::response::IntoResponse;
use axum::routing::get;
use meridian_serve::http::only_get;

/// `tests/services/openapi.rs` holds it to the routes.
const DESCRIPTION: &str = include_str!("../../../docs/reference/openapi.json");

pub(crate) fn routes() -> Router {
    Router::new().route("/openapi.json", get(describe).fallback(only_get))
}

async fn describe() -> impl IntoResponse {
    ([(CONTENT_TYPE, "application/json"), (CACHE_CONTROL, "no-cache")], DESCRIPTION)
}
