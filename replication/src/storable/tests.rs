#![allow(clippy::unwrap_used)]

mod full_rows;

use std::collections::BTreeMap;
use std::path::Path;

use meridian_model::credential::Role;
use meridian_model::rollout::{Policy, Signal, Step};
use meridian_model::{Document, EnvironmentRef, Format, KeyHash, RequestId, bounds, wire};
use openraft::raft::AppendEntriesRequest;
use openraft::storage::{IOFlushed, RaftLogStorage as _};
use proptest::prelude::*;
use prost::Message as _;

use super::*;
use crate::network::MAX_MESSAGE_BYTES;
use crate::state::disk::Disk;
use crate::storage::identity::DataDir;
use crate::types::{EncodedCommand, Entry, EntryPayload, Member, TypeConfig, Vote};
use crate::wire::Wire as _;

fn shop() -> EnvironmentRef {
    EnvironmentRef::parse("shop", "live").unwrap()
}

fn checked(actor: String, mutation: Mutation) -> Option<EntryPayload> {
    checked_command(Command::by_cluster(actor, mutation, u64::MAX / 2))
}

fn checked_command(command: Command) -> Option<EntryPayload> {
    let command = Command { request_id: Some(RequestId(uuid::Uuid::new_v4().into_bytes())), ..command };
    let encoded = wire::encode_command(&command);
    check(Proposal::Command(&command, &encoded)).ok()?;
    Some(EntryPayload::Normal(EncodedCommand(encoded)))
}

fn publish(bytes: usize, message: String) -> Mutation {
    let document =
        Document { stored: vec![1; bytes].into(), ..Document::seal(Format::Json, vec![1; 1 << 16].into()) };
    Mutation::Publish {
        environment: shop(),
        document,
        expect_version: None,
        message,
        keep_format: false,
        settled: None,
        pace: Default::default(),
        overrides: Default::default(),
    }
}

/// Sizes lie on both sides of each bound.
fn proposal() -> impl Strategy<Value = Option<EntryPayload>> {
    let size = || prop_oneof![4 => 0..100_usize, 2 => 15_000..17_000_usize, 1 => 17_000..60_000_usize];
    let text = || size().prop_map(|bytes| "x".repeat(bytes));
    let command =
        (0..8, text(), text(), text(), size(), 0..3_u8).prop_map(|(kind, actor, text, prefix, size, key)| {
            let (environment, hash, valid_for_ms) = (shop(), KeyHash([key; 32]), None);
            let names = (0..size / 60).map(|name| format!("n{name:057}").parse().unwrap()).collect();
            let id = KeyHash([0; 32]).id();
            let mutation = match kind {
                0 => publish(size, text),
                1 => Mutation::CreateKey {
                    environment,
                    hash,
                    prefix,
                    label: text,
                    targets: None,
                    kind: meridian_model::KeyKind::Service,
                    no_history: false,
                    on_server: false,
                    valid_for_ms,
                },
                2 => Mutation::RotateKey { id, hash, prefix, overlap_ms: 1, valid_for_ms },
                3 => Mutation::CreateOperator {
                    hash,
                    prefix,
                    name: "ann".into(),
                    role: Role::Reader,
                    projects: names,
                    narrowing: Default::default(),
                    valid_for_ms,
                    ends_by_ms: None,
                    is_extendable: false,
                },
                4 => Mutation::Rollback {
                    environment,
                    to_version: 1,
                    expect_version: None,
                    message: text,
                    overrides: Default::default(),
                    kept: None,
                },
                5 => Mutation::SetPlacement { regions: names, repair_after_ms: None, expect_version: None },
                6 => Mutation::Drain { nodes: vec![100; size], undrain: key == 0 },
                _ => Mutation::Note { text },
            };
            checked(actor, mutation)
        });
    let membership = (150..190_u64, 230..260_usize).prop_map(|(members, address)| {
        let member = Member { peer_address: "x".repeat(address), ..Member::default() };
        let nodes: BTreeMap<_, _> = (1..=members).map(|id| (id, member.clone())).collect();
        let membership = Membership::new(vec![nodes.keys().copied().collect()], nodes).unwrap();
        check(Proposal::Membership(&membership)).ok().map(|()| EntryPayload::Membership(membership))
    });
    prop_oneof![8 => command, 1 => membership]
}

fn store(proposals: Vec<Option<EntryPayload>>) -> meridian_model::State {
    store_in(tempfile::tempdir().unwrap().path(), proposals)
}

fn open(data_dir: &Path) -> Disk {
    Disk::open(DataDir::open(data_dir, "test", 1).unwrap()).unwrap()
}

/// Takes entries through a message, the log, a replay and a snapshot.
#[tokio::main(flavor = "current_thread")]
async fn store_in(data_dir: &Path, proposals: Vec<Option<EntryPayload>>) -> meridian_model::State {
    let open = || open(data_dir);
    let mut log = open().log;
    let setup = [
        Mutation::CreateProject { project: shop().project },
        Mutation::CreateEnvironment { environment: shop() },
    ];
    let payloads = setup.map(|mutation| checked(String::new(), mutation)).into_iter().chain(proposals);
    // A restore begins the next term.
    let leader_id = LeaderId { term: u64::MAX - 1, node_id: u64::MAX };
    for (index, payload) in (0..).zip(payloads.flatten()) {
        let log_id = LogId { leader_id, index };
        let (vote, entries) = (Vote { leader_id, committed: true }, vec![Entry { log_id, payload }]);
        log.append(entries.clone(), IOFlushed::noop()).await.unwrap();
        log.save_committed(Some(log_id)).await.unwrap();
        let request = AppendEntriesRequest::<TypeConfig> {
            vote,
            prev_log_id: Some(log_id),
            entries,
            leader_commit: Some(log_id),
        };
        assert!(request.into_message().encoded_len() <= MAX_MESSAGE_BYTES);
    }
    log.sync().await.unwrap();
    drop(log);
    let Disk { store, applied, .. } = open();
    store.write_snapshot(&store.capture(&applied), &store.lock_snapshots().await).unwrap();
    store.close().await;
    assert_eq!(open().applied.state.tally(), applied.state.tally());
    applied.state
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(32))]

    #[test]
    fn entries_that_pass_the_check_can_be_stored(proposals in prop::collection::vec(proposal(), 30)) {
        store(proposals);
    }
}

#[test]
fn largest_command_is_stored_and_a_larger_one_is_refused() {
    let sized = |bytes| checked(String::new(), publish(bytes, String::new()));
    assert!(sized(MAX_COMMAND_BYTES).is_none());
    store(vec![Some(sized(MAX_COMMAND_BYTES - 200).unwrap())]);
}
