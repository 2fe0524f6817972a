//! Configs over HTTP, for CDNs and SDKs without gRPC.
//!
//! | path below `/v1/projects/{project}/environments/{environment}` | response |
//! |---|---|
//! | `/config` | the served release; `?since=7&wait=30s` long-polls for a newer one |
//! | `/config/stream` | the served and later releases, as server-sent events |
//! | `/versions/{version}` | one immutable release |
//! | `/report` | takes what a client has done with a version |
//!
//! Responses support content negotiation and ETags, and carry the freshness stamp in headers. A consistency
//! requirement that the node cannot meet gives 412.

use std::error::Error;
use std::fmt;
use std::net::SocketAddr;
use std::sync::{Arc, LazyLock};

use axum::body::Body;
use axum::extract::rejection::PathRejection;
use axum::extract::{Path, Request, State};
use axum::http::header::{CACHE_CONTROL, CONTENT_ENCODING, CONTENT_TYPE, ETAG, VARY};
use axum::http::{HeaderMap, HeaderValue, StatusCode};
use axum::response::{IntoResponse, Response};
use axum::routing::{get, post};
use axum::{Extension, Router};
use bytes::Bytes;
use meridian_model::{Document, EnvironmentRef, Release, Version};

use super::negotiation::{Preconditions, tag};
use super::no_content::NoContent;
use super::{Call, Context, Refusal, catch_up, only_get, openapi};
use crate::admission::{BytePermit, Class, MeteredBody};
use crate::auth::{self, Credential, DeniedError};
use crate::reads::access::{Access, AccessError, Reader};
use crate::reads::consistency::{Consistency, Stamp};
use crate::reads::counting::Poller;
use crate::reads::payloads::Held;
use crate::reads::visible::Visible;
use crate::render::coding::Coding;

mod caching;
mod follow;
pub mod poll;
mod report;

pub use caching::Caching;
use poll::Poll;

#[derive(Clone, Copy)]
enum Resource<'a> {
    Newest,
    Events,
    Version(&'a str),
}

/// The conditions of a request, from its headers and query.
#[derive(Clone, Debug)]
struct Conditions {
    preconditions: Preconditions,
    poll: Poll,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Outcome {
    /// The client has the document in this coding.
    NotModified(Coding),
    /// The client has this version or a newer one.
    NothingNewer,
    Document(Coding),
}

pub(crate) fn routes() -> Router<Context> {
    Router::new()
        .route("/v1/projects/{project}/environments/{environment}/config", get(newest))
        .route("/v1/projects/{project}/environments/{environment}/config/stream", get(events))
        .route("/v1/projects/{project}/environments/{environment}/versions/{version}", get(version))
        .route(
            "/v1/projects/{project}/environments/{environment}/report",
            post(report::answer).fallback(report::only_post),
        )
        .route("/openapi.json", get(openapi::describe))
        .fallback(|| async { no_such_path() })
        .method_not_allowed_fallback(only_get)
}

fn no_such_path() -> Refusal {
    let hint = "GET /v1/projects/{project}/environments/{environment}/config";
    Refusal::new(StatusCode::NOT_FOUND, "no such path", hint)
}

/// An error if the path is not UTF-8.
type Named<T> = Result<Path<T>, PathRejection>;

async fn newest(State(context): State<Context>, at: Named<(String, String)>, request: Request) -> Response {
    static METHOD: LazyLock<Arc<str>> = LazyLock::new(|| "GET config".into());
    let at = at.as_ref().ok().map(|Path((project, environment))| (&**project, &**environment));
    context.respond(&METHOD, at, Resource::Newest, request).await
}

async fn events(State(context): State<Context>, at: Named<(String, String)>, request: Request) -> Response {
    static METHOD: LazyLock<Arc<str>> = LazyLock::new(|| "GET config/stream".into());
    let at = at.as_ref().ok().map(|Path((project, environment))| (&**project, &**environment));
    context.respond(&METHOD, at, Resource::Events, request).await
}

async fn version(
    State(context): State<Context>,
    at: Named<(String, String, String)>,
    request: Request,
) -> Response {
    static METHOD: LazyLock<Arc<str>> = LazyLock::new(|| "GET version".into());
    let resource = Resource::Version(at.as_ref().map_or("", |Path((_, _, version))| version));
    let at = at.as_ref().ok().map(|Path((project, environment, _))| (&**project, &**environment));
    context.respond(&METHOD, at, resource, request).await
}

impl Context {
    async fn respond(
        &self,
        method: &Arc<str>,
        at: Option<(&str, &str)>,
        resource: Resource<'_>,
        request: Request,
    ) -> Response {
        let (head, _) = request.into_parts();
        let mut call = Call::begin(self, method, &head);
        if Class::of_http(&head.uri) == Class::Stream {
            call.answering.waits();
            call.began = None;
        }
        let result = match at {
            Some(at) => call.answering.work(self.answer(at, resource, &call)).await,
            None => Err(no_such_path()),
        };
        call.end(result)
    }

    async fn answer(
        &self,
        at: (&str, &str),
        resource: Resource<'_>,
        call: &Call<'_>,
    ) -> Result<Response, Refusal> {
        let (headers, from) = (&call.head.headers, call.from);
        let (credential, environment) = self.addressed(headers, at)?;
        let consistency = Consistency::from_headers(headers).map_err(invalid_header)?;
        let reader = self.admit(credential, environment, from).await?;
        call.charge(&reader).await?;

        let preconditions = Preconditions::from_headers(headers);
        if let Resource::Version(version) = resource {
            return self
                .version(&reader, &consistency, version, &Conditions { preconditions, poll: Poll::default() })
                .await;
        }
        let poll = Poll::from_query(call.head.uri.query().unwrap_or_default()).map_err(invalid_poll)?;
        if let Resource::Events = resource {
            let since = poll.resumed(headers).map_err(invalid_poll)?.since.unwrap_or(0);
            return self.events(reader, &consistency, since, call).await;
        }
        if let Some(since) = poll.since {
            self.check_since(since, &reader.environment).await?;
        }
        let conditions = Conditions { preconditions, poll };
        if let Some(wait) = poll.wait {
            // Boxed, so that this rare case does not enlarge every request's future.
            Box::pin(self.wait(&reader, &consistency, &conditions, wait, from)).await?;
        }
        let names_version = poll.since.is_some_and(|since| since > 0) || conditions.preconditions.has_tags();
        self.newest(&reader, &consistency, &conditions, Poller { headers, from, names_version }).await
    }

    /// The credential of a request and the environment that it names, if this node answers reads.
    fn addressed<'a>(
        &self,
        headers: &'a HeaderMap,
        (project, environment): (&str, &str),
    ) -> Result<(&'a str, EnvironmentRef), Refusal> {
        let credential = auth::bearer(headers).ok_or_else(|| {
            let hint = "send an sdk key or an operator token as `authorization: Bearer …`";
            Refusal::no_credential("no credential", hint)
        })?;
        // Checked before the credential, because a lagging node does not know every key.
        self.access.health.answers_reads()?;
        let environment = EnvironmentRef::parse(project, environment)
            .map_err(|error| Refusal::new(StatusCode::BAD_REQUEST, error, "correct the path"))?;
        Ok((credential, environment))
    }

    async fn admit(
        &self,
        credential: &str,
        environment: EnvironmentRef,
        from: Option<SocketAddr>,
    ) -> Result<Reader, Refusal> {
        let Access { auth, events, .. } = &*self.access;
        let holder = match auth.may_read(credential, &environment) {
            Err(DeniedError::Unknown | DeniedError::Expired) => {
                catch_up(&self.access).await?;
                auth.may_read(credential, &environment)?
            }
            Err(denied @ DeniedError::OtherEnvironment) => {
                // Reported to the project that owns the key, not to the requested one.
                if let Some(Credential::Key(_, own)) = auth.authenticate(credential) {
                    events.rejected(&own, from, &denied);
                }
                return Err(denied.into());
            }
            answer => answer?,
        };
        Ok(Reader { environment, holder })
    }

    /// What the reader may see, ready for [`Conditions::newer_tag`].
    async fn look<'a>(
        &'a self,
        reader: &'a Reader,
        consistency: &Consistency,
        conditions: &Conditions,
    ) -> Result<(Visible<'a>, Stamp), AccessError> {
        let (visible, stamp) = self.access.look(consistency, reader).await?;
        if visible.is_bound() && conditions.preconditions.has_tags() && conditions.has_update(&visible) {
            visible.make_awaited().await;
        }
        Ok((visible, stamp))
    }

    async fn newest(
        &self,
        reader: &Reader,
        consistency: &Consistency,
        conditions: &Conditions,
        poller: Poller<'_>,
    ) -> Result<Response, Refusal> {
        let at = &reader.environment;
        let looked = self.access.admission.deliver_newest(
            &at.project,
            || self.look(reader, consistency, conditions),
            |(visible, _)| match visible
                .served()
                .map(|served| (conditions.outcome(visible, &served.release), served))
            {
                Some((Ok(Outcome::Document(_)), served)) if conditions.newer_tag(visible).is_none() => {
                    served.document.size_bytes
                }
                _ => 0,
            },
        );
        let ((visible, stamp), permit) = looked.await?;
        let served = visible.served().ok_or_else(|| not_found(&visible))?;
        self.access.count_poll(reader, &visible, poller);
        let mut headers = HeaderMap::new();
        let is_poll = conditions.poll != Poll::default();
        // A cached response would not meet the next client's consistency requirement.
        let is_uncacheable = is_poll || *consistency != Consistency::default();
        let caching = if visible.is_canary() { &self.caching.canary } else { &self.caching.newest };
        headers.insert(CACHE_CONTROL, if is_uncacheable { caching::NO_STORE } else { caching.clone() });
        let load = async { Ok(served.document.clone()) };
        let outcome = conditions.outcome(&visible, &served.release)?;
        if matches!(outcome, Outcome::Document(_))
            && let Some(tag) = conditions.newer_tag(&visible)
        {
            // Names no release, because a cache copies these headers onto the response that it holds.
            stamp.write(None, &mut headers);
            return Ok((StatusCode::NOT_MODIFIED, headers, [(ETAG, tag), (VARY, caching::VARY)], NoContent)
                .into_response());
        }
        stamp.write(Some(&served.release), &mut headers);
        self.release_response(&visible, &served.release, outcome, headers, permit, load).await
    }

    /// Serves a release up to the version that this region serves.
    async fn version(
        &self,
        reader: &Reader,
        consistency: &Consistency,
        version: &str,
        conditions: &Conditions,
    ) -> Result<Response, Refusal> {
        let at = &reader.environment;
        let (visible, _) = self.access.look(consistency, reader).await?;
        let served = visible.served().ok_or_else(|| not_found(&visible))?;
        // After a switch, versions of the rollout lie below the served one.
        let first_hidden = visible.awaited().map_or(served.release.version, |staged| staged.version);
        let is_shown =
            |version: &Version| *version == served.release.version || (1..first_hidden).contains(version);
        let Some(version) = version.parse::<Version>().ok().filter(is_shown) else {
            return Err(no_such_version(format_args!("there is no version {version:?} of {at}")));
        };
        let not_kept = || no_such_version(format_args!("version {version} of {at} is not kept here"));
        let kept = visible.kept(version).await.map_err(AccessError::from)?.ok_or_else(not_kept)?;
        let release = kept.release();
        let outcome = conditions.outcome(&visible, release)?;
        let permit = match outcome {
            Outcome::Document(_) => self.access.admission.deliver(&at.project, release.size_bytes).await?,
            Outcome::NotModified(_) | Outcome::NothingNewer => BytePermit::default(),
        };
        // The URL names a version, and does not name the targets, so a payload is not immutable.
        let caching = if visible.is_canary() {
            &self.caching.canary
        } else if visible.is_bound() {
            &self.caching.newest
        } else {
            &self.caching.version
        };
        let mut headers = HeaderMap::from_iter([(CACHE_CONTROL, caching.clone())]);
        crate::reads::consistency::write_release(release, &mut headers);
        let load = async {
            let read = kept.load(&*self.access.replica).await.map_err(|error| {
                tracing::warn!(error = &error as &dyn Error, "a version was not read from the disk");
                Refusal::soon(error)
            });
            read?.ok_or_else(not_kept)
        };
        self.release_response(&visible, release, outcome, headers, permit, load).await
    }

    /// Builds the response for a release. `load` runs only if the document is needed.
    async fn release_response(
        &self,
        visible: &Visible<'_>,
        release: &Arc<Release>,
        outcome: Outcome,
        mut headers: HeaderMap,
        permit: BytePermit,
        load: impl Future<Output = Result<Document, Refusal>>,
    ) -> Result<Response, Refusal> {
        headers.insert(VARY, caching::VARY);
        let mut describe = |coding| {
            let tag = HeaderValue::try_from(tag(&release.digest, coding));
            headers.insert(ETAG, tag.expect("hex digits in quotes are header text"));
        };
        match outcome {
            Outcome::NothingNewer => Ok((StatusCode::NO_CONTENT, headers, NoContent).into_response()),
            Outcome::NotModified(coding) => {
                describe(coding);
                Ok((StatusCode::NOT_MODIFIED, headers, NoContent).into_response())
            }
            Outcome::Document(coding) => {
                describe(coding);
                headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
                if coding != Coding::Identity {
                    headers.insert(CONTENT_ENCODING, HeaderValue::from_static(coding.name()));
                }
                let document: Bytes = self.access.renderings.coded(release.digest, coding, load).await?;
                // A bundle signs the release of the payload, which the directory does not have.
                let of_payload = visible.is_bound().then(|| Extension(release.clone()));
                Ok((headers, of_payload, Body::new(MeteredBody::new(document, permit))).into_response())
            }
        }
    }

    /// Rejects a version that never existed, because the client would wait forever. Accepts it if no leader
    /// is reachable, because this node may be lagging, and if a restore may have lost it.
    async fn check_since(&self, since: Version, at: &EnvironmentRef) -> Result<(), Refusal> {
        let newest = || {
            let view = self.access.replica.catalog().view();
            view.directory.environment(at).map_or(0, |environment| environment.next_version() - 1)
        };
        if since <= newest() || self.access.checker.catch_up().await.is_err() {
            return Ok(());
        }
        match newest() {
            newest if since <= newest => Ok(()),
            newest => Err(Refusal::new(
                StatusCode::BAD_REQUEST,
                format_args!("there was never a version {since} of {at}: the newest is {newest}"),
                "send the meridian-version that came with what you hold",
            )),
        }
    }
}

impl Conditions {
    fn has_update(&self, visible: &Visible<'_>) -> bool {
        match self.poll.since {
            Some(since) => visible.update_for(Held::Version(since)).is_some(),
            None => visible.served().is_some_and(|served| {
                self.preconditions.find(&served.release.digest, served.release.size_bytes).is_none()
                    && self.newer_tag(visible).is_none()
            }),
        }
    }

    /// The client's ETag, if it is that of a document that is still on its way to this region.
    fn newer_tag(&self, visible: &Visible<'_>) -> Option<HeaderValue> {
        if !self.preconditions.has_tags() {
            return None;
        }
        let digest = visible.awaited_digest()?;
        HeaderValue::try_from(tag(&digest, self.preconditions.find(&digest, 0)?)).ok()
    }

    fn outcome(&self, visible: &Visible<'_>, release: &Release) -> Result<Outcome, Refusal> {
        if let Some(coding) = self.preconditions.find(&release.digest, release.size_bytes) {
            return Ok(Outcome::NotModified(coding));
        }
        if self.poll.since.is_some() && !self.has_update(visible) {
            return Ok(Outcome::NothingNewer);
        }
        let coding = self.preconditions.accepted().choose(release.size_bytes);
        coding.map(Outcome::Document).ok_or_else(Refusal::no_coding)
    }
}

fn not_found(visible: &Visible<'_>) -> Refusal {
    let at = visible.environment();
    let (text, hint) = match visible.directory().environment(at) {
        Some(_) => ("nothing is published in", "publish with `meridian publish`"),
        None => ("there is no environment", "correct the path, or make it with `meridian env create`"),
    };
    Refusal::new(StatusCode::NOT_FOUND, format_args!("{text} {at}"), hint)
}

fn no_such_version(text: impl fmt::Display) -> Refusal {
    let hint = "`meridian history` lists those that there are; an edge has the served one only";
    Refusal::new(StatusCode::NOT_FOUND, text, hint)
}

fn invalid_header(error: impl fmt::Display) -> Refusal {
    Refusal::new(StatusCode::BAD_REQUEST, error, "correct the header, or leave it out")
}

fn invalid_poll(error: poll::Error) -> Refusal {
    Refusal::new(StatusCode::BAD_REQUEST, error, "such as ?since=7&wait=30s")
}
