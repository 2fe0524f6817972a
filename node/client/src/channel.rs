//! A channel that recognises an answer which is not a node's: a wrong port, or a proxy's page.
//!
//! The gRPC library would decode such a page as a message, and report its first byte as the problem.

use std::sync::Arc;
use std::task::{Context, Poll};

use futures::future::BoxFuture;
use tokio::sync::OnceCell;
use tonic::body::Body;
use tonic::codegen::http::header::{CONTENT_TYPE, SERVER, TE};
use tonic::codegen::http::{HeaderMap, HeaderName, Request, Response, StatusCode};
use tonic::{Code, Status, transport};
use tower::{BoxError, Service, ServiceExt as _};

/// Only the peer port has this call. It refuses a caller that names no cluster as invalid.
const PEER_CALL: &str = "/meridian.raft.v1.PeerService/Identify";

const HEALTH_CALL: &str = "/grpc.health.v1.Health/Check";

/// Bounds a foreign header in a message.
const MAX_QUOTED_CHARS: usize = 40;

/// An answer from something other than a node's gRPC port.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ForeignError {
    #[error("this is a node's peer port: name its gRPC port (listen.grpc)")]
    PeerPort,
    #[error("it answers HTTP {status}{origin} instead of gRPC{}", advice(*status))]
    Http { status: StatusCode, origin: String },
}

fn advice(status: StatusCode) -> &'static str {
    match status {
        StatusCode::PAYLOAD_TOO_LARGE => {
            ": a proxy in front of the nodes must accept requests of 5 MB, or 8 MB for large documents"
        }
        _ => "",
    }
}

#[derive(Clone, Debug)]
pub(crate) struct Channel {
    inner: transport::Channel,
    /// Asked only once, because a node that lacks a call gives the same status.
    is_peer_port: Arc<OnceCell<bool>>,
}

impl Channel {
    pub(crate) fn new(inner: transport::Channel) -> Self {
        Self { inner, is_peer_port: Arc::default() }
    }

    /// Succeeds with any answer, because even a refusal shows that the node is there.
    pub(crate) async fn ask_health(self) -> Result<HeaderMap, transport::Error> {
        // The prefix of an empty message.
        let body = Body::new("\0".repeat(5));
        self.inner
            .oneshot(anonymous_call(HEALTH_CALL, body))
            .await
            .map(|response| response.into_parts().0.headers)
    }

    async fn check(self, response: Response<Body>) -> Result<Response<Body>, BoxError> {
        let Some(status) = Status::from_header_map(response.headers()) else {
            let is_grpc =
                header(&response, CONTENT_TYPE).is_some_and(|it| it.starts_with("application/grpc"));
            if response.status() == StatusCode::OK && is_grpc {
                return Ok(response);
            }
            let headers = [CONTENT_TYPE, SERVER].into_iter().filter_map(|name| header(&response, name));
            let headers: Vec<_> = headers.map(|text| format!("{text:.MAX_QUOTED_CHARS$}")).collect();
            let origin =
                if headers.is_empty() { String::new() } else { format!(" ({})", headers.join(", ")) };
            return Err(ForeignError::Http { status: response.status(), origin }.into());
        };
        let is_unknown_call = status.code() == Code::Unimplemented && status.message().is_empty();
        if is_unknown_call && *self.is_peer_port.get_or_init(|| has_peer_call(self.inner.clone())).await {
            return Err(ForeignError::PeerPort.into());
        }
        Ok(response)
    }
}

impl Service<Request<Body>> for Channel {
    type Response = Response<Body>;
    type Error = BoxError;
    type Future = BoxFuture<'static, Result<Response<Body>, BoxError>>;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), BoxError>> {
        self.inner.poll_ready(cx).map_err(Into::into)
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        let response = self.inner.call(request);
        let channel = self.clone();
        Box::pin(async move { channel.check(response.await?).await })
    }
}

fn header(response: &Response<Body>, name: HeaderName) -> Option<&str> {
    response.headers().get(name)?.to_str().ok()
}

fn anonymous_call(path: &'static str, body: Body) -> Request<Body> {
    let request = Request::post(path).header(CONTENT_TYPE, "application/grpc").header(TE, "trailers");
    request.body(body).expect("the path and the headers are constant")
}

async fn has_peer_call(channel: transport::Channel) -> bool {
    let request = anonymous_call(PEER_CALL, Body::empty());
    let Ok(response) = channel.oneshot(request).await else { return false };
    Status::from_header_map(response.headers()).is_some_and(|status| status.code() == Code::InvalidArgument)
}
