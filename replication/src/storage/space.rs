//! The space on a member's disk, and the sizes that scale with that disk (ADR 0045).

use std::path::Path;

use super::Error;

/// A follower that has missed less needs no snapshot. That is about 180 changes of a project of 432 KB.
pub(super) const MAX_CHUNK_BYTES: usize = 16 << 20;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Space {
    pub free_bytes: u64,
    total_bytes: u64,
}

/// The free space that other files leave on a member's disk, so that they cause no refusal of a publish.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DiskClaim {
    pub bytes: u64,
    /// Whether the disk had that much at its last measurement, which leaves out a snapshot that is being written.
    pub is_met: bool,
}

impl Space {
    /// Blocks on the disk.
    pub fn of(path: &Path) -> std::io::Result<Self> {
        let disk = rustix::fs::statvfs(path)?;
        Ok(Self {
            free_bytes: disk.f_bavail.saturating_mul(disk.f_frsize),
            total_bytes: disk.f_blocks.saturating_mul(disk.f_frsize),
        })
    }

    pub(crate) fn measure(dir: &Path) -> Result<Self, Error> {
        Self::of(dir).map_err(Error::io("measure", dir))
    }

    /// The size of a file of the log, and the least log between two snapshots.
    pub(crate) fn chunk_bytes(self) -> u64 {
        self.margin_bytes().min(MAX_CHUNK_BYTES as u64)
    }

    /// What a snapshot leaves to the log. It is 64 MiB on disks from 2 GiB on.
    pub(super) fn margin_bytes(self) -> u64 {
        (self.total_bytes / 32).clamp(2 << 20, 64 << 20)
    }

    /// What growth and backups leave free: the margin of a snapshot, and four more for emergencies.
    pub fn reserve_bytes(self) -> u64 {
        5 * self.margin_bytes()
    }

    /// What a member needs before Raft starts again, so that it does not stop at once.
    pub(crate) fn working_bytes(self) -> u64 {
        self.chunk_bytes()
    }

    pub(crate) fn require(self, dir: &Path, needed: u64) -> Result<(), Error> {
        if self.free_bytes < needed {
            return Err(Error::NoSpace { path: dir.to_owned(), needed, free: self.free_bytes });
        }
        Ok(())
    }
}
