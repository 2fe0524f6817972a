#![allow(clippy::unwrap_used)]

mod damage;
mod reads;
mod reopen;
mod stalls;
mod suite;
mod writes;

use std::fs;
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};
use std::time::Duration;

use bytes::Bytes;
use openraft::storage::RaftLogReader as _;
use tempfile::TempDir;

use super::*;
use crate::types::{EncodedCommand, EntryPayload, LeaderId};

/// Small enough that a test crosses many chunks and misses the cache.
const SMALL: Bounds = Bounds { chunk_bytes: 4096, cache_bytes: 4096, tail_bytes: 1024 };

fn id(term: u64, index: u64) -> LogId {
    LogId { leader_id: LeaderId { term, node_id: 1 }, index }
}

fn vote(term: u64, node_id: u64, committed: bool) -> Vote {
    Vote { leader_id: LeaderId { term, node_id }, committed }
}

/// Entries whose bytes follow from term and index.
fn entries(term: u64, indices: RangeInclusive<u64>, bytes: usize) -> Vec<Entry> {
    let entry = |index: u64| {
        let fill = (term as u8).wrapping_mul(31).wrapping_add(index as u8);
        let payload = EntryPayload::Normal(EncodedCommand(Bytes::from(vec![fill; bytes])));
        Entry { log_id: id(term, index), payload }
    };
    indices.map(entry).collect()
}

/// A log that may be purged without a snapshot.
fn open_with(dir: &Path, bounds: Bounds) -> LogStore {
    let store = LogStore::open_with(dir, bounds).unwrap();
    store.allow_purge(u64::MAX);
    store
}

fn open(dir: &Path) -> LogStore {
    open_with(dir, SMALL)
}

/// Appends and waits until that is durable.
async fn append(store: &mut LogStore, entries: Vec<Entry>) -> io::Result<()> {
    let (sender, durable) = TypeConfig::oneshot();
    store.append(entries, IOFlushed::signal(sender)).await?;
    durable.await.unwrap()
}

async fn all(store: &LogStore) -> Vec<Entry> {
    store.clone().try_get_log_entries(..).await.unwrap()
}

async fn first_and_last(store: &LogStore) -> (Option<LogId>, Option<LogId>) {
    let state = store.clone().get_log_state().await.unwrap();
    (state.last_purged_log_id, state.last_log_id)
}

fn stat(store: &LogStore) -> raft_log::Stat<Types> {
    store.shared.engine.read().as_ref().unwrap().log.stat()
}

/// Copies the files as a killed process would leave them. Begins again if a file comes or goes meanwhile, because
/// raft-log deletes the files of a purge after it has reported the sync.
fn crash(dir: &Path) -> TempDir {
    loop {
        let copy = tempfile::tempdir().unwrap();
        let files = chunks(dir);
        let copy_file =
            |file: &PathBuf| fs::copy(file, copy.path().join(file.file_name().unwrap())).map(drop);
        let copied = files.iter().try_for_each(copy_file);
        if chunks(dir) == files {
            copied.unwrap();
            return copy;
        }
    }
}

/// The log's files, oldest first.
fn chunks(dir: &Path) -> Vec<PathBuf> {
    let files = fs::read_dir(dir).unwrap().map(|file| file.unwrap().path());
    let mut files: Vec<_> = files.filter(|path| path.extension().is_some_and(|it| it == "wal")).collect();
    files.sort();
    files
}
