//! Admin calls for rollouts and their policies.

use meridian_proto::admin::{
    ChangeRolloutRequest, ListRolloutsRequest, ListRolloutsResponse, Rollout, SetRolloutPolicyRequest,
    SetRolloutPolicyResponse, UseRolloutPolicyRequest, UseRolloutPolicyResponse,
};
use meridian_proto::admin_v2::{
    DescribeRolloutsRequest, DescribeRolloutsResponse, PassCheckRequest, PolicyAdditions, SetPolicyRequest,
    SetPolicyResponse,
};
use tonic::{Code, Request, Response, Status};

use super::writes::{NEEDS, if_old};
use crate::Client;
use crate::admin::catalog::request_id;
use crate::change::Effect;
use crate::read::ReadMode;
use crate::response::{Answer, required};
use crate::stubs::Stubs;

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
            self.caller.read(ReadMode::Plain, message, send).await
        })
    }

    /// Like [`Client::rollouts`], with the bake times of single stages and the required checks. An older node has none.
    pub fn describe_rollouts(&self, base: ListRolloutsRequest) -> Answer<'_, DescribeRolloutsResponse> {
        Box::pin(async move {
            let mut message = DescribeRolloutsRequest::default();
            message.needs = NEEDS;
            message.base = Some(base.clone());
            let send = |stubs: Stubs, request| async move {
                match stubs.admin_v2().describe_rollouts(request).await {
                    Err(status) if status.code() == Code::Unimplemented => Ok(Response::new(None)),
                    answer => answer.map(|response| response.map(Some)),
                }
            };
            if let Some(described) = self.caller.read(ReadMode::Plain, message, send).await? {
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
            message.needs = NEEDS;
            message.base = Some(base);
            message.additions = Some(additions);
            self.caller.change(effect, message, send_policy).await
        })
    }

    /// Records that the current stage of a rollout has passed a required check.
    pub fn pass_check(&self, mut message: PassCheckRequest) -> Answer<'_, ()> {
        Box::pin(async move {
            message.needs = message.needs.max(NEEDS);
            let id = request_id(&mut message.request_id);
            let send = |stubs: Stubs, request| async move {
                stubs.admin_v2().pass_check(request).await.map_err(|status| if_old(status, "required checks"))
            };
            self.caller.change(Effect::Change(&id), message, send).await.map(drop)
        })
    }

    /// Creates, replaces or removes a policy. It keeps the additions that [`Client::set_policy`] has set.
    pub fn set_rollout_policy(
        &self,
        mut message: SetRolloutPolicyRequest,
    ) -> Answer<'_, SetRolloutPolicyResponse> {
        Box::pin(async move {
            let id = request_id(&mut message.request_id);
            let effect = if message.validate_only { Effect::None } else { Effect::Change(&id) };
            let send = |stubs: Stubs, request| async move { stubs.admin().set_rollout_policy(request).await };
            self.caller.change(effect, message, send).await
        })
    }

    /// Chooses the policy of an environment.
    pub fn use_rollout_policy(
        &self,
        mut message: UseRolloutPolicyRequest,
    ) -> Answer<'_, UseRolloutPolicyResponse> {
        Box::pin(async move {
            let id = request_id(&mut message.request_id);
            let send = |stubs: Stubs, request| async move { stubs.admin().use_rollout_policy(request).await };
            self.caller.change(Effect::Change(&id), message, send).await
        })
    }

    /// Advances, pauses, resumes or aborts a rollout, and returns it.
    pub fn change_rollout(&self, mut message: ChangeRolloutRequest) -> Answer<'_, Rollout> {
        Box::pin(async move {
            let id = request_id(&mut message.request_id);
            let send = |stubs: Stubs, request| async move { stubs.admin().change_rollout(request).await };
            required(self.caller.change(Effect::Change(&id), message, send).await?.rollout)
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
