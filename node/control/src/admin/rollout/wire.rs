//! Converts policies and rollouts between the model and the admin API.

use meridian_model::rollout::{CANARY_STAGE, GuardMode, Limits, Policy, Rollout, Signal, Verdict};
use meridian_model::state::Directory;
use meridian_model::{EnvironmentRef, Name, Refusal};
use meridian_proto::admin::rollout::Stage;
use meridian_proto::admin::{self, RolloutPolicy, rollout_policy};
use meridian_proto::admin_v2::{PolicyAdditions, RolloutAdditions};
use meridian_serve::grpc::lookup;
use tonic::Status;

use super::policy::Regions;
use crate::rollout::arrival;
use crate::status;

pub(super) fn policy(name: &Name, policy: &Policy) -> RolloutPolicy {
    let mut limits = policy.limits;
    RolloutPolicy {
        name: name.to_string(),
        stages: (1..policy.stage_count())
            .map(|stage| rollout_policy::Stage { regions: regions(policy, stage) })
            .collect(),
        bake_ms: policy.bake_s * 1_000,
        confirm: policy.confirm,
        guards: Signal::ALL
            .map(|signal| (signal.to_string(), policy.guards.mode(signal).as_str().to_owned()))
            .into(),
        switches_now: policy.switches_now,
        limits: named(&mut limits)
            .map(|(name, limit)| (name.to_owned(), u32::try_from(*limit).unwrap_or(u32::MAX)))
            .into(),
    }
}

pub(super) fn policy_additions(policy: &Policy) -> PolicyAdditions {
    let mut additions = PolicyAdditions::default();
    if !policy.stage_bakes_s.is_empty() {
        let own_ms = |stage| policy.stage_bakes_s.get(&stage).map_or(0, |bake_s| bake_s * 1_000);
        additions.stage_bake_ms = (1..policy.stage_count()).map(own_ms).collect();
    }
    additions.required_checks = texts(&policy.required_checks);
    additions.stops_now = policy.stops_now;
    additions
}

pub(super) fn parse_policy(given: &RolloutPolicy, additions: &PolicyAdditions) -> Result<Policy, Status> {
    let RolloutPolicy { confirm, switches_now, .. } = *given;
    let bake_s = seconds("bake_ms", given.bake_ms)?;
    let mut policy =
        Policy { bake_s, confirm, switches_now, stops_now: additions.stops_now, ..Policy::default() };
    if ![0, given.stages.len()].contains(&additions.stage_bake_ms.len()) {
        return Err(Status::invalid_argument(
            "stage_bake_ms does not match the stages: give one time for each",
        ));
    }
    for (stage, &bake_ms) in (1..).zip(&additions.stage_bake_ms).filter(|(_, bake_ms)| **bake_ms > 0) {
        policy.stage_bakes_s.insert(stage, seconds("stage_bake_ms", bake_ms)?);
    }
    for name in &additions.required_checks {
        policy.required_checks.push(lookup::name("check", name)?);
    }
    for (index, stage) in given.stages.iter().enumerate() {
        if stage.regions.iter().any(|region| region == CANARY_STAGE) {
            if index > 0 || stage.regions.len() > 1 {
                return Err(status::refusal(&Refusal::InvalidPolicy(format!(
                    "{CANARY_STAGE} can only be the whole first stage: write stages such as {CANARY_STAGE},eu-west"
                ))));
            }
            policy.has_canary_stage = true;
            continue;
        }
        policy.stages.push(
            stage.regions.iter().map(|region| lookup::name("region", region)).collect::<Result<_, _>>()?,
        );
    }
    for (signal, mode) in &given.guards {
        let signal = one_of("signal", signal, Signal::ALL.map(|signal| (signal.as_str(), signal)))?;
        policy
            .guards
            .set(signal, one_of("guard mode", mode, GuardMode::ALL.map(|mode| (mode.as_str(), mode)))?);
    }
    for (name, limit) in &given.limits {
        *one_of("limit", name, named(&mut policy.limits))? = u64::from(*limit);
    }
    Ok(policy)
}

fn seconds(field: &str, given_ms: u64) -> Result<u64, Status> {
    if !given_ms.is_multiple_of(1_000) {
        return Err(Status::invalid_argument(format!("{field} is {given_ms}: give whole seconds")));
    }
    Ok(given_ms / 1_000)
}

fn named(limits: &mut Limits) -> [(&'static str, &mut u64); 7] {
    [
        ("growth-percent", &mut limits.growth_percent),
        ("growth-bytes", &mut limits.growth_bytes),
        ("removed-percent", &mut limits.removed_percent),
        ("removed-objects", &mut limits.removed_objects),
        ("changed-percent", &mut limits.changed_percent),
        ("changed-objects", &mut limits.changed_objects),
        ("blank-objects", &mut limits.blank_objects),
    ]
}

fn one_of<T, const N: usize>(what: &str, given: &str, known: [(&'static str, T); N]) -> Result<T, Status> {
    let names = known.each_ref().map(|(name, _)| *name);
    let found = known.into_iter().find_map(|(name, value)| (name == given).then_some(value));
    found.ok_or_else(|| {
        Status::invalid_argument(format!("{what} `{given:.40}` is unknown: use one of {}", names.join(", ")))
    })
}

/// What the log knows of a rollout. That excludes its clients and its hold.
pub(super) fn rollout(directory: &Directory, at: &EnvironmentRef, rollout: &Rollout) -> admin::Rollout {
    let release = directory.release(at, rollout.version);
    let head = directory.head(at);
    let stage = |number: u32| Stage {
        regions: regions(&rollout.policy, number),
        serves: if rollout.is_running() && number > rollout.stage() { rollout.from } else { head },
        result: rollout.stages.get(number as usize - 1).map(|it| it.result.clone()).unwrap_or_default(),
        ..Stage::default()
    };
    admin::Rollout {
        project: at.project.to_string(),
        environment: at.environment.to_string(),
        version: rollout.version,
        newest_version: rollout.newest,
        from_version: rollout.from,
        author: release.map(|release| release.author.clone()).unwrap_or_default(),
        message: release.map(|release| release.message.clone()).unwrap_or_default(),
        policy: rollout.policy_name.to_string(),
        state: arrival::state_to_proto(rollout.state).into(),
        stage: rollout.stage(),
        stages: (1..=rollout.policy.stage_count()).map(stage).collect(),
        bake_ms: rollout.bake_s() * 1_000,
        baked_ms: rollout.baked_s(directory.ticks()) * 1_000,
        confirm: rollout.policy.confirm,
        reason: rollout.reason.clone(),
        operator: rollout.operator.clone(),
        hold: String::new(),
        dry_run: rollout.verdicts.iter().map(verdict).collect::<Vec<_>>().join("; "),
        digests: texts(&rollout.digests),
    }
}

pub(super) fn rollout_additions(
    directory: &Directory,
    rollout: &Rollout,
    known: &Regions,
) -> RolloutAdditions {
    let policy = &rollout.policy;
    let mut additions = RolloutAdditions::default();
    additions.stage_bake_ms =
        (1..=policy.stage_count()).map(|stage| policy.bake_s_of(stage) * 1_000).collect();
    additions.required_checks = texts(&policy.required_checks);
    additions.missing_checks = texts(&rollout.missing_checks());
    additions.has_baked = rollout.has_baked(directory.ticks());
    if rollout.is_running() && !policy.required_checks.is_empty() {
        additions.regions = match other_regions(policy, known) {
            _ if !rollout.is_last_stage() => regions(policy, rollout.stage()),
            others if others.is_empty() => known.keys().cloned().collect(),
            others => others,
        };
    }
    additions
}

/// The canary stage has its name in place of regions, so that older clients show it too.
pub(super) fn regions(policy: &Policy, stage: u32) -> Vec<String> {
    if policy.is_canary_stage(stage) { vec![CANARY_STAGE.to_owned()] } else { texts(policy.regions(stage)) }
}

/// The known regions of the last stage.
pub(super) fn other_regions(policy: &Policy, known: &Regions) -> Vec<String> {
    let is_other =
        |region: &&String| policy.stages.iter().flatten().all(|named| named.as_str() != region.as_str());
    known.keys().filter(is_other).cloned().collect()
}

fn verdict(Verdict { signal, stage, time_ms, reason }: &Verdict) -> String {
    let (verb, minutes) = (if signal.reverts() { "reverted" } else { "held" }, time_ms / 60_000);
    format!(
        "would have been {verb} at {:02}:{:02} UTC in stage {stage}: {reason}",
        minutes / 60 % 24,
        minutes % 60
    )
}

pub(super) fn texts(items: &[impl ToString]) -> Vec<String> {
    items.iter().map(ToString::to_string).collect()
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn policy_round_trips() {
        let name: Name = "a".parse().unwrap();
        let mut stored =
            Policy { stages: vec![vec![name.clone()]], bake_s: 7, confirm: true, ..Policy::default() };
        stored.guards.set(Signal::Rejected, GuardMode::Watch);
        stored.limits.blank_objects = 0;
        stored.has_canary_stage = true;
        stored.stage_bakes_s.insert(2, 30);
        stored.required_checks.push(name.clone());
        assert_eq!(parse_policy(&policy(&name, &stored), &policy_additions(&stored)).unwrap(), stored);
    }
}
