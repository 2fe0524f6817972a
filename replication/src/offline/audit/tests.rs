//! Bytes that are changed on the disk of a node that ran.
#![allow(clippy::unwrap_used)]

use std::fs;
use std::net::TcpListener;
use std::time::Duration;

use meridian_model::{Mutation, RequestId};
use tempfile::TempDir;

use super::*;
use crate::options::Options;

/// Records of a node under test.
const RECORDS: u64 = 24;

async fn begin(temp: &TempDir) -> Handle {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let handle = crate::start(Options::lone(&listener, temp.path()), listener).unwrap();
    while !handle.state.raft.is_leader() {
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    handle
}

/// Makes as many records.
async fn record(handle: &Handle) {
    let before = handle.catalog().view().directory.audit_head().sequence;
    for n in before + 1..=before + RECORDS {
        let text = format!("note number {n}, {}", "so that it takes some room ".repeat(5));
        let id = RequestId(u128::from(n).to_be_bytes());
        let (actor, origin) = ("ada".to_owned(), "192.0.2.1:4711".to_owned());
        let mutation = Mutation::Note { text };
        handle.propose(id, actor, origin, mutation, Duration::from_secs(10)).await.unwrap();
    }
}

/// A node that ran and was stopped, with all of its records in the log and in a snapshot file.
async fn stopped() -> (TempDir, Directory) {
    let temp = tempfile::tempdir().unwrap();
    let handle = begin(&temp).await;
    record(&handle).await;
    handle.export().await.unwrap();
    let directory = handle.catalog().view().directory.clone();
    handle.stop().await;
    (temp, directory)
}

fn log_file(temp: &TempDir) -> PathBuf {
    temp.path().join("group-1/log/r-00_000_000_000_000_000_000.wal")
}

fn find(haystack: &[u8], needle: &[u8]) -> Vec<usize> {
    haystack.windows(needle.len()).enumerate().filter(|(_, at)| *at == needle).map(|(at, _)| at).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_running_node_reads_its_disk_and_not_its_memory() {
    let temp = tempfile::tempdir().unwrap();
    let handle = begin(&temp).await;
    record(&handle).await;
    let head = handle.catalog().view().directory.audit_head();
    let verdict = handle.verify_audit(0).await.unwrap();
    assert_eq!(verdict.problem, None);
    assert_eq!((verdict.first_sequence, verdict.last_sequence), (1, head.sequence));
    assert_eq!(verdict.hash, Some(head.hash));
    let third = handle.verify_audit(3).await.unwrap().hash;
    assert_eq!(third, handle.catalog().view().directory.audit(0).nth(2).map(|(_, link)| link.hash()));
    assert_eq!(handle.verify_audit(head.sequence + 9).await.unwrap().hash, None);

    let file = log_file(&temp);
    let mut bytes = fs::read(&file).unwrap();
    let places = find(&bytes, b"note number 7,");
    assert!(!places.is_empty());
    for at in places {
        bytes[at] ^= 1;
    }
    fs::write(&file, bytes).unwrap();
    let problem = handle.verify_audit(0).await.unwrap().problem.unwrap();
    // The first record is the raise of the state version.
    assert_eq!(problem.sequence, Some(8), "{problem}");
    handle.stop().await;
}

/// Entries that are decided while it is checked raise no alarm.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn check_during_writes_finds_no_problem() {
    let temp = tempfile::tempdir().unwrap();
    let handle = begin(&temp).await;
    let working = handle.clone();
    let work = tokio::spawn(async move {
        loop {
            record(&working).await;
        }
    });
    for _ in 0..3 {
        let verdict = handle.verify_audit(0).await.unwrap();
        assert_eq!(verdict.problem, None);
    }
    work.abort();
    handle.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn second_concurrent_check_is_refused() {
    let temp = tempfile::tempdir().unwrap();
    let handle = begin(&temp).await;
    let lock = handle.state.store.lock_snapshots().await;
    let (first, second, ()) =
        futures::join!(handle.verify_audit(0), handle.verify_audit(0), async { drop(lock) });
    assert_eq!(first.unwrap().problem, None);
    assert!(matches!(second, Err(ReadError::Busy)), "{second:?}");
    handle.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn stopped_node_with_flipped_log_byte_names_the_record() {
    let (temp, _) = stopped().await;
    let handle = begin(&temp).await;
    record(&handle).await;
    let head = handle.catalog().view().directory.audit_head();
    handle.stop().await;
    let verdict = || verify_stopped(temp.path()).unwrap().catalog;
    assert_eq!((verdict().problem, verdict().hash), (None, Some(head.hash)));

    let file = log_file(&temp);
    let sound = fs::read(&file).unwrap();
    for sequence in head.sequence - RECORDS + 1..=head.sequence {
        let mut changed = sound.clone();
        changed[find(&sound, format!("note number {sequence},").as_bytes())[0] + 20] ^= 1 << (sequence % 8);
        fs::write(&file, &changed).unwrap();
        assert_eq!(verdict().problem.unwrap().sequence, Some(sequence));
        assert_eq!(fs::read(&file).unwrap(), changed, "the check repairs nothing");
    }
}

/// Each file is intact by itself, so only the memory shows the difference.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn log_of_another_history_differs_from_memory() {
    let ((_, memory), (other, _)) = (stopped().await, stopped().await);
    let problem = verify_running(None, &other.path().join("group-1/log"), &memory, 0).problem.unwrap();
    assert_eq!((problem.sequence, problem.why.contains("was changed")), (Some(1), true), "{problem}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_flipped_byte_of_a_snapshot_is_found() {
    let (temp, directory) = stopped().await;
    let (path, _) = verify_stopped(temp.path()).unwrap().snapshot.unwrap();
    let sound = fs::read(&path).unwrap();
    let verdict = || verify_stopped(temp.path()).unwrap().snapshot.unwrap().1;
    for (sequence, link) in directory.audit(0) {
        let row = wire::audit_row(link);
        let [at] = find(&sound, &row)[..] else { panic!("record {sequence} is there once") };
        let mut changed = sound.clone();
        changed[at + (sequence as usize * 53) % row.len()] ^= 1 << (sequence % 8);
        fs::write(&path, changed).unwrap();
        assert_eq!(verdict().problem.unwrap().sequence, Some(sequence));
    }
    // Elsewhere in the file.
    let mut changed = sound.clone();
    *changed.last_mut().unwrap() ^= 1;
    fs::write(&path, changed).unwrap();
    let problem = verdict().problem.unwrap();
    assert_eq!(
        (problem.sequence, problem.why.starts_with("the records are whole")),
        (None, true),
        "{problem}"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_data_of_a_running_node_is_left_alone() {
    let temp = tempfile::tempdir().unwrap();
    let handle = begin(&temp).await;
    let refused = verify_stopped(temp.path()).unwrap_err().to_string();
    assert!(refused.contains("in use by another process"), "{refused}");
    handle.stop().await;
    assert!(verify_stopped(&temp.path().join("nothing")).is_err());
}
