//! Proptest strategies for histories in which environments and projects come and go.

use meridian_model::{Command, Mutation, Owner, RequestId, State};
use proptest::prelude::*;
use proptest::sample::select;

use super::{command_of, facts, rollouts};

pub fn command() -> impl Strategy<Value = Command> {
    let owner = || {
        select(vec![("p0", "e0"), ("p0", "e0"), ("p0", "e0"), ("p0", "e1"), ("p0", ""), ("p1", "")])
            .prop_map(|(project, environment)| Owner::parse(project, environment).unwrap())
    };
    command_of(prop_oneof![
        3 => (owner(), prop::option::weighted(0.1, 0..3u64), any::<bool>()).prop_map(|(owner, expect_version, is_forced)| {
            Mutation::Delete { owner, expect_version, is_forced, reason: "why".into() }
        }),
        4 => owner().prop_map(|owner| Mutation::Undelete { owner }),
        2 => owner().prop_map(|owner| Mutation::Purge { owner }),
        3 => Just(Mutation::CreateEnvironment { environment: rollouts::at() }),
        1 => (4..=meridian_proto::formats::STATE).prop_map(|version| Mutation::RaiseStateVersion { version }),
    ])
}

pub fn commands() -> impl Strategy<Value = Vec<Command>> {
    let any = prop_oneof![2 => command(), 2 => facts::command(), 5 => super::command()];
    prop::collection::vec(any, 0..120).prop_map(|mut commands| {
        let first = [
            Mutation::CreateProject { project: rollouts::at().project },
            Mutation::CreateEnvironment { environment: rollouts::at() },
        ];
        commands.splice(..0, first.map(|mutation| Command::by_cluster("ada", mutation, 0)));
        let mut state = State::default();
        for (nth, command) in commands.iter_mut().enumerate() {
            command.request_id = command.request_id.map(|_| RequestId([nth as u8; 16]));
            rollouts::aim(command, &state);
            state.apply(command.clone());
        }
        commands
    })
}
