//! Deleting environments and projects. An older node refuses each call as `upgrade-needed`.

use meridian_proto::admin_v2::{
    DeleteRequest, DeleteResponse, Deleted, ListDeletedRequest, ListDeletedResponse, PurgeRequest,
    PurgeResponse, UndeleteRequest, UndeleteResponse,
};
use tonic::Status;

use super::catalog::request_id;
use super::writes::{NEEDS, if_old};
use crate::Client;
use crate::change::Effect;
use crate::read::ReadMode;
use crate::response::Answer;
use crate::stubs::Stubs;

impl Client {
    /// Deletes an environment or an empty project. [`Client::undelete`] brings it back for seven days.
    pub fn delete(&self, mut message: DeleteRequest) -> Answer<'_, DeleteResponse> {
        Box::pin(async move {
            message.needs = message.needs.max(NEEDS);
            let id = request_id(&mut message.request_id);
            let effect = if message.dry_run { Effect::None } else { Effect::Change(&id) };
            let send = |stubs: Stubs, request| async move {
                stubs.admin_v2().delete(request).await.map_err(explain)
            };
            self.caller.change(effect, message, send).await
        })
    }

    /// Brings back a deleted environment or project.
    pub fn undelete(&self, mut message: UndeleteRequest) -> Answer<'_, UndeleteResponse> {
        Box::pin(async move {
            message.needs = message.needs.max(NEEDS);
            let id = request_id(&mut message.request_id);
            let send = |stubs: Stubs, request| async move {
                stubs.admin_v2().undelete(request).await.map_err(explain)
            };
            self.caller.change(Effect::Change(&id), message, send).await
        })
    }

    /// Drops a deleted environment or project for good, and frees its name.
    pub fn purge(&self, mut message: PurgeRequest) -> Answer<'_, PurgeResponse> {
        Box::pin(async move {
            message.needs = message.needs.max(NEEDS);
            let id = request_id(&mut message.request_id);
            let send =
                |stubs: Stubs, request| async move { stubs.admin_v2().purge(request).await.map_err(explain) };
            self.caller.change(Effect::Change(&id), message, send).await
        })
    }

    /// All deleted projects and environments that the token may read, by name.
    pub fn deleted(&self) -> Answer<'_, Vec<Deleted>> {
        Box::pin(async move {
            let mut all = Vec::<Deleted>::new();
            loop {
                let mut message = ListDeletedRequest::default();
                message.needs = NEEDS;
                if let Some(last) = all.last() {
                    message.after_project.clone_from(&last.project);
                    message.after_environment.clone_from(&last.environment);
                }
                let send = |stubs: Stubs, request| async move {
                    stubs.admin_v2().list_deleted(request).await.map_err(explain)
                };
                let page: ListDeletedResponse = self.caller.read(ReadMode::Plain, message, send).await?;
                all.extend(page.deleted);
                if !page.has_more {
                    return Ok(all);
                }
            }
        })
    }
}

fn explain(status: Status) -> Status {
    if_old(status, "deleting")
}
