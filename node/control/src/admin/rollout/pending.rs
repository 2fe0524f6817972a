//! Describes the changes that have not passed their stages: those of a running rollout, and those in its queue.

use std::sync::Arc;

use meridian_model::facts::ChangedIds;
use meridian_model::queue::QueuedChange;
use meridian_model::{EnvironmentRef, Version};
use tonic::Status;

use crate::admin::caller::Caller;
use crate::admin::objects::index;
use crate::admin::releases::find_release;
use crate::writes::Receipt;

/// The objects that differ between the two versions of a rollout.
pub(crate) async fn carried(
    caller: &Caller,
    at: &EnvironmentRef,
    from: Version,
    newest: Version,
) -> Result<Arc<ChangedIds>, Status> {
    let objects = &caller.access().objects;
    let old = find_release(caller, at, from)?;
    let new = find_release(caller, at, newest)?;
    if let Some(changed) = objects.cached_changes(Some(&*old), &new) {
        return Ok(changed);
    }
    let indexes = [index(caller, &old).await?, index(caller, &new).await?];
    Ok(objects.changes(Some(&*old), &new, indexes).await?)
}

/// What a queued change would do to the newest document.
pub(crate) async fn preview_queued(
    caller: &Caller,
    at: &EnvironmentRef,
    entry: &(u64, Arc<QueuedChange>),
) -> Result<Receipt, Status> {
    Ok(caller.shared.writes.preview_queued(&*caller.view()?, &caller.sender(), at, entry).await?)
}
