//! The routes of the admin listener that read and change objects.
//!
//! Ids are parameters instead of parts of the path, because browsers and proxies rewrite names such as `..`.

mod body;

use axum::Router;
use axum::extract::{Path, Request, State};
use axum::response::Response;
use axum::routing::{get, post};
use meridian_api::json;
use meridian_model::Role;
use meridian_proto::admin::{ListObjectsRequest, ListReferencesRequest};
use meridian_proto::admin_v2::{CompareObjectsRequest, DescribeObjectsRequest, HistoryRequest, Mode};
use serde_json::{Value, json};
use tonic::{Code, Status};

use super::gateway::{self, Query, Source};
use crate::console::Session;

/// Fits all objects of the largest document.
const MAX_BODY_BYTES: usize = 4 << 20;

/// A project and an environment.
type Place = Path<(String, String)>;

pub fn routes() -> Router<Source> {
    Router::new()
        .route("/objects/{project}/{environment}", get(query).post(change))
        .route("/history/{project}/{environment}", get(history))
        .route("/compare/{project}/{environment}", get(compare))
        .route("/evaluate/{project}/{environment}", post(evaluate))
}

async fn query(
    State(source): State<Source>,
    Path((project, environment)): Place,
    request: Request,
) -> Response {
    let mut query = Query::of(&request);
    let scope = Some(format!("{project}/{environment}"));
    let served = source.serve(request, Role::Reader, scope, |session, _| async move {
        let version = query.parse("version")?.unwrap_or(0);
        let base = ListObjectsRequest { project, environment, version, ..Default::default() };
        match query.text("id") {
            Some(id) => one(&session, base, id, query).await,
            None => list(&session, base, query).await,
        }
    });
    served.await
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
    let listed = session.describe_objects(asked).await?;
    gateway::respond(move || json::objects(listed)).await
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
    let references = session
        .references(ListReferencesRequest { project, environment, version, id, connection, indirect })
        .await?;
    let version = references.release.as_ref().map_or(0, |release| release.version);
    let mut asked = DescribeObjectsRequest::default();
    asked.base = Some(ListObjectsRequest { version, limit: 1, ..base });
    asked.id.clone_from(&references.id);
    let described = match session.describe_objects(asked.clone()).await {
        // A target or an ID list is not in the document. A list of objects has its pins too.
        Err(status) if status.code() == Code::NotFound => {
            asked.id.clear();
            session.describe_objects(asked).await?
        }
        described => described?,
    };
    gateway::respond(move || json::object(references, described)).await
}

async fn change(
    State(source): State<Source>,
    Path((project, environment)): Place,
    request: Request,
) -> Response {
    let mut query = Query::of(&request);
    let dry_run = query.text("dry_run");
    let role = if dry_run.is_some() { Role::Reader } else { Role::Publisher };
    let scope = Some(format!("{project}/{environment}"));
    let served = source.serve(request, role, scope, move |session, body| async move {
        query.finish("dry_run, and put the rest into the body")?;
        if !matches!(dry_run.as_deref(), None | Some("" | "true" | "1")) {
            return Err(Status::invalid_argument("dry_run needs no value: leave it out to make the change"));
        }
        let mut asked = gateway::read(body, MAX_BODY_BYTES, body::write).await?;
        (asked.project, asked.environment) = (project, environment);
        if dry_run.is_some() {
            asked.options.get_or_insert_default().set_mode(Mode::DryRun);
        }
        let written = session.write(asked.clone()).await?;
        gateway::respond(move || json::object_change(&asked, written)).await
    });
    served.await
}

async fn history(
    State(source): State<Source>,
    Path((project, environment)): Place,
    request: Request,
) -> Response {
    let mut query = Query::of(&request);
    let scope = Some(format!("{project}/{environment}"));
    let served = source.serve(request, Role::Reader, scope, |session, _| async move {
        let mut asked = HistoryRequest::default();
        (asked.project, asked.environment) = (project, environment);
        asked.object = query.text("id").unwrap_or_default();
        asked.before_version = query.parse("before")?.unwrap_or(0);
        asked.limit = query.parse("limit")?.unwrap_or(0);
        asked.with_words = true;
        query.finish("id, before or limit")?;
        let page = session.history(asked).await?;
        let answer = move || {
            json!({
                "id": page.id,
                "entries": Value::from_iter(page.entries.into_iter().map(json::history_entry)),
                "next_before": Some(page.next_before_version).filter(|version| *version > 0),
                "oldest_version": page.oldest_version,
                "freshness": page.freshness.map(json::freshness),
            })
        };
        gateway::respond(answer).await
    });
    served.await
}

async fn compare(
    State(source): State<Source>,
    Path((project, environment)): Place,
    request: Request,
) -> Response {
    let mut query = Query::of(&request);
    let scope = Some(format!("{project}/{environment}"));
    let served = source.serve(request, Role::Reader, scope, |session, _| async move {
        let to = query.text("to").unwrap_or_default();
        let to = to
            .split_once('/')
            .ok_or_else(|| Status::invalid_argument("name the destination with to=PROJECT/ENV"))?;
        let mut asked = CompareObjectsRequest::default();
        (asked.project, asked.environment) = (project, environment);
        (asked.to_project, asked.to_environment) = (to.0.to_owned(), to.1.to_owned());
        asked.ids = std::iter::from_fn(|| query.text("id")).collect();
        query.finish("to or id")?;
        let compared = session.compare_objects(asked).await?;
        gateway::respond(move || json::comparison(compared)).await
    });
    served.await
}

/// A POST, because proxies log addresses, and the user's attributes are personal data.
async fn evaluate(
    State(source): State<Source>,
    Path((project, environment)): Place,
    request: Request,
) -> Response {
    let query = Query::of(&request);
    let scope = Some(format!("{project}/{environment}"));
    let served = source.serve(request, Role::Reader, scope, |session, body| async move {
        query.finish("the body")?;
        let mut asked = gateway::read(body, MAX_BODY_BYTES, body::trial).await?;
        (asked.project, asked.environment) = (project, environment);
        let tried = session.try_user(asked).await?;
        gateway::respond(move || json::trial(tried)).await
    });
    served.await
}
