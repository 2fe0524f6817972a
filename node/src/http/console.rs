//! Serves the console: a web page about the cluster, and one for flags.
//!
//! Its files are embedded and public. Its data comes as server-sent events, which [`crate::console`]
//! authorizes. Connections close after each response and streams are few, so that health probes and scrapers
//! always get a connection.

use std::convert::Infallible;

use axum::extract::{Path, Request, State};
use axum::http::header::{
    CACHE_CONTROL, CONTENT_SECURITY_POLICY, CONTENT_TYPE, REFERRER_POLICY, X_CONTENT_TYPE_OPTIONS,
};
use axum::http::{Extensions, HeaderMap};
use axum::response::sse::{Event, Sse};
use axum::response::{IntoResponse, Redirect, Response};
use axum::routing::get;
use axum::{Router, middleware};
use futures::stream;
use meridian_model::Role;
use tokio::runtime;
use tonic::Status;

pub use super::gateway::Source;
use super::gateway::{self, CONNECTION_CLOSE, http_status, refused};
use super::{health, objects, rollout, sign_in};
use crate::console::{Message, Page};
use crate::lifecycle::Health;

/// Name, media type and text of each file of the page.
const FILES: &[(&str, &str, &str)] = &[
    ("", "text/html; charset=utf-8", include_str!("console/console.html")),
    ("console.css", "text/css; charset=utf-8", include_str!("console/console.css")),
    ("flags.html", "text/html; charset=utf-8", include_str!("console/flags.html")),
    ("flags.css", "text/css; charset=utf-8", include_str!("console/flags.css")),
    ("icon.svg", "image/svg+xml", include_str!("console/icon.svg")),
    ("console.js", SCRIPT, include_str!("console/console.js")),
    ("dom.js", SCRIPT, include_str!("console/dom.js")),
    ("link.js", SCRIPT, include_str!("console/link.js")),
    ("words.js", SCRIPT, include_str!("console/words.js")),
    ("cluster.js", SCRIPT, include_str!("console/cluster.js")),
    ("ring.js", SCRIPT, include_str!("console/ring.js")),
    ("project.js", SCRIPT, include_str!("console/project.js")),
    ("levels.js", SCRIPT, include_str!("console/levels.js")),
    ("api.js", SCRIPT, include_str!("console/api.js")),
    ("colours.js", SCRIPT, include_str!("console/colours.js")),
    ("sign-in.js", SCRIPT, include_str!("console/sign-in.js")),
    ("signed-in.html", "text/html; charset=utf-8", include_str!("console/signed-in.html")),
    ("signed-in.js", SCRIPT, include_str!("console/signed-in.js")),
    ("rollouts.js", SCRIPT, include_str!("console/rollouts.js")),
    ("flags.js", SCRIPT, include_str!("console/flags.js")),
    ("flags/compare.js", SCRIPT, include_str!("console/flags/compare.js")),
    ("flags/draft.js", SCRIPT, include_str!("console/flags/draft.js")),
    ("flags/environment.js", SCRIPT, include_str!("console/flags/environment.js")),
    ("flags/list.js", SCRIPT, include_str!("console/flags/list.js")),
    ("flags/object.js", SCRIPT, include_str!("console/flags/object.js")),
    ("flags/report.js", SCRIPT, include_str!("console/flags/report.js")),
    ("flags/review.js", SCRIPT, include_str!("console/flags/review.js")),
    ("flags/text.js", SCRIPT, include_str!("console/flags/text.js")),
];

const SCRIPT: &str = "text/javascript; charset=utf-8";

/// Forbids other origins, inline code, and turning text into markup.
const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; \
                      base-uri 'none'; form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'";

/// For the listener of the console alone. A browser holds up to six for a moment.
pub const CONNECTIONS: usize = 256;

/// Relative, because a proxy may serve the console below a path.
pub(super) fn to_console() -> Redirect {
    Redirect::to("console/")
}

/// The routes of `listen.console`. Each of them needs a token, or tells nothing about the cluster but its issuers and health.
pub(crate) fn alone(source: Source, health: Health) -> Router {
    let router = routes().route("/", get(|| async { to_console() })).with_state(source);
    router.merge(health::routes().with_state(health))
}

/// The page at `/console/`, and what it reads and changes.
pub(crate) fn routes() -> Router<Source> {
    let mut router = Router::new()
        .merge(objects::routes())
        .merge(rollout::routes())
        .merge(sign_in::routes())
        .route("/console", get(|| async { to_console() }))
        .route("/console/session", get(session))
        .route("/console/events", get(|source, headers, from| events(source, headers, from, None)))
        .route(
            "/console/events/{project}",
            get(|source, headers, from, Path(project)| events(source, headers, from, Some(project))),
        );
    for &(name, media_type, text) in FILES {
        router =
            router.route(&format!("/console/{name}"), get(move || async move { file(media_type, text) }));
    }
    router.layer(middleware::map_request(sign_in::use_session))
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

async fn session(State(source): State<Source>, request: Request) -> Response {
    let served = source.serve(request, Role::Reader, None, |session, _| async move {
        let described = session.describe()?;
        gateway::respond(move || described).await
    });
    served.await
}

async fn events(
    State(source): State<Source>,
    headers: HeaderMap,
    extensions: Extensions,
    project: Option<String>,
) -> Response {
    let (console, runtime) = match source.backend(&headers) {
        Ok(backend) => backend,
        Err(status) => return refused(&status),
    };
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
                serde_json::json!({ "status": http_status(&status).0.as_u16(), "error": status.message() });
            Some((vec![event(&Message { topic: "end", data })], None))
        }
        (None, _) => None,
    }
}

fn event(message: &Message) -> Result<Event, Infallible> {
    // Compact JSON has no line breaks.
    Ok(Event::default().event(message.topic).data(message.data.to_string()))
}
