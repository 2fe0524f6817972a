//! Admin calls for rollouts and their policies.

use meridian_proto::admin::{
    ChangeRolloutRequest, ListRolloutsRequest, ListRolloutsResponse, Rollout, SetRolloutPolicyRequest,
    SetRolloutPolicyResponse, UseRolloutPolicyRequest, UseRolloutPolicyResponse,
};
use tonic::{Code, Request, Response};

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

    /// Creates, replaces or removes a policy.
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
