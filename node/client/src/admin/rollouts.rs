//! Admin calls for rollouts and their policies.

use meridian_proto::admin::{ListRolloutsRequest, ListRolloutsResponse, SetRolloutPolicyRequest};
use meridian_proto::admin_v2::{
    DescribeRolloutsRequest, DescribeRolloutsResponse, PolicyAdditions, SetPolicyRequest, SetPolicyResponse,
};

use super::send::{NEEDS, request_id, rpc};
use crate::Client;
use crate::change::Effect;
use crate::read::ReadMode;
use crate::response::Answer;

impl Client {
    /// Lists the policies, and the last rollout of the selected environments.
    pub fn rollouts(&self, message: ListRolloutsRequest) -> Answer<'_, ListRolloutsResponse> {
        Box::pin(self.caller.read_current(ReadMode::AfterChange, message, rpc!(admin.list_rollouts)))
    }

    /// Like [`Client::rollouts`], with the bake times of single stages and the required checks.
    pub fn describe_rollouts(&self, base: ListRolloutsRequest) -> Answer<'_, DescribeRolloutsResponse> {
        let mut message = DescribeRolloutsRequest::default();
        message.base = Some(base);
        self.arrival(message)
    }

    /// Like [`Client::describe_rollouts`], with the verdict on the version that the request names.
    pub fn arrival(&self, mut message: DescribeRolloutsRequest) -> Answer<'_, DescribeRolloutsResponse> {
        message.needs = message.needs.max(NEEDS);
        Box::pin(self.caller.read_current(ReadMode::AfterChange, message, rpc!(admin_v2.describe_rollouts)))
    }

    /// Creates or replaces a policy with its additions.
    pub fn set_policy(
        &self,
        mut base: SetRolloutPolicyRequest,
        additions: PolicyAdditions,
    ) -> Answer<'_, SetPolicyResponse> {
        Box::pin(async move {
            let id = request_id(&mut base.request_id);
            let effect = if base.validate_only { Effect::None } else { Effect::Change(&id) };
            let mut message = SetPolicyRequest::default();
            message.needs = NEEDS;
            message.base = Some(base);
            message.additions = Some(additions);
            self.caller.change(effect, message, rpc!(admin_v2.set_policy)).await
        })
    }
}
