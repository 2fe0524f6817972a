//! Snapshots, purging and replay on a member that runs alone.
#![allow(clippy::unwrap_used)]

use std::fs;
use std::net::TcpListener;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use meridian_model::rollout::{Overrides, Pace, Policy, Step};
use meridian_model::{Document, EnvironmentRef, Format, Mutation, RequestId};
use meridian_testing::DEADLINE;
use openraft::storage::{IOFlushed, RaftLogStorage as _, RaftStateMachine as _};

use super::disk::Disk;
use super::machine::StateMachine;
use super::publisher::Publisher;
use crate::reads::catalog::{Catalog, View};
use crate::storage::identity::DataDir;
use crate::storage::snapshot::newest_first;
use crate::types::{Entry, EntryPayload, LeaderId, LogId};
use crate::{Handle, Options, ProposeError, StartError};

fn shop() -> EnvironmentRef {
    EnvironmentRef::parse("shop", "live").unwrap()
}

fn start(dir: &Path) -> Result<Handle, StartError> {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    crate::start(Options::lone(&listener, dir), listener)
}

async fn until(what: &str, holds: impl Fn() -> bool) {
    let poll = async {
        while !holds() {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    tokio::time::timeout(DEADLINE, poll).await.expect(what);
}

async fn propose(handle: &Handle, mutation: Mutation) {
    until("the member leads", || handle.state.raft.is_leader()).await;
    let id = RequestId(uuid::Uuid::new_v4().into_bytes());
    handle.propose(id, "test".to_owned(), String::new(), mutation, DEADLINE).await.unwrap();
}

async fn with_environment(dir: &Path) -> Handle {
    let handle = start(dir).unwrap();
    propose(&handle, Mutation::CreateProject { project: shop().project }).await;
    propose(&handle, Mutation::CreateEnvironment { environment: shop() }).await;
    handle
}

/// Publishes one incompressible document `times` times. The log grows each time, the state only once.
async fn publish(handle: &Handle, bytes: usize, times: usize) {
    let mut noise = vec![0; bytes];
    fastrand::Rng::new().fill(&mut noise);
    let (document, message) = (Document::seal(Format::Json, noise.into()), String::new());
    let publish = Mutation::Publish {
        environment: shop(),
        document,
        expect_version: None,
        message,
        keep_format: false,
        settled: None,
        pace: Default::default(),
        overrides: Default::default(),
    };
    for _ in 0..times {
        propose(handle, publish.clone()).await;
    }
}

async fn assert_releases(handle: &Handle, count: u64) {
    let view = handle.catalog().view();
    assert_eq!(view.served(&shop()).unwrap().release.version, count);
    for version in 1..=count {
        let release = view.directory.release(&shop(), version).unwrap();
        let document = handle.document(release).await.unwrap().unwrap();
        assert_eq!((document.digest, document.open().is_ok()), (release.digest, true));
    }
}

#[tokio::test]
async fn replay_restores_the_state_and_counts_no_arrivals() {
    let temp = tempfile::tempdir().unwrap();
    let handle = with_environment(temp.path()).await;
    publish(&handle, 100, 1).await;
    handle.export().await.unwrap();
    publish(&handle, 100, 2).await;
    assert_eq!(handle.catalog().take_arrivals().last.len(), 3);
    handle.stop().await;
    let (before, stored) = (handle.catalog().view(), handle.storage());

    let handle = start(temp.path()).unwrap();
    assert_releases(&handle, 3).await;
    assert_eq!(handle.catalog().take_arrivals().last.len(), 0);
    assert!(before.directory.audit(0).eq(handle.catalog().view().directory.audit(0).take(6)));
    assert_eq!((handle.storage().documents, handle.storage().document_bytes), (2, stored.document_bytes));
    handle.stop().await;
}

#[tokio::test]
async fn follower_writes_the_next_entry_before_it_applies_the_newest_commit() {
    let temp = tempfile::tempdir().unwrap();
    let disk = Disk::open(DataDir::open(temp.path(), "test", 2).unwrap()).unwrap();
    let (mut log, store) = (disk.log, Arc::new(disk.store));
    let catalog = Arc::new(Catalog::new("eu-west".parse().unwrap(), View::default()));
    let lock = store.lock_machine().await;
    let mut machine =
        StateMachine::new(disk.applied, Arc::new(Publisher::new(catalog)), store, lock).unwrap();
    let leader_id = LeaderId { term: 1, node_id: 1 };
    let entry = |index| Entry { log_id: LogId { leader_id, index }, payload: EntryPayload::Blank };

    log.append([entry(0), entry(1), entry(2)], IOFlushed::noop()).await.unwrap();
    log.save_committed(Some(entry(1).log_id)).await.unwrap();
    for (applied, written) in [(0, None), (1, Some(2))] {
        machine.apply(futures::stream::iter([Ok((entry(applied), None))])).await.unwrap();
        assert_eq!(log.usage().stats().last_index, written, "after entry {applied}");
    }
}

#[tokio::test]
async fn rollout_documents_stay_in_memory_and_survive_restart() {
    let seal = |text: &'static str| Document::seal(Format::Json, text.into());
    let paced = |text, pace| Mutation::Publish {
        environment: shop(),
        document: seal(text),
        expect_version: None,
        message: String::new(),
        keep_format: false,
        settled: None,
        pace,
        overrides: Overrides { reason: "why".into(), ..Overrides::default() },
    };
    let step = |step| Mutation::StepRollout { environment: shop(), version: 2, step, reason: String::new() };
    let in_memory = |handle: &Handle| {
        let (view, at) = (handle.catalog().view(), shop());
        let kept = view.directory.releases(&at, 0..9).filter(|release| view.standby.find(release).is_some());
        kept.map(|release| release.version).collect::<Vec<_>>()
    };
    let temp = tempfile::tempdir().unwrap();
    let handle = with_environment(temp.path()).await;
    propose(&handle, paced("1", Pace::Now)).await;
    propose(&handle, step(Step::Abort)).await;

    let policy =
        Some(Policy { stages: vec![vec!["canary".parse().unwrap()]], bake_s: 60, ..Policy::default() });
    propose(&handle, Mutation::SetRolloutPolicy { name: "default".parse().unwrap(), policy }).await;
    propose(&handle, paced("2", Pace::Policy)).await;
    assert_eq!(in_memory(&handle), [1, 2]);
    propose(&handle, paced("4", Pace::Switch(seal("3").into()))).await;
    assert_eq!(in_memory(&handle), [3, 4]);
    handle.stop().await;

    let handle = start(temp.path()).unwrap();
    propose(&handle, step(Step::Advance { stage: 1 })).await;
    assert_eq!(in_memory(&handle), [3, 4]);
    let staged = handle.catalog().view().directory.environment(&shop()).unwrap().staged.unwrap();
    assert_eq!(handle.catalog().take_arrivals().last[0].published_ms, staged.stage_began_at_ms);
    propose(&handle, step(Step::Abort)).await;
    assert!(in_memory(&handle).is_empty());
    assert_releases(&handle, 5).await;
    handle.export().await.unwrap();
    handle.stop().await;
}

#[tokio::test]
async fn damaged_newest_snapshot_costs_nothing_after_a_purge() {
    let temp = tempfile::tempdir().unwrap();
    let handle = with_environment(temp.path()).await;
    // A transfer postpones automatic snapshots, so these two are the only ones.
    handle.state.peers.sending.note(u64::MAX);
    publish(&handle, 4_000_000, 5).await;
    let older = handle.export().await.unwrap().revision;
    publish(&handle, 4_000_000, 5).await;
    handle.export().await.unwrap();
    until("the log is purged", || handle.state.store.usage.stats().first_index > 0).await;
    assert_eq!(handle.state.store.usage.stats().first_index, older + 1);
    handle.stop().await;

    let snapshots = || newest_first(&handle.state.store.dirs.snapshots).unwrap();
    fs::write(&snapshots()[0], "damaged").unwrap();
    let restarted = start(temp.path()).unwrap();
    assert_releases(&restarted, 10).await;
    until("there are two snapshots again", || restarted.state.store.has_fallback()).await;
    restarted.stop().await;

    snapshots().iter().for_each(|path| fs::write(path, "damaged").unwrap());
    let refused = start(temp.path()).unwrap_err().to_string();
    assert!(refused.contains("meridian member remove 1"), "{refused}");
}

#[tokio::test]
async fn failed_snapshot_raises_an_alarm_and_is_retried() {
    let temp = tempfile::tempdir().unwrap();
    let handle = with_environment(temp.path()).await;
    let dir = &handle.state.store.dirs.snapshots;
    fs::remove_dir(dir).unwrap();
    // A file system without free blocks.
    std::os::unix::fs::symlink("/proc", dir).unwrap();
    publish(&handle, 4_000_000, 5).await;
    until("the alarm is raised", || handle.storage().snapshot_postponed).await;
    let refused = handle.export().await.unwrap_err().to_string();
    assert!(refused.contains("free space"), "{refused}");
    publish(&handle, 100, 1).await;
    assert_releases(&handle, 6).await;
    assert!(handle.readiness().is_ready());

    fs::remove_file(dir).unwrap();
    fs::create_dir(dir).unwrap();
    until("the alarm ends", || !handle.storage().snapshot_postponed).await;
    assert!(handle.storage().snapshot_index > 0);
    handle.stop().await;
}

/// A snapshot from the leader can arrive while the member writes an older one of its own.
#[tokio::test]
async fn older_snapshot_does_not_replace_a_newer_one() {
    let temp = tempfile::tempdir().unwrap();
    let handle = with_environment(temp.path()).await;
    handle.export().await.unwrap();
    let older = handle.state.store.newest_snapshot().unwrap();
    publish(&handle, 100, 1).await;
    let newer = handle.export().await.unwrap().revision;
    handle.state.store.install(&older).unwrap();
    assert_eq!(handle.storage().snapshot_index, newer);
    assert_releases(&handle, 1).await;
    handle.stop().await;
}

#[tokio::test]
async fn raft_panic_leaves_the_member_ready_and_restarts_raft() {
    let temp = tempfile::tempdir().unwrap();
    let handle = with_environment(temp.path()).await;
    publish(&handle, 100, 1).await;
    until("the member is ready", || handle.readiness().is_ready()).await;
    let engine = handle.state.raft.engine().unwrap();
    engine.external_request(|_| panic!("as an assertion of openraft would")).await.unwrap();
    until("Raft restarts", || {
        assert!(handle.readiness().is_ready() && handle.catalog().view().served(&shop()).is_some());
        handle.storage().raft_restarts == 1
    })
    .await;
    publish(&handle, 100, 1).await;
    assert_releases(&handle, 2).await;
    handle.stop().await;
}

#[tokio::test]
async fn damage_found_while_running_is_repaired_from_the_log() {
    let temp = tempfile::tempdir().unwrap();
    let handle = with_environment(temp.path()).await;
    publish(&handle, 100, 1).await;
    handle.export().await.unwrap();
    fs::write(handle.state.store.newest_snapshot().unwrap().path(), "damaged").unwrap();
    let view = handle.catalog().view();
    handle.document(view.directory.release(&shop(), 1).unwrap()).await.unwrap_err();
    until("Raft restarts", || handle.storage().raft_restarts == 1).await;
    assert_releases(&handle, 1).await;
    handle.stop().await;
}

#[tokio::test]
async fn member_whose_log_was_deleted_or_cut_stays_read_only() {
    for is_deleted in [true, false] {
        let temp = tempfile::tempdir().unwrap();
        let handle = with_environment(temp.path()).await;
        let chunk = handle.state.store.dirs.log.join("r-00_000_000_000_000_000_000.wal");
        if is_deleted { fs::remove_file(chunk) } else { fs::write(chunk, "x") }.unwrap();
        handle.state.raft.suspend("the disk is full".to_owned());
        until("the loss is named", || handle.status().read_only.contains("new node id")).await;
        assert_eq!(handle.storage().raft_restarts, 0);
        handle.stop().await;
    }
}

/// A follower applies committed entries before its own sync, so its view can be ahead of its disk.
#[tokio::test]
async fn view_ahead_of_the_disk_never_goes_back() {
    let temp = tempfile::tempdir().unwrap();
    let handle = with_environment(temp.path()).await;
    handle.state.raft.suspend("a sync failed".to_owned());
    let stopped = handle.state.store.lock_machine().await;
    let mut view = (*handle.catalog().view()).clone();
    view.revision += 20;
    handle.catalog().replace(view.clone());
    drop(stopped);
    for _ in 0..20 {
        publish(&handle, 100, 1).await;
        assert!(handle.catalog().revision() >= view.revision);
    }
    assert_releases(&handle, 20).await;
    handle.stop().await;
}

#[tokio::test]
async fn proposal_behind_a_full_backlog_is_refused_and_ticks_continue() {
    let temp = tempfile::tempdir().unwrap();
    let handle = with_environment(temp.path()).await;
    // Each write that ends takes one of these off the backlog.
    (0..1_000).for_each(|_| handle.state.store.flushes.enqueue(std::time::Instant::now(), 1 << 20));
    let (id, timeout) = (RequestId([1; 16]), Duration::from_millis(50));
    let refused = handle.propose(id, String::new(), String::new(), Mutation::Settle, timeout).await;
    assert!(matches!(refused, Err(ProposeError::SlowDisk { .. })), "{refused:?}");
    let revision = handle.catalog().revision();
    until("a tick is applied", || handle.catalog().revision() > revision).await;
    assert_eq!(handle.outcome(id, DEADLINE).await.unwrap().0, None);
    (0..1_000).for_each(|_| handle.state.store.flushes.dequeue());
    publish(&handle, 100, 1).await;
    handle.stop().await;
}

/// Unpacks files of `tests/released`, each of which is compressed.
fn unpack(from: &Path, to: &Path) {
    if from.is_file() {
        return fs::write(to, zstd::decode_all(fs::File::open(from).unwrap()).unwrap()).unwrap();
    }
    fs::create_dir_all(to).unwrap();
    for name in crate::storage::files::names(from).unwrap() {
        unpack(&from.join(&name), &to.join(&name));
    }
}

#[tokio::test]
async fn released_catalog_replaces_a_damaged_snapshot() {
    let temp = tempfile::tempdir().unwrap();
    unpack(&Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/released/data-1"), temp.path());
    let open = || Disk::open(DataDir::open_existing(temp.path()).unwrap()).unwrap();
    let mut disk = open();
    let (replayed, snapshot) = (disk.applied.clone(), disk.store.newest_snapshot().unwrap());
    disk.log.purge(snapshot.meta().last).await.unwrap();
    disk.store.close().await;
    drop(disk);
    fs::write(snapshot.path(), "damaged").unwrap();
    assert!(open().applied.state == replayed.state, "a replay decides as the release did");

    let handle = start(temp.path()).unwrap();
    assert_releases(&handle, 2).await;
    until("the catalog is removed", || !handle.state.store.dirs.legacy_catalog.exists()).await;
    handle.stop().await;
}
