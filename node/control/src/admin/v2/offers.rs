//! Hands `meridian reconcile` the document that an edge or an agent has kept through a restore or a recovery.

use meridian_model::wire;
use meridian_proto::admin_v2::{GetOfferRequest, GetOfferResponse};
use meridian_proto::relay::Offer;
use meridian_serve::adoption::Offers;
use meridian_serve::grpc::lookup;
use meridian_serve::render::cache;
use tonic::Status;

use crate::admin::caller::Caller;

pub(super) async fn get_offer(caller: &Caller, request: GetOfferRequest) -> Result<GetOfferResponse, Status> {
    let at = lookup::environment_name(&request.project, &request.environment)?;
    let mut response = GetOfferResponse::default();
    let Some(Offer { version, document, is_partial, holder, .. }) =
        Offers::gather(caller.handle(), &at).await
    else {
        return Ok(response);
    };
    let damaged =
        || Status::failed_precondition(format!("the document that {holder} has offered is damaged"));
    let document = wire::decode_document(document).map_err(|_| damaged())?;
    let source = response.document.get_or_insert_default();
    source.format = document.format.to_string();
    source.content = cache::open(document).await.map_err(|_| damaged())?;
    (response.version, response.holder, response.is_partial) = (version, holder, is_partial);
    Ok(response)
}
