//! Serves the console, the web application for flags and the cluster.
//!
//! Its files are embedded and public. Its data comes as server-sent events, which [`crate::console`]
//! authorizes. Connections close after each response and streams are few, so that health probes and scrapers
//! always get a connection.

mod files;

use std::convert::Infallible;

use axum::extract::{Path, Request, State};
use axum::http::header::CACHE_CONTROL;
use axum::http::{Extensions, HeaderMap};
use axum::response::sse::{Event, Sse};
use axum::response::{IntoResponse, Redirect, Response};
use axum::routing::{get, post};
use axum::{Router, middleware};
use futures::stream;
use meridian_model::Role;
use serde::Deserialize;
use tokio::runtime;
use tonic::Status;

pub use super::gateway::Source;

use super::gateway::{self, CONNECTION_CLOSE, http_status, refused};
use super::{activity, flag_use, objects, pending, rollout, settings, sign_in};
use crate::console::{Message, Page};

/// For the listener of the console alone. A browser holds up to six for a moment.
pub const CONNECTIONS: usize = 256;

/// Relative, because a proxy may serve the console below a path.
pub fn to_console() -> Redirect {
    Redirect::to("console/")
}

/// The page at `/console/`, and what it reads and changes.
pub fn routes() -> Router<Source> {
    Router::new()
        .merge(files::routes())
        .merge(activity::routes())
        .merge(objects::routes())
        .merge(pending::routes())
        .merge(flag_use::routes())
        .merge(rollout::routes())
        .merge(settings::routes())
        .merge(sign_in::routes())
        .route("/console", get(|| async { to_console() }))
        .route("/console/session", get(session))
        .route("/console/outcome", post(outcome))
        .route("/console/events", get(|source, headers, from| events(source, headers, from, None)))
        .route(
            "/console/events/{project}",
            get(|source, headers, from, Path(project)| events(source, headers, from, Some(project))),
        )
        .layer(middleware::map_request(sign_in::use_session))
}

async fn session(State(source): State<Source>, request: Request) -> Response {
    let served = source.serve(request, Role::Reader, None, |session, _| async move {
        let described = session.describe()?;
        gateway::respond(move || described).await
    });
    served.await
}

/// Settles a change whose answer the page has lost, as `meridian outcome --settle` does.
async fn outcome(State(source): State<Source>, request: Request) -> Response {
    #[derive(Deserialize)]
    struct Asked {
        request_id: String,
    }
    let served = source.serve(request, Role::Publisher, None, |session, body| async move {
        let Asked { request_id } =
            gateway::read(body, 1 << 10, |bytes| serde_json::from_slice(bytes)).await?;
        let version = session.settle(&request_id).await?;
        session.catch_up().await;
        gateway::respond(move || serde_json::json!({ "is_done": version.is_some(), "version": version }))
            .await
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
