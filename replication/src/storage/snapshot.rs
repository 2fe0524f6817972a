//! Snapshot files: the whole state at one position of the log, with a checksum.
//!
//! A file counts as a snapshot only after it was synced and read back, because the log is purged on the
//! strength of it. Its name is derived from its content, so that an interrupted transfer can continue from any
//! member that has the same file. The directory holds the newest two snapshots, one incoming transfer, and the
//! files that were last found damaged.

mod extents;
mod format;
mod incoming;

use std::fs::File;
use std::io::{self, BufWriter, Write};
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use meridian_model::Digest;
use rustix::io::Errno;

use self::extents::{DocumentExtent, Extents};
use self::format::Writer;
pub(crate) use self::format::{Form, MAX_MEMBERSHIP_BYTES, Meta, Reader, Record, Stored};
pub(crate) use self::incoming::Incoming;
use super::space::Space;
use super::{Error, files};
use crate::platform::drop_apart;
use crate::types::TypeConfig;

const SUFFIX: &str = ".snapshot";
const DAMAGED_SUFFIX: &str = ".damaged";

/// Buffer for reading and writing a whole file.
const BUFFER_BYTES: usize = 256 << 10;

/// A write looks at the free space after this many bytes. The smallest margin is twice as large.
const SPACE_CHECK_BYTES: u64 = 1 << 20;

/// A snapshot as openraft passes it around.
pub(crate) type Snapshot = openraft::alias::SnapshotOf<TypeConfig, SnapshotFile>;

#[derive(Clone, Debug)]
pub(crate) struct SnapshotDir {
    dir: PathBuf,
    cluster_id: String,
}

/// A verified snapshot file. Its documents stay readable after the file was removed. Cheap to clone.
#[derive(Clone)]
pub(crate) struct SnapshotFile {
    path: Arc<Path>,
    content: Arc<Content>,
}

/// What a member knows of a snapshot that it does not keep open.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Outline {
    pub(crate) index: u64,
    pub(crate) size_bytes: u64,
}

struct Content {
    /// `None` only during the drop.
    file: Option<File>,
    name: Name,
    cluster_id: String,
    meta: Meta,
    version: u32,
    bytes: u64,
    documents: Extents,
}

/// The last close of a removed file frees its blocks, which waits for the disk. A long transfer leaves that close
/// to Raft's thread.
impl Drop for Content {
    fn drop(&mut self) {
        drop_apart(self.file.take());
    }
}

/// `<index>-<term>-<first 8 bytes of the checksum>.snapshot`
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Name {
    index: u64,
    term: u64,
    checksum: [u8; 8],
}

impl SnapshotDir {
    /// Creates the directory if it is missing, and removes the files of interrupted writes.
    pub(crate) fn open(dir: &Path, cluster_id: &str) -> Result<Self, Error> {
        files::create_dir(dir)?;
        files::remove_matching(dir, |name| name.ends_with(files::TEMPORARY))?;
        Ok(Self::at(dir, cluster_id))
    }

    /// Does not touch the disk.
    pub(crate) fn at(dir: &Path, cluster_id: &str) -> Self {
        Self { dir: dir.to_owned(), cluster_id: cluster_id.to_owned() }
    }

    /// Writes a snapshot. Rows and documents come in the order of the [format]. A failure leaves no file.
    ///
    /// Watches the free space as it goes, because the size of new patches is not known before.
    pub(crate) fn write(
        &self,
        meta: &Meta,
        rows: impl Iterator<Item = (Vec<u8>, Vec<u8>)>,
        documents: impl Iterator<Item = Result<(Digest, Stored), Error>>,
    ) -> Result<SnapshotFile, Error> {
        let path = &self.dir.join(format!("{}{}", meta.last.index, files::TEMPORARY));
        let write = || {
            let file = File::create(path).map_err(Error::io("create", path))?;
            let mut writer =
                Writer::begin(path, BufWriter::with_capacity(BUFFER_BYTES, file), &self.cluster_id, meta)?;
            let mut checked_bytes = 0;
            let mut leave_margin = |written_bytes: u64| {
                if written_bytes < checked_bytes + SPACE_CHECK_BYTES {
                    return Ok(());
                }
                let step_bytes = written_bytes - std::mem::replace(&mut checked_bytes, written_bytes);
                self.require_space(step_bytes)
            };
            for (key, value) in rows {
                leave_margin(writer.length + value.len() as u64)?;
                writer.row(&key, &value)?;
            }
            for document in documents {
                let (digest, stored) = document?;
                leave_margin(writer.length + stored.bytes.len() as u64)?;
                writer.document(&digest, &stored)?;
            }
            let mut file = writer.finish()?;
            file.flush().map_err(Error::io("write", path))?;
            files::sync(file.get_ref(), path).map_err(Error::io("sync", path))?;
            SnapshotFile::open(path)?.rename_into_place()
        };
        write().or_else(|error| files::remove_file(path).and(Err(error)))
    }

    /// Fails unless so many bytes leave a margin, because a member without space for its log is read-only.
    pub(crate) fn require_space(&self, bytes: u64) -> Result<(), Error> {
        let space = Space::measure(&self.dir)?;
        space.require(&self.dir, bytes + space.margin_bytes())
    }

    /// The newest intact snapshot. Sets damaged ones aside on the way.
    ///
    /// # Errors
    /// Also for a file of a newer version or of another cluster, because skipping it would lose its state.
    pub(crate) fn newest(&self) -> Result<Option<SnapshotFile>, Error> {
        for (skipped, path) in newest_first(&self.dir)?.into_iter().enumerate() {
            match self.verify(&path) {
                Err(damaged @ Error::Damaged { .. }) => {
                    tracing::error!(%damaged, "setting a snapshot aside");
                    if skipped == 0 {
                        files::remove_matching(&self.dir, |name| name.ends_with(DAMAGED_SUFFIX))?;
                    }
                    let mut aside = path.as_os_str().to_owned();
                    aside.push(DAMAGED_SUFFIX);
                    files::rename(&path, aside.as_ref()).map_err(Error::io("rename", &path))?;
                    files::sync_dir(&self.dir)?;
                }
                verified => return verified.map(Some),
            }
        }
        Ok(None)
    }

    /// The snapshot before the newest one, by its name.
    pub(crate) fn previous(&self) -> Result<Option<Outline>, Error> {
        let Some(name) = names(&self.dir)?.into_iter().nth(1) else { return Ok(None) };
        let size_bytes = self.dir.join(name.to_string()).metadata().map_or(0, |file| file.len());
        Ok(Some(Outline { index: name.index, size_bytes }))
    }

    pub(crate) fn remove_before(&self, index: u64) -> Result<(), Error> {
        files::remove_matching(&self.dir, |name| Name::parse(name).is_some_and(|name| name.index < index))
    }

    /// Begins or continues to receive the file `name` from a peer.
    pub(crate) fn incoming(&self, name: &str, size_bytes: u64) -> Result<Incoming, Error> {
        Incoming::open(self.clone(), name, size_bytes)
    }

    /// Reads the whole file, and compares it with its name and with the cluster id.
    pub(crate) fn verify(&self, path: &Path) -> Result<SnapshotFile, Error> {
        let file = SnapshotFile::open(path)?;
        if file.cluster_id() != self.cluster_id {
            let why = format!("is a snapshot of cluster {:?}, not {:?}", file.cluster_id(), self.cluster_id);
            return Err(Error::Foreign { path: path.to_owned(), why });
        }
        // The name of an incoming file contains its final name.
        if !path.file_name().is_some_and(|found| found.to_string_lossy().contains(&file.name())) {
            return Err(Error::damaged(path, format!("its content belongs under the name {}", file.name())));
        }
        Ok(file)
    }
}

impl SnapshotFile {
    /// Reads the whole file, checks its checksum, and notes where each document is.
    pub(crate) fn open(path: &Path) -> Result<Self, Error> {
        let mut reader = Reader::open(path)?;
        let mut documents = Vec::new();
        while let Some(record) = reader.next()? {
            if let Record::Document { digest, stored } = record {
                let (length, crc) = (stored.bytes.len() as u32, crc32fast::hash(&stored.bytes));
                documents.push(DocumentExtent {
                    digest,
                    form: stored.form,
                    offset: reader.offset() - u64::from(length),
                    length,
                    crc,
                });
            }
        }
        let bytes = reader.offset();
        let Reader { file, cluster_id, meta, version, checksum, .. } = reader;
        let checksum = std::array::from_fn(|at| checksum[at]);
        let name = Name { index: meta.last.index, term: meta.last.leader_id.term, checksum };
        let file = Some(file.into_inner());
        let content =
            Content { file, name, cluster_id, meta, version, bytes, documents: Extents::new(documents) };
        let file = Self { path: path.into(), content: Arc::new(content) };
        file.check_chains().map_err(|why| Error::damaged(path, why))?;
        Ok(file)
    }

    /// Each chain of patches ends at a whole document, if each base is there once and comes before its patch.
    fn check_chains(&self) -> Result<(), &'static str> {
        let documents = self.content.documents.all();
        if documents.windows(2).any(|pair| pair[0].digest == pair[1].digest) {
            return Err("it has a document twice");
        }
        let has_base = |extent: &DocumentExtent| match extent.form {
            Form::Patch { base } => self.extent(&base).is_some_and(|base| base.offset < extent.offset),
            Form::Whole | Form::Unpatchable => true,
        };
        if documents.iter().all(has_base) { Ok(()) } else { Err("the base of a patch is missing") }
    }

    /// Gives a synced file its final name, durably.
    fn rename_into_place(self) -> Result<Self, Error> {
        let path = self.path.with_file_name(self.name());
        files::rename(&self.path, &path).map_err(Error::io("rename", &self.path))?;
        files::sync_parent(&path)?;
        Ok(Self { path: path.into(), ..self })
    }

    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    /// Equal names mean equal bytes.
    pub(crate) fn name(&self) -> String {
        self.content.name.to_string()
    }

    pub(crate) fn cluster_id(&self) -> &str {
        &self.content.cluster_id
    }

    pub(crate) fn meta(&self) -> &Meta {
        &self.content.meta
    }

    /// Index of the last log entry in the snapshot.
    pub(crate) fn index(&self) -> u64 {
        self.content.name.index
    }

    pub(crate) fn size_bytes(&self) -> u64 {
        self.content.bytes
    }

    pub(crate) fn digests(&self) -> impl ExactSizeIterator<Item = Digest> {
        self.content.documents.all().iter().map(|extent| extent.digest)
    }

    /// In the order of the file, where a patch mostly follows its base.
    pub(crate) fn digests_as_stored(&self) -> Vec<Digest> {
        let mut extents = Vec::from_iter(self.content.documents.all());
        extents.sort_unstable_by_key(|extent| extent.offset);
        extents.into_iter().map(|extent| extent.digest).collect()
    }

    /// Whether its format has patches.
    pub(crate) fn takes_patches(&self) -> bool {
        self.content.version > 1
    }

    pub(crate) fn documents_bytes(&self) -> u64 {
        self.content.documents.all().iter().map(|extent| u64::from(extent.length)).sum()
    }

    pub(crate) fn document_bytes(&self, digest: &Digest) -> Option<u64> {
        self.extent(digest).map(|extent| extent.length.into())
    }

    pub(crate) fn document(&self, digest: &Digest) -> Result<Option<Stored>, Error> {
        let Some(extent) = self.extent(digest) else { return Ok(None) };
        let bytes = self.read_at(extent.offset, extent.length as usize)?;
        if crc32fast::hash(&bytes) != extent.crc {
            return Err(Error::damaged(&self.path, format!("document {digest} does not match its checksum")));
        }
        Ok(Some(Stored { form: extent.form, bytes }))
    }

    /// Blocks on the disk.
    pub(crate) fn read_at(&self, offset: u64, length: usize) -> Result<Bytes, Error> {
        let file = self.content.file.as_ref().ok_or(Error::Closed)?;
        let mut bytes = vec![0; length];
        file.read_exact_at(&mut bytes, offset).map_err(|error| read_error(&self.path, error))?;
        Ok(bytes.into())
    }

    fn extent(&self, digest: &Digest) -> Option<&DocumentExtent> {
        self.content.documents.find(digest)
    }

    pub(crate) fn into_raft(self) -> io::Result<Snapshot> {
        Ok(Snapshot { meta: self.meta().to_raft().map_err(io::Error::other)?, snapshot: self })
    }
}

impl std::fmt::Debug for SnapshotFile {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.path.fmt(f)
    }
}

/// A bad sector counts as damage, so that the older snapshot takes over.
fn read_error(path: &Path, error: io::Error) -> Error {
    if error.kind() == io::ErrorKind::UnexpectedEof {
        Error::damaged(path, "it ends too early")
    } else if Errno::from_io_error(&error) == Some(Errno::IO) {
        Error::damaged(path, error.to_string())
    } else {
        Error::io("read", path)(error)
    }
}

/// The snapshot files in `dir`, unverified.
pub(crate) fn newest_first(dir: &Path) -> Result<Vec<PathBuf>, Error> {
    Ok(names(dir)?.iter().map(|name| dir.join(name.to_string())).collect())
}

/// Newest first.
fn names(dir: &Path) -> Result<Vec<Name>, Error> {
    let mut names: Vec<Name> = files::names(dir)?.iter().filter_map(|name| Name::parse(name)).collect();
    names.sort_by(|one, two| two.cmp(one));
    Ok(names)
}

impl Name {
    /// Accepts exactly the output of `to_string`, because names come from peers and become paths.
    fn parse(text: &str) -> Option<Name> {
        let mut parts = text.strip_suffix(SUFFIX)?.splitn(3, '-');
        let (index, term) = (parts.next()?.parse().ok()?, parts.next()?.parse().ok()?);
        let mut checksum = [0; 8];
        hex::decode_to_slice(parts.next()?, &mut checksum).ok()?;
        let name = Name { index, term, checksum };
        (name.to_string() == text).then_some(name)
    }
}

impl std::fmt::Display for Name {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}-{}-{}{SUFFIX}", self.index, self.term, hex::encode(self.checksum))
    }
}

#[cfg(test)]
mod tests;
