//! Restores a member's state from its data directory: loads the newest intact snapshot and replays the
//! committed log entries after it.

use std::sync::Arc;
use std::thread;
use std::time::Instant;

use super::applied::AppliedState;
use super::documents::{DocumentIndex, Log};
use super::legacy_catalog;
use super::store::Store;
use crate::storage::Error;
use crate::storage::identity::DataDir;
use crate::storage::log::{Bounds, LogFiles, LogStore};
use crate::storage::snapshot::{SnapshotDir, SnapshotFile, newest_first};
use crate::storage::space::Space;
use crate::types::Entry;

pub(crate) struct Disk {
    pub(crate) data_dir: DataDir,
    pub(crate) log: LogStore,
    pub(crate) store: Store,
    /// The state after the last entry that is known to be committed.
    pub(crate) applied: AppliedState,
}

impl Disk {
    pub(crate) fn open(mut data_dir: DataDir) -> Result<Self, Error> {
        let store = Store::new(&data_dir);
        let applied = restore(&mut data_dir, &store)?;
        Ok(Self { data_dir, log: store.log()?, store, applied })
    }
}

/// Opens the log, attaches it to the store, and returns the committed state.
pub(crate) fn restore(data_dir: &mut DataDir, store: &Store) -> Result<AppliedState, Error> {
    let began = Instant::now();
    // An operator may have deleted it to free disk space.
    data_dir.require_log()?;
    let dirs = data_dir.dirs();
    let snapshots = SnapshotDir::open(&dirs.snapshots, data_dir.cluster_id())?;
    let bounds = Bounds::on(Space::measure(&dirs.snapshots)?);
    let (loaded, log) = thread::scope(|scope| {
        let log = scope
            .spawn(|| LogStore::open_metered(&dirs.log, bounds, store.usage.clone(), store.flushes.clone()));
        let loaded = snapshots.newest().and_then(|file| file.map(load).transpose());
        (loaded, log.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)))
    });
    let ((mut applied, mut documents), log) = (loaded?.unwrap_or_default(), log?);
    data_dir.sync_names()?;
    let stats = log.usage().stats();
    if applied.next_index() < stats.first_index {
        let imported = legacy_catalog::import(&dirs.legacy_catalog, &snapshots, stats)?;
        let lost = || Error::SnapshotLost { path: data_dir.path().to_owned(), node_id: data_dir.node_id() };
        (applied, documents) = load(imported.ok_or_else(lost)?)?;
    }
    if let Some(snapshot) = documents.snapshot() {
        log.align_with_snapshot(snapshot.meta().last)?;
    }
    if stats.last_index.is_some() {
        data_dir.mark_initialized()?;
    }

    // Before Raft starts, so that a replay builds no views, wakes no watchers and counts no arrivals.
    let replayed = applied.next_index()..log.committed().map_or(0, |id| id.index + 1);
    for entry in log.entries_in(replayed.clone()) {
        replay(entry?, &mut applied, &mut documents)?;
    }
    let (rows, replayed) = (applied.state.tally().rows, replayed.count());
    tracing::info!(took = ?began.elapsed(), rows, replayed, "the disk is read");
    store.attach(Log::Open(log), documents)?;
    Ok(applied)
}

/// Like [`restore`], but writes nothing and leaves the log closed.
pub(crate) fn restore_read_only(store: &Store) -> Result<AppliedState, Error> {
    let mut snapshots =
        newest_first(&store.dirs.snapshots)?.into_iter().map(|path| store.snapshots.verify(&path));
    let newest = snapshots.find(|file| !file.as_ref().is_err_and(Error::is_damage));
    let (mut applied, mut documents) = newest.map(|file| load(file?)).transpose()?.unwrap_or_default();
    let mut files = LogFiles::default();
    files.scan(&store.dirs.log, applied.next_index(), |entry| replay(entry, &mut applied, &mut documents))?;
    store.attach(Log::ReadOnly(Arc::new(files)), documents)?;
    Ok(applied)
}

fn replay(entry: Entry, applied: &mut AppliedState, documents: &mut DocumentIndex) -> Result<(), Error> {
    if let Some(result) = applied.apply(entry, |_| ())? {
        documents.update(applied.index(), &result.changes);
    }
    Ok(())
}

fn load(file: SnapshotFile) -> Result<(AppliedState, DocumentIndex), Error> {
    Ok((AppliedState::load(&file)?, DocumentIndex::of(file)))
}

#[cfg(test)]
mod tests;
