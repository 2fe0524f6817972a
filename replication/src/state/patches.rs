//! Stores the documents of old releases as patches in a snapshot, and rebuilds them (ADR 0044).
//!
//! A document's base is that of the next release. Dropping the oldest releases therefore breaks no chain.

use std::iter::once;
use std::path::Path;

use bytes::Bytes;
use foldhash::{HashMap, HashSet};
use meridian_model::state::Directory;
use meridian_model::{Digest, Document, Environment, EnvironmentRef, Format, Release, Version, patch, wire};
use parking_lot::Mutex;

use crate::storage::Error;
use crate::storage::snapshot::{Form, Stored};

/// Bounds the plain bytes that one rebuild produces, because a rollback waits for them while its entry is applied.
const MAX_CHAIN_BYTES: u64 = 256 << 20;

/// How the next snapshot is to store a document.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Planned {
    pub(super) digest: Digest,
    format: Format,
    /// `None` keeps it whole.
    base: Option<Digest>,
}

/// Lists each document once, after its base.
pub(super) fn plan(directory: &Directory) -> Vec<Planned> {
    let served = histories(directory).flat_map(|History { rows, at, environment }| {
        rows.releases(at, 0..Version::MAX).filter(|release| is_served(environment, release.version))
    });
    let served: HashSet<Digest> = served.map(|release| release.digest).collect();
    let mut chain_bytes: HashMap<Digest, u64> = HashMap::default();
    let mut plan = Vec::new();
    for History { rows, at, .. } in histories(directory) {
        let mut next = None;
        for release in rows.releases(at, 0..Version::MAX).rev() {
            let Release { digest, format, size_bytes, .. } = **release;
            let base = next.replace(digest);
            if chain_bytes.contains_key(&digest) {
                continue;
            }
            let bytes_through = |base: &Digest| chain_bytes[base] + size_bytes;
            let base = base.filter(|base| {
                !served.contains(&digest) && !begins_chain(release) && bytes_through(base) <= MAX_CHAIN_BYTES
            });
            let bytes = base.as_ref().map_or(0, bytes_through);
            chain_bytes.insert(digest, bytes);
            plan.push(Planned { digest, format, base });
        }
    }
    plan
}

/// The releases of one environment, which may be a deleted one.
pub(super) struct History<'a> {
    pub(super) rows: &'a Directory,
    pub(super) at: &'a EnvironmentRef,
    environment: &'a Environment,
}

pub(super) fn histories(directory: &Directory) -> impl Iterator<Item = History<'_>> {
    let all = once(directory).chain(directory.all_deleted(None).map(|(_, deleted)| &deleted.rows));
    all.flat_map(|rows| rows.environments().map(move |(at, environment)| History { rows, at, environment }))
}

fn is_served(environment: &Environment, version: Version) -> bool {
    version == environment.head
        || environment.served.points_at(version)
        || environment.staged.is_some_and(|staged| staged.from == version)
}

/// Cuts chains at fixed versions, such as each 512th for documents of 400 KB. Cuts that are counted from the head would
/// move with each release, and each snapshot would rebuild them.
fn begins_chain(release: &Release) -> bool {
    let longest = (MAX_CHAIN_BYTES / release.size_bytes.max(1)).max(1);
    release.version.is_multiple_of(1 << longest.ilog2())
}

/// The last document that was rebuilt. A walk from newer to older releases then applies one patch for each.
#[derive(Default)]
pub(crate) struct LastRebuilt(Mutex<Option<(Digest, Bytes)>>);

/// Reads documents, however they are stored.
pub(crate) struct Source<'a> {
    /// The snapshot file, which an error blames.
    pub(crate) path: &'a Path,
    pub(crate) read: &'a dyn Fn(&Digest) -> Result<Stored, Error>,
    pub(crate) last: &'a LastRebuilt,
}

impl Source<'_> {
    /// The encoded document of a record.
    pub(crate) fn whole(&self, digest: &Digest, format: Format, stored: Stored) -> Result<Bytes, Error> {
        match stored.form {
            Form::Whole | Form::Unpatchable => Ok(stored.bytes),
            Form::Patch { .. } => Ok(wire::encode_document(&Document::seal(format, self.plain(digest)?))),
        }
    }

    /// The published bytes, after a check of their digest.
    pub(crate) fn plain(&self, digest: &Digest) -> Result<Bytes, Error> {
        let last = self.last.0.lock().clone();
        let mut frames = Vec::new();
        let mut wanted = *digest;
        let mut plain = loop {
            if let Some((_, plain)) = last.as_ref().filter(|(known, _)| *known == wanted) {
                break plain.clone();
            }
            let stored = (self.read)(&wanted)?;
            let Form::Patch { base } = stored.form else { break self.open(&wanted, stored.bytes)? };
            frames.push(stored.bytes);
            wanted = base;
        };
        for frame in frames.iter().rev() {
            plain = patch::apply(&plain, frame).map_err(|error| self.damaged(digest, &error))?;
        }
        if !frames.is_empty() && Digest::of(&plain) != *digest {
            return Err(self.damaged(digest, &"its patches make another document"));
        }
        *self.last.0.lock() = Some((*digest, plain.clone()));
        Ok(plain)
    }

    /// The record of a document for the next snapshot.
    pub(super) fn store(&self, Planned { digest, format, base }: Planned) -> Result<Stored, Error> {
        let stored = (self.read)(&digest)?;
        if stored.form == Form::Unpatchable || base.is_some_and(|base| stored.form == Form::Patch { base }) {
            return Ok(stored);
        }
        let whole = self.whole(&digest, format, stored)?;
        let Some(base) = base else { return Ok(Stored { form: Form::Whole, bytes: whole }) };
        Ok(match self.verified_patch(&base, &digest, &whole) {
            Some(frame) => Stored { form: Form::Patch { base }, bytes: frame },
            None => Stored { form: Form::Unpatchable, bytes: whole },
        })
    }

    /// `None` after any failure too, because the whole document then loses nothing.
    fn verified_patch(&self, base: &Digest, digest: &Digest, whole: &Bytes) -> Option<Bytes> {
        // The record of a patch also names its base.
        let is_worthwhile =
            |frame_bytes| patch::is_worthwhile(frame_bytes + size_of::<Digest>(), whole.len());
        if !is_worthwhile(size_of::<Digest>()) {
            return None;
        }
        let base = self.plain(base).ok()?;
        let plain = self.open(digest, whole.clone()).ok()?;
        *self.last.0.lock() = Some((*digest, plain.clone()));
        let frame = patch::make(&base, &plain).ok().filter(|frame| is_worthwhile(frame.len()))?;
        (patch::apply(&base, &frame).ok()? == plain).then_some(frame)
    }

    fn open(&self, digest: &Digest, encoded: Bytes) -> Result<Bytes, Error> {
        let document = wire::decode_document(encoded).map_err(|error| self.damaged(digest, &error))?;
        if document.digest != *digest {
            return Err(self.damaged(digest, &"it is filed under another digest"));
        }
        document.open().map_err(|error| Error::damaged(self.path, error.to_string()))
    }

    fn damaged(&self, digest: &Digest, why: &dyn std::fmt::Display) -> Error {
        Error::damaged(self.path, format!("document {digest} cannot be read: {why}"))
    }
}

#[cfg(test)]
mod tests;
