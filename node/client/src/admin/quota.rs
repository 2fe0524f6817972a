//! Admin calls for the quotas of projects and SDK keys.

use meridian_proto::admin::{Limit, ListLimitsRequest, ListLimitsResponse, SetLimitRequest};

use crate::Client;
use crate::admin::catalog::request_id;
use crate::change::Effect;
use crate::read::ReadMode;
use crate::response::{Answer, required};
use crate::stubs::Stubs;

impl Client {
    /// Lists the quotas of projects and keys, and the defaults of the responding node.
    pub fn list_limits(&self) -> Answer<'_, ListLimitsResponse> {
        Box::pin(async move {
            let send = |stubs: Stubs, request| async move { stubs.admin().list_limits(request).await };
            self.caller.read(ReadMode::Plain, ListLimitsRequest {}, send).await
        })
    }

    /// Sets or clears the quota of a project or an SDK key, and returns the quota in force.
    pub fn set_limit(&self, mut message: SetLimitRequest) -> Answer<'_, Limit> {
        Box::pin(async move {
            let id = request_id(&mut message.request_id);
            let send = |stubs: Stubs, request| async move { stubs.admin().set_limit(request).await };
            required(self.caller.change(Effect::Change(&id), message, send).await?.limit)
        })
    }
}
