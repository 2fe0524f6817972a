//! The last use of keys and tokens, merged over all members.

use std::collections::BTreeSet;

use meridian_model::KeyId;
use meridian_proto::admin::{GetLastUseRequest, GetLastUseResponse};
use meridian_proto::raft::ActivityRequest;
use meridian_serve::grpc::lookup;
use tonic::Status;

use super::caller::Caller;
use super::operators::{configured, sees_token};

pub(super) async fn get_last_use(
    caller: &Caller,
    request: GetLastUseRequest,
) -> Result<GetLastUseResponse, Status> {
    let mut ids: BTreeSet<KeyId> = request.ids.iter().map(|id| lookup::id(id)).collect::<Result<_, _>>()?;
    let directory = &caller.view()?.directory;
    ids.retain(|id| match directory.key_by_id(*id) {
        Some(key) => caller.sees_environment(&key.environment),
        None => {
            let token = directory.operator_by_id(*id).or_else(|| Some(configured(caller, *id)?.token()));
            token.is_some_and(|token| sees_token(caller, token))
        }
    });
    let last_use_of = ids.iter().map(|id| u64::from_be_bytes(id.0)).collect();
    let query = ActivityRequest { last_use_of, ..Default::default() };
    let mut merged = GetLastUseResponse::default();
    for (node, activity) in caller.handle().activity(|_| query.clone()).await {
        let times = activity.unwrap_or_default().last_used_at_ms;
        // A node that has not restored its times responds without them.
        if times.len() != ids.len() {
            merged.missing_nodes.push(node);
        }
        for (id, time_ms) in ids.iter().zip(times).filter(|(_, time_ms)| *time_ms > 0) {
            let newest_ms = merged.last_used_at_ms.entry(id.to_string()).or_default();
            *newest_ms = time_ms.max(*newest_ms);
        }
    }
    Ok(merged)
}
