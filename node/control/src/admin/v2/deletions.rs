//! Deletes, undeletes and purges environments and projects.

use meridian_model::state::{Deleted, Directory};
use meridian_model::{Mutation, Owner, Version};
use meridian_proto::admin_v2 as pb;
use meridian_proto::admin_v2::{
    Contents, DeleteRequest, DeleteResponse, ListDeletedRequest, ListDeletedResponse, PurgeRequest,
    PurgeResponse, UndeleteRequest, UndeleteResponse,
};
use meridian_serve::grpc::lookup;
use tonic::Status;

use super::environments::CATCH_UP_TIMEOUT;
use super::in_use::must_be_unused;
use crate::admin::caller::Caller;
use crate::admin::change::{self, Change};
use crate::status;

/// Keeps a response below 1 MiB.
const PAGE_SIZE: usize = 1_000;

pub(super) async fn delete(caller: &Caller, request: DeleteRequest) -> Result<DeleteResponse, Status> {
    let DeleteRequest { project, environment, request_id, reason, force, expect_version, dry_run, .. } =
        request;
    let change = caller.change(&request_id)?;
    let owner = owner(&project, &environment)?;
    let reason = if force { change::reason(reason)? } else { change::text("reason", reason)? };
    let (first, _) = caller.outcome(change.id).await?;
    let before = caller.view()?.directory.clone();
    // A retry gets its first outcome from the log. Other refusals come here, so that they raise no state version.
    if first.is_none() || dry_run {
        before.may_delete(&owner, expect_version).map_err(|refusal| status::refusal(&refusal))?;
        if !force && let Some(at) = owner.at() {
            must_be_unused(caller, &before, &at).await?;
        }
    }
    let mut response = DeleteResponse::default();
    if dry_run {
        response.contents = Some(contents(&before, &before, &owner));
        return Ok(response);
    }
    change
        .commit(Mutation::Delete { owner: owner.clone(), expect_version, is_forced: force, reason })
        .await?;
    let after = &caller.handle().catalog().view().directory;
    if let Some(deleted) = after.deleted(&owner) {
        response.contents = Some(contents(after, &deleted.rows, &owner));
        response.kept_until_ms = deleted.deletion.kept_until_ms;
    }
    Ok(response)
}

pub(super) async fn undelete(caller: &Caller, request: UndeleteRequest) -> Result<UndeleteResponse, Status> {
    let change = caller.change(&request.request_id)?;
    let owner = owner(&request.project, &request.environment)?;
    look_for_deleted(caller, change, &owner).await?;
    change.commit(Mutation::Undelete { owner: owner.clone() }).await?;
    let after = &caller.handle().catalog().view().directory;
    let mut response = UndeleteResponse::default();
    response.contents = Some(contents(after, after, &owner));
    Ok(response)
}

pub(super) async fn purge(caller: &Caller, request: PurgeRequest) -> Result<PurgeResponse, Status> {
    let change = caller.change(&request.request_id)?;
    let owner = owner(&request.project, &request.environment)?;
    let mut response = PurgeResponse::default();
    response.contents = look_for_deleted(caller, change, &owner).await?;
    change.commit(Mutation::Purge { owner }).await?;
    Ok(response)
}

/// A node without a leader responds from its own state.
pub(super) async fn list_deleted(
    caller: &Caller,
    request: ListDeletedRequest,
) -> Result<ListDeletedResponse, Status> {
    let ListDeletedRequest { after_project, after_environment, .. } = request;
    let after = (!after_project.is_empty()).then(|| owner(&after_project, &after_environment)).transpose()?;
    let _ = caller.handle().barrier(CATCH_UP_TIMEOUT.min(caller.time_left())).await;
    let directory = &caller.view()?.directory;
    let mut visible = directory
        .all_deleted(after)
        .filter(|(owner, _)| caller.sees_named(&owner.project, owner.environment_name()));
    let mut response = ListDeletedResponse::default();
    let page = visible.by_ref().take(PAGE_SIZE);
    response.deleted = page.map(|(owner, deleted)| entry(directory, owner, deleted)).collect();
    response.has_more = visible.next().is_some();
    Ok(response)
}

/// Refuses before the log, because a refusal is not worth raising the state version. A retry passes.
async fn look_for_deleted(
    caller: &Caller,
    change: Change<'_>,
    owner: &Owner,
) -> Result<Option<Contents>, Status> {
    let (first, _) = caller.outcome(change.id).await?;
    let directory = &caller.view()?.directory;
    match directory.find_deleted(owner) {
        Ok(deleted) => Ok(Some(contents(directory, &deleted.rows, owner))),
        Err(_) if first.is_some() => Ok(None),
        Err(refusal) => Err(status::refusal(&refusal)),
    }
}

fn owner(project: &str, environment: &str) -> Result<Owner, Status> {
    let environment =
        (!environment.is_empty()).then(|| lookup::name("environment", environment)).transpose()?;
    Ok(Owner { project: lookup::name("project", project)?, environment })
}

/// Counts what `rows` has of an owner.
fn contents(directory: &Directory, rows: &Directory, owner: &Owner) -> Contents {
    let mut contents = Contents::default();
    if let Some(at) = owner.at() {
        contents.releases = rows.releases(&at, 0..Version::MAX).count() as u32;
        contents.keys = rows.keys_of(&at).count() as u32;
        contents.lists = rows.id_lists_of(&at).count() as u32;
    } else {
        let tokens = rows.operators().filter(|token| token.projects.contains(&owner.project));
        contents.tokens = tokens.count() as u32;
        contents.deleted_environments = directory.deleted_in(&owner.project).count() as u32;
    }
    contents
}

fn entry(directory: &Directory, owner: &Owner, Deleted { deletion, rows }: &Deleted) -> pb::Deleted {
    let mut entry = pb::Deleted::default();
    entry.project = owner.project.to_string();
    owner.environment_name().clone_into(&mut entry.environment);
    entry.by.clone_from(&deletion.by);
    entry.reason.clone_from(&deletion.reason);
    entry.time_ms = deletion.time_ms;
    entry.kept_until_ms = deletion.kept_until_ms;
    entry.contents = Some(contents(directory, rows, owner));
    entry
}
