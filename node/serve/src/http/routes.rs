//! The routes that SDKs read, and the way of a request from its headers to its response.
//!
//! These routes pass no axum router, because a router clones its state and boxes each layer for every request.
//! Events, bundles and health checks are rare, and use one.

use std::sync::Arc;

use axum::body::Body;
use axum::extract::State;
use axum::http::header::{ACCEPT_ENCODING, ALLOW, CONTENT_LENGTH};
use axum::http::request::Parts;
use axum::http::{Method, Request, StatusCode, Uri};
use axum::middleware::Next;
use axum::response::{IntoResponse as _, Response};
use axum::{Extension, Router};
use futures::future::BoxFuture;
use http_body::Body as _;
use matchit::Match;
use meridian_replication::platform::TcpListener;
use tokio_util::sync::CancellationToken;

use super::cors::Cors;
use super::{Call, Context, REPEATED_ONLY_AFTER_503, Refusal, event_stream, no_such_path, repeatable};
use crate::admission::{Admission, Class, Entry};
use crate::listener::{self, Handler, Options, Origin, RequestBody, Serving};

pub struct Route {
    /// [`Call::segment`] gives what a request has in the place of `{name}`, or of `{*name}` at the end.
    pub path: &'static str,
    pub methods: Methods,
    pub(crate) waits: Waits,
    /// The name of its requests in traces and logs.
    pub name: &'static str,
    pub answer: for<'a> fn(&'a Call<'a>, Body) -> BoxFuture<'a, Result<Response, Refusal>>,
}

/// GET includes HEAD.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Methods {
    Get,
    Post,
    GetOrPost,
    /// Works like `GetOrPost`. The released interface lists the route for any method.
    Any,
}

/// Whether a request stays open. A node sheds such requests last, and their duration is not a latency.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Waits {
    Never,
    /// A long poll asks for it with `wait=` in its query.
    IfAsked,
    Always,
    /// Like `Always`, for a browser's `EventSource`. A refusal gets the status 200 and a time to come back, because
    /// after any other status a page asks several times a second.
    AsEventSource,
}

/// Handles the requests of the HTTP listener. Cheap to clone.
#[derive(Clone)]
pub struct Service(Arc<ServiceInner>);

struct ServiceInner {
    routes: Routes,
    /// Gets the requests that match no route, and admits them itself.
    others: Router,
    cors: Option<Cors>,
}

/// Cheap to clone.
#[derive(Clone)]
pub struct Routes {
    context: Arc<Context>,
    table: Arc<matchit::Router<NamedRoute>>,
}

struct NamedRoute {
    route: &'static Route,
    name: Arc<str>,
}

impl Service {
    pub fn new(routes: Routes, others: Router, cors: Option<Cors>) -> Self {
        Self(Arc::new(ServiceInner { routes, others, cors }))
    }

    pub fn serve(self, listener: TcpListener, options: Options, stopping: CancellationToken) -> Serving {
        Box::pin(listener::serve(listener, self, options, stopping))
    }
}

impl Handler for Service {
    type Body = Body;

    fn empty_body() -> Body {
        Body::empty()
    }

    fn handle<B: RequestBody>(
        &self,
        from: Origin,
        request: Request<B>,
    ) -> impl Future<Output = Response> + Send + 'static + use<B> {
        let service = self.0.clone();
        let (mut head, body) = request.into_parts();
        if let Some(target) = service.routes.without_empty_segments(&head.uri) {
            head.uri = target;
        }
        if service.routes.context.access.is_sidecar_of(from) {
            head.headers.remove(ACCEPT_ENCODING);
        }
        let body = if body.is_end_stream() { Body::empty() } else { Body::new(body) };
        async move {
            let ServiceInner { routes, others, cors } = &*service;
            if let Some(preflight) = cors.as_ref().and_then(|cors| cors.preflight(&head)) {
                return preflight;
            }
            let mut response = match routes.table.at(head.uri.path()) {
                Ok(found) => {
                    let waits = found.value.route.waits;
                    let entry = Entry::new(from.address.ip(), waits.class(&head.uri));
                    let response = routes.call(found, from, &entry, &head, body).await;
                    let response = finish(&routes.context.access.admission, &entry, response).await;
                    match waits {
                        Waits::AsEventSource => event_stream::for_event_source(response),
                        Waits::Never | Waits::IfAsked | Waits::Always => response,
                    }
                }
                // Boxed, so that the router does not enlarge the future of a poll.
                Err(_) => Box::pin(others.handle(from, Request::from_parts(head.clone(), body))).await,
            };
            if !response.status().is_success() && REPEATED_ONLY_AFTER_503.contains(&head.uri.path()) {
                *response.status_mut() = repeatable(response.status());
            }
            if head.method == Method::HEAD {
                omit_body(&mut response);
            }
            // Refusals get these headers too, so that a page can read them.
            if let Some(cors) = cors {
                cors.allow(cors.listed_origin(&head), response.headers_mut());
            }
            response
        }
    }
}

impl Routes {
    pub fn new(context: Context, routes: impl IntoIterator<Item = &'static Route>) -> anyhow::Result<Self> {
        let mut table = matchit::Router::new();
        for route in routes {
            table.insert(route.path, NamedRoute { route, name: route.name.into() })?;
        }
        Ok(Self { context: Arc::new(context), table: Arc::new(table) })
    }

    /// Vendors hand out addresses that end with a slash, and SDKs add another. `None` if the target stays as it is,
    /// which includes a flag's key with such slashes.
    fn without_empty_segments(&self, target: &Uri) -> Option<Uri> {
        let path = target.path();
        let has_empty_segment = path.ends_with('/') || path.contains("//");
        if !has_empty_segment || self.table.at(path).is_ok() {
            return None;
        }
        let segments = path.split('/').filter(|segment| !segment.is_empty());
        let mut text = format!("/{}", segments.collect::<Vec<_>>().join("/"));
        text.extend(target.query().into_iter().flat_map(|query| ["?", query]));
        let mut parts = target.clone().into_parts();
        parts.path_and_query = Some(text.parse().ok()?);
        Uri::from_parts(parts).ok()
    }

    /// Answers a request that another route has rewritten.
    pub(super) async fn forward(&self, from: Origin, entry: &Entry, head: &Parts) -> Response {
        match self.table.at(head.uri.path()) {
            Ok(found) => self.call(found, from, entry, head, Body::empty()).await,
            Err(_) => no_such_path().into_response(),
        }
    }

    async fn call(
        &self,
        found: Match<'_, '_, &NamedRoute>,
        from: Origin,
        entry: &Entry,
        head: &Parts,
        body: Body,
    ) -> Response {
        let NamedRoute { route, name } = found.value;
        if let Err(refusal) = route.methods.check(&head.method) {
            return refusal.into_response();
        }
        let call = Call::begin(&self.context, name, entry, from, head, found.params);
        let result = call.answering.work((route.answer)(&call, body)).await;
        call.end(result)
    }
}

/// The outermost layer of the routes that axum serves. They find the request's entry in its extensions.
pub async fn admit(
    State(admission): State<Admission>,
    Extension(from): Extension<Origin>,
    mut request: Request<Body>,
    next: Next,
) -> Response {
    let entry = Arc::new(Entry::new(from.address.ip(), Class::Fetch));
    request.extensions_mut().insert(entry.clone());
    finish(&admission, &entry, next.run(request).await).await
}

async fn finish(admission: &Admission, entry: &Entry, response: Response) -> Response {
    let verdict = admission.finish(entry, response.body().size_hint().lower());
    verdict.wait().await.map_or_else(|refused| meridian_ratelimit::http::response(&refused), |()| response)
}

impl Methods {
    /// As `meridian interface` lists them.
    pub fn names(self) -> &'static [&'static str] {
        match self {
            Self::Get => &["GET"],
            Self::Post => &["POST"],
            Self::GetOrPost => &["GET", "POST"],
            Self::Any => &["any"],
        }
    }

    fn check(self, method: &Method) -> Result<(), Refusal> {
        let is_get = method == Method::GET || method == Method::HEAD;
        let is_post = method == Method::POST;
        let refusal = |text, hint| Refusal::new(StatusCode::METHOD_NOT_ALLOWED, text, hint);
        match self {
            Self::Get if !is_get => Err(only_get().with(ALLOW, "GET,HEAD")),
            Self::Post if !is_post => {
                // A browser's preflight gets here only if the configuration allows no origin.
                let hint = match *method {
                    Method::OPTIONS => "for a page of another origin, set `http.allowed_origins`",
                    _ => "use POST",
                };
                Err(refusal("this path takes only POST", hint).with(ALLOW, "POST"))
            }
            Self::GetOrPost | Self::Any if !is_get && !is_post => {
                let hint = "use GET or POST; publish with `meridian publish`";
                Err(refusal("this path can only be read", hint).with(ALLOW, "GET, HEAD, POST"))
            }
            Self::Get | Self::Post | Self::GetOrPost | Self::Any => Ok(()),
        }
    }
}

pub(super) fn only_get() -> Refusal {
    let hint = "use GET or HEAD; publish with `meridian publish`";
    Refusal::new(StatusCode::METHOD_NOT_ALLOWED, "this path can only be read", hint)
}

impl Waits {
    fn class(self, target: &Uri) -> Class {
        let waits = match self {
            Self::Never => false,
            Self::IfAsked => target.query().is_some_and(|query| query.contains("wait=")),
            Self::Always | Self::AsEventSource => true,
        };
        if waits { Class::Stream } else { Class::Fetch }
    }
}

/// hyper sends the body of a response to HEAD in HTTP/2.
fn omit_body(response: &mut Response) {
    let body = std::mem::take(response.body_mut());
    if let Some(bytes) = body.size_hint().exact().filter(|bytes| *bytes > 0) {
        response.headers_mut().insert(CONTENT_LENGTH, bytes.into());
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn long_poll_and_sse_are_streams() {
        for (waits, target, expected) in [
            (Waits::IfAsked, "/config", Class::Fetch),
            (Waits::IfAsked, "/config?since=7", Class::Fetch),
            (Waits::IfAsked, "/config?since=7&wait=30s", Class::Stream),
            (Waits::Always, "/config/stream", Class::Stream),
            (Waits::Never, "/v2/download_config_specs?wait=30s", Class::Fetch),
        ] {
            assert_eq!(waits.class(&target.parse().unwrap()), expected, "{target}");
        }
    }
}
