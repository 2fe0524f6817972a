//! Disks that a crash left between a snapshot and the log.
#![allow(clippy::unwrap_used)]

use std::collections::{BTreeMap, BTreeSet};
use std::net::TcpListener;
use std::ops::RangeInclusive;
use std::path::Path;

use meridian_model::{Command, Mutation, wire};
use openraft::storage::{IOFlushed, RaftLogReader as _, RaftLogStorage as _};

use super::*;
use crate::Options;
use crate::offline::audit::verify_stopped;
use crate::offline::recovery::Stopped;
use crate::types::{
    EncodedCommand, EntryPayload, LeaderId, LogId, Member, Membership, StoredMembership, Vote,
};

/// Each log begins with the entries of term 1 up to this index, which are committed.
const COMMITTED: u64 = 4;

/// The snapshot ends here.
const SNAPSHOT: LogId = id(3, 10);

/// The uncommitted entries after [`COMMITTED`]: their term, and the last index.
const TAILS: [(u64, u64); 7] = [(2, 20), (2, 10), (2, 7), (4, 20), (4, 10), (4, 7), (3, 9)];

const fn id(term: u64, index: u64) -> LogId {
    LogId { leader_id: LeaderId { term, node_id: 2 }, index }
}

fn vote(term: u64, committed: bool) -> Vote {
    Vote { leader_id: id(term, 0).leader_id, committed }
}

fn open(dir: &Path) -> Disk {
    Disk::open(DataDir::open(dir, "test", 1).unwrap()).unwrap()
}

async fn append(log: &mut LogStore, term: u64, indexes: RangeInclusive<u64>) {
    let entries = indexes.map(|index| Entry { log_id: id(term, index), payload: EntryPayload::Blank });
    log.append(entries.collect::<Vec<_>>(), IOFlushed::noop()).await.unwrap();
}

/// A log with a tail, and a snapshot of which the log knows nothing. In the snapshot node 1 is the only voter.
async fn with_tail(dir: &Path, term: u64, end: u64) -> Disk {
    let mut disk = open(dir);
    disk.log.save_vote(&vote(term, true)).await.unwrap();
    append(&mut disk.log, 1, 0..=COMMITTED).await;
    disk.log.save_committed(Some(id(1, COMMITTED))).await.unwrap();
    append(&mut disk.log, term, COMMITTED + 1..=end).await;
    let own = Member { incarnation: disk.data_dir.incarnation(), ..Member::default() };
    let membership = Membership::new(vec![BTreeSet::from([1])], BTreeMap::from([(1, own)])).unwrap();
    let membership = StoredMembership::new(Some(SNAPSHOT), membership);
    let applied = AppliedState { last: Some(SNAPSHOT), membership, ..AppliedState::default() };
    applied.save(&disk.store.snapshots, &disk.store.dirs.snapshots, |_| unreachable!()).unwrap();
    disk
}

async fn close(disk: Disk) {
    disk.store.close().await;
}

async fn purged_and_last(disk: &mut Disk) -> (Option<LogId>, Option<LogId>) {
    let state = disk.log.get_log_state().await.unwrap();
    (state.last_purged_log_id, state.last_log_id)
}

#[tokio::test]
async fn node_killed_after_receiving_a_snapshot_starts_and_commits() {
    for (term, end) in TAILS {
        let temp = tempfile::tempdir().unwrap();
        close(with_tail(temp.path(), term, end).await).await;
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let handle = crate::start(Options::lone(&listener, temp.path()), listener).unwrap();
        let committed = handle.catalog().reached(SNAPSHOT.index + 1);
        tokio::time::timeout(std::time::Duration::from_secs(60), committed).await.unwrap();
        handle.stop().await;
        let next = open(temp.path()).log.entry(SNAPSHOT.index + 1).unwrap().unwrap();
        assert_eq!(next.log_id.leader_id.node_id, 1, "the tail up to {end} of term {term} was committed");
    }
}

#[tokio::test]
async fn log_that_lacks_the_snapshot_begins_after_it_and_keeps_a_later_vote() {
    for (term, end) in TAILS {
        let temp = tempfile::tempdir().unwrap();
        close(with_tail(temp.path(), term, end).await).await;
        let expected_vote = if term < 3 { vote(3, false) } else { vote(term, true) };
        for _start in 0..2 {
            let mut disk = open(temp.path());
            assert_eq!(disk.applied.last, Some(SNAPSHOT));
            assert_eq!(purged_and_last(&mut disk).await, (Some(SNAPSHOT), Some(SNAPSHOT)), "{term}, {end}");
            assert_eq!(disk.log.read_vote().await.unwrap(), Some(expected_vote));
            close(disk).await;
        }
    }
}

/// The node may have acknowledged them.
#[tokio::test]
async fn uncommitted_entries_that_follow_the_snapshot_stay() {
    let temp = tempfile::tempdir().unwrap();
    close(with_tail(temp.path(), 3, 20).await).await;
    assert_eq!(purged_and_last(&mut open(temp.path())).await, (None, Some(id(3, 20))));
}

/// Release 5b7822e starts on a contradicted tail of a later term, and appends the leader's entries to it.
#[tokio::test]
async fn committed_entries_after_a_contradicted_one_stay() {
    let temp = tempfile::tempdir().unwrap();
    let mut disk = with_tail(temp.path(), 4, 10).await;
    append(&mut disk.log, 5, 11..=15).await;
    disk.log.save_committed(Some(id(5, 12))).await.unwrap();
    close(disk).await;
    let mut disk = open(temp.path());
    assert_eq!(disk.applied.last, Some(id(5, 12)));
    assert_eq!(purged_and_last(&mut disk).await, (Some(SNAPSHOT), Some(id(5, 15))));
}

#[tokio::test]
async fn offline_tools_and_a_read_only_start_ignore_a_contradicted_tail() {
    for (term, end) in TAILS {
        let temp = tempfile::tempdir().unwrap();
        close(with_tail(temp.path(), term, end).await).await;
        let check = move || {
            let store = Store::new(&DataDir::open_existing(temp.path()).unwrap());
            assert_eq!(restore_read_only(&store).unwrap().last, Some(SNAPSHOT));
            assert_eq!(verify_stopped(temp.path()).unwrap().catalog.problem, None);
            let inspection = Stopped::open(temp.path()).unwrap().inspection().clone();
            assert_eq!(inspection.last, inspection.snapshot, "{term}, {end}");
            assert_eq!(verify_stopped(temp.path()).unwrap().catalog.problem, None);
        };
        tokio::task::spawn_blocking(check).await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn log_of_a_newer_release_is_refused_as_newer() {
    let raise = Command::by_cluster("cluster", Mutation::RaiseStateVersion { version: 99 }, 0);
    // A command of an unknown kind decodes as one without a mutation.
    let unknown = bytes::Bytes::from_static(b"\xfa\x7f\x00");
    for (body, why) in
        [(wire::encode_command(&raise), "it has state version 99"), (unknown, "does not know its command")]
    {
        let dir = tempfile::tempdir().unwrap();
        let mut disk = open(dir.path());
        disk.log.save_vote(&vote(1, true)).await.unwrap();
        append(&mut disk.log, 1, 0..=0).await;
        let entry = Entry { log_id: id(1, 1), payload: EntryPayload::Normal(EncodedCommand(body)) };
        disk.log.append([entry], IOFlushed::noop()).await.unwrap();
        disk.log.save_committed(Some(id(1, 1))).await.unwrap();
        close(disk).await;

        let error = Disk::open(DataDir::open(dir.path(), "test", 1).unwrap()).err().unwrap();
        let text = error.to_string();
        assert!(text.starts_with("log entry 1 is from a newer release") && text.contains(why), "{text}");
        assert!(!error.is_damage());
    }
}
