//! Backups of the cluster's state, taken by an operator or on a schedule.
//!
//! A backup is complete once it has passed the same verification as a restore, and the stored copy has been
//! read back with the right checksum.

mod connection;
mod progress;
mod retention;
mod s3;
pub mod schedule;
mod target;

use std::fs::{self, File};
use std::io::{self, IsTerminal as _, Read as _};
use std::os::unix::fs::FileTypeExt as _;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, ensure};
use meridian_replication::offline::recovery::{self, Archive};
use rustix::fs::{Access, access};
use tempfile::NamedTempFile;

pub use progress::Progress;
pub use target::Target;

/// The name of stdout as a destination, and of stdin as a source.
pub const STDIO: &str = "-";

/// Verifies a local backup file, stores it at `target`, and reads it back from there.
pub async fn store(file: &Path, target: &Target, progress: &Progress) -> anyhow::Result<Archive> {
    let archive = verify(file.to_owned(), progress).await?;
    let written = target.put(file, progress).await?;
    ensure!(
        target.digest(progress).await? == written,
        "{target} does not read back as it was written: remove it, and take another backup"
    );
    Ok(archive)
}

/// Verifies a backup. One from a pipe or a bucket is copied to a temporary file in `spool`, which the caller
/// must keep while it uses the archive.
pub async fn verified(
    source: &str,
    spool: &Path,
    progress: &Progress,
) -> anyhow::Result<(Archive, Option<NamedTempFile>)> {
    let fetched = if source == STDIO {
        ensure!(!io::stdin().is_terminal(), "stdin is a terminal: pipe a backup into it, or name a file");
        spooled(io::stdin(), spool, progress)?
    } else if fs::metadata(source).is_ok_and(|found| found.file_type().is_fifo()) {
        spooled(File::open(source).with_context(|| format!("cannot open {source}"))?, spool, progress)?
    } else {
        let target = Target::file(source)?;
        if let Some(path) = target.local() {
            return Ok((verify(path, progress).await?, None));
        }
        let fetched = temporary_file(spool)?;
        target.fetch(fetched.path(), progress).await?;
        fetched
    };
    Ok((verify(fetched.path().to_owned(), progress).await?, Some(fetched)))
}

fn spooled(mut pipe: impl io::Read, spool: &Path, progress: &Progress) -> anyhow::Result<NamedTempFile> {
    const PIECE_BYTES: u64 = 1 << 20;
    let mut file = temporary_file(spool)?;
    progress.begin("reading the backup", None);
    loop {
        let copied = io::copy(&mut pipe.by_ref().take(PIECE_BYTES), &mut file);
        match copied.with_context(|| format!("cannot copy the backup to {}", spool.display()))? {
            0 => return Ok(file),
            bytes => progress.advance(bytes as usize),
        }
    }
}

/// Returns `preferred` if it is writable, or else a temporary directory. `/var/tmp` comes before `/tmp`,
/// because many systems keep `/tmp` in memory.
pub fn spool_directory(preferred: Option<&Path>) -> PathBuf {
    let on_disk = std::env::var_os("TMPDIR").is_none().then_some(Path::new("/var/tmp"));
    let writable = preferred.into_iter().chain(on_disk).find(|path| access(*path, Access::WRITE_OK).is_ok());
    writable.map_or_else(std::env::temp_dir, Path::to_owned)
}

pub fn temporary_file(directory: &Path) -> anyhow::Result<NamedTempFile> {
    NamedTempFile::new_in(directory)
        .with_context(|| format!("cannot make a temporary file in {}", directory.display()))
}

async fn verify(path: PathBuf, progress: &Progress) -> anyhow::Result<Archive> {
    progress.begin("verifying the backup", None);
    Ok(blocking(move || recovery::verify(&path)).await?)
}

/// Runs file work off the async threads, and passes its panic on.
pub async fn blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> T {
    let result = tokio::task::spawn_blocking(work).await;
    result.unwrap_or_else(|panicked| std::panic::resume_unwind(panicked.into_panic()))
}
