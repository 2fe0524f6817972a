//! Converts the sled catalog of release 31027b3 into a snapshot.
//!
//! That release purges its log past the older snapshot. If its newest snapshot is damaged, the catalog is the
//! only copy of the state. `catalog/CURRENT` names the directory of the database. Integers are big-endian.
//!
//! | key | value |
//! |---|---|
//! | 1 | 1, term, leader, index, rows, state digest, 32 unused bytes, membership, checksum of all that |
//! | 2, key of a row | the row |
//! | 3, digest | length `u32` and checksum of a document, then the document if it has no chunks |
//! | 4, digest, `u32` | a chunk of the document |

use std::fs;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::Path;

use bytes::{Buf as _, Bytes};
use meridian_model::Digest;
use meridian_model::checksum::{self, Checksum};

use super::applied::AppliedState;
use crate::storage::Error;
use crate::storage::log::LogStats;
use crate::storage::snapshot::{Meta, SnapshotDir, SnapshotFile, Stored};
use crate::types::{LeaderId, LogId};

const POSITION: u8 = 1;
const ROW: u8 = 2;
const DOCUMENT: u8 = 3;
const CHUNK: u8 = 4;

/// sled opens a database only with the segment size that it was created with.
const SEGMENT_BYTES: usize = 8 << 20;

/// Each value is read once.
const CACHE_BYTES: u64 = 16 << 20;

/// Returns `None` if there is no intact catalog from which the log continues.
pub(super) fn import(
    dir: &Path,
    snapshots: &SnapshotDir,
    log: LogStats,
) -> Result<Option<SnapshotFile>, Error> {
    let current = dir.join("CURRENT");
    if !current.exists() {
        return Ok(None);
    }
    let generation = fs::read(&current).map_err(Error::io("read", &current))?;
    let dir = dir.join(String::from_utf8_lossy(&generation).trim_end());
    // sled panics on some kinds of damage.
    let converted = catch_unwind(AssertUnwindSafe(|| convert(&dir, snapshots, log)));
    match converted.unwrap_or_else(|_| Err(Error::damaged(&dir, "sled panicked"))) {
        Err(Error::Damaged { why, .. }) => {
            tracing::error!(catalog = %dir.display(), why, "the catalog cannot replace the snapshot");
            Ok(None)
        }
        converted => converted.map(Some),
    }
}

fn convert(dir: &Path, snapshots: &SnapshotDir, log: LogStats) -> Result<SnapshotFile, Error> {
    let failed = |error: sled::Error| match error {
        sled::Error::Io(error) if error.raw_os_error().is_some() => Error::io("read", dir)(error),
        other => Error::damaged(dir, other.to_string()),
    };
    let config = sled::Config::new().path(dir).segment_size(SEGMENT_BYTES).cache_capacity(CACHE_BYTES);
    let db = config.flush_every_ms(None).open().map_err(failed)?;
    let meta = db.get([POSITION]).map_err(failed)?.and_then(|value| decode_position(&value));
    let meta = meta.ok_or_else(|| Error::damaged(dir, "its position cannot be read"))?;
    if meta.last.index + 1 < log.first_index || Some(meta.last.index) > log.last_index {
        return Err(Error::damaged(dir, format!("its position {} is outside of the log", meta.last.index)));
    }
    let rows = db.scan_prefix([ROW]).collect::<Result<Vec<_>, _>>().map_err(failed)?;
    let rows = rows.into_iter().map(|(key, row)| (key[1..].to_vec(), row.to_vec()));
    let applied = AppliedState::from_rows(&meta, rows).map_err(|why| Error::damaged(dir, why))?;
    applied.save(snapshots, dir, |digest| {
        let document = document(&db, digest).map_err(failed)?.map(Stored::whole);
        document.ok_or_else(|| Error::damaged(dir, format!("document {digest} does not match its checksum")))
    })
}

fn decode_position(value: &[u8]) -> Option<Meta> {
    let (body, expected) = value.split_last_chunk()?;
    if checksum::of([body]) != *expected {
        return None;
    }
    let mut rest = body.strip_prefix(&[1])?;
    let mut number = || rest.try_get_u64().ok();
    let last = LogId { leader_id: LeaderId { term: number()?, node_id: number()? }, index: number()? };
    let rows = number()?;
    let (digest, rest) = rest.split_first_chunk()?;
    Some(Meta {
        last,
        membership: Bytes::copy_from_slice(rest.get(32..)?),
        digest: *digest,
        rows,
        model_version: 1,
    })
}

fn document(db: &sled::Db, digest: &Digest) -> sled::Result<Option<Bytes>> {
    let key = |kind: u8| [&[kind], &digest.0[..]].concat();
    let head = db.get(key(DOCUMENT))?.unwrap_or_default();
    let head: Option<(&Checksum, _)> = head.get(4..).and_then(<[u8]>::split_first_chunk);
    let Some((expected, inline)) = head else { return Ok(None) };
    let mut document = inline.to_vec();
    for chunk in db.scan_prefix(key(CHUNK)).values() {
        document.extend_from_slice(&chunk?);
    }
    Ok((checksum::of([&document]) == *expected).then(|| document.into()))
}
