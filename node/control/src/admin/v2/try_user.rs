//! Tries a user on the newest document, and on that document with unpublished changes. No attribute reaches a log.

use std::collections::BTreeMap;
use std::sync::Arc;

use meridian_evaluation::explain::{self, Surroundings};
use meridian_flags::{edits, formats, objects, rules};
use meridian_proto::admin_v2::{Trial, TryUserRequest, TryUserResponse};
use meridian_serve::grpc::lookup;
use meridian_serve::objects::QuestionError;
use serde_json::{Map, Value};
use tonic::Status;

use super::moment::{self, Moment};
use super::objects::newest;
use super::write;
use crate::admin::caller::Caller;
use crate::admin::objects::index;
use crate::admin::releases::find_release;
use crate::status;
use crate::writes::{check_objects, old_versions, resolve_changes};

pub(super) async fn try_user(caller: &Caller, request: TryUserRequest) -> Result<TryUserResponse, Status> {
    let at = lookup::environment_name(&request.project, &request.environment)?;
    let user: Map<String, Value> = match &*request.context {
        b"" => Map::new(),
        json => serde_json::from_slice(json).map_err(|_| {
            Status::invalid_argument("context is not a JSON object with the user's attributes")
        })?,
    };
    let unpublished = request.changes.unwrap_or_default();
    let mut response = TryUserResponse::default();
    response.freshness = Some(caller.freshness());
    let published = match (newest(caller, &at)?, write::first_format(&unpublished)?) {
        (Some(_), _) if request.at_ms > 0 => {
            let Moment { version, index, assumptions } =
                Box::pin(moment::at(caller, &at, request.at_ms)).await?;
            (response.version, response.assumptions) = (version, assumptions);
            index
        }
        (Some(release), _) => {
            response.version = release.version;
            index(caller, &release).await?
        }
        (None, Some(format)) => Arc::new(formats::empty_index(format)),
        (None, None) => return Err(status::nothing_published(&at)),
    };
    let changes = write::changes(unpublished)?;
    if !changes.is_empty() {
        check_objects(&changes, "")?;
    }
    let mut old = BTreeMap::new();
    for version in old_versions(&changes) {
        old.insert(version, index(caller, &*find_release(caller, &at, version)?).await?);
    }
    let view = caller.view()?;
    let access = caller.access().clone();
    let work = move || -> Result<_, QuestionError> {
        let changed = if changes.is_empty() {
            None
        } else {
            let document = edits::edit(&published, &resolve_changes(changes, &[&published], &old)?)?;
            Some(formats::index(published.format(), document).map_err(objects::ObjectError::from)?)
        };
        let documents = [Some(&*published), changed.as_ref()];
        let id =
            objects::resolve(&request.id, |id| documents.iter().flatten().any(|it| it.get(id).is_some()))
                .or_else(|error| {
                    documents.iter().flatten().find_map(|it| rules::find(it, &request.id).ok()).ok_or(error)
                })?;
        let id_list =
            |name: &str, entry: &str| access.evaluations.id_sets.contains(&view.directory, &at, name, entry);
        let now_ms = if request.at_ms > 0 { request.at_ms } else { meridian_serve::now_ms() };
        let surroundings = Surroundings { now_ms, id_list: &id_list };
        let [published, changed] = documents.map(|index| {
            let index = index.filter(|index| index.get(&id).is_some());
            let tried = index.map(|index| explain::try_user(index, &id, &user, &surroundings).map(message));
            tried.transpose().map_err(|error| QuestionError::Invalid(error.to_string()))
        });
        Ok([published?, changed?])
    };
    [response.published, response.changed] = caller.access().objects.work(work).await??;
    Ok(response)
}

fn message(tried: explain::Explanation) -> Trial {
    let mut message = Trial::default();
    message.text = tried.to_string();
    message.json = serde_json::to_vec(&tried).unwrap_or_default().into();
    message
}
