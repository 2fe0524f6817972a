//! Statsig's "download config specs" over HTTP, for polling SDKs and Statsig's forward proxy.
//!
//! The SDK key is in `statsig-api-key`, in the path as `/{key}.json`, or in the parameter `k`. No response, log
//! line or metric may therefore contain a URL. A client whose `sinceTime` is current gets `{"has_updates":false}`.
//!
//! The forward proxy treats every response without `x-cache-hit: true` as a new project, and sends
//! `x-since-time` back as its next `sinceTime`.

use std::borrow::Cow;

use axum::body::Body;
use axum::http::header::{CONTENT_TYPE, VARY};
use axum::http::request::Parts;
use axum::http::{HeaderName, HeaderValue, Method, StatusCode};
use axum::response::Response;
use bytes::Bytes;
use futures::TryFutureExt as _;
use http_body_util::{BodyExt as _, LengthLimitError, Limited};
use meridian_model::Format;
use meridian_ratelimit::request::Purpose;
use meridian_replication::reads::catalog::Served;
use serde::Deserialize;

use super::render::{EMPTY_TIME_MS, NO_UPDATES};
use super::version::{ProjectError, SpecVersion, TOO_LARGE_HINT};
use super::{OTHER_FORMAT_HINT, other_format, time_for};
use crate::auth::{self, Credential, DeniedError, Holder};
use crate::http::caching::Lifetime;
use crate::http::heads::Head;
use crate::http::negotiation::Accepted;
use crate::http::polling::{self, Content, PollRequest, PollResponse};
use crate::http::routes::{Methods, Route, Waits};
use crate::http::{Call, KEY_PARAMETER, NO_SUCH_PATH, Refusal, authenticate, parameter};
use crate::reads::access::{Access, AccessError, Reader};
use crate::reads::consistency::Consistency;
use crate::reads::payloads::Held;
use crate::reads::visible::Visible;
use crate::render::coding::Coding;

/// SDKs send `sinceTime` and a little metadata.
const MAX_BODY_BYTES: usize = 16 << 10;

static API_KEY: HeaderName = HeaderName::from_static("statsig-api-key");

/// The `time` of the served project.
static SINCE_TIME: HeaderName = HeaderName::from_static("x-since-time");

/// A response with a project lacks the last of these.
static HEADERS: [(HeaderName, HeaderValue); 3] = [
    (CONTENT_TYPE, HeaderValue::from_static("application/json")),
    (VARY, HeaderValue::from_static("accept-encoding, statsig-api-key")),
    (HeaderName::from_static("x-cache-hit"), HeaderValue::from_static("true")),
];

pub(super) const fn specs_v2(path: &'static str) -> Route {
    Route {
        path,
        methods: Methods::GetOrPost,
        waits: Waits::Never,
        name: "download_config_specs",
        answer: |call, body| Box::pin(specs(call, body, SpecVersion::V2).map_err(Refusal::unmistakable)),
    }
}

pub(super) const fn specs_v1(path: &'static str) -> Route {
    Route {
        methods: Methods::Any,
        answer: |call, body| Box::pin(specs(call, body, SpecVersion::V1).map_err(Refusal::unmistakable)),
        ..specs_v2(path)
    }
}

/// Statsig shares `/v1` with the native API, whose paths go on with `/projects`.
pub(super) fn unserved(path: &str) -> Option<Refusal> {
    let rest = ["/v1/", "/v2/", "/console/v1/"].into_iter().find_map(|root| path.strip_prefix(root))?;
    let hint = r#"see "What differs" in `meridian help from-statsig`"#;
    (!rest.starts_with("project")).then(|| refusal(StatusCode::NOT_FOUND, NO_SUCH_PATH.to_owned(), hint))
}

/// Has the members of Statsig's errors beside ours.
pub(super) fn refusal(status: StatusCode, error: String, hint: &str) -> Refusal {
    let message = format!("{error}: {hint}");
    let body =
        serde_json::json!({"status": status.as_u16(), "message": message, "error": error, "hint": hint});
    Refusal::with_body(status, message, body)
}

async fn specs(call: &Call<'_>, body: Body, version: SpecVersion) -> Result<Response, Refusal> {
    let reader = admit(call, Purpose::Read).await?;
    let request = SpecsRequest { head: call.head, version, since_ms: since_ms(call.head, body).await? };
    polling::respond(call, &reader, &Consistency::default(), &request).await
}

pub(super) fn key<'a>(call: &Call<'a>) -> Option<Cow<'a, str>> {
    let in_path = || match call.segment("file") {
        file if file.is_empty() => None,
        Cow::Borrowed(file) => Some(file.strip_suffix(".json").unwrap_or(file).into()),
        Cow::Owned(file) => Some(file.strip_suffix(".json").unwrap_or(&file).to_owned().into()),
    };
    let headers = &call.head.headers;
    let in_header = headers.get(&API_KEY).and_then(|key| key.to_str().ok()).map(Cow::Borrowed);
    let key = in_header.or_else(in_path).or_else(|| auth::bearer(headers).map(Cow::Borrowed));
    key.or_else(|| parameter(call.head, KEY_PARAMETER)).filter(|key| !key.is_empty())
}

pub(super) async fn admit(call: &Call<'_>, purpose: Purpose) -> Result<Reader, Refusal> {
    let key = key(call).ok_or_else(no_key)?;
    let credential = authenticate(&call.context.access, call.entry, &key).await;
    if credential.is_err() && matches!(purpose, Purpose::Read) {
        call.count_denial(&key);
    }
    let Credential::Key(hash, environment) = credential? else {
        return Err(unknown_key());
    };
    let reader = Reader::new(environment, Holder::Key(hash));
    call.charge(&reader, purpose).await?;
    Ok(reader)
}

/// The `time` of the project that the client holds; 0 for none.
async fn since_ms(head: &Parts, body: Body) -> Result<u64, Refusal> {
    #[derive(Deserialize)]
    struct SinceTime {
        #[serde(rename = "sinceTime")]
        since_time: Option<u64>,
    }
    if head.method == Method::POST {
        let body = Limited::new(body, MAX_BODY_BYTES).collect().await.map_err(|error| {
            if !error.is::<LengthLimitError>() {
                return wrong_since_time();
            }
            let text = format_args!("the body is larger than {MAX_BODY_BYTES} bytes");
            Refusal::new(StatusCode::PAYLOAD_TOO_LARGE, text, r#"send {"sinceTime":…} and no more"#)
        })?;
        let body = body.to_bytes();
        if !body.is_empty() {
            let SinceTime { since_time } = serde_json::from_slice(&body).map_err(|_| wrong_since_time())?;
            return Ok(since_time.unwrap_or(0));
        }
    }
    let mut parameters = head.uri.query().unwrap_or_default().split('&');
    match parameters.find_map(|parameter| parameter.strip_prefix("sinceTime=")) {
        Some(since_time) => since_time.parse().map_err(|_| wrong_since_time()),
        None => Ok(0),
    }
}

struct SpecsRequest<'a> {
    head: &'a Parts,
    version: SpecVersion,
    since_ms: u64,
}

impl PollRequest for SpecsRequest<'_> {
    const FORMAT: Option<Format> = Some(Format::Statsig);

    fn held(&self) -> Option<Held> {
        Some(Held::TimeMs(self.since_ms))
    }

    fn names_version(&self) -> bool {
        self.since_ms > 0
    }

    fn answer(&self, visible: &Visible<'_>) -> Result<PollResponse, Refusal> {
        if let Some(text) = other_format(visible, self.since_ms) {
            // SDKs retry most other statuses three times at once.
            return Err(Refusal::new(StatusCode::BAD_REQUEST, text, OTHER_FORMAT_HINT));
        }
        let release = visible.served_as(Format::Statsig).map(|served| &*served.release);
        let newest_ms = time_for(visible, self.since_ms).unwrap_or(EMPTY_TIME_MS);
        let head = Head {
            status: StatusCode::OK,
            release: release.map(Into::into),
            lifetime: Lifetime::NoCache,
            tag: None,
            coding: Coding::Identity,
            fixed: &HEADERS[..2],
            number: Some((&SINCE_TIME, newest_ms)),
        };
        if newest_ms <= self.since_ms {
            let content = Content::Short(NO_UPDATES.into());
            return Ok(PollResponse { head: Head { fixed: &HEADERS, ..head }, content });
        }
        let Some(size_bytes) = release.map(|release| release.size_bytes) else {
            return Ok(PollResponse { head, content: Content::Short(self.version.empty_project()) });
        };
        let coding =
            Accepted::from_headers(&self.head.headers).choose(size_bytes).ok_or_else(Refusal::no_coding)?;
        Ok(PollResponse { head: Head { coding, ..head }, content: Content::Document { size_bytes } })
    }

    async fn render(
        &self,
        Access { renderings, .. }: &Access,
        _: &Visible<'_>,
        served: &Served,
        coding: Coding,
    ) -> Result<Bytes, Refusal> {
        Ok(self.version.project(renderings, served, coding).await?)
    }

    fn refuse(error: AccessError) -> Refusal {
        match error {
            AccessError::Revoked => unknown_key(),
            other => other.into(),
        }
    }
}

impl From<ProjectError> for Refusal {
    fn from(error: ProjectError) -> Self {
        match error {
            ProjectError::TooLarge => Self::new(StatusCode::BAD_REQUEST, error, TOO_LARGE_HINT),
            ProjectError::Render(error) => error.into(),
        }
    }
}

/// Statsig's forward proxy recognizes a refused key by the status in the text.
pub(super) fn no_key() -> Refusal {
    let hint =
        "send an sdk key as `statsig-api-key: …`, or in the path as /v2/download_config_specs/{key}.json";
    Refusal::no_credential("401: no sdk key", hint)
}

fn unknown_key() -> Refusal {
    Refusal::invalid_key(&DeniedError::Unknown)
}

fn wrong_since_time() -> Refusal {
    let hint = r#"send the `time` of the project that you hold, as ?sinceTime=… or {"sinceTime":…}, or leave it out"#;
    Refusal::new(StatusCode::BAD_REQUEST, "sinceTime is malformed", hint)
}
