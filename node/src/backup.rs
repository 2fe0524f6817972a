//! Backups of the cluster's state, taken by an operator or on a schedule.
//!
//! A backup is complete once it has passed the same verification as a restore, and the stored copy has been
//! read back with the right checksum.

mod retention;
pub mod schedule;
mod target;

use std::path::{Path, PathBuf};

use anyhow::{Context as _, ensure};
use meridian_replication::offline::recovery::{self, Archive};
use tempfile::NamedTempFile;

pub use target::Target;

/// Verifies a local backup file, stores it at `target`, and reads it back from there.
pub(crate) async fn store(file: &Path, target: &Target) -> anyhow::Result<Archive> {
    let archive = verify(file.to_owned()).await?;
    let written = target.put(file).await?;
    ensure!(
        target.digest().await? == written,
        "{target} does not read back as it was written: remove it, and take another backup"
    );
    Ok(archive)
}

/// Verifies a backup. A remote one is downloaded to a temporary file in `spool`, which the caller must keep
/// while it uses the archive.
pub async fn verified(target: &Target, spool: &Path) -> anyhow::Result<(Archive, Option<NamedTempFile>)> {
    if let Some(path) = target.local() {
        return Ok((verify(path).await?, None));
    }
    let fetched = temporary_file(spool)?;
    target.fetch(fetched.path()).await?;
    Ok((verify(fetched.path().to_owned()).await?, Some(fetched)))
}

pub(crate) fn temporary_file(directory: &Path) -> anyhow::Result<NamedTempFile> {
    NamedTempFile::new_in(directory)
        .with_context(|| format!("cannot make a temporary file in {}", directory.display()))
}

async fn verify(path: PathBuf) -> anyhow::Result<Archive> {
    Ok(blocking(move || recovery::verify(&path)).await?)
}

/// Runs file work off the async threads, and passes its panic on.
pub(crate) async fn blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> T {
    let result = tokio::task::spawn_blocking(work).await;
    result.unwrap_or_else(|panicked| std::panic::resume_unwind(panicked.into_panic()))
}
