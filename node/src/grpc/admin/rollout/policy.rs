//! Sets, removes and chooses rollout policies.

use std::collections::BTreeMap;

use meridian_model::audit::action;
use meridian_model::rollout::{DEFAULT_POLICY, Policy};
use meridian_model::state::Directory;
use meridian_model::{Mutation, Name, Refusal};
use meridian_proto::admin::{
    RolloutPolicyStatus, SetRolloutPolicyRequest, SetRolloutPolicyResponse, UseRolloutPolicyRequest,
    UseRolloutPolicyResponse,
};
use tonic::{Code, Status};

use super::wire;
use crate::grpc::admin::caller::Caller;
use crate::grpc::admin::change::Change;
use crate::grpc::{lookup, reason, status};
use crate::rollout::Survey;

/// The regions of members and connected edges, with their open streams.
pub(super) type Regions = BTreeMap<String, u64>;

/// A crash loop in Kubernetes can take two minutes to show.
const MIN_ADVISED_BAKE_S: u64 = 180;

impl Caller {
    pub(in crate::grpc::admin) async fn set_rollout_policy(
        &self,
        request: SetRolloutPolicyRequest,
    ) -> Result<SetRolloutPolicyResponse, Status> {
        let SetRolloutPolicyRequest { policy, remove, force, validate_only, request_id } = request;
        let change = self.change(&request_id)?;
        let given = policy.unwrap_or_default();
        let name = lookup::name("policy", &given.name)?;
        match (remove, validate_only) {
            (true, true) => {
                return Err(Status::invalid_argument("a removal has no dry run: leave out validate_only"));
            }
            (true, false) => return self.remove_policy(change, name, force).await,
            (false, _) => {}
        }
        let mut policy = wire::parse_policy(&given)?;
        let is_retry =
            !validate_only && self.was_done(change.id, action::SET_ROLLOUT_POLICY, name.as_str()).await?;
        let regions = Survey::take(self.handle(), Vec::new()).await.regions();
        let old_stages =
            self.view()?.directory.policy(&name).map(|old| old.stages.clone()).unwrap_or_default();
        if policy.stages.is_empty() {
            policy.stages =
                if old_stages.is_empty() { first_stages(&name, &regions)? } else { old_stages.clone() };
        }
        policy.check(&name).map_err(|why| status::refusal(&Refusal::InvalidPolicy(why)))?;
        let mut warnings = Vec::new();
        for region in policy.stages.iter().flatten().filter(|region| !regions.contains_key(region.as_str())) {
            let unknown = format!("no member and no connected edge has the region {region}");
            // A region of the old policy is not misspelt, although its edges may be away.
            if !force && !is_retry && !old_stages.iter().flatten().any(|old| old == region) {
                let known = Vec::from_iter(regions.keys().map(String::as_str)).join(", ");
                let text = format!("{unknown}: name one of {known:.1000}, or add --force");
                return Err(status::because(Code::FailedPrecondition, reason::UNKNOWN_REGION, text));
            }
            warnings.push(unknown);
        }
        if policy.bake_s < MIN_ADVISED_BAKE_S && !policy.confirm {
            warnings.push(
                "a stage bakes for less than 3 min: in Kubernetes a crash loop can take 2 min to show"
                    .to_owned(),
            );
        }
        // The log compares a retry with its first attempt, unless the leader chose the stages.
        if !(validate_only || is_retry && given.stages.is_empty()) {
            change
                .commit(Mutation::SetRolloutPolicy { name: name.clone(), policy: Some(policy.clone()) })
                .await?;
        }
        let users = self.policy_users(&self.handle().catalog().view().directory);
        Ok(SetRolloutPolicyResponse { status: Some(describe(&name, &policy, &regions, &users)), warnings })
    }

    /// The log refuses a policy that an environment has chosen. The default one is also used without a choice.
    async fn remove_policy(
        &self,
        change: Change<'_>,
        name: Name,
        force: bool,
    ) -> Result<SetRolloutPolicyResponse, Status> {
        if name.as_str() == DEFAULT_POLICY && !force && self.outcome(change.id).await?.0.is_none() {
            let users = self.policy_users(&self.handle().catalog().view().directory);
            if let Some(count) = users.get(&name) {
                let text = format!(
                    "rollout policy {name} is in use, and without it environments publish to all regions at once \
                     ({count} in all): choose other policies with `meridian rollout use`, or add --force"
                );
                return Err(status::because(Code::FailedPrecondition, reason::POLICY_IN_USE, text));
            }
        }
        change.commit(Mutation::SetRolloutPolicy { name, policy: None }).await?;
        Ok(SetRolloutPolicyResponse::default())
    }

    pub(in crate::grpc::admin) async fn use_rollout_policy(
        &self,
        request: UseRolloutPolicyRequest,
    ) -> Result<UseRolloutPolicyResponse, Status> {
        let change = self.change(&request.request_id)?;
        let environment = lookup::environment_name(&request.project, &request.environment)?;
        let name = lookup::name("policy", &request.policy)?;
        // `default` forgets the choice. An older state has none to forget, and is not raised for that.
        let forgets =
            name.as_str() == DEFAULT_POLICY && self.handle().catalog().view().directory.state_version() >= 3;
        change
            .commit(Mutation::UseRolloutPolicy { environment, policy: (!forgets).then(|| name.clone()) })
            .await?;
        let policy = self.handle().catalog().view().directory.policy(&name).cloned();
        let status = policy.map(|policy| describe(&name, &policy, &Regions::new(), &BTreeMap::new()));
        Ok(UseRolloutPolicyResponse { status })
    }

    /// Counts the environments that the caller may read, by policy.
    pub(super) fn policy_users(&self, directory: &Directory) -> BTreeMap<Name, u32> {
        let mut users = BTreeMap::new();
        let visible = directory.environments().filter(|(at, _)| self.sees(&at.project));
        for (name, _) in visible.filter_map(|(at, _)| directory.policy_of(at)) {
            *users.entry(name.clone()).or_default() += 1;
        }
        users
    }
}

pub(super) fn describe(
    name: &Name,
    policy: &Policy,
    regions: &Regions,
    users: &BTreeMap<Name, u32>,
) -> RolloutPolicyStatus {
    let is_other =
        |region: &&String| policy.stages.iter().flatten().all(|named| named.as_str() != region.as_str());
    RolloutPolicyStatus {
        policy: Some(wire::policy(name, policy)),
        other_regions: regions.keys().filter(is_other).cloned().collect(),
        environments: users.get(name).copied().unwrap_or_default(),
    }
}

/// The two regions with the fewest streams. Of only two regions, one is left for the last stage.
fn first_stages(name: &Name, regions: &Regions) -> Result<Vec<Vec<Name>>, Status> {
    if name.as_str() != DEFAULT_POLICY {
        let why = format!("policy {name} has no stages: name its first regions with --stages");
        return Err(status::refusal(&Refusal::InvalidPolicy(why)));
    }
    let mut quietest = Vec::from_iter(regions);
    quietest.sort_by_key(|(_, streams)| **streams);
    quietest.truncate(if regions.len() > 2 { 2 } else { 1 });
    quietest.into_iter().map(|(region, _)| Ok(vec![lookup::name("region", region)?])).collect()
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn default_stages_are_the_quietest_regions() {
        for (streams, expected) in
            [(&[9, 5, 0, 7][..], "c,b"), (&[0, 0, 0], "a,b"), (&[2, 1], "b"), (&[3], "a")]
        {
            let regions = ('a'..).map(String::from).zip(streams.iter().copied()).collect();
            let stages = first_stages(&DEFAULT_POLICY.parse().unwrap(), &regions).unwrap();
            assert_eq!(stages.concat().join(","), expected);
        }
    }
}
