//! The routes of the console's Settings: projects, environments, SDK keys and approvals.

use axum::Router;
use axum::extract::{Request, State};
use axum::response::Response;
use axum::routing::{MethodFilter, get, post};
use meridian_api::secret::{Kind, generate};
use meridian_client::Client;
use meridian_model::{Format, Role};
use meridian_proto::admin::admin_service_server::AdminService as AdminV1;
use meridian_proto::admin::{
    CreateEnvironmentRequest, CreateKeyRequest, CreateProjectRequest, GetLastUseRequest, ListKeysRequest,
    RevokeKeyRequest,
};
use meridian_proto::admin_v2::admin_service_server::AdminService as AdminV2;
use meridian_proto::admin_v2::amend_request::Amendment;
use meridian_proto::admin_v2::{
    AmendRequest, DeleteRequest, IssueKeyRequest, KeyKind, ListDeletedRequest, ListKeyKindsRequest,
    SetApprovals, UndeleteRequest,
};
use meridian_serve::grpc::lookup;
use serde::Deserialize;
use serde_json::{Value, json};
use tonic::Status;

use super::gateway::{self, Call, Source, in_environment};
use crate::console::Session;

/// Fits a reason, and the applications of a key.
const MAX_BODY_BYTES: usize = 16 << 10;

pub(super) fn routes() -> Router<Source> {
    Router::new().route("/console/settings", post(change)).route("/console/deleted", get(deleted)).route(
        "/console/keys/{project}/{environment}",
        in_environment(MethodFilter::GET, |_| Role::Reader, keys),
    )
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Step {
    action: Action,
    project: String,
    /// Empty for the project itself.
    #[serde(default)]
    environment: String,
    request_id: String,
}

#[derive(Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
enum Action {
    Create,
    Delete { reason: String, force: bool },
    Undelete,
    CreateKey(NewKey),
    RevokeKey(String),
    SetApprovals { is_on: bool, accept_unknown_values: bool },
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct NewKey {
    label: String,
    /// As in [`kind_name`].
    kind: String,
    targets: Vec<String>,
}

async fn change(State(source): State<Source>, request: Request) -> Response {
    let served = source.serve(request, Role::Admin, None, |session, body| async move {
        let step = gateway::read(body, MAX_BODY_BYTES, |bytes| serde_json::from_slice(bytes)).await?;
        let answer = Box::pin(take(&session, step)).await?;
        session.catch_up().await;
        gateway::respond(move || answer).await
    });
    served.await
}

async fn take(
    session: &Session,
    Step { action, project, environment, request_id }: Step,
) -> Result<Value, Status> {
    match action {
        Action::Create if environment.is_empty() => {
            let asked = CreateProjectRequest { project, request_id };
            session.change(AdminV1::create_project, Client::create_project, asked).await?;
        }
        Action::Create => {
            let asked = CreateEnvironmentRequest { project, environment, request_id };
            session.change(AdminV1::create_environment, Client::create_environment, asked).await?;
        }
        Action::Delete { reason, force } => {
            let mut asked = DeleteRequest::default();
            (asked.project, asked.environment, asked.request_id) = (project, environment, request_id);
            (asked.reason, asked.force) = (reason, force);
            session.change(AdminV2::delete, Client::delete, asked).await?;
        }
        Action::Undelete => {
            let mut asked = UndeleteRequest::default();
            (asked.project, asked.environment, asked.request_id) = (project, environment, request_id);
            session.change(AdminV2::undelete, Client::undelete, asked).await?;
        }
        Action::CreateKey(key) => {
            return create_key(
                session,
                CreateKeyRequest { project, environment, request_id, ..Default::default() },
                key,
            )
            .await;
        }
        Action::RevokeKey(id) => {
            session
                .change(AdminV1::revoke_key, Client::revoke_key, RevokeKeyRequest { id, request_id })
                .await?;
        }
        Action::SetApprovals { is_on, accept_unknown_values } => {
            let mut approvals = SetApprovals::default();
            (approvals.is_on, approvals.accept_unknown_values) = (is_on, accept_unknown_values);
            let mut asked = AmendRequest::default();
            (asked.project, asked.environment, asked.request_id) = (project, environment, request_id);
            asked.amendment = Some(Amendment::SetApprovals(approvals));
            session.amend(asked).await?;
        }
    }
    Ok(json!({}))
}

/// The answer has the only copy of the secret.
async fn create_key(session: &Session, base: CreateKeyRequest, key: NewKey) -> Result<Value, Status> {
    let kinds = [KeyKind::Unspecified, KeyKind::Job, KeyKind::Canary, KeyKind::Public];
    let kind = kinds.into_iter().find(|kind| kind_name(*kind) == key.kind);
    let kind =
        kind.ok_or_else(|| Status::invalid_argument("kind is unknown: use service, job, canary or public"))?;
    let format = format_of(session, &base.project, &base.environment)?;
    let secret = generate(if kind == KeyKind::Public { Kind::public(format) } else { Kind::SdkKey })
        .map_err(|error| Status::unavailable(format!("this node cannot make a secret: {error}")))?;
    let mut asked = IssueKeyRequest::default();
    asked.base = Some(CreateKeyRequest { secret: secret.expose().to_owned(), label: key.label, ..base });
    asked.targets = key.targets;
    asked.set_kind(kind);
    let issued = session.change(AdminV2::issue_key, Client::issue_key_with, asked).await?.into_inner();
    let warnings: Vec<_> = issued.warnings.into_iter().map(|warning| warning.message).collect();
    Ok(json!({ "id": issued.key.map(|key| key.id), "secret": secret.expose(), "warnings": warnings }))
}

/// `None` before the first release.
fn format_of(session: &Session, project: &str, environment: &str) -> Result<Option<Format>, Status> {
    let at = lookup::environment_name(project, environment)?;
    let directory = &session.caller.view()?.directory;
    Ok(directory.release(&at, directory.head(&at)).map(|release| release.format))
}

fn kind_name(kind: KeyKind) -> &'static str {
    match kind {
        KeyKind::Canary => "canary",
        KeyKind::Job => "job",
        KeyKind::Public => "public",
        _ => "service",
    }
}

/// The keys with their last use, and the addresses for an SDK's snippet.
async fn keys(call: Call) -> Result<Response, Status> {
    let Call { session, project, environment, query, .. } = call;
    query.finish("no parameter")?;
    let base = ListKeysRequest { project, environment };
    let listed = session.call(AdminV1::list_key_targets, base.clone()).await?.keys;
    let mut asked = ListKeyKindsRequest::default();
    asked.base = Some(base);
    let kinds = session.call(AdminV2::list_key_kinds, asked).await?.kinds;
    let keys: Vec<_> = listed.into_iter().filter_map(|it| Some((it.key?, it.targets))).collect();
    let ids = keys.iter().map(|(key, _)| key.id.clone()).collect();
    let uses = session.call(AdminV1::get_last_use, GetLastUseRequest { ids }).await?;
    let keys = keys.into_iter().map(|(key, targets)| {
        let kind = kinds.get(&key.id).and_then(|kind| KeyKind::try_from(*kind).ok());
        json!({
            "id": key.id, "prefix": key.prefix, "label": key.label, "kind": kind_name(kind.unwrap_or_default()),
            "targets": targets, "created_at_ms": key.created_at_ms, "expires_at_ms": key.expires_at_ms,
            "last_used_at_ms": uses.last_used_at_ms.get(&key.id),
        })
    });
    let json = json!({
        "keys": keys.collect::<Value>(), "missing_nodes": uses.missing_nodes, "addresses": session.addresses(),
    });
    gateway::respond(move || json).await
}

/// The first page, which has 1,000 entries.
async fn deleted(State(source): State<Source>, request: Request) -> Response {
    let served = source.serve(request, Role::Reader, None, |session, _| async move {
        let listed = session.call(AdminV2::list_deleted, ListDeletedRequest::default()).await?;
        let all = listed.deleted.into_iter().map(|it| {
            json!({
                "project": it.project, "environment": it.environment, "by": it.by, "reason": it.reason,
                "time_ms": it.time_ms, "kept_until_ms": it.kept_until_ms,
            })
        });
        gateway::respond(move || all.collect()).await
    });
    served.await
}
