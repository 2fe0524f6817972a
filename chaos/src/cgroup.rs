//! Limits processor time and memory with control groups of version 1 or 2. A group is named after its run,
//! for the clean-up.

use std::fs::{self, OpenOptions};
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};

use anyhow::Context as _;

mod hierarchy;
#[cfg(test)]
mod tests;

pub(crate) use hierarchy::{Controller, Hierarchy, Version};

const PERIOD_US: u32 = 100_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Share {
    /// A percentage of one processor.
    Cpu { percent: u32 },
    /// Counts only memory allocated after a process joins. Beyond it, the OOM killer acts.
    Memory { bytes: u32 },
}

pub(crate) struct Cgroup {
    dir: PathBuf,
    hierarchy: Hierarchy,
}

impl Cgroup {
    /// Names the group after the directory `run`.
    pub(crate) fn create(run: &Path, share: Share) -> anyhow::Result<Self> {
        let hierarchy = Hierarchy::of_this_process(match share {
            Share::Cpu { .. } => Controller::Cpu,
            Share::Memory { .. } => Controller::Memory,
        })?;
        let group = Self::unlimited(hierarchy, run)?;
        group.limit(share)?;
        Ok(group)
    }

    pub(crate) fn version(&self) -> Version {
        self.hierarchy.version
    }

    /// Changes the share of a group of [`Share::Cpu`].
    pub(crate) fn narrow(&self, percent: u32) -> anyhow::Result<()> {
        let quota_us = PERIOD_US / 100 * percent;
        match self.version() {
            Version::One => {
                self.write("cpu.cfs_period_us", PERIOD_US)?;
                self.write("cpu.cfs_quota_us", quota_us)
            }
            Version::Two => self.write("cpu.max", format!("{quota_us} {PERIOD_US}")),
        }
    }

    /// Adds a process with all its threads.
    pub(crate) fn add(&self, pid: u32) -> anyhow::Result<()> {
        self.write("cgroup.procs", pid)
    }

    /// Moves a process back to the cgroup of the harness.
    pub(crate) fn release(&self, pid: u32) -> anyhow::Result<()> {
        write(&self.hierarchy.home.join("cgroup.procs"), pid)
    }

    pub(crate) fn throttled(&self) -> anyhow::Result<u64> {
        self.count("cpu.stat", "nr_throttled")
    }

    pub(crate) fn killed(&self) -> anyhow::Result<u64> {
        match self.version() {
            Version::One => self.count("memory.oom_control", "oom_kill"),
            Version::Two => self.count("memory.events", "oom_kill"),
        }
    }

    /// Fails while the group has processes. [`remove_all`] then cleans up.
    pub(crate) fn remove(self) -> anyhow::Result<()> {
        fs::remove_dir(&self.dir).with_context(|| format!("cannot remove {}", self.dir.display()))
    }

    fn unlimited(hierarchy: Hierarchy, run: &Path) -> anyhow::Result<Self> {
        let dir = hierarchy.parent()?.join(run.file_name().context("a run has a name")?);
        hierarchy.make_group(&dir)?;
        Ok(Self { dir, hierarchy })
    }

    fn limit(&self, share: Share) -> anyhow::Result<()> {
        let bytes = match share {
            Share::Cpu { percent } => return self.narrow(percent),
            Share::Memory { bytes } => bytes,
        };
        let (limit, swap) = match self.version() {
            Version::One => ("memory.limit_in_bytes", "memory.swappiness"),
            Version::Two => ("memory.max", "memory.swap.max"),
        };
        // With swap, the kernel pages a process out instead of killing it. A kernel without swap lacks the file.
        if self.dir.join(swap).exists() {
            self.write(swap, 0)?;
        }
        self.write(limit, bytes)
    }

    fn count(&self, file: &str, name: &str) -> anyhow::Result<u64> {
        let text = read(&self.dir.join(file))?;
        let count = text.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' ')?.parse().ok());
        count.with_context(|| format!("{file} has no {name}"))
    }

    fn write(&self, name: &str, value: impl ToString) -> anyhow::Result<()> {
        write(&self.dir.join(name), value)
    }
}

/// Removes the groups of a run whose processes have exited.
pub(crate) fn remove_all(run: &Path) -> anyhow::Result<()> {
    for controller in [Controller::Cpu, Controller::Memory] {
        let parent = Hierarchy::of_this_process(controller).and_then(|hierarchy| hierarchy.parent());
        let (Ok(parent), Some(name)) = (parent, run.file_name()) else { continue };
        let dir = parent.join(name);
        if dir.exists() {
            fs::remove_dir(&dir).with_context(|| format!("cannot remove {}", dir.display()))?;
        }
    }
    Ok(())
}

fn read(path: &Path) -> anyhow::Result<String> {
    fs::read_to_string(path).with_context(|| format!("cannot read {}", path.display()))
}

/// Writes one line in one call, because the kernel parses each call by itself.
fn write(path: &Path, value: impl ToString) -> anyhow::Result<()> {
    let line = value.to_string() + "\n";
    let written: io::Result<()> =
        OpenOptions::new().append(true).open(path).and_then(|mut file| file.write_all(line.as_bytes()));
    written.with_context(|| format!("cannot write {}", path.display()))
}
