//! Admin calls for rollouts and their policies.

use meridian_proto::admin::{ListRolloutsRequest, ListRolloutsResponse, SetRolloutPolicyRequest};
use meridian_proto::admin_v2::{
    DescribeRolloutsRequest, DescribeRolloutsResponse, PolicyAdditions, SetPolicyRequest, SetPolicyResponse,
};
use tonic::{Code, Request, Response, Status};

use super::send::{NEEDS, if_implemented, if_old, request_id};
use crate::Client;
use crate::change::Effect;
use crate::read::ReadMode;
use crate::response::Answer;
use crate::stubs::Stubs;

/// An older node would store the policy without that choice.
const STOPS_NOW_NEEDS: u32 = 4;

impl Client {
    /// Lists the policies, and the last rollout of the selected environments.
    pub fn rollouts(&self, message: ListRolloutsRequest) -> Answer<'_, ListRolloutsResponse> {
        Box::pin(async move {
            let send = |stubs: Stubs, request: Request<ListRolloutsRequest>| async move {
                let asks_for_progress = request.get_ref().version > 0;
                match stubs.admin().list_rollouts(request).await {
                    // A cluster has no policy as long as one of its members lacks this call.
                    Err(status) if status.code() == Code::Unimplemented && !asks_for_progress => {
                        Ok(Response::new(ListRolloutsResponse::default()))
                    }
                    answer => answer,
                }
            };
            self.caller.read_current(ReadMode::AfterChange, message, send).await
        })
    }

    /// Like [`Client::rollouts`], with the bake times of single stages and the required checks. An older node has none.
    pub fn describe_rollouts(&self, base: ListRolloutsRequest) -> Answer<'_, DescribeRolloutsResponse> {
        Box::pin(async move {
            let mut message = DescribeRolloutsRequest::default();
            message.needs = NEEDS;
            message.base = Some(base.clone());
            let send = |stubs: Stubs, request| async move {
                if_implemented(stubs.admin_v2().describe_rollouts(request).await)
            };
            if let Some(described) = self.caller.read_current(ReadMode::AfterChange, message, send).await? {
                return Ok(described);
            }
            let mut described = DescribeRolloutsResponse::default();
            described.base = Some(self.rollouts(base).await?);
            Ok(described)
        })
    }

    /// Creates or replaces a policy with its additions. An older node refuses additions as `upgrade-needed`.
    pub fn set_policy(
        &self,
        mut base: SetRolloutPolicyRequest,
        additions: PolicyAdditions,
    ) -> Answer<'_, SetPolicyResponse> {
        Box::pin(async move {
            let id = request_id(&mut base.request_id);
            let effect = if base.validate_only { Effect::None } else { Effect::Change(&id) };
            let mut message = SetPolicyRequest::default();
            message.needs = if additions.stops_now { STOPS_NOW_NEEDS } else { NEEDS };
            message.base = Some(base);
            message.additions = Some(additions);
            self.caller.change(effect, message, send_policy).await
        })
    }
}

async fn send_policy(
    stubs: Stubs,
    request: Request<SetPolicyRequest>,
) -> Result<Response<SetPolicyResponse>, Status> {
    let SetPolicyRequest { base, additions, .. } = request.get_ref().clone();
    let old = Request::from_parts(request.metadata().clone(), Default::default(), base.unwrap_or_default());
    let mut regions = old.get_ref().policy.iter().flat_map(|it| &it.stages).flat_map(|stage| &stage.regions);
    let has_additions = regions.any(|region| region == "@canary")
        || additions.is_some_and(|additions| additions != PolicyAdditions::default());
    match stubs.clone().admin_v2().set_policy(request).await {
        Err(status) if status.code() == Code::Unimplemented && !has_additions => {
            Ok(stubs.admin().set_rollout_policy(old).await?.map(|base| {
                let mut response = SetPolicyResponse::default();
                response.base = Some(base);
                response
            }))
        }
        answer => answer.map_err(|status| {
            if_old(status, "a canary stage, bake times of single stages and required checks")
        }),
    }
}
