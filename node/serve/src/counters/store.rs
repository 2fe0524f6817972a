//! Rows in sled. No other file of this crate names sled.
//!
//! On damaged files sled often panics, so each call is guarded. A stored value is a version byte, the
//! payload, and a checksum of key, version and payload.

use std::collections::BTreeMap;
use std::fs::{self, DirBuilder, File};
use std::io;
use std::os::unix::fs::DirBuilderExt as _;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::{Path, PathBuf};

use meridian_model::checksum;

const VERSION: u8 = 1;

/// sled moves a leaf above a quarter of a segment to a file that it never syncs or deletes. A leaf has up to
/// 16 rows, and a row has less than 100 KiB. sled refuses to open a store with another segment size.
const SEGMENT_BYTES: usize = 8 << 20;

const CACHE_BYTES: u64 = 4 << 20;

/// Eight times the memory of all events. A larger store is discarded and written again from memory.
pub(super) const MAX_STORE_BYTES: u64 = 512 << 20;

/// The last free space of the disk is left to the Raft log, because a node stops when it cannot append.
const MIN_FREE_BYTES: u64 = 256 << 20;

/// Exists while the store is being read, so that files which hang or abort sled are not read a second time.
pub(super) const OPENING_MARKER: &str = "opening";

/// The number of times that the store was opened, both as a row and as a file beside sled's files.
const OPEN_COUNT: &str = "open-count";

#[derive(Debug, thiserror::Error)]
pub(super) enum StoreError {
    #[error("the saved counters are discarded: {0}")]
    Damaged(String),
    /// The files may be intact, so they are kept.
    #[error("cannot read or save the counters: {0}")]
    Io(#[from] io::Error),
}

pub(super) struct Store {
    /// `None` only during `drop`.
    db: Option<sled::Db>,
    path: PathBuf,
}

type Rows = BTreeMap<String, Vec<u8>>;

impl Store {
    /// Opens or creates the store, and reads all rows.
    pub(super) fn open(path: &Path) -> Result<(Self, Rows), StoreError> {
        // Private, because events hold user ids and addresses. Not recursive, because a data directory that an
        // operator removed must not come back without its identity.
        if !path.exists() {
            DirBuilder::new().mode(0o700).create(path)?;
        }
        check_space(path)?;
        let marker = path.join(OPENING_MARKER);
        if marker.exists() {
            return Err(StoreError::Damaged("the last attempt to read them did not finish".to_owned()));
        }
        File::create(&marker)?;
        let opened = Self::read(path);
        fs::remove_file(marker)?;
        opened
    }

    fn read(path: &Path) -> Result<(Self, Rows), StoreError> {
        let config = sled::Config::new().path(path).segment_size(SEGMENT_BYTES).cache_capacity(CACHE_BYTES);
        // Without the flusher thread, because closing waits for ever once that thread has panicked.
        let db = guard(|| config.flush_every_ms(None).open())?;
        let store = Self { db: Some(db), path: path.to_owned() };
        let rows = guard(|| store.db().iter().collect::<sled::Result<Vec<_>>>())?;
        let rows = rows.iter().map(|(key, value)| unseal(key, value)).collect::<Option<Rows>>();
        let damaged = || StoreError::Damaged("a row has a wrong checksum or version".to_owned());
        let mut rows = rows.ok_or_else(damaged)?;
        store.check_rollback(rows.remove(OPEN_COUNT))?;
        Ok((store, rows))
    }

    /// With a damaged segment header, sled reports no error and returns to the same old rows at each start.
    fn check_rollback(&self, row: Option<Vec<u8>>) -> Result<(), StoreError> {
        let parse = |bytes: Vec<u8>| bytes.try_into().map_or(0, u64::from_be_bytes);
        let (file, count) = (self.path.join(OPEN_COUNT), row.map_or(0, parse));
        if count < fs::read(&file).map_or(0, parse) {
            return Err(StoreError::Damaged("the writes of the last run are missing".to_owned()));
        }
        let next = (count + 1).to_be_bytes();
        // The row comes first, so that a crash in between does not look like a rollback.
        self.write(&[(OPEN_COUNT.to_owned(), Some(next.into()))])?;
        Ok(fs::write(file, next)?)
    }

    /// Writes rows durably; `None` removes a row. Not atomic, because rows do not depend on each other.
    pub(super) fn write(&self, changes: &[(String, Option<Vec<u8>>)]) -> Result<(), StoreError> {
        if changes.is_empty() {
            return Ok(());
        }
        check_space(&self.path)?;
        for (key, payload) in changes {
            guard(|| match payload {
                Some(payload) => self.db().insert(key, seal(VERSION, key.as_bytes(), payload)),
                None => self.db().remove(key),
            })?;
        }
        guard(|| self.db().flush())?;
        // sled flushes with `sync_file_range`, which does not survive a power cut.
        Ok(File::open(self.path.join("db"))?.sync_data()?)
    }

    fn db(&self) -> &sled::Db {
        self.db.as_ref().expect("only drop takes it")
    }
}

impl Drop for Store {
    fn drop(&mut self) {
        // sled panics if its last sync fails. The panic hook logs that.
        let _ = catch_unwind(AssertUnwindSafe(|| drop(self.db.take())));
    }
}

fn check_space(path: &Path) -> Result<(), StoreError> {
    if fs::metadata(path.join("db")).is_ok_and(|file| file.len() > MAX_STORE_BYTES) {
        return Err(StoreError::Damaged(format!("they take more than {MAX_STORE_BYTES} bytes")));
    }
    let disk = rustix::fs::statvfs(path).map_err(io::Error::from)?;
    if disk.f_bavail.saturating_mul(disk.f_frsize) < MIN_FREE_BYTES {
        return Err(io::Error::other(format!("the disk has less than {MIN_FREE_BYTES} bytes free")).into());
    }
    Ok(())
}

/// Runs a call into sled. A failure is damage unless the operating system caused it.
fn guard<T>(call: impl FnOnce() -> sled::Result<T>) -> Result<T, StoreError> {
    let text = match catch_unwind(AssertUnwindSafe(call)) {
        Ok(Ok(value)) => return Ok(value),
        Ok(Err(error)) => format!("{error:?}"),
        Err(panic) => {
            format!("sled panicked: {}", panic.downcast_ref().map_or("see the log", String::as_str))
        }
    };
    // sled passes errors between its threads as text. A missing file and an impossible offset are damage.
    let is_io = text.contains("Os { code: ") && !text.contains("NotFound") && !text.contains("InvalidInput");
    Err(if is_io { io::Error::other(text).into() } else { StoreError::Damaged(text) })
}

fn seal(version: u8, key: &[u8], payload: &[u8]) -> Vec<u8> {
    [&[version], payload, &checksum::of([key, &[version], payload])].concat()
}

fn unseal(key: &[u8], value: &[u8]) -> Option<(String, Vec<u8>)> {
    let (versioned, stored) = value.split_last_chunk()?;
    if checksum::of([key, versioned]) != *stored {
        return None;
    }
    let payload = versioned.strip_prefix(&[VERSION])?;
    Some((str::from_utf8(key).ok()?.to_owned(), payload.to_vec()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unseal_rejects_other_key_version_or_bytes() {
        let value = seal(VERSION, b"key", b"payload");
        assert_eq!(unseal(b"key", &value), Some(("key".to_owned(), b"payload".to_vec())));
        assert_eq!(unseal(b"other", &value), None);
        assert_eq!(unseal(b"key", &seal(VERSION + 1, b"key", b"payload")), None);
        for index in 0..value.len() {
            let mut flipped = value.clone();
            flipped[index] ^= 1;
            assert_eq!((unseal(b"key", &flipped), unseal(b"key", &value[..index])), (None, None));
        }
    }

    #[test]
    fn guard_tells_damage_from_disk_errors() {
        use rustix::io::Errno;
        for (code, is_damage) in [(Errno::NOSPC, false), (Errno::IO, false), (Errno::INVAL, true)] {
            let error = || sled::Error::Io(code.into());
            let results: [Result<(), _>; 3] =
                [guard(|| Err(error())), guard(|| Err(error().clone())), guard(|| panic!("{:?}", error()))];
            for result in results {
                assert_eq!(matches!(result, Err(StoreError::Damaged(_))), is_damage, "{result:?}");
            }
        }
        assert!(matches!(guard::<()>(|| panic!("uninitialized")), Err(StoreError::Damaged(_))));
    }
}
