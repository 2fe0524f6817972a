//! Generates the binary seeds. After a format change, run `cargo test --workspace --lib make_binary_seeds -- --ignored`.

use std::fs;
use std::path::Path;

use bytes::Bytes;
use meridian_model::row::RowKey;
use meridian_model::{
    Command, Document, EnvironmentRef, Format, KeyHash, Mutation, QuotaOverride, QuotaTarget, RequestId,
    Role, State, wire,
};
use meridian_proto::{config, raft, statsig};
use prost::Message;

/// The inverse of [`crate::parts`].
fn joined<'a>(parts: impl IntoIterator<Item = &'a [u8]>) -> Vec<u8> {
    let mut joined = Vec::new();
    for part in parts {
        joined.extend(u16::try_from(part.len()).expect("seeds are small").to_be_bytes());
        joined.extend(part);
    }
    joined
}

/// The log of a small cluster.
fn history() -> Vec<Command> {
    let environment = EnvironmentRef::parse("shop", "live").expect("two names");
    let project = environment.project.clone();
    let (hash, other) = (KeyHash([7; 32]), KeyHash([8; 32]));
    let mutations = [
        Mutation::Tick,
        Mutation::CreateProject { project: project.clone() },
        Mutation::CreateEnvironment { environment: environment.clone() },
        Mutation::CreateKey {
            environment: environment.clone(),
            hash,
            prefix: "secret-1".into(),
            label: "web".into(),
            targets: None,
            kind: meridian_model::KeyKind::Service,
            no_history: false,
            on_server: false,
            valid_for_ms: Some(86_400_000),
        },
        Mutation::RotateKey {
            id: hash.id(),
            hash: other,
            prefix: "secret-2".into(),
            overlap_ms: 5_000,
            valid_for_ms: None,
        },
        Mutation::SetQuota {
            target: QuotaTarget::Key(other.id()),
            quota: Some(QuotaOverride::new(10.5, 20).expect("a fine quota")),
        },
        Mutation::CreateOperator {
            hash: KeyHash([9; 32]),
            prefix: "operator-1".into(),
            name: "ada".into(),
            role: Role::Publisher,
            projects: vec![project],
            narrowing: Default::default(),
            valid_for_ms: Some(10_000),
            ends_by_ms: None,
            is_extendable: false,
        },
        Mutation::Publish {
            environment,
            document: Document::seal(Format::Json, "{\"limit\":5}".into()),
            expect_version: Some(0),
            message: "the first".into(),
            keep_format: true,
            settled: None,
            pace: Default::default(),
            overrides: Default::default(),
        },
        Mutation::Tick,
    ];
    let command = |(at, mutation): (u8, Mutation)| Command {
        request_id: (mutation != Mutation::Tick).then_some(RequestId([at; 16])),
        actor: "ada".into(),
        origin: "10.0.0.1:5000".into(),
        time_ms: 1_700_000_000_000 + 60_000 * u64::from(at),
        mutation,
        facts: None,
    };
    (0..).zip(mutations).map(command).collect()
}

/// As `replication/src/storage/snapshot/format.rs` describes it, without its footer.
fn snapshot(state: &State) -> Vec<u8> {
    let membership = stored_membership().encode_to_vec();
    let documents = u8::try_from(state.documents().count()).expect("seeds are small");
    let tally = state.tally();
    let rows = u8::try_from(tally.rows).expect("seeds are small");
    let mut file = vec![0, rows, documents];
    file.extend(b"MERIDIAN\0\0\0\x01\0\x04acme");
    for number in [1u64, 1, 9] {
        file.extend(number.to_be_bytes());
    }
    file.extend(tally.digest);
    file.extend(tally.rows.to_be_bytes());
    file.extend(1u32.to_be_bytes());
    file.extend(u32::try_from(membership.len()).expect("seeds are small").to_be_bytes());
    file.extend(membership);
    for (key, value) in state.rows() {
        file.push(1);
        for part in [&key, &value] {
            file.extend(u32::try_from(part.len()).expect("seeds are small").to_be_bytes());
        }
        file.extend(key.into_iter().chain(value));
    }
    let document = Document::seal(Format::Json, "{\"limit\":5}".into());
    let stored = wire::encode_document(&document);
    file.push(2);
    file.extend(document.digest.0);
    file.extend(u32::try_from(stored.len()).expect("seeds are small").to_be_bytes());
    file.extend(stored);
    file
}

fn log_id(index: u64) -> Option<raft::LogId> {
    Some(raft::LogId { leader: Some(raft::LeaderId { term: 1, node_id: 1 }), index })
}

/// One node, which votes.
fn stored_membership() -> raft::StoredMembership {
    let member = raft::Member {
        id: 1,
        region: "us-east".into(),
        peer_address: "a:7401".into(),
        grpc_address: "a:7400".into(),
        incarnation: Bytes::from_static(&[1; 16]),
        ..raft::Member::default()
    };
    let configs = vec![raft::VoterSet { ids: vec![1] }];
    raft::StoredMembership {
        log_id: log_id(1),
        membership: Some(raft::Membership { configs, members: vec![member] }),
    }
}

fn peer_messages() -> Vec<Vec<u8>> {
    let vote = Some(raft::Vote { leader: Some(raft::LeaderId { term: 1, node_id: 1 }), committed: true });
    let stored = stored_membership();
    let membership = stored.membership.clone().expect("there is one");
    let payload = |command: &Command| raft::entry::Payload::Command(wire::encode_command(command));
    let mut entries: Vec<_> = (2..)
        .zip(&history())
        .map(|(index, command)| raft::Entry { log_id: log_id(index), payload: Some(payload(command)) })
        .collect();
    entries.push(raft::Entry {
        log_id: log_id(11),
        payload: Some(raft::entry::Payload::Membership(membership)),
    });
    let append = raft::AppendRequest {
        vote,
        prev_log_id: log_id(1),
        entries: entries.clone(),
        ..raft::AppendRequest::default()
    };
    let mut messages = vec![(0, append.encode_to_vec())];
    messages.push((
        3,
        raft::VoteRequest { vote, last_log_id: log_id(9), leadership_transfer: true }.encode_to_vec(),
    ));
    messages.push((5, raft::TransferLeaderRequest { to_node_id: 2, ..Default::default() }.encode_to_vec()));
    messages.push((7, stored.encode_to_vec()));
    messages.push((8, entries[10 - 1].encode_to_vec()));
    messages.into_iter().map(|(kind, message)| [vec![kind], message].concat()).collect()
}

#[test]
#[ignore = "writes into the source tree"]
fn make_binary_seeds() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("seeds");
    let write = |target: &str, name: &str, bytes: &[u8]| {
        fs::write(root.join(target).join(name), bytes).expect("the source tree can be written");
    };
    let mut state = State::default();
    let encoded: Vec<Bytes> = history().iter().map(wire::encode_command).collect();
    history().into_iter().for_each(|command| drop(state.apply(command)));
    write("commands", "history", &joined(encoded.iter().map(AsRef::as_ref)));
    let rows: Vec<_> = state.rows().collect();
    write("catalog_rows", "state", &joined(rows.iter().flat_map(|(key, value)| [key.as_slice(), value])));
    let is_audit = |key: &[u8]| matches!(RowKey::decode(key), Ok(RowKey::Audit(_)));
    write(
        "audit_chain",
        "chain",
        &joined(rows.iter().filter(|(key, _)| is_audit(key)).map(|(_, value)| value.as_slice())),
    );
    write("snapshot_file", "state", &snapshot(&state));
    for (at, message) in peer_messages().iter().enumerate() {
        write("peer_message", &at.to_string(), message);
    }
    for (name, text) in [("short", "{}".to_owned()), ("packed", format!("[{}1]", "1,".repeat(500)))] {
        let document = Document::seal(Format::Json, text.into());
        write("stored_document", name, &wire::encode_document(&document));
    }
    let demand = config::Demand { max_staleness_ms: Some(5_000), at_least_version: 7, linearizable: true };
    let request = config::GetConfigRequest {
        project: "shop".into(),
        environment: "live".into(),
        since_version: 6,
        demand: Some(demand),
        takes_patch: true,
    };
    write("reader_headers", "get_config", &request.encode_to_vec());
    let request =
        statsig::ConfigSpecRequest { sdk_key: "secret-1".into(), since_time: Some(1), ..Default::default() };
    write("reader_headers", "statsig", &request.encode_to_vec());
}
