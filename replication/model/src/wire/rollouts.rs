//! Protobuf conversions of the commands and rows of rollouts.

use std::sync::Arc;

use bytes::Bytes;
use meridian_proto::raft as pb;
use prost::Message as _;

use super::{DecodeError, array, document_from_proto, document_to_proto, names};
use crate::ids::{Digest, Name};
use crate::rollout::{
    GuardMode, Guards, Limits, Loss, Overrides, Pace, Policy, Rollout, RolloutState, Rollouts, Signal, Stage,
    Staged, Step, Verdict,
};

/// The default is absent, so that an ordinary publish has the bytes of state version 1.
pub(super) fn pace_to_proto(pace: &Pace) -> Option<pb::publish::Pace> {
    match pace {
        Pace::Policy => None,
        Pace::Named(name) => Some(pb::publish::Pace::Policy(name.to_string())),
        Pace::Now => Some(pb::publish::Pace::Now(true)),
        Pace::Switch(document) => Some(pb::publish::Pace::Switched(document_to_proto(document))),
    }
}

pub(super) fn pace_from_proto(pace: Option<pb::publish::Pace>) -> Result<Pace, DecodeError> {
    Ok(match pace {
        None => Pace::Policy,
        Some(pb::publish::Pace::Policy(name)) => Pace::Named(name.parse()?),
        Some(pb::publish::Pace::Now(_)) => Pace::Now,
        Some(pb::publish::Pace::Switched(document)) => Pace::Switch(Box::new(document_from_proto(document)?)),
    })
}

pub(super) fn overrides_to_proto(overrides: &Overrides) -> Option<pb::Overrides> {
    let Overrides { replace, again, accepted, reason } =
        (!overrides.is_empty()).then(|| overrides.clone())?;
    Some(pb::Overrides { replace, again, accepted, reason })
}

pub(super) fn overrides_from_proto(overrides: Option<pb::Overrides>) -> Overrides {
    let pb::Overrides { replace, again, accepted, reason } = overrides.unwrap_or_default();
    Overrides { replace, again, accepted, reason }
}

pub(super) fn step_to_proto(step: &Step) -> pb::step_rollout::Step {
    use pb::step_rollout::Step as To;
    match *step {
        Step::Baked { stage } => To::Baked(stage),
        Step::Advance { stage } => To::Advance(stage),
        Step::Pause { stage } => To::Pause(stage),
        Step::Resume { stage } => To::Resume(stage),
        Step::Passed { stage, ref name } => {
            To::Passed(pb::step_rollout::Passed { stage, name: name.to_string() })
        }
        Step::Lost(ref loss) => To::Lost(loss_to_proto(loss)),
        Step::Abort => To::Abort(true),
        Step::Revert(signal) => To::Revert(signal as u32),
        Step::Verdict(signal) => To::Verdict(signal as u32),
    }
}

pub(super) fn step_from_proto(step: Option<pb::step_rollout::Step>) -> Result<Step, DecodeError> {
    use pb::step_rollout::Step as From;
    Ok(match step.ok_or(DecodeError::Field("step"))? {
        From::Baked(stage) => Step::Baked { stage },
        From::Advance(stage) => Step::Advance { stage },
        From::Pause(stage) => Step::Pause { stage },
        From::Resume(stage) => Step::Resume { stage },
        From::Passed(passed) => Step::Passed { stage: passed.stage, name: passed.name.parse()? },
        From::Lost(loss) => Step::Lost(loss_from_proto(&loss)?),
        From::Abort(_) => Step::Abort,
        From::Revert(number) => Step::Revert(signal(number)?),
        From::Verdict(number) => Step::Verdict(signal(number)?),
    })
}

fn loss_to_proto(&Loss { version, ref region, key, clients, is_canary }: &Loss) -> pb::Loss {
    pb::Loss { version, region: region.to_string(), key, clients, is_canary }
}

fn loss_from_proto(
    &pb::Loss { version, ref region, key, clients, is_canary }: &pb::Loss,
) -> Result<Loss, DecodeError> {
    Ok(Loss { version, region: region.parse()?, key, clients, is_canary })
}

pub(super) fn policy_to_proto(policy: &Policy) -> pb::RolloutPolicy {
    let Policy {
        has_canary_stage,
        ref stages,
        bake_s,
        ref stage_bakes_s,
        ref required_checks,
        guards,
        confirm,
        switches_now,
        stops_now,
        limits,
    } = *policy;
    let stage = |regions: &Vec<Name>| pb::rollout_policy::Stage {
        regions: regions.iter().map(Name::to_string).collect(),
    };
    pb::RolloutPolicy {
        stages: stages.iter().map(stage).collect(),
        bake_s,
        has_canary_stage,
        stage_bakes: stage_bakes_s
            .iter()
            .map(|(&stage, &bake_s)| pb::rollout_policy::Bake { stage, bake_s })
            .collect(),
        required_checks: required_checks.iter().map(Name::to_string).collect(),
        // Another `Signal` would change the bytes of every stored policy, and so the digests of released logs.
        guards: Signal::ALL.map(|signal| guards.mode(signal) as u32).into(),
        confirm,
        switches_now,
        stops_now,
        growth_percent: limits.growth_percent,
        growth_bytes: limits.growth_bytes,
        removed_percent: limits.removed_percent,
        removed_objects: limits.removed_objects,
        changed_percent: limits.changed_percent,
        changed_objects: limits.changed_objects,
        blank_objects: limits.blank_objects,
    }
}

pub(super) fn policy_from_proto(policy: pb::RolloutPolicy) -> Result<Policy, DecodeError> {
    let mut guards = Guards::default();
    for (signal, mode) in Signal::ALL.into_iter().zip(policy.guards) {
        guards.set(signal, nth(&GuardMode::ALL, mode, "guards")?);
    }
    Ok(Policy {
        stages: policy.stages.iter().map(|stage| names(&stage.regions)).collect::<Result<_, _>>()?,
        bake_s: policy.bake_s,
        has_canary_stage: policy.has_canary_stage,
        stage_bakes_s: policy.stage_bakes.iter().map(|bake| (bake.stage, bake.bake_s)).collect(),
        required_checks: names(&policy.required_checks)?,
        guards,
        confirm: policy.confirm,
        switches_now: policy.switches_now,
        stops_now: policy.stops_now,
        limits: Limits {
            growth_percent: policy.growth_percent,
            growth_bytes: policy.growth_bytes,
            removed_percent: policy.removed_percent,
            removed_objects: policy.removed_objects,
            changed_percent: policy.changed_percent,
            changed_objects: policy.changed_objects,
            blank_objects: policy.blank_objects,
        },
    })
}

pub(crate) fn policy_row(policy: &Policy) -> Vec<u8> {
    policy_to_proto(policy).encode_to_vec()
}

pub(crate) fn read_policy_row(row: &[u8]) -> Result<Policy, DecodeError> {
    policy_from_proto(pb::RolloutPolicy::decode(row)?)
}

pub(crate) fn rollout_row(row: &Rollouts) -> Vec<u8> {
    let [last, previous, reverted] =
        [&row.last, &row.previous, &row.reverted].map(|rollout| rollout.as_deref().map(rollout_to_proto));
    pb::RolloutRow { policy: row.policy.as_ref().map(Name::to_string), last, previous, reverted }
        .encode_to_vec()
}

pub(crate) fn read_rollout_row(row: &[u8]) -> Result<Rollouts, DecodeError> {
    let pb::RolloutRow { policy, last, previous, reverted } = pb::RolloutRow::decode(row)?;
    let [last, previous, reverted] =
        [last, previous, reverted].map(|rollout| rollout.map(rollout_from_proto).transpose());
    let policy = policy.map(|name| name.parse()).transpose()?;
    Ok(Rollouts { policy, last: last?, previous: previous?, reverted: reverted? })
}

fn rollout_to_proto(rollout: &Rollout) -> pb::Rollout {
    let stage = |Stage { began_at_ms, result }| pb::rollout::Stage { began_at_ms, result };
    let verdict = |Verdict { signal, stage, time_ms, reason }| pb::rollout::Verdict {
        signal: signal as u32,
        stage,
        time_ms,
        reason,
    };
    pb::Rollout {
        version: rollout.version,
        newest: rollout.newest,
        from: rollout.from,
        policy_name: rollout.policy_name.to_string(),
        policy: Some(policy_to_proto(&rollout.policy)),
        stages: rollout.stages.iter().cloned().map(stage).collect(),
        since_tick: rollout.since_tick,
        baked_ticks: rollout.baked_ticks,
        state: rollout.state as u32,
        operator: rollout.operator.clone(),
        reason: rollout.reason.clone(),
        changed_at_ms: rollout.changed_at_ms,
        signal: rollout.signal.map(|signal| signal as u32),
        verdicts: rollout.verdicts.iter().cloned().map(verdict).collect(),
        digests: rollout.digests.iter().map(|digest| Bytes::copy_from_slice(&digest.0)).collect(),
        passed_checks: rollout.passed_checks.iter().map(Name::to_string).collect(),
        losses: rollout.losses.iter().map(loss_to_proto).collect(),
    }
}

fn rollout_from_proto(rollout: pb::Rollout) -> Result<Arc<Rollout>, DecodeError> {
    let stage = |pb::rollout::Stage { began_at_ms, result }| Stage { began_at_ms, result };
    let verdict = |pb::rollout::Verdict { signal: number, stage, time_ms, reason }| {
        signal(number).map(|signal| Verdict { signal, stage, time_ms, reason })
    };
    let digests = rollout.digests.iter().map(|digest| array(digest, "digests").map(Digest));
    Ok(Arc::new(Rollout {
        version: rollout.version,
        newest: rollout.newest,
        from: rollout.from,
        policy_name: rollout.policy_name.parse()?,
        policy: Arc::new(policy_from_proto(rollout.policy.ok_or(DecodeError::Field("policy"))?)?),
        stages: rollout.stages.into_iter().map(stage).collect(),
        since_tick: rollout.since_tick,
        baked_ticks: rollout.baked_ticks,
        state: nth(&RolloutState::ALL, rollout.state, "state")?,
        operator: rollout.operator,
        reason: rollout.reason,
        changed_at_ms: rollout.changed_at_ms,
        signal: rollout.signal.map(signal).transpose()?,
        verdicts: rollout.verdicts.into_iter().map(verdict).collect::<Result<_, _>>()?,
        digests: digests.collect::<Result<_, _>>()?,
        passed_checks: names(&rollout.passed_checks)?,
        losses: rollout.losses.iter().map(loss_from_proto).collect::<Result<_, _>>()?,
    }))
}

pub(super) fn staged_to_proto(Staged { version, from, digest, stage_began_at_ms }: Staged) -> pb::Staged {
    pb::Staged { version, from, digest: Bytes::copy_from_slice(&digest.0), stage_began_at_ms }
}

pub(super) fn staged_from_proto(staged: pb::Staged) -> Result<Staged, DecodeError> {
    let pb::Staged { version, from, digest, stage_began_at_ms } = staged;
    Ok(Staged { version, from, digest: Digest(array(&digest, "digest")?), stage_began_at_ms })
}

fn signal(number: u32) -> Result<Signal, DecodeError> {
    nth(&Signal::ALL, number, "signal")
}

pub(super) fn nth<T: Copy>(all: &[T], number: u32, field: &'static str) -> Result<T, DecodeError> {
    all.get(number as usize).copied().ok_or(DecodeError::Field(field))
}
