//! What the admin calls share: request ids, dry runs, and the answers of older nodes.

use meridian_proto::reason;
use tonic::metadata::MetadataValue;
use tonic::{Code, Request, Response, Status};

use crate::retry_policy::refusal;

/// The first revision of the contract. A later field raises `needs` only in a request that uses it.
pub(super) const NEEDS: u32 = 1;

/// Metadata that keeps a dry run out of the node's byte budget for publishes.
const DRY_RUN: &str = "meridian-dry-run";

/// Makes the [`Rpc`](crate::call::Rpc) of one method. The text after `for` names the feature that an older node lacks.
macro_rules! rpc {
    ($service:ident.$method:ident $(for $feature:literal)?) => {
        |stubs: $crate::stubs::Stubs, request| async move {
            stubs.$service().$method(request).await
                $(.map_err(|status| $crate::admin::send::if_old(status, $feature)))?
        }
    };
}
pub(super) use rpc;

/// Returns the request id of a change, after generating one if the field is empty.
pub(super) fn request_id(field: &mut String) -> String {
    if field.is_empty() {
        *field = uuid::Uuid::new_v4().to_string();
    }
    field.clone()
}

pub(super) fn mark_dry_run<M>(request: &mut Request<M>) {
    request.metadata_mut().insert(DRY_RUN, MetadataValue::from_static("true"));
}

/// The response is `None` if the node lacks the call.
pub(super) fn if_implemented<T>(result: Result<Response<T>, Status>) -> Result<Response<Option<T>>, Status> {
    match result {
        Err(status) if status.code() == Code::Unimplemented => Ok(Response::new(None)),
        result => result.map(|response| response.map(Some)),
    }
}

/// A node that lacks the service gives no message. A port for SDKs gives one, which names the right port.
pub(super) fn if_old(status: Status, what: &str) -> Status {
    if status.code() == Code::Unimplemented && status.message().is_empty() {
        upgrade_needed(what)
    } else {
        status
    }
}

/// Asking another node does not help, because one old member keeps the whole cluster at an old state version.
pub(super) fn upgrade_needed(what: &str) -> Status {
    let text =
        format!("the node is too old for {what}: upgrade all nodes, then run `meridian upgrade finish`");
    refusal(Code::FailedPrecondition, reason::UPGRADE_NEEDED, text)
}
