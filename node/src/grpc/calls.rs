//! A call on the public listener, from its head to its end.
//!
//! Its head is decided on first, so that a refusal costs next to nothing. Then it is counted, however it ends; followed, if it is one
//! of those; and given up when its client has given up. SDKs are answered from memory, and other clients by the services that
//! tonic generates.

use std::future::{Ready, ready};
use std::pin::pin;
use std::sync::Arc;
use std::time::{Duration, Instant};

use axum::http::request::Parts;
use axum::http::{HeaderMap, Request, Response};
use futures::FutureExt as _;
use futures::future::{BoxFuture, Either};
use http_body_util::Either as Shown;
use meridian_ratelimit::LimitError;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;
use tonic::service::Routes;
use tonic::{Code, Status};
use tower::Service as _;

use super::access::{Access, Call, Caller, Reader};
use super::answer::{Answer, Counted, Tally};
use super::methods::{Method, Methods};
use super::metrics::{Metrics, code_name};
use super::unauthenticated_streams::Strangers;
use super::{deadline, flagd, sdk, web};
use crate::admission::Class;
use crate::auth::{self, Holder, Known};
use crate::listener::{Answers, Asked, Origin};
use crate::observability::slo::Asker;

/// Answers every call. Cheap to clone.
#[derive(Clone)]
pub struct Calls(pub(super) Arc<Inner>);

pub(super) struct Inner {
    pub(super) access: Arc<Access>,
    /// For operators and edges, health and reflection.
    pub(super) others: Routes,
    pub(super) strangers: Strangers,
    pub(super) methods: Methods,
    pub(super) metrics: Metrics,
    pub(super) stopping: CancellationToken,
}

/// What a call becomes. The work on an answer is boxed, so that a stream does not hold on to the room for it.
pub(super) type Answering = Either<Ready<Response<Counted>>, BoxFuture<'static, Response<Counted>>>;

impl Answers for Calls {
    type Body = Shown<Counted, tonic::body::Body>;

    fn answer<B: Asked>(
        &self,
        from: Origin,
        request: Request<B>,
    ) -> impl Future<Output = Response<Self::Body>> + Send + 'static + use<B> {
        match web::is_from_browser(&request) {
            true => Either::Left(web::answer(self.clone(), from, request).boxed()),
            false => Either::Right(self.call(from, request).map(|answer| answer.map(Shown::Left))),
        }
    }
}

impl Calls {
    /// Answers a call in gRPC proper.
    pub(super) fn call<B: Asked>(&self, from: Origin, request: Request<B>) -> Answering {
        let (head, body) = request.into_parts();
        let (method, class) = self.0.methods.at(head.uri.path());
        match self.0.enter(from, &head, class) {
            Ok(reader) => {
                let call = Arrived { calls: self.0.clone(), method, class, from, reader };
                Either::Right(call.answer(head, body).boxed())
            }
            Err(refused) => Either::Left(ready(meridian_ratelimit::grpc::response(&refused))),
        }
    }
}

impl Inner {
    /// Pressure, the total and the peer address hold for every client. One that shows an SDK key in the head meets the quotas of
    /// its project and of the key here as well: a tenant far past its quota is the flood that is to cost next to nothing.
    /// Statsig's SDKs have the key in the message, and operators none: theirs is decided by [`Access::admit`].
    fn enter(&self, from: Origin, head: &Parts, class: Class) -> Result<Option<Reader>, LimitError> {
        let Access { admission, auth, .. } = &*self.access;
        admission.enter(from.address.ip(), class)?;
        match class {
            // They do not count in the total, of which a refusal would give something back.
            Class::Operators | Class::Health | Class::Relay => return Ok(None),
            // A client that is refused for another reason hears that one.
            Class::Stream | Class::Fetch if self.access.serves(Call::Stream).is_err() => return Ok(None),
            Class::Stream | Class::Fetch => {}
        }
        let credential = auth::bearer(&head.headers).or_else(|| flagd::selector(&head.headers));
        let Some(Known::Key(key, environment)) = credential.and_then(|credential| auth.know(credential))
        else {
            return Ok(None);
        };
        self.access.charge(&environment, &key, Some(from.address))?;
        Ok(Some(Reader { environment, holder: Holder::Key(key) }))
    }
}

/// A call that was let in by its head.
struct Arrived {
    calls: Arc<Inner>,
    method: Arc<Method>,
    class: Class,
    from: Origin,
    /// Whose SDK key is in the head.
    reader: Option<Reader>,
}

impl Arrived {
    async fn answer<B: Asked>(self, mut head: Parts, body: B) -> Response<Counted> {
        let Self { calls, method, class, from, reader } = self;
        let (began, asker) = (Instant::now(), Asker::default());
        let patience = patience(&head.headers);
        let answering = calls.access.requests.begin(&method.name, &head.headers, Some(from.address), began);
        let mut tally = Tally::new(calls, method);
        let (calls, method) = (&*tally.calls, &*tally.method);
        let response = {
            let mut work = pin!(async {
                let Some(call) = method.sdk else {
                    let place = calls.strangers.place(head.uri.path())?;
                    answering.note_on(&mut head.extensions);
                    head.extensions.insert(from);
                    let Ok(response) = calls.others.clone().call(Request::from_parts(head, body)).await;
                    return Ok(response.map(|body| Answer::Other { body, _place: place }));
                };
                let (headers, from) = (&head.headers, from.address);
                let caller =
                    Caller { headers, from, reader: reader.as_ref(), asker: &asker, answering: &answering };
                sdk::answer(&calls.access, call, &caller, body).await
            });
            let late = || Status::deadline_exceeded("not answered within the grpc-timeout of the call");
            let answer = timeout(patience, answering.work(work.as_mut())).await;
            answer.unwrap_or_else(|_| Err(late())).unwrap_or_else(Status::into_http)
        };
        if asker.is_prober() {
            tally.method = tally.calls.methods.canary();
        }
        // An answer without a body has its status in the headers.
        tally.read(response.headers());
        let code = tally.code.unwrap_or(Code::Ok);
        tally.calls.metrics.answered(class, &tally.method, &asker, code, began.elapsed());
        let (mut head, body) = response.into_parts();
        answering.end_grpc(code, code_name(code), &mut head.headers);
        Response::from_parts(head, Counted::new(body, tally))
    }
}

/// How long the client waits. A header that is malformed is for those to refuse who need to know.
fn patience(headers: &HeaderMap) -> Duration {
    let given = headers.get(&deadline::TIMEOUT).and_then(|header| deadline::parse(header.to_str().ok()?));
    given.unwrap_or(Duration::MAX)
}
