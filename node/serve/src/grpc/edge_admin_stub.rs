//! An edge's stand-in for the admin API, which refers operators to a cluster member.

use std::convert::Infallible;
use std::future::{Ready, ready};
use std::sync::Arc;
use std::task::{Context, Poll};

use axum::http::{Request, Response};
use meridian_client::Witness;
use meridian_proto::{admin, admin_v2, reason};
use tonic::Code;
use tonic::body::Body;
use tonic::server::NamedService;
use tower::Service;

use super::status;
use crate::auth::bearer;
use crate::reads::access::Access;

/// Stands for the service of sign-ins among the versions.
pub(super) const SIGN_IN: u8 = 0;

/// For this major version of the admin contract.
#[derive(Clone)]
pub(super) struct EdgeAdminStub<const VERSION: u8>(pub(super) Witness, pub(super) Arc<Access>);

impl NamedService for EdgeAdminStub<1> {
    const NAME: &'static str = admin::admin_service_server::SERVICE_NAME;
}

impl NamedService for EdgeAdminStub<2> {
    const NAME: &'static str = admin_v2::admin_service_server::SERVICE_NAME;
}

impl NamedService for EdgeAdminStub<SIGN_IN> {
    const NAME: &'static str = admin_v2::sign_in_service_server::SERVICE_NAME;
}

impl<B, const VERSION: u8> Service<Request<B>> for EdgeAdminStub<VERSION> {
    type Response = Response<Body>;
    type Error = Infallible;
    type Future = Ready<Result<Response<Body>, Infallible>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request<B>) -> Self::Future {
        let Self(upstream, access) = self;
        let is_operator = bearer(request.headers()).and_then(|token| access.auth.identify(token)).is_some();
        let endpoint = upstream.endpoint().filter(|_| is_operator || !access.auth.hides_names());
        let such_as = endpoint.map(|endpoint| format!(", such as {endpoint}")).unwrap_or_default();
        let text =
            format!("this is an edge or an agent, which serves only reads: ask a cluster member{such_as}");
        ready(Ok(status::because(Code::FailedPrecondition, reason::EDGE, text).into_http()))
    }
}
