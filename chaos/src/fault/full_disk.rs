//! Fills a node's disk. The node must write again by itself after the space is freed.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::PathBuf;

use anyhow::{Context as _, bail};
use rustix::fs::{FallocateFlags, fallocate, fstatvfs};
use rustix::io::Errno;

use super::Fault;
use crate::cluster::Cluster;

const BALLAST: &str = "ballast";

pub(super) struct FullDisk {
    pub(super) node: usize,
}

impl FullDisk {
    fn ballast(&self, cluster: &Cluster) -> PathBuf {
        cluster.disks[self.node].mount_point().join(BALLAST)
    }
}

/// Allocates most of the free space at once, and writes the rest.
fn fill(file: &mut File) -> io::Result<()> {
    let stats = fstatvfs(&*file)?;
    let most = (stats.f_bfree * stats.f_frsize).saturating_sub(64 << 20);
    fallocate(&*file, FallocateFlags::empty(), 0, most)?;
    io::Seek::seek(file, io::SeekFrom::End(0))?;
    // Block by block, because a large write can fail while smaller ones still fit.
    loop {
        file.write_all(&[0; 4096])?;
    }
}

fn is_full(error: &io::Error) -> bool {
    error.raw_os_error() == Some(Errno::NOSPC.raw_os_error())
}

impl Fault for FullDisk {
    async fn install(&mut self, cluster: &mut Cluster) -> anyhow::Result<()> {
        let mut file = File::create(self.ballast(cluster)).context("cannot make the ballast")?;
        match fill(&mut file) {
            Err(error) if is_full(&error) => Ok(()),
            Err(error) => Err(error).context("cannot fill the disk"),
            Ok(()) => bail!("the disk takes everything"),
        }
    }

    async fn prove(&mut self, cluster: &mut Cluster) -> anyhow::Result<String> {
        let path = cluster.disks[self.node].mount_point().join("one-more");
        let written = fs::write(&path, [0; 64 << 10]);
        // The file may not exist.
        let _ = fs::remove_file(&path);
        match written {
            Err(error) if is_full(&error) => Ok(format!("writing to the disk: {error}")),
            other => bail!("writing to a full disk gave {other:?}"),
        }
    }

    async fn heal(&mut self, cluster: &mut Cluster) -> anyhow::Result<()> {
        fs::remove_file(self.ballast(cluster)).context("cannot remove the ballast")
    }

    async fn prove_healed(&mut self, cluster: &mut Cluster) -> anyhow::Result<()> {
        cluster.disks[self.node].prove_writable()?;
        cluster.until_it_writes(self.node).await
    }
}
