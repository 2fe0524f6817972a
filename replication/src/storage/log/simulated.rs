//! An in-memory [`raft_log::RaftLog`] for the simulation. A sync takes time, and a crash loses unsynced
//! writes.
//!
//! A sync makes the records durable that were written before it was requested. After a crash the log has all
//! durable records and a random prefix of the others.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use parking_lot::Mutex;
use prost::Message as _;
use raft_log::{Callback as _, Config, Segment, Types as _};
use tokio::time::{Instant, sleep_until};

use super::codec::{CACHED_ENTRY_OVERHEAD_BYTES, Framed as _, Stored, Types, payload_bytes};
use super::group_commit::Synced;
use crate::failpoint::{DiskOperation, crash_point, planted};
use crate::types::{EntryPayload, LogId, Vote};

/// How long a sync takes: mostly the first, now and then the second.
const SYNC_MS: (std::ops::Range<u64>, std::ops::Range<u64>) = (1..6, 20..400);

/// One sync in so many is slow.
const SLOW_SYNCS: u32 = 200;

/// All disks of a simulation, by directory.
static DISKS: LazyLock<Mutex<BTreeMap<PathBuf, Arc<Mutex<Disk>>>>> = LazyLock::new(Mutex::default);

/// One log, and the disk under it.
#[derive(Debug)]
pub(super) struct RaftLog<T> {
    state: State,
    disk: Arc<Mutex<Disk>>,
    /// When the syncs that are under way are done: a disk does one after the other.
    busy_until: Instant,
    _types: std::marker::PhantomData<T>,
}

#[derive(Debug, Default)]
struct Disk {
    fault: Option<DiskFault>,
    /// A sync has failed, so all later ones fail until the log is opened again.
    has_failed: bool,
    durable: State,
    /// Written and not synced, in order.
    volatile: Vec<Record>,
    /// Records ever written; those before `volatile` are durable.
    written: usize,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DiskFault {
    /// Writes fail.
    Full,
    /// Syncs fail.
    Failing,
    /// Each sync takes a second, which is longer than any lease.
    Slow,
}

#[derive(Clone, Debug)]
enum Record {
    Vote(Stored<Vote>),
    Commit(Stored<LogId>),
    Append(Stored<LogId>, Stored<EntryPayload>),
    Truncate(u64),
    Purge(Stored<LogId>),
}

#[derive(Clone, Debug)]
struct Entry {
    at: Stored<LogId>,
    payload: Stored<EntryPayload>,
    written: Written,
}

/// The result of applying the records.
#[derive(Clone, Debug, Default)]
pub(super) struct State {
    vote: Option<Stored<Vote>>,
    committed: Option<Stored<LogId>>,
    purged: Option<Stored<LogId>>,
    last: Option<Stored<LogId>>,
    entries: BTreeMap<u64, Entry>,
    end_offset: u64,
}

impl State {
    pub(super) fn vote(&self) -> Option<&Stored<Vote>> {
        self.vote.as_ref()
    }

    pub(super) fn committed(&self) -> Option<&Stored<LogId>> {
        self.committed.as_ref()
    }

    pub(super) fn purged(&self) -> Option<&Stored<LogId>> {
        self.purged.as_ref()
    }

    pub(super) fn last(&self) -> Option<&Stored<LogId>> {
        self.last.as_ref()
    }

    fn take(&mut self, record: Record) {
        self.end_offset += CACHED_ENTRY_OVERHEAD_BYTES;
        match record {
            Record::Vote(vote) => self.vote = Some(vote),
            Record::Commit(at) => self.committed = Some(at),
            Record::Append(at, payload) => {
                self.end_offset += payload_bytes(&payload.0) as u64;
                let leader = (at.0.leader_id.term, at.0.leader_id.node_id);
                let written =
                    Written { leader, fingerprint: fingerprint(&payload.0.to_message().encode_to_vec()) };
                self.last = Some(at.clone());
                self.entries.insert(at.0.index, Entry { at, payload, written });
            }
            Record::Truncate(from) => {
                self.entries.split_off(&from);
                let last = self.entries.last_key_value().map(|(_, entry)| entry.at.clone());
                self.last = last.or_else(|| self.purged.clone());
            }
            Record::Purge(upto) => {
                self.entries = self.entries.split_off(&(upto.0.index + 1));
                self.last = self.last.take().max(Some(upto.clone()));
                self.purged = Some(upto);
            }
        }
    }
}

impl Disk {
    /// Makes the first `written` records durable.
    fn sync(&mut self, written: usize) -> io::Result<()> {
        self.has_failed |= self.fault == Some(DiskFault::Failing);
        if self.has_failed {
            return Err(io::Error::other("the simulated sync failed"));
        }
        let synced = self.volatile.len().saturating_sub(self.written - written);
        let has_vote = self.volatile[..synced].iter().any(|record| matches!(record, Record::Vote(_)));
        crash_point(if has_vote { DiskOperation::SyncVote } else { DiskOperation::SyncLog }, || {
            self.volatile.drain(..synced).for_each(|record| self.durable.take(record));
            Ok(())
        })
    }
}

impl RaftLog<Types> {
    pub(super) fn open(config: Arc<Config>) -> io::Result<Self> {
        let dir = PathBuf::from(&config.wal.dir);
        // The data directory refuses to open without a log file.
        std::fs::write(dir.join("simulated.wal"), [])?;
        let disk = DISKS.lock().entry(dir).or_default().clone();
        let state = {
            let mut disk = disk.lock();
            disk.has_failed = false;
            let survive = fastrand::usize(..=disk.volatile.len());
            let survivors: Vec<Record> = disk.volatile.drain(..).take(survive).collect();
            survivors.into_iter().for_each(|record| disk.durable.take(record));
            disk.durable.clone()
        };
        Ok(Self { state, disk, busy_until: Instant::now(), _types: std::marker::PhantomData })
    }

    pub(super) fn log_state(&self) -> &State {
        &self.state
    }

    pub(super) fn on_disk_size(&self) -> u64 {
        self.state.end_offset
    }

    pub(super) fn read(
        &self,
        from: u64,
        to: u64,
    ) -> impl Iterator<Item = io::Result<(Stored<LogId>, Stored<EntryPayload>)>> + '_ {
        self.state.entries.range(from..to).map(|(_, entry)| Ok((entry.at.clone(), entry.payload.clone())))
    }

    pub(super) fn save_vote(&mut self, vote: Stored<Vote>) -> io::Result<Segment> {
        self.write([Record::Vote(vote)])
    }

    pub(super) fn commit(&mut self, at: Stored<LogId>) -> io::Result<Segment> {
        self.write([Record::Commit(at)])
    }

    pub(super) fn append(
        &mut self,
        entries: impl IntoIterator<Item = (Stored<LogId>, Stored<EntryPayload>)>,
    ) -> io::Result<Segment> {
        let entries = Vec::from_iter(entries);
        for (position, (at, _)) in entries.iter().enumerate() {
            let expected = Types::next_log_index(self.state.last()) + position as u64;
            if at.0.index != expected || Some(at) <= self.state.last() {
                return Err(io::Error::other(format!("entry {} where {expected} is next", at.0)));
            }
        }
        self.write(entries.into_iter().map(|(at, payload)| Record::Append(at, payload)))
    }

    pub(super) fn truncate(&mut self, from: u64) -> io::Result<Segment> {
        if self.state.committed().is_some_and(|committed| from <= committed.0.index) {
            return Err(io::Error::other(format!("entry {from} is committed, and cannot be taken away")));
        }
        self.write_at_crash_point(DiskOperation::TruncateLog, Record::Truncate(from))
    }

    pub(super) fn purge(&mut self, upto: Stored<LogId>) -> io::Result<Segment> {
        self.write_at_crash_point(DiskOperation::PurgeLog, Record::Purge(upto))
    }

    fn write_at_crash_point(&mut self, operation: DiskOperation<'_>, record: Record) -> io::Result<Segment> {
        let start = self.state.end_offset;
        crash_point(operation, || self.write([record]).map(drop))?;
        Ok(Segment::new(start, self.state.end_offset - start))
    }

    fn write(&mut self, records: impl IntoIterator<Item = Record>) -> io::Result<Segment> {
        let start = self.state.end_offset;
        let (mut disk, mut records) = (self.disk.lock(), records.into_iter().peekable());
        if disk.fault == Some(DiskFault::Full) && records.peek().is_some() {
            return Err(io::ErrorKind::StorageFull.into());
        }
        for record in records {
            self.state.take(record.clone());
            disk.volatile.push(record);
            disk.written += 1;
        }
        Ok(Segment::new(start, self.state.end_offset - start))
    }

    #[expect(clippy::unnecessary_wraps, reason = "as the log on a real disk")]
    pub(super) fn flush(&mut self, sync: bool, done: Option<Synced>) -> io::Result<()> {
        if !sync {
            return Ok(());
        }
        let (usual, slow) = SYNC_MS;
        let took_ms = fastrand::u64(if fastrand::u32(..SLOW_SYNCS) == 0 { slow } else { usual });
        let took_ms = if self.disk.lock().fault == Some(DiskFault::Slow) { 1_000 } else { took_ms };
        self.busy_until = self.busy_until.max(Instant::now()) + Duration::from_millis(took_ms);
        let (disk, written, due) = (self.disk.clone(), self.disk.lock().written, self.busy_until);
        tokio::spawn(async move {
            sleep_until(due).await;
            let result = disk.lock().sync(written);
            if let Some(done) = done {
                done.send(if planted("ignore-failed-sync") { Ok(()) } else { result });
            }
        });
        Ok(())
    }
}

pub(crate) fn set_fault(dir: &Path, fault: Option<DiskFault>) {
    DISKS.lock().entry(dir.to_owned()).or_default().lock().fault = fault;
}

/// Drops all unsynced records, so that none survives the crash by chance.
pub(crate) fn lose_unsynced(dir: &Path) {
    DISKS.lock().entry(dir.to_owned()).or_default().lock().volatile.clear();
}

/// The newest vote that waits for its sync.
pub(crate) fn unsynced_vote(dir: &Path) -> Option<Vote> {
    let disk = DISKS.lock().get(dir)?.clone();
    disk.lock().volatile.iter().rev().find_map(|record| match record {
        Record::Vote(vote) => Some(vote.0),
        Record::Commit(_) | Record::Append(..) | Record::Truncate(_) | Record::Purge(_) => None,
    })
}

/// The last durable entry.
pub(crate) fn durable_end(dir: &Path) -> Option<LogId> {
    DISKS.lock().get(dir)?.lock().durable.last().map(|last| last.0)
}

/// The durable part of the log in `dir`.
pub(crate) fn durable(dir: &Path) -> DurableLog {
    let Some(disk) = DISKS.lock().get(dir).cloned() else { return DurableLog::default() };
    let State { vote, purged, entries, .. } = &disk.lock().durable;
    let entries = entries.iter().map(|(index, entry)| (*index, entry.written)).collect();
    let vote = vote.as_ref().map_or((0, 0), |vote| (vote.0.leader_id.term, vote.0.leader_id.node_id));
    DurableLog { vote, purged: purged.as_ref().map(|at| at.0.index), entries }
}

/// The synced part of a log, which survives a power cut.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DurableLog {
    /// Term and node id of the newest vote. Votes are ordered by both, because the higher id wins a term.
    pub vote: (u64, u64),
    pub purged: Option<u64>,
    pub entries: BTreeMap<u64, Written>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Written {
    /// Term and id of the leader that created the entry.
    pub leader: (u64, u64),
    pub fingerprint: u64,
}

fn fingerprint(bytes: &[u8]) -> u64 {
    // `DefaultHasher::new` has fixed keys, so runs are reproducible.
    let mut hasher = DefaultHasher::new();
    bytes.hash(&mut hasher);
    hasher.finish()
}
