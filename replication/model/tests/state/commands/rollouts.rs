//! Proptest strategies for histories in which rollouts get far.

use meridian_model::rollout::{GuardMode, Guards, Limits, Loss, Overrides, Pace, Policy, Signal, Step};
use meridian_model::{Command, EnvironmentRef, Mutation, Name, State};
use proptest::prelude::*;
use proptest::sample::select;

use super::{REGIONS, command_of, document};

pub fn at() -> EnvironmentRef {
    EnvironmentRef::parse("p0", "e0").unwrap()
}

fn name() -> impl Strategy<Value = Name> {
    select(&["default", "default", "quick", "quick", "now"][..]).prop_map(|name| name.parse().unwrap())
}

fn check() -> Name {
    "errors".parse().unwrap()
}

/// Some are invalid.
fn policy() -> impl Strategy<Value = Policy> {
    let stages = select(&["", "0", "0 1", "0 1", "12", "2 0 1", "0 0"][..]).prop_map(|stages| {
        let region = |digit: u8| REGIONS[usize::from(digit - b'0')].parse().unwrap();
        stages.split_whitespace().map(|stage| stage.bytes().map(region).collect()).collect()
    });
    let guard = (select(&Signal::ALL[..]), select(&GuardMode::ALL[..]));
    (stages, 1..3u64, guard, 0..9u64, 0..12u32).prop_map(|(stages, bake_s, (signal, mode), number, added)| {
        let mut guards = Guards::default();
        guards.set(signal, mode);
        let limits = Limits { growth_percent: number, blank_objects: number + 1, ..Limits::default() };
        Policy {
            has_canary_stage: added < 3,
            stages,
            bake_s,
            stage_bakes_s: (added % 4 == 1).then_some((1 + added / 8, 3)).into_iter().collect(),
            required_checks: Vec::from_iter((added % 4 == 2).then(check)),
            guards,
            confirm: number == 0,
            switches_now: number == 1,
            stops_now: number == 2,
            limits,
        }
    })
}

fn overrides() -> impl Strategy<Value = Overrides> {
    (0..8u8).prop_map(|number| Overrides {
        replace: number == 1,
        again: number == 2,
        accepted: Vec::from_iter((number == 3).then(|| "size".to_owned())),
        reason: if number >= 3 { "why" } else { "" }.to_owned(),
    })
}

fn loss() -> impl Strategy<Value = Loss> {
    (select(&REGIONS[..]), 0..3u64, 1..9u32).prop_map(|(region, key, clients)| Loss {
        version: 1,
        region: region.parse().unwrap(),
        key,
        clients,
        is_canary: key == 0,
    })
}

/// A step is about version 0 and stage 0, until [`aim`] changes that.
pub fn mutation() -> impl Strategy<Value = Mutation> {
    let pace = prop_oneof![
        6 => Just(Pace::Policy),
        1 => name().prop_map(Pace::Named),
        1 => Just(Pace::Now),
        2 => document().prop_map(|document| Pace::Switch(document.into())),
    ];
    let step = prop_oneof![
        8 => Just(Step::Baked { stage: 0 }),
        4 => select(vec![Step::Advance { stage: 0 }, Step::Pause { stage: 0 }, Step::Resume { stage: 0 }]),
        3 => Just(Step::Passed { stage: 0, name: check() }),
        1 => Just(Step::Abort),
        1 => select(&Signal::ALL[..]).prop_map(Step::Revert),
        1 => select(&Signal::ALL[..]).prop_map(Step::Verdict),
        2 => loss().prop_map(Step::Lost),
    ];
    prop_oneof![
        9 => Just(Mutation::Tick),
        2 => (name(), prop::option::weighted(0.8, policy())).prop_map(|(name, policy)| Mutation::SetRolloutPolicy { name, policy }),
        1 => prop::option::of(name()).prop_map(|policy| Mutation::UseRolloutPolicy { environment: at(), policy }),
        9 => step.prop_map(|step| Mutation::StepRollout { environment: at(), version: 0, step, reason: "why".into() }),
        7 => (document(), pace, overrides()).prop_map(|(document, pace, overrides)| Mutation::Publish {
            environment: at(), document, expect_version: None, message: "m".into(), keep_format: false, settled: None, pace, overrides,
        }),
        1 => (0..3u64, overrides()).prop_map(|(to_version, overrides)| Mutation::Rollback {
            environment: at(), to_version, expect_version: None, message: "back".into(), overrides, kept: None }),
    ]
}

/// Points a step at the last rollout, because a random version and stage would nearly always be refused.
pub fn aim(command: &mut Command, state: &State) {
    super::facts::aim(command, state);
    if let Mutation::StepRollout { version, step, .. } = &mut command.mutation
        && let Some(last) = state.directory().last_rollout(&at())
    {
        *version = last.version;
        if let Step::Baked { stage }
        | Step::Advance { stage }
        | Step::Passed { stage, .. }
        | Step::Pause { stage }
        | Step::Resume { stage } = step
        {
            *stage = last.stage();
        }
    }
}

pub fn commands() -> impl Strategy<Value = Vec<Command>> {
    let command =
        prop_oneof![3 => command_of(mutation()), 3 => super::facts::command(), 1 => super::command()];
    (policy(), prop::collection::vec(command, 0..120)).prop_map(|(policy, mut commands)| {
        let first = [
            Mutation::CreateProject { project: at().project },
            Mutation::CreateEnvironment { environment: at() },
            Mutation::SetRolloutPolicy { name: "default".parse().unwrap(), policy: Some(policy) },
        ];
        commands.splice(..0, first.map(|mutation| Command::by_cluster("ada", mutation, 0)));
        let mut state = State::default();
        for command in &mut commands {
            aim(command, &state);
            state.apply(command.clone());
        }
        commands
    })
}
