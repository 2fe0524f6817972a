//! Replays logs of released versions. This build must reach the same state and encode the same commands,
//! because both versions share a cluster during an upgrade or a downgrade.

use std::path::Path;

use meridian_model::facts::Provenance;
use meridian_model::queue::plan::Approval;
use meridian_model::queue::{ObjectChange, QueuedChange};
use meridian_model::state::{Directory, State, Tally};
use meridian_model::{KeyKind, RequestId, wire};
use meridian_proto::formats;
use proptest::strategy::{Strategy as _, ValueTree as _};
use proptest::test_runner::TestRunner;

use crate::commands;

/// A log grows beyond the minimum until each of the [`FEATURES`] has occurred.
const MIN_COMMANDS: usize = 2_000;
const MAX_COMMANDS: usize = 50_000;

/// A file has the state's digest (16 bytes), its row count, and then the length-prefixed commands. Numbers are
/// big-endian `u64`.
fn file(version: u32) -> String {
    format!("{}/tests/released/state-{version}.zst", env!("CARGO_MANIFEST_DIR"))
}

/// The state version that brought a feature, its name, and whether a state has it.
type Feature = (u32, &'static str, fn(&Directory) -> bool);

/// A random log may miss a feature, and would then hold none of its rules.
const FEATURES: &[Feature] = &[
    (4, "a pin", |it| it.environments().any(|(at, _)| it.pins(at).next().is_some())),
    (5, "a stop", |it| it.environments().any(|(at, _)| it.pins(at).any(|(_, pin)| pin.stop.is_some()))),
    (5, "a key with a partner", |it| it.keys().any(|key| key.replaces.is_some())),
    (4, "a queued change", |it| !it.queues().is_empty()),
    (4, "a mirror", |it| it.mirrors().next().is_some()),
    (4, "a public key", |it| it.keys().any(|key| key.kind == KeyKind::Public)),
    (4, "a rule of an issuer", |it| it.issuer_rules().next().is_some()),
    (4, "a sign-in", |it| it.sign_in_count() > 0),
    (4, "a token for one environment", |it| it.operators().any(|token| !token.narrowing.is_empty())),
    (4, "a deleted environment", |it| it.all_deleted(None).any(|(owner, _)| owner.at().is_some())),
    (6, "state version 6", |it| it.state_version() >= 6),
    (6, "a shortened history", |it| it.environments().any(|(_, it)| it.kept_releases.is_some())),
    (6, "a stop that knows how its flag is published", |it| {
        it.environments().any(|(at, _)| it.pins(at).any(|(_, pin)| pin.published_at(it.head(at)).is_some()))
    }),
    (6, "a queued resume", |it| {
        let mut queued = it.environments().flat_map(|(at, _)| it.queue(at));
        queued.any(|(_, queued)| queued.objects.iter().any(|object| object.change == ObjectChange::Resume))
    }),
    (6, "a rollout that has lost clients", |it| {
        it.environments().any(|(at, _)| it.last_rollout(at).is_some_and(|last| !last.losses.is_empty()))
    }),
    (7, "state version 7", |it| it.state_version() >= 7),
    (7, "a key without history", |it| it.keys().any(|key| key.no_history)),
    (7, "a key of a second rotation", |it| it.keys().any(|key| !key.earlier.is_empty())),
    (7, "a policy whose stops skip the stages", |it| it.policies().any(|(_, policy)| policy.stops_now)),
    (8, "a release that records a stop", |it| has_release(it, |made| !made.actions.is_empty())),
    (8, "a release that records its stages", |it| has_release(it, |made| made.is_staged)),
    (9, "a job's key on a server", |it| it.keys().any(|key| key.on_server)),
    (9, "a token that an admin can extend", |it| it.operators().any(|token| token.is_extendable)),
    (9, "a pin of a list without a source", |it| {
        let mut pinnings = it.pinnings().filter(|(_, pinning)| pinning.source.is_none());
        it.state_version() >= 9 && pinnings.any(|(at, _)| it.pins(at).any(|(_, pin)| pin.is_of_list()))
    }),
    (9, "an approved change", |it| {
        has_queued(it, |change| matches!(change.plan.approval, Approval::Given { .. }))
    }),
    (9, "a ramp with a pass", |it| {
        has_queued(it, |change| change.plan.ramp.as_ref().is_some_and(|it| it.pass.is_some()))
    }),
    (9, "a schema", |it| it.environments().any(|(at, _)| it.schemas(at).next().is_some())),
    (9, "a closing step", |it| has_queued(it, |change| change.plan.is_closing())),
    (9, "a dropped change", |it| it.environments().any(|(at, _)| it.dropped(at).next().is_some())),
    (10, "a queued instruction", |it| has_queued(it, |change| change.basis.is_some())),
];

fn has_queued(directory: &Directory, applies: fn(&QueuedChange) -> bool) -> bool {
    directory.environments().flat_map(|(at, _)| directory.queue(at)).any(|(_, change)| applies(change))
}

fn has_release(directory: &Directory, applies: fn(&Provenance) -> bool) -> bool {
    let mut newest = directory.environments().filter_map(|(at, it)| directory.release(at, it.head));
    newest.any(|release| applies(&release.provenance))
}

/// Applies a log. Checks that each command encodes to the same bytes, and that each feature of the version occurs.
fn replay(version: u32, mut log: &[u8]) -> Tally {
    let mut state = State::default();
    let mut missing: Vec<_> = FEATURES.iter().filter(|(since, ..)| *since <= version).collect();
    while let Some((length, rest)) = log.split_first_chunk() {
        let (body, rest) = rest.split_at(u64::from_be_bytes(*length) as usize);
        let command = wire::decode_command(body.to_vec().into()).unwrap();
        assert_eq!(
            wire::encode_command(&command),
            body,
            "nodes of that version would read {command:?} as another one"
        );
        state.apply(command);
        missing.retain(|(.., is_in)| !is_in(state.directory()));
        log = rest;
    }
    let missing: Vec<_> = missing.iter().map(|(_, name, _)| name).collect();
    assert!(missing.is_empty(), "the log of version {version} never leads to {missing:?}");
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
        assert_eq!(replay(version, log), expected, "version {version}");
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
        2 => commands::issuers::command(),
    ];
    let mut missing = FEATURES.to_vec();
    for nth in 0..MAX_COMMANDS {
        missing.retain(|(.., is_in)| !is_in(state.directory()));
        if nth >= MIN_COMMANDS && missing.is_empty() {
            break;
        }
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
    let Tally { digest, rows } = replay(formats::STATE, &log);
    let bytes = [&digest[..], &rows.to_be_bytes(), &log].concat();
    std::fs::write(path, zstd::encode_all(&bytes[..], 19).unwrap()).unwrap();
}
