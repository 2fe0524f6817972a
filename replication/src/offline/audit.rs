//! Checks the audit records as they lie on a node's disk, of a node that runs or one that is stopped.
//!
//! What is checked is the disk and not what a running node remembers: the catalog's files are copied and the copy is read,
//! because the engine answers from its memory, and because opening a store writes to it. The rows must be one chain
//! ([`meridian_model::audit::check`]), and the same as another copy has them: the memory of the running node, or the
//! newest snapshot of the stopped one.
//!
//! A chain that was made anew from some record on, everywhere on this machine, holds. Only other nodes can tell: compare
//! [`Verdict::hash`] at the same record.

use std::fmt::Display;
use std::path::{Path, PathBuf};
use std::time::Duration;

use meridian_model::audit::{self, Head};
use meridian_model::row::RowKey;
use meridian_model::state::Directory;
use meridian_model::wire;
use tokio::time::timeout;

use crate::error::ReadError;
use crate::handle::Handle;
use crate::offline::recovery;
use crate::platform::offload;
use crate::storage;
use crate::storage::identity::DataDir;
use crate::storage::recover::{Catalog, Copy};
use crate::storage::sled::{self, Backend};
use crate::storage::snapshot::{Reader, Record, newest_unverified};

mod locate;

/// A copy that was taken beside the engine's own work may be torn; what is on disk is as bad in the next one.
const ATTEMPTS: usize = 3;

/// Between two attempts. The engine's own threads act twice a second.
const ATTEMPT_INTERVAL: Duration = Duration::from_millis(700);

/// How long a check waits for the disk to hold what readers see. It lags by seconds only where it is too slow for what is
/// written.
const REACH_PATIENCE: Duration = Duration::from_secs(10);

/// What a check found.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Verdict {
    /// Oldest record that was read; 0 if there is none.
    pub first_sequence: u64,
    /// Newest record that was read; 0 if there is none.
    pub last_sequence: u64,
    /// Of the chain at the record that was asked for, if it was read.
    pub hash: Option<audit::Hash>,
    /// `None` if the records are as they were written.
    pub problem: Option<Problem>,
}

/// What is wrong with the records.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{why}")]
pub struct Problem {
    /// The first record that is not as it was written. `None` where that cannot be said, because nothing can be read or
    /// because the damage is beside the records.
    pub sequence: Option<u64>,
    /// Names the record, too.
    pub why: String,
}

impl Problem {
    fn at(sequence: u64, what: impl Display) -> Self {
        Self { sequence: Some(sequence), why: format!("record {sequence} {what}") }
    }
}

/// What a check of a stopped node's data found.
#[derive(Debug)]
pub struct Report {
    /// Whose data it is.
    pub node_id: u64,
    /// Of which cluster.
    pub cluster_id: String,
    /// In the catalog. `None` if it was not made yet.
    pub catalog: Option<Verdict>,
    /// In the newest snapshot file, if there is one.
    pub snapshot: Option<(PathBuf, Verdict)>,
}

/// Checks the records in the data directory of a node that does not run. Repairs nothing; needs room for a copy of the
/// catalog there, which is gone on return. Blocks.
///
/// # Errors
/// If there is no node's data, the node runs, or the copy cannot be made. What is wrong with the records is no error.
pub fn verify_stopped(data_dir: &Path) -> Result<Report, recovery::Error> {
    let data_dir = DataDir::open_existing(data_dir)?;
    let dirs = data_dir.dirs();
    let snapshot = match dirs.snapshots.exists().then(|| newest_unverified(&dirs.snapshots)).transpose()? {
        Some(Some(path)) => Some((Kept::in_snapshot(&path), path)),
        _ => None,
    };
    let copy = match dirs.catalog.exists() {
        true => Catalog::new(Backend, &dirs.catalog).copy()?,
        false => None,
    };
    let snapshot = snapshot.map(|(kept, path)| (kept.verdict(&[], 0), kept, path));
    // A snapshot that does not hold itself proves nothing.
    let reference = match &snapshot {
        Some((Verdict { problem: None, .. }, kept, _)) => kept.rows.as_slice(),
        _ => &[],
    };
    Ok(Report {
        node_id: data_dir.node_id(),
        cluster_id: data_dir.cluster_id().to_owned(),
        catalog: copy.map(|copy| Kept::verdict_of_stopped(&copy, reference)),
        snapshot: snapshot.map(|(verdict, _, path)| (path, verdict)),
    })
}

impl Handle {
    /// Checks this node's records as they are on its disk now, against each other and against the memory of this node.
    /// `at_sequence` is the record at which the hash is wanted; 0 for the newest. Copies the catalog's files, and one
    /// check runs at a time.
    ///
    /// # Errors
    /// If this node is stopping or checking already, its disk is too far behind, or there is no room for the copy. What is
    /// wrong with the records is no error.
    pub async fn verify_audit(&self, at_sequence: u64) -> Result<Verdict, ReadError> {
        let turn = self.state.verifying.clone().try_acquire_owned().map_err(|_| ReadError::Busy)?;
        let handle = self.clone();
        // Goes on when whoever asked does not wait any more, and keeps its turn: what is copied for nobody is copied, too.
        let verifying = tokio::spawn(async move {
            let verdict = handle.verify_audit_in_turn(at_sequence).await;
            drop(turn);
            verdict
        });
        verifying.await.map_err(|_| ReadError::Stopping)?
    }

    async fn verify_audit_in_turn(&self, at_sequence: u64) -> Result<Verdict, ReadError> {
        let mut verdict = self.verify_audit_once(at_sequence).await?;
        for _ in 1..ATTEMPTS {
            if verdict.problem.is_none() {
                return Ok(verdict);
            }
            tokio::time::sleep(ATTEMPT_INTERVAL).await;
            verdict = self.verify_audit_once(at_sequence).await?;
        }
        if let Some(problem) = &verdict.problem {
            tracing::error!(
                sequence = problem.sequence,
                "the audit records on disk are not as written: {problem}"
            );
        }
        Ok(verdict)
    }

    async fn verify_audit_once(&self, at_sequence: u64) -> Result<Verdict, ReadError> {
        let view = self.state.catalog.view();
        let (directory, revision) = (view.directory.clone(), view.revision);
        drop(view);
        // Readers see what is decided before the disk is given it: a copy that is older than the view lacks records.
        let reached = timeout(REACH_PATIENCE, self.state.projection.reaches(revision)).await;
        let copied = match reached {
            Ok(Ok(())) => self.state.projection.copy().await,
            Ok(Err(error)) => Err(error),
            Err(_) => return Err(ReadError::Busy),
        };
        if self.state.is_stopping() {
            return Err(ReadError::Stopping);
        }
        let copied = copied.map_err(|error| ReadError::Machine(error.to_string()))?;
        let verify = move || match copied {
            Some(copy) => Kept::verdict_on(&copy, &remembered(&directory), at_sequence),
            None => Kept::default().verdict(&remembered(&directory), at_sequence),
        };
        offload(verify).await.map_err(|_| ReadError::Stopping)
    }
}

/// The rows that should be on disk, going by what is in memory.
fn remembered(directory: &Directory) -> Vec<(u64, Vec<u8>)> {
    directory.audit(0).map(|(sequence, link)| (sequence, wire::audit_row(link))).collect()
}

fn unread(why: String) -> Verdict {
    Verdict { problem: Some(Problem { sequence: None, why }), ..Verdict::default() }
}

/// The audit rows of one file or store, as far as they could be read.
#[derive(Debug, Default)]
struct Kept {
    /// By number.
    rows: Vec<(u64, Vec<u8>)>,
    /// `None` if the row is missing; an error if it is no head.
    head: Option<Result<Head, wire::DecodeError>>,
    /// Why reading ended before the last row.
    stopped: Option<String>,
}

impl Kept {
    /// Of a catalog, which should hold what `reference` holds.
    fn verdict_on(copy: &Copy, reference: &[(u64, Vec<u8>)], at_sequence: u64) -> Verdict {
        let kept = Self::in_catalog(copy);
        let mut verdict = kept.verdict(reference, at_sequence);
        if let Some(problem) = &mut verdict.problem
            && kept.rows.len() < reference.len()
            && let Ok(Some(sequence)) = locate::changed_row(&copy.original_data_file(), reference)
        {
            let why =
                format!("was changed: its bytes in the catalog's file are not as written ({})", problem.why);
            *problem = Problem::at(sequence, why);
        }
        verdict
    }

    /// As [`Kept::verdict_on`], where nobody writes to the original meanwhile. An engine that meets damage goes back to what
    /// it had before, which holds by itself; but its file still has what came after.
    fn verdict_of_stopped(copy: &Copy, reference: &[(u64, Vec<u8>)]) -> Verdict {
        let verdict = Self::verdict_on(copy, reference, 0);
        if verdict.problem.is_some() {
            return verdict;
        }
        let (sequence, hash) = (verdict.last_sequence, verdict.hash.unwrap_or_default());
        match locate::goes_on_after(&copy.original_data_file(), Head { sequence, hash }) {
            Ok(false) => verdict,
            Ok(true) => {
                let why = "cannot be read, though the catalog's file holds it or a later one";
                Verdict { problem: Some(Problem::at(sequence.saturating_add(1), why)), ..verdict }
            }
            Err(error) => unread(format!("the catalog's file cannot be read: {error}")),
        }
    }

    fn in_catalog(copy: &Copy) -> Self {
        let after_all = RowKey::AuditHead.encode().into_iter().chain([0]).collect();
        let readable = sled::examine(copy.dir(), RowKey::Audit(0).encode()..after_all);
        let mut kept = Self { stopped: readable.stopped.map(|error| error.to_string()), ..Self::default() };
        readable.rows.into_iter().for_each(|(key, row)| kept.add(&key, row));
        kept
    }

    fn in_snapshot(path: &Path) -> Self {
        let mut kept = Self::default();
        kept.stopped = kept.read_snapshot(path).err().map(|error| error.to_string());
        kept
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

    /// Rows of other kinds are passed over, and so is what is no row: what it was is missing then.
    fn add(&mut self, key: &[u8], row: Vec<u8>) {
        match RowKey::decode(key) {
            Ok(RowKey::Audit(sequence)) => self.rows.push((sequence, row)),
            Ok(RowKey::AuditHead) => self.head = Some(wire::read_audit_head_row(&row)),
            _ => {}
        }
    }

    /// Whether they are one chain, and the same as in `reference`, which may begin and end elsewhere.
    fn verdict(&self, reference: &[(u64, Vec<u8>)], at_sequence: u64) -> Verdict {
        let last_sequence = self.rows.last().map_or(0, |(sequence, _)| *sequence);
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

    /// The first row that both have and that is not the same. Of a broken chain alone it can be open which of two
    /// neighbours was changed.
    fn differs(&self, reference: &[(u64, Vec<u8>)]) -> Option<Problem> {
        let mut both =
            reference.iter().filter_map(|(sequence, row)| Some((*sequence, row, self.row(*sequence)?)));
        let (sequence, ..) = both.find(|(_, theirs, ours)| theirs != ours)?;
        Some(Problem::at(sequence, "was changed: it is another one elsewhere on this node"))
    }

    fn broken(&self, reference: &[(u64, Vec<u8>)]) -> Option<Problem> {
        let head = self.head.as_ref().and_then(|head| head.as_ref().ok()).copied();
        let read = self.rows.last().map_or(0, |(sequence, _)| *sequence);
        let reached = |head: &Head| self.stopped.is_none() || read >= head.sequence;
        let span = match audit::check(&self.rows, head.filter(reached)) {
            Ok(span) => span,
            Err(broken) => return Some(Problem::at(broken.sequence, broken.fault)),
        };
        let next = match span.head.sequence {
            0 => reference.first().map_or(1, |(sequence, _)| *sequence),
            last => last.saturating_add(1),
        };
        let reference_end = reference.last().map_or(0, |(sequence, _)| *sequence);
        match (&self.stopped, head) {
            (Some(why), Some(head)) if span.head == head => {
                Some(Problem { sequence: None, why: format!("the records are whole, but {why}") })
            }
            (Some(why), _) => Some(Problem::at(next, format!("cannot be read: {why}"))),
            (None, None) if self.head.is_none() && span.head.sequence == 0 && reference.is_empty() => None,
            (None, None) => Some(Problem::at(next, "is not there, and nor is the end of the chain")),
            (None, Some(_)) if span.head.sequence < reference_end => {
                Some(Problem::at(next, "is missing: it is there elsewhere on this node"))
            }
            (None, Some(_)) => None,
        }
    }
}

#[cfg(test)]
mod tests;
