//! Deleting, undeleting and purging.

use std::collections::HashMap;

use meridian_model::bounds::{DELETED_KEPT_MS, MAX_ENVIRONMENTS, MAX_PURGED_NAMES, MAX_TICK_STEP_MS};
use meridian_model::id_list::{IdListChange, IdListRef};
use meridian_model::rollout::Policy;
use meridian_model::row::RowKey;
use meridian_model::state::Directory;
use meridian_model::{Command, Digest, EnvironmentRef, KeyId, Mutation, Outcome, Owner, QuotaTarget, State};
use proptest::prelude::*;

use crate::commands::deletions::commands;
use crate::fixture::*;

fn live() -> Owner {
    Owner::from(&shop())
}

fn project() -> Owner {
    Owner::from(&shop().project)
}

fn delete(owner: Owner) -> Mutation {
    Mutation::Delete { owner, expect_version: None, is_forced: false, reason: String::new() }
}

#[track_caller]
fn refused(cluster: &mut Cluster, mutation: Mutation, part: &str) {
    let Outcome::Refused(refusal) = cluster.apply(mutation).outcome else { panic!("it was not refused") };
    assert!(refusal.to_string().contains(part), "{refusal}");
}

/// Finds the owner from the row, where `Directory::rows_of` finds the rows from the owner.
fn owner_of(directory: &Directory, key: &RowKey) -> Option<Owner> {
    let of_credential = |id: KeyId| match (directory.known_key(id), directory.known_operator(id)) {
        (Some(key), _) => Some(Owner::from(&key.environment)),
        (None, token) => token.filter(|it| it.projects.len() == 1).map(|it| Owner::from(&it.projects[0])),
    };
    match key {
        RowKey::Project(name) | RowKey::Quota(QuotaTarget::Project(name)) => Some(name.into()),
        RowKey::Environment(at)
        | RowKey::Release(at, _)
        | RowKey::Rollout(at)
        | RowKey::Pin(at, _)
        | RowKey::Pinning(at)
        | RowKey::Schema(at, _)
        | RowKey::Queued(at, _) => Some(at.into()),
        RowKey::IdList(list) | RowKey::IdListChunk(list, _) => Some(Owner::from(&list.environment)),
        RowKey::Key(hash)
        | RowKey::BoundKey(hash)
        | RowKey::PublicKey(hash)
        | RowKey::Operator(hash)
        | RowKey::NarrowOperator(hash)
        | RowKey::Expired(hash) => of_credential(hash.id()),
        RowKey::Quota(QuotaTarget::Key(id)) => of_credential(*id),
        RowKey::Clock
        | RowKey::Request(_)
        | RowKey::Repeats(_)
        | RowKey::Placement
        | RowKey::FirstTokens
        | RowKey::Drained(_)
        | RowKey::Retired(_)
        | RowKey::Event(_)
        | RowKey::Audit(_)
        | RowKey::AuditHead
        | RowKey::StateVersion
        | RowKey::VersionFloor
        | RowKey::Policy(_)
        | RowKey::Issuer(_)
        | RowKey::IssuerRule(..)
        | RowKey::Deletion(_)
        | RowKey::Deleted(..)
        | RowKey::Purged(_)
        | RowKey::PurgedFloor => None,
    }
}

fn row_keys(state: &State) -> impl Iterator<Item = RowKey> {
    state.rows().map(|(key, _)| RowKey::decode(&key).unwrap())
}

proptest! {
    #[test]
    fn deletion_moves_exactly_the_rows_of_its_owner(commands in commands()) {
        let mut state = State::default();
        for command in commands {
            let Mutation::Delete { owner, .. } = command.mutation.clone() else {
                state.apply(command);
                continue;
            };
            let owned = |state: &State| {
                row_keys(state).filter(|key| owner_of(state.directory(), key).as_ref() == Some(&owner)).collect::<Vec<_>>()
            };
            let before = owned(&state);
            if state.apply(command).outcome == Outcome::Done {
                let moved = row_keys(&state).filter_map(|key| match key {
                    RowKey::Deleted(of, key) if of == owner => Some(*key),
                    _ => None,
                });
                prop_assert_eq!(moved.collect::<Vec<_>>(), before);
                prop_assert!(owned(&state).is_empty());
            }
        }
    }

    /// Invariant I1.
    #[test]
    fn versions_and_times_of_a_name_rise_across_deletions(commands in commands()) {
        let mut newest = HashMap::new();
        let mut state = State::default();
        for command in commands {
            state.apply(command);
            let directory = state.directory();
            for (at, environment) in directory.environments() {
                prop_assert_eq!(environment.key_count as usize, directory.keys_of(at).count());
                let Some(release) = directory.release(at, environment.head) else { continue };
                let now = (release.version, release.time_ms, release.digest);
                if let Some(before) = newest.insert(at.clone(), now) {
                    prop_assert!(before == now || before.0 < now.0 && before.1 < now.1);
                }
            }
        }
    }
}

#[test]
fn undelete_brings_back_only_keys_that_are_still_its_own() {
    let mut cluster = Cluster::with_shop();
    cluster.done(Mutation::RaiseStateVersion { version: 4 });
    for (n, valid_for_ms) in [(1, None), (2, Some(500)), (3, None), (4, None), (5, Some(9_000))] {
        cluster.done(new_key(n, valid_for_ms));
    }
    assert_eq!(cluster.apply(delete(live())).changes.touched, [shop()]);
    assert_eq!(cluster.state.directory().key_count(), 0);
    cluster.tick(1_000);
    cluster.done(Mutation::RevokeKey { id: id(3) });
    cluster.done(new_operator(4, Vec::new(), None));
    cluster.done(Mutation::RevokeOperator { id: id(4) });
    cluster.done(Mutation::Undelete { owner: live() });
    let valid = |cluster: &Cluster| cluster.state.directory().keys().map(|key| key.hash).collect::<Vec<_>>();
    assert_eq!(valid(&cluster), [hash(1), hash(5)]);
    assert!(cluster.state.directory().has_expired(&hash(2)));
    cluster.tick(9_000);
    assert_eq!(valid(&cluster), [hash(1)]);
}

#[test]
fn tick_purges_after_seven_days_but_not_after_a_jump() {
    let mut cluster = Cluster::with_shop();
    cluster.tick(1_000);
    cluster.apply(publish("1", None));
    cluster.done(delete(live()));
    let jumped_ms = 50 * DELETED_KEPT_MS;
    for now_ms in (jumped_ms..jumped_ms + DELETED_KEPT_MS).step_by(MAX_TICK_STEP_MS as usize) {
        cluster.tick(now_ms);
    }
    assert!(cluster.state.directory().deleted(&live()).is_some());
    let changes =
        cluster.state.apply(Command::by_cluster("", Mutation::Tick, jumped_ms + DELETED_KEPT_MS)).changes;
    assert_eq!(changes.dropped_documents, [Digest::of(b"1")]);
    let record = cluster.state.directory().audit(0).next_back().unwrap().1.record().unwrap();
    assert_eq!([record.actor, record.action, record.subject], ["clock", "purge-environment", "shop/live"]);
    cluster.done(Mutation::CreateEnvironment { environment: shop() });
}

#[test]
fn list_files_and_versions_rise_after_undelete_and_purge_with_a_clock_that_goes_back() {
    let mut cluster = Cluster::with_shop();
    let list = IdListRef { environment: shop(), name: "beta".parse().unwrap() };
    let create = || Mutation::ChangeIdList { list: list.clone(), change: IdListChange::default() };
    let created_at_ms =
        |cluster: &Cluster| cluster.state.directory().id_list(&list).unwrap().file_created_at_ms;
    cluster.now_ms = 900;
    cluster.apply(create());
    cluster.now_ms = 5;
    cluster.done(delete(live()));
    cluster.done(Mutation::SkipVersions { floor: 70 });
    cluster.done(Mutation::Undelete { owner: live() });
    assert_eq!(created_at_ms(&cluster), 901);
    assert!(matches!(cluster.apply(publish("1", None)).outcome, Outcome::Published { version: 70, .. }));
    cluster.done(delete(live()));
    cluster.done(Mutation::Purge { owner: live() });
    assert_eq!(cluster.state.directory().highest_version(), 70);
    cluster.done(Mutation::CreateEnvironment { environment: shop() });
    cluster.apply(create());
    assert_eq!(created_at_ms(&cluster), 902);
    assert!(matches!(cluster.apply(publish("1", None)).outcome, Outcome::Published { version: 71, .. }));
}

#[test]
fn deletion_refusals_name_the_way_out() {
    let cluster = &mut Cluster::with_shop();
    let name = || names(&["slow"]).remove(0);
    let policy = Some(Policy { stages: vec![names(&["eu"])], bake_s: 1, ..Policy::default() });
    cluster.done(Mutation::SetRolloutPolicy { name: name(), policy });
    cluster.done(Mutation::UseRolloutPolicy { environment: shop(), policy: Some(name()) });
    cluster.done(new_project("blog"));
    cluster.done(new_operator(1, names(&["shop", "blog"]), None));
    cluster.apply(publish("1", None));
    cluster.apply(publish("2", None));
    refused(cluster, delete(live()), "`meridian rollout wait shop/live`");
    cluster.apply(rollback(0));
    refused(cluster, Mutation::Purge { owner: live() }, "environment shop/live is not deleted");
    refused(cluster, delete(project()), "`meridian env delete shop/live`");
    cluster.done(delete(live()));
    refused(cluster, publish("3", None), "`meridian env undelete shop/live`");
    refused(cluster, Mutation::CreateEnvironment { environment: shop() }, "the name is reserved");
    refused(
        cluster,
        Mutation::SetRolloutPolicy { name: name(), policy: None },
        "`meridian env purge shop/live`",
    );
    refused(cluster, delete(project()), "`meridian operator revoke 0101010101010101`");
    cluster.done(Mutation::RevokeOperator { id: id(1) });
    cluster.done(delete(project()));
    refused(cluster, Mutation::Undelete { owner: live() }, "`meridian project undelete shop`");
    refused(cluster, new_project("shop"), "`meridian project purge shop`");
    cluster.done(Mutation::Purge { owner: project() });
    cluster.done(Mutation::SetRolloutPolicy { name: name(), policy: None });
    assert_eq!(cluster.state.documents().count(), 0);
}

#[test]
fn deleted_environments_count_and_purged_names_merge_at_their_bounds() {
    let mut cluster = Cluster::with_shop();
    cluster.apply(publish("1", None));
    cluster.apply(publish("2", None));
    cluster.done(delete(live()));
    let at = |number: usize| EnvironmentRef::parse("shop", &number.to_string()).unwrap();
    // As rows, because so many commands would take long. The first name is the oldest, and had version 9.
    let purged = (0..MAX_PURGED_NAMES)
        .map(|n| (RowKey::Purged(at(n)).encode(), if n == 0 { vec![8, 9] } else { vec![8, 1, 24, 1] }));
    let others = (1..MAX_ENVIRONMENTS).map(|n| (RowKey::Environment(at(n)).encode(), Vec::new()));
    cluster.state =
        State::from_rows(cluster.state.rows().chain(purged).chain(others).collect::<Vec<_>>()).unwrap();
    let create = || Mutation::CreateEnvironment { environment: at(0) };
    refused(&mut cluster, create(), "the limit of 20000 environments");
    cluster.now_ms = 2;
    cluster.done(Mutation::Purge { owner: live() });
    cluster.done(create());
    assert_eq!(cluster.state.directory().environment(&at(0)).unwrap().next_version(), 10);
    assert_eq!(
        row_keys(&cluster.state).filter(|key| matches!(key, RowKey::Purged(_))).count(),
        MAX_PURGED_NAMES
    );
}
