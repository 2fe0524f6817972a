//! The route with which the console's list gets the verdicts of `meridian flag unused`.

use axum::Router;
use axum::response::Response;
use axum::routing::MethodFilter;
use meridian_api::views::FlagUse;
use meridian_model::Role;
use meridian_proto::admin_v2::DescribeUseRequest;
use meridian_proto::admin_v2::admin_service_server::AdminService as AdminV2;
use serde_json::json;
use tonic::Status;

use super::gateway::{self, Call, Source, in_environment};

pub(super) fn routes() -> Router<Source> {
    let page = in_environment(MethodFilter::GET, |_| Role::Reader, page);
    Router::new().route("/console/use/{project}/{environment}", page)
}

async fn page(call: Call) -> Result<Response, Status> {
    let Call { session, project, environment, mut query, .. } = call;
    let mut asked = DescribeUseRequest::default();
    (asked.project, asked.environment) = (project, environment);
    asked.period_ms = query.parse("period_ms")?.unwrap_or(0);
    asked.after = query.parse("after")?.unwrap_or_default();
    query.finish("period_ms or after")?;
    let page = session.call(AdminV2::describe_use, asked).await?;
    gateway::respond(move || {
        let flags: Vec<_> = page.flags.into_iter().map(FlagUse::from).collect();
        json!({ "flags": flags, "more": page.more })
    })
    .await
}
