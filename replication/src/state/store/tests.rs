//! What a running store reports follows from its files, and not from how it came to them.
#![allow(clippy::unwrap_used)]

use std::fs;
use std::path::Path;

use meridian_model::command::Amendment;
use meridian_model::deletion::Owner;
use meridian_model::{Command, EnvironmentRef, Format, Mutation};
use openraft::storage::{IOFlushed, RaftLogStorage as _};
use proptest::prelude::*;

use super::*;
use crate::state::disk::Disk;
use crate::types::{EncodedCommand, Entry, EntryPayload, LeaderId, LogId};

#[derive(Clone, Debug)]
enum Step {
    Apply(Box<Mutation>),
    /// Begins a snapshot, or ends the begun one. A member goes on applying entries in between.
    Snapshot,
}

fn at(environment: usize) -> EnvironmentRef {
    EnvironmentRef::parse("shop", &format!("e{environment}")).unwrap()
}

/// There are few documents, so that environments share them, and dropped ones come back.
fn publish(environment: EnvironmentRef, edit: u8) -> Mutation {
    let mut plain = vec![0; 3_000];
    fastrand::Rng::with_seed(u64::from(edit / 10)).fill(&mut plain);
    plain.push(edit);
    Mutation::Publish {
        environment,
        document: Document::seal(Format::Json, plain.into()),
        expect_version: None,
        message: String::new(),
        keep_format: false,
        pace: Default::default(),
        overrides: Default::default(),
        settled: None,
    }
}

fn step(kind: u8, environment: EnvironmentRef, number: u8) -> Step {
    let owner = Owner::parse("shop", environment.environment.as_str()).unwrap();
    let reason = String::new();
    Step::Apply(Box::new(match kind {
        0..=4 => return Step::Snapshot,
        5 => Mutation::Delete { owner, expect_version: None, is_forced: true, reason },
        6 => Mutation::Undelete { owner },
        7 => Mutation::Purge { owner },
        8..=9 => Mutation::CreateEnvironment { environment },
        10..=11 => Mutation::RaiseStateVersion { version: HISTORY_STATE_VERSION },
        12..=14 => {
            let amendment = Amendment::SetKeptReleases(2 + u32::from(number % 3));
            Mutation::Amend { environment, amendment, reason }
        }
        15..=17 => Mutation::Rollback {
            environment,
            to_version: number.into(),
            expect_version: None,
            message: reason,
            overrides: Default::default(),
            kept: None,
        },
        _ => publish(environment, number),
    }))
}

fn open(dir: &Path) -> Disk {
    Disk::open(DataDir::open(dir, "test", 1).unwrap()).unwrap()
}

async fn apply(disk: &mut Disk, mutation: Mutation) {
    let index = disk.applied.next_index();
    let log_id = LogId { leader_id: LeaderId { term: 1, node_id: 1 }, index };
    let command = EncodedCommand(wire::encode_command(&Command::by_cluster("test", mutation, index)));
    let entry = Entry { log_id, payload: EntryPayload::Normal(command) };
    disk.log.append([entry.clone()], IOFlushed::noop()).await.unwrap();
    disk.log.save_committed(Some(log_id)).await.unwrap();
    disk.store.record(index, &disk.applied.apply(entry, |_| ()).unwrap().unwrap().changes);
}

/// All that the gauges, the refusals and the decisions about snapshots take from a store.
fn figures(Disk { store, applied, .. }: &Disk) -> String {
    let directory = applied.state.directory();
    let metrics = store.metrics(0);
    let settled_bytes = store.documents.lock().settled_bytes();
    let rows_bytes = rows_bytes(applied.state.tally().rows, directory);
    let previous = *store.previous.lock();
    let histories = store.history_sizes(directory);
    format!("{metrics:?}, settled {settled_bytes}, rows {rows_bytes}, {previous:?}, {histories:?}")
}

fn copy(from: &Path, to: &Path) {
    if from.is_file() {
        fs::copy(from, to).unwrap();
        return;
    }
    fs::create_dir_all(to).unwrap();
    files::names(from).unwrap().iter().for_each(|name| copy(&from.join(name), &to.join(name)));
}

async fn assert_equals_reopened(disk: &Disk) {
    disk.log.sync().await.unwrap();
    let dir = tempfile::tempdir().unwrap();
    copy(disk.data_dir.path(), dir.path());
    let reopened = open(dir.path());
    // The writer counts a batch only after it has handed it to the disk, so a second sync waits for that count.
    disk.log.sync().await.unwrap();
    assert_eq!(figures(disk), figures(&reopened));
}

#[tokio::main(flavor = "current_thread")]
async fn run(steps: impl Iterator<Item = Step>) {
    let dir = tempfile::tempdir().unwrap();
    let mut disk = open(dir.path());
    apply(&mut disk, Mutation::RaiseStateVersion { version: HISTORY_STATE_VERSION - 1 }).await;
    apply(&mut disk, Mutation::CreateProject { project: at(0).project }).await;
    for environment in [at(0), at(1)] {
        apply(&mut disk, Mutation::CreateEnvironment { environment }).await;
    }
    let mut begun = None;
    for step in steps {
        if let Step::Apply(mutation) = step {
            apply(&mut disk, *mutation).await;
        } else if let Some(capture) = begun.take() {
            disk.store.write_snapshot(&capture, &disk.store.lock_snapshots().await).unwrap();
            assert_equals_reopened(&disk).await;
        } else {
            begun = Some(disk.store.capture(&disk.applied));
        }
    }
    assert_equals_reopened(&disk).await;
}

proptest! {
    #![proptest_config(ProptestConfig { max_shrink_iters: 200, ..ProptestConfig::with_cases(16) })]

    #[test]
    fn running_store_has_the_figures_of_a_reopened_one(
        steps in prop::collection::vec((0..40_u8, 0..2_usize, 0..12_u8), 1..120),
    ) {
        run(steps.into_iter().map(|(kind, environment, number)| step(kind, at(environment), number)));
    }
}
