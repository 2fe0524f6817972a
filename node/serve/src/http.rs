//! Plain HTTP: configs for CDNs and SDKs, their events, and health checks.
//!
//! Errors are JSON, `{"error": …, "hint": …}`. The hint names the next step.

use std::borrow::Cow;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use axum::http::StatusCode;
use axum::http::request::Parts;
use axum::response::Response;
use matchit::Params;
use meridian_proto::relay::denial::Asker;
use meridian_ratelimit::request::Purpose;
use percent_encoding::percent_decode_str;

use crate::admission::{Class, Entry};
use crate::auth::{Credential, Reason};
use crate::listener::Protocol;
use crate::observability::slo::Requester;
use crate::observability::telemetry::RequestTrace;
use crate::reads::access::{Access, Reader};

pub mod bundle;
pub mod caching;
pub mod config;
pub mod cors;
pub(crate) mod evaluation;
pub(crate) mod event_stream;
pub mod events;
pub mod heads;
pub mod health;
mod metrics;
pub mod names;
pub mod negotiation;
pub(crate) mod polling;
pub mod refusal;
pub mod routes;

pub use metrics::Metrics;
pub(crate) use refusal::Refusal;

pub const PROTOCOL: Protocol = Protocol {
    http1: true,
    // Path, credential and proxy headers, with a margin.
    header_bytes: 16 << 10,
    // A CDN multiplexes many clients.
    streams_per_connection: 128,
    ping_interval: Duration::from_secs(20),
    ping_timeout: Duration::from_secs(20),
};

/// The state of all routes that serve configs.
pub struct Context {
    pub access: Arc<Access>,
    pub heads: heads::Heads,
    pub metrics: Metrics,
    /// Whether the listener speaks TLS.
    pub is_tls: bool,
}

/// A config read with its accounting: quotas, trace, denials and metrics.
pub struct Call<'a> {
    pub(crate) context: &'a Context,
    pub(crate) head: &'a Parts,
    pub(crate) entry: &'a Entry,
    pub(crate) answering: RequestTrace,
    pub(crate) from: Option<SocketAddr>,
    /// Whether a trusted proxy has written its headers.
    pub(crate) is_forwarded: bool,
    segments: Params<'a, 'a>,
    requester: Requester,
    /// `None` for long polls and streams, whose duration is not a latency.
    began: Option<Instant>,
}

impl<'a> Call<'a> {
    fn begin(
        context: &'a Context,
        name: &Arc<str>,
        entry: &'a Entry,
        origin: crate::listener::Origin,
        head: &'a Parts,
        segments: Params<'a, 'a>,
    ) -> Self {
        let from = Some(origin.address);
        let class = entry.class;
        let began = Instant::now();
        let answering = context.access.requests.begin(name, &head.headers, from, began);
        if class == Class::Stream {
            answering.waits();
        }
        let began = (class != Class::Stream).then_some(began);
        Self {
            context,
            head,
            entry,
            answering,
            from,
            is_forwarded: origin.is_forwarded,
            segments,
            requester: Requester::default(),
            began,
        }
    }

    /// What the path has in the place of the route's `{name}`, decoded. Empty if the route has no such place.
    pub(crate) fn segment(&self, name: &str) -> Cow<'a, str> {
        match self.segments.get(name).unwrap_or_default() {
            encoded if encoded.as_bytes().contains(&b'%') => percent_decode_str(encoded).decode_utf8_lossy(),
            plain => plain.into(),
        }
    }

    /// Attributes the call to the reader's project and charges its quotas.
    pub(crate) async fn charge(&self, reader: &Reader, purpose: Purpose) -> Result<(), Refusal> {
        self.requester.reads(&reader.environment.project);
        self.context.access.charge(self.entry, reader, purpose, self.from).wait().await?;
        self.answering.set_project(&reader.environment.project).await;
        Ok(())
    }

    /// Lists the client for the count, if its read has failed because its key is not valid.
    pub(crate) fn count_denial(&self, secret: &str) {
        let access = &self.context.access;
        access.count_denial(access.ended_key(secret, Asker::Client).as_ref(), &self.head.headers, self.from);
    }

    fn end(self, result: Result<Response, Refusal>) -> Response {
        let mut response =
            result.unwrap_or_else(|refusal| refusal.record(&self.context.access, self.entry, self.from));
        let status = response.status();
        self.context.metrics.answered(&self.requester, status, self.began.map(|began| began.elapsed()));
        self.answering.end(status.as_str(), status.is_server_error(), response.headers_mut());
        response
    }
}

/// Answers the other methods of a path that takes only GET. axum adds the header `allow`.
pub async fn only_get() -> Refusal {
    routes::only_get()
}

/// The routes whose clients, Statsig's SDKs, give up at once after 429 but repeat a request after 503.
const REPEATED_ONLY_AFTER_503: [&str; 4] = ["/v1/initialize", "/v1/log_event", "/v1/rgstr", "/v1/rgstr_b"];

/// The status that those routes send.
fn repeatable(status: StatusCode) -> StatusCode {
    if status == StatusCode::TOO_MANY_REQUESTS { StatusCode::SERVICE_UNAVAILABLE } else { status }
}

pub(crate) const NO_SUCH_PATH: &str = "no such path";

pub fn no_such_path() -> Refusal {
    let hint = "GET /v1/projects/{project}/environments/{environment}/config";
    Refusal::new(StatusCode::NOT_FOUND, NO_SUCH_PATH, hint)
}

/// The parameter in which Statsig's client SDKs send their key, because a header would cost a browser a preflight.
pub(crate) const KEY_PARAMETER: &str = "k";

/// The first value of a query parameter, decoded.
pub(crate) fn parameter<'a>(head: &'a Parts, name: &str) -> Option<Cow<'a, str>> {
    let mut parameters = form_urlencoded::parse(head.uri.query()?.as_bytes());
    parameters.find_map(|(key, value)| (key == name).then_some(value))
}

/// Looks up a key or token for the routes of Statsig's SDKs.
pub(crate) async fn authenticate(
    access: &Access,
    entry: &Entry,
    secret: &str,
) -> Result<Credential, Refusal> {
    access.health.answers_reads()?;
    if let Some(known) = access.auth.authenticate(secret) {
        return Ok(known);
    }
    if access.auth.denial(secret).may_be_new() {
        catch_up(access, entry).await?;
    }
    access.auth.authenticate(secret).ok_or_else(|| Refusal::invalid_key(&access.auth.denial(secret)))
}

/// Precedes the denial of an unknown credential, because it may be new and clients take a denial as final.
pub(crate) async fn catch_up(access: &Access, entry: &Entry) -> Result<(), Refusal> {
    access.admission.charge_keyless(entry).wait().await?;
    // Boxed, so that this rare case does not enlarge the future of every request.
    Box::pin(access.checker.catch_up()).await.map_err(|why| {
        Refusal::soon(format_args!(
            "this node does not know this credential, and cannot determine whether it is new: {why}"
        ))
        .counted_as(Reason::NotReady)
    })
}
