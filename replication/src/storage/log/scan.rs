//! Reads the log from its files without opening it, because opening locks and repairs the files, and an open
//! log answers from its cache.

use std::collections::VecDeque;
use std::fs;
use std::io::ErrorKind;
use std::path::Path;

use codeq::Decode as _;
use raft_log::{RaftLogAction, RaftLogRecord, WALRecord};

use super::codec::{Stored, Types};
use crate::storage::{Error, files};
use crate::types::Entry;

/// A start may still succeed, from the catalog of release 31027b3.
const GAP: &str = "the log does not have it; start the node, which repairs this or names the way out";

/// Passes the committed entries from index `next` on to `each`. If a record is damaged, `each` gets all entries
/// before it. Holds one chunk in memory. A member may write and purge the log meanwhile.
pub(crate) fn scan(
    dir: &Path,
    mut next: u64,
    mut each: impl FnMut(Entry) -> Result<(), Error>,
) -> Result<(), Error> {
    let damaged = |why: String| Error::LogDamaged { path: dir.to_owned(), why };
    let mut deliver = |uncommitted: &mut VecDeque<Entry>, upto: u64| {
        while let Some(entry) = uncommitted.pop_front_if(|entry| entry.log_id.index <= upto) {
            if entry.log_id.index > next {
                return Err(Error::refused(format!("a replay from entry {next}"), GAP));
            } else if entry.log_id.index == next {
                next += 1;
                each(entry)?;
            }
        }
        Ok(())
    };
    let mut names = files::names(dir)?;
    names.retain(|name| name.ends_with(".wal"));
    // A crash during a change of chunks leaves an empty file after the one with the torn tail.
    while names.pop_if(|name| fs::metadata(dir.join(name)).is_ok_and(|file| file.len() == 0)).is_some() {}
    let mut uncommitted = VecDeque::new();
    for name in &names {
        let chunk = match fs::read(dir.join(name)) {
            Err(error) if error.kind() == ErrorKind::NotFound => continue,
            read => read.map_err(Error::io("read the log in", dir))?,
        };
        let mut rest = chunk.as_slice();
        // A power cut can leave zeros, or half a record, at the end of a file.
        while rest.iter().any(|byte| *byte != 0) {
            match RaftLogRecord::<Types>::decode(&mut rest) {
                Ok(WALRecord::Action(RaftLogAction::Append(Stored(log_id), Stored(payload)))) => {
                    uncommitted.push_back(Entry { log_id, payload });
                }
                Ok(WALRecord::Action(RaftLogAction::TruncateAfter(last))) => {
                    let last = last.map(|last| last.0.index);
                    uncommitted.retain(|entry| Some(entry.log_id.index) <= last);
                }
                Ok(WALRecord::Action(RaftLogAction::Commit(upto))) => {
                    deliver(&mut uncommitted, upto.0.index)?
                }
                Ok(_) => {}
                Err(error) if error.kind() == ErrorKind::UnexpectedEof && Some(name) == names.last() => break,
                Err(error) => {
                    deliver(&mut uncommitted, u64::MAX)?;
                    return Err(damaged(format!("{name}: {error}")));
                }
            }
        }
    }
    Ok(())
}
