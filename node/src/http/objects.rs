//! `GET` and `POST /objects/{project}/{environment}` on the admin listener.
//!
//! Ids are parameters instead of parts of the path, because browsers and proxies rewrite names such as `..`.

use std::fmt;

use axum::Router;
use axum::extract::{Path, Request, State};
use axum::response::Response;
use axum::routing::get;
use bytes::Bytes;
use meridian_ctl::json;
use meridian_model::Role;
use meridian_proto::admin::object_change::Change;
use meridian_proto::admin::{ChangeObjectsRequest, ListObjectsRequest, ListReferencesRequest, ObjectChange};
use meridian_proto::documents::Format;
use serde::de::{Error as _, MapAccess, Visitor};
use serde::{Deserialize, Deserializer};
use serde_json::Value;
use serde_json::value::RawValue;
use tonic::Status;

use super::gateway::{self, Query, Source};
use crate::writes::MAX_OBJECT_CHANGES;

/// Fits all objects of the largest document.
const MAX_BODY_BYTES: usize = 4 << 20;

pub(crate) fn routes() -> Router<Source> {
    Router::new().route("/objects/{project}/{environment}", get(query).post(change))
}

async fn query(
    State(source): State<Source>,
    Path((project, environment)): Path<(String, String)>,
    request: Request,
) -> Response {
    let mut query = Query::of(&request);
    let served = source.serve(
        request,
        Role::Reader,
        Some(format!("{project}/{environment}")),
        |session, _| async move {
            let version = query.parse("version")?.unwrap_or(0);
            if let Some(id) = query.text("id") {
                let connection = query.text("connection").unwrap_or_default();
                let indirect = query.parse("indirect")?.unwrap_or(false);
                query.finish("id with version, connection or indirect")?;
                let pins = session.pins(&project, &environment, Some(&id))?;
                let asked = ListReferencesRequest { project, environment, version, id, connection, indirect };
                let (object, references) = session.object(asked).await?;
                return gateway::respond(move || with_pins(json::object(object, references), pins)).await;
            }
            let [r#type, kind, contains, target, after] = ["type", "kind", "contains", "target", "after"]
                .map(|name| query.text(name).unwrap_or_default());
            let (enabled, limit) = (query.parse("enabled")?, query.parse("limit")?.unwrap_or(0));
            query.finish("id, version, type, kind, contains, target, enabled, limit or after")?;
            let pins = session.pins(&project, &environment, None)?;
            let asked = ListObjectsRequest {
                project,
                environment,
                version,
                r#type,
                kind,
                contains,
                target,
                enabled,
                limit,
                after,
            };
            let listed = session.list_objects(asked).await?;
            gateway::respond(move || with_pins(json::objects(listed), pins)).await
        },
    );
    served.await
}

fn with_pins(mut answer: Value, pins: Value) -> Value {
    answer["pins"] = pins;
    answer
}

async fn change(
    State(source): State<Source>,
    Path((project, environment)): Path<(String, String)>,
    request: Request,
) -> Response {
    let mut query = Query::of(&request);
    let dry_run = query.text("dry_run");
    let validate_only = dry_run.is_some();
    let role = if validate_only { Role::Reader } else { Role::Publisher };
    let served = source.serve(
        request,
        role,
        Some(format!("{project}/{environment}")),
        move |session, body| async move {
            query.finish("dry_run, and put the rest into the body")?;
            if !matches!(dry_run.as_deref(), None | Some("" | "true" | "1")) {
                return Err(Status::invalid_argument(
                    "dry_run needs no value: leave it out to make the change",
                ));
            }
            let asked = gateway::read(body, MAX_BODY_BYTES, parse).await?;
            let asked = ChangeObjectsRequest { project, environment, validate_only, ..asked };
            let changed = session.change_objects(asked.clone()).await?;
            gateway::respond(move || json::object_change(&asked, changed)).await
        },
    );
    served.await
}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct ChangeBody {
    put: ById<Box<RawValue>>,
    merge: ById<Box<RawValue>>,
    enabled: ById<bool>,
    as_in_version: ById<u64>,
    based_on_version: u64,
    message: String,
    request_id: String,
    now_reason: String,
    accept: Vec<String>,
    reason: String,
    again: bool,
    format: Option<String>,
}

/// Passes the texts of objects on unparsed, so that numbers and the order of members stay.
fn parse(bytes: &[u8]) -> serde_json::Result<ChangeObjectsRequest> {
    let body: ChangeBody = serde_json::from_slice(bytes)?;
    let text = |raw: Box<RawValue>| Bytes::copy_from_slice(raw.get().as_bytes());
    let changes = (body.put.changes(|raw| Change::Put(text(raw))))
        .chain(body.merge.changes(|raw| Change::Merge(text(raw))))
        .chain(body.enabled.changes(Change::Enabled))
        .chain(body.as_in_version.changes(Change::AsInVersion));
    let format = match body.format {
        None => 0,
        Some(name) => Format::from_name(&name)
            .map(Format::number)
            .ok_or_else(|| serde_json::Error::custom(format!("{name:?} is not a format")))?,
    };
    Ok(ChangeObjectsRequest {
        changes: changes.collect(),
        based_on_version: body.based_on_version,
        message: body.message,
        request_id: body.request_id,
        now_reason: body.now_reason,
        accept: body.accept,
        reason: body.reason,
        again: body.again,
        format,
        ..Default::default()
    })
}

/// The members of a JSON object. A map would sort them, and silently drop a repeated id.
#[derive(Default)]
struct ById<T>(Vec<(String, T)>);

impl<T> ById<T> {
    fn changes(self, change: impl Fn(T) -> Change) -> impl Iterator<Item = ObjectChange> {
        self.0.into_iter().map(move |(id, value)| ObjectChange { id, change: Some(change(value)) })
    }
}

impl<'de, T: Deserialize<'de>> Deserialize<'de> for ById<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_map(Self(Vec::new()))
    }
}

impl<'de, T: Deserialize<'de>> Visitor<'de> for ById<T> {
    type Value = Self;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object with a member for each id")
    }

    fn visit_map<A: MapAccess<'de>>(mut self, mut map: A) -> Result<Self, A::Error> {
        while let Some(member) = map.next_entry()? {
            if self.0.len() == MAX_OBJECT_CHANGES {
                return Err(A::Error::custom(format!(
                    "a request changes at most {MAX_OBJECT_CHANGES} objects"
                )));
            }
            self.0.push(member);
        }
        Ok(self)
    }
}
