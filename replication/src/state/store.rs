//! The snapshots and the log of a running member, shared by the state machine and the tasks around it.

use std::sync::Arc;

use meridian_model::state::Changes;
use meridian_model::{Digest, Document, Release, wire};
use parking_lot::Mutex;
use tokio::sync::OwnedMutexGuard;

use super::applied::AppliedState;
use super::documents::{DocumentIndex, Log, missing};
use crate::storage::identity::{DataDir, GroupDirs};
use crate::storage::log::{FlushTimes, LogFiles, LogStore, LogUsage};
use crate::storage::metrics::StorageMetrics;
use crate::storage::snapshot::{SnapshotDir, SnapshotFile};
use crate::storage::{Error, files};

/// Disk space that a snapshot leaves free, because a member without room for its log is read-only.
const LOG_RESERVE_BYTES: u64 = 64 << 20;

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
    /// Index of the snapshot before the newest one.
    previous: Mutex<Option<u64>>,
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
            previous: Mutex::default(),
            snapshot_lock: Arc::default(),
            machine_lock: Arc::default(),
            snapshot_error: Mutex::default(),
        }
    }

    pub(super) fn attach(&self, log: Log, documents: DocumentIndex) -> Result<(), Error> {
        *self.previous.lock() = self.snapshots.previous_index()?;
        *self.log.lock() = Some(log);
        *self.documents.lock() = documents;
        Ok(())
    }

    /// Gives up the open log, and reads documents from its files instead. Blocks.
    pub(crate) fn detach_log(&self) -> Option<LogStore> {
        let (log, mut files) = (self.log().ok()?, LogFiles::default());
        let next = self.newest_snapshot().map_or(0, |file| file.index() + 1);
        if let Err(error) = files.scan(&self.dirs.log, next, |_| Ok(())) {
            tracing::warn!(error = error.with_cause(), "some older releases cannot be read for now");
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
        *self.previous.lock()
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
        let Some(encoded) = location.read(digest, &self.entries()?)? else { return Ok(None) };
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

    /// Fails unless the disk has room for a snapshot of this state.
    pub(crate) fn require_room(&self, applied: &AppliedState) -> Result<(), Error> {
        let rows = applied.state.tally().rows * ROW_BYTES + applied.state.directory().id_list_bytes();
        let estimate = self.documents.lock().bytes + rows;
        files::require_free_space(&self.dirs.snapshots, estimate + LOG_RESERVE_BYTES).map(drop)
    }

    fn write(&self, Capture { applied, documents }: &Capture) -> Result<SnapshotFile, Error> {
        self.require_room(applied)?;
        let encoded = |digest: &Digest| {
            let location = documents.locate(digest).ok_or_else(|| missing(digest))?;
            // Asks for the log each time, so that `close` ends a long write.
            location.read(digest, &self.entries()?)?.ok_or_else(|| missing(digest))
        };
        let file = applied.save(&self.snapshots, encoded)?;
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
        let previous = documents.snapshot().map(SnapshotFile::index);
        // A snapshot that was written while a newer one was installed must not replace it.
        if previous < Some(file.index()) {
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
