//! Turns HTTP requests on the admin listener into admin calls.
//!
//! The role is checked before the body is read. The work runs on the serving runtime, and JSON is read and
//! written on the blocking pool, because the admin thread has to answer health probes.

use std::fmt::Display;
use std::str::FromStr;
use std::sync::{Arc, OnceLock};

use axum::Json;
use axum::body::{Body, HttpBody as _};
use axum::extract::{Path, Request, State};
use axum::http::header::{CACHE_CONTROL, CONNECTION, HOST, X_CONTENT_TYPE_OPTIONS};
use axum::http::request::Parts;
use axum::http::{HeaderMap, HeaderName, StatusCode};
use axum::response::{IntoResponse, Response};
use axum::routing::{MethodFilter, MethodRouter, get, on};
use http_body_util::{BodyExt as _, LengthLimitError, Limited};
use meridian_api::views::FindingView;
use meridian_flags::findings::rule;
use meridian_model::{Name, Role};
use meridian_proto::admin::Finding;
use meridian_proto::reason;
use meridian_proto::text;
use meridian_replication::platform::offload;
use meridian_serve::auth;
use meridian_serve::grpc::lookup;
use meridian_serve::http::refusal::Refusal;
use serde_json::{Value, json};
use tokio::runtime;
use tonic::{Code, Status};

use crate::console::{Console, Need, Session};
use crate::status;

/// A browser would otherwise hold one of the listener's few connections.
pub(super) const CONNECTION_CLOSE: (HeaderName, &str) = (CONNECTION, "close");

/// The data source of the admin listener, which is empty until the node runs. Clones share it.
#[derive(Clone, Default)]
pub struct Source(Arc<OnceLock<(Console, runtime::Handle)>>);

impl Source {
    /// Starts to serve data, on the current runtime.
    pub fn open(&self, console: Console) {
        self.0.get_or_init(|| (console, runtime::Handle::current()));
    }

    pub(super) fn backend(&self, headers: &HeaderMap) -> Result<(Console, runtime::Handle), Status> {
        let backend = self.opened()?;
        if auth::bearer(headers).is_none() && !is_local(headers) {
            return Err(Status::unauthenticated("send an operator token as `authorization: Bearer …`"));
        }
        Ok(backend)
    }

    fn opened(&self) -> Result<(Console, runtime::Handle), Status> {
        let closed = || Status::unavailable("this node is starting, or it is an edge, which has no console");
        self.0.get().cloned().ok_or_else(closed)
    }

    /// Runs a step of a sign-in.
    pub(super) async fn serve_without_token<F>(
        &self,
        request: Request,
        call: impl FnOnce(Console, Parts, Body) -> F,
    ) -> Response
    where
        F: Future<Output = Result<Response, Status>> + Send + 'static,
    {
        let (head, body) = request.into_parts();
        let served = match self.opened() {
            Ok((console, runtime)) => {
                let answer = call(console.clone(), head, body);
                runtime.spawn(async move { answer.await.map_err(|status| console.admin().explain(status)) })
            }
            Err(status) => return refused(&status),
        };
        served.await.map_err(interrupted).flatten().unwrap_or_else(|status| refused(&status))
    }

    /// Runs `call` for a sender who has the role. It runs to its end even if the sender disconnects.
    pub(super) async fn serve<F>(
        &self,
        request: Request,
        need: impl Into<Need>,
        scope: Option<String>,
        call: impl FnOnce(Session, Body) -> F + Send + 'static,
    ) -> Response
    where
        F: Future<Output = Result<Response, Status>> + Send + 'static,
    {
        let (head, body) = request.into_parts();
        let (console, runtime) = match self.backend(&head.headers) {
            Ok(backend) => backend,
            Err(status) => return refused(&status),
        };
        let need = need.into();
        let served = runtime.spawn(async move {
            let session = console.session(head.headers, head.extensions, need, scope.as_deref()).await?;
            call(session, body).await.map_err(|status| console.admin().explain(status))
        });
        served.await.map_err(interrupted).flatten().unwrap_or_else(|status| refused(&status))
    }
}

/// An authorized request about the environment in its path.
pub(super) struct Call {
    pub(super) session: Session,
    pub(super) project: String,
    pub(super) environment: String,
    pub(super) query: Query,
    pub(super) body: Body,
}

/// Serves a path that ends with `{project}/{environment}`, for a sender who has the role there.
pub(super) fn in_environment<F, N: Into<Need> + 'static>(
    method: MethodFilter,
    need: fn(&Query) -> N,
    handle: fn(Call) -> F,
) -> MethodRouter<Source>
where
    F: Future<Output = Result<Response, Status>> + Send + 'static,
{
    on(method, move |source: State<Source>, path: Path<(String, String)>, request: Request| async move {
        let Path((project, environment)) = path;
        let query = Query::of(&request);
        let need: Need = need(&query).into();
        let scope = format!("{project}/{environment}");
        let call = move |session, body| handle(Call { session, project, environment, query, body });
        source.serve(request, need, Some(scope), call).await
    })
}

/// Serves a path that ends with `{project}`. The handler leaves out the environments that the sender may not read.
pub(super) fn in_project<F>(handle: fn(Session, Name, Query) -> F) -> MethodRouter<Source>
where
    F: Future<Output = Result<Response, Status>> + Send + 'static,
{
    get(move |source: State<Source>, Path(project): Path<String>, request: Request| async move {
        let query = Query::of(&request);
        let call =
            move |session, _| async move { handle(session, lookup::name("project", &project)?, query).await };
        source.serve(request, Role::Reader, None, call).await
    })
}

/// The parameters in the address of a request.
pub(super) struct Query(Vec<(String, String)>);

impl Query {
    fn of(request: &Request) -> Self {
        Self(
            form_urlencoded::parse(request.uri().query().unwrap_or_default().as_bytes())
                .into_owned()
                .collect(),
        )
    }

    pub(super) fn has(&self, name: &str) -> bool {
        self.0.iter().any(|(given, _)| given == name)
    }

    pub(super) fn text(&mut self, name: &str) -> Option<String> {
        let index = self.0.iter().position(|(given, _)| given == name)?;
        Some(self.0.remove(index).1)
    }

    pub(super) fn parse<T: FromStr<Err: Display>>(&mut self, name: &str) -> Result<Option<T>, Status> {
        let parsed = self.text(name).map(|text| text.parse::<T>()).transpose();
        parsed
            .map_err(|error| Status::invalid_argument(format!("the parameter {name} is malformed: {error}")))
    }

    /// Refuses what is left, because a misspelt `dry_run` must not publish.
    pub(super) fn finish(self, known: &str) -> Result<(), Status> {
        let Some((name, _)) = self.0.first() else { return Ok(()) };
        Err(Status::invalid_argument(format!("the parameter {name:?} is unknown or repeated: use {known}")))
    }
}

/// Reads and parses a body of any content type.
pub(super) async fn read<T: Send + 'static>(
    body: Body,
    max_bytes: usize,
    parse: impl FnOnce(&[u8]) -> serde_json::Result<T> + Send + 'static,
) -> Result<T, Status> {
    let too_large = || Status::out_of_range(format!("the body has more than {max_bytes} bytes"));
    if body.size_hint().lower() > max_bytes as u64 {
        return Err(too_large());
    }
    let bytes = match Limited::new(body, max_bytes).collect().await {
        Ok(collected) => collected.to_bytes(),
        Err(error) if error.is::<LengthLimitError>() => return Err(too_large()),
        Err(error) => return Err(Status::unavailable(format!("the body did not arrive: {error}"))),
    };
    let parsed = offload(move || -> anyhow::Result<T> { Ok(parse(text::decode(&bytes)?.as_bytes())?) });
    let parsed = parsed.await.map_err(interrupted)?;
    parsed.map_err(|error| {
        Status::invalid_argument(format!("the body is not the expected JSON in UTF-8: {error}"))
    })
}

pub(super) async fn respond(json: impl FnOnce() -> Value + Send + 'static) -> Result<Response, Status> {
    let headers = [(CACHE_CONTROL, "no-store"), (X_CONTENT_TYPE_OPTIONS, "nosniff"), CONNECTION_CLOSE];
    offload(move || (headers, Json(json())).into_response()).await.map_err(interrupted)
}

fn interrupted(_: tokio::task::JoinError) -> Status {
    Status::deadline_exceeded("the request was interrupted")
}

pub(super) fn refused(status: &Status) -> Response {
    let (code, hint) = http_status(status);
    let details = status::details(status);
    let advice = status::advice_of(status);
    let fact = if advice.fact.is_empty() { status.message() } else { &advice.fact };
    let remedies = advice.remedies().map(|it| it.as_str_name().trim_start_matches("REMEDY_").to_lowercase());
    let others = advice.objections.iter().skip(1).map(|other| &*other.fact);
    let findings: Vec<Value> = details.findings.into_iter().map(finding).collect();
    let body = json!({
        "error": status.message(), "hint": hint, "reason": details.reason, "findings": findings,
        "fact": fact, "remedies": remedies.collect::<Value>(), "other_facts": others.collect::<Value>(),
        "quorum_lost": status.message().starts_with(meridian_client::Error::QUORUM_LOST),
    });
    ([CONNECTION_CLOSE], Refusal::with_body(code, status.message().to_owned(), body)).into_response()
}

/// A fault in the rules or the values of a flag has its object and its field, so that a form can show it there.
fn finding(finding: Finding) -> Value {
    let mut json = json!(FindingView::from(finding.clone()));
    if [rule::OBJECTS_RULES, rule::SCHEMA_MISMATCH].contains(&&*finding.rule)
        && let Some((id, field)) = finding.path.rsplit_once('#')
    {
        json["id"] = id.into();
        json["field"] = field.into();
    }
    json
}

/// The status and the hint. Overload is 503, because senders of webhooks repeat only server errors.
pub(super) fn http_status(status: &Status) -> (StatusCode, &'static str) {
    const TOKEN: &str =
        "a `reader` may look and a `publisher` may change: `meridian operator create NAME --role ROLE`";
    match (status.code(), status::details(status).reason.as_str()) {
        (Code::Unauthenticated, _) => (StatusCode::UNAUTHORIZED, TOKEN),
        (Code::PermissionDenied, _) => (StatusCode::FORBIDDEN, TOKEN),
        (Code::NotFound, _) => (StatusCode::NOT_FOUND, "check the name"),
        (Code::OutOfRange, _) => (StatusCode::PAYLOAD_TOO_LARGE, "send fewer concurrent requests"),
        (Code::InvalidArgument, _) => (StatusCode::BAD_REQUEST, "nothing was changed: correct the request"),
        (Code::FailedPrecondition | Code::Aborted | Code::AlreadyExists, _) | (_, reason::LIMIT_REACHED) => {
            (StatusCode::CONFLICT, "nothing was changed: look at the current state first")
        }
        (Code::Unavailable | Code::ResourceExhausted, _) => {
            (StatusCode::SERVICE_UNAVAILABLE, "try again, or ask another node")
        }
        _ => (StatusCode::GATEWAY_TIMEOUT, "a change may have been made: repeat it with the same request_id"),
    }
}

/// Whether `host` names this machine. This guards an open console against DNS rebinding.
fn is_local(headers: &HeaderMap) -> bool {
    let host = headers.get(HOST).and_then(|host| host.to_str().ok()).unwrap_or_default();
    let name = host.rsplit_once(':').map_or(host, |(name, _)| name);
    matches!(name, "localhost" | "127.0.0.1" | "[::1]")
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
