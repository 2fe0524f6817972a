//! Puts a step around each call of a gRPC service. The service keeps its name, because the router needs it.

use std::convert::Infallible;
use std::task::{Context, Poll};

use axum::http::{Request, Response};
use futures::future::BoxFuture;
use tonic::Status;
use tonic::body::Body;
use tonic::server::NamedService;
use tower::Service;

pub trait Middleware: Clone + Send + 'static {
    /// Answers one call, with or without the service.
    fn respond<S: GrpcService>(
        self,
        service: S,
        request: Request<Body>,
    ) -> impl Future<Output = Result<Response<Body>, Status>> + Send;

    fn around<S>(&self, service: S) -> Around<Self, S> {
        Around { middleware: self.clone(), service }
    }
}

pub trait GrpcService:
    Service<Request<Body>, Response = Response<Body>, Error = Infallible, Future: Send> + Clone + Send + 'static
{
}

impl<S> GrpcService for S where
    S: Service<Request<Body>, Response = Response<Body>, Error = Infallible, Future: Send>
        + Clone
        + Send
        + 'static
{
}

#[derive(Clone)]
pub struct Around<M, S> {
    middleware: M,
    service: S,
}

impl<M, S: NamedService> NamedService for Around<M, S> {
    const NAME: &'static str = S::NAME;
}

impl<M: Middleware, S: GrpcService> Service<Request<Body>> for Around<M, S> {
    type Response = Response<Body>;
    type Error = Infallible;
    type Future = BoxFuture<'static, Result<Response<Body>, Infallible>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        let Self { middleware, service } = self.clone();
        Box::pin(
            async move { Ok(middleware.respond(service, request).await.unwrap_or_else(Status::into_http)) },
        )
    }
}
