//! The route of the console's Activity.

use axum::Router;
use axum::response::Response;
use meridian_model::Name;
use serde_json::json;
use tonic::Status;

use super::gateway::{self, Query, Source, in_project};
use crate::admin::v2::activity::{self, Search};
use crate::console::Session;

pub(super) fn routes() -> Router<Source> {
    Router::new().route("/console/activity/{project}", in_project(search))
}

async fn search(session: Session, project: Name, mut query: Query) -> Result<Response, Status> {
    let [flag, author, message] =
        ["flag", "author", "message"].map(|name| query.text(name).unwrap_or_default().to_lowercase());
    let search = Search {
        environment: query.parse("environment")?,
        change: query.parse("change")?,
        rollout: query.parse("rollout")?,
        flag,
        author,
        message,
        times_ms: query.parse("since_ms")?.unwrap_or(0)..=query.parse("until_ms")?.unwrap_or(u64::MAX),
        from: query.parse("from")?.unwrap_or(u64::MAX),
    };
    query.finish("environment, change, rollout, flag, author, message, since_ms, until_ms or from")?;
    let page = activity::search(&session.caller, &project, &search).await?;
    gateway::respond(move || json!(page)).await
}
