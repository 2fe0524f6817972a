//! An edge's stand-in for the admin API, which refers operators to a cluster member.

use std::future::ready;
use std::sync::Arc;

use axum::Router;
use axum::extract::Request;
use meridian_client::FreshnessProver;
use meridian_proto::reason;
use tonic::Code;
use tonic::body::Body;
use tonic::service::Routes;
use tower::service_fn;

use super::status;
use crate::auth::bearer;
use crate::reads::access::Access;

/// Refuses each call of these services.
pub(super) fn add(
    routes: Routes,
    services: &[&str],
    upstream: FreshnessProver,
    access: Arc<Access>,
) -> Routes {
    let stub = service_fn(move |request: Request| {
        let is_operator = bearer(request.headers()).and_then(|token| access.auth.identify(token)).is_some();
        let such_as = match upstream.endpoint() {
            Some(endpoint) if is_operator || !access.auth.hides_names() => format!(", such as {endpoint}"),
            _ => String::new(),
        };
        let text =
            format!("this is an edge or an agent, which serves only reads: ask a cluster member{such_as}");
        ready(Ok(status::because(Code::FailedPrecondition, reason::EDGE, text).into_http::<Body>()))
    });
    let add = |router: Router, name| router.route_service(&format!("/{name}/{{*rest}}"), stub.clone());
    services.iter().fold(routes.into_axum_router(), add).into()
}
