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

use axum::body::Body;
use axum::http::header::{CONTENT_TYPE, VARY, X_CONTENT_TYPE_OPTIONS};
use axum::http::{HeaderName, HeaderValue, StatusCode};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use meridian_model::{EnvironmentRef, Release, Version};
use meridian_ratelimit::request::Purpose;
use meridian_replication::reads::catalog::Served;

use super::caching::Lifetime;
use super::heads::Head;
use super::negotiation::{Preconditions, Tag};
use super::polling::{self, Content, PollRequest, PollResponse};
use super::routes::{Methods, Route, Waits};
use super::{Call, Context, Refusal, catch_up};
use crate::admission::MeteredBody;
use crate::auth::{self, Credential, DeniedError};
use crate::reads::access::{Access, AccessError, Reader};
use crate::reads::consistency::Consistency;
use crate::reads::payloads::Held;
use crate::reads::visible::Visible;
use crate::render::coding::Coding;

mod follow;
pub mod poll;
mod report;

use poll::Poll;

pub(crate) static ROUTES: [Route; 4] = [
    Route {
        path: "/v1/projects/{project}/environments/{environment}/config",
        methods: Methods::Get,
        waits: Waits::IfAsked,
        name: "GET config",
        answer: |call, _| Box::pin(newest(call)),
    },
    Route {
        path: "/v1/projects/{project}/environments/{environment}/config/stream",
        methods: Methods::Get,
        waits: Waits::Always,
        name: "GET config/stream",
        answer: |call, _| Box::pin(events(call)),
    },
    Route {
        path: "/v1/projects/{project}/environments/{environment}/versions/{version}",
        methods: Methods::Get,
        waits: Waits::Never,
        name: "GET version",
        answer: |call, _| Box::pin(version(call)),
    },
    Route {
        path: "/v1/projects/{project}/environments/{environment}/report",
        methods: Methods::Post,
        waits: Waits::Never,
        name: "POST report",
        answer: |call, body| Box::pin(report::record(call, body)),
    },
];

/// A response without a document has only the first of these.
static HEADERS: [(HeaderName, HeaderValue); 2] = [
    (VARY, HeaderValue::from_static("accept-encoding, authorization")),
    (CONTENT_TYPE, HeaderValue::from_static("application/json")),
];

/// A text may be a page or a script, which a browser must not run with the node's origin.
static OPAQUE_HEADERS: [(HeaderName, HeaderValue); 3] = [
    (VARY, HeaderValue::from_static("accept-encoding, authorization")),
    (CONTENT_TYPE, HeaderValue::from_static("text/plain; charset=utf-8")),
    (X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff")),
];

/// The conditions of a request, from its headers and query.
#[derive(Clone, Debug)]
struct Conditions {
    preconditions: Preconditions,
    poll: Poll,
    consistency: Consistency,
}

async fn newest(call: &Call<'_>) -> Result<Response, Refusal> {
    let (reader, consistency) = admit(call, Purpose::Read).await?;
    let poll = Poll::from_query(call.head.uri.query().unwrap_or_default()).map_err(invalid_poll)?;
    let preconditions = Preconditions::from_headers(&call.head.headers);
    let conditions = Conditions { preconditions, poll, consistency };
    if let Some(since) = poll.since {
        call.context.check_since(since, &reader.environment).await?;
    }
    if let Some(wait) = poll.wait {
        // Boxed, so that this rare case does not enlarge every request's future.
        Box::pin(call.context.wait(&reader, &conditions, wait, call.from)).await?;
    }
    polling::respond(call, &reader, &consistency, &conditions).await
}

async fn events(call: &Call<'_>) -> Result<Response, Refusal> {
    let (reader, consistency) = admit(call, Purpose::Read).await?;
    let poll = Poll::from_query(call.head.uri.query().unwrap_or_default()).map_err(invalid_poll)?;
    let since = poll.resumed(&call.head.headers).map_err(invalid_poll)?.since.unwrap_or(0);
    call.context.events(reader, &consistency, since, call).await
}

/// Serves a release up to the version that this region serves.
async fn version(call: &Call<'_>) -> Result<Response, Refusal> {
    let (reader, consistency) = admit(call, Purpose::Read).await?;
    let access = &call.context.access;
    let at = &reader.environment;
    let (visible, _) = access.look(&consistency, &reader).await?;
    let served = visible.served().ok_or_else(|| not_found(&visible))?;
    // After a switch, versions of the rollout lie below the served one.
    let first_hidden = visible.awaited().map_or(served.release.version, |staged| staged.version);
    let is_shown =
        |version: &Version| *version == served.release.version || (1..first_hidden).contains(version);
    let version = call.segment("version");
    let Some(version) = version.parse::<Version>().ok().filter(is_shown) else {
        return Err(no_such_version(format_args!("there is no version {version:?} of {at}")));
    };
    if visible.hides(version) {
        let text = format_args!("version {version} of {at} has been replaced, and this key reads no history");
        return Err(Refusal::new(
            StatusCode::FORBIDDEN,
            text,
            "read `config`, or use a key from `meridian key create PROJECT/ENV --history`",
        ));
    }
    let not_kept = || no_such_version(format_args!("version {version} of {at} is not kept here"));
    let kept = visible.kept(version).await.map_err(AccessError::from)?.ok_or_else(not_kept)?;
    let release = kept.release();
    // The URL names a version, and does not name the targets, so a payload is not immutable.
    let lifetime = if visible.is_canary() {
        Lifetime::Canary
    } else if visible.is_bound() {
        Lifetime::Newest
    } else {
        Lifetime::Version
    };
    let preconditions = Preconditions::from_headers(&call.head.headers);
    let conditions = Conditions { preconditions, poll: Poll::default(), consistency };
    let PollResponse { head, content } = conditions.answer_for(&visible, release, lifetime)?;
    let mut response = (head.status, call.context.heads.make(&head), Body::empty()).into_response();
    if let Content::Document { size_bytes } = content {
        let permit = access.admission.deliver(&at.project, size_bytes).await?;
        let load = async {
            let read = kept.load(&*access.replica).await.map_err(|error| {
                tracing::warn!(error = &error as &dyn Error, "a version was not read from the disk");
                Refusal::soon(error)
            });
            read?.ok_or_else(not_kept)
        };
        let document = access.renderings.coded(release.digest, head.coding, load).await?;
        *response.body_mut() = Body::new(MeteredBody::new(document, permit));
        // A bundle signs the release of a payload, which the directory does not have.
        response.extensions_mut().insert(release.clone());
    }
    Ok(response)
}

/// Authorizes the request for the environment in its path, and charges its quotas.
async fn admit(call: &Call<'_>, purpose: Purpose) -> Result<(Reader, Consistency), Refusal> {
    let headers = &call.head.headers;
    let credential = auth::bearer(headers).ok_or_else(|| {
        let hint = "send an sdk key or an operator token as `authorization: Bearer …`";
        Refusal::no_credential("no credential", hint)
    })?;
    // Checked before the credential, because a lagging node does not know every key.
    call.context.access.health.answers_reads()?;
    let environment = EnvironmentRef::parse(&call.segment("project"), &call.segment("environment"))
        .map_err(|error| Refusal::new(StatusCode::BAD_REQUEST, error, "correct the path"))?;
    let consistency = Consistency::from_headers(headers).map_err(invalid_header)?;
    let reader = call.context.authorize(credential, environment, call).await;
    if reader.is_err() && matches!(purpose, Purpose::Read) {
        call.count_denial(credential);
    }
    let reader = reader?;
    call.charge(&reader, purpose).await?;
    Ok((reader, consistency))
}

impl Context {
    async fn authorize(
        &self,
        credential: &str,
        environment: EnvironmentRef,
        call: &Call<'_>,
    ) -> Result<Reader, Refusal> {
        let Access { auth, events, .. } = &*self.access;
        let holder = match auth.may_read(credential, &environment) {
            Err(denied) if denied.may_be_new() => {
                catch_up(&self.access, call.entry).await?;
                auth.may_read(credential, &environment)?
            }
            Err(denied @ DeniedError::OtherEnvironment) => {
                // Reported to the project that owns the key, not to the requested one.
                if let Some(Credential::Key(_, own)) = auth.authenticate(credential) {
                    events.rejected(&own, call.from, &denied);
                }
                return Err(denied.into());
            }
            answer => answer?,
        };
        Ok(Reader::new(environment, holder))
    }

    /// Rejects a version that never existed, because the client would wait forever. Accepts it if no leader
    /// is reachable, because this node may be lagging, and if a restore may have lost it.
    async fn check_since(&self, since: Version, at: &EnvironmentRef) -> Result<(), Refusal> {
        let newest = || {
            let view = self.access.replica.catalog().view();
            view.directory.environment(at).map_or(0, |environment| environment.next_version() - 1)
        };
        if since <= newest() || Box::pin(self.access.checker.catch_up()).await.is_err() {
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
    fn newer_tag(&self, visible: &Visible<'_>) -> Option<Tag> {
        if !self.preconditions.has_tags() {
            return None;
        }
        let digest = visible.awaited_digest()?;
        Some(Tag { digest, coding: self.preconditions.find(&digest, 0)? })
    }

    fn answer_for(
        &self,
        visible: &Visible<'_>,
        release: &Release,
        lifetime: Lifetime,
    ) -> Result<PollResponse, Refusal> {
        let Release { digest, size_bytes, .. } = *release;
        let not_modified = Head {
            status: StatusCode::NOT_MODIFIED,
            release: Some(release.into()),
            lifetime,
            tag: None,
            coding: Coding::Identity,
            fixed: &HEADERS[..1],
            number: None,
        };
        let empty = |head| Ok(PollResponse { head, content: Content::Short(Bytes::new()) });
        if let Some(coding) = self.preconditions.find(&digest, size_bytes) {
            return empty(Head { tag: Some(Tag { digest, coding }), ..not_modified });
        }
        if self.poll.since.is_some() && !self.has_update(visible) {
            return empty(Head { status: StatusCode::NO_CONTENT, ..not_modified });
        }
        let coding = self.preconditions.accepted().choose(size_bytes).ok_or_else(Refusal::no_coding)?;
        let tag = Some(Tag { digest, coding });
        let fixed = if release.format.is_opaque() { &OPAQUE_HEADERS[..] } else { &HEADERS[..] };
        let head = Head { status: StatusCode::OK, tag, coding, fixed, ..not_modified };
        Ok(PollResponse { head, content: Content::Document { size_bytes } })
    }
}

impl PollRequest for Conditions {
    fn held(&self) -> Option<Held> {
        self.poll.since.map(Held::Version)
    }

    fn names_version(&self) -> bool {
        self.poll.since.is_some_and(|since| since > 0) || self.preconditions.has_tags()
    }

    fn needs_awaited(&self, visible: &Visible<'_>) -> bool {
        self.preconditions.has_tags() && self.has_update(visible)
    }

    fn answer(&self, visible: &Visible<'_>) -> Result<PollResponse, Refusal> {
        let served = visible.served().ok_or_else(|| not_found(visible))?;
        // A cached response would not meet the next client's consistency requirement.
        let lifetime = if self.poll != Poll::default() || self.consistency != Consistency::default() {
            Lifetime::NoStore
        } else if visible.is_canary() {
            Lifetime::Canary
        } else {
            Lifetime::Newest
        };
        let answer = self.answer_for(visible, &served.release, lifetime)?;
        if matches!(answer.content, Content::Document { .. })
            && let Some(tag) = self.newer_tag(visible)
        {
            // Names no release, because a cache copies these headers onto the response that it holds.
            let head = Head {
                status: StatusCode::NOT_MODIFIED,
                release: None,
                tag: Some(tag),
                coding: Coding::Identity,
                fixed: &HEADERS[..1],
                ..answer.head
            };
            return Ok(PollResponse { head, content: Content::Short(Bytes::new()) });
        }
        Ok(answer)
    }

    async fn render(
        &self,
        Access { renderings, .. }: &Access,
        _: &Visible<'_>,
        served: &Served,
        coding: Coding,
    ) -> Result<Bytes, Refusal> {
        renderings.coded(served.release.digest, coding, async { Ok(served.document.clone()) }).await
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
