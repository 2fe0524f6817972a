//! The snapshots and the log of a running member, shared by the state machine and the tasks around it.

use std::collections::HashSet;
use std::sync::Arc;

use meridian_model::state::{Changes, Directory};
use meridian_model::{Digest, Document, Release, Version, wire};
use meridian_proto::formats::HISTORY_STATE_VERSION;
use meridian_proto::raft::SpareRoom;
use parking_lot::Mutex;
use tokio::sync::OwnedMutexGuard;

use super::applied::AppliedState;
use super::disk_budget::DiskBudget;
use super::documents::{DocumentIndex, Location, Log, missing};
use super::patches::{History, LastRebuilt, Source, histories};
use crate::no_space::HistorySize;
use crate::reads::catalog::View;
use crate::storage::identity::{DataDir, GroupDirs};
use crate::storage::log::{FlushTimes, LogFiles, LogStore, LogUsage};
use crate::storage::metrics::StorageMetrics;
use crate::storage::snapshot::{Outline, SnapshotDir, SnapshotFile};
use crate::storage::space::Space;
use crate::storage::{Error, files};

/// A generous average of a row in a snapshot file, for estimating the size of the file.
const ROW_BYTES: u64 = 256;

pub(crate) struct Store {
    pub(crate) dirs: GroupDirs,
    pub(crate) snapshots: SnapshotDir,
    pub(crate) usage: LogUsage,
    pub(crate) flushes: FlushTimes,
    /// `None` after [`Store::close`], because a clone of the log keeps its directory locked.
    log: Mutex<Option<Log>>,
    documents: Mutex<DocumentIndex>,
    last_rebuilt: LastRebuilt,
    /// The snapshot before the newest one.
    previous: Mutex<Option<Outline>>,
    /// `None` before the first measurement.
    disk_budget: Mutex<Option<DiskBudget>>,
    snapshot_lock: Arc<tokio::sync::Mutex<()>>,
    machine_lock: Arc<tokio::sync::Mutex<()>>,
    snapshot_error: Mutex<Option<String>>,
}

/// The state and the locations of its documents at the same position of the log.
pub(crate) struct Capture {
    pub(crate) applied: AppliedState,
    documents: DocumentIndex,
}

impl Store {
    /// The store is empty until [`super::disk`] has read the directory.
    pub(crate) fn new(data_dir: &DataDir) -> Self {
        let dirs = data_dir.dirs();
        Self {
            snapshots: SnapshotDir::at(&dirs.snapshots, data_dir.cluster_id()),
            dirs,
            usage: LogUsage::default(),
            flushes: FlushTimes::default(),
            log: Mutex::default(),
            documents: Mutex::default(),
            last_rebuilt: LastRebuilt::default(),
            previous: Mutex::default(),
            disk_budget: Mutex::default(),
            snapshot_lock: Arc::default(),
            machine_lock: Arc::default(),
            snapshot_error: Mutex::default(),
        }
    }

    pub(super) fn attach(&self, log: Log, documents: DocumentIndex) -> Result<(), Error> {
        *self.previous.lock() = self.snapshots.previous()?;
        *self.log.lock() = Some(log);
        *self.documents.lock() = documents;
        Ok(())
    }

    /// Gives up the open log, and reads documents from its files instead. Blocks.
    pub(crate) fn detach_log(&self) -> Option<LogStore> {
        let (log, mut files) = (self.log().ok()?, LogFiles::default());
        let next = self.newest_snapshot().map_or(0, |file| file.index() + 1);
        if let Err(error) = files.scan(&self.dirs.log, next, |_| Ok(())) {
            tracing::warn!(error = error.with_cause(), "some older versions cannot be read for now");
        }
        *self.log.lock() = Some(Log::ReadOnly(Arc::new(files)));
        Some(log)
    }

    pub(crate) fn log(&self) -> Result<LogStore, Error> {
        match self.entries()? {
            Log::Open(log) => Ok(log),
            Log::ReadOnly(_) => Err(Error::Closed),
        }
    }

    fn entries(&self) -> Result<Log, Error> {
        self.log.lock().clone().ok_or(Error::Closed)
    }

    /// A state machine holds the guard for life, because it may still apply entries after its Raft has stopped.
    pub(crate) async fn lock_machine(&self) -> OwnedMutexGuard<()> {
        self.machine_lock.clone().lock_owned().await
    }

    pub(crate) fn newest_snapshot(&self) -> Option<SnapshotFile> {
        self.documents.lock().snapshot().cloned()
    }

    /// The last index that may be purged: that of the older snapshot.
    pub(crate) fn purge_limit(&self) -> Option<u64> {
        self.previous.lock().map(|previous| previous.index)
    }

    /// Whether the member could start without its newest snapshot.
    pub(crate) fn has_fallback(&self) -> bool {
        self.usage.stats().first_index <= self.purge_limit().map_or(0, |index| index + 1)
    }

    /// Why the last snapshot was not written. `None` once one was.
    pub(crate) fn snapshot_error(&self) -> Option<String> {
        self.snapshot_error.lock().clone()
    }

    /// Reads the document of a release from disk. `None` if the release is not kept any more.
    pub(crate) fn document(&self, release: &Release) -> Result<Option<Document>, Error> {
        let digest = &release.digest;
        let Some(location) = self.documents.lock().locate(digest) else { return Ok(None) };
        let log = self.entries()?;
        let Some(stored) = location.read(digest, &log)? else { return Ok(None) };
        let read = |digest: &Digest| location.read(digest, &log)?.ok_or_else(|| missing(digest));
        let path = match &location {
            Location::Snapshot(file) => file.path(),
            Location::Log { .. } => &self.dirs.log,
        };
        let encoded =
            Source { path, read: &read, last: &self.last_rebuilt }.whole(digest, release.format, stored)?;
        let document = wire::decode_document(encoded)
            .map_err(|error| Error::refused(format!("document {digest}"), error.to_string()))?;
        // Releases in different formats share a document if their bytes are equal.
        Ok(Some(Document { format: release.format, ..document }))
    }

    pub(crate) fn record(&self, index: u64, changes: &Changes) {
        self.documents.lock().update(index, changes);
    }

    /// The state machine calls this between two entries, so that both parts are of the same position.
    pub(crate) fn capture(&self, applied: &AppliedState) -> Capture {
        Capture { applied: applied.clone(), documents: self.documents.lock().clone() }
    }

    /// Keeps other tasks from writing a snapshot while the guard lives.
    pub(crate) async fn lock_snapshots(&self) -> OwnedMutexGuard<()> {
        self.snapshot_lock.clone().lock_owned().await
    }

    /// Writes a snapshot and makes it the newest. A failure leaves the log and the other snapshots as they are.
    pub(crate) fn write_snapshot(
        &self,
        capture: &Capture,
        _lock: &OwnedMutexGuard<()>,
    ) -> Result<SnapshotFile, Error> {
        let covering = || self.newest_snapshot().filter(|file| file.index() >= capture.applied.index());
        // The second look finds a snapshot from the leader, which may have replaced the log during the write.
        let written =
            covering().map_or_else(|| self.write(capture).or_else(|error| covering().ok_or(error)), Ok);
        *self.snapshot_error.lock() = written.as_ref().err().map(Error::with_cause);
        written
    }

    /// Fails if a snapshot of this state cannot fit on the disk.
    pub(crate) fn require_space(&self, applied: &AppliedState) -> Result<(), Error> {
        let directory = applied.state.directory();
        let documents_bytes = if directory.state_version() >= HISTORY_STATE_VERSION {
            self.documents.lock().settled_bytes()
        } else {
            self.documents.lock().bytes
        };
        self.snapshots.require_space(documents_bytes + rows_bytes(applied.state.tally().rows, directory))
    }

    /// Measures the disk. The last budget stays while a snapshot is written, because its file is already counted. Blocks.
    pub(crate) fn measure(&self, view: &View) -> Result<Space, Error> {
        let is_writing = || self.snapshot_lock.try_lock().is_err();
        let was_writing = is_writing();
        let space = Space::measure(&self.dirs.log)?;
        if !was_writing && !is_writing() {
            let rows = view.tallied.map_or(0, |(_, tally)| tally.rows);
            let documents = self.documents.lock();
            let newest = documents.snapshot();
            let takes_patches = view.directory.state_version() >= HISTORY_STATE_VERSION;
            *self.disk_budget.lock() = Some(DiskBudget {
                space,
                index: view.revision,
                next_bytes: documents.bytes + rows_bytes(rows, &view.directory),
                newest_bytes: newest.map_or(0, SnapshotFile::size_bytes),
                previous_bytes: self.previous.lock().map_or(0, |previous| previous.size_bytes),
                awaits_patches: takes_patches && newest.is_some_and(|file| !file.takes_patches()),
            });
        }
        Ok(space)
    }

    pub(super) fn disk_budget(&self) -> Option<DiskBudget> {
        *self.disk_budget.lock()
    }

    pub(crate) fn disk_claim(&self) -> Option<crate::DiskClaim> {
        self.disk_budget().map(|budget| budget.claim())
    }

    pub(crate) fn spare_space(&self) -> Option<SpareRoom> {
        self.disk_budget().map(|budget| SpareRoom { bytes: budget.spare_bytes(), index: budget.index })
    }

    /// A document that several environments share counts in each of them.
    pub(crate) fn history_sizes(&self, directory: &Directory) -> Vec<HistorySize> {
        let documents = self.documents.lock().clone();
        let sizes = histories(directory).map(|History { rows, at, .. }| {
            let digests: HashSet<Digest> =
                rows.releases(at, 0..Version::MAX).map(|release| release.digest).collect();
            let bytes = digests.iter().map(|digest| documents.stored_bytes(digest)).sum();
            HistorySize { at: Some(at.clone()), is_deleted: directory.environment(at).is_none(), bytes }
        });
        sizes.filter(|history| history.bytes > 0).collect()
    }

    fn write(&self, Capture { applied, documents }: &Capture) -> Result<SnapshotFile, Error> {
        self.require_space(applied)?;
        let read = |digest: &Digest| {
            let location = documents.locate(digest).ok_or_else(|| missing(digest))?;
            // Asks for the log each time, so that `close` ends a long write.
            location.read(digest, &self.entries()?)?.ok_or_else(|| missing(digest))
        };
        let origin = documents.snapshot().map_or(&*self.dirs.snapshots, SnapshotFile::path);
        let file = applied.save(&self.snapshots, origin, read)?;
        tracing::info!(index = file.index(), bytes = file.size_bytes(), "snapshot written");
        self.adopt(&file, |documents| documents.rebase(file.clone()))?;
        Ok(file)
    }

    /// Replaces all documents by those of a snapshot from the leader.
    pub(super) fn install(&self, file: &SnapshotFile) -> Result<(), Error> {
        self.adopt(file, |documents| *documents = DocumentIndex::of(file.clone()))
    }

    fn adopt(&self, file: &SnapshotFile, switch: impl FnOnce(&mut DocumentIndex)) -> Result<(), Error> {
        self.log()?.allow_purge(file.index());
        let mut documents = self.documents.lock();
        let previous =
            documents.snapshot().map(|file| Outline { index: file.index(), size_bytes: file.size_bytes() });
        // A snapshot that was written while a newer one was installed must not replace it.
        if previous.is_none_or(|previous| previous.index < file.index()) {
            switch(&mut documents);
            *self.previous.lock() = previous;
        }
        drop(documents);
        self.remove_obsolete_files();
        Ok(())
    }

    /// Removes the snapshots before the last two, and the sled catalog of an earlier release once it is not the
    /// only fallback.
    pub(crate) fn remove_obsolete_files(&self) {
        let mut removed = self.snapshots.remove_before(self.purge_limit().unwrap_or(0));
        if self.has_fallback() {
            removed = removed.and(files::remove_dir(&self.dirs.legacy_catalog));
        }
        if let Err(error) = removed {
            tracing::warn!(error = error.with_cause(), "obsolete files stay until the next snapshot");
        }
    }

    pub(crate) fn metrics(&self, raft_restarts: u64) -> StorageMetrics {
        let (log, snapshot_postponed) = (self.usage.stats(), self.snapshot_error().is_some());
        let documents = self.documents.lock();
        StorageMetrics {
            log_bytes: log.disk_bytes,
            log_entries: log.last_index.map_or(0, |last| (last + 1).saturating_sub(log.first_index)),
            snapshot_index: documents.snapshot().map_or(0, SnapshotFile::index),
            snapshot_bytes: documents.snapshot().map_or(0, SnapshotFile::size_bytes),
            snapshot_postponed,
            raft_restarts,
            documents: documents.count,
            document_bytes: documents.bytes,
        }
    }

    /// Syncs the commit index, ends a snapshot that is being written, and releases the log.
    pub(crate) async fn close(&self) {
        let log = self.log.lock().take();
        if let Some(Log::Open(log)) = log
            && let Err(error) = log.sync().await
        {
            tracing::warn!(%error, "the commit index is not synced; the next start learns it from the leader");
        }
        drop(self.lock_snapshots().await);
    }
}

fn rows_bytes(rows: u64, directory: &Directory) -> u64 {
    rows * ROW_BYTES + directory.id_list_bytes()
}

#[cfg(test)]
mod tests;
