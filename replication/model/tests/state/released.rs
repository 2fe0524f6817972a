//! Replays logs of released versions. This build must reach the same state and encode the same commands,
//! because both versions share a cluster during an upgrade or a downgrade.

use std::path::Path;

use meridian_model::state::{State, Tally};
use meridian_model::{RequestId, wire};
use meridian_proto::formats;
use proptest::strategy::{Strategy as _, ValueTree as _};
use proptest::test_runner::TestRunner;

use crate::commands;

/// Commands per file. A file has the state's digest (16 bytes), its row count, and then the length-prefixed
/// commands. Numbers are big-endian `u64`.
const COMMANDS: usize = 2_000;

fn file(version: u32) -> String {
    format!("{}/tests/released/state-{version}.zst", env!("CARGO_MANIFEST_DIR"))
}

/// Applies a log, and checks that each command encodes to the same bytes.
fn replay(mut log: &[u8]) -> Tally {
    let mut state = State::default();
    while let Some((length, rest)) = log.split_first_chunk() {
        let (body, rest) = rest.split_at(u64::from_be_bytes(*length) as usize);
        let command = wire::decode_command(body.to_vec().into()).unwrap();
        assert_eq!(
            wire::encode_command(&command),
            body,
            "nodes of that version would read {command:?} as another one"
        );
        state.apply(command);
        log = rest;
    }
    state.tally()
}

#[test]
fn released_logs_replay_to_same_state() {
    for version in 1..=formats::STATE {
        let bytes = zstd::decode_all(std::fs::File::open(file(version)).unwrap()).unwrap();
        let (digest, rest) = bytes.split_first_chunk().unwrap();
        let (rows, log) = rest.split_first_chunk().unwrap();
        let expected = Tally { digest: *digest, rows: u64::from_be_bytes(*rows) };
        assert!(expected.rows > 100);
        assert_eq!(replay(log), expected, "version {version}");
    }
}

#[test]
#[ignore = "writes the log of this version, for `just release-formats`"]
fn write_the_log_of_this_version() {
    let path = file(formats::STATE);
    // An earlier release recorded this state version, and a new log would hide a change of its rules.
    if Path::new(&path).exists() {
        return;
    }
    let mut runner = TestRunner::deterministic();
    let (mut log, mut state) = (Vec::new(), State::default());
    let strategy = proptest::prop_oneof![
        10 => commands::command(),
        10 => commands::facts::command(),
        1 => commands::deletions::command(),
    ];
    for nth in 0..COMMANDS {
        let mut command = strategy.new_tree(&mut runner).unwrap().current();
        // Every tenth command reuses the previous request id.
        let id = (nth - usize::from(nth % 10 == 9)) as u128;
        command.request_id = command.request_id.map(|_| RequestId(id.to_be_bytes()));
        commands::rollouts::aim(&mut command, &state);
        let body = wire::encode_command(&command);
        state.apply(command);
        log.extend((body.len() as u64).to_be_bytes());
        log.extend(body);
    }
    let Tally { digest, rows } = replay(&log);
    let bytes = [&digest[..], &rows.to_be_bytes(), &log].concat();
    std::fs::write(path, zstd::encode_all(&bytes[..], 19).unwrap()).unwrap();
}
