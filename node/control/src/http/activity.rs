//! The route of the console's Activity.

use axum::Router;
use axum::response::Response;
use meridian_model::Name;
use serde_json::{Value, json};
use tonic::Status;

use super::gateway::{self, Query, Source, in_project};
use super::objects::history_entry;
use crate::admin::v2::activity::{self, Row, Search};
use crate::console::Session;

pub(super) fn routes() -> Router<Source> {
    Router::new().route("/console/activity/{project}", in_project(search))
}

async fn search(session: Session, project: Name, mut query: Query) -> Result<Response, Status> {
    let [flag, author, message] =
        ["flag", "author", "message"].map(|name| query.text(name).unwrap_or_default().to_lowercase());
    let from = query.text("from").map(|next| serde_json::from_str(&next)).transpose();
    let search = Search {
        environment: query.parse("environment")?,
        version: query.parse("version")?,
        flag,
        author,
        message,
        times_ms: query.parse("since_ms")?.unwrap_or(0)..=query.parse("until_ms")?.unwrap_or(u64::MAX),
        from: from.map_err(|_| Status::invalid_argument("the parameter from takes the `next` of a page"))?,
    };
    query.finish("environment, version, flag, author, message, since_ms, until_ms or from")?;
    let page = activity::search(&session.caller, &project, &search).await?;
    let next = page.next.map(|next| json!(next).to_string());
    gateway::respond(
        move || json!({ "rows": page.rows.into_iter().map(row).collect::<Value>(), "next": next }),
    )
    .await
}

fn row(Row { environment, entry, objects }: Row) -> Value {
    let mut json = history_entry(entry);
    json["environment"] = environment.as_str().into();
    json["objects"] = objects.iter().map(|it| json!({ "id": &*it.id, "change": it.edit.as_str() })).collect();
    json
}
