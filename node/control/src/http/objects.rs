//! The routes of the admin listener that read and change objects.
//!
//! Ids are parameters instead of parts of the path, because browsers and proxies rewrite names such as `..`.

mod body;
mod ramp;

use axum::Router;
use axum::response::Response;
use axum::routing::MethodFilter;
use meridian_api::{released_texts, views};
use meridian_model::Role;
use meridian_proto::admin::admin_service_server::AdminService as AdminV1;
use meridian_proto::admin::{ListObjectsRequest, ListReferencesRequest};
use meridian_proto::admin_v2::admin_service_server::AdminService as AdminV2;
use meridian_proto::admin_v2::{
    CompareObjectsRequest, DescribeObjectsRequest, HistoryEntry, HistoryRequest, Mode, Origin,
};
use serde_json::{Value, json};
use tonic::{Code, Status};

use super::gateway::{self, Call, Query, Source, in_environment};
use crate::admin::v2::write::is_stop;
use crate::console::{Need, Session};

/// Fits all objects of the largest document.
const MAX_BODY_BYTES: usize = 4 << 20;

pub fn routes() -> Router<Source> {
    let reader = |_: &Query| Role::Reader;
    let writer = |query: &Query| {
        if query.has("dry_run") {
            Role::Reader.into()
        } else {
            Need { role: Role::Publisher, takes_stops: true }
        }
    };
    Router::new()
        .route("/objects/{project}/{environment}", in_environment(MethodFilter::GET, reader, query))
        .route("/objects/{project}/{environment}", in_environment(MethodFilter::POST, writer, change))
        .route("/history/{project}/{environment}", in_environment(MethodFilter::GET, reader, history))
        .route("/compare/{project}/{environment}", in_environment(MethodFilter::GET, reader, compare))
        .route("/evaluate/{project}/{environment}", in_environment(MethodFilter::POST, reader, evaluate))
}

async fn query(call: Call) -> Result<Response, Status> {
    let Call { session, project, environment, mut query, .. } = call;
    let version = query.parse("version")?.unwrap_or(0);
    let base = ListObjectsRequest { project, environment, version, ..Default::default() };
    match query.text("id") {
        Some(id) => one(&session, base, id, query).await,
        None => list(&session, base, query).await,
    }
}

async fn list(session: &Session, base: ListObjectsRequest, mut query: Query) -> Result<Response, Status> {
    let [r#type, kind, contains, target, after, search, role, order] =
        ["type", "kind", "contains", "target", "after", "search", "role", "order"]
            .map(|name| query.text(name).unwrap_or_default());
    let enabled = query.parse("enabled")?;
    let limit = query.parse("limit")?.unwrap_or(0);
    let mut asked = DescribeObjectsRequest::default();
    asked.base = Some(ListObjectsRequest { r#type, kind, contains, target, enabled, limit, after, ..base });
    asked.search = search;
    asked.role = role;
    asked.offset = query.parse("offset")?.unwrap_or(0);
    asked.allow_empty = query.parse("allow_empty")?.unwrap_or(false);
    asked.by_last_change = match &*order {
        "" | "name" => false,
        "changed" => true,
        _ => return Err(Status::invalid_argument("the order is unknown: use name or changed")),
    };
    query.finish(
        "id, version, type, kind, contains, target, enabled, limit or after, and search, role, order, offset or allow_empty",
    )?;
    let listed = session.call(AdminV2::describe_objects, asked).await?;
    gateway::respond(move || json!(views::Objects::from(listed))).await
}

/// An object and its references, from one release.
async fn one(
    session: &Session,
    base: ListObjectsRequest,
    id: String,
    mut query: Query,
) -> Result<Response, Status> {
    let connection = query.text("connection").unwrap_or_default();
    let indirect = query.parse("indirect")?.unwrap_or(false);
    query.finish("id with version, connection or indirect")?;
    let ListObjectsRequest { project, environment, version, .. } = base.clone();
    let asked = ListReferencesRequest { project, environment, version, id, connection, indirect };
    let references = session.call(AdminV1::list_references, asked).await?;
    let version = references.release.as_ref().map_or(0, |release| release.version);
    let mut asked = DescribeObjectsRequest::default();
    asked.base = Some(ListObjectsRequest { version, limit: 1, ..base });
    asked.id.clone_from(&references.id);
    let described = match session.call(AdminV2::describe_objects, asked.clone()).await {
        // A target or an ID list is not in the document. A list of objects has its pins too.
        Err(status) if status.code() == Code::NotFound => {
            asked.id.clear();
            session.call(AdminV2::describe_objects, asked).await?
        }
        described => described?,
    };
    gateway::respond(move || json!(views::References::new(references, Some(described)))).await
}

async fn change(call: Call) -> Result<Response, Status> {
    let Call { session, project, environment, mut query, body } = call;
    let dry_run = query.text("dry_run");
    query.finish("dry_run, and put the rest into the body")?;
    if !matches!(dry_run.as_deref(), None | Some("" | "true" | "1")) {
        return Err(Status::invalid_argument("dry_run needs no value: leave it out to make the change"));
    }
    let (mut asked, ramp) = gateway::read(body, MAX_BODY_BYTES, body::write).await?;
    (asked.project, asked.environment) = (project, environment);
    if dry_run.is_some() {
        asked.options.get_or_insert_default().set_mode(Mode::DryRun);
    }
    session.check_place(ramp.is_none() && is_stop(&asked))?;
    if let Some(ramp) = ramp {
        Box::pin(ramp.plan(&session, &mut asked)).await?;
    }
    let written = session.write(asked.clone()).await?;
    gateway::respond(move || json!(views::ChangedObjects::new(&asked, written))).await
}

async fn history(call: Call) -> Result<Response, Status> {
    let Call { session, project, environment, mut query, .. } = call;
    let mut asked = HistoryRequest::default();
    (asked.project, asked.environment) = (project, environment);
    asked.object = query.text("id").unwrap_or_default();
    asked.before_version = query.parse("before")?.unwrap_or(0);
    asked.limit = query.parse("limit")?.unwrap_or(0);
    asked.with_words = true;
    asked.with_descriptions = !asked.object.is_empty();
    query.finish("id, before or limit")?;
    let page = session.call(AdminV2::history, asked).await?;
    let answer = move || {
        json!({
            "id": page.id,
            "entries": page.entries.into_iter().map(history_entry).collect::<Value>(),
            "next_before": Some(page.next_before_version).filter(|version| *version > 0),
            "oldest_version": page.oldest_version,
            "freshness": page.freshness.map(views::Freshness::from),
        })
    };
    gateway::respond(answer).await
}

async fn compare(call: Call) -> Result<Response, Status> {
    let Call { session, project, environment, mut query, .. } = call;
    let to = query.text("to").unwrap_or_default();
    let to = to
        .split_once('/')
        .ok_or_else(|| Status::invalid_argument("name the destination with to=PROJECT/ENV"))?;
    let mut asked = CompareObjectsRequest::default();
    (asked.project, asked.environment) = (project, environment);
    (asked.to_project, asked.to_environment) = (to.0.to_owned(), to.1.to_owned());
    asked.ids = std::iter::from_fn(|| query.text("id")).collect();
    asked.active = query.parse("on")?.unwrap_or(false);
    query.finish("to, id or on")?;
    let compared = session.call(AdminV2::compare_objects, asked).await?;
    gateway::respond(move || json!(views::Comparison::from(compared))).await
}

/// A POST, because proxies log addresses, and the user's attributes are personal data.
async fn evaluate(call: Call) -> Result<Response, Status> {
    let Call { session, project, environment, query, body } = call;
    query.finish("the body")?;
    let mut asked = gateway::read(body, MAX_BODY_BYTES, body::try_user).await?;
    (asked.project, asked.environment) = (project, environment);
    let tried = session.call(AdminV2::try_user, asked).await?;
    gateway::respond(move || json!(views::Tried::from(tried))).await
}

/// As an item of `meridian flag history`, with the part of the message that the operator wrote.
fn history_entry(entry: HistoryEntry) -> Value {
    let is_of_objects = entry.origin() == Origin::Objects
        || entry.origin() == Origin::Rollback && entry.release.as_ref().is_some_and(|it| it.rollback_of == 0);
    let entry = views::Entry::from(entry);
    let message = entry.release.message.as_str();
    let mut json = json!(entry);
    json["operator_message"] =
        if is_of_objects { released_texts::operator_message(message) } else { message }.into();
    json
}
