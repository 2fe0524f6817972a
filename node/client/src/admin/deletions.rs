//! Lists deleted environments and projects, page by page.

use meridian_proto::admin_v2::{Deleted, ListDeletedRequest, ListDeletedResponse};

use super::send::{NEEDS, rpc};
use crate::Client;
use crate::read::ReadMode;
use crate::response::Answer;

impl Client {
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
                let send = rpc!(admin_v2.list_deleted);
                let page: ListDeletedResponse =
                    self.caller.read_current(ReadMode::Plain, message, send).await?;
                all.extend(page.deleted);
                if !page.has_more {
                    return Ok(all);
                }
            }
        })
    }
}
