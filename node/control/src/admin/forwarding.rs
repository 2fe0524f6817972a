//! Forwards a gRPC call to the leader, if this member would name a leader that the client cannot reach.
//!
//! The call first runs here like any other, so it has passed this node's address lists, certificate rules, roles and
//! byte budget, and has had no effect. The member then sends it once, and the client decides about a repeat.

use std::time::Duration;

use axum::http::request::Parts;
use axum::http::{HeaderMap, HeaderValue, Request, Response, Version};
use bytes::{BufMut as _, Bytes};
use http_body_util::{BodyExt as _, Full, Limited};
use meridian_client::forward::{FORWARD_TO, FORWARDED_FOR, Hop};
use meridian_client::{Endpoint, Error};
use meridian_model::Role;
use meridian_proto::admin_v2::WriteRequest;
use meridian_proto::formats::MAX_DOCUMENT_BYTES;
use meridian_replication::platform::offload;
use meridian_serve::auth::{self, Operator};
use meridian_serve::capacity::{CapacityPool, Client};
use meridian_serve::grpc::bodies::MessageBytes;
use meridian_serve::grpc::call::TIMEOUT_HEADER;
use meridian_serve::grpc::middleware::{GrpcService, Middleware};
use meridian_serve::grpc::{MAX_SDK_REQUEST_BYTES, PREFIX_BYTES};
use meridian_serve::shares::{Share, Shares};
use prost::Message as _;
use tokio::time::{Instant, sleep, timeout_at};
use tonic::body::Body;
use tonic::{Code, Status};
use tower::ServiceExt as _;

use super::classes::{Account, Class};
use super::v2::write::is_stop;
use super::{Admin, MAX_ADMIN_RESPONSE_BYTES, caller};
use crate::forwarder::Behalf;
use crate::status::LEADER_HEADER;

/// The calls under way for one token, one project and the node. Each holds a connection to the leader.
const MAX_CALLS: [usize; 3] = [8, 16, 32];

/// Sign-ins need no token, so they get little capacity, and take none from the commands.
const MAX_SIGN_INS: usize = 4;

/// How soon a member that is still connecting notices an election.
const LEADER_CHECK_INTERVAL: Duration = Duration::from_millis(25);

/// The calls that take a compressed message.
const COMPRESSED_CALLS: [&str; 2] = ["/Publish", "/Write"];

#[derive(Clone)]
pub(super) struct Forwarding {
    admin: Admin,
    under_way: Shares<Account>,
    sign_ins: CapacityPool,
}

impl Middleware for Forwarding {
    async fn respond<S: GrpcService>(
        self,
        service: S,
        request: Request<Body>,
    ) -> Result<Response<Body>, Status> {
        let headers = request.headers();
        if !headers.contains_key(FORWARD_TO) || headers.contains_key(FORWARDED_FOR) {
            let Ok(response) = service.oneshot(request).await;
            return Ok(response);
        }
        let (head, body) = request.into_parts();
        let deadline = Instant::now() + caller::timeout(&head.headers)?;
        let message = read(&head, body).await?;
        let own = Request::from_parts(head.clone(), Body::new(Full::new(message.clone())));
        let Ok(response) = service.oneshot(own).await;
        let refusal = Status::from_header_map(response.headers()).filter(|it| it.code() == Code::Unavailable);
        // The member chooses the address, and the client's only has to agree.
        let asked = endpoint(&head.headers, FORWARD_TO);
        let leader =
            endpoint(response.headers(), LEADER_HEADER).filter(|named| Some(named) == asked.as_ref());
        let (Some(refusal), Some(leader)) = (refusal, leader) else { return Ok(response) };

        let unsent = |why: &str| {
            let text = format!("{}; this node cannot forward the command: {why}", refusal.message());
            self.admin.explain(Status::with_metadata(Code::Unavailable, text, refusal.metadata().clone()))
        };
        // Not a refusal as busy, because the client would avoid this node for up to a second. The death of a leader fills
        // the places, and this node may be the next leader.
        let too_many = || unsent("it is forwarding too many, so send fewer concurrent commands");
        let is_stop = head.uri.path().ends_with("/Write") && has_stop(message.clone());
        let forward = |head| timeout_at(deadline, self.forward(&leader, head, message, deadline));
        let unknown = |why: String| {
            Status::deadline_exceeded(format!(
                "this node has forwarded the command to {leader}, and its outcome is unknown: {why}"
            ))
        };
        let sent = if let Some(operator) = head.extensions.get::<Operator>() {
            let _place = self.take_place(operator, is_stop).ok_or_else(too_many)?;
            forward(head).await
        } else {
            let client = Client::stranger(auth::origin(&head.extensions));
            let place = self.sign_ins.enter(client).map_err(|_| too_many())?;
            place.unless_displaced(forward(head)).await.map_err(|crowded| unknown(crowded.to_string()))?
        };
        match sent {
            Ok(Ok(response)) => Ok(response),
            Ok(Err(Error::MaybeDone { message })) => Err(unknown(message)),
            Err(_) => Err(unknown("no answer in time".to_owned())),
            Ok(Err(error)) => Err(unsent(&error.to_string())),
        }
    }
}

impl Forwarding {
    pub(super) fn new(admin: Admin) -> Self {
        Self { admin, under_way: Shares::default(), sign_ins: CapacityPool::new(MAX_SIGN_INS) }
    }

    fn take_place(&self, operator: &Operator, is_stop: bool) -> Option<Share<Account>> {
        let class = if !operator.token().role.includes(Role::Publisher) {
            Class::Query
        } else if is_stop {
            Class::Stop
        } else {
            Class::Change
        };
        self.under_way.take(1, class.limits(operator, MAX_CALLS)).ok()
    }

    /// Only after [`Error::MaybeDone`] may the call have had an effect.
    async fn forward(
        &self,
        leader: &Endpoint,
        head: Parts,
        message: Bytes,
        deadline: Instant,
    ) -> Result<Response<Body>, Error> {
        let time_left = || deadline.saturating_duration_since(Instant::now());
        let behalf = Behalf { address: auth::origin(&head.extensions), token: None };
        let connect = async {
            let client = self.admin.forwarder.client(vec![leader.to_string()], behalf, time_left()).await?;
            Hop::open(&client).await
        };
        let unsent = |why: &str| Error::Unavailable { message: format!("{leader}: {why}") };
        let hop = tokio::select! {
            biased;
            hop = connect => hop?,
            () = self.leader_changes() => return Err(unsent("it no longer leads")),
            // The other half is for the call.
            () = sleep(time_left() / 2) => return Err(unsent("cannot connect in time")),
        };

        let mut request = encode(head, message).await;
        let timeout = HeaderValue::try_from(format!("{}m", time_left().as_millis()));
        request.headers_mut().insert(&TIMEOUT_HEADER, timeout.expect("digits and a letter are a header"));
        let (head, body) = hop.send(request).await?.into_parts();
        // Read to its end, so that a slow caller holds no connection to the leader.
        let body = Limited::new(body, MAX_ADMIN_RESPONSE_BYTES).collect().await;
        let body = body.map_err(|error| Error::MaybeDone { message: error.to_string() })?;
        // A refusal is one frame of headers, which must end the stream.
        let is_refusal = head.headers.contains_key("grpc-status");
        Ok(Response::from_parts(head, if is_refusal { Body::empty() } else { Body::new(body) }))
    }

    /// A client must not wait for the connection to a dead leader while a new one works.
    async fn leader_changes(&self) {
        let handle = self.admin.handle();
        let known = handle.leader();
        while handle.leader() == known {
            sleep(LEADER_CHECK_INTERVAL).await;
        }
    }
}

/// The message with its prefix. The byte budget has read that of an operator, and holds its reservation until the response.
async fn read(head: &Parts, body: Body) -> Result<Bytes, Status> {
    let max_bytes = head.extensions.get().map_or(MAX_SDK_REQUEST_BYTES, |MessageBytes(bytes)| *bytes);
    let read = Limited::new(body, PREFIX_BYTES + max_bytes).collect().await;
    read.map(|body| body.to_bytes()).map_err(|error| match error.downcast::<Status>() {
        Ok(status) => *status,
        Err(_) => Status::out_of_range(format!("the message has more than {max_bytes} bytes")),
    })
}

/// Whether a message with its prefix is a stop. Decoding copies no document.
fn has_stop(mut message: Bytes) -> bool {
    let body = message.split_off(PREFIX_BYTES.min(message.len()));
    WriteRequest::decode(body).is_ok_and(|request| is_stop(&request))
}

/// The request for the leader. It lacks the headers of proxies, because the leader may trust this node's address as one.
async fn encode(head: Parts, mut message: Bytes) -> Request<Body> {
    let is_kept = |name: &str| match name {
        "authorization" | "content-type" | "te" | "traceparent" | "tracestate" => true,
        name => name.starts_with("meridian-") && name != FORWARD_TO,
    };
    let kept = head.headers.iter().filter(|(name, _)| is_kept(name.as_str()));
    let mut headers: HeaderMap = kept.map(|(name, value)| (name.clone(), value.clone())).collect();
    if message.len() > MAX_DOCUMENT_BYTES
        && COMPRESSED_CALLS.iter().any(|call| head.uri.path().ends_with(call))
        && let Some(compressed) = compress(message.clone()).await
    {
        headers.insert("grpc-encoding", HeaderValue::from_static("zstd"));
        message = compressed;
    }
    let mut request = Request::new(Body::new(Full::new(message)));
    *request.method_mut() = head.method;
    *request.uri_mut() = head.uri;
    *request.version_mut() = Version::HTTP_2;
    *request.headers_mut() = headers;
    request
}

/// A node reads 256 KB per round trip, so a large document would miss its deadline. Both forms begin with their prefix.
async fn compress(message: Bytes) -> Option<Bytes> {
    let work = move || {
        let compressed =
            zstd::bulk::compress(&message[PREFIX_BYTES..], zstd::DEFAULT_COMPRESSION_LEVEL).ok()?;
        let mut framed = vec![1];
        framed.put_u32(compressed.len().try_into().ok()?);
        framed.extend(compressed);
        Some(framed.into())
    };
    offload(work).await.ok()?
}

fn endpoint(headers: &HeaderMap, name: &str) -> Option<Endpoint> {
    headers.get(name)?.to_str().ok()?.parse().ok()
}
