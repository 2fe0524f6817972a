//! What the admin calls share: request ids, dry runs, and the revision of the contract.

use tonic::Request;
use tonic::metadata::MetadataValue;

/// The revision of the contract that every supported node has. A later field raises `needs` only in a request that uses it.
pub(super) const NEEDS: u32 = 5;

/// Metadata that keeps a dry run out of the node's byte budget for publishes.
const DRY_RUN: &str = "meridian-dry-run";

/// Makes the [`Rpc`](crate::call::Rpc) of one method.
macro_rules! rpc {
    ($service:ident.$method:ident) => {
        |stubs: $crate::stubs::Stubs, request| async move { stubs.$service().$method(request).await }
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
