//! Reads ID lists.

use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt as _;
use futures::stream::{self, BoxStream};
use meridian_model::id_list::{IdListError, IdListRef};
use meridian_model::{EnvironmentRef, Refusal};
use meridian_proto::admin::{GetIdListRequest, IdList, IdListPart, ListIdListsRequest, ListIdListsResponse};
use meridian_replication::reads::catalog::View;
use meridian_serve::grpc::lookup;
use tonic::Status;

use super::caller::Caller;
use crate::status;

/// Several round trips to the leader, and half of a client's attempt.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(1);

pub(super) async fn list_id_lists(
    caller: &Caller,
    request: &ListIdListsRequest,
) -> Result<ListIdListsResponse, Status> {
    let environment = lookup::environment_name(&request.project, &request.environment)?;
    let view = recent_view(caller, &environment).await?;
    let lists = view.directory.id_lists_of(&environment).map(|(at, list)| IdList {
        name: at.name.as_str().to_owned(),
        ids: list.ids,
        checksum: list.checksum,
        changed_at_ms: list.changed_at_ms,
    });
    Ok(ListIdListsResponse { lists: lists.collect() })
}

pub(super) async fn get_id_list(
    caller: &Caller,
    request: &GetIdListRequest,
) -> Result<BoxStream<'static, Result<IdListPart, Status>>, Status> {
    let at = list_name(&request.project, &request.environment, &request.name)?;
    let view = recent_view(caller, &at.environment).await?;
    if view.directory.id_list(&at).is_none() {
        return Err(status::refusal(&Refusal::UnknownIdList(at.to_string())));
    }
    Ok(stream::iter(view.directory.id_list_file(&at, 0)).map(|entries| Ok(IdListPart { entries })).boxed())
}

/// Catches up first, because clients compute changes from the response. A node without a leader responds
/// from its own state.
async fn recent_view(caller: &Caller, environment: &EnvironmentRef) -> Result<Arc<View>, Status> {
    let _ = caller.handle().barrier(CATCH_UP_TIMEOUT.min(caller.time_left())).await;
    let view = caller.view()?;
    view.directory.find_environment(environment).map_err(|unknown| status::refusal(&unknown))?;
    Ok(view)
}

fn list_name(project: &str, environment: &str, name: &str) -> Result<IdListRef, Status> {
    let name = name.parse().map_err(invalid_list)?;
    Ok(IdListRef { environment: lookup::environment_name(project, environment)?, name })
}

pub(super) fn invalid_list(error: IdListError) -> Status {
    Status::invalid_argument(error.to_string())
}
