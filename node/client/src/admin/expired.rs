//! Admin calls for expired keys and tokens.

use meridian_proto::admin::{ListExpiredRequest, ListExpiredResponse, ReinstateRequest, ReinstateResponse};

use crate::Client;
use crate::admin::catalog::request_id;
use crate::change::Effect;
use crate::read::ReadMode;
use crate::response::Answer;
use crate::stubs::Stubs;

impl Client {
    /// Returns a page of the expired keys and tokens that can be reinstated.
    pub fn expired(&self, message: ListExpiredRequest) -> Answer<'_, ListExpiredResponse> {
        Box::pin(async move {
            let send = |stubs: Stubs, request| async move { stubs.admin().list_expired(request).await };
            self.caller.read(ReadMode::Plain, message, send).await
        })
    }

    /// Makes an expired key or token valid again.
    pub fn reinstate(&self, mut message: ReinstateRequest) -> Answer<'_, ReinstateResponse> {
        Box::pin(async move {
            let id = request_id(&mut message.request_id);
            let send = |stubs: Stubs, request| async move { stubs.admin().reinstate(request).await };
            self.caller.change(Effect::Change(&id), message, send).await
        })
    }
}
