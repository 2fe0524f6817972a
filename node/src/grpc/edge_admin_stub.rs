//! The operators' API where nobody could answer it: an edge says where to go.

use std::convert::Infallible;
use std::future::{Ready, ready};
use std::task::{Context, Poll};

use axum::http::{Request, Response};
use meridian_client::Witness;
use meridian_proto::admin::admin_service_server;
use tonic::Code;
use tonic::body::Body;
use tonic::server::NamedService;
use tower::Service;

use super::{reason, status};

/// In place of the service.
#[derive(Clone)]
pub(super) struct Elsewhere(pub(super) Witness);

impl NamedService for Elsewhere {
    const NAME: &'static str = admin_service_server::SERVICE_NAME;
}

impl<B> Service<Request<B>> for Elsewhere {
    type Response = Response<Body>;
    type Error = Infallible;
    type Future = Ready<Result<Response<Body>, Infallible>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, _: Request<B>) -> Self::Future {
        let such_as = self.0.endpoint().map(|endpoint| format!(", such as {endpoint}")).unwrap_or_default();
        let text = format!(
            "this is an edge, which serves readers and knows nothing of the cluster: ask a node of it{such_as}"
        );
        ready(Ok(status::because(Code::FailedPrecondition, reason::EDGE, text).into_http()))
    }
}
