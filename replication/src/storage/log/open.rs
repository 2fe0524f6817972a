//! Opens and closes the log, so that an open log holds only durable records.
//!
//! After a failed sync Linux marks the pages as clean. They stay readable and a later sync succeeds, although
//! they never reach the disk.

use std::fs::{File, OpenOptions};
use std::io::{self, ErrorKind};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use parking_lot::{Mutex, RwLock};
#[cfg(not(feature = "simulation"))]
use raft_log::Types as _;

use super::codec::Types;
use super::group_commit::{UnsyncedWrites, end_offset};
use super::queue::Queue;
use super::scan::chunks;
use super::tail::Tail;
use super::usage::Extent;
use super::writer::{Engine, chunk_end};
use super::{
    Bounds, CACHE_ENTRIES, Closer, FlushTimes, LogStore, LogUsage, Memory, RaftLog, Shared, extent,
    read_error,
};
use crate::storage::{Error, files};

/// Allocated only while the log opens.
const READ_BUFFER_BYTES: usize = 8 << 20;

impl LogStore {
    /// Opens the log in `dir`, creating it if it is not there, and replays it: about 3 s for 1 GB. Blocks.
    ///
    /// # Errors
    /// [`Error::Locked`] if another process has it open; [`Error::LogDamaged`] if a record can't be read back, in
    /// which case the vote may be lost too; [`Error::Io`] if the operating system refuses.
    pub(crate) fn open(dir: &Path) -> Result<Self, Error> {
        Self::open_with(dir, Bounds::default())
    }

    pub(super) fn open_with(dir: &Path, bounds: Bounds) -> Result<Self, Error> {
        Self::open_metered(dir, bounds, LogUsage::default(), FlushTimes::default())
    }

    /// Reports to meters that outlive the log.
    pub(crate) fn open_metered(
        dir: &Path,
        bounds: Bounds,
        usage: LogUsage,
        flushes: FlushTimes,
    ) -> Result<Self, Error> {
        files::create_dir(dir)?;
        // raft-log writes to a chunk only after it has synced the one before.
        if let Some((_, last)) = chunks(dir)?.last() {
            sync_and_evict(last).map_err(Error::io("sync", last))?;
        }
        let utf8 =
            dir.to_str().ok_or_else(|| Error::refused(dir.display().to_string(), "the path is not UTF-8"))?;
        let mut config = raft_log::Config::new(utf8);
        // The default waits 1 ms for company before each sync, also where there is none.
        config.wal.flush_batch_wait = Some(Duration::ZERO);
        // Only bytes end a chunk, so that the writer can foresee it.
        config.wal.chunk_max_records = Some(usize::MAX);
        config.wal.chunk_max_size = Some(bounds.chunk_bytes);
        config.wal.read_buffer_size = Some(READ_BUFFER_BYTES);
        config.wal.truncate_incomplete_record = Some(true);
        config.log_cache_capacity = Some(bounds.cache_bytes);
        config.log_cache_max_items = Some(CACHE_ENTRIES);

        let mut log = RaftLog::open(Arc::new(config)).map_err(|error| read_error(dir, error))?;
        check_first(&log).map_err(|error| read_error(dir, error))?;

        restore_usage(&usage, &log);
        let unsynced = UnsyncedWrites::default();
        let durable_end = unsynced.durable_end.clone();
        durable_end.store(end_offset(&mut log).map_err(|error| read_error(dir, error))?, Ordering::Release);
        let memory = Mutex::new(Memory { tail: Tail::of(&log), queue: Queue::default() });
        let chunk_end = chunk_end(&log, bounds.chunk_bytes);
        let shared = Arc::new(Shared {
            engine: RwLock::new(Some(Engine { log, unsynced, chunk_end })),
            memory,
            durable_end,
            usage,
            flushes,
            dir: dir.to_owned(),
            keep_from: 0.into(),
            bounds,
        });
        Ok(Self { _closer: Arc::new(Closer(shared.clone())), shared })
    }

    /// Closes the log for all clones, and removes the records that no successful sync covers, as a power cut
    /// may. Blocks. Repeat it after an error, but never once the directory was opened again.
    pub(crate) fn discard_unsynced(&self) -> Result<(), Error> {
        self.shared.close();
        let end = self.shared.durable_end.load(Ordering::Acquire);
        for (start, path) in chunks(&self.shared.dir)?.into_iter().rev() {
            if start < end {
                return shorten(&path, end - start).map_err(|error| read_error(&self.shared.dir, error));
            }
            files::remove_file(&path)?;
            files::sync_parent(&path)?;
        }
        Ok(())
    }
}

fn shorten(path: &Path, bytes: u64) -> io::Result<()> {
    let file = OpenOptions::new().write(true).open(path)?;
    if file.metadata()?.len() < bytes {
        return Err(io::Error::new(ErrorKind::InvalidData, "records that were durable are missing"));
    }
    files::truncate(&file, path, bytes)?;
    files::sync(&file, path)
}

/// Makes the next read show the disk, because an earlier process may have left unsynced or lost pages.
fn sync_and_evict(path: &Path) -> io::Result<()> {
    let file = File::open(path)?;
    files::sync_data(&file, path)?;
    #[cfg(target_os = "linux")]
    rustix::fs::fadvise(&file, 0, None, rustix::fs::Advice::DontNeed)?;
    Ok(())
}

/// raft-log notices a missing file between two others, but not a missing oldest one.
fn check_first(log: &RaftLog<Types>) -> io::Result<()> {
    let Extent { first_index, next_index, .. } = extent(log, 0);
    if first_index == next_index {
        return Ok(());
    }
    match log.read(first_index, first_index + 1).next() {
        Some(entry) => entry.map(drop),
        None => {
            Err(io::Error::new(ErrorKind::InvalidData, format!("entry {first_index}, the first, is missing")))
        }
    }
}

#[cfg(feature = "simulation")]
fn restore_usage(usage: &LogUsage, log: &RaftLog<Types>) {
    usage.restore(extent(log, log.on_disk_size()), 0, std::iter::empty());
}

#[cfg(not(feature = "simulation"))]
fn restore_usage(usage: &LogUsage, log: &RaftLog<Types>) {
    let stat = log.stat();
    let start = stat.closed_chunks.first().map_or(stat.open_chunk.global_start, |chunk| chunk.global_start);
    let chunks = stat
        .closed_chunks
        .iter()
        .map(|chunk| (chunk.global_end, Types::next_log_index(chunk.log_state.last())));
    usage.restore(extent(log, stat.open_chunk.global_end), start, chunks);
}
