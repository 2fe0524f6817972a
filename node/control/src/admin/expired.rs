//! Lists and reinstates expired keys and tokens.

use meridian_model::Mutation;
use meridian_model::credential::ExpiredCredential;
use meridian_proto::admin::{ListExpiredRequest, ListExpiredResponse, ReinstateRequest, ReinstateResponse};
use meridian_serve::grpc::lookup;
use tonic::Status;

use super::caller::Caller;
use super::change::validity;
use super::operators::{must_be_renewable, sees_token};
use crate::wire;

/// A token with 64 projects takes up to 5 KB, and a response at most 4 MiB.
const PAGE_SIZE: usize = 500;

pub(super) fn list_expired(
    caller: &Caller,
    request: &ListExpiredRequest,
) -> Result<ListExpiredResponse, Status> {
    let after = (!request.after_id.is_empty()).then(|| lookup::id(&request.after_id)).transpose()?;
    let (view, mut page) = (caller.view()?, ListExpiredResponse::default());
    for expired in view.directory.expired(after) {
        match expired {
            ExpiredCredential::Key(key, _) => {
                page.keys.extend(caller.sees_environment(&key.environment).then(|| wire::sdk_key(key)));
            }
            ExpiredCredential::Operator(token) => {
                page.operators.extend(sees_token(caller, token).then(|| wire::operator(token, false)));
            }
        }
        if page.keys.len() + page.operators.len() == PAGE_SIZE {
            page.next_after_id = expired.hash().id().to_string();
            break;
        }
    }
    Ok(page)
}

pub(super) async fn reinstate(
    caller: &Caller,
    request: ReinstateRequest,
) -> Result<ReinstateResponse, Status> {
    let change = caller.change(&request.request_id)?;
    let (id, valid_for_ms) = (lookup::id(&request.id)?, validity(request.valid_for_ms)?);
    caller.check_leader()?;
    let before = &caller.view()?.directory;
    if before.known_key(id).is_none() {
        caller.within_own_validity(valid_for_ms)?;
        must_be_renewable(caller, "reinstate a token")?;
    }
    change.commit(Mutation::Reinstate { id, valid_for_ms }).await?;
    let after = &caller.handle().catalog().view().directory;
    let of_key = after.key_by_id(id).and_then(|key| key.expires_at_ms);
    Ok(ReinstateResponse { expires_at_ms: of_key.or_else(|| after.operator_by_id(id)?.expires_at_ms) })
}
