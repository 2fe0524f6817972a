//! Verifies backups. A backup is a snapshot file.

use std::path::{Path, PathBuf};

use meridian_model::wire;

use super::Error;
use crate::state::applied::AppliedState;
use crate::storage;
use crate::storage::snapshot::SnapshotFile;

/// A verified backup: it is complete and unchanged, and each of its documents can be served.
#[derive(Debug)]
pub struct Archive {
    pub path: PathBuf,
    pub cluster_id: String,
    /// Index of the last log entry in it.
    pub revision: u64,
    /// The leader's clock at that entry, in Unix milliseconds; 0 before the first tick.
    pub fresh_as_of_ms: u64,
    pub environments: usize,
    pub documents: usize,
    pub(super) applied: AppliedState,
    pub(super) file: SnapshotFile,
}

/// Checks the checksum of a backup, the digest of its rows, and the digest of each document.
pub fn verify(path: &Path) -> Result<Archive, Error> {
    read(path).map_err(|error| match error {
        storage::Error::Damaged { why, .. } => {
            Error(format!("backup {} is damaged: {why}; use another one", path.display()))
        }
        other => other.into(),
    })
}

fn read(path: &Path) -> Result<Archive, storage::Error> {
    let damaged = |why: String| storage::Error::damaged(path, why);
    let file = SnapshotFile::open(path)?;
    for digest in file.digests() {
        let encoded = file.document(&digest)?.unwrap_or_default();
        let document = wire::decode_document(encoded).map_err(|error| damaged(error.to_string()))?;
        if document.digest != digest {
            return Err(damaged(format!("document {} is filed under another digest", document.digest)));
        }
        document.open().map_err(|error| damaged(error.to_string()))?;
    }
    let applied = AppliedState::load(&file)?;
    let (directory, documents) = (applied.state.directory(), file.digests().len());
    Ok(Archive {
        path: path.to_owned(),
        cluster_id: file.cluster_id().to_owned(),
        revision: file.index(),
        fresh_as_of_ms: directory.clock_ms().unwrap_or(0),
        environments: directory.environment_count(),
        documents,
        applied,
        file,
    })
}
