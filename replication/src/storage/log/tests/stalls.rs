//! No call of openraft waits for raft-log, and the log is the same wherever its writes are.

use std::sync::mpsc;
use std::thread;

use futures::{FutureExt as _, TryStreamExt as _};

use super::super::writer::InPlace;
use super::*;

/// Holds raft-log until it is dropped, as a slow sync of the directory or a slow read does.
struct Stall {
    _release: mpsc::Sender<()>,
}

impl Stall {
    fn begin(store: &LogStore, is_reader: bool) -> Self {
        let shared = store.shared.clone();
        let (release, released) = mpsc::channel();
        let (hold, held) = mpsc::channel();
        thread::spawn(move || {
            let _reading = is_reader.then(|| shared.engine.read());
            let _writing = (!is_reader).then(|| shared.engine.write());
            hold.send(()).unwrap();
            // A call that waits for this thread fails its test after the timeout.
            let _ = released.recv_timeout(Duration::from_secs(60));
        });
        held.recv().unwrap();
        Self { _release: release }
    }
}

/// Runs a call that must not wait, and then lets the writer run on this thread.
async fn at_once<T>(call: impl Future<Output = io::Result<T>>) -> T {
    let result = call.now_or_never().expect("the call waits").unwrap();
    tokio::task::yield_now().await;
    result
}

#[tokio::test]
async fn stalled_disk_delays_only_the_report_of_a_write() {
    for is_reader in [true, false] {
        let dir = tempfile::tempdir().unwrap();
        let mut store = open(dir.path());
        append(&mut store, entries(1, 0..=49, 300)).await.unwrap();

        let stall = Stall::begin(&store, is_reader);
        let (sender, mut durable) = TypeConfig::oneshot();
        at_once(store.append(entries(1, 50..=59, 300), IOFlushed::noop())).await;
        at_once(store.truncate_after(Some(id(1, 39)))).await;
        at_once(store.append(entries(2, 40..=99, 300), IOFlushed::signal(sender))).await;
        at_once(store.save_committed(Some(id(2, 90)))).await;
        at_once(store.purge(id(1, 9))).await;
        let new = entries(2, 40..=99, 300);
        assert_eq!(at_once(store.limited_get_log_entries(40, 100)).await, new);
        assert_eq!(at_once(store.entries_stream(40..).await.try_collect::<Vec<_>>()).await, new);
        assert_eq!(first_and_last(&store).await, (Some(id(1, 9)), Some(id(2, 99))));
        assert!((&mut durable).now_or_never().is_none(), "reported before it was written");
        assert!(store.shared.engine.is_locked(), "a call has waited for the end of the stall");

        drop(stall);
        durable.await.unwrap().unwrap();
        store.sync().await.unwrap();
        let copy = crash(dir.path());
        for store in [store, open(copy.path())] {
            assert_eq!(all(&store).await, [entries(1, 10..=39, 300), new.clone()].concat());
            assert_eq!(store.committed(), Some(id(2, 90)));
        }
    }
}

#[tokio::test]
async fn write_in_place_never_begins_a_file() {
    let dir = tempfile::tempdir().unwrap();
    let mut store = open(dir.path());
    let mut random = fastrand::Rng::with_seed(1);
    let mut in_place = 0;
    // This leader takes the most bytes in a record.
    let leader_id = LeaderId { term: u64::MAX, node_id: u64::MAX };
    for index in 0..500 {
        let log_id = LogId { leader_id, index };
        let entry = Entry { log_id, ..entries(1, 0..=0, random.usize(..400)).remove(0) };
        let files = chunks(dir.path()).len();
        // Nothing here yields, so the writer's task never runs.
        store.append([entry], IOFlushed::noop()).await.unwrap();
        store.save_committed(Some(log_id)).await.unwrap();
        match store.shared.write_in_place() {
            InPlace::Written(ended) => {
                assert!(ended.is_some() && chunks(dir.path()).len() == files, "entry {index}");
                in_place += 1;
            }
            InPlace::MayBlock => assert!(store.shared.write_blocking().is_some()),
        }
    }
    assert!(in_place > 400 && chunks(dir.path()).len() > 20, "{in_place} writes in place");
}

#[tokio::test]
async fn reads_show_each_write_at_once_wherever_it_is() {
    for seed in 0..20 {
        let dir = tempfile::tempdir().unwrap();
        let mut store = open(dir.path());
        let mut random = fastrand::Rng::with_seed(seed);
        let mut expected = entries(1, 0..=0, 10);
        append(&mut store, expected.clone()).await.unwrap();
        for term in 2..100 {
            let kept = random.usize(..expected.len());
            match random.u8(..8) {
                0 => {
                    store.truncate_after(Some(expected[kept].log_id)).await.unwrap();
                    expected.truncate(kept + 1);
                }
                1 if kept > 0 => {
                    store.purge(expected[kept - 1].log_id).await.unwrap();
                    expected.drain(..kept);
                }
                2 => store.sync().await.unwrap(),
                _ => {
                    let next = expected.last().unwrap().log_id.index + 1;
                    let new = entries(term, next..=next + random.u64(..5), random.usize(..600));
                    store.append(new.clone(), IOFlushed::noop()).await.unwrap();
                    expected.extend(new);
                }
            }
            assert_eq!(all(&store).await, expected, "seed {seed}, step {term}");
        }
        store.sync().await.unwrap();
        drop(store);
        assert_eq!(all(&open(dir.path())).await, expected, "seed {seed}, reopened");
    }
}
