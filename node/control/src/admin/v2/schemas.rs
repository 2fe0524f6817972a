//! Lists the JSON Schemas of an environment, or infers first ones.

use std::collections::BTreeSet;

use meridian_flags::objects::{Index, ObjectError};
use meridian_flags::rules;
use meridian_flags::schemas::{DOCUMENT, infer, is_worth_a_schema};
use meridian_model::Format;
use meridian_model::bounds::MAX_ALL_SCHEMAS_BYTES;
use meridian_proto::admin_v2::{ListSchemasRequest, ListSchemasResponse, Schema};
use meridian_serve::grpc::lookup;
use meridian_serve::objects::QuestionError;
use tonic::Status;

use super::environments::CATCH_UP_TIMEOUT;
use super::objects::newest;
use crate::admin::caller::Caller;
use crate::admin::objects::index;
use crate::status;

pub(super) async fn list_schemas(
    caller: &Caller,
    request: ListSchemasRequest,
) -> Result<ListSchemasResponse, Status> {
    let at = lookup::environment_name(&request.project, &request.environment)?;
    // A plan must not miss the operator's last change. A node without a leader answers with what it has.
    let _ = caller.handle().barrier(CATCH_UP_TIMEOUT.min(caller.time_left())).await;
    let release = newest(caller, &at)?;
    let view = caller.view()?;
    let stored = view.directory.schemas(&at);
    let mut response = ListSchemasResponse::default();
    response.schemas = match request.infer {
        None => stored.map(|(id, it)| message(id, it.text.to_string(), it.time_ms)).collect(),
        Some(name) => {
            let known: BTreeSet<_> = stored.map(|(id, _)| id.to_owned()).collect();
            let index = index(caller, &*release.ok_or_else(|| status::nothing_published(&at))?).await?;
            let inferred = caller.access().objects.work(move || inferred(&index, &name, &known)).await?;
            inferred.map_err(QuestionError::from)?
        }
    };
    if response.schemas.iter().map(|it| it.text().len()).sum::<usize>() > MAX_ALL_SCHEMAS_BYTES {
        return Err(Status::invalid_argument(
            "the schemas of all flags would be too large: name one with --flag",
        ));
    }
    Ok(response)
}

fn inferred(index: &Index, name: &str, known: &BTreeSet<String>) -> Result<Vec<Schema>, ObjectError> {
    let of = |id: &str| message(id, infer(index, id), 0);
    Ok(if !name.is_empty() {
        vec![of(&rules::find(index, name)?)]
    } else if index.format() == Format::Json {
        vec![of(DOCUMENT)]
    } else {
        let ids = index.objects().iter().map(|object| &*object.id);
        ids.filter(|id| !known.contains(*id) && is_worth_a_schema(index, id)).map(of).collect()
    })
}

fn message(id: &str, text: String, time_ms: u64) -> Schema {
    let mut schema = Schema::default();
    (schema.flag, schema.text, schema.time_ms) = (id.to_owned(), Some(text), time_ms);
    schema
}
