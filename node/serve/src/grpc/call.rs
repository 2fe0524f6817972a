//! A gRPC call from its headers to its response: admission, tracing, deadline, authorization and metrics.
//!
//! Admission comes first, so that a refusal is cheap. SDK calls go to their handler in `methods`, and all
//! other calls go to the services that tonic generates.

use std::future::{Ready, ready};
use std::net::SocketAddr;
use std::pin::pin;
use std::sync::Arc;
use std::time::{Duration, Instant};

use axum::http::header::CONTENT_TYPE;
use axum::http::request::Parts;
use axum::http::{Extensions, HeaderMap, HeaderName, Request, Response, Version};
use futures::FutureExt as _;
use futures::future::{BoxFuture, Either};
use http_body_util::Either as EitherBody;
use meridian_model::{EnvironmentRef, Name};
use meridian_proto::formats::CLIENT_REGION_METADATA;
use meridian_proto::relay::denial::Asker;
use meridian_ratelimit::LimitError;
use meridian_ratelimit::request::Purpose;
use meridian_replication::Readiness;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;
use tonic::service::Routes;
use tonic::{Code, Status};
use tower::Service as _;

use super::methods::{Method, Methods, Metrics, code_name};
use super::response::{BodySource, CallRecorder, ResponseBody};
use super::unauthenticated_streams::{UnauthenticatedStreams, WATCH, refused_watch};
use super::{lookup, status, web};
use crate::admission::{Class, Entry, Sender, Verdict};
use crate::auth::{self, Credential, DeniedError, Holder, Reason};
use crate::listener::{self, Origin, RequestBody};
use crate::observability::slo::Requester;
use crate::observability::telemetry::RequestTrace;
use crate::reads::access::{Access, Reader};
use crate::reads::consistency::Consistency;
use crate::reads::denials::EndedKey;
use crate::reads::rare_header::rare_header;

#[derive(Clone)]
pub struct Calls(pub(super) Arc<CallContext>);

pub(super) struct CallContext {
    pub(super) access: Arc<Access>,
    /// The admin API, edges, health and reflection.
    pub(super) others: Routes,
    pub(super) unauthenticated: UnauthenticatedStreams,
    pub(super) methods: Methods,
    pub(super) metrics: Metrics,
    pub(super) stopping: CancellationToken,
}

/// Boxed, so that a stream frees the memory of this future once its response has begun.
pub(super) type ResponseFuture =
    Either<Ready<Response<ResponseBody>>, BoxFuture<'static, Response<ResponseBody>>>;

impl listener::Handler for Calls {
    type Body = EitherBody<ResponseBody, tonic::body::Body>;

    fn empty_body() -> Self::Body {
        EitherBody::Right(tonic::body::Body::empty())
    }

    fn handle<B: RequestBody>(
        &self,
        from: Origin,
        request: Request<B>,
    ) -> impl Future<Output = Response<Self::Body>> + Send + 'static + use<B> {
        if is_from_browser(&request) {
            Either::Left(web::respond(self.clone(), from, request).boxed())
        } else {
            Either::Right(self.call(from, request).map(|result| result.map(EitherBody::Left)))
        }
    }
}

impl Calls {
    pub(super) fn call<B: RequestBody>(&self, from: Origin, request: Request<B>) -> ResponseFuture {
        let (mut head, body) = request.into_parts();
        if self.0.access.is_sidecar_of(from) {
            head.headers.remove(&super::encoding::ACCEPT_ENCODING);
        }
        let (method, class) = self.0.methods.at(head.uri.path());
        let entry = Entry::new(from.address.ip(), class);
        let (verdict, reader) = self.0.enter(from, &entry, &head, &method);
        if let (Err(refused), Duration::ZERO) = (&verdict.result, verdict.delay) {
            return Either::Left(ready(refusal(&head, refused)));
        }
        let call = AdmittedCall { calls: self.0.clone(), method, entry, from, reader };
        if verdict.delay.is_zero() {
            return Either::Right(call.respond(head, body).boxed());
        }
        Either::Right(Box::pin(async move {
            match verdict.wait().await {
                Ok(()) => call.respond(head, body).await,
                Err(refused) => refusal(&head, &refused),
            }
        }))
    }
}

fn refusal(head: &Parts, refused: &LimitError) -> Response<ResponseBody> {
    match head.uri.path() {
        WATCH => refused_watch().into_http(),
        _ => meridian_ratelimit::grpc::response(refused),
    }
}

impl CallContext {
    /// Charges a call by the credential in its headers, so that a flood is cheap to refuse. The check is local.
    /// [`Caller::admit`] charges the other credentials of SDKs. Returns the reader that is charged.
    fn enter(&self, from: Origin, entry: &Entry, head: &Parts, method: &Method) -> (Verdict, Option<Reader>) {
        let Access { admission, auth, .. } = &*self.access;
        let is_read = matches!(entry.class, Class::Stream | Class::Fetch);
        if entry.class == Class::Health {
            return (admission.charge(entry, Sender::Probe, Purpose::Other), None);
        }
        // A client of an unavailable node gets that error, not a quota error.
        if is_read && self.access.serves(CallKind::Stream).is_err() {
            return (Verdict::ADMITTED, None);
        }
        let credential =
            auth::bearer(&head.headers).or_else(|| head.headers.get(method.key_header?)?.to_str().ok());
        match credential.and_then(|credential| auth.authenticate(credential)) {
            Some(Credential::Key(key, environment)) => {
                let reader = Reader::new(environment, Holder::Key(key));
                let purpose = if is_read { Purpose::Read } else { Purpose::Other };
                (self.access.charge(entry, &reader, purpose, Some(from.address)), is_read.then_some(reader))
            }
            _ if is_read => (Verdict::ADMITTED, None),
            Some(Credential::Operator(operator)) => {
                (admission.charge(entry, Sender::Token(operator.id()), Purpose::Other), None)
            }
            None => (admission.charge_keyless(entry), None),
        }
    }
}

struct AdmittedCall {
    calls: Arc<CallContext>,
    method: Arc<Method>,
    entry: Entry,
    from: Origin,
    reader: Option<Reader>,
}

impl AdmittedCall {
    async fn respond<B: RequestBody>(self, mut head: Parts, body: B) -> Response<ResponseBody> {
        let Self { calls, method, entry, from, reader } = self;
        let (began, requester) = (Instant::now(), Requester::default());
        let client_timeout = client_timeout(&head.headers).unwrap_or(Duration::MAX);
        let answering = calls.access.requests.begin(&method.name, &head.headers, Some(from.address), began);
        let mut recorder = CallRecorder::new(calls, method);
        let (calls, method) = (&*recorder.calls, &*recorder.method);
        let mut response = {
            let mut work = pin!(async {
                let Some(handler) = method.handler else {
                    calls.methods.refuse_unserved(head.uri.path())?;
                    let permit = calls.unauthenticated.permit(head.uri.path(), from.address)?;
                    answering.attach_to(&mut head.extensions);
                    head.extensions.insert(from);
                    let Ok(response) = calls.others.clone().call(Request::from_parts(head, body)).await;
                    return Ok(response.map(|body| {
                        BodySource::Other(match permit {
                            Some(permit) => permit.hold(body, calls.access.admission.stream_age()),
                            None => body,
                        })
                    }));
                };
                let (headers, from) = (&head.headers, from.address);
                let caller = Caller {
                    access: &calls.access,
                    headers,
                    extensions: &head.extensions,
                    from,
                    entry: &entry,
                    reader: reader.as_ref(),
                    requester: &requester,
                    answering: &answering,
                };
                handler.call(&caller, body).await
            });
            let late = || Status::deadline_exceeded("not answered within the grpc-timeout of the call");
            let result = timeout(client_timeout, answering.work(work.as_mut())).await;
            result.unwrap_or_else(|_| Err(late())).unwrap_or_else(Status::into_http)
        };
        if let Err(refused) = calls.access.admission.finish(&entry, response.body().size_bytes()).wait().await
        {
            response = meridian_ratelimit::grpc::response(&refused);
        }
        if requester.is_prober() {
            recorder.method = recorder.calls.methods.canary.clone();
        }
        // A response without a body has its status in the headers.
        recorder.read(response.headers());
        let code = recorder.code.unwrap_or(Code::Ok);
        recorder.calls.metrics.answered(entry.class, &recorder.method, &requester, code, began.elapsed());
        let (mut head, body) = response.into_parts();
        answering.end_grpc(code, code_name(code), &mut head.headers);
        Response::from_parts(head, ResponseBody::new(body, recorder))
    }
}

/// The client's timeout. Only the admin API rejects a malformed header.
pub(super) fn client_timeout(headers: &HeaderMap) -> Option<Duration> {
    headers.get(&TIMEOUT_HEADER).and_then(|header| parse_timeout(header.to_str().ok()?))
}

/// HTTP/1.1 is accepted only for gRPC-Web. Other requests on it get 400.
fn is_from_browser<B>(request: &Request<B>) -> bool {
    let content_type = request.headers().get(CONTENT_TYPE).map_or(&[][..], |value| value.as_bytes());
    request.version() < Version::HTTP_2
        || request.method() == axum::http::Method::OPTIONS
        || content_type.starts_with(b"application/grpc-web")
}

/// The context of an SDK call.
pub struct Caller<'a> {
    pub(crate) access: &'a Arc<Access>,
    pub(crate) headers: &'a HeaderMap,
    pub(super) extensions: &'a Extensions,
    pub(crate) from: SocketAddr,
    pub(super) entry: &'a Entry,
    /// Set if the headers have an SDK key, which is then already charged.
    pub(super) reader: Option<&'a Reader>,
    pub(crate) requester: &'a Requester,
    pub(crate) answering: &'a RequestTrace,
}

/// A node that leaves service refuses streams before reads.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum CallKind {
    Read,
    Stream,
}

#[derive(Debug)]
pub(crate) struct AuthError {
    /// Set if it counts as an authentication denial.
    reason: Option<Reason>,
    /// See [`DeniedError::may_be_new`].
    may_be_new: bool,
    key: Option<EndedKey>,
    status: Status,
}

impl AuthError {
    fn not_ready(status: Status) -> Self {
        Self { reason: Some(Reason::NotReady), may_be_new: false, key: None, status }
    }

    pub(super) fn of_agent(mut self) -> Self {
        if let Some(key) = &mut self.key {
            key.asker = Asker::Agent;
        }
        self
    }
}

impl From<Status> for AuthError {
    fn from(status: Status) -> Self {
        Self { reason: None, may_be_new: false, key: None, status }
    }
}

impl From<AuthError> for Status {
    fn from(refused: AuthError) -> Self {
        refused.status
    }
}

impl From<DeniedError> for AuthError {
    fn from(denied: DeniedError) -> Self {
        Self {
            reason: Some(denied.reason()),
            may_be_new: denied.may_be_new(),
            key: None,
            status: status::denied(&denied),
        }
    }
}

impl AuthError {
    /// Adds a hint if the credential is unknown.
    pub(crate) fn with_hint(mut self, hint: &str) -> Self {
        if self.reason == Some(Reason::Unknown) {
            self.status = Status::new(self.status.code(), format!("{}; {hint}", self.status.message()));
        }
        self
    }
}

impl Access {
    /// Checked before a credential, because a lagging node would refuse a valid key as unknown.
    pub fn ready(&self) -> Result<(), Status> {
        match self.replica.readiness() {
            Readiness::Ready => Ok(()),
            Readiness::NotReady(why) => Err(status::not_ready(&why)),
        }
    }

    pub(crate) fn serves(&self, call: CallKind) -> Result<(), AuthError> {
        let in_service = match call {
            CallKind::Read => self.health.service().answers_reads(),
            CallKind::Stream => self.health.service().ready(),
        };
        in_service.map_err(|away| status::not_serving(&away))?;
        self.ready().map_err(AuthError::not_ready)
    }
}

impl Caller<'_> {
    /// Authorizes the reader that `look_up` finds and charges its quotas, or records the denial.
    pub(crate) async fn admit(
        &self,
        consistency: &Consistency,
        look_up: impl Fn() -> Result<Reader, AuthError>,
    ) -> Result<Reader, Status> {
        let result = match look_up() {
            Err(unknown)
                if unknown.may_be_new
                    || (unknown.status.code() == Code::NotFound
                        && *consistency != Consistency::default()) =>
            {
                let count = || self.access.count_denial(unknown.key.as_ref(), self.headers, Some(self.from));
                let charged =
                    self.access.admission.charge_keyless(self.entry).wait().await.inspect_err(|_| count());
                charged.map_err(|refused| meridian_ratelimit::grpc::status(&refused))?;
                // The node may only be lagging. Boxed, so that this rare case does not enlarge every call.
                let result = match Box::pin(self.access.checker.catch_up()).await {
                    Ok(()) => look_up(),
                    Err(why) => Err(AuthError::not_ready(status::uncertain(&why))),
                };
                result.inspect_err(|_| count())
            }
            result => result,
        };
        let reader = result.map_err(|refused| self.deny(refused))?;
        self.requester.reads(&reader.environment.project);
        // The message may have another key than the headers.
        if self.reader.is_none_or(|charged| charged.holder != reader.holder) {
            let charged =
                self.access.charge(self.entry, &reader, Purpose::Read, Some(self.from)).wait().await;
            charged.map_err(|refused| meridian_ratelimit::grpc::status(&refused))?;
        }
        self.answering.set_project(&reader.environment.project).await;
        Ok(reader)
    }

    fn denial(&self, secret: &str) -> AuthError {
        AuthError {
            key: self.access.ended_key(secret, Asker::Client),
            ..self.access.auth.denial(secret).into()
        }
    }

    /// Records the denial, if it is one.
    pub(super) fn deny(&self, refused: AuthError) -> Status {
        if let Some(reason) = refused.reason {
            self.access.auth.denials().note(reason, Some(self.from), None);
            self.entry.deny(reason);
        }
        refused.status
    }

    /// Authenticates the bearer credential. An SDK key implies the environment, but an operator must name it.
    pub(crate) fn by_bearer(
        &self,
        call: CallKind,
        project: &str,
        environment: &str,
    ) -> Result<Reader, AuthError> {
        let credential = auth::bearer(self.headers).ok_or_else(|| AuthError {
            reason: Some(Reason::NoCredential),
            may_be_new: false,
            key: None,
            status: Status::unauthenticated(
                "send an sdk key or an operator token as `authorization: Bearer …`",
            ),
        })?;
        self.access.serves(call)?;
        let (auth, home) = (&self.access.auth, self.home()?);
        let reader = match self.reader {
            Some(reader) => reader.clone(),
            None => match auth.authenticate(credential).ok_or_else(|| self.denial(credential))? {
                Credential::Key(hash, environment) => Reader::new(environment, Holder::Key(hash)),
                Credential::Operator(operator) => {
                    let environment = lookup::environment_name(project, environment)?;
                    let holder = operator.reads(&environment).map_err(DeniedError::Permission)?;
                    self.access
                        .replica
                        .catalog()
                        .view()
                        .directory
                        .find_environment(&environment)
                        .map_err(|unknown| status::refusal(&unknown))?;
                    return Ok(Reader { environment, holder, home });
                }
            },
        };
        let own = &reader.environment;
        check_environment(own, project, environment)
            .inspect_err(|denied| self.access.events.rejected(own, Some(self.from), denied))?;
        Ok(Reader { home, ..reader })
    }

    /// The region that the client says it runs in, unless that is the region of this node.
    fn home(&self) -> Result<Option<Name>, Status> {
        let Some(named) = rare_header(self.headers, &CLIENT_REGION_HEADER) else { return Ok(None) };
        if named == self.access.replica.catalog().region().as_str() {
            return Ok(None);
        }
        let home = named.to_str().ok().and_then(|text| text.parse().ok());
        home.map(Some).ok_or_else(|| {
            Status::invalid_argument(format!(
                "the metadata {CLIENT_REGION_METADATA} is not the name of a region: send a name such as eu-west, or leave it out"
            ))
        })
    }

    pub(crate) fn by_key(&self, call: CallKind, secret: &str) -> Result<Reader, AuthError> {
        self.access.serves(call)?;
        match self.access.auth.authenticate(secret) {
            Some(Credential::Key(hash, environment)) => Ok(Reader::new(environment, Holder::Key(hash))),
            Some(Credential::Operator(_)) | None => Err(self.denial(secret)),
        }
    }
}

/// Empty names mean the key's own project and environment.
fn check_environment(own: &EnvironmentRef, project: &str, environment: &str) -> Result<(), DeniedError> {
    let means = |given: &str, own: &str| given.is_empty() || given == own;
    if means(project, own.project.as_str()) && means(environment, own.environment.as_str()) {
        Ok(())
    } else {
        Err(DeniedError::OtherEnvironment)
    }
}

static CLIENT_REGION_HEADER: HeaderName = HeaderName::from_static(CLIENT_REGION_METADATA);

pub static TIMEOUT_HEADER: HeaderName = HeaderName::from_static("grpc-timeout");

/// Parses at most eight digits and a unit, as the gRPC protocol specifies.
pub fn parse_timeout(text: &str) -> Option<Duration> {
    const DIGITS: usize = 8;
    let (digits, unit) = text.split_at_checked(text.len().checked_sub(1)?)?;
    if digits.len() > DIGITS || !digits.bytes().all(|b| b.is_ascii_digit()) {
        return None;
    }
    let count: u64 = digits.parse().ok()?;
    Some(match unit {
        "H" => Duration::from_secs(count * 3_600),
        "M" => Duration::from_secs(count * 60),
        "S" => Duration::from_secs(count),
        "m" => Duration::from_millis(count),
        "u" => Duration::from_micros(count),
        "n" => Duration::from_nanos(count),
        _ => return None,
    })
}

#[cfg(test)]
mod tests;
