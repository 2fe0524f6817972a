//! Errors of a member's disk, by what the operator has to do.
//!
//! [`Error::Damaged`] and [`Error::Io`] must not be confused: a damaged file is set aside, but a machine that
//! is out of space or file descriptors holds good data.

use std::io;
use std::path::{Path, PathBuf};

use crate::error::StartError;

#[derive(Debug, thiserror::Error)]
pub(crate) enum Error {
    /// The operating system refused. The data is presumed good.
    #[error("cannot {doing} {}: free space, fix permissions or the disk, then try again; nothing was removed", path.display())]
    Io { doing: &'static str, path: PathBuf, source: io::Error },
    #[error("{} needs {} MB of free disk space and has {} MB: free space or enlarge the disk", path.display(), needed / 1_000_000, free / 1_000_000)]
    NoSpace { path: PathBuf, needed: u64, free: u64 },
    #[error("{} is damaged: {why}; a restart rebuilds it from a verified copy", path.display())]
    Damaged { path: PathBuf, why: String },
    #[error("{} is in use by another process: stop that one, or give each process a directory of its own", path.display())]
    Locked { path: PathBuf },
    /// The directory or file belongs to another node or cluster.
    #[error("{} {why}: use an empty directory or the one this node was created with", path.display())]
    Foreign { path: PathBuf, why: String },
    #[error("identity file {} is malformed: {why}; restore it, or give the machine a new node id: `meridian help replace-a-lost-node`", path.display())]
    Identity { path: PathBuf, why: String },
    #[error("the log in {} is gone though this node has voted: the machine needs a new node id, see `meridian help replace-a-lost-node`", path.display())]
    LogLost { path: PathBuf },
    /// The log cannot be rebuilt, and the vote may be lost with it.
    #[error("the log in {} is damaged: {why}; the machine needs a new node id, see `meridian help replace-a-lost-node`", path.display())]
    LogDamaged { path: PathBuf, why: String },
    #[error(
        "no intact snapshot in {} reaches back to the log: the machine needs a new node id. Begin with `meridian member \
         remove {node_id}`, and follow `meridian help replace-a-lost-node`",
        path.display()
    )]
    SnapshotLost { path: PathBuf, node_id: u64 },
    /// `of` is `format` or `state`.
    #[error("{} is from a newer release: it has {of} version {found}, and this program knows {known}; run a newer meridian", path.display())]
    UnknownVersion { path: PathBuf, of: &'static str, found: u32, known: u32 },
    #[error("log entry {index} is from a newer release: {why}; the data is intact, so run a newer meridian")]
    NewerEntry { index: u64, why: String },
    /// The input is not acceptable. The files are unchanged.
    #[error("storage refuses {what}: {why}")]
    Refused { what: String, why: String },
    #[error("this node is stopping")]
    Closed,
}

impl Error {
    /// For `map_err`. `doing` is a verb phrase that the path completes.
    pub(crate) fn io(doing: &'static str, path: &Path) -> impl FnOnce(io::Error) -> Error {
        move |source| Error::Io { doing, path: path.to_owned(), source }
    }

    pub(crate) fn damaged(path: &Path, why: impl Into<String>) -> Error {
        Error::Damaged { path: path.to_owned(), why: why.into() }
    }

    pub(crate) fn refused(what: impl Into<String>, why: impl Into<String>) -> Error {
        Error::Refused { what: what.into(), why: why.into() }
    }

    pub(crate) fn is_damage(&self) -> bool {
        matches!(self, Error::Damaged { .. } | Error::LogDamaged { .. })
    }

    /// Whether the disk is full, read-only or failing, as opposed to a wrong path or permission.
    pub(crate) fn is_disk_fault(&self) -> bool {
        use io::ErrorKind::{AlreadyExists, IsADirectory, NotADirectory, NotFound, PermissionDenied};
        let mistakes = [AlreadyExists, IsADirectory, NotADirectory, NotFound, PermissionDenied];
        matches!(self, Error::Io { source, .. } if !mistakes.contains(&source.kind()))
    }

    /// The message, followed by the operating system's.
    pub(crate) fn with_cause(&self) -> String {
        std::error::Error::source(self).map_or_else(|| self.to_string(), |source| format!("{self}: {source}"))
    }
}

impl From<Error> for StartError {
    fn from(error: Error) -> Self {
        Self::Storage(error.with_cause())
    }
}
