//! Statsig's "download config specs" over HTTP: for SDKs that poll, and for Statsig's own forward proxy.
//!
//! `GET` or `POST /v2/download_config_specs`, with the SDK key in `statsig-api-key` or in the path, as `/{key}.json`. So a
//! path is a secret here: no answer, log line or metric repeats one. Who says by `sinceTime` that it holds the newest
//! project hears `{"has_updates":false}`; who holds none never does, as over gRPC. Projects go in the coding that a client likes
//! best; what is shorter than a packet goes as it is.
//!
//! The forward proxy looks at more than SDKs do. It takes each answer for a new project but those with `x-cache-hit: true`,
//! asks next time for what is newer than `x-since-time`, and knows that a key was refused by the number 401 in the text.

use std::future::ready;
use std::sync::{Arc, LazyLock};
use std::time::Instant;

use axum::Router;
use axum::body::Body;
use axum::extract::rejection::PathRejection;
use axum::extract::{Path, Request, State};
use axum::http::header::{ALLOW, CACHE_CONTROL, CONTENT_ENCODING, CONTENT_TYPE, VARY};
use axum::http::request::Parts;
use axum::http::{HeaderMap, HeaderName, HeaderValue, Method, StatusCode};
use axum::response::{IntoResponse, Response};
use axum::routing::{any, get};
use bytes::Bytes;
use http_body_util::{BodyExt as _, LengthLimitError, Limited};
use meridian_model::{EnvironmentRef, Format};
use meridian_replication::reads::catalog::{Served, View};
use serde::Deserialize;

use super::config::Metrics;
use super::negotiation::Accepted;
use super::refusal::Refusal;
use crate::admission::Carried;
use crate::auth::{self, Holder, Known, Reason};
use crate::observability::slo::Asker;
use crate::observability::telemetry::Answering;
use crate::reads::access::Access;
use crate::reads::freshness::Stamp;
use crate::render::coding::Coding;
use crate::render::statsig::{EMPTY, EMPTY_TIME_MS, NO_UPDATES};

/// What is read of a body: SDKs send `sinceTime` in it, and a few lines about themselves.
const BODY_BYTES: usize = 16 << 10;

const API_KEY: HeaderName = HeaderName::from_static("statsig-api-key");

/// The `time` of what is served.
const SINCE_TIME: HeaderName = HeaderName::from_static("x-since-time");

/// Whether the client has that already.
const CACHE_HIT: HeaderName = HeaderName::from_static("x-cache-hit");

/// What SDKs are served from.
#[derive(Clone)]
pub struct Source {
    /// What there is, and who may have it.
    pub access: Arc<Access>,
    /// What is counted of all reads over HTTP.
    pub metrics: Metrics,
}

/// The last part of a path, if it has one behind its route.
type File = Result<Option<Path<String>>, PathRejection>;

/// What can be asked for.
#[derive(Clone, Copy)]
enum Asked {
    Specs,
    IdLists,
}

/// What is answered.
pub fn router(source: Source) -> Router {
    routes().with_state(source)
}

pub(crate) fn routes() -> Router<Source> {
    let specs = |State(source), file, request| answer(Asked::Specs, source, file, request);
    let specs = || get(specs).post(specs).fallback(only_read);
    let id_lists = |State(source), file, request| answer(Asked::IdLists, source, file, request);
    let id_lists = || get(id_lists).post(id_lists).fallback(only_read);
    let old = || any(old_version);
    Router::new()
        .route("/v2/download_config_specs", specs())
        .route("/v2/download_config_specs/{file}", specs())
        .route("/v1/download_config_specs", old())
        .route("/v1/download_config_specs/{file}", old())
        .route("/v1/get_id_lists", id_lists())
        .route("/v1/get_id_lists/{file}", id_lists())
}

async fn only_read() -> Refusal {
    let hint = "use GET or POST; publish with `meridian publish`";
    let refusal = Refusal::new(StatusCode::METHOD_NOT_ALLOWED, "this path can only be read", hint);
    refusal.with(ALLOW, "GET, HEAD, POST")
}

async fn old_version() -> Refusal {
    let text = "version 1 of the config specs is not served";
    Refusal::new(StatusCode::NOT_FOUND, text, "ask for /v2/download_config_specs")
}

async fn answer(asked: Asked, source: Source, file: File, request: Request) -> Response {
    /// What requests are counted under by those who follow them.
    static METHODS: LazyLock<[Arc<str>; 2]> =
        LazyLock::new(|| ["download_config_specs".into(), "get_id_lists".into()]);
    let (began, asker) = (Instant::now(), Asker::default());
    let (head, body) = request.into_parts();
    let method = match asked {
        Asked::Specs => &METHODS[0],
        Asked::IdLists => &METHODS[1],
    };
    let answering =
        source.access.requests.begin(method, &head.headers, auth::origin(&head.extensions), began);
    let call = Call { source: &source, head: &head, answering: &answering, asker: &asker };
    let answer = answering.work(call.answer(asked, file, body)).await;
    if let Some(reason) = answer.as_ref().err().and_then(Refusal::reason) {
        source.access.auth.denials().note(reason, auth::origin(&head.extensions), None);
    }
    let mut response = answer.unwrap_or_else(IntoResponse::into_response);
    let status = response.status();
    source.metrics.answered(&asker, status, Some(began.elapsed()));
    answering.end(status.as_str(), status.is_server_error(), response.headers_mut());
    response
}

/// One request.
struct Call<'a> {
    source: &'a Source,
    head: &'a Parts,
    answering: &'a Answering,
    asker: &'a Asker,
}

impl Call<'_> {
    async fn answer(&self, asked: Asked, file: File, body: Body) -> Result<Response, Refusal> {
        let (environment, holder) = self.admit(file).await?;
        match asked {
            Asked::Specs => {
                let since_ms = self.since_ms(body).await?;
                self.specs(&environment, &holder, since_ms).await
            }
            // There are none: a segment's ids are in its rules.
            Asked::IdLists => Ok(([(CONTENT_TYPE, "application/json")], "{}").into_response()),
        }
    }

    /// The environment whose key is shown.
    async fn admit(&self, file: File) -> Result<(EnvironmentRef, Holder), Refusal> {
        let Access { health, auth, .. } = &*self.source.access;
        let file = file.map_err(|_| unknown_key())?;
        let in_path = file.as_ref().map(|Path(file)| file.strip_suffix(".json").unwrap_or(file));
        let in_header = self.head.headers.get(API_KEY).and_then(|key| key.to_str().ok());
        let key = in_header.or(in_path).or_else(|| auth::bearer(&self.head.headers));
        let key = key.filter(|key| !key.is_empty()).ok_or_else(no_key)?;
        // Before the key is looked up: a node that is behind does not know every key yet.
        health.answers_reads()?;
        let Some(Known::Key(hash, environment)) = auth.know(key) else { return Err(unknown_key()) };
        self.asker.reads(&environment.project);
        self.source.access.charge(&environment, &hash, auth::origin(&self.head.extensions))?;
        self.answering.is_about(&environment.project).await;
        Ok((environment, Holder::Key(hash)))
    }

    /// The `time` of the project that the client holds; 0 for none.
    async fn since_ms(&self, body: Body) -> Result<u64, Refusal> {
        #[derive(Deserialize)]
        struct Asked {
            #[serde(rename = "sinceTime")]
            since_time: Option<u64>,
        }
        if self.head.method == Method::POST {
            let body = Limited::new(body, BODY_BYTES).collect().await.map_err(|error| {
                if !error.is::<LengthLimitError>() {
                    return wrong_since_time();
                }
                let text = format_args!("the body is larger than {BODY_BYTES} bytes");
                Refusal::new(StatusCode::PAYLOAD_TOO_LARGE, text, r#"send {"sinceTime":…} and no more"#)
            })?;
            let body = body.to_bytes();
            if !body.is_empty() {
                let Asked { since_time } = serde_json::from_slice(&body).map_err(|_| wrong_since_time())?;
                return Ok(since_time.unwrap_or(0));
            }
        }
        let mut parameters = self.head.uri.query().unwrap_or_default().split('&');
        match parameters.find_map(|parameter| parameter.strip_prefix("sinceTime=")) {
            Some(since_time) => since_time.parse().map_err(|_| wrong_since_time()),
            None => Ok(0),
        }
    }

    /// What to answer from. A key that was revoked in between reads no more.
    fn look(&self, environment: &EnvironmentRef, holder: &Holder) -> Result<(Arc<View>, Stamp), Refusal> {
        let (view, stamp) = self.source.access.stamper.look();
        match holder.still_reads(environment, &view.directory) {
            true => Ok((view, stamp)),
            false => Err(unknown_key()),
        }
    }

    async fn specs(
        &self,
        environment: &EnvironmentRef,
        holder: &Holder,
        since_ms: u64,
    ) -> Result<Response, Refusal> {
        let looked = self.source.access.admission.deliver_newest(
            &environment.project,
            || ready(self.look(environment, holder)),
            |(view, _)| {
                let newer = served(view, environment).filter(|served| served.release.time_ms > since_ms);
                newer.map_or(0, |served| served.document.size_bytes)
            },
        );
        let ((view, stamp), held) = looked.await?;
        let served = served(&view, environment);
        let newest_ms = served.map_or(EMPTY_TIME_MS, |served| served.release.time_ms);
        let mut stamped = HeaderMap::new();
        stamp.write(served.map(|served| &*served.release), &mut stamped);
        stamped.insert(SINCE_TIME, newest_ms.into());
        stamped.insert(VARY, HeaderValue::from_static("accept-encoding, statsig-api-key"));
        let described = [(CONTENT_TYPE, "application/json"), (CACHE_CONTROL, "private, no-cache")];
        if newest_ms <= since_ms {
            stamped.insert(CACHE_HIT, HeaderValue::from_static("true"));
            return Ok((stamped, described, NO_UPDATES).into_response());
        }
        let mut project = None;
        if let Some(served) = served {
            let accepted = Accepted::from_headers(&self.head.headers);
            let coding = accepted.choose(served.release.size_bytes).ok_or_else(Refusal::no_coding)?;
            if coding != Coding::Identity {
                stamped.insert(CONTENT_ENCODING, HeaderValue::from_static(coding.name()));
            }
            project = self.source.access.renderings.statsig(served, coding).await?;
        }
        let project = match project {
            Some(project) => project,
            None if view.directory.is_published(environment) => {
                // SDKs repeat most other statuses three times at once.
                return Err(Refusal::new(
                    StatusCode::BAD_REQUEST,
                    format_args!("what {environment} serves here is not a Statsig project"),
                    "publish one with `--format statsig`, or go back with `meridian rollback`",
                ));
            }
            None => Bytes::from_static(EMPTY.as_bytes()),
        };
        Ok((stamped, described, Body::new(Carried::new(project, held))).into_response())
    }
}

/// The release that SDKs of this environment get. One in another format is none of them: clients keep the values that they
/// have, and those that have none are refused, because the empty project would turn every gate off.
fn served<'a>(view: &'a View, environment: &EnvironmentRef) -> Option<&'a Served> {
    let served = view.served(environment)?;
    (served.release.format == Format::Statsig).then_some(&**served)
}

/// Statsig's forward proxy knows by the number in the text that a key was refused.
fn no_key() -> Refusal {
    let hint =
        "send an sdk key as `statsig-api-key: …`, or in the path as /v2/download_config_specs/{key}.json";
    Refusal::new(StatusCode::UNAUTHORIZED, "401: no sdk key", hint).counted_as(Reason::NoCredential)
}

/// See [`no_key`].
fn unknown_key() -> Refusal {
    let text = "401: this sdk key is not known: it was never created, it expired, or it was revoked";
    let refusal = Refusal::new(StatusCode::UNAUTHORIZED, text, "make a key with `meridian key create`");
    refusal.counted_as(Reason::Unknown)
}

fn wrong_since_time() -> Refusal {
    let hint = r#"send the `time` of the project that you hold, as ?sinceTime=… or {"sinceTime":…}, or leave it out"#;
    Refusal::new(StatusCode::BAD_REQUEST, "sinceTime is malformed", hint)
}
