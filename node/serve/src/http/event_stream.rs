//! The response that carries server-sent events.

use axum::body::Body;
use axum::http::StatusCode;
use axum::response::{IntoResponse as _, Response};

/// The range of seconds after which a refused `EventSource` comes back.
const RETRY_AFTER_S: std::ops::Range<u32> = 5..20;

pub(crate) fn response(events: Body) -> Response {
    // The last one turns off nginx's response buffering.
    let headers =
        [("content-type", "text/event-stream"), ("cache-control", "no-store"), ("x-accel-buffering", "no")];
    (headers, events).into_response()
}

/// Turns a refusal into a stream that ends at once. Its comment has the real status.
pub(super) fn for_event_source(answer: Response) -> Response {
    match answer.status() {
        StatusCode::OK | StatusCode::METHOD_NOT_ALLOWED => answer,
        status => response(format!(": {status}\nretry: {}000\n\n", fastrand::u32(RETRY_AFTER_S)).into()),
    }
}
