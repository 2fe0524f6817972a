//! gRPC-Web, for browsers, which can neither read trailers nor speak HTTP/2 without TLS.
//!
//! Requests and responses, including refusals, are translated to and from plain gRPC. Any origin may call,
//! because each call needs a credential that browsers do not add by themselves.

use std::convert::Infallible;
use std::time::Duration;

use axum::body::Body;
use axum::http::{Method, Request, Response};
use futures::FutureExt as _;
use http_body_util::Either;
use tonic_web::GrpcWebLayer;
use tower::{ServiceBuilder, ServiceExt as _, service_fn};
use tower_http::cors::{AllowHeaders, Any, CorsLayer};

use super::call::Calls;
use super::response::ResponseBody;
use crate::listener::{Origin, RequestBody};

const PREFLIGHT_MAX_AGE: Duration = Duration::from_secs(3_600);

pub(super) async fn respond<B: RequestBody>(
    calls: Calls,
    from: Origin,
    request: Request<B>,
) -> Response<Either<ResponseBody, tonic::body::Body>> {
    let cors = CorsLayer::new()
        .allow_origin(Any)
        .allow_methods([Method::POST])
        .allow_headers(AllowHeaders::mirror_request())
        .expose_headers(Any)
        .max_age(PREFLIGHT_MAX_AGE);
    let translated = ServiceBuilder::new()
        .layer(cors)
        .layer(GrpcWebLayer::new())
        .service(service_fn(move |request| calls.call(from, request).map(Ok::<_, Infallible>)));
    let Ok(result) = translated.oneshot(request.map(Body::new)).await;
    result.map(Either::Right)
}
