//! Sets, removes and chooses rollout policies.

use std::collections::{BTreeMap, BTreeSet};

use meridian_model::audit::action;
use meridian_model::rollout::{CANARY_STAGE, DEFAULT_POLICY, Policy, duration_text};
use meridian_model::state::Directory;
use meridian_model::{KeyKind, Mutation, Name, Refusal};
use meridian_proto::admin::{
    RolloutPolicyStatus, SetRolloutPolicyRequest, SetRolloutPolicyResponse, UseRolloutPolicyRequest,
    UseRolloutPolicyResponse,
};
use meridian_proto::admin_v2::{PolicyAdditions, SetPolicyRequest, SetPolicyResponse};
use meridian_proto::reason;
use meridian_serve::grpc::lookup;
use tonic::{Code, Status};

use super::{was_done, wire};
use crate::admin::caller::Caller;
use crate::admin::change::Change;
use crate::rollout::Survey;
use crate::status;

/// The regions of members and connected edges, with their open streams.
pub(super) type Regions = BTreeMap<String, u64>;

/// A crash loop in Kubernetes can take two minutes to show.
const MIN_ADVISED_BAKE_S: u64 = 180;

pub(in crate::admin) async fn set_rollout_policy(
    caller: &Caller,
    request: SetRolloutPolicyRequest,
) -> Result<SetRolloutPolicyResponse, Status> {
    Ok(store_policy(caller, request, None).await?.base.unwrap_or_default())
}

pub(in crate::admin) async fn set_policy(
    caller: &Caller,
    request: SetPolicyRequest,
) -> Result<SetPolicyResponse, Status> {
    store_policy(caller, request.base.unwrap_or_default(), Some(&request.additions.unwrap_or_default())).await
}

/// `additions` is `None` for a client that does not know them.
async fn store_policy(
    caller: &Caller,
    request: SetRolloutPolicyRequest,
    additions: Option<&PolicyAdditions>,
) -> Result<SetPolicyResponse, Status> {
    let SetRolloutPolicyRequest { policy, remove, force, validate_only, request_id } = request;
    let change = caller.change(&request_id)?;
    let given = policy.unwrap_or_default();
    let name = lookup::name("policy", &given.name)?;
    match (remove, validate_only) {
        (true, true) => {
            return Err(Status::invalid_argument("a removal has no dry run: leave out validate_only"));
        }
        (true, false) => return remove_policy(caller, change, name, force).await,
        (false, _) => {}
    }
    let mut policy = wire::parse_policy(&given, additions.unwrap_or(&PolicyAdditions::default()))?;
    let is_retry =
        !validate_only && was_done(caller, change.id, action::SET_ROLLOUT_POLICY, name.as_str()).await?;
    let regions = Survey::take(caller.handle(), Vec::new()).await.regions();
    let old = caller.view()?.directory.policy(&name).cloned().unwrap_or_default();
    if !policy.has_stages() && old.has_stages() {
        policy.has_canary_stage = old.has_canary_stage;
        policy.stages.clone_from(&old.stages);
        policy.stage_bakes_s.clone_from(&old.stage_bakes_s);
    } else if !policy.has_stages() {
        policy.stages = first_stages(&name, &regions)?;
    }
    let mut warnings = Vec::new();
    if additions.is_none() {
        warnings.extend(keep_additions(&mut policy, &old));
    }
    policy.check(&name).map_err(|why| status::refusal(&Refusal::InvalidPolicy(why)))?;
    for region in policy.stages.iter().flatten().filter(|region| !regions.contains_key(region.as_str())) {
        let unknown = format!("no member and no connected edge has the region {region}");
        // A region of the old policy is not misspelt, although its edges may be away.
        if !force && !is_retry && !old.stages.iter().flatten().any(|old| old == region) {
            let known = regions.keys().map(String::as_str).collect::<Vec<_>>().join(", ");
            let text = format!("{unknown}: name one of {known:.1000}, or add --force");
            return Err(status::because(Code::FailedPrecondition, reason::UNKNOWN_REGION, text));
        }
        warnings.push(unknown);
    }
    if policy.has_canary_stage {
        warnings.extend(lack_of_canary_keys(caller, &caller.view()?.directory, &name));
    } else if !regions.is_empty()
        && regions.keys().all(|it| policy.regions(1).iter().any(|first| first.as_str() == it))
    {
        warnings.push(format!(
            "nothing is staged, because the first stage has every region: make a key with `meridian key create \
             PROJECT/ENV --canary`, and begin the stages with {CANARY_STAGE}"
        ));
    }
    let is_short = |stage| policy.bake_s_of(stage) < MIN_ADVISED_BAKE_S;
    if (1..=policy.stage_count()).any(is_short) && !policy.confirm {
        warnings.push(
            "a stage bakes for less than 3 min: in Kubernetes a crash loop can take 2 min to show".to_owned(),
        );
    }
    // The log compares a retry with its first attempt, unless the leader chose the stages.
    if !(validate_only || is_retry && given.stages.is_empty()) {
        change
            .commit(Mutation::SetRolloutPolicy { name: name.clone(), policy: Some(policy.clone()) })
            .await?;
    }
    let users = policy_users(caller, &caller.handle().catalog().view().directory);
    let status = Some(describe(&name, &policy, &regions, &users));
    let mut response = SetPolicyResponse::default();
    response.base = Some(SetRolloutPolicyResponse { status, warnings });
    response.additions = Some(wire::policy_additions(&policy));
    Ok(response)
}

/// The log refuses a policy that an environment has chosen. The default one is also used without a choice.
async fn remove_policy(
    caller: &Caller,
    change: Change<'_>,
    name: Name,
    force: bool,
) -> Result<SetPolicyResponse, Status> {
    if name.as_str() == DEFAULT_POLICY && !force && caller.outcome(change.id).await?.0.is_none() {
        let users = policy_users(caller, &caller.handle().catalog().view().directory);
        if let Some(count) = users.get(&name) {
            let text = format!(
                "rollout policy {name} is in use, and without it environments publish to all regions immediately \
                 ({count} in all): choose other policies with `meridian rollout use PROJECT/ENV POLICY`, or add \
                 --force"
            );
            return Err(status::because(Code::FailedPrecondition, reason::POLICY_IN_USE, text));
        }
    }
    change.commit(Mutation::SetRolloutPolicy { name, policy: None }).await?;
    Ok(SetPolicyResponse::default())
}

pub(in crate::admin) async fn use_rollout_policy(
    caller: &Caller,
    request: UseRolloutPolicyRequest,
) -> Result<UseRolloutPolicyResponse, Status> {
    let change = caller.change(&request.request_id)?;
    let environment = lookup::environment_name(&request.project, &request.environment)?;
    let name = lookup::name("policy", &request.policy)?;
    let forgets = name.as_str() == DEFAULT_POLICY;
    change
        .commit(Mutation::UseRolloutPolicy { environment, policy: (!forgets).then(|| name.clone()) })
        .await?;
    let policy = caller.handle().catalog().view().directory.policy(&name).cloned();
    let status = policy.map(|policy| describe(&name, &policy, &Regions::new(), &BTreeMap::new()));
    Ok(UseRolloutPolicyResponse { status })
}

/// Names the policy's environments whose canary stage has no key, as far as the caller may read them.
fn lack_of_canary_keys(caller: &Caller, directory: &Directory, name: &Name) -> Option<String> {
    let canaries = directory
        .keys()
        .filter(|key| key.kind == KeyKind::Canary && caller.sees_environment(&key.environment));
    let covered: BTreeSet<_> = canaries.map(|key| &key.environment).collect();
    let uses = |at| directory.chosen_policy(at).map_or(DEFAULT_POLICY, Name::as_str) == name.as_str();
    let environments = directory.environments().map(|(at, _)| at);
    let mut lacking =
        environments.filter(|at| caller.sees_environment(at) && uses(*at) && !covered.contains(at));
    let (subject, example) = match (lacking.next(), lacking.count()) {
        (None, _) if covered.is_empty() => ("no environment has a".to_owned(), "PROJECT/ENV".to_owned()),
        (None, _) => return None,
        (Some(at), 0) => (format!("{at} has no"), at.to_string()),
        (Some(at), more) => (format!("{at} and {more} more have no"), at.to_string()),
    };
    Some(format!(
        "{subject} canary key, and without one the stage {CANARY_STAGE} holds: make one with `meridian key create \
         {example} --canary`"
    ))
}

/// Counts the environments that the caller may read, by policy.
pub(super) fn policy_users(caller: &Caller, directory: &Directory) -> BTreeMap<Name, u32> {
    let mut users = BTreeMap::new();
    let visible = directory.environments().filter(|(at, _)| caller.sees_environment(at));
    for (name, _) in visible.filter_map(|(at, _)| directory.policy_of(at)) {
        *users.entry(name.clone()).or_default() += 1;
    }
    users
}

pub(super) fn describe(
    name: &Name,
    policy: &Policy,
    regions: &Regions,
    users: &BTreeMap<Name, u32>,
) -> RolloutPolicyStatus {
    RolloutPolicyStatus {
        policy: Some(wire::policy(name, policy)),
        other_regions: wire::other_regions(policy, regions),
        environments: users.get(name).copied().unwrap_or_default(),
    }
}

/// Keeps what an older client cannot see, because it would otherwise remove safeguards unawares. Returns a warning.
fn keep_additions(policy: &mut Policy, old: &Policy) -> Option<String> {
    let mut kept = Vec::new();
    if old.has_canary_stage && !policy.has_canary_stage {
        policy.has_canary_stage = true;
        kept.push(format!("the stage {CANARY_STAGE}"));
    }
    for (&old_stage, &bake_s) in &old.stage_bakes_s {
        let name = old.stage_name(old_stage);
        if let Some(stage) = (1..policy.stage_count()).find(|stage| policy.stage_name(*stage) == name) {
            policy.stage_bakes_s.insert(stage, bake_s);
            kept.push(format!("the bake time of {name} ({})", duration_text(bake_s)));
        } else {
            kept.push(format!("no bake time for {name}, which is no longer a stage"));
        }
    }
    policy.stops_now = old.stops_now && !policy.switches_now;
    policy.required_checks.clone_from(&old.required_checks);
    kept.extend(old.required_checks.iter().map(|name| format!("the required check {name}")));
    let advice = "admin v1 cannot change that, so use `meridian rollout policy set`";
    (!kept.is_empty()).then(|| format!("the policy keeps {}: {advice}", kept.join("; ")))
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
