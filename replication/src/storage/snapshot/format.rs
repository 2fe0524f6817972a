//! The bytes of a snapshot file, versions 1 and 2. Integers are big-endian.
//!
//! ```text
//! "MERIDIAN"  version u32
//! header      cluster id (u16 length, bytes)  term u64  leader u64  index u64  digest 16 bytes
//!             rows u64  model version u32  membership (u32 length, bytes)
//! row*        1u8  key length u32  value length u32  key  value       keys strictly rising
//! document*   2u8  digest 32 bytes  length u32  bytes                 whole
//!           | 3u8  digest 32 bytes  length u32  bytes                 whole, because a patch saves too little
//!           | 4u8  digest 32 bytes  base 32 bytes  length u32  bytes  a patch against an earlier record
//! footer      0u8  rows u64  documents u64  file length u64  SHA-256 of all before it
//! ```
//!
//! Version 1 has only documents of kind 2, with strictly rising digests.
//!
//! The magic, the version and the closing SHA-256 stay in every version, so that an older program can tell a
//! newer file from a damaged one. Every length is checked against its bound and against the rest of the file
//! before memory is allocated.

use std::fs::File;
use std::io::{BufReader, Read, Seek, Write};
use std::path::{Path, PathBuf};

use aws_lc_rs::digest::{Context, SHA256};
use bytes::Bytes;
use meridian_model::Digest;
use meridian_model::checksum::Checksum;
use meridian_proto::{formats, raft as proto};
use prost::Message as _;

use super::{BUFFER_BYTES, read_error};
use crate::storage::log::MAX_ENTRY_BYTES;
use crate::storage::{Error, progress};
use crate::types::{LeaderId, LogId, SnapshotMeta, StoredMembership};
use crate::wire::Wire as _;

const MAGIC: [u8; 8] = *b"MERIDIAN";

const END: u8 = 0;
const ROW: u8 = 1;
const DOCUMENT: u8 = 2;
const UNPATCHABLE: u8 = 3;
const PATCH: u8 = 4;

/// Longest cluster id; the identity file is stricter.
const MAX_CLUSTER_ID_BYTES: usize = 256;

/// Largest row with its key. It only keeps a damaged length from claiming much memory. No row comes near it, because a
/// row holds at most what one log entry carries, and a bounded part of earlier ones.
pub(super) const MAX_ROW_BYTES: usize = 2 * MAX_ENTRY_BYTES;

/// Largest encoded document: that of the largest log entry.
pub(super) const MAX_DOCUMENT_BYTES: usize = 16 << 20;

/// Largest encoded membership, enough for hundreds of members. Released nodes refuse larger ones.
pub(crate) const MAX_MEMBERSHIP_BYTES: usize = 47 << 10;

/// The header of a snapshot.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Meta {
    /// The last log entry in the state.
    pub(crate) last: LogId,
    pub(crate) membership: Bytes,
    /// State digest over the rows.
    pub(crate) digest: Checksum,
    pub(crate) rows: u64,
    /// The state version of the rows, see [`formats::STATE`].
    pub(crate) model_version: u32,
}

impl Meta {
    /// Whether this state is written in version 2. Earlier states keep version 1, because older nodes may still read them.
    pub(crate) fn takes_patches(&self) -> bool {
        self.model_version >= formats::HISTORY_STATE_VERSION
    }

    pub(crate) fn encode_membership(membership: &StoredMembership) -> Bytes {
        membership.clone().into_message().encode_to_vec().into()
    }

    pub(crate) fn to_raft(&self) -> Result<SnapshotMeta, String> {
        let message = proto::StoredMembership::decode(self.membership.clone()).map_err(|e| e.to_string())?;
        let last_membership = StoredMembership::from_message(message).map_err(|error| error.to_string())?;
        Ok(SnapshotMeta { last_log_id: Some(self.last), last_membership })
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Record {
    Row { key: Vec<u8>, value: Vec<u8> },
    Document { digest: Digest, stored: Stored },
}

/// A document as a file has it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Stored {
    pub(crate) form: Form,
    pub(crate) bytes: Bytes,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Form {
    Whole,
    /// Whole too. Later snapshots do not try a patch again.
    Unpatchable,
    Patch {
        base: Digest,
    },
}

impl Stored {
    pub(crate) fn whole(bytes: Bytes) -> Self {
        Self { form: Form::Whole, bytes }
    }
}

/// Enforces the order of records, which is part of the format.
#[derive(Debug)]
enum Order {
    Rows { last: Option<Vec<u8>> },
    Documents { last: Digest },
}

impl Order {
    fn row(&mut self, key: &[u8]) -> Result<(), &'static str> {
        match self {
            Order::Rows { last } if last.as_deref().is_none_or(|last| last < key) => {
                key.clone_into(last.get_or_insert_default());
                Ok(())
            }
            Order::Rows { .. } => Err("row keys do not rise"),
            Order::Documents { .. } => Err("a row follows a document"),
        }
    }

    fn document(&mut self, version: u32, digest: &Digest, form: Form) -> Result<(), &'static str> {
        match self {
            _ if version == 1 && form != Form::Whole => Err("version 1 has only whole documents"),
            Order::Documents { last } if version == 1 && *last >= *digest => {
                Err("document digests do not rise")
            }
            _ => {
                *self = Order::Documents { last: *digest };
                Ok(())
            }
        }
    }
}

/// Writes one file. Refuses what [`Reader`] would not read.
pub(super) struct Writer<W> {
    path: PathBuf,
    out: W,
    hash: Context,
    pub(super) length: u64,
    version: u32,
    order: Order,
    expected_rows: u64,
    rows: u64,
    documents: u64,
}

impl<W: Write> Writer<W> {
    pub(super) fn begin(path: &Path, out: W, cluster_id: &str, meta: &Meta) -> Result<Writer<W>, Error> {
        bounded("cluster id", cluster_id.len(), MAX_CLUSTER_ID_BYTES)?;
        bounded("membership", meta.membership.len(), MAX_MEMBERSHIP_BYTES)?;
        let mut writer = Writer {
            path: path.to_owned(),
            out,
            hash: Context::new(&SHA256),
            length: 0,
            version: if meta.takes_patches() { formats::SNAPSHOT } else { 1 },
            order: Order::Rows { last: None },
            expected_rows: meta.rows,
            rows: 0,
            documents: 0,
        };
        writer.put(&MAGIC)?;
        writer.put(&writer.version.to_be_bytes())?;
        writer.put(&(cluster_id.len() as u16).to_be_bytes())?;
        writer.put(cluster_id.as_bytes())?;
        for number in [meta.last.leader_id.term, meta.last.leader_id.node_id, meta.last.index] {
            writer.put(&number.to_be_bytes())?;
        }
        writer.put(&meta.digest)?;
        writer.put(&meta.rows.to_be_bytes())?;
        writer.put(&meta.model_version.to_be_bytes())?;
        writer.put(&(meta.membership.len() as u32).to_be_bytes())?;
        writer.put(&meta.membership)?;
        Ok(writer)
    }

    pub(super) fn row(&mut self, key: &[u8], value: &[u8]) -> Result<(), Error> {
        bounded("row", key.len() + value.len(), MAX_ROW_BYTES)?;
        self.order.row(key).map_err(|why| Error::refused("snapshot row", why))?;
        self.rows += 1;
        self.put(&[ROW])?;
        self.put(&(key.len() as u32).to_be_bytes())?;
        self.put(&(value.len() as u32).to_be_bytes())?;
        self.put(key)?;
        self.put(value)
    }

    pub(super) fn document(&mut self, digest: &Digest, Stored { form, bytes }: &Stored) -> Result<(), Error> {
        bounded("document", bytes.len(), MAX_DOCUMENT_BYTES)?;
        self.order
            .document(self.version, digest, *form)
            .map_err(|why| Error::refused("snapshot document", why))?;
        self.documents += 1;
        self.put(&[match form {
            Form::Whole => DOCUMENT,
            Form::Unpatchable => UNPATCHABLE,
            Form::Patch { .. } => PATCH,
        }])?;
        self.put(&digest.0)?;
        if let Form::Patch { base } = form {
            self.put(&base.0)?;
        }
        self.put(&(bytes.len() as u32).to_be_bytes())?;
        self.put(bytes)
    }

    /// The caller flushes and syncs the returned writer.
    pub(super) fn finish(mut self) -> Result<W, Error> {
        if self.rows != self.expected_rows {
            let why = format!("{} rows were given, {} announced", self.rows, self.expected_rows);
            return Err(Error::refused("snapshot", why));
        }
        self.put(&[END])?;
        self.put(&self.rows.to_be_bytes())?;
        self.put(&self.documents.to_be_bytes())?;
        let length = self.length + 8 + 32;
        self.put(&length.to_be_bytes())?;
        let checksum = checksum_so_far(&self.hash);
        self.put(&checksum)?;
        Ok(self.out)
    }

    fn put(&mut self, bytes: &[u8]) -> Result<(), Error> {
        self.hash.update(bytes);
        self.length += bytes.len() as u64;
        progress::add(bytes.len());
        self.out.write_all(bytes).map_err(Error::io("write", &self.path))
    }
}

fn bounded(what: &str, bytes: usize, limit: usize) -> Result<(), Error> {
    if bytes > limit {
        return Err(Error::refused(
            format!("snapshot {what} of {bytes} bytes"),
            format!("the limit is {limit}"),
        ));
    }
    Ok(())
}

/// Reads one file. Records are unverified until [`Reader::next`] has returned `None`.
pub(crate) struct Reader {
    path: PathBuf,
    pub(super) file: BufReader<File>,
    hash: Context,
    length: u64,
    left: u64,
    pub(super) version: u32,
    pub(super) cluster_id: String,
    pub(super) meta: Meta,
    order: Order,
    rows: u64,
    documents: u64,
    /// Known after the last record.
    pub(super) checksum: [u8; 32],
}

impl Reader {
    pub(crate) fn open(path: &Path) -> Result<Reader, Error> {
        let file = File::open(path).map_err(Error::io("open", path))?;
        let length = file.metadata().map_err(Error::io("measure", path))?.len();
        let mut reader = Reader {
            path: path.to_owned(),
            file: BufReader::with_capacity(BUFFER_BYTES, file),
            hash: Context::new(&SHA256),
            length,
            left: length,
            version: 0,
            cluster_id: String::new(),
            meta: Meta {
                last: LogId { leader_id: LeaderId { term: 0, node_id: 0 }, index: 0 },
                membership: Bytes::new(),
                digest: Checksum::default(),
                rows: 0,
                model_version: 0,
            },
            order: Order::Rows { last: None },
            rows: 0,
            documents: 0,
            checksum: [0; 32],
        };
        reader.begin()?;
        Ok(reader)
    }

    fn begin(&mut self) -> Result<(), Error> {
        if self.array()? != MAGIC {
            return Err(self.damaged("it does not begin as a snapshot"));
        }
        self.version = u32::from_be_bytes(self.array()?);
        if !(1..=formats::SNAPSHOT).contains(&self.version) {
            return Err(self.unknown_version("format", self.version, formats::SNAPSHOT)?);
        }
        let length = u16::from_be_bytes(self.array()?);
        let cluster_id = self.bytes("cluster id", length.into(), MAX_CLUSTER_ID_BYTES)?;
        self.cluster_id =
            String::from_utf8(cluster_id).map_err(|_| self.damaged("the cluster id is not text"))?;
        let leader_id = LeaderId { term: self.number()?, node_id: self.number()? };
        self.meta.last = LogId { leader_id, index: self.number()? };
        self.meta.digest = self.array()?;
        self.meta.rows = self.number()?;
        self.meta.model_version = u32::from_be_bytes(self.array()?);
        // Checked before the records, because newer ones may exceed this program's bounds and look like damage.
        if self.meta.model_version > formats::STATE {
            return Err(self.unknown_version("state", self.meta.model_version, formats::STATE)?);
        }
        let length = u32::from_be_bytes(self.array()?);
        self.meta.membership = self.bytes("membership", length, MAX_MEMBERSHIP_BYTES)?.into();
        Ok(())
    }

    /// Tells a newer version from a flipped bit by the checksum of the file.
    fn unknown_version(&mut self, of: &'static str, found: u32, known: u32) -> Result<Error, Error> {
        let rewind = self.file.rewind();
        rewind.map_err(Error::io("read", &self.path))?;
        self.hash = Context::new(&SHA256);
        self.left = self.length;
        while self.left > 32 {
            let step = (self.left - 32).min(64 << 10) as usize;
            self.fill(&mut vec![0; step])?;
        }
        let expected = checksum_so_far(&self.hash);
        if self.array()? != expected {
            return Err(self.damaged("its version is unknown and its checksum does not match"));
        }
        Ok(Error::UnknownVersion { path: self.path.clone(), of, found, known })
    }

    pub(super) fn offset(&self) -> u64 {
        self.length - self.left
    }

    /// The next record; None after the last one, once counts, length and checksum of the file have matched.
    pub(crate) fn next(&mut self) -> Result<Option<Record>, Error> {
        match self.array()? {
            [ROW] => {
                let key_length = u32::from_be_bytes(self.array()?);
                let value_length = u32::from_be_bytes(self.array()?);
                let key = self.bytes("key", key_length, MAX_ROW_BYTES)?;
                let value = self.bytes("value", value_length, MAX_ROW_BYTES - key.len())?;
                self.order.row(&key).map_err(|why| Error::damaged(&self.path, why))?;
                self.rows += 1;
                Ok(Some(Record::Row { key, value }))
            }
            [kind @ (DOCUMENT | UNPATCHABLE | PATCH)] => {
                let digest = Digest(self.array()?);
                let form = match kind {
                    PATCH => Form::Patch { base: Digest(self.array()?) },
                    UNPATCHABLE => Form::Unpatchable,
                    _ => Form::Whole,
                };
                let length = u32::from_be_bytes(self.array()?);
                let bytes = self.bytes("document", length, MAX_DOCUMENT_BYTES)?.into();
                self.order
                    .document(self.version, &digest, form)
                    .map_err(|why| Error::damaged(&self.path, why))?;
                self.documents += 1;
                Ok(Some(Record::Document { digest, stored: Stored { form, bytes } }))
            }
            [END] => {
                self.footer()?;
                Ok(None)
            }
            [other] => Err(self.damaged(format!("there is no record of kind {other}"))),
        }
    }

    fn footer(&mut self) -> Result<(), Error> {
        let counts = [self.number()?, self.number()?];
        if counts != [self.rows, self.documents] || self.rows != self.meta.rows {
            return Err(self.damaged("its counts do not match its records"));
        }
        let length = self.number()?;
        let expected = checksum_so_far(&self.hash);
        self.checksum = self.array()?;
        if self.left != 0 || length != self.length {
            return Err(self.damaged(format!("it has {} bytes instead of {length}", self.length)));
        }
        if self.checksum != expected {
            return Err(self.damaged("it does not match its checksum"));
        }
        Ok(())
    }

    fn number(&mut self) -> Result<u64, Error> {
        self.array().map(u64::from_be_bytes)
    }

    fn array<const N: usize>(&mut self) -> Result<[u8; N], Error> {
        let mut bytes = [0; N];
        self.fill(&mut bytes)?;
        Ok(bytes)
    }

    fn bytes(&mut self, what: &str, length: u32, limit: usize) -> Result<Vec<u8>, Error> {
        if length as usize > limit {
            return Err(self.damaged(format!("a {what} claims {length} bytes, the limit is {limit}")));
        }
        if u64::from(length) > self.left {
            return Err(self.damaged(format!("it ends within a {what}")));
        }
        let mut bytes = vec![0; length as usize];
        self.fill(&mut bytes)?;
        Ok(bytes)
    }

    fn fill(&mut self, bytes: &mut [u8]) -> Result<(), Error> {
        self.file.read_exact(bytes).map_err(|error| read_error(&self.path, error))?;
        self.left = self.left.saturating_sub(bytes.len() as u64);
        progress::add(bytes.len());
        self.hash.update(bytes);
        Ok(())
    }

    fn damaged(&self, why: impl Into<String>) -> Error {
        Error::damaged(&self.path, why)
    }
}

fn checksum_so_far(hash: &Context) -> [u8; 32] {
    hash.clone().finish().as_ref().try_into().expect("SHA-256 has 32 bytes")
}
