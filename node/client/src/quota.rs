//! Admin calls for the quotas of projects and SDK keys.

use meridian_proto::admin::{Limit, ListLimitsRequest, ListLimitsResponse, SetLimitRequest};

use crate::Client;
use crate::answer::{Answer, required};
use crate::catalog::request_id;
use crate::change::Effect;
use crate::line::Line;
use crate::read::Manner;

impl Client {
    /// Limits of projects and keys of their own, and what counts for everybody else on the node that answers.
    pub fn list_limits(&self) -> Answer<'_, ListLimitsResponse> {
        Box::pin(async move {
            let send = |line: Line, request| async move { line.admin().list_limits(request).await };
            self.caller.read(Manner::Plain, ListLimitsRequest {}, send).await
        })
    }

    /// Gives a project or an SDK key a limit of its own, or takes it away. The answer is what counts from now on.
    pub fn set_limit(&self, mut message: SetLimitRequest) -> Answer<'_, Limit> {
        Box::pin(async move {
            let id = request_id(&mut message.request_id);
            let send = |line: Line, request| async move { line.admin().set_limit(request).await };
            required(self.caller.change(Effect::Change(&id), message, send).await?.limit)
        })
    }
}
