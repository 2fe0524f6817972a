//! What must hold of `State::apply` for any sequence of commands (docs/INVARIANTS.md: I1, I2, I3, I11).
#![allow(clippy::unwrap_used)]

mod commands;

use std::collections::{BTreeMap, BTreeSet, HashMap};

use meridian_model::command::{Command, Mutation};
use meridian_model::row::RowKey;
use meridian_model::state::{Applied, State};
use meridian_model::wire;
use meridian_model::{
    Digest, Document, EnvironmentRef, Format, KeyHash, LimitQuota, LimitTarget, Name, Outcome, RequestId,
    Role, Version, audit,
};
use proptest::prelude::*;

use self::commands::{REGIONS, command, commands};

fn run(commands: &[Command]) -> (State, Vec<Applied>) {
    let mut state = State::default();
    let applied = commands.iter().map(|command| state.apply(command.clone())).collect();
    (state, applied)
}

proptest! {
    #[test]
    fn same_commands_give_the_same_state(commands in commands()) {
        let (one, applied_one) = run(&commands);
        let (two, applied_two) = run(&commands);
        prop_assert_eq!(one.tally(), two.tally());
        prop_assert_eq!(&one, &two);
        prop_assert_eq!(applied_one, applied_two);
    }

    #[test]
    fn commands_survive_the_log(command in command()) {
        prop_assert_eq!(wire::decode_command(wire::encode_command(&command)).unwrap(), command);
    }

    /// So it can have a part neither in a decision nor in a digest, nor tell the repeat of a request from its original.
    #[test]
    fn whether_a_command_is_followed_is_no_part_of_it(command in command()) {
        const TRACEPARENT: &str = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01";
        let followed = wire::encode_traced(&command, TRACEPARENT.to_owned());
        prop_assert_eq!(wire::traceparent(followed.clone()), TRACEPARENT);
        prop_assert_eq!(wire::traceparent(wire::encode_command(&command)), "");
        prop_assert_eq!(wire::decode_command(followed).unwrap(), command);
    }

    #[test]
    fn any_bytes_are_a_command_or_an_error(bytes: Vec<u8>) {
        let _ = wire::decode_command(bytes.into());
    }

    /// I1, and the strictly rising time that Statsig SDKs need.
    #[test]
    fn versions_are_dense_and_times_rise(commands in commands()) {
        let mut newest: HashMap<EnvironmentRef, (Version, u64)> = HashMap::new();
        let mut answered = BTreeSet::new();
        let mut state = State::default();
        for command in commands {
            let first = command.request_id.is_none_or(|id| answered.insert(id));
            let (Mutation::Publish { environment, .. } | Mutation::Rollback { environment, .. }) = &command.mutation
            else {
                state.apply(command);
                continue;
            };
            let environment = environment.clone();
            if let Outcome::Published { version, time_ms } = state.apply(command).outcome && first {
                let (last_version, last_time_ms) = newest.entry(environment).or_default();
                prop_assert_eq!(version, *last_version + 1);
                prop_assert!(time_ms > *last_time_ms);
                (*last_version, *last_time_ms) = (version, time_ms);
            }
        }
    }

    #[test]
    fn a_repeat_gets_the_first_outcome_and_changes_nothing(commands in commands(), again: prop::sample::Index) {
        let (mut state, applied) = run(&commands);
        prop_assume!(!commands.is_empty());
        let nth = again.index(commands.len());
        let command = &commands[nth];
        prop_assume!(command.request_id.is_some());
        let first = commands.iter().position(|c| c.request_id == command.request_id).unwrap();
        prop_assume!(commands[first].mutation == command.mutation);
        let before = state.clone();
        let repeated = state.apply(command.clone());
        prop_assert_eq!(&repeated.outcome, &applied[first].outcome);
        prop_assert_eq!(repeated.changes, Default::default());
        prop_assert_eq!(state, before);
    }

    #[test]
    fn rows_are_the_state(commands in commands()) {
        let (state, _) = run(&commands);
        let rows: Vec<_> = state.rows().collect();
        prop_assert!(rows.is_sorted());
        let restored = State::from_rows(rows).unwrap().expect_tally(state.tally()).unwrap();
        prop_assert_eq!(restored, state);
    }

    /// The rows on disk, kept up to date by the changes alone, are the rows of the state; so are the documents.
    #[test]
    fn changes_keep_the_projection_right(commands in commands()) {
        let mut state = State::default();
        let (mut rows, mut documents) = (BTreeMap::new(), BTreeSet::new());
        for command in commands {
            let changes = state.apply(command).changes;
            for (key, row) in changes.rows {
                match row {
                    Some(row) => drop(rows.insert(key, row)),
                    None => prop_assert!(rows.remove(&key).is_some()),
                }
            }
            for document in changes.new_documents {
                prop_assert!(documents.insert(document.digest));
            }
            for digest in changes.dropped_documents {
                prop_assert!(documents.remove(&digest));
            }
        }
        prop_assert_eq!(rows.into_iter().collect::<Vec<_>>(), state.rows().collect::<Vec<_>>());
        prop_assert_eq!(documents, state.documents().collect::<BTreeSet<Digest>>());
    }

    /// Whatever happened, the chain holds, says as much as was asked, and shows any byte that is changed.
    #[test]
    fn the_audit_chain_holds_and_shows_each_changed_byte(commands in commands(), at: prop::sample::Index, flip in 1..=255u8) {
        let mut state = State::default();
        for command in commands {
            let before = state.directory().audit_head().sequence;
            let (tick, changes) = (matches!(command.mutation, Mutation::Tick), state.apply(command).changes);
            let grown = state.directory().audit_head().sequence - before;
            prop_assert!(tick || grown == u64::from(!changes.rows.is_empty()), "one record for each decision");
        }
        let head = state.directory().audit_head();
        let mut rows: Vec<(u64, Vec<u8>)> = state.directory().audit(0).map(|(n, link)| (n, wire::audit_row(link))).collect();
        prop_assert_eq!(audit::check(&rows, Some(head)), Ok(audit::Span { first: u64::from(head.sequence > 0), head }));
        let bytes: usize = rows.iter().map(|(_, row)| row.len()).sum();
        prop_assume!(bytes > 0);
        let mut at = at.index(bytes);
        let nth = rows.iter().position(|(_, row)| match at.checked_sub(row.len()) {
            Some(beyond) => { at = beyond; false }
            None => true,
        }).unwrap();
        rows[nth].1[at] ^= flip;
        prop_assert_eq!(audit::check(&rows, Some(head)).unwrap_err().sequence, rows[nth].0);
    }

    /// What has an end is gone at the first tick from then on, with its limit, and never before.
    #[test]
    fn what_expires_goes_with_a_tick(commands in commands()) {
        let mut state = State::default();
        for command in commands {
            let now_ms = matches!(command.mutation, Mutation::Tick).then_some(command.time_ms);
            state.apply(command);
            let directory = state.directory();
            let ends = directory.keys().map(|key| key.expires_at_ms).chain(directory.operators().map(|o| o.expires_at_ms));
            if let Some(now_ms) = now_ms {
                prop_assert!(ends.flatten().all(|end_ms| end_ms > now_ms));
            }
            for (target, _) in directory.limits() {
                if let LimitTarget::Key(id) = target {
                    prop_assert!(directory.key_by_id(*id).is_some(), "a limit without its key");
                }
            }
            for (at, environment) in directory.environments() {
                let keys = directory.keys().filter(|key| key.environment == *at).count();
                prop_assert_eq!(environment.key_count as usize, keys);
            }
            for operator in directory.operators() {
                prop_assert!(directory.key_by_id(operator.hash.id()).is_none(), "one secret opens two doors");
            }
        }
    }

    /// I11: what a region serves is what its pointer says, and it is kept.
    #[test]
    fn regions_serve_what_their_pointer_says(commands in commands()) {
        let mut state = State::default();
        for command in commands {
            let moved = match &command.mutation {
                Mutation::MovePointer { environment, version, regions } => {
                    Some((environment.clone(), *version, regions.clone()))
                }
                _ => None,
            };
            let applied = state.apply(command);
            let directory = state.directory();
            for (at, head) in directory.environments() {
                for region in REGIONS {
                    let served = directory.served(at, &region.parse().unwrap());
                    prop_assert_eq!(served.is_some(), head.head > 0);
                }
            }
            if let (Some((at, version, regions)), Outcome::Done, false) =
                (moved, &applied.outcome, applied.changes.rows.is_empty())
            {
                for region in regions {
                    prop_assert_eq!(directory.served(&at, &region).unwrap().version, version);
                }
            }
        }
    }
}

/// Old releases go, with their documents, but never one that a region still serves.
#[test]
fn history_is_bounded_and_served_versions_are_kept() {
    use meridian_model::limits::RELEASES_KEPT;
    let at = EnvironmentRef::parse("p", "e").unwrap();
    let mut state = State::default();
    let mut id = 0u128;
    let mut apply = |mutation| {
        id += 1;
        let request_id = Some(RequestId(id.to_be_bytes()));
        state.apply(Command { request_id, actor: String::new(), origin: String::new(), time_ms: 0, mutation })
    };
    apply(Mutation::CreateProject { project: at.project.clone() });
    apply(Mutation::CreateEnvironment { environment: at.clone() });
    let publish = |n: usize, apply: &mut dyn FnMut(Mutation) -> Applied| {
        apply(Mutation::Publish {
            environment: at.clone(),
            document: Document::seal(Format::Json, n.to_string().into()),
            expect_version: None,
            message: String::new(),
            keep_format: false,
        })
    };
    for n in 1..=RELEASES_KEPT {
        assert!(publish(n, &mut apply).changes.dropped_documents.is_empty());
    }
    let pinned = "eu-west".parse::<Name>().unwrap();
    apply(Mutation::MovePointer { environment: at.clone(), version: 1, regions: vec![pinned.clone()] });
    let dropped = publish(RELEASES_KEPT + 1, &mut apply).changes.dropped_documents;
    assert_eq!(dropped, [Digest::of(b"1")], "a publish moves all regions, so version 1 is free to go");
    apply(Mutation::MovePointer { environment: at.clone(), version: 2, regions: vec![pinned.clone()] });
    let versions: Vec<_> = state.directory().releases(&at, 0..u64::MAX).map(|r| r.version).collect();
    assert_eq!(versions.len(), RELEASES_KEPT);
    assert_eq!(state.directory().served(&at, &pinned).unwrap().version, 2);
}

/// All rows but the memory of requests and the audit chain, which a refusal adds to.
fn decided(state: &State) -> Vec<(Vec<u8>, Vec<u8>)> {
    let remembers = |key: &[u8]| {
        matches!(RowKey::decode(key).unwrap(), RowKey::Request(_) | RowKey::Audit(_) | RowKey::AuditHead)
    };
    state.rows().filter(|(key, _)| !remembers(key)).collect()
}

#[test]
fn refusals_name_the_thing() {
    use meridian_model::limits::OVERLAP_MS;
    let at = EnvironmentRef::parse("web", "prod").unwrap();
    let mut state = State::default();
    let mut id = 0u128;
    let mut check = |mutation, expected: &str| {
        id += 1;
        let request_id = Some(RequestId(id.to_be_bytes()));
        let before = decided(&state);
        let outcome = state
            .apply(Command { request_id, actor: String::new(), origin: String::new(), time_ms: 1, mutation })
            .outcome;
        let said = match &outcome {
            Outcome::Refused(refusal) => {
                assert_eq!(decided(&state), before, "a refusal changes nothing");
                refusal.to_string()
            }
            other => format!("{other:?}"),
        };
        assert!(said.starts_with(expected), "{said:?} should start with {expected:?}");
    };
    let project = || at.project.clone();
    let publish = |expect_version| Mutation::Publish {
        environment: at.clone(),
        document: Document::seal(Format::Json, "{}".into()),
        expect_version,
        message: String::new(),
        keep_format: false,
    };
    let rollback = |to_version| Mutation::Rollback {
        environment: at.clone(),
        to_version,
        expect_version: None,
        message: String::new(),
    };
    let environment = || Mutation::CreateEnvironment { environment: at.clone() };
    let key = || Mutation::CreateKey {
        environment: at.clone(),
        hash: KeyHash([1; 32]),
        prefix: String::new(),
        label: String::new(),
        valid_for_ms: None,
    };
    let operator = |hash: u8, projects: &[&str]| Mutation::CreateOperator {
        hash: KeyHash([hash; 32]),
        prefix: String::new(),
        name: "ada".into(),
        role: Role::Admin,
        projects: projects.iter().map(|name| name.parse().unwrap()).collect(),
        valid_for_ms: None,
    };
    let limit =
        |target| Mutation::SetLimit { target, quota: Some(LimitQuota { requests_per_1000_s: 1, burst: 1 }) };
    let id = KeyHash([1; 32]).id();
    let rotate_key = |overlap_ms| {
        let (hash, prefix) = (KeyHash([1; 32]), String::new());
        Mutation::RotateKey { id, hash, prefix, overlap_ms, valid_for_ms: None }
    };
    let rotate_operator = |id, hash: u8| {
        let (hash, prefix) = (KeyHash([hash; 32]), String::new());
        Mutation::RotateOperator { id, hash, prefix, overlap_ms: 0, valid_for_ms: None }
    };
    check(environment(), "project web does not exist");
    check(Mutation::CreateProject { project: project() }, "Done");
    check(Mutation::CreateProject { project: project() }, "project web exists already");
    check(publish(None), "environment web/prod does not exist");
    check(environment(), "Done");
    check(environment(), "environment web/prod exists already");
    check(publish(Some(1)), "web/prod is at version 0, not 1");
    check(rollback(1), "web/prod has no version 1");
    check(publish(Some(0)), "Published { version: 1");
    check(publish(Some(0)), "web/prod is at version 1, not 0");
    check(rollback(0), "web/prod has no earlier version");
    check(rollback(1), "Published { version: 2");
    check(rollback(0), "Published { version: 3");
    check(limit(LimitTarget::Key(id)), "key 0101010101010101 does not exist");
    check(rotate_key(0), "key 0101010101010101 does not exist");
    check(key(), "Done");
    check(key(), "key 0101010101010101 exists already");
    check(operator(1, &[]), "key 0101010101010101 exists already");
    check(rotate_key(0), "key 0101010101010101 exists already");
    check(rotate_key(OVERLAP_MS + 1), "the limit of 7776000000 milliseconds of overlap is reached");
    check(limit(LimitTarget::Key(id)), "Done");
    check(limit(LimitTarget::Project("shop".parse().unwrap())), "project shop does not exist");
    check(operator(2, &["web", "shop"]), "project shop does not exist");
    check(operator(2, &["web", "web"]), "Done");
    check(operator(2, &[]), "operator 0202020202020202 exists already");
    check(rotate_operator(KeyHash([2; 32]).id(), 1), "key 0101010101010101 exists already");
    check(rotate_operator(KeyHash([3; 32]).id(), 4), "operator 0303030303030303 does not exist");
    check(Mutation::RevokeOperator { id }, "operator 0101010101010101 does not exist");
    check(Mutation::RevokeKey { id: KeyHash([1; 32]).id() }, "Done");
    check(Mutation::RevokeKey { id: KeyHash([1; 32]).id() }, "key 0101010101010101 does not exist");
}

#[test]
fn a_settled_request_is_not_done_later_and_a_done_one_stays_done() {
    let mut state = State::default();
    let mut apply = |id: u8, mutation| {
        let request_id = Some(RequestId([id; 16]));
        state
            .apply(Command { request_id, actor: String::new(), origin: String::new(), time_ms: 1, mutation })
            .outcome
    };
    let create = |name: &str| Mutation::CreateProject { project: name.parse().unwrap() };
    let abandoned = Outcome::Refused(meridian_model::Refusal::Abandoned);
    assert_eq!(apply(1, create("early")), Outcome::Done);
    assert_eq!(apply(1, Mutation::Settle), Outcome::Done, "it was done before");
    assert_eq!(apply(2, Mutation::Settle), abandoned);
    assert_eq!(apply(2, create("late")), abandoned, "an attempt that arrives late is refused");
    assert_eq!(apply(2, Mutation::Settle), abandoned);
    assert!(state.directory().project(&"late".parse().unwrap()).is_none());
}

#[test]
fn the_fleet_remembers_who_is_out_and_who_left() {
    let mut state = State::default();
    let mut id = 0u128;
    let mut apply = |mutation| {
        id += 1;
        let request_id = Some(RequestId(id.to_be_bytes()));
        state.apply(Command {
            request_id,
            actor: "ada".into(),
            origin: String::new(),
            time_ms: id as u64,
            mutation,
        });
        let fleet = state.directory().fleet().clone();
        (
            fleet.drained().collect::<Vec<_>>(),
            fleet.events().map(|(_, e)| e.text.clone()).collect::<Vec<_>>(),
            fleet,
        )
    };
    let (drained, events, _) = apply(Mutation::Drain { nodes: vec![1, 2], undrain: false });
    assert_eq!((drained, events.last().unwrap().as_str()), (vec![1, 2], "nodes 1, 2 taken out of service"));
    let (drained, events, fleet) = apply(Mutation::Drain { nodes: vec![2, 3], undrain: false });
    assert_eq!((drained, events.last().unwrap().as_str()), (vec![1, 2, 3], "node 3 taken out of service"));
    assert_eq!(fleet.drained_since_ms(2), Some(1), "a repeat changes nothing");
    let (drained, events, _) = apply(Mutation::Drain { nodes: vec![1, 9], undrain: true });
    assert_eq!((drained, events.len()), (vec![2, 3], 3));
    let (drained, events, fleet) = apply(Mutation::Retire { nodes: vec![3] });
    assert_eq!((drained, events.last().unwrap().as_str()), (vec![2], "node 3 left the cluster for good"));
    assert_eq!((fleet.retired_at_ms(3), fleet.retired_at_ms(2)), (Some(4), None));
    for _ in 0..meridian_model::limits::EVENTS_KEPT {
        apply(Mutation::Note { text: "more".into() });
    }
    let (_, events, _) = apply(Mutation::Drain { nodes: vec![2], undrain: false });
    assert_eq!((events.len(), events[0].as_str()), (meridian_model::limits::EVENTS_KEPT, "more"));
}
