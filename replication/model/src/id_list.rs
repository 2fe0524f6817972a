//! ID lists: named sets of ids that belong to an environment, and that its rules refer to.
//!
//! A list is stored as a *file* of entries, each of which adds or removes one id. A file only grows, so that a
//! client fetches only the entries that it lacks. The cluster sees the hashes of ids, never the ids.

use std::collections::BTreeSet;
use std::fmt;
use std::str::FromStr;
use std::sync::Arc;

use bytes::Bytes;

use crate::ids::{EnvironmentRef, beginning_of};

/// The first 6 bytes of an id's SHA-256, big-endian. Statsig's SDKs look up ids by them.
pub type IdHash = u64;

pub const HASH_BYTES: usize = 6;

/// An entry is [`ADD`] or [`REMOVE`], and a hash.
pub const ENTRY_BYTES: usize = 1 + HASH_BYTES;
pub const ADD: u8 = b'+';
pub const REMOVE: u8 = b'-';

/// The entries of each stored chunk but the last. An append rewrites at most one chunk, which is 7 KiB. This
/// number is part of the stored format.
pub const CHUNK_ENTRIES: usize = 1_024;

const NAME_BYTES: usize = 128;

/// The name by which rules refer to a list. It is safe as a segment of a URL and as a file name.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct IdListName(Arc<str>);

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum IdListError {
    #[error(
        "{0:?} is not the name of a list: use 1 to {NAME_BYTES} characters of A-Z, a-z, 0-9, '.', '_' and '-', \
         not starting with '.'"
    )]
    Name(String),
    #[error(
        "the ids are malformed: send the first {HASH_BYTES} bytes of each id's SHA-256, in ascending order and \
         each once"
    )]
    Hashes,
}

/// One list of one environment.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct IdListRef {
    pub environment: EnvironmentRef,
    pub name: IdListName,
}

/// The head of a list. The chunks of its file are kept beside it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct IdList {
    pub ids: u64,
    /// The wrapping sum of the hashes in the list. It is independent of the list's history.
    pub checksum: u64,
    pub changed_at_ms: u64,
    /// Of two files with the same id, one is the beginning of the other.
    pub file_id: u64,
    /// Rises with each new file despite clock skew, because SDKs ignore a file that is older than theirs.
    pub file_created_at_ms: u64,
    pub file_entries: u64,
}

impl IdList {
    /// The number of rows that hold its file.
    pub fn chunk_count(&self) -> u64 {
        self.file_entries.div_ceil(CHUNK_ENTRIES as u64)
    }
}

/// Changes a list as a whole or not at all. It creates a missing list, unless `removed` has ids.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct IdListChange {
    /// These ids are in the list afterwards, even if `removed` has them too.
    pub added: IdHashes,
    pub removed: IdHashes,
    /// Also removes every id that is not in `added`.
    pub replace: bool,
    /// Refuse unless the list has this checksum. A missing list has 0.
    pub expect_checksum: Option<u64>,
    /// Allows the removal of more than half of the list.
    pub accept_removal: bool,
    pub message: String,
}

impl IdListChange {
    pub fn is_empty(&self) -> bool {
        !self.replace && self.added.0.is_empty() && self.removed.0.is_empty()
    }
}

/// Packed hashes in strictly ascending order. Cheap to clone.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct IdHashes(pub(crate) Bytes);

impl IdHashes {
    pub fn parse(packed: Bytes) -> Result<Self, IdListError> {
        let hashes = Self(packed);
        let is_valid = hashes.0.len().is_multiple_of(HASH_BYTES) && hashes.iter().is_sorted_by(|a, b| a < b);
        if is_valid { Ok(hashes) } else { Err(IdListError::Hashes) }
    }

    pub fn of(hashes: &BTreeSet<IdHash>) -> Self {
        Self(hashes.iter().flat_map(|hash| entry(ADD, *hash).into_iter().skip(1)).collect())
    }

    pub fn without(&self, others: &BTreeSet<IdHash>) -> Self {
        let kept = self.0.as_chunks().0.iter().filter(|packed| !others.contains(&unpack(**packed)));
        Self(kept.flatten().copied().collect())
    }

    pub fn iter(&self) -> impl ExactSizeIterator<Item = IdHash> {
        self.0.as_chunks().0.iter().map(|packed| unpack(*packed))
    }
}

pub fn unpack([a, b, c, d, e, f]: [u8; HASH_BYTES]) -> IdHash {
    u64::from_be_bytes([0, 0, a, b, c, d, e, f])
}

pub(crate) fn entry(sign: u8, hash: IdHash) -> [u8; ENTRY_BYTES] {
    let [_, _, a, b, c, d, e, f] = hash.to_be_bytes();
    [sign, a, b, c, d, e, f]
}

impl IdListName {
    /// The smallest name in sort order.
    pub(crate) fn first() -> Self {
        Self("-".into())
    }

    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl FromStr for IdListName {
    type Err = IdListError;

    fn from_str(text: &str) -> Result<Self, IdListError> {
        let is_valid = (1..=NAME_BYTES).contains(&text.len())
            && text.bytes().all(|b| b.is_ascii_alphanumeric() || b"._-".contains(&b))
            && !text.starts_with('.');
        if is_valid { Ok(Self(text.into())) } else { Err(IdListError::Name(beginning_of(text))) }
    }
}

/// Audit records contain this text, so it never changes.
impl fmt::Display for IdListRef {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "list {} of {}", self.name.as_str(), self.environment)
    }
}
