//! Converts policies and rollouts between the model and the admin API.

use meridian_model::rollout::{GuardMode, Limits, Policy, Rollout, RolloutState, Signal, Verdict};
use meridian_model::state::Directory;
use meridian_model::{EnvironmentRef, Name};
use meridian_proto::admin::rollout::{Stage, State};
use meridian_proto::admin::{self, RolloutPolicy, rollout_policy};
use tonic::Status;

use crate::grpc::lookup;

pub(super) fn policy(name: &Name, policy: &Policy) -> RolloutPolicy {
    let mut limits = policy.limits;
    RolloutPolicy {
        name: name.to_string(),
        stages: policy
            .stages
            .iter()
            .map(|regions| rollout_policy::Stage { regions: texts(regions) })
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

pub(super) fn parse_policy(given: &RolloutPolicy) -> Result<Policy, Status> {
    if !given.bake_ms.is_multiple_of(1_000) {
        return Err(Status::invalid_argument(format!("bake_ms is {}: give whole seconds", given.bake_ms)));
    }
    let RolloutPolicy { confirm, switches_now, .. } = *given;
    let mut policy = Policy { bake_s: given.bake_ms / 1_000, confirm, switches_now, ..Policy::default() };
    for stage in &given.stages {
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
    let head = directory.environment(at).map_or(0, |environment| environment.head);
    let stage = |number: u32| Stage {
        regions: texts(rollout.policy.regions(number)),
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
        state: state(rollout.state).into(),
        stage: rollout.stage(),
        stages: (1..=rollout.policy.stage_count()).map(stage).collect(),
        bake_ms: rollout.bake_s() * 1_000,
        baked_ms: rollout.baked_s(directory.ticks()) * 1_000,
        confirm: rollout.policy.confirm,
        reason: rollout.reason.clone(),
        operator: rollout.operator.clone(),
        hold: String::new(),
        dry_run: Vec::from_iter(rollout.verdicts.iter().map(verdict)).join("; "),
        digests: texts(&rollout.digests),
    }
}

pub(super) fn state(state: RolloutState) -> State {
    match state {
        RolloutState::Baking => State::Baking,
        RolloutState::Paused => State::Paused,
        RolloutState::Done => State::Done,
        RolloutState::Reverted => State::Reverted,
        RolloutState::Aborted => State::Aborted,
        RolloutState::Superseded => State::Superseded,
    }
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
        assert_eq!(parse_policy(&policy(&name, &stored)).unwrap(), stored);
    }
}
