//! Properties of `State::apply` for any sequence of commands (invariants I1, I2, I3 and I11).

use std::collections::{BTreeMap, BTreeSet, HashMap};

use meridian_model::command::{Amendment, Command, Mutation, PendingChange};
use meridian_model::mirror::MirrorChange;
use meridian_model::row::RowKey;
use meridian_model::state::{Applied, State};
use meridian_model::wire;
use meridian_model::{Digest, EnvironmentRef, Outcome, QuotaOverride, QuotaTarget, Version, audit};
use proptest::prelude::*;

use crate::commands::{self, REGIONS, command, commands};
use crate::fixture::*;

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
    fn commands_survive_the_log(command in prop_oneof![command(), commands::facts::command(), commands::deletions::command()]) {
        prop_assert_eq!(wire::decode_command(wire::encode_command(&command)).unwrap(), command);
    }

    #[test]
    fn traceparent_is_not_part_of_command(command in command()) {
        const TRACEPARENT: &str = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01";
        let traced = wire::encode_traced(&command, TRACEPARENT.to_owned());
        prop_assert_eq!(wire::traceparent(traced.clone()), TRACEPARENT);
        prop_assert_eq!(wire::traceparent(wire::encode_command(&command)), "");
        prop_assert_eq!(wire::decode_command(traced).unwrap(), command);
    }

    #[test]
    fn decode_command_survives_any_bytes(bytes: Vec<u8>) {
        let _ = wire::decode_command(bytes.into());
    }

    /// I1, and the strictly rising time that Statsig SDKs need.
    #[test]
    fn versions_are_dense_and_times_rise(commands in commands()) {
        let mut newest: HashMap<EnvironmentRef, (Version, u64)> = HashMap::new();
        let mut state = State::default();
        for command in commands {
            let Applied { outcome, changes } = state.apply(command);
            let mut made = None;
            for (key, _) in changes.rows.into_iter().filter(|(_, body)| body.is_some()) {
                let Ok(RowKey::Release(at, version)) = RowKey::decode(&key) else { continue };
                let time_ms = state.directory().release(&at, version).unwrap().time_ms;
                let (last_version, last_time_ms) = newest.insert(at, (version, time_ms)).unwrap_or_default();
                prop_assert_eq!(version, (last_version + 1).max(state.directory().version_floor()));
                prop_assert!(time_ms > last_time_ms);
                made = Some(Outcome::Published { version, time_ms });
            }
            prop_assert!(made.is_none_or(|made| made == outcome));
        }
    }

    /// Invariants I4 and I11.
    #[test]
    fn rollout_reaches_only_begun_stages_and_no_region_goes_back(commands in commands::rollouts::commands()) {
        let (mut state, mut highest) = (State::default(), HashMap::new());
        for command in commands.into_iter().filter(|c| !matches!(c.mutation, Mutation::MovePointer { .. })) {
            state.apply(command);
            let directory = state.directory();
            for (at, environment) in directory.environments() {
                let running = directory.running_rollout(at);
                let newest = directory.release(at, environment.head).map(|release| release.digest);
                prop_assert_eq!(environment.staged.map(|staged| staged.digest), running.and(newest));
                for region in names(&REGIONS) {
                    let waiting = running.filter(|running| !running.has_reached(&region));
                    let served = directory.served(at, &region).map_or(0, |release| release.version);
                    prop_assert_eq!(served, waiting.map_or(environment.head, |running| running.from));
                    prop_assert!(highest.insert((at.clone(), region), served) <= Some(served));
                }
            }
        }
    }

    #[test]
    fn retry_gets_first_outcome_and_changes_nothing(commands in commands(), again: prop::sample::Index) {
        let (mut state, applied) = run(&commands);
        prop_assume!(!commands.is_empty());
        let nth = again.index(commands.len());
        let command = &commands[nth];
        prop_assume!(command.request_id.is_some());
        let is_decided = |n: &usize| applied[*n].outcome != Outcome::Refused(meridian_model::Refusal::Stale);
        let first = (0..commands.len()).filter(is_decided).find(|n| commands[*n].request_id == command.request_id);
        prop_assume!(first.is_some());
        let first = first.unwrap();
        prop_assume!(commands[first].mutation == command.mutation);
        // Stops can turn two different requests into one mutation, and the second request is then no retry.
        let as_sent = |n: usize| commands[n].facts.as_ref().and_then(|facts| facts.fingerprint);
        prop_assume!(as_sent(first) == as_sent(nth));
        let before = state.clone();
        let repeated = state.apply(command.clone());
        prop_assert_eq!(&repeated.outcome, &applied[first].outcome);
        prop_assert_eq!(repeated.changes, Default::default());
        prop_assert_eq!(state, before);
    }

    #[test]
    fn state_round_trips_through_rows(commands in prop_oneof![commands(), commands::deletions::commands()]) {
        let (state, _) = run(&commands);
        let rows: Vec<_> = state.rows().collect();
        prop_assert!(rows.is_sorted());
        let restored = State::from_rows(rows).unwrap().expect_tally(state.tally()).unwrap();
        prop_assert_eq!(restored, state);
    }

    #[test]
    fn changes_reproduce_rows_and_documents(commands in prop_oneof![commands(), commands::deletions::commands()]) {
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

    #[test]
    fn audit_check_locates_any_flipped_byte(commands in commands(), at: prop::sample::Index, flip in 1..=255u8) {
        let mut state = State::default();
        for command in commands {
            let before = state.directory().audit_head().sequence;
            let paused = |state: &State| state.directory().mirrors().filter(|(_, it)| it.pause.is_some()).count();
            // The facts of a command that resumes a mirror can pause it again.
            let resumes = matches!(
                command.mutation,
                Mutation::Amend { amendment: Amendment::Mirror(MirrorChange::Resume { .. }), .. }
            );
            let pauses_again = resumes && command.facts.as_ref().is_some_and(|facts| facts.pauses_mirror);
            let paused_before = if pauses_again { 0 } else { paused(&state) };
            // A list of first tokens has a record only if it retires one.
            // The pass of a ramp has none either.
            let is_pass = matches!(command.mutation, Mutation::Amend { amendment: Amendment::Pending(PendingChange::Pass { .. }), .. });
            let tick = is_pass || matches!(command.mutation, Mutation::Tick | Mutation::ListFirstTokens { .. });
            let has_more = command.facts.as_ref().is_some_and(|facts| facts.cleared.is_some() || !facts.schemas.is_empty());
            let changes = state.apply(command).changes;
            let grown = state.directory().audit_head().sequence - before;
            // The consequences for a mirror, a rollout, pins, the queue, approvals and schemas have further records.
            let rolls = has_more || paused(&state) > paused_before || changes.rows.iter().any(|(key, _)| {
                matches!(RowKey::decode(key), Ok(RowKey::Rollout(_) | RowKey::Pin(..) | RowKey::Queued(..)))
            });
            let grown = if rolls { grown.min(1) } else { grown };
            let is_counted = changes.rows.iter().any(|(key, _)| matches!(RowKey::decode(key), Ok(RowKey::Repeats(_))));
            let grown = grown.max(u64::from(is_counted));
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

    /// Also checks that quotas, key counts and ids stay consistent.
    #[test]
    fn tick_removes_expired_credentials(commands in commands()) {
        let mut state = State::default();
        for command in commands {
            let now_ms = matches!(command.mutation, Mutation::Tick).then_some(command.time_ms);
            state.apply(command);
            let directory = state.directory();
            let ends = directory.keys().map(|key| key.expires_at_ms).chain(directory.operators().map(|o| o.expires_at_ms));
            if let Some(now_ms) = now_ms {
                prop_assert!(ends.flatten().all(|end_ms| end_ms > now_ms));
            }
            for (target, _) in directory.quotas() {
                if let QuotaTarget::Key(id) = target {
                    prop_assert!(directory.key_by_id(*id).is_some(), "a limit without its key");
                }
            }
            for (at, environment) in directory.environments() {
                let keys = directory.keys().filter(|key| key.environment == *at).count();
                prop_assert_eq!(environment.key_count as usize, keys);
            }
            for operator in directory.operators() {
                prop_assert!(directory.key_by_id(operator.hash.id()).is_none(), "a key shares the id");
            }
        }
    }

    /// Invariant I11.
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

#[test]
fn history_is_bounded_and_served_versions_are_kept() {
    use meridian_model::bounds::MAX_RELEASES;
    let mut cluster = Cluster::with_shop();
    for n in 1..=MAX_RELEASES {
        assert!(cluster.apply(publish(&n.to_string(), None)).changes.dropped_documents.is_empty());
    }
    cluster.done(serve_in_eu(1));
    let dropped = cluster.apply(publish("0", None)).changes.dropped_documents;
    assert_eq!(dropped, [Digest::of(b"1")], "a publish moves all regions, so version 1 is free to go");

    cluster.done(serve_in_eu(2));
    let directory = cluster.state.directory();
    assert_eq!(directory.releases(&shop(), 0..u64::MAX).count(), MAX_RELEASES);
    assert_eq!(directory.served(&shop(), &"eu".parse().unwrap()).unwrap().version, 2);
}

/// The rows that a refusal must not change.
fn decided(state: &State) -> Vec<(Vec<u8>, Vec<u8>)> {
    let remembers = |key: &[u8]| {
        matches!(
            RowKey::decode(key).unwrap(),
            RowKey::Request(_) | RowKey::Audit(_) | RowKey::AuditHead | RowKey::Repeats(_)
        )
    };
    state.rows().filter(|(key, _)| !remembers(key)).collect()
}

#[test]
fn refusal_names_its_subject_and_changes_nothing() {
    use meridian_model::bounds::MAX_OVERLAP_MS;
    let mut cluster = Cluster::default();
    let mut check = |mutation, expected: &str| {
        let before = decided(&cluster.state);
        let said = match cluster.apply(mutation).outcome {
            Outcome::Refused(refusal) => {
                assert_eq!(decided(&cluster.state), before, "a refusal changes nothing");
                refusal.to_string()
            }
            other => format!("{other:?}"),
        };
        assert!(said.starts_with(expected), "{said:?} should start with {expected:?}");
    };
    let environment = || Mutation::CreateEnvironment { environment: shop() };
    let quota = |target| Mutation::SetQuota { target, quota: QuotaOverride::new(1.0, 1).ok() };

    check(environment(), "project shop does not exist");
    check(new_project("shop"), "Done");
    check(new_project("shop"), "project shop exists already");
    check(publish("{}", None), "environment shop/live does not exist");
    check(environment(), "Done");
    check(environment(), "environment shop/live exists already");
    check(publish("{}", Some(1)), "shop/live is at version 0, not 1");
    check(rollback(1), "shop/live has no version 1");
    check(publish("{}", Some(0)), "Published { version: 1");
    check(publish("{}", Some(0)), "shop/live is at version 1, not 0");
    check(rollback(0), "shop/live has no earlier version");
    check(rollback(1), "Published { version: 2");
    check(rollback(0), "Published { version: 3");
    check(quota(QuotaTarget::Key(id(1))), "key 0101010101010101 does not exist");
    check(rotate_key(1, 1, 0), "key 0101010101010101 does not exist");
    check(new_key(1, None), "Done");
    check(new_key(1, None), "key 0101010101010101 exists already");
    check(new_operator(1, vec![], None), "key 0101010101010101 exists already");
    check(rotate_key(1, 1, 0), "key 0101010101010101 exists already");
    check(rotate_key(1, 1, MAX_OVERLAP_MS + 1), "the limit of 7776000000 milliseconds of overlap is reached");
    check(quota(QuotaTarget::Key(id(1))), "Done");
    check(quota(QuotaTarget::Project("web".parse().unwrap())), "project web does not exist");
    check(new_operator(2, names(&["web", "shop"]), None), "project web does not exist");
    check(new_operator(2, names(&["shop", "shop"]), None), "Done");
    check(new_operator(2, vec![], None), "operator 0202020202020202 exists already");
    check(rotate_operator(2, 1, 0, None), "key 0101010101010101 exists already");
    check(rotate_operator(3, 4, 0, None), "operator 0303030303030303 does not exist");
    check(Mutation::RevokeOperator { id: id(1) }, "operator 0101010101010101 does not exist");
    check(Mutation::RevokeKey { id: id(1) }, "Done");
    check(Mutation::RevokeKey { id: id(1) }, "key 0101010101010101 does not exist");
}

#[test]
fn settle_abandons_only_undecided_request() {
    let mut cluster = Cluster::default();
    let mut apply = |id, mutation| cluster.apply_as(id, mutation).outcome;
    let abandoned = Outcome::Refused(meridian_model::Refusal::Abandoned);
    assert_eq!(apply(1, new_project("early")), Outcome::Done);
    assert_eq!(apply(1, Mutation::Settle), Outcome::Done, "it was done before");
    assert_eq!(apply(2, Mutation::Settle), abandoned);
    assert_eq!(apply(2, new_project("late")), abandoned, "an attempt that arrives late is refused");
    assert_eq!(apply(2, Mutation::Settle), abandoned);
    assert!(cluster.state.directory().project(&"late".parse().unwrap()).is_none());
}

#[test]
fn fleet_tracks_drained_and_retired_nodes() {
    let mut cluster = Cluster::default();
    let mut apply = |mutation| {
        cluster.now_ms += 1;
        cluster.done(mutation);
        let fleet = cluster.state.directory().fleet().clone();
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
    for _ in 0..meridian_model::bounds::MAX_EVENTS {
        apply(Mutation::Note { text: "more".into() });
    }
    let (_, events, _) = apply(Mutation::Drain { nodes: vec![2], undrain: false });
    assert_eq!((events.len(), events[0].as_str()), (meridian_model::bounds::MAX_EVENTS, "more"));
}
