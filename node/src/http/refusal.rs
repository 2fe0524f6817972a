//! Why a request over HTTP is refused, and the way out.

use std::fmt;

use axum::Json;
use axum::http::header::{CACHE_CONTROL, RETRY_AFTER, WWW_AUTHENTICATE};
use axum::http::{HeaderName, HeaderValue, StatusCode};
use axum::response::{IntoResponse, Response};
use meridian_proto::config;
use meridian_ratelimit::LimitError;
use serde_json::json;

use crate::auth::{Denied, Reason};
use crate::lifecycle::health::Unfit;
use crate::reads::access::Ended;
use crate::reads::consistency::Unproved;
use crate::render::cache;

/// An answer that is a refusal. It is made where the reason is found.
#[derive(Debug)]
pub(super) struct Refusal(Box<Inner>);

#[derive(Debug)]
struct Inner {
    text: String,
    response: Response,
    reason: Option<Reason>,
}

/// What a client does whose credential is not known.
const MAKE_A_KEY: &str = "make a key with `meridian key create`, or ask for a new token";

impl Refusal {
    /// `{"error": text, "hint": hint}`, where the hint is the way out.
    pub(super) fn new(status: StatusCode, text: impl fmt::Display, hint: &str) -> Self {
        let text = text.to_string();
        let response = (status, Json(json!({ "error": text, "hint": hint }))).into_response();
        let refusal = Self(Box::new(Inner { text, response, reason: None }));
        match status {
            StatusCode::UNAUTHORIZED => refusal.with(WWW_AUTHENTICATE, "Bearer"),
            StatusCode::SERVICE_UNAVAILABLE => refusal.with(RETRY_AFTER, "1"),
            _ => refusal,
        }
    }

    /// For a request that another node may answer now, and this one soon.
    pub(super) fn soon(text: impl fmt::Display) -> Self {
        Self::new(StatusCode::SERVICE_UNAVAILABLE, text, "ask another node, or this one again soon")
    }

    /// For a client that is to come back later: its headers say when.
    pub(super) fn limited(refused: &LimitError, text: &str) -> Self {
        let hint = "come back when retry-after is over";
        let mut refusal = Self::new(StatusCode::TOO_MANY_REQUESTS, text, hint);
        meridian_ratelimit::http::write(refused, refusal.0.response.headers_mut());
        refusal
    }

    /// For a client that accepts none of the codings that there are.
    pub(super) fn no_coding() -> Self {
        let text = "accept-encoding refuses every coding that there is";
        Self::new(StatusCode::NOT_ACCEPTABLE, text, "accept identity, gzip or zstd")
    }

    /// Counts it among the denials, because it is about the credential of the client.
    pub(super) fn counted_as(mut self, reason: Reason) -> Self {
        self.0.reason = Some(reason);
        self
    }

    pub(super) fn with(mut self, name: HeaderName, value: &'static str) -> Self {
        self.0.response.headers_mut().insert(name, HeaderValue::from_static(value));
        self
    }

    pub(super) fn reason(&self) -> Option<Reason> {
        self.0.reason
    }

    pub(super) fn status(&self) -> StatusCode {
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
        // Caches would keep some refusals otherwise, for as long as they like.
        self.with(CACHE_CONTROL, "no-store").0.response
    }
}

impl From<Unfit> for Refusal {
    fn from(unfit: Unfit) -> Self {
        Self::soon(format_args!("this node is not ready: {unfit}")).counted_as(Reason::NotReady)
    }
}

impl From<Denied> for Refusal {
    fn from(denied: Denied) -> Self {
        let (status, hint) = match &denied {
            Denied::Unknown => (StatusCode::UNAUTHORIZED, MAKE_A_KEY),
            Denied::OtherEnvironment => (
                StatusCode::FORBIDDEN,
                "ask for the environment the key was made for, or make a key for this one",
            ),
            Denied::Lack(_) => (StatusCode::FORBIDDEN, "ask an admin for a token that is for this project"),
        };
        Self::new(status, &denied, hint).counted_as(denied.reason())
    }
}

impl From<Ended> for Refusal {
    fn from(ended: Ended) -> Self {
        match ended {
            Ended::Revoked => Self::new(StatusCode::UNAUTHORIZED, ended, MAKE_A_KEY),
            Ended::Away(_) | Ended::Aged => Self::soon(ended),
            Ended::Unproved(unproved) => stale(&unproved),
            Ended::Limited(refused) => refused.into(),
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

/// As `meridian.config.v1.Stale`, beside what every error says.
fn stale(unproved: &Unproved) -> Refusal {
    let config::Stale { freshness, version, reason } = unproved.stale();
    let freshness = freshness.unwrap_or_default();
    let body = json!({
        "error": reason,
        "hint": "ask another node, or demand less",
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
    unproved.stamp.write(None, response.headers_mut());
    Refusal(Box::new(Inner { text: reason, response, reason: None }))
}
