//! Admits the bodies of the calls of operators and edges: first by role, then by a byte budget.
//!
//! A call holds its declared length from the prefix of its message to its response. A call that does not fit
//! is refused instead of queued, because its unread bytes would stall the other streams of its connection.
//!
//! A query then waits for a reservation for its response, and holds it until the client has taken the bytes. A stale node
//! stamps its responses, so that the client can ask another one.

use std::sync::Arc;
use std::time::Duration;

use axum::http::request::Parts;
use axum::http::{Request, Response};
use bytes::Bytes;
use http_body_util::{BodyExt as _, Full};
use meridian_model::Role;
use meridian_proto::relay::denial::Asker;
use tonic::body::Body;
use tonic::{Extensions, Status};
use tower::ServiceExt as _;

use super::middleware::{Around, GrpcService, Middleware};
use super::uploads::{self, UPLOADS};
use crate::auth::Operator;
use crate::events::batch::BATCH_BYTES;
use crate::grpc::operators_only::authenticate;
use crate::grpc::response::PREFIX_BYTES;
use crate::grpc::{
    MAX_DOCUMENT_UPLOAD_BYTES, MAX_RESPONSE_BYTES, MAX_SDK_REQUEST_BYTES, MAX_UPLOAD_BYTES, status,
};
use crate::reads::access::Access;
use crate::shares::{Holder, Share, Shares, holders};

/// Bounds calls without a document. Fits the digests of 20,000 documents, or the ids of all keys of a list.
const MAX_REQUEST_BYTES: usize = 1 << 20;

/// The call of an edge that carries a batch of events.
const PASS_EVENTS: &str = "PassEvents";

/// The call of an edge that carries a stored document, which is no larger than such a batch.
const OFFER_DOCUMENTS: &str = "OfferDocuments";

/// Fits all that an edge holds of client-side events, and two of the largest batches of servers.
const OWN_EVENTS_BYTES: usize = 6 * BATCH_BYTES;

/// What a call holds besides its message. It bounds the number of small calls.
const MIN_CHARGE_BYTES: usize = 8 << 10;

/// Fits the requests that an operator needs in an incident, such as a rollback or a revocation.
const MAX_SMALL_BYTES: usize = 64 << 10;

/// The queries whose responses can be as large as a document.
const DOWNLOADS: [&str; 5] = ["GetRelease", "GetPayload", "GetObjects", "GetOffer", "ListReferences"];

/// The reservation for the response to any other query: about the longest page of a list.
const PAGE_BYTES: usize = 512 << 10;

/// The default deadline of a call.
const RESERVATION_TIMEOUT: Duration = Duration::from_secs(10);

/// Metadata by which a client announces `validate_only`, which comes after the document in the message.
const DRY_RUN: &str = "meridian-dry-run";

/// A part of the budget. Calls in one lane never take capacity from another.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
struct Lane {
    may_change: bool,
    content: Content,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash)]
enum Content {
    SmallRequests,
    LargeRequests,
    Events,
    Responses,
}

/// The length of a request's message, among its extensions.
#[derive(Clone, Copy)]
pub struct MessageBytes(pub usize);

/// Returns the sender of a call if its role suffices for the named method.
pub type Authorize = for<'a> fn(&Access, &str, &'a Extensions) -> Result<&'a Operator, Status>;

type Reservation = Share<(Lane, Holder)>;

/// A part of a response. The connection keeps it after the body has ended, until the client reads it.
struct Unsent {
    bytes: Bytes,
    _reservation: Arc<Reservation>,
}

impl AsRef<[u8]> for Unsent {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

#[derive(Clone)]
pub struct Bodies {
    access: Arc<Access>,
    held: Shares<(Lane, Holder)>,
}

/// Puts a service with one request message per call behind [`Bodies`].
#[derive(Clone)]
pub struct Guard {
    bodies: Bodies,
    authorize: Authorize,
}

impl Bodies {
    pub fn new(access: Arc<Access>) -> Self {
        Self { access, held: Shares::default() }
    }

    /// Authenticates before the body is read, so that anonymous clients cannot claim megabytes each.
    pub fn guard<S>(&self, service: S, authorize: Authorize) -> Around<Guard, S> {
        Guard { bodies: self.clone(), authorize }.around(service)
    }

    /// A denied edge goes on serving its copy.
    fn count_denied_edge(&self, head: &Parts) {
        let is_edge = head.uri.path() == "/meridian.relay.v1.RelayService/Follow";
        let key = match crate::auth::bearer(&head.headers) {
            Some(token) if is_edge => self.access.ended_key(token, Asker::Edge),
            _ => None,
        };
        self.access.count_denial(key.as_ref(), &head.headers, crate::auth::origin(&head.extensions));
    }

    /// Returns the message with its reservation, and the reservation for the response of a query.
    async fn read(
        &self,
        authorize: Authorize,
        head: &mut Parts,
        mut body: Body,
    ) -> Result<(Body, Option<Reservation>, Option<Reservation>), Status> {
        authenticate(&self.access, &head.headers, &mut head.extensions)
            .await
            .inspect_err(|_| self.count_denied_edge(head))?;
        let method = head.uri.path().rsplit('/').next().unwrap_or_default();
        let has_zstd = uploads::has_zstd(method, &head.headers);
        if has_zstd {
            head.headers.remove(uploads::ENCODING);
        }
        let operator = authorize(&self.access, method, &head.extensions)?;
        let mut bytes = Vec::new();
        read_up_to(PREFIX_BYTES, &mut body, &mut bytes).await?;
        let Some(&[flag, length @ ..]) = bytes.first_chunk::<PREFIX_BYTES>() else {
            return Err(Status::invalid_argument("the call has no message"));
        };
        let length = u32::from_be_bytes(length) as usize;
        let limit = match method {
            PASS_EVENTS | OFFER_DOCUMENTS => BATCH_BYTES + MAX_SDK_REQUEST_BYTES,
            _ => MAX_REQUEST_BYTES,
        };
        if UPLOADS.contains(&method) {
            if length > MAX_DOCUMENT_UPLOAD_BYTES {
                return Err(uploads::too_long(&format!("has {length} bytes")));
            }
        } else if length > limit {
            return Err(Status::out_of_range(format!(
                "the message has {length} bytes: send {limit} at most"
            )));
        }
        let may_change =
            operator.token().role.includes(Role::Publisher) && !head.headers.contains_key(DRY_RUN);
        let is_packed = has_zstd && flag == 1;
        let own_bytes = own_bytes(may_change);
        let held_bytes = if is_packed { own_bytes } else { length.min(own_bytes) };
        let content = match method {
            PASS_EVENTS => Content::Events,
            _ if held_bytes <= MAX_SMALL_BYTES => Content::SmallRequests,
            _ => Content::LargeRequests,
        };
        let mut reservation = self.reserve(operator, Lane { may_change, content }, held_bytes)?;
        let total = PREFIX_BYTES + length;
        bytes.reserve_exact(total.saturating_sub(bytes.len()));
        read_up_to(total + 1, &mut body, &mut bytes).await?;
        if bytes.len() != total {
            return Err(Status::invalid_argument("the call takes one message, and all of it"));
        }
        if is_packed {
            (bytes, reservation) = uploads::unpack(bytes, reservation).await?;
        }
        let message = &bytes[PREFIX_BYTES..];
        uploads::check_fields(method, message)?;
        let response_reservation = self.reserve_response(operator, may_change, method, message).await?;
        head.extensions.insert(MessageBytes(message.len()));
        // The intake charges a batch to its project from here on.
        let reservation = (content != Content::Events).then_some(reservation);
        Ok((Body::new(Full::from(bytes)), reservation, response_reservation))
    }

    fn reserve(&self, operator: &Operator, lane: Lane, bytes: usize) -> Result<Reservation, Status> {
        let limits = limits(operator, lane);
        self.held.take(bytes.max(MIN_CHARGE_BYTES), limits).map_err(|(_, full)| {
            let holder = match full {
                Holder::Operator(_) => operator.to_string(),
                Holder::Project(project) => format!("project {project}"),
                Holder::Node => "this node".to_owned(),
            };
            status::busy(format!(
                "{holder} has too many request bytes under way: send fewer concurrent calls"
            ))
        })
    }

    /// `None` for a change, because its response is small and an unread query must not delay it.
    async fn reserve_response(
        &self,
        operator: &Operator,
        may_change: bool,
        method: &str,
        message: &[u8],
    ) -> Result<Option<Reservation>, Status> {
        let may_be_large = || {
            let view = self.access.replica.catalog().view();
            let environment =
                uploads::environment_of_query(message).and_then(|at| view.directory.environment(&at));
            environment.is_some_and(|environment| environment.takes_large_documents)
        };
        let bytes = match method {
            _ if DOWNLOADS.contains(&method) && may_be_large() => own_bytes(may_change),
            _ if DOWNLOADS.contains(&method) => MAX_RESPONSE_BYTES,
            _ if method.starts_with("Get") || method.starts_with("List") => PAGE_BYTES,
            "History" => PAGE_BYTES,
            "Write" if !may_change => PAGE_BYTES,
            _ => return Ok(None),
        };
        let reservation =
            self.held.wait(bytes, limits(operator, Lane { may_change, content: Content::Responses }));
        tokio::time::timeout(RESERVATION_TIMEOUT, reservation).await.map(Some).map_err(|_| {
            status::busy(
                "too many responses are under way: read the earlier ones, or send fewer concurrent calls",
            )
        })
    }
}

/// Two ordinary documents for dry runs, and four for publishes. A large or compressed document takes all of it, so a lane
/// holds four of those.
fn own_bytes(may_change: bool) -> usize {
    if may_change { 2 * MAX_UPLOAD_BYTES } else { MAX_UPLOAD_BYTES }
}

/// An operator gets a quarter of a lane, and a project half of it.
fn limits(operator: &Operator, lane: Lane) -> Vec<((Lane, Holder), usize)> {
    let own_bytes =
        if lane.content == Content::Events { OWN_EVENTS_BYTES } else { own_bytes(lane.may_change) };
    let limits = holders(operator, [own_bytes, 2 * own_bytes, 4 * own_bytes]);
    limits.map(|(holder, limit)| ((lane, holder), limit)).collect()
}

/// Appends frames until `bytes` has this length or the body ends.
pub async fn read_up_to(length: usize, body: &mut Body, bytes: &mut Vec<u8>) -> Result<(), Status> {
    while bytes.len() < length
        && let Some(frame) = body.frame().await
    {
        bytes.extend_from_slice(&frame?.into_data().unwrap_or_default());
    }
    Ok(())
}

impl Middleware for Guard {
    async fn respond<S: GrpcService>(
        self,
        service: S,
        request: Request<Body>,
    ) -> Result<Response<Body>, Status> {
        let Self { bodies, authorize } = self;
        let (mut head, body) = request.into_parts();
        let (body, _reservation, response_reservation) = bodies.read(authorize, &mut head, body).await?;
        // Precedes the handler, because a later proof may not hold for the view that it reads.
        let (_, stamp) = bodies.access.stamper.look();
        let Ok(mut response) = service.oneshot(Request::from_parts(head, body)).await;
        if !stamp.is_current() {
            stamp.write(None, response.headers_mut());
        }
        let Some(reservation) = response_reservation.map(Arc::new) else { return Ok(response) };
        let hold = move |bytes| Bytes::from_owner(Unsent { bytes, _reservation: reservation.clone() });
        Ok(response.map(|body| Body::new(body.map_frame(move |frame| frame.map_data(&hold)))))
    }
}
