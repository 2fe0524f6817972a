//! Error responses of the HTTP listener.

use std::fmt;
use std::net::SocketAddr;

use axum::Json;
use axum::http::header::{CACHE_CONTROL, RETRY_AFTER, WWW_AUTHENTICATE};
use axum::http::{HeaderName, HeaderValue, StatusCode};
use axum::response::{IntoResponse, Response};
use futures::FutureExt as _;
use meridian_proto::config;
use meridian_ratelimit::LimitError;
use serde_json::json;

use crate::admission::Entry;
use crate::auth::{DeniedError, Reason};
use crate::lifecycle::HealthError;
use crate::reads::access::{Access, AccessError};
use crate::reads::consistency::ConsistencyError;
use crate::render::cache;

/// An error response, built where the cause is found.
#[derive(Debug)]
pub struct Refusal(Box<Inner>);

#[derive(Debug)]
struct Inner {
    text: String,
    response: Response,
    reason: Option<Reason>,
}

const MAKE_A_KEY: &str = "make a key with `meridian key create`, or ask for a new token";

const RENEW_AGENT: &str = "give the agent a valid key";

const EVALUATE: &str =
    "use an SDK for browsers or phones, or make a key with `meridian key create` without `--public`";

impl Refusal {
    /// `{"error": text, "hint": hint}`.
    pub(crate) fn new(status: StatusCode, text: impl fmt::Display, hint: &str) -> Self {
        let text = text.to_string();
        let body = json!({ "error": text, "hint": hint });
        Self::with_body(status, text, body)
    }

    pub fn with_body(status: StatusCode, text: String, body: serde_json::Value) -> Self {
        let response = (status, Json(body)).into_response();
        let refusal = Self(Box::new(Inner { text, response, reason: None }));
        match status {
            StatusCode::UNAUTHORIZED => refusal.with(WWW_AUTHENTICATE, "Bearer"),
            StatusCode::SERVICE_UNAVAILABLE => refusal.with(RETRY_AFTER, "1"),
            _ => refusal,
        }
    }

    /// 503, for a request that another node may serve now.
    pub(crate) fn soon(text: impl fmt::Display) -> Self {
        Self::new(StatusCode::SERVICE_UNAVAILABLE, text, "ask another node, or this one again soon")
    }

    /// 429 with `Retry-After`.
    pub fn limited(refused: &LimitError, text: &str) -> Self {
        let hint = "come back when retry-after is over";
        let mut refusal = Self::new(StatusCode::TOO_MANY_REQUESTS, text, hint);
        meridian_ratelimit::http::write(refused, refusal.0.response.headers_mut());
        refusal
    }

    pub(crate) fn no_credential(text: &str, hint: &str) -> Self {
        Self::new(StatusCode::UNAUTHORIZED, text, hint).counted_as(Reason::NoCredential)
    }

    /// 403, because Statsig's SDKs repeat a request after 401. Their forward proxy looks for it in the text.
    pub(crate) fn invalid_key(denied: &DeniedError) -> Self {
        let text = format!("403: {denied}");
        let (hint, reason) = match denied {
            DeniedError::OnlyEvaluates => (EVALUATE, Reason::Scope),
            DeniedError::AgentRefused => (RENEW_AGENT, Reason::Scope),
            DeniedError::NotTheAgentsKey => {
                ("send the agent's key, or ask a node or an edge", Reason::Unknown)
            }
            _ => ("make a key with `meridian key create`", Reason::Unknown),
        };
        Self::new(StatusCode::FORBIDDEN, text, hint).counted_as(reason)
    }

    pub(crate) fn no_coding() -> Self {
        let text = "accept-encoding refuses every coding that there is";
        Self::new(StatusCode::NOT_ACCEPTABLE, text, "accept identity, gzip or zstd")
    }

    /// Marks it as an authentication denial, for the metrics.
    pub(crate) fn counted_as(mut self, reason: Reason) -> Self {
        self.0.reason = Some(reason);
        self
    }

    pub fn with(mut self, name: HeaderName, value: &'static str) -> Self {
        self.0.response.headers_mut().insert(name, HeaderValue::from_static(value));
        self
    }

    /// Ensures that Statsig's forward proxy takes only a denial for a refused key. The JSON stays equal.
    pub(crate) fn unmistakable(mut self) -> Self {
        let may_name_numbers =
            [StatusCode::UNAUTHORIZED, StatusCode::FORBIDDEN, StatusCode::PRECONDITION_FAILED];
        if !may_name_numbers.contains(&self.status()) {
            let body = self.0.response.body_mut();
            // The body of a refusal is in memory.
            let json = axum::body::to_bytes(std::mem::take(body), usize::MAX).now_or_never();
            let json = json.and_then(Result::ok).unwrap_or_default();
            *body = meridian_ratelimit::http::without_denial_codes(&String::from_utf8_lossy(&json)).into();
        }
        self
    }

    /// Sends the body without a `content-length`.
    pub(crate) fn without_length(mut self) -> Self {
        let body = self.0.response.body_mut();
        *body = axum::body::Body::from_stream(std::mem::take(body).into_data_stream());
        self
    }

    /// Records the denial, if it is one, and returns the response.
    pub fn record(self, access: &Access, entry: &Entry, from: Option<SocketAddr>) -> Response {
        if let Some(reason) = self.0.reason {
            access.auth.denials().note(reason, from, None);
            entry.deny(reason);
        }
        self.into_response()
    }

    pub fn status(&self) -> StatusCode {
        self.0.response.status()
    }
}

impl fmt::Display for Refusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0.text)
    }
}

impl IntoResponse for Refusal {
    fn into_response(self) -> Response {
        // Caches may otherwise store some error statuses heuristically.
        self.with(CACHE_CONTROL, "no-store").0.response
    }
}

impl From<HealthError> for Refusal {
    fn from(unfit: HealthError) -> Self {
        Self::soon(format_args!("this node is not ready: {unfit}")).counted_as(Reason::NotReady)
    }
}

impl From<DeniedError> for Refusal {
    fn from(denied: DeniedError) -> Self {
        let (status, hint) = match &denied {
            DeniedError::Unknown | DeniedError::Expired => (StatusCode::UNAUTHORIZED, MAKE_A_KEY),
            DeniedError::OtherEnvironment => (
                StatusCode::FORBIDDEN,
                "ask for the environment the key was made for, or make a key for this one",
            ),
            DeniedError::NotTheAgentsKey => {
                (StatusCode::FORBIDDEN, "send the agent's key, or start another agent with this key")
            }
            DeniedError::OnlyEvaluates => (StatusCode::FORBIDDEN, EVALUATE),
            DeniedError::AgentRefused => (StatusCode::FORBIDDEN, RENEW_AGENT),
            DeniedError::Permission(_) => {
                (StatusCode::FORBIDDEN, "ask an admin for a token that is for this project")
            }
        };
        Self::new(status, &denied, hint).counted_as(denied.reason())
    }
}

impl From<AccessError> for Refusal {
    fn from(ended: AccessError) -> Self {
        match ended {
            AccessError::Revoked => Self::new(StatusCode::UNAUTHORIZED, ended, MAKE_A_KEY),
            AccessError::NotServing(_)
            | AccessError::Aged
            | AccessError::LetGo
            | AccessError::Displaced
            | AccessError::NoPayload(_) => Self::soon(ended),
            AccessError::Inconsistent(inconsistent) => stale(&inconsistent),
            AccessError::Limited(refused) => refused.into(),
        }
    }
}

impl From<LimitError> for Refusal {
    fn from(refused: LimitError) -> Self {
        Self::limited(&refused, &refused.to_string())
    }
}

impl From<cache::Error> for Refusal {
    fn from(cause: cache::Error) -> Self {
        tracing::error!(error = &cause as &dyn std::error::Error, "a document cannot be served");
        let hint = "ask another node: this one's copy is damaged";
        Self::new(StatusCode::INTERNAL_SERVER_ERROR, cause, hint)
    }
}

/// 412, with `meridian.config.v1.Stale` as JSON.
fn stale(inconsistent: &ConsistencyError) -> Refusal {
    let config::Stale { freshness, version, reason } = inconsistent.stale();
    let freshness = freshness.unwrap_or_default();
    let body = json!({
        "error": reason,
        "hint": "ask another node, or relax the consistency requirement",
        "stale": {
            "version": version,
            "freshness": {
                "revision": freshness.revision,
                "fresh_as_of_ms": freshness.fresh_as_of_ms,
                "region": freshness.region,
                "node": freshness.node,
                "degraded": freshness.degraded,
                "staleness_ms": freshness.staleness_ms,
            },
        },
    });
    let mut response = (StatusCode::PRECONDITION_FAILED, Json(body)).into_response();
    inconsistent.stamp.write(None, response.headers_mut());
    Refusal(Box::new(Inner { text: reason, response, reason: None }))
}
