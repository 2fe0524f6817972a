//! Reads the log from its files without opening it, because opening locks and repairs the files, and an open
//! log answers from its cache.

use std::collections::{BTreeMap, VecDeque};
use std::fs::{self, File};
use std::io::{BufReader, ErrorKind, Seek as _, SeekFrom};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use codeq::Decode as _;
use raft_log::chunked_wal::Config;
use raft_log::{RaftLogAction, RaftLogRecord, WALRecord};

use super::codec::{Stored, Types};
use crate::storage::{Error, files};
use crate::types::Entry;

/// A start may still succeed, from the catalog of release 31027b3.
const GAP: &str = "the log does not have it; start the node, which repairs this or says what to do";

/// The chunk of a record, and its offset there.
type Position = (Arc<Path>, u64);

/// Finds committed entries while the log is not open. Takes less memory than the index of the open log.
#[derive(Default)]
pub(crate) struct LogFiles(BTreeMap<u64, Position>);

impl LogFiles {
    /// Like [`scan`], and notes where each entry is.
    pub(crate) fn scan(
        &mut self,
        dir: &Path,
        next: u64,
        mut each: impl FnMut(Entry) -> Result<(), Error>,
    ) -> Result<(), Error> {
        scan_positions(dir, next, |entry, position| {
            self.0.insert(entry.log_id.index, position);
            each(entry)
        })
    }

    pub(crate) fn entry(&self, index: u64) -> Result<Option<Entry>, Error> {
        let Some((path, offset)) = self.0.get(&index) else { return Ok(None) };
        let record = File::open(path).and_then(|mut file| {
            file.seek(SeekFrom::Start(*offset))?;
            RaftLogRecord::<Types>::decode(BufReader::new(file))
        });
        let WALRecord::Action(RaftLogAction::Append(Stored(log_id), Stored(payload))) =
            record.map_err(Error::io("read", path))?
        else {
            return Ok(None);
        };
        Ok((log_id.index == index).then_some(Entry { log_id, payload }))
    }
}

/// The offset and the path of each chunk, oldest first.
pub(super) fn chunks(dir: &Path) -> Result<Vec<(u64, PathBuf)>, Error> {
    let chunk = |name: &String| Some((Config::parse_chunk_file_name(name).ok()?, dir.join(name)));
    let mut chunks: Vec<_> = files::names(dir)?.iter().filter_map(chunk).collect();
    // A crash during a change of chunks leaves an empty file after the one with the torn tail.
    while chunks.pop_if(|(_, path)| fs::metadata(path).is_ok_and(|file| file.len() == 0)).is_some() {}
    Ok(chunks)
}

/// Passes the committed entries from index `next` on to `each`. If a record is damaged, `each` gets all entries
/// before it. Holds one chunk in memory. A member may write and purge the log meanwhile.
pub(crate) fn scan(
    dir: &Path,
    next: u64,
    mut each: impl FnMut(Entry) -> Result<(), Error>,
) -> Result<(), Error> {
    scan_positions(dir, next, |entry, _| each(entry))
}

fn scan_positions(
    dir: &Path,
    mut next: u64,
    mut each: impl FnMut(Entry, Position) -> Result<(), Error>,
) -> Result<(), Error> {
    let damaged = |why: String| Error::LogDamaged { path: dir.to_owned(), why };
    let mut deliver = |uncommitted: &mut VecDeque<(Entry, Position)>, upto: u64| {
        while let Some((entry, position)) = uncommitted.pop_front_if(|(entry, _)| entry.log_id.index <= upto)
        {
            if entry.log_id.index > next {
                return Err(Error::refused(format!("a replay from entry {next}"), GAP));
            } else if entry.log_id.index == next {
                next += 1;
                each(entry, position)?;
            }
        }
        Ok(())
    };
    let paths: Vec<Arc<Path>> = chunks(dir)?.into_iter().map(|(_, path)| path.into()).collect();
    let mut uncommitted = VecDeque::new();
    for path in &paths {
        let chunk = match fs::read(path) {
            Err(error) if error.kind() == ErrorKind::NotFound => continue,
            read => read.map_err(Error::io("read the log in", dir))?,
        };
        crate::storage::progress::add(chunk.len());
        let mut rest = chunk.as_slice();
        // A power cut can leave zeros, or half a record, at the end of a file.
        while rest.iter().any(|byte| *byte != 0) {
            let offset = (chunk.len() - rest.len()) as u64;
            match RaftLogRecord::<Types>::decode(&mut rest) {
                Ok(WALRecord::Action(RaftLogAction::Append(Stored(log_id), Stored(payload)))) => {
                    uncommitted.push_back((Entry { log_id, payload }, (path.clone(), offset)));
                }
                Ok(WALRecord::Action(RaftLogAction::TruncateAfter(last))) => {
                    let last = last.map(|last| last.0.index);
                    uncommitted.retain(|(entry, _)| Some(entry.log_id.index) <= last);
                }
                Ok(WALRecord::Action(RaftLogAction::Commit(upto))) => {
                    deliver(&mut uncommitted, upto.0.index)?
                }
                Ok(_) => {}
                Err(error) if error.kind() == ErrorKind::UnexpectedEof && Some(path) == paths.last() => break,
                Err(error) => {
                    deliver(&mut uncommitted, u64::MAX)?;
                    return Err(damaged(format!("{}: {error}", path.display())));
                }
            }
        }
    }
    Ok(())
}
