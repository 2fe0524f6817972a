//! Statsig's "download config specs" over HTTP, for polling SDKs and Statsig's forward proxy.
//!
//! The SDK key is in `statsig-api-key`, in the path as `/{key}.json`, or in the parameter `k`. No response, log
//! line or metric may therefore contain a URL. A client whose `sinceTime` is current gets `{"has_updates":false}`.
//!
//! The forward proxy treats every response without `x-cache-hit: true` as a new project, and sends
//! `x-since-time` back as its next `sinceTime`.

use std::borrow::Cow;
use std::sync::{Arc, LazyLock};

use axum::Router;
use axum::body::Body;
use axum::extract::rejection::PathRejection;
use axum::extract::{Path, Request, State};
use axum::http::header::{ALLOW, CACHE_CONTROL, CONTENT_ENCODING, CONTENT_TYPE, VARY};
use axum::http::request::Parts;
use axum::http::{HeaderMap, HeaderName, HeaderValue, Method, StatusCode};
use axum::response::{IntoResponse, Response};
use axum::routing::{any, get};
use http_body_util::{BodyExt as _, LengthLimitError, Limited};
use meridian_model::Format;
use serde::Deserialize;

use super::render::{EMPTY_TIME_MS, NO_UPDATES};
use super::version::{ProjectError, SpecVersion, TOO_LARGE_HINT};
use super::{OTHER_FORMAT_HINT, bytes_due, other_format, time_for};
use crate::admission::MeteredBody;
use crate::auth::{self, Credential, DeniedError, Holder};
use crate::http::negotiation::Accepted;
use crate::http::{Call, Context, KEY_PARAMETER, Refusal, authenticate, parameter};
use crate::reads::access::{AccessError, Reader};
use crate::reads::counting::Poller;
use crate::render::coding::Coding;

/// SDKs send `sinceTime` and a little metadata.
const MAX_BODY_BYTES: usize = 16 << 10;

const API_KEY: HeaderName = HeaderName::from_static("statsig-api-key");

/// The `time` of the served project.
const SINCE_TIME: HeaderName = HeaderName::from_static("x-since-time");

const CACHE_HIT: HeaderName = HeaderName::from_static("x-cache-hit");

/// The optional last path segment.
pub(super) type File = Result<Option<Path<String>>, PathRejection>;

pub(crate) fn routes() -> Router<Context> {
    let specs = |version| {
        let handler = move |State(context), file, request| specs(context, version, file, request);
        match version {
            // The released interface lists these routes for any method.
            SpecVersion::V1 => any(only_read).get(handler).post(handler),
            SpecVersion::V2 => get(handler).post(handler).fallback(only_read),
        }
    };
    Router::new()
        .route("/v2/download_config_specs", specs(SpecVersion::V2))
        .route("/v2/download_config_specs/{file}", specs(SpecVersion::V2))
        .route("/v1/download_config_specs", specs(SpecVersion::V1))
        .route("/v1/download_config_specs/{file}", specs(SpecVersion::V1))
}

pub(super) async fn only_read() -> Refusal {
    let hint = "use GET or POST; publish with `meridian publish`";
    let refusal = Refusal::new(StatusCode::METHOD_NOT_ALLOWED, "this path can only be read", hint);
    refusal.with(ALLOW, "GET, HEAD, POST")
}

async fn specs(context: Context, version: SpecVersion, file: File, request: Request) -> Response {
    static METHOD: LazyLock<Arc<str>> = LazyLock::new(|| "download_config_specs".into());
    let (head, body) = request.into_parts();
    let call = Call::begin(&context, &METHOD, &head);
    let work = async {
        let reader = admit(&call, file).await?;
        project(&call, &reader, version, since_ms(&head, body).await?).await
    };
    let result = call.answering.work(work).await;
    call.end(result)
}

pub(super) async fn admit(call: &Call<'_>, file: File) -> Result<Reader, Refusal> {
    let file = file.map_err(|_| unknown_key())?;
    let in_path = file.as_ref().map(|Path(file)| file.strip_suffix(".json").unwrap_or(file));
    let in_header = call.head.headers.get(API_KEY).and_then(|key| key.to_str().ok());
    let key = in_header.or(in_path).or_else(|| auth::bearer(&call.head.headers));
    let key = key.map(Cow::Borrowed).or_else(|| parameter(call.head, KEY_PARAMETER));
    let key = key.filter(|key| !key.is_empty()).ok_or_else(no_key)?;
    let Credential::Key(hash, environment) = authenticate(&call.context.access, &key).await? else {
        return Err(unknown_key());
    };
    let reader = Reader { environment, holder: Holder::Key(hash) };
    call.charge(&reader).await?;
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

async fn project(
    call: &Call<'_>,
    reader: &Reader,
    version: SpecVersion,
    since_ms: u64,
) -> Result<Response, Refusal> {
    let (access, environment) = (&call.context.access, &reader.environment);
    let look = || async {
        access.look_now(reader, 0).await.map_err(|error| match error {
            AccessError::Revoked => unknown_key(),
            other => other.into(),
        })
    };
    let ((visible, stamp), permit) = access
        .admission
        .deliver_newest(&environment.project, look, |(visible, _)| bytes_due(visible, since_ms))
        .await?;
    if let Some(text) = other_format(&visible, since_ms) {
        // SDKs retry most other statuses three times at once.
        return Err(Refusal::new(StatusCode::BAD_REQUEST, text, OTHER_FORMAT_HINT));
    }
    let poller = Poller { headers: &call.head.headers, from: call.from, names_version: since_ms > 0 };
    access.count_poll(reader, &visible, poller);
    let served = visible.served_as(Format::Statsig);
    let newest_ms = time_for(&visible, since_ms).unwrap_or(EMPTY_TIME_MS);
    let mut stamped = HeaderMap::new();
    stamp.write(served.map(|served| &*served.release), &mut stamped);
    stamped.insert(SINCE_TIME, newest_ms.into());
    stamped.insert(VARY, HeaderValue::from_static("accept-encoding, statsig-api-key"));
    let described = [(CONTENT_TYPE, "application/json"), (CACHE_CONTROL, "private, no-cache")];
    if newest_ms <= since_ms {
        stamped.insert(CACHE_HIT, HeaderValue::from_static("true"));
        return Ok((stamped, described, NO_UPDATES).into_response());
    }
    let project = match served {
        Some(served) => {
            let accepted = Accepted::from_headers(&call.head.headers);
            let coding = accepted.choose(served.release.size_bytes).ok_or_else(Refusal::no_coding)?;
            if coding != Coding::Identity {
                stamped.insert(CONTENT_ENCODING, HeaderValue::from_static(coding.name()));
            }
            version.project(&access.renderings, served, coding).await?
        }
        None => version.empty_project(),
    };
    Ok((stamped, described, Body::new(MeteredBody::new(project, permit))).into_response())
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
fn no_key() -> Refusal {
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
