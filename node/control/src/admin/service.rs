//! Adds the admin API and sign-in to the gRPC port of a member.

use meridian_proto::admin::admin_service_server::AdminServiceServer;
use meridian_proto::admin_v2::admin_service_server as admin_v2_server;
use meridian_proto::admin_v2::sign_in_service_server::SignInServiceServer;
use meridian_serve::auth::{self, Operator};
use meridian_serve::grpc::middleware::Middleware as _;
use meridian_serve::grpc::{self, Calls, MAX_DOCUMENT_UPLOAD_BYTES, MAX_SDK_REQUEST_BYTES, Services};
use meridian_serve::reads::access::Access;
use tonic::{Extensions, Status};

use super::forwarding::Forwarding;
use super::{Admin, MAX_ADMIN_RESPONSE_BYTES, permission};
use crate::writes::Writes;

/// All services of the gRPC port. A member makes an `admin` of its own if it shares none with a console.
pub fn service(services: Services, admin: Option<Admin>) -> anyhow::Result<Calls> {
    let access = services.access.clone();
    grpc::service_with(services, &|routes, bodies, handle| {
        let admin = admin.clone().unwrap_or_else(|| Admin::new(Writes::new(handle, access.clone()), None));
        let v1 = AdminServiceServer::new(admin.clone())
            .max_decoding_message_size(MAX_DOCUMENT_UPLOAD_BYTES)
            .max_encoding_message_size(MAX_ADMIN_RESPONSE_BYTES);
        let v2 = admin_v2_server::AdminServiceServer::new(admin.clone())
            .max_decoding_message_size(MAX_DOCUMENT_UPLOAD_BYTES)
            .max_encoding_message_size(MAX_ADMIN_RESPONSE_BYTES);
        let sign_in =
            SignInServiceServer::new(admin.clone()).max_decoding_message_size(MAX_SDK_REQUEST_BYTES);
        let forwarding = Forwarding::new(admin);
        routes
            .add_service(bodies.guard(forwarding.around(v1), authorize))
            .add_service(bodies.guard(forwarding.around(v2), authorize))
            .add_service(forwarding.around(sign_in))
    })
}

fn authorize<'a>(access: &Access, method: &str, extensions: &'a Extensions) -> Result<&'a Operator, Status> {
    let operator = extensions.get::<Operator>();
    let operator =
        operator.ok_or_else(|| Status::unauthenticated("administration needs an operator token"))?;
    permission::check_role(operator, method).map_err(|lack| {
        access.auth.denials().note(lack.reason(), auth::origin(extensions), Some(operator));
        Status::permission_denied(lack.to_string())
    })?;
    Ok(operator)
}
