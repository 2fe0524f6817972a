//! Limits processor time and memory with cgroups v1. A group is named after its run, for the clean-up.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::Context as _;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Share {
    /// A percentage of one processor.
    Cpu { percent: u32 },
    /// Counts only memory allocated after a process joins. Beyond it, the OOM killer acts.
    Memory { bytes: u32 },
}

pub(crate) struct Cgroup {
    dir: PathBuf,
    controller: &'static str,
}

const PERIOD_US: u32 = 100_000;

const CPU: &str = "cpu";
const MEMORY: &str = "memory";

/// Returns the cgroup of the harness itself.
fn home(controller: &str) -> anyhow::Result<PathBuf> {
    let has = |list: &str| list.split(',').any(|name| name == controller);
    let mounts = fs::read_to_string("/proc/mounts").context("cannot read /proc/mounts")?;
    let root = mounts.lines().find_map(|line| {
        let fields: Vec<_> = line.split(' ').collect();
        let [_, path, "cgroup", options, ..] = fields[..] else { return None };
        has(options).then(|| Path::new(path).to_owned())
    });
    let root =
        root.with_context(|| format!("no {controller} controller of control groups version 1 is mounted"))?;
    let groups = fs::read_to_string("/proc/self/cgroup").context("cannot read /proc/self/cgroup")?;
    let own = groups.lines().find_map(|line| {
        let [_, controllers, path] = line.splitn(3, ':').collect::<Vec<_>>()[..] else { return None };
        has(controllers).then(|| path.trim_start_matches('/').to_owned())
    });
    Ok(root.join(own.with_context(|| format!("this process is in no {controller} group"))?))
}

impl Cgroup {
    /// Names the group after the directory `run`.
    pub(crate) fn create(run: &Path, share: Share) -> anyhow::Result<Self> {
        let controller = match share {
            Share::Cpu { .. } => CPU,
            Share::Memory { .. } => MEMORY,
        };
        let dir = home(controller)?.join(run.file_name().context("a run has a name")?);
        fs::create_dir(&dir).with_context(|| format!("cannot make {}", dir.display()))?;
        let group = Self { dir, controller };
        match share {
            Share::Cpu { percent } => {
                group.write("cpu.cfs_period_us", PERIOD_US)?;
                group.narrow(percent)?;
            }
            Share::Memory { bytes } => group.write("memory.limit_in_bytes", bytes)?,
        }
        Ok(group)
    }

    /// Changes the share of a group of [`Share::Cpu`].
    pub(crate) fn narrow(&self, percent: u32) -> anyhow::Result<()> {
        self.write("cpu.cfs_quota_us", PERIOD_US / 100 * percent)
    }

    /// Adds a process with all its threads.
    pub(crate) fn add(&self, pid: u32) -> anyhow::Result<()> {
        self.write("cgroup.procs", pid)
    }

    /// Moves a process back to the cgroup of the harness.
    pub(crate) fn release(&self, pid: u32) -> anyhow::Result<()> {
        let procs = home(self.controller)?.join("cgroup.procs");
        fs::write(&procs, pid.to_string()).with_context(|| format!("cannot write {}", procs.display()))
    }

    pub(crate) fn throttled(&self) -> anyhow::Result<u64> {
        self.count("cpu.stat", "nr_throttled")
    }

    pub(crate) fn killed(&self) -> anyhow::Result<u64> {
        self.count("memory.oom_control", "oom_kill")
    }

    /// Fails while the group has processes. [`remove_all`] then cleans up.
    pub(crate) fn remove(self) -> anyhow::Result<()> {
        fs::remove_dir(&self.dir).with_context(|| format!("cannot remove {}", self.dir.display()))
    }

    fn count(&self, file: &str, name: &str) -> anyhow::Result<u64> {
        let text = fs::read_to_string(self.dir.join(file)).with_context(|| format!("cannot read {file}"))?;
        let count = text.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' ')?.parse().ok());
        count.with_context(|| format!("{file} has no {name}"))
    }

    fn write(&self, name: &str, value: u32) -> anyhow::Result<()> {
        let path = self.dir.join(name);
        fs::write(&path, value.to_string()).with_context(|| format!("cannot write {}", path.display()))
    }
}

/// Removes the groups of a run whose processes have exited.
pub(crate) fn remove_all(run: &Path) -> anyhow::Result<()> {
    for controller in [CPU, MEMORY] {
        let (Ok(home), Some(name)) = (home(controller), run.file_name()) else { continue };
        let dir = home.join(name);
        match fs::remove_dir(&dir) {
            Err(error) if error.kind() != std::io::ErrorKind::NotFound => {
                return Err(error).with_context(|| format!("cannot remove {}", dir.display()));
            }
            _ => {}
        }
    }
    Ok(())
}
