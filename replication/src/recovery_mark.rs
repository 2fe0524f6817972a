//! The files in which a data directory remembers a recovery. Older releases ignore them.

use std::fs;
use std::path::{Path, PathBuf};

use meridian_proto::raft::Recovery;
use prost::Message as _;

use crate::storage::{Error, files};

#[derive(Clone, Copy)]
pub(crate) enum Mark {
    /// The cluster was recovered from this directory.
    Recovered,
    /// The cluster was recovered from another one, so this node does not start.
    Retired,
}

impl Mark {
    /// A file that cannot be read gives an empty recovery, which retires no further node.
    pub(crate) fn read(self, data_dir: &Path) -> Option<Recovery> {
        let path = self.path(data_dir);
        path.exists().then(|| Recovery::decode(&*fs::read(&path).unwrap_or_default()).unwrap_or_default())
    }

    /// Durable on return.
    pub(crate) fn write(self, data_dir: &Path, recovery: &Recovery) -> Result<(), Error> {
        files::replace(&self.path(data_dir), &recovery.encode_to_vec())
    }

    pub(crate) fn path(self, data_dir: &Path) -> PathBuf {
        data_dir.join(match self {
            Self::Recovered => "recovered",
            Self::Retired => "retired",
        })
    }
}

/// The recovered node that has retired this directory, if one has.
pub fn retired_by(data_dir: &Path) -> Option<u64> {
    Mark::Retired.read(data_dir).map(|recovery| recovery.node_id)
}
