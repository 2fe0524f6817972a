//! A bounded queue on disk for each tenant, of acknowledged events that their destination has not accepted yet.
//!
//! Each chunk is a file with a rising number, which keeps the order across restarts. A full spool drops the oldest
//! chunk of the tenant that holds the most. Files are not synced, because that would delay the Raft log, so a power cut
//! may lose the last seconds.

use std::collections::{BTreeMap, BTreeSet};
use std::io::ErrorKind::{QuotaExceeded, ReadOnlyFilesystem, StorageFull};
use std::ops::Range;
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};
use std::{fs, io};

use bytes::Bytes;
use meridian_replication::{DiskClaim, Space};
use sha2::{Digest as _, Sha256};

use super::Sender;
use super::metrics::{DropReason, Metrics};

/// A file takes whole blocks of the disk.
const BLOCK_BYTES: u64 = 4 << 10;

/// Carries the events of a healthy destination while the disk takes none: about ten seconds of a busy node.
const MAX_MEMORY_BYTES: u64 = 16 << 20;

const PARTIAL_EXTENSION: &str = "part";

/// A project's servers, or its client-side SDKs. The chunks of 0.3.0 belong to tenant 0.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) struct Tenant(u64);

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Chunk {
    pub(super) events: u64,
    pub(super) content: Bytes,
}

/// Some or all events of a chunk.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Span {
    pub(super) number: u64,
    pub(super) events: Range<u64>,
}

#[derive(Debug, Default)]
struct Queue {
    numbers: BTreeSet<u64>,
    bytes: u64,
    /// A part of `bytes`.
    memory_bytes: u64,
}

#[derive(Debug)]
struct Entry {
    tenant: Tenant,
    events: u64,
    /// The events that the destination has neither accepted nor refused. After a restart they are all again.
    unsettled: u64,
    bytes: u64,
    place: Place,
}

#[derive(Debug)]
enum Place {
    File(PathBuf),
    Memory(Bytes),
}

#[derive(Debug)]
pub(super) struct Spool {
    directory: PathBuf,
    extension: &'static str,
    capacity_bytes: u64,
    /// By number.
    waiting: BTreeMap<u64, Entry>,
    next_number: u64,
    bytes: u64,
    /// None of them is empty.
    queues: BTreeMap<Tenant, Queue>,
    /// The tenants whose queues have begun since the forwarder last asked.
    arrivals: BTreeSet<Tenant>,
    /// The free space that a member's publishes need.
    claimed_bytes: u64,
    memory_bytes: u64,
    metrics: Metrics,
}

#[derive(Debug, thiserror::Error)]
#[error("the disk has no space for events: {0}")]
pub struct NoSpace(io::Error);

impl Tenant {
    pub(super) fn of(owner: &str, sender: Sender) -> Self {
        let hash = Sha256::new().chain_update([sender as u8]).chain_update(owner).finalize();
        Self(u64::from_be_bytes(*hash.first_chunk().expect("SHA-256 has 32 bytes")))
    }
}

impl Span {
    pub(super) fn count(&self) -> u64 {
        self.events.end - self.events.start
    }
}

impl Entry {
    fn memory_bytes(&self) -> u64 {
        if matches!(self.place, Place::Memory(_)) { self.bytes } else { 0 }
    }
}

/// The directory is private, because events hold users' data.
fn create(directory: &Path) -> io::Result<()> {
    fs::DirBuilder::new().recursive(true).mode(0o700).create(directory)
}

impl Spool {
    /// Picks up the chunks of an earlier run.
    pub(super) fn open(
        directory: &Path,
        extension: &'static str,
        capacity_bytes: u64,
        metrics: Metrics,
    ) -> io::Result<Self> {
        let files = match create(directory) {
            // `put` tries again, because a full disk must not prevent a start.
            Err(error) if matches!(error.kind(), StorageFull | QuotaExceeded | ReadOnlyFilesystem) => None,
            created => Some(created.and_then(|()| fs::read_dir(directory))?),
        };
        let mut spool = Self {
            directory: directory.to_owned(),
            extension,
            capacity_bytes,
            waiting: BTreeMap::new(),
            next_number: 0,
            bytes: 0,
            queues: BTreeMap::new(),
            arrivals: BTreeSet::new(),
            claimed_bytes: 0,
            memory_bytes: 0,
            metrics,
        };
        for file in files.into_iter().flatten() {
            let file = file?;
            match spool.entry_of(file.path(), file.metadata()?.len()) {
                Some((number, entry)) => spool.insert(number, entry),
                // A crash left this partial file. It does no harm if it stays.
                None if file.path().extension().is_some_and(|end| end == PARTIAL_EXTENSION) => {
                    let _ = fs::remove_file(file.path());
                }
                None => {}
            }
        }
        Ok(spool)
    }

    /// Reads `NUMBER-EVENTS-TENANT.EXTENSION`.
    fn entry_of(&self, path: PathBuf, file_bytes: u64) -> Option<(u64, Entry)> {
        let name = path.file_name()?.to_str()?.strip_suffix(self.extension)?.strip_suffix('.')?;
        let mut parts = name.split('-');
        let number = parts.next()?.parse().ok()?;
        let events = parts.next()?.parse().ok()?;
        let tenant = Tenant(parts.next().map_or(Some(0), |tenant| u64::from_str_radix(tenant, 16).ok())?);
        let bytes = file_bytes.next_multiple_of(BLOCK_BYTES);
        Some((number, Entry { tenant, events, unsettled: events, bytes, place: Place::File(path) }))
    }

    /// Blocks on the disk. It counts the events that it drops for lack of space.
    pub(super) fn put(&mut self, tenant: Tenant, chunk: Chunk) -> Result<(), NoSpace> {
        let number = self.next_number;
        let bytes = (chunk.content.len() as u64).next_multiple_of(BLOCK_BYTES);
        let place = match self.write(number, tenant, &chunk) {
            Ok(path) => Place::File(path),
            Err(_) if self.free_memory(tenant, bytes) => Place::Memory(chunk.content),
            Err(error) => return Err(NoSpace(error)),
        };
        self.insert(number, Entry { tenant, events: chunk.events, unsettled: chunk.events, bytes, place });
        while self.bytes > self.capacity_bytes
            && let Some(number) = self.oldest_of_heaviest(|queue| queue.bytes, |_| true)
        {
            self.drop_chunk(number, DropReason::Spool);
        }
        Ok(())
    }

    /// Returns whether these bytes fit. It takes memory only from a tenant that holds more than this one then would.
    fn free_memory(&mut self, tenant: Tenant, bytes: u64) -> bool {
        let own_bytes = self.queues.get(&tenant).map_or(0, |queue| queue.memory_bytes) + bytes;
        while self.memory_bytes + bytes > MAX_MEMORY_BYTES {
            let excess = |queue: &Queue| queue.memory_bytes.saturating_sub(own_bytes);
            let Some(number) = self.oldest_of_heaviest(excess, |place| matches!(place, Place::Memory(_)))
            else {
                return false;
            };
            self.drop_chunk(number, DropReason::Disk);
        }
        true
    }

    /// Removes files while the disk has less space than a member claims. Their chunks stay in memory if they fit there.
    pub(super) fn yield_to(&mut self, claim: DiskClaim) {
        self.claimed_bytes = claim.bytes;
        if claim.is_met {
            return;
        }
        let Ok(space) = Space::of(&self.directory) else { return };
        let lacking_bytes = claim.bytes.saturating_sub(space.free_bytes);
        let kept_bytes = (self.bytes - self.memory_bytes).saturating_sub(lacking_bytes);
        let file_bytes = |queue: &Queue| queue.bytes - queue.memory_bytes;
        while self.bytes - self.memory_bytes > kept_bytes
            && let Some(number) = self.oldest_of_heaviest(file_bytes, |place| matches!(place, Place::File(_)))
        {
            let Entry { tenant, bytes, .. } = self.waiting[&number];
            if !self.free_memory(tenant, bytes) {
                self.drop_chunk(number, DropReason::Disk);
            } else if let Some(chunk) = self.read(number)
                && let Some(entry) = self.remove(number)
            {
                self.insert(number, Entry { place: Place::Memory(chunk.content), ..entry });
            }
        }
    }

    fn oldest_of_heaviest(&self, weight: impl Fn(&Queue) -> u64, is_at: fn(&Place) -> bool) -> Option<u64> {
        let heaviest =
            self.queues.values().max_by_key(|queue| weight(queue)).filter(|queue| weight(queue) > 0)?;
        heaviest.numbers.iter().copied().find(|number| is_at(&self.waiting[number].place))
    }

    /// Leaves a member's claim free, and twice the disk's reserve in any case.
    fn write(&self, number: u64, tenant: Tenant, chunk: &Chunk) -> io::Result<PathBuf> {
        create(&self.directory)?;
        let space = Space::of(&self.directory)?;
        if space.free_bytes < self.claimed_bytes.max(2 * space.reserve_bytes()) + chunk.content.len() as u64 {
            return Err(io::Error::other("the rest is its reserve"));
        }
        let name = format!("{number:020}-{}-{:016x}.{}", chunk.events, tenant.0, self.extension);
        let path = self.directory.join(name);
        let part = self.directory.join(format!("{number}.{PARTIAL_EXTENSION}"));
        fs::write(&part, &chunk.content).and_then(|()| fs::rename(&part, &path)).inspect_err(|_| {
            let _ = fs::remove_file(&part);
        })?;
        Ok(path)
    }

    fn insert(&mut self, number: u64, entry: Entry) {
        self.next_number = self.next_number.max(number + 1);
        self.bytes += entry.bytes;
        self.memory_bytes += entry.memory_bytes();
        let queue = self.queues.entry(entry.tenant).or_default();
        if queue.numbers.is_empty() {
            self.arrivals.insert(entry.tenant);
        }
        queue.numbers.insert(number);
        queue.bytes += entry.bytes;
        queue.memory_bytes += entry.memory_bytes();
        self.metrics.spooled_bytes.inc_by(entry.bytes.cast_signed());
        self.waiting.insert(number, entry);
    }

    pub(super) fn take_arrivals(&mut self) -> BTreeSet<Tenant> {
        std::mem::take(&mut self.arrivals)
    }

    pub(super) fn tenants(&self) -> usize {
        self.queues.len()
    }

    /// The tenant's oldest chunk from this number on.
    pub(super) fn oldest_from(&self, tenant: Tenant, first: u64) -> Option<Span> {
        let number = *self.queues.get(&tenant)?.numbers.range(first..).next()?;
        Some(Span { number, events: 0..self.waiting[&number].events })
    }

    /// `None` if the spool has dropped the chunk, as it does with one that it cannot read.
    pub(super) fn read(&mut self, number: u64) -> Option<Chunk> {
        let entry = self.waiting.get(&number)?;
        let content = match &entry.place {
            Place::Memory(content) => Ok(content.clone()),
            Place::File(path) => fs::read(path).map(Bytes::from),
        };
        match content {
            Ok(content) => Some(Chunk { events: entry.events, content }),
            Err(error) => {
                tracing::warn!(%error, "events that waited on the disk are lost: their file cannot be read");
                self.drop_chunk(number, DropReason::Disk);
                None
            }
        }
    }

    /// Ends the wait of these events. Returns their number, or 0 if the spool has dropped them meanwhile.
    pub(super) fn settle(&mut self, span: &Span) -> u64 {
        let Some(entry) = self.waiting.get_mut(&span.number) else { return 0 };
        entry.unsettled -= span.count();
        if entry.unsettled == 0 {
            self.remove(span.number);
        }
        span.count()
    }

    pub(super) fn drop_chunk(&mut self, number: u64, reason: DropReason) {
        if let Some(entry) = self.remove(number) {
            self.metrics.dropped(reason, entry.unsettled);
        }
    }

    fn remove(&mut self, number: u64) -> Option<Entry> {
        let entry = self.waiting.remove(&number)?;
        self.bytes -= entry.bytes;
        self.memory_bytes -= entry.memory_bytes();
        let queue = self.queues.get_mut(&entry.tenant).expect("each chunk is in a queue");
        queue.numbers.remove(&number);
        queue.bytes -= entry.bytes;
        queue.memory_bytes -= entry.memory_bytes();
        if queue.numbers.is_empty() {
            self.queues.remove(&entry.tenant);
        }
        self.metrics.spooled_bytes.dec_by(entry.bytes.cast_signed());
        // An operator may have removed the file.
        if let Place::File(path) = &entry.place
            && let Err(error) = fs::remove_file(path)
            && error.kind() != io::ErrorKind::NotFound
        {
            tracing::warn!(%error, "a file of events cannot be removed: they go out again after a restart");
        }
        Some(entry)
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    fn open(directory: &Path, blocks: u64) -> Spool {
        Spool::open(directory, "ndjson.gz", blocks * BLOCK_BYTES, Metrics::default()).unwrap()
    }

    /// Its number of events names it.
    fn chunk(events: u64) -> Chunk {
        Chunk { events, content: Bytes::from_static(b"x") }
    }

    fn drain(spool: &mut Spool) -> Vec<u64> {
        let numbers: Vec<_> = spool.waiting.keys().copied().collect();
        numbers.into_iter().map(|number| spool.remove(number).unwrap().events).collect()
    }

    #[test]
    fn spool_keeps_order_across_restart_and_upgrade() {
        let temp = tempfile::tempdir().unwrap();
        fs::write(temp.path().join("00000000000000000007-1.ndjson.gz"), "of 0.3.0").unwrap();
        let mut spool = open(temp.path(), 10);
        spool.put(Tenant(u64::MAX), chunk(2)).unwrap();
        spool.put(Tenant(1), chunk(3)).unwrap();
        fs::write(temp.path().join("10.part"), "half").unwrap();
        fs::write(temp.path().join("notes.txt"), "not ours").unwrap();
        let mut spool = open(temp.path(), 10);
        assert_eq!(drain(&mut spool), [1, 2, 3]);
        assert_eq!((spool.bytes, spool.metrics.spooled_bytes.get()), (0, 0));
        let left: Vec<_> = fs::read_dir(temp.path()).unwrap().map(|file| file.unwrap().file_name()).collect();
        assert_eq!(left, ["notes.txt"]);
    }

    #[test]
    fn full_spool_drops_oldest_chunk_of_heaviest_tenant() {
        let temp = tempfile::tempdir().unwrap();
        let mut spool = open(temp.path(), 4);
        spool.put(Tenant::of("shop", Sender::Server), chunk(1)).unwrap();
        for events in 2..10 {
            spool.put(Tenant::of("shop", Sender::ClientSide), chunk(events)).unwrap();
        }
        assert_eq!(drain(&mut spool), [1, 7, 8, 9]);
    }

    #[test]
    fn spool_without_disk_shares_its_memory_and_refuses_more() {
        let temp = tempfile::tempdir().unwrap();
        let directory = temp.path().join("events");
        let mut spool = open(&directory, 1 << 20);
        fs::remove_dir(&directory).unwrap();
        fs::write(&directory, "a file is in the way").unwrap();
        let half = Chunk { events: 5, content: vec![0; MAX_MEMORY_BYTES as usize / 2].into() };
        let results = [(); 3].map(|()| spool.put(Tenant(1), half.clone()).is_ok());
        assert_eq!(results, [true, true, false]);
        spool.put(Tenant(2), chunk(1)).unwrap();
        assert_eq!(drain(&mut spool), [5, 1]);
    }

    #[test]
    fn spool_gives_its_files_up_when_publishes_need_the_disk() {
        let temp = tempfile::tempdir().unwrap();
        let files = || fs::read_dir(temp.path()).unwrap().count();
        let mut spool = open(temp.path(), 1 << 20);
        spool.put(Tenant(1), chunk(1)).unwrap();
        let large = Chunk { events: 2, content: vec![0; MAX_MEMORY_BYTES as usize].into() };
        spool.put(Tenant(2), large).unwrap();

        let bytes = u64::MAX / 2;
        spool.yield_to(DiskClaim { bytes, is_met: true });
        spool.put(Tenant(1), chunk(3)).unwrap();
        assert_eq!(files(), 2, "a snapshot that is being written stops new files, and removes none");
        spool.yield_to(DiskClaim { bytes, is_met: false });
        assert_eq!((files(), drain(&mut spool)), (0, vec![1, 3]));
        assert_eq!(spool.metrics.dropped_for(DropReason::Disk), 2);
    }
}
