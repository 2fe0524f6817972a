//! Configs over HTTP, for CDNs and SDKs that speak no gRPC.
//!
//! | path below `/v1/projects/{project}/environments/{environment}` | answer |
//! |---|---|
//! | `/config` | what is served now; with `?since=7&wait=30s`, as soon as it is newer |
//! | `/config/stream` | the same and whatever comes after it, as server-sent events |
//! | `/versions/{version}` | one release, which never changes |
//!
//! Each document goes in the coding that its client likes best, has a tag, and is not sent to who shows that tag. Headers say
//! what an answer rests on; a reader may demand freshness in headers too, and gets 412 with the stamp of this node where that
//! cannot be proved.

use std::error::Error;
use std::fmt;
use std::net::SocketAddr;
use std::sync::{Arc, LazyLock};
use std::time::Instant;

use axum::Router;
use axum::body::Body;
use axum::extract::rejection::PathRejection;
use axum::extract::{Path, Request, State};
use axum::http::header::{CACHE_CONTROL, CONTENT_ENCODING, CONTENT_TYPE, ETAG, VARY};
use axum::http::request::Parts;
use axum::http::{HeaderMap, HeaderValue, StatusCode};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use bytes::Bytes;
use meridian_model::{Document, EnvironmentRef, Release, Version};
use meridian_replication::reads::catalog::View;

use super::negotiation::{Holdings, tag};
use super::refusal::Refusal;
use crate::admission::{Carried, Class, Held};
use crate::auth::{self, Denied, Known, Reason};
use crate::observability::slo::Asker;
use crate::observability::telemetry::Answering;
use crate::reads::access::{Access, Reader};
use crate::reads::consistency::Demand;
use crate::render::coding::Coding;

mod caching;
mod follow;
pub mod poll;

pub use crate::http::metrics::Metrics;
pub use caching::Caching;
use poll::Poll;

/// What the listener serves from.
#[derive(Clone)]
pub struct Source {
    /// What there is, and who may have it.
    pub access: Arc<Access>,
    /// What caches are told.
    pub caching: Caching,
    /// What is counted.
    pub metrics: Metrics,
}

/// What is asked for.
#[derive(Clone, Copy)]
enum What<'a> {
    Newest,
    Events,
    Version(&'a str),
}

/// What a client says about itself, in headers and in the query.
#[derive(Clone, Debug)]
struct Asked {
    holdings: Holdings,
    poll: Poll,
}

/// What a client gets of a release.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Due {
    /// It holds the document in this coding.
    NotModified(Coding),
    /// It holds a version that is as new.
    NothingNewer,
    Document(Coding),
}

/// What is answered.
pub fn router(source: Source) -> Router {
    routes().with_state(source)
}

pub(crate) fn routes() -> Router<Source> {
    Router::new()
        .route("/v1/projects/{project}/environments/{environment}/config", get(newest))
        .route("/v1/projects/{project}/environments/{environment}/config/stream", get(events))
        .route("/v1/projects/{project}/environments/{environment}/versions/{version}", get(version))
        .fallback(|| async { no_such_path() })
        .method_not_allowed_fallback(|| async {
            let hint = "use GET or HEAD; publish with `meridian publish`";
            Refusal::new(StatusCode::METHOD_NOT_ALLOWED, "this path can only be read", hint)
        })
}

fn no_such_path() -> Refusal {
    let hint = "GET /v1/projects/{project}/environments/{environment}/config";
    Refusal::new(StatusCode::NOT_FOUND, "no such path", hint)
}

/// A path, unless it is not even text.
type Named<T> = Result<Path<T>, PathRejection>;

async fn newest(State(source): State<Source>, at: Named<(String, String)>, request: Request) -> Response {
    static METHOD: LazyLock<Arc<str>> = LazyLock::new(|| "GET config".into());
    let at = at.as_ref().ok().map(|Path((project, environment))| (&**project, &**environment));
    source.respond(&METHOD, at, What::Newest, request).await
}

async fn events(State(source): State<Source>, at: Named<(String, String)>, request: Request) -> Response {
    static METHOD: LazyLock<Arc<str>> = LazyLock::new(|| "GET config/stream".into());
    let at = at.as_ref().ok().map(|Path((project, environment))| (&**project, &**environment));
    source.respond(&METHOD, at, What::Events, request).await
}

async fn version(
    State(source): State<Source>,
    at: Named<(String, String, String)>,
    request: Request,
) -> Response {
    static METHOD: LazyLock<Arc<str>> = LazyLock::new(|| "GET version".into());
    let path = at.as_ref().ok().map(|Path((project, environment, version))| (project, environment, version));
    let what = What::Version(path.map_or("", |(_, _, version)| version));
    source
        .respond(&METHOD, path.map(|(project, environment, _)| (&**project, &**environment)), what, request)
        .await
}

impl Source {
    async fn respond(
        &self,
        method: &Arc<str>,
        at: Option<(&str, &str)>,
        what: What<'_>,
        request: Request,
    ) -> Response {
        let (began, asker) = (Instant::now(), Asker::default());
        let (head, _) = request.into_parts();
        let answering =
            self.access.requests.begin(method, &head.headers, auth::origin(&head.extensions), began);
        let waits = Class::of_http(&head.uri) == Class::Stream;
        if waits {
            answering.waits();
        }
        let answer = match at {
            Some(at) => answering.work(self.answer(at, what, &head, &answering, &asker)).await,
            None => Err(no_such_path()),
        };
        if let Some(reason) = answer.as_ref().err().and_then(Refusal::reason) {
            self.access.auth.denials().note(reason, auth::origin(&head.extensions), None);
        }
        let mut response = answer.unwrap_or_else(IntoResponse::into_response);
        let status = response.status();
        self.metrics.answered(&asker, status, (!waits).then(|| began.elapsed()));
        answering.end(status.as_str(), status.is_server_error(), response.headers_mut());
        response
    }

    async fn answer(
        &self,
        (project, environment): (&str, &str),
        what: What<'_>,
        head: &Parts,
        answering: &Answering,
        asker: &Asker,
    ) -> Result<Response, Refusal> {
        let (headers, from) = (&head.headers, auth::origin(&head.extensions));
        let credential = auth::bearer(headers).ok_or_else(|| {
            let hint = "send an sdk key or an operator token as `authorization: Bearer …`";
            Refusal::new(StatusCode::UNAUTHORIZED, "no credential", hint).counted_as(Reason::NoCredential)
        })?;
        // Before the credential is looked up: a node that is behind does not know every key yet.
        self.access.health.answers_reads()?;
        let environment = EnvironmentRef::parse(project, environment)
            .map_err(|error| Refusal::new(StatusCode::BAD_REQUEST, error, "correct the path"))?;
        let demand = Demand::from_headers(headers).map_err(wrong_header)?;
        let reader = self.admit(credential, environment, &demand, from).await?;
        asker.reads(&reader.environment.project);
        self.access.charge(&reader.environment, reader.holder.hash(), from)?;
        answering.is_about(&reader.environment.project).await;

        let holdings = Holdings::from_headers(headers);
        if let What::Version(version) = what {
            return self.version(&reader, &demand, version, &Asked { holdings, poll: Poll::default() }).await;
        }
        let poll = Poll::from_query(head.uri.query().unwrap_or_default()).map_err(wrong_poll)?;
        if let What::Events = what {
            let since = poll.resumed(headers).map_err(wrong_poll)?.since.unwrap_or(0);
            return self.events(reader, &demand, since, from).await;
        }
        if let Some(since) = poll.since {
            self.must_have_been(since, &reader.environment).await?;
        }
        let asked = Asked { holdings, poll };
        if let Some(wait) = poll.wait {
            // Boxed: it is rare, and would otherwise be a part of every answer.
            Box::pin(self.wait(&reader, &demand, &asked, wait, from)).await?;
        }
        self.newest(&reader, &demand, &asked).await
    }

    /// Who may read this.
    async fn admit(
        &self,
        credential: &str,
        environment: EnvironmentRef,
        demand: &Demand,
        from: Option<SocketAddr>,
    ) -> Result<Reader, Refusal> {
        let Access { auth, prover, events, .. } = &*self.access;
        let holder = match auth.may_read(credential, &environment) {
            // It may have been made a moment ago, and this node be behind.
            Err(Denied::Unknown) if *demand != Demand::default() => {
                prover.catch_up().await.map_err(|why| {
                    Refusal::soon(format_args!(
                        "this node cannot tell whether it knows this credential: {why}"
                    ))
                })?;
                auth.may_read(credential, &environment)?
            }
            Err(denied @ Denied::OtherEnvironment) => {
                // Whose key it is has to look into it, not whose project was asked for.
                if let Some(Known::Key(_, own)) = auth.know(credential) {
                    events.turned_away(&own, from, &denied);
                }
                return Err(denied.into());
            }
            answer => answer?,
        };
        Ok(Reader { environment, holder })
    }

    async fn newest(&self, reader: &Reader, demand: &Demand, asked: &Asked) -> Result<Response, Refusal> {
        let at = &reader.environment;
        let looked = self.access.admission.deliver_newest(
            &at.project,
            || self.access.look(demand, reader),
            |(view, _)| match view.served(at).map(|served| (asked.due(&served.release), served)) {
                Some((Ok(Due::Document(_)), served)) => served.document.size_bytes,
                _ => 0,
            },
        );
        let ((view, stamp), held) = looked.await?;
        let served = view.served(at).ok_or_else(|| nothing(&view, at))?;
        let mut headers = HeaderMap::new();
        stamp.write(Some(&served.release), &mut headers);
        let is_poll = asked.poll != Poll::default();
        headers.insert(CACHE_CONTROL, if is_poll { caching::NEVER } else { self.caching.newest.clone() });
        let load = async { Ok(served.document.clone()) };
        self.show(&served.release, asked, headers, held, load).await
    }

    /// A release that this region may show, or may have shown.
    async fn version(
        &self,
        reader: &Reader,
        demand: &Demand,
        version: &str,
        asked: &Asked,
    ) -> Result<Response, Refusal> {
        let at = &reader.environment;
        let (view, _) = self.access.look(demand, reader).await?;
        let served = view.served(at).ok_or_else(|| nothing(&view, at))?;
        let shown = 1..=served.release.version;
        let Some(version) = version.parse::<Version>().ok().filter(|version| shown.contains(version)) else {
            return Err(no_such_version(format_args!("there is no version {version:?} of {at}")));
        };
        let not_kept = || no_such_version(format_args!("version {version} of {at} is not kept here"));
        let release = view.directory.release(at, version).ok_or_else(not_kept)?;
        let held = match asked.due(release)? {
            Due::Document(_) => self.access.admission.deliver(&at.project, release.size_bytes).await?,
            Due::NotModified(_) | Due::NothingNewer => Held::default(),
        };
        let mut headers = HeaderMap::from_iter([(CACHE_CONTROL, self.caching.version.clone())]);
        crate::reads::freshness::name(release, &mut headers);
        let load = async {
            if version == served.release.version {
                return Ok(served.document.clone());
            }
            let read = self.access.replica.document(release).await.map_err(|error| {
                tracing::warn!(error = &error as &dyn Error, "a version was not read from the disk");
                Refusal::soon(error)
            });
            read?.ok_or_else(not_kept)
        };
        self.show(release, asked, headers, held, load).await
    }

    /// What is due to the client of this release. `load` brings the document if it is needed.
    async fn show(
        &self,
        release: &Release,
        asked: &Asked,
        mut headers: HeaderMap,
        held: Held,
        load: impl Future<Output = Result<Document, Refusal>>,
    ) -> Result<Response, Refusal> {
        headers.insert(VARY, caching::VARY);
        let mut describe = |coding| {
            let tag = HeaderValue::try_from(tag(&release.digest, coding));
            headers.insert(ETAG, tag.expect("hex digits in quotes are header text"));
        };
        match asked.due(release)? {
            Due::NothingNewer => Ok((StatusCode::NO_CONTENT, headers).into_response()),
            Due::NotModified(coding) => {
                describe(coding);
                Ok((StatusCode::NOT_MODIFIED, headers).into_response())
            }
            Due::Document(coding) => {
                describe(coding);
                headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
                if coding != Coding::Identity {
                    headers.insert(CONTENT_ENCODING, HeaderValue::from_static(coding.name()));
                }
                let document: Bytes = self.access.renderings.coded(release.digest, coding, load).await?;
                Ok((headers, Body::new(Carried::new(document, held))).into_response())
            }
        }
    }

    /// Refuses a version that nobody can hold: who says so would wait for ever. Where it cannot be told because nobody leads,
    /// this node may only be behind.
    async fn must_have_been(&self, since: Version, at: &EnvironmentRef) -> Result<(), Refusal> {
        let newest = || {
            let view = self.access.replica.catalog().view();
            view.directory.environment(at).map_or(0, |environment| environment.head)
        };
        if since <= newest() || self.access.prover.catch_up().await.is_err() {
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

impl Asked {
    /// Whether the client would want to hear of this release.
    fn is_news(&self, release: &Release) -> bool {
        match self.poll.since {
            Some(since) => release.version > since,
            None => self.holdings.find(&release.digest, release.size_bytes).is_none(),
        }
    }

    fn due(&self, release: &Release) -> Result<Due, Refusal> {
        if let Some(coding) = self.holdings.find(&release.digest, release.size_bytes) {
            return Ok(Due::NotModified(coding));
        }
        if self.poll.since.is_some_and(|since| release.version <= since) {
            return Ok(Due::NothingNewer);
        }
        let coding = self.holdings.accepted().choose(release.size_bytes);
        coding.map(Due::Document).ok_or_else(Refusal::no_coding)
    }
}

/// Why nothing is served there.
fn nothing(view: &View, at: &EnvironmentRef) -> Refusal {
    match view.directory.environment(at) {
        Some(_) => Refusal::new(
            StatusCode::NOT_FOUND,
            format_args!("nothing is published in {at}"),
            "publish with `meridian publish`",
        ),
        None => Refusal::new(
            StatusCode::NOT_FOUND,
            format_args!("there is no environment {at}"),
            "correct the path, or make it with `meridian env create`",
        ),
    }
}

fn no_such_version(text: impl fmt::Display) -> Refusal {
    let hint = "`meridian history` lists those that there are; an edge has the served one only";
    Refusal::new(StatusCode::NOT_FOUND, text, hint)
}

fn wrong_header(error: impl fmt::Display) -> Refusal {
    Refusal::new(StatusCode::BAD_REQUEST, error, "correct the header, or leave it out")
}

fn wrong_poll(error: poll::Error) -> Refusal {
    Refusal::new(StatusCode::BAD_REQUEST, error, "such as ?since=7&wait=30s")
}
