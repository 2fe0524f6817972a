#![allow(clippy::unwrap_used)]

use std::ops::Range;

use proptest::prelude::*;

use super::*;
use crate::id_list::{IdHashes, IdListError};
use crate::state::Applied;
use crate::{Command, Mutation};

fn named(name: &str) -> IdListRef {
    IdListRef { environment: EnvironmentRef::parse("shop", "live").unwrap(), name: name.parse().unwrap() }
}

fn apply(state: &mut State, mutation: Mutation) -> Applied {
    state.apply(Command::by_cluster("ada", mutation, 5))
}

fn shop() -> State {
    let (mut state, environment) = (State::default(), named("beta").environment);
    apply(&mut state, Mutation::CreateProject { project: environment.project.clone() });
    apply(&mut state, Mutation::CreateEnvironment { environment });
    state
}

fn edit(added: Range<u64>, removed: Range<u64>) -> IdListChange {
    let [added, removed] = [added, removed].map(|hashes| {
        IdHashes::parse(hashes.flat_map(|hash| hash.to_be_bytes().into_iter().skip(2)).collect()).unwrap()
    });
    IdListChange { added, removed, ..IdListChange::default() }
}

fn of(name: &str, change: IdListChange) -> Mutation {
    Mutation::ChangeIdList { list: named(name), change }
}

fn rows(state: &State) -> Vec<(Vec<u8>, Vec<u8>)> {
    state.rows().filter(|(key, _)| matches!(key[0], 16 | 17)).collect()
}

#[track_caller]
fn check_refused(state: &mut State, mutation: Mutation, expected: &str) {
    let before = (rows(state), state.listed_ids.clone());
    let Outcome::Refused(refusal) = apply(state, mutation).outcome else { panic!("not refused: {expected}") };
    assert_eq!(refusal.to_string(), expected);
    assert_eq!((rows(state), state.listed_ids.clone()), before);
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(16))]

    /// The client reads as an SDK does, and misses some changes.
    #[test]
    fn id_list_client_that_reads_tails_has_the_set(
        steps in prop::collection::vec((prop::array::uniform4(0..2_500u64), any::<[bool; 2]>()), 1..16),
    ) {
        let (mut state, at, mut expected) = (shop(), named("beta"), BTreeSet::new());
        let (mut held, mut read) = (BTreeSet::new(), IdList::default());
        apply(&mut state, of("beta", IdListChange::default()));
        for ([a, b, c, d], [replace, reads]) in steps {
            apply(&mut state, of("beta", IdListChange { replace, accept_removal: true, ..edit(a..b, c..d) }));
            expected.retain(|hash| !replace && !(c..d).contains(hash));
            expected.extend(a..b);
            let list = *state.directory.id_list(&at).unwrap();
            prop_assert_eq!((list.ids, list.checksum), (expected.len() as u64, expected.iter().sum()));
            prop_assert!(list.file_entries <= 2 * list.ids + 1_024);
            if !reads {
                continue;
            }
            if list.file_id != read.file_id {
                prop_assert!(list.file_created_at_ms > read.file_created_at_ms);
                (held, read) = Default::default();
            }
            let tail = state.directory.id_list_file(&at, read.file_entries).concat();
            prop_assert_eq!(read.file_entries + (tail.len() / ENTRY_BYTES) as u64, list.file_entries);
            for &[sign, hash @ ..] in tail.as_chunks::<ENTRY_BYTES>().0 {
                let has_effect = if sign == ADD { held.insert(unpack(hash)) } else { held.remove(&unpack(hash)) };
                prop_assert!(has_effect);
            }
            read = list;
            prop_assert_eq!(&held, &expected);
        }
        prop_assert_eq!(State::from_rows(state.rows()).unwrap(), state);
    }
}

#[test]
fn id_list_small_change_writes_one_chunk() {
    let mut state = shop();
    apply(&mut state, of("beta", edit(0..20_000, 0..0)));
    let Applied { outcome, changes } = apply(&mut state, of("beta", edit(19_999..20_002, 7..8)));
    assert_eq!(outcome, Outcome::IdListChanged { added: 2, removed: 1, ids: 20_001, created: false });
    let written = changes.rows.iter().filter(|(key, _)| RowKey::is_for_edges(key));
    let written: Vec<_> = written.map(|(key, _)| RowKey::decode(key).unwrap()).collect();
    assert_eq!(written, [RowKey::IdListChunk(named("beta"), 19), RowKey::IdList(named("beta"))]);
}

#[test]
fn id_list_refused_change_leaves_no_trace() {
    let mut state = shop();
    apply(&mut state, of("beta", edit(0..10, 0..0)));
    let delete = |name, accept_removal| Mutation::DeleteIdList { list: named(name), accept_removal };
    let removes = |count| format!("the change removes {count} of the 10 ids in list beta of shop/live");
    for (mutation, expected) in [
        (of("beta", edit(20..90, 0..6)), &*removes(6)),
        (of("beta", IdListChange { replace: true, ..edit(9..90, 0..0) }), &removes(9)),
        (delete("beta", false), &removes(10)),
        (delete("Beta", true), "list Beta of shop/live does not exist"),
        (of("Beta", edit(0..0, 0..1)), "list Beta of shop/live does not exist"),
        (
            of("beta", IdListChange { expect_checksum: Some(44), ..edit(10..11, 0..0) }),
            "list beta of shop/live was changed since the client read it",
        ),
    ] {
        check_refused(&mut state, mutation, expected);
    }
    let half = apply(&mut state, of("beta", IdListChange { expect_checksum: Some(45), ..edit(0..0, 5..99) }));
    assert_eq!(half.outcome, Outcome::IdListChanged { added: 0, removed: 5, ids: 5, created: false });
    apply(&mut state, delete("beta", true));
    assert!(rows(&state).is_empty() && state.listed_ids.is_empty());
}

#[test]
fn id_list_above_a_bound_is_refused() {
    // The heads claim their sizes, because ten million real ids take too long.
    let mut state = shop();
    for number in 0..100 {
        let ids = if number < 10 { 999_999 } else { 0 };
        let list = IdList { ids, ..IdList::default() };
        state.put_id_list(named(&number.to_string()), list, &mut Changes::default());
    }
    for (name, fits, expected) in [("0", 1, "1000000 ids in a list"), ("10", 10, "10000000 ids in all lists")]
    {
        check_refused(
            &mut state,
            of(name, edit(0..fits + 1, 0..0)),
            &format!("the limit of {expected} is reached"),
        );
        let outcome = apply(&mut state.clone(), of(name, edit(0..fits, 0..0))).outcome;
        assert!(matches!(outcome, Outcome::IdListChanged { .. }), "{outcome:?}");
    }
    check_refused(
        &mut state,
        of("new", edit(0..1, 0..0)),
        "the limit of 100 lists in an environment is reached",
    );
}

#[test]
fn id_list_rows_are_pinned() {
    let mut state = shop();
    apply(&mut state, of("b", edit(1..3, 0..0)));
    apply(&mut state, of("b", edit(0..0, 1..2)));
    let rows = rows(&state);
    let rows: Vec<_> = rows.iter().map(|(key, row)| (&key[..], hex::encode(row))).collect();
    let expected: [(&[u8], String); 2] = [
        (b"\x10shop\0live\0b", "08011102000000000000001805214affcb03e5d7de6228053003".into()),
        (b"\x11shop\0live\0b\0\0\0\0\0\0\0\0\0", "0a152b0000000000012b0000000000022d000000000001".into()),
    ];
    assert_eq!(rows, expected);
}

#[test]
fn id_list_input_is_validated() {
    for packed in ["aaaaa", "aaaaaab", "aaaaaaaaaaaa", "aaaaabaaaaaa"] {
        assert_eq!(IdHashes::parse(packed.into()), Err(IdListError::Hashes), "{packed}");
    }
    for name in ["", "..", "a/b", "a b", "a\0", "ä", &"x".repeat(129)] {
        assert!(name.parse::<IdListName>().is_err(), "{name:?}");
    }
}
