//! The identity and the lock of a data directory.
//!
//! A node that starts on the wrong directory, or shares one with another process, can violate Raft's
//! guarantees. So the directory names its cluster and node, is locked while in use, and is refused on any
//! mismatch.
//!
//! ```text
//! <data_dir>/identity               cluster, node id, incarnation, whether Raft ran here
//! <data_dir>/complete               exists once the node has caught up for the first time
//! <data_dir>/lock                   flock(2) of the process using it
//! <data_dir>/group-1/log            the Raft log and the vote
//! <data_dir>/group-1/snapshots      the newest two snapshots
//! ```
//!
//! The group id is in every path, although there is one group.

use std::fs::{self, File, OpenOptions};
use std::io;
use std::path::{Path, PathBuf};

use meridian_model::checksum;
use meridian_proto::formats;
use rustix::fs::{FlockOperation, flock};
use rustix::io::Errno;

use super::{Error, files};

/// The only Raft group.
const GROUP: u64 = 1;

/// The cluster id appears in logs and in request headers, so it is short.
const MAX_CLUSTER_ID_BYTES: usize = 64;

/// Entries that an empty directory may have: leftovers of an interrupted first start, and of `mkfs`.
const IGNORED: [&str; 3] = ["lock", "identity.tmp", "lost+found"];

/// Exists while [`DataDir::fill`] runs, and after it was interrupted.
const UNFINISHED: &str = "unfinished";

/// Present once this node held all that was committed. See [`DataDir::mark_complete`].
const COMPLETE: &str = "complete";

/// A locked data directory which is known to be this node's. Unlocks when dropped.
#[derive(Debug)]
pub(crate) struct DataDir {
    path: PathBuf,
    identity: Identity,
    /// The lock lives as long as this open file.
    _lock: File,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct GroupDirs {
    pub(crate) log: PathBuf,
    /// Written by release 31027b3 only.
    pub(crate) legacy_catalog: PathBuf,
    pub(crate) snapshots: PathBuf,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Identity {
    cluster_id: String,
    node_id: u64,
    /// Random, and made with the directory. A node that lost its disk has lost its votes, so it must count as
    /// a different voter.
    incarnation: [u8; 16],
    /// A vote or an entry was stored here.
    initialized: bool,
}

impl DataDir {
    /// Opens `path` for this node, creating it if it is missing or empty, and locks it.
    ///
    /// # Errors
    /// [`Error::Foreign`], [`Error::Locked`] and [`Error::LogLost`] leave the directory unchanged.
    pub(crate) fn open(path: &Path, cluster_id: &str, node_id: u64) -> Result<DataDir, Error> {
        check_cluster_id(cluster_id)?;
        if path.exists() && !path.is_dir() {
            return Err(foreign(path, "is not a directory"));
        }
        files::create_dir(path)?;
        // Before the lock, so that a foreign directory gets no lock file.
        refuse_foreign(path)?;
        let lock = lock(path)?;

        let file = path.join("identity");
        let identity = match fs::read(&file) {
            Ok(bytes) => Identity::decode(&file, &bytes)?,
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                let incarnation = uuid::Uuid::new_v4().into_bytes();
                let identity =
                    Identity { cluster_id: cluster_id.to_owned(), node_id, incarnation, initialized: false };
                files::replace(&file, identity.encode().as_bytes())?;
                identity
            }
            Err(error) => return Err(Error::io("read", &file)(error)),
        };
        identity.refuse_other(path, cluster_id, node_id)?;
        files::make_private(path);
        Self::with(path, identity, lock)
    }

    /// Opens and locks the directory of any stopped node.
    ///
    /// # Errors
    /// As [`open`](DataDir::open), and [`Error::Foreign`] where no node ever was.
    pub(crate) fn open_existing(path: &Path) -> Result<DataDir, Error> {
        let file = path.join("identity");
        if !file.exists() {
            return Err(foreign(path, "holds no node's data"));
        }
        let lock = lock(path)?;
        let bytes = fs::read(&file).map_err(Error::io("read", &file))?;
        let identity = Identity::decode(&file, &bytes)?;
        Self::with(path, identity, lock)
    }

    /// Creates a directory from existing data, which `build` writes durably for the given incarnation. The
    /// identity file comes last, so no node opens the result of an interrupted call, and the next call clears
    /// it.
    ///
    /// # Errors
    /// [`Error::Foreign`] if the directory is not empty, and the errors of `build`.
    pub(crate) fn fill(
        path: &Path,
        cluster_id: &str,
        node_id: u64,
        build: impl FnOnce(&GroupDirs, [u8; 16]) -> Result<(), Error>,
    ) -> Result<(), Error> {
        check_cluster_id(cluster_id)?;
        if path.exists() && !path.is_dir() {
            return Err(foreign(path, "is not a directory"));
        }
        files::create_dir(path)?;
        let unfinished = path.join(UNFINISHED);
        if !unfinished.exists() {
            refuse_occupied(path)?;
        }
        let lock = lock(path)?;
        // Checked again, because the previous holder of the lock may have just finished.
        if path.join("identity").exists() {
            return Err(foreign(path, "holds a node's data"));
        }
        files::replace(
            &unfinished,
            b"a node's data is being put here; incomplete as long as this file is\n",
        )?;
        let incarnation = uuid::Uuid::new_v4().into_bytes();
        let identity =
            Identity { cluster_id: cluster_id.to_owned(), node_id, incarnation, initialized: true };
        let data_dir = DataDir { path: path.to_owned(), identity, _lock: lock };
        let dirs = data_dir.dirs();
        for dir in [&dirs.log, &dirs.snapshots] {
            files::remove_dir(dir)?;
            files::create_dir(dir)?;
        }
        files::make_private(path);
        build(&dirs, incarnation)?;
        data_dir.mark_complete()?;
        files::replace(&path.join("identity"), data_dir.identity.encode().as_bytes())?;
        files::remove_file(&unfinished)?;
        files::sync_dir(path)
    }

    fn with(path: &Path, identity: Identity, lock: File) -> Result<DataDir, Error> {
        let data_dir = DataDir { path: path.to_owned(), identity, _lock: lock };
        let dirs = data_dir.dirs();
        data_dir.require_log()?;
        if !dirs.log.exists() {
            // The previous process may have died before it synced the name of the identity file. Directories
            // that outlive that file in a power cut would make every start refuse this one as foreign.
            files::sync_dir(path)?;
        }
        for dir in [&dirs.log, &dirs.snapshots] {
            files::create_dir(dir)?;
        }
        Ok(data_dir)
    }

    /// A node that has voted must not continue with a new log.
    pub(crate) fn require_log(&self) -> Result<(), Error> {
        let path = self.dirs().log;
        if self.identity.initialized && !has_log(&path)? { Err(Error::LogLost { path }) } else { Ok(()) }
    }

    /// Makes all names durable, because the previous process may have died between a rename and its sync. A power
    /// cut could otherwise take away a snapshot for which this process has purged the log.
    pub(crate) fn sync_names(&self) -> Result<(), Error> {
        let dirs = self.dirs();
        files::sync_dir(&dirs.snapshots)?;
        files::sync_dir(&dirs.log)?;
        files::sync_parent(&dirs.log)?;
        files::sync_dir(&self.path)
    }

    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    pub(crate) fn cluster_id(&self) -> &str {
        &self.identity.cluster_id
    }

    pub(crate) fn node_id(&self) -> u64 {
        self.identity.node_id
    }

    pub(crate) fn incarnation(&self) -> [u8; 16] {
        self.identity.incarnation
    }

    /// Cuts this node off from all peers that know its old incarnation. Durable on return.
    pub(crate) fn renew_incarnation(&mut self) -> Result<[u8; 16], Error> {
        let incarnation = uuid::Uuid::new_v4().into_bytes();
        let renewed = Identity { incarnation, ..self.identity.clone() };
        files::replace(&self.path.join("identity"), renewed.encode().as_bytes())?;
        self.identity = renewed;
        Ok(incarnation)
    }

    /// Whether [`mark_initialized`](DataDir::mark_initialized) was ever called here.
    pub(crate) fn initialized(&self) -> bool {
        self.identity.initialized
    }

    /// Call this before the first vote or append. From then on the directory does not open without its log.
    /// Durable on return.
    pub(crate) fn mark_initialized(&mut self) -> Result<(), Error> {
        if self.identity.initialized {
            return Ok(());
        }
        let marked = Identity { initialized: true, ..self.identity.clone() };
        files::replace(&self.path.join("identity"), marked.encode().as_bytes())?;
        self.identity = marked;
        Ok(())
    }

    /// Whether the node has ever caught up. Before that it must not tell a client that a config does not
    /// exist.
    pub(crate) fn was_complete(&self) -> bool {
        self.path.join(COMPLETE).exists()
    }

    /// Records that the node has applied everything that was committed. Durable on return.
    pub(crate) fn mark_complete(&self) -> Result<(), Error> {
        files::replace(&self.path.join(COMPLETE), b"this node has held everything that was committed\n")
    }

    pub(crate) fn dirs(&self) -> GroupDirs {
        let group = self.path.join(format!("group-{GROUP}"));
        GroupDirs {
            log: group.join("log"),
            legacy_catalog: group.join("catalog"),
            snapshots: group.join("snapshots"),
        }
    }
}

impl Identity {
    fn encode(&self) -> String {
        let body = format!(
            "meridian data directory {}\ncluster = {}\nnode = {}\nincarnation = {}\ninitialized = {}\n",
            formats::DATA_DIRECTORY,
            self.cluster_id,
            self.node_id,
            hex::encode(self.incarnation),
            self.initialized,
        );
        let proof = hex::encode(checksum::of([body.as_bytes()]));
        format!("{body}checksum = {proof}\n")
    }

    /// Reads exactly what [`encode`](Identity::encode) writes. A changed byte must not give a node another identity.
    fn decode(path: &Path, bytes: &[u8]) -> Result<Identity, Error> {
        let malformed = |why: &str| Error::Identity { path: path.to_owned(), why: why.to_owned() };
        let text = str::from_utf8(bytes).map_err(|_| malformed("it is not text"))?;
        let (first, rest) = text.split_once('\n').ok_or_else(|| malformed("it is cut short"))?;
        let version = first.strip_prefix("meridian data directory ").and_then(|version| version.parse().ok());
        match version {
            Some(formats::DATA_DIRECTORY) => {}
            Some(found) => {
                let known = formats::DATA_DIRECTORY;
                return Err(Error::UnknownVersion { path: path.to_owned(), of: "format", found, known });
            }
            None => return Err(malformed("its first line is not ours")),
        }
        let mut lines = rest.lines();
        let mut field = |name: &str| {
            let value = lines.next().and_then(|line| line.strip_prefix(name)?.strip_prefix(" = "));
            value.ok_or_else(|| malformed(&format!("line {name} is missing")))
        };
        let cluster_id = field("cluster")?.to_owned();
        let node_id = field("node")?.parse().map_err(|_| malformed("the node id is not a number"))?;
        let mut incarnation = [0; 16];
        hex::decode_to_slice(field("incarnation")?, &mut incarnation)
            .map_err(|_| malformed("the incarnation is not 32 hex digits"))?;
        let initialized =
            field("initialized")?.parse().map_err(|_| malformed("initialized is not a truth value"))?;

        let identity = Identity { cluster_id, node_id, incarnation, initialized };
        if identity.encode() != text {
            return Err(malformed("it does not match its checksum"));
        }
        Ok(identity)
    }

    fn refuse_other(&self, path: &Path, cluster_id: &str, node_id: u64) -> Result<(), Error> {
        if self.cluster_id != cluster_id {
            return Err(foreign(
                path,
                format!("belongs to cluster {:?}, not {cluster_id:?}", self.cluster_id),
            ));
        }
        if self.node_id != node_id {
            return Err(foreign(path, format!("belongs to node {}, not {node_id}", self.node_id)));
        }
        Ok(())
    }
}

fn check_cluster_id(cluster_id: &str) -> Result<(), Error> {
    let allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte);
    if cluster_id.is_empty() || cluster_id.len() > MAX_CLUSTER_ID_BYTES || !cluster_id.bytes().all(allowed) {
        return Err(Error::refused(
            format!("cluster id {cluster_id:?}"),
            format!("use 1 to {MAX_CLUSTER_ID_BYTES} letters, digits, `-`, `_` or `.`"),
        ));
    }
    Ok(())
}

fn refuse_foreign(path: &Path) -> Result<(), Error> {
    if path.join("identity").exists() {
        return Ok(());
    }
    refuse_occupied(path)
}

/// Refuses a directory that holds anything.
fn refuse_occupied(path: &Path) -> Result<(), Error> {
    let names = files::names(path)?;
    if names.iter().any(|name| name == "identity") {
        return Err(foreign(path, "holds a node's data"));
    }
    match names.iter().find(|name| !IGNORED.contains(&name.as_str())) {
        Some(name) => Err(foreign(path, format!("has no identity file but holds {name:?}"))),
        None => Ok(()),
    }
}

fn foreign(path: &Path, why: impl Into<String>) -> Error {
    Error::Foreign { path: path.to_owned(), why: why.into() }
}

/// Keeps other processes out of a directory for as long as the file is open.
pub(crate) fn lock(path: &Path) -> Result<File, Error> {
    let lock = path.join("lock");
    let file = OpenOptions::new().create(true).truncate(false).write(true).open(&lock);
    // A read-only file system still grants the lock.
    let file = file.map_err(Error::io("open", &lock)).or_else(|error| {
        if error.is_disk_fault() { File::open(&lock).map_err(|_| error) } else { Err(error) }
    })?;
    match flock(&file, FlockOperation::NonBlockingLockExclusive) {
        Ok(()) => Ok(file),
        Err(Errno::WOULDBLOCK) => Err(Error::Locked { path: path.to_owned() }),
        Err(error) => Err(Error::io("lock", &lock)(error.into())),
    }
}

/// A log that ever took a vote has a file that is not its lock.
fn has_log(dir: &Path) -> Result<bool, Error> {
    if !dir.exists() {
        return Ok(false);
    }
    Ok(files::names(dir)?.iter().any(|name| !name.eq_ignore_ascii_case("lock")))
}

#[cfg(test)]
mod tests;
