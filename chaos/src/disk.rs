//! An ext4 in a file, mounted through a loop device, whose power can be cut.

use std::fs::File;
use std::io::Write as _;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context as _, bail, ensure};
use rustix::io::Errno;
use tokio::time::{Instant, sleep};

use crate::tool;

pub(crate) mod control;
mod shutdown;

/// The image is sparse, and larger than any run needs.
const IMAGE_BYTES: u64 = 8 << 30;

/// The kernel closes the files of a killed process with a delay.
const UNMOUNT_TIMEOUT: Duration = Duration::from_secs(10);

pub(crate) struct Disk {
    image: PathBuf,
    mount_point: PathBuf,
    is_mounted: bool,
}

impl Disk {
    /// Makes the file system, and mounts it.
    pub(crate) fn create(image: &Path, mount_point: &Path) -> anyhow::Result<Self> {
        let file = File::create(image).with_context(|| format!("cannot make {}", image.display()))?;
        file.set_len(IMAGE_BYTES)?;
        drop(file);
        tool::run("mkfs.ext4", |mkfs| mkfs.args(["-q", "-F"]).arg(image))?;
        let mut disk =
            Self { image: image.to_owned(), mount_point: mount_point.to_owned(), is_mounted: false };
        disk.mount()?;
        Ok(disk)
    }

    pub(crate) fn mount_point(&self) -> &Path {
        &self.mount_point
    }

    /// Mounts it again; ext4 replays its journal.
    pub(crate) fn mount(&mut self) -> anyhow::Result<()> {
        tool::run("mount", |mount| {
            mount.args(["-t", "ext4", "-o", "loop"]).args([&self.image, &self.mount_point])
        })?;
        self.is_mounted = true;
        Ok(())
    }

    /// Retries until no process uses the file system.
    pub(crate) async fn unmount(&mut self) -> anyhow::Result<()> {
        let deadline = Instant::now() + UNMOUNT_TIMEOUT;
        while let Err(error) = tool::run("umount", |umount| umount.arg(&self.mount_point)) {
            if Instant::now() > deadline {
                return Err(error);
            }
            sleep(Duration::from_millis(50)).await;
        }
        self.is_mounted = false;
        Ok(())
    }

    /// Cuts the power of all disks within microseconds, and verifies that writes fail.
    ///
    /// Writers must be suspended first. If the file system shuts down during `fdatasync`, Linux can report
    /// success for lost data (6.18: the last record, in one of three cuts under load). After a real power
    /// cut, no process would see that result.
    pub(crate) fn cut_all<'a>(disks: impl IntoIterator<Item = &'a Self>) -> anyhow::Result<()> {
        let disks: Vec<_> = disks.into_iter().collect();
        let roots = disks.iter().map(|disk| disk.root()).collect::<Result<Vec<_>, _>>()?;
        for root in &roots {
            shutdown::without_flush(root).context("cannot shut a file system down")?;
        }
        disks.into_iter().try_for_each(Self::prove_cut)
    }

    /// Fails unless a write and a sync succeed.
    pub(crate) fn prove_writable(&self) -> anyhow::Result<()> {
        let path = self.mount_point.join("written");
        let written =
            File::create(&path).and_then(|mut file| file.write_all(b"x").and_then(|()| file.sync_all()));
        written.with_context(|| format!("cannot write to {}", self.mount_point.display()))?;
        std::fs::remove_file(&path).context("cannot remove a file")
    }

    /// Opens the root of the file system. Checks that it is a mount, so that a cut never hits the host's
    /// disk.
    fn root(&self) -> anyhow::Result<File> {
        let root = File::open(&self.mount_point)?;
        let above = self.mount_point.parent().context("a mount point has a parent")?.metadata()?;
        ensure!(
            self.is_mounted && root.metadata()?.dev() != above.dev(),
            "{} is not mounted: a cut would hit the disk of this machine",
            self.mount_point.display()
        );
        Ok(root)
    }

    fn prove_cut(&self) -> anyhow::Result<()> {
        let path = self.mount_point.join("after-the-cut");
        match File::create(&path).and_then(|mut file| file.write_all(b"x").and_then(|()| file.sync_all())) {
            Err(error) if error.raw_os_error() == Some(Errno::IO.raw_os_error()) => Ok(()),
            other => {
                bail!("the cut of {} cannot be proved: writing gave {other:?}", self.mount_point.display())
            }
        }
    }
}

impl Drop for Disk {
    fn drop(&mut self) {
        if self.is_mounted {
            // Lazy, because a process that was just killed may still hold the mount.
            let _ = Command::new("umount").arg("--lazy").arg(&self.mount_point).status();
        }
    }
}
