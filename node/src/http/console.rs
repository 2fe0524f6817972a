//! Serves the console, a web page about the cluster.
//!
//! Its files are embedded and public. Its data comes as server-sent events, which [`crate::grpc::console`]
//! authorizes. Connections close after each response and streams are few, so that health probes and scrapers
//! always get a connection.

use std::convert::Infallible;
use std::sync::{Arc, OnceLock};

use axum::Router;
use axum::extract::{Path, State};
use axum::http::header::{
    CACHE_CONTROL, CONNECTION, CONTENT_SECURITY_POLICY, CONTENT_TYPE, HOST, REFERRER_POLICY,
    X_CONTENT_TYPE_OPTIONS,
};
use axum::http::{Extensions, HeaderMap, HeaderName, StatusCode};
use axum::response::sse::{Event, Sse};
use axum::response::{IntoResponse, Redirect, Response};
use axum::routing::get;
use futures::stream;
use tokio::runtime;
use tonic::{Code, Status};

use super::refusal::Refusal;
use crate::auth;
use crate::grpc::console::{Console, Message, Page};

/// Name, media type and text of each file of the page.
const FILES: [(&str, &str, &str); 11] = [
    ("", "text/html; charset=utf-8", include_str!("console/console.html")),
    ("console.css", "text/css; charset=utf-8", include_str!("console/console.css")),
    ("icon.svg", "image/svg+xml", include_str!("console/icon.svg")),
    ("console.js", SCRIPT, include_str!("console/console.js")),
    ("dom.js", SCRIPT, include_str!("console/dom.js")),
    ("link.js", SCRIPT, include_str!("console/link.js")),
    ("words.js", SCRIPT, include_str!("console/words.js")),
    ("cluster.js", SCRIPT, include_str!("console/cluster.js")),
    ("ring.js", SCRIPT, include_str!("console/ring.js")),
    ("project.js", SCRIPT, include_str!("console/project.js")),
    ("levels.js", SCRIPT, include_str!("console/levels.js")),
];

const SCRIPT: &str = "text/javascript; charset=utf-8";

/// Forbids other origins, inline code, and turning text into markup.
const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; \
                      base-uri 'none'; form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'";

/// The console's data source, which is empty until the node runs. Clones share it.
#[derive(Clone, Default)]
pub struct Source(Arc<OnceLock<Backend>>);

struct Backend {
    console: Console,
    /// Polls run here, to keep them off the thread that serves health probes.
    runtime: runtime::Handle,
}

impl Source {
    /// Starts to serve data, on the current runtime.
    pub fn open(&self, console: Console) {
        self.0.get_or_init(|| Backend { console, runtime: runtime::Handle::current() });
    }
}

/// The page at `/console/`, and what it reads.
pub(crate) fn routes() -> Router<Source> {
    let mut router = Router::new()
        .route("/console", get(|| async { Redirect::to("/console/") }))
        .route("/console/events", get(|source, headers, from| events(source, headers, from, None)))
        .route(
            "/console/events/{project}",
            get(|source, headers, from, Path(project)| events(source, headers, from, Some(project))),
        );
    for (name, media_type, text) in FILES {
        router =
            router.route(&format!("/console/{name}"), get(move || async move { file(media_type, text) }));
    }
    router
}

fn file(media_type: &'static str, text: &'static str) -> impl IntoResponse {
    let headers = [
        (CONTENT_TYPE, media_type),
        (CONTENT_SECURITY_POLICY, POLICY),
        (X_CONTENT_TYPE_OPTIONS, "nosniff"),
        (REFERRER_POLICY, "no-referrer"),
        // A cached page of another version might not understand the messages.
        (CACHE_CONTROL, "no-cache"),
        CONNECTION_CLOSE,
    ];
    (headers, text)
}

/// A browser would otherwise hold one of the listener's few connections.
const CONNECTION_CLOSE: (HeaderName, &str) = (CONNECTION, "close");

async fn events(
    State(source): State<Source>,
    headers: HeaderMap,
    extensions: Extensions,
    project: Option<String>,
) -> Response {
    let Some(Backend { console, runtime }) = source.0.get() else {
        return refused(&Status::unavailable(
            "this node is starting, or it is an edge, which has no console",
        ));
    };
    if auth::bearer(&headers).is_none() && !is_local(&headers) {
        return refused(&Status::unauthenticated("send an operator token as `authorization: Bearer …`"));
    }
    let (console, runtime) = (console.clone(), runtime.clone());
    let opened = runtime.spawn(async move { console.open(headers, extensions, project).await });
    match opened.await {
        Ok(Ok(page)) => {
            let messages = stream::unfold(Some(page), move |page| poll(runtime.clone(), page));
            let messages = futures::StreamExt::flat_map(messages, stream::iter);
            ([(CACHE_CONTROL, "no-store"), CONNECTION_CLOSE], Sse::new(messages)).into_response()
        }
        Ok(Err(status)) => refused(&status),
        Err(_) => refused(&Status::unavailable("this node is stopping")),
    }
}

type Events = Vec<Result<Event, Infallible>>;

/// Returns the events of the next poll. An error becomes a final `end` event.
async fn poll(runtime: runtime::Handle, page: Option<Page>) -> Option<(Events, Option<Page>)> {
    let mut page = page?;
    let polled = runtime.spawn(async move { (page.next().await, page) });
    match polled.await.ok()? {
        (Some(Ok(messages)), page) => Some((messages.iter().map(event).collect(), Some(page))),
        (Some(Err(status)), _) => {
            let data =
                serde_json::json!({ "status": http_status(&status).as_u16(), "error": status.message() });
            Some((vec![event(&Message { topic: "end", data })], None))
        }
        (None, _) => None,
    }
}

fn event(message: &Message) -> Result<Event, Infallible> {
    // Compact JSON has no line breaks.
    Ok(Event::default().event(message.topic).data(message.data.to_string()))
}

/// Whether `host` names this machine. This guards an open console against DNS rebinding.
fn is_local(headers: &HeaderMap) -> bool {
    let host = headers.get(HOST).and_then(|host| host.to_str().ok()).unwrap_or_default();
    let name = host.rsplit_once(':').map_or(host, |(name, _)| name);
    matches!(name, "localhost" | "127.0.0.1" | "[::1]")
}

fn refused(status: &Status) -> Response {
    let hint = match status.code() {
        Code::Unauthenticated | Code::PermissionDenied => {
            "a token with the role `reader` is enough: `meridian operator create NAME --role reader`"
        }
        Code::NotFound => "choose another project",
        _ => "try again, or open the console of another node",
    };
    ([CONNECTION_CLOSE], Refusal::new(http_status(status), status.message(), hint)).into_response()
}

fn http_status(status: &Status) -> StatusCode {
    match status.code() {
        Code::Unauthenticated => StatusCode::UNAUTHORIZED,
        Code::PermissionDenied => StatusCode::FORBIDDEN,
        Code::NotFound => StatusCode::NOT_FOUND,
        Code::InvalidArgument => StatusCode::BAD_REQUEST,
        _ => StatusCode::SERVICE_UNAVAILABLE,
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn is_local_accepts_only_loopback_hosts() {
        for (host, expected) in [
            ("127.0.0.1:7403", true),
            ("localhost:7403", true),
            ("localhost", true),
            ("[::1]:7403", true),
            ("rebound.example:7403", false),
            ("127.0.0.1.example", false),
            ("", false),
        ] {
            let headers = HeaderMap::from_iter([(HOST, host.parse().unwrap())]);
            assert_eq!(is_local(&headers), expected, "{host:?}");
        }
    }
}
