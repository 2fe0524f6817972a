//! Bytes that are changed on the disk of a node that ran.
#![allow(clippy::unwrap_used)]

use std::fs;
use std::net::TcpListener;

use futures::FutureExt as _;
use meridian_model::audit::Link;
use meridian_model::{Mutation, RequestId};
use tempfile::TempDir;

use super::*;
use crate::options::Options;

/// Records of a node under test.
const RECORDS: u64 = 24;

async fn begin(temp: &TempDir) -> Handle {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let handle = crate::start(Options::lone(&listener, temp.path()), listener).unwrap();
    while !handle.state.leads() {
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

/// A node that ran and was stopped, with all of its records in the catalog and in a snapshot file.
async fn stopped() -> (TempDir, Directory) {
    let temp = tempfile::tempdir().unwrap();
    let handle = begin(&temp).await;
    record(&handle).await;
    handle.export().await.unwrap();
    let directory = handle.catalog().view().directory.clone();
    handle.stop().await;
    (temp, directory)
}

fn catalog_file(temp: &TempDir) -> PathBuf {
    let catalog = temp.path().join("group-1/catalog");
    let current = fs::read_to_string(catalog.join("CURRENT")).unwrap();
    catalog.join(current.trim()).join("db")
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
    assert_eq!(third, handle.catalog().view().directory.audit_link(3).map(|link| link.hash()));
    assert_eq!(handle.verify_audit(head.sequence + 9).await.unwrap().hash, None);

    let file = catalog_file(&temp);
    let mut bytes = fs::read(&file).unwrap();
    let places = find(&bytes, b"note number 7,");
    assert!(!places.is_empty());
    for at in places {
        bytes[at] ^= 1;
    }
    fs::write(&file, bytes).unwrap();
    let problem = handle.verify_audit(0).await.unwrap().problem.unwrap();
    assert_eq!(problem.sequence, Some(7), "{problem}");
    handle.stop().await;
}

/// Entries that are decided while it is checked raise no alarm.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_works_is_checked() {
    let temp = tempfile::tempdir().unwrap();
    let handle = begin(&temp).await;
    let working = handle.clone();
    let work = tokio::spawn(async move {
        loop {
            record(&working).await;
        }
    });
    for _ in 0..3 {
        let verdict = handle.verify_audit_once(0).await.unwrap();
        assert_eq!(verdict.problem, None);
    }
    work.abort();
    handle.stop().await;
}

/// Otherwise one could have a copy made for each call that is broken off.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_check_that_nobody_waits_for_keeps_its_turn() {
    let temp = tempfile::tempdir().unwrap();
    let handle = begin(&temp).await;
    record(&handle).await;
    assert!(handle.verify_audit(0).now_or_never().is_none());
    let mut checked = handle.verify_audit(0).await;
    assert!(matches!(checked, Err(ReadError::Busy)), "{checked:?}");
    while matches!(checked, Err(ReadError::Busy)) {
        tokio::time::sleep(Duration::from_millis(10)).await;
        checked = handle.verify_audit(0).await;
    }
    assert_eq!(checked.unwrap().problem, None);
    handle.stop().await;
}

fn problem_of(temp: &TempDir) -> Option<Problem> {
    verify_stopped(temp.path()).unwrap().catalog.unwrap().problem
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_flipped_byte_of_a_stopped_node_is_found() {
    let (temp, directory) = stopped().await;
    let report = verify_stopped(temp.path()).unwrap();
    let whole = report.catalog.unwrap();
    assert_eq!((whole.problem, whole.last_sequence), (None, directory.audit_head().sequence));
    assert_eq!(report.snapshot.unwrap().1.problem, None);

    let file = catalog_file(&temp);
    let sound = fs::read(&file).unwrap();
    for (sequence, link) in directory.audit(0) {
        let row = wire::audit_row(link);
        let copies = find(&sound, &row);
        assert!(!copies.is_empty(), "record {sequence} is not in the file");
        // Another copy and another byte each time: in the hash, in the record, at the ends.
        let at = copies[sequence as usize % copies.len()] + (sequence as usize * 53) % row.len();
        let mut changed = sound.clone();
        changed[at] ^= 1 << (sequence % 8);
        fs::write(&file, &changed).unwrap();
        let problem = problem_of(&temp).unwrap();
        assert_eq!(problem.sequence, Some(sequence), "{problem}");
        assert_eq!(fs::read(&file).unwrap(), changed, "nothing is repaired");
    }
    fs::write(&file, &sound).unwrap();
    assert_eq!(problem_of(&temp), None);
    let left = fs::read_dir(temp.path().join("group-1/catalog")).unwrap().count();
    assert_eq!(left, 2, "the copy is gone: CURRENT and one generation are left");
}

/// The engine answers damage by going back to what it had before: whole, and less.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_engine_that_went_back_is_found_without_a_snapshot() {
    let (temp, directory) = stopped().await;
    fs::remove_dir_all(temp.path().join("group-1/snapshots")).unwrap();
    assert_eq!(problem_of(&temp), None);
    let file = catalog_file(&temp);
    let sound = fs::read(&file).unwrap();
    for (sequence, link) in directory.audit(0) {
        for at in find(&sound, &wire::audit_row(link)) {
            let mut changed = sound.clone();
            changed[at + 40] ^= 1;
            fs::write(&file, changed).unwrap();
            let problem = problem_of(&temp);
            assert!(problem.is_some(), "record {sequence} at {at}");
        }
    }
}

/// A record that somebody wrote anew with all checksums right breaks the chain, whether or not a snapshot tells.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_record_that_is_written_anew_is_found() {
    let (temp, directory) = stopped().await;
    let link = directory.audit_link(9).unwrap();
    let needle = b"ada".as_slice();
    let mut record = link.record.to_vec();
    let at = find(&record, needle)[0];
    record[at..at + 3].copy_from_slice(b"eve");
    let changed = Link { previous_hash: link.previous_hash, record: record.into() };
    let generation = catalog_file(&temp).parent().unwrap().to_owned();
    sled::rewrite(&generation, &RowKey::Audit(9).encode(), &wire::audit_row(&changed));
    let problem = problem_of(&temp).unwrap();
    assert_eq!((problem.sequence, problem.why.contains("elsewhere")), (Some(9), true), "{problem}");

    fs::remove_dir_all(temp.path().join("group-1/snapshots")).unwrap();
    let problem = problem_of(&temp).unwrap();
    assert_eq!((problem.sequence, problem.why.contains("the chain goes on")), (Some(9), true), "{problem}");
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
