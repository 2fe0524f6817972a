//! A bounded queue on disk for the events that the sink has not accepted yet.
//!
//! Each chunk is a file with a rising number, which keeps the order across restarts. A full spool drops its
//! oldest chunk. Files are not synced, because that would delay the Raft log, so a power cut may lose the
//! last seconds.

use std::borrow::Cow;
use std::collections::VecDeque;
use std::io::ErrorKind::{QuotaExceeded, ReadOnlyFilesystem, StorageFull};
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};
use std::{fs, io};

use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;

/// One event, as the spool stores it and a sink of JSON lines receives it.
#[derive(Serialize, Deserialize)]
pub(super) struct Line<'a> {
    pub(super) project: Cow<'a, str>,
    pub(super) environment: Cow<'a, str>,
    pub(super) received_ms: u64,
    /// Only the id, because the SDK's whole metadata may be larger than the event on each line.
    pub(super) sdk_instance: Option<Cow<'a, str>>,
    #[serde(borrow)]
    pub(super) event: &'a RawValue,
}

/// Events as gzipped JSON lines.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Chunk {
    pub(super) number: u64,
    pub(super) events: u64,
    pub(super) compressed: bytes::Bytes,
}

#[derive(Clone, Copy, Debug)]
struct Entry {
    number: u64,
    events: u64,
    bytes: u64,
}

#[derive(Debug)]
pub(super) struct Spool {
    directory: PathBuf,
    capacity_bytes: u64,
    bytes: u64,
    /// Sorted by number.
    waiting: VecDeque<Entry>,
}

/// The directory is private, because events hold users' data.
fn create(directory: &Path) -> io::Result<()> {
    fs::DirBuilder::new().recursive(true).mode(0o700).create(directory)
}

impl Spool {
    /// Picks up the chunks of an earlier run.
    pub(super) fn open(directory: &Path, capacity_bytes: u64) -> io::Result<Self> {
        let files = match create(directory) {
            // `put` tries again, because a full disk must not prevent a start.
            Err(error) if matches!(error.kind(), StorageFull | QuotaExceeded | ReadOnlyFilesystem) => None,
            created => Some(created.and_then(|()| fs::read_dir(directory))?),
        };
        let mut waiting = Vec::new();
        for file in files.into_iter().flatten() {
            let file = file?;
            match Entry::parse(&file.file_name().to_string_lossy()) {
                Some(entry) => waiting.push(Entry { bytes: file.metadata()?.len(), ..entry }),
                // A crash left this partial file. It does no harm if it stays.
                None if file.path().extension().is_some_and(|end| end == PARTIAL_EXTENSION) => {
                    let _ = fs::remove_file(file.path());
                }
                None => {}
            }
        }
        waiting.sort_unstable_by_key(|entry| entry.number);
        let bytes = waiting.iter().map(|entry| entry.bytes).sum();
        Ok(Self { directory: directory.to_owned(), capacity_bytes, bytes, waiting: waiting.into() })
    }

    pub(super) fn next_number(&self) -> u64 {
        self.waiting.back().map_or(0, |last| last.number + 1)
    }

    pub(super) fn bytes(&self) -> u64 {
        self.bytes
    }

    pub(super) fn is_empty(&self) -> bool {
        self.waiting.is_empty()
    }

    /// Stores a chunk unless it is stored already. Returns the number of events dropped for lack of room.
    pub(super) fn put(&mut self, chunk: &Chunk) -> io::Result<u64> {
        let bytes = chunk.compressed.len() as u64;
        if self.waiting.iter().any(|entry| entry.number == chunk.number) {
            return Ok(0);
        }
        if bytes > self.capacity_bytes {
            return Ok(chunk.events);
        }
        let mut dropped = 0;
        while self.bytes + bytes > self.capacity_bytes {
            dropped += self.remove_oldest()?;
        }
        let entry = Entry { number: chunk.number, events: chunk.events, bytes };
        let (path, part) =
            (self.path(&entry), self.directory.join(format!("{}.{PARTIAL_EXTENSION}", chunk.number)));
        create(&self.directory)?;
        fs::write(&part, &chunk.compressed).and_then(|()| fs::rename(&part, path)).inspect_err(|_| {
            // The disk may be full.
            let _ = fs::remove_file(&part);
        })?;
        let index = self.waiting.partition_point(|other| other.number < entry.number);
        self.waiting.insert(index, entry);
        self.bytes += bytes;
        Ok(dropped)
    }

    /// Reads the oldest chunk without removing it.
    pub(super) fn oldest(&self) -> io::Result<Option<Chunk>> {
        let Some(entry) = self.waiting.front() else { return Ok(None) };
        let compressed = fs::read(self.path(entry))?.into();
        Ok(Some(Chunk { number: entry.number, events: entry.events, compressed }))
    }

    pub(super) fn remove(&mut self, number: u64) -> io::Result<()> {
        match self.waiting.iter().position(|entry| entry.number == number) {
            Some(index) => self.remove_at(index).map(drop),
            None => Ok(()),
        }
    }

    /// Returns the number of its events.
    pub(super) fn remove_oldest(&mut self) -> io::Result<u64> {
        self.remove_at(0)
    }

    fn remove_at(&mut self, index: usize) -> io::Result<u64> {
        let Some(entry) = self.waiting.remove(index) else { return Ok(0) };
        self.bytes -= entry.bytes;
        match fs::remove_file(self.path(&entry)) {
            // An operator may have removed the file.
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
            _ => Ok(entry.events),
        }
    }

    fn path(&self, Entry { number, events, .. }: &Entry) -> PathBuf {
        self.directory.join(format!("{number:020}-{events}.{CHUNK_EXTENSION}"))
    }
}

/// Extensions of complete and of partial files.
const CHUNK_EXTENSION: &str = "ndjson.gz";
const PARTIAL_EXTENSION: &str = "part";

impl Entry {
    /// Parses a file name.
    fn parse(name: &str) -> Option<Self> {
        let (number, events) = name.strip_suffix(CHUNK_EXTENSION)?.strip_suffix('.')?.split_once('-')?;
        Some(Self { number: number.parse().ok()?, events: events.parse().ok()?, bytes: 0 })
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    fn chunk(number: u64, bytes: usize) -> Chunk {
        Chunk { number, events: number + 1, compressed: vec![b'x'; bytes].into() }
    }

    /// Numbers in the order in which they go out.
    fn drain(spool: &mut Spool) -> Vec<u64> {
        std::iter::from_fn(|| {
            let oldest = spool.oldest().unwrap()?;
            spool.remove(oldest.number).unwrap();
            Some(oldest.number)
        })
        .collect()
    }

    #[test]
    fn spool_keeps_order_across_restart() {
        let temp = tempfile::tempdir().unwrap();
        let directory = temp.path().join("events");
        let mut spool = Spool::open(&directory, 1_000).unwrap();
        // One that could not be sent comes back after the next one.
        for number in [1, 0, 2] {
            assert_eq!(spool.put(&chunk(number, 10)).unwrap(), 0);
        }
        assert_eq!(spool.put(&chunk(0, 10)).unwrap(), 0);
        assert_eq!(spool.oldest().unwrap(), Some(chunk(0, 10)));
        fs::write(directory.join("3.part"), "half").unwrap();
        fs::write(directory.join("notes.txt"), "not ours").unwrap();
        let mut spool = Spool::open(&directory, 1_000).unwrap();
        assert_eq!((spool.bytes(), spool.next_number()), (30, 3));
        assert_eq!(drain(&mut spool), [0, 1, 2]);
        assert_eq!((spool.bytes(), spool.is_empty()), (0, true));
        let left: Vec<_> = fs::read_dir(&directory).unwrap().map(|file| file.unwrap().file_name()).collect();
        assert_eq!(left, ["notes.txt"]);
    }

    #[test]
    fn full_spool_drops_oldest_chunk() {
        let temp = tempfile::tempdir().unwrap();
        let mut spool = Spool::open(temp.path(), 100).unwrap();
        let dropped: Vec<u64> = [40, 40, 40, 100, 101]
            .into_iter()
            .zip(0..)
            .map(|(bytes, n)| spool.put(&chunk(n, bytes)).unwrap())
            .collect();
        // The first; the second and the third; the last itself.
        assert_eq!(dropped, [0, 0, 1, 5, 5]);
        assert_eq!((spool.bytes(), drain(&mut spool)), (100, vec![3]));
    }
}
