//! Verifies the audit records on a node's disk, whether the node runs or not.
//!
//! The check reads the files and changes none. It loads the newest snapshot, replays the log after it, and
//! requires one chain ([`meridian_model::audit::check`]). On a running node that chain must also equal the one
//! in memory.
//!
//! A log that was rewritten with correct checksums leads to another valid chain. Only the other nodes reveal
//! that: compare [`Verdict::hash`] at the same record.

use std::fmt::Display;
use std::path::{Path, PathBuf};

use meridian_model::audit::{self, Head};
use meridian_model::row::RowKey;
use meridian_model::state::Directory;
use meridian_model::wire;

use crate::error::ReadError;
use crate::handle::Handle;
use crate::offline::recovery;
use crate::platform::offload;
use crate::state::applied::AppliedState;
use crate::storage::identity::DataDir;
use crate::storage::snapshot::{Reader, Record, SnapshotFile, newest_first};
use crate::storage::{self, log};

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Verdict {
    /// Oldest record that was read; 0 if there is none.
    pub first_sequence: u64,
    /// Newest record that was read; 0 if there is none.
    pub last_sequence: u64,
    /// Of the chain at the record that was asked for, if it was read.
    pub hash: Option<audit::Hash>,
    /// `None` if the records are as they were written.
    pub problem: Option<ChainError>,
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{why}")]
pub struct ChainError {
    /// The first changed record. `None` if the damage is outside of the records.
    pub sequence: Option<u64>,
    pub why: String,
}

impl ChainError {
    fn at(sequence: u64, what: impl Display) -> Self {
        Self { sequence: Some(sequence), why: format!("record {sequence} {what}") }
    }
}

/// The result for a stopped node.
#[derive(Debug)]
pub struct Report {
    pub node_id: u64,
    pub cluster_id: String,
    /// Of the state that a start would restore.
    pub catalog: Verdict,
    /// Of the newest snapshot file alone.
    pub snapshot: Option<(PathBuf, Verdict)>,
}

/// Verifies the data directory of a stopped node. Blocks.
///
/// # Errors
/// If the directory holds no node's data, or the node runs. Damaged records are a verdict, not an error.
pub fn verify_stopped(data_dir: &Path) -> Result<Report, recovery::Error> {
    let data_dir = DataDir::open_existing(data_dir)?;
    let dirs = data_dir.dirs();
    let snapshots = newest_first(&dirs.snapshots)?;
    let intact = snapshots.iter().find_map(|path| SnapshotFile::open(path).ok());
    Ok(Report {
        node_id: data_dir.node_id(),
        cluster_id: data_dir.cluster_id().to_owned(),
        catalog: Chain::replayed(intact.as_ref(), &dirs.log).verdict(&[], 0),
        snapshot: snapshots.first().map(|path| (path.clone(), Chain::in_snapshot(path).verdict(&[], 0))),
    })
}

impl Handle {
    /// Verifies this node's disk against its memory. `at_sequence` is the record whose hash is wanted; 0 means
    /// the newest. One check runs at a time, because each builds a second state in memory.
    pub async fn verify_audit(&self, at_sequence: u64) -> Result<Verdict, ReadError> {
        let permit = self.state.verifying.clone().try_acquire_owned().map_err(|_| ReadError::Busy)?;
        let store = self.state.store.clone();
        let lock = store.lock_snapshots().await;
        self.state.check_store()?;
        let snapshot = store.newest_snapshot();
        let view = self.state.catalog.view();
        // While the member catches up, its disk is ahead of its view.
        if snapshot.as_ref().is_some_and(|file| file.index() > view.revision) {
            return Err(ReadError::Busy);
        }
        let directory = view.directory.clone();
        // The commit index of the view may not be in the file yet.
        let log = store.log().map_err(|_| ReadError::Stopping)?;
        log.sync().await.map_err(|error| ReadError::Machine(error.to_string()))?;
        drop(log);
        let verify = move || {
            // Held here, because the work continues when the caller gives up.
            let _held = (permit, lock);
            let verdict = verify_running(snapshot.as_ref(), &store.dirs.log, &directory, at_sequence);
            // A snapshot from the leader may have replaced the log meanwhile.
            (store.newest_snapshot().map(|file| file.index()) == snapshot.map(|file| file.index()))
                .then_some(verdict)
        };
        let verdict = offload(verify).await.map_err(|_| ReadError::Stopping)?.ok_or(ReadError::Busy)?;
        if let Some(problem) = &verdict.problem {
            tracing::error!(
                sequence = problem.sequence,
                "the audit records on disk are not as written: {problem}"
            );
        }
        Ok(verdict)
    }
}

fn verify_running(
    snapshot: Option<&SnapshotFile>,
    log: &Path,
    memory: &Directory,
    at_sequence: u64,
) -> Verdict {
    let reference = rows_of(memory);
    if let Some(chain) = snapshot.map(|file| Chain::in_snapshot(file.path())) {
        let covered = reference.partition_point(|(sequence, _)| *sequence <= chain.last_sequence());
        let verdict = chain.verdict(&reference[..covered], at_sequence);
        if verdict.problem.is_some() {
            return verdict;
        }
    }
    Chain::replayed(snapshot, log).verdict(&reference, at_sequence)
}

fn rows_of(directory: &Directory) -> Vec<(u64, Vec<u8>)> {
    directory.audit(0).map(|(sequence, link)| (sequence, wire::audit_row(link))).collect()
}

/// The audit rows that could be read.
#[derive(Debug, Default)]
struct Chain {
    /// Ordered by sequence number.
    rows: Vec<(u64, Vec<u8>)>,
    /// `None` if the row is missing or malformed.
    head: Option<Head>,
    /// Why reading ended early.
    stopped: Option<String>,
}

impl Chain {
    fn replayed(snapshot: Option<&SnapshotFile>, log: &Path) -> Self {
        let mut applied = AppliedState::default();
        let mut replay = || {
            applied = snapshot.map(AppliedState::load).transpose()?.unwrap_or_default();
            log::scan(log, applied.next_index(), |entry| applied.apply(entry, |_| ()).map(drop))
        };
        let stopped = replay().err().map(|error| error.with_cause());
        let directory = applied.state.directory();
        let head = Some(directory.audit_head()).filter(|head| stopped.is_none() && head.sequence > 0);
        Self { rows: rows_of(directory), head, stopped }
    }

    fn last_sequence(&self) -> u64 {
        self.rows.last().map_or(0, |(sequence, _)| *sequence)
    }

    fn in_snapshot(path: &Path) -> Self {
        let mut chain = Self::default();
        chain.stopped = chain.read_snapshot(path).err().map(|error| error.to_string());
        chain
    }

    fn read_snapshot(&mut self, path: &Path) -> Result<(), storage::Error> {
        let mut reader = Reader::open(path)?;
        while let Some(record) = reader.next()? {
            if let Record::Row { key, value } = record {
                self.add(&key, value);
            }
        }
        Ok(())
    }

    /// Skips other rows. A record with a damaged key then counts as missing.
    fn add(&mut self, key: &[u8], row: Vec<u8>) {
        match RowKey::decode(key) {
            Ok(RowKey::Audit(sequence)) => self.rows.push((sequence, row)),
            Ok(RowKey::AuditHead) => self.head = wire::read_audit_head_row(&row).ok(),
            _ => {}
        }
    }

    /// Checks that the rows are one chain and agree with `reference`, which may begin and end elsewhere.
    fn verdict(&self, reference: &[(u64, Vec<u8>)], at_sequence: u64) -> Verdict {
        let last_sequence = self.last_sequence();
        let wanted = if at_sequence == 0 { last_sequence } else { at_sequence };
        let link = self.row(wanted).and_then(|row| wire::read_audit_row(row).ok());
        let problems = [self.differs(reference), self.broken(reference)];
        let problem =
            problems.into_iter().flatten().min_by_key(|problem| problem.sequence.unwrap_or(u64::MAX));
        Verdict {
            first_sequence: self.rows.first().map_or(0, |(sequence, _)| *sequence),
            last_sequence,
            hash: link.map(|link| link.hash()),
            problem,
        }
    }

    fn row(&self, sequence: u64) -> Option<&Vec<u8>> {
        let found = self.rows.binary_search_by_key(&sequence, |(sequence, _)| *sequence);
        found.ok().map(|nth| &self.rows[nth].1)
    }

    /// The first row that differs from `reference`. A broken chain alone may not show which of two neighbours
    /// changed.
    fn differs(&self, reference: &[(u64, Vec<u8>)]) -> Option<ChainError> {
        let mut both =
            reference.iter().filter_map(|(sequence, row)| Some((*sequence, row, self.row(*sequence)?)));
        let (sequence, ..) = both.find(|(_, theirs, ours)| theirs != ours)?;
        Some(ChainError::at(sequence, "was changed: it is another one elsewhere on this node"))
    }

    fn broken(&self, reference: &[(u64, Vec<u8>)]) -> Option<ChainError> {
        let head = self.head;
        let read = self.last_sequence();
        let reached = |head: &Head| self.stopped.is_none() || read >= head.sequence;
        let span = match audit::check(&self.rows, head.filter(reached)) {
            Ok(span) => span,
            Err(broken) => return Some(ChainError::at(broken.sequence, broken.fault)),
        };
        let next = match span.head.sequence {
            0 => reference.first().map_or(1, |(sequence, _)| *sequence),
            last => last.saturating_add(1),
        };
        let reference_end = reference.last().map_or(0, |(sequence, _)| *sequence);
        match (&self.stopped, head) {
            (Some(why), Some(head)) if span.head == head => {
                Some(ChainError { sequence: None, why: format!("the records are whole, but {why}") })
            }
            (Some(why), _) => Some(ChainError::at(next, format!("cannot be read: {why}"))),
            (None, None) if span.head.sequence == 0 && reference.is_empty() => None,
            (None, None) => Some(ChainError::at(next, "is not there, and nor is the end of the chain")),
            (None, Some(_)) if span.head.sequence < reference_end => {
                Some(ChainError::at(next, "is missing: it is there elsewhere on this node"))
            }
            (None, Some(_)) => None,
        }
    }
}

#[cfg(test)]
mod tests;
