//! Finds the place for a new control group.
//!
//! In version 1 that is below the harness's own group. In version 2, a group with processes cannot pass
//! controllers to its children, unless it is the machine's root. A new group therefore goes below the nearest
//! ancestor that passes the controller on.

use std::path::{Path, PathBuf};
use std::{fmt, fs, io};

use anyhow::{Context as _, bail, ensure};

use super::{read, write};
use crate::output::note;

/// Takes the processes of a container's top group.
const LEAF: &str = "init";

/// A process may fork while the others are moved.
const MAX_MOVES: usize = 10;

const PRIVILEGED: &str = "run on a virtual machine, or in a container with --privileged";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Controller {
    Cpu,
    Memory,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Version {
    One,
    Two,
}

/// The tree of groups that has one controller.
#[derive(Debug)]
pub(crate) struct Hierarchy {
    pub(super) version: Version,
    /// The group of the harness.
    pub(super) home: PathBuf,
    /// The highest group that this process sees. In a container, it is not the machine's root.
    top: PathBuf,
    controller: Controller,
}

/// A line of `/proc/self/mountinfo`.
struct Mount<'a> {
    /// The group that appears at `point`.
    root: &'a str,
    point: &'a str,
    kind: &'a str,
    options: &'a str,
}

impl Hierarchy {
    pub(crate) fn of_this_process(controller: Controller) -> anyhow::Result<Self> {
        let mounts = read(Path::new("/proc/self/mountinfo"))?;
        Self::find(controller, &mounts, &read(Path::new("/proc/self/cgroup"))?)
    }

    /// Prefers version 1, because a controller that is bound to it is missing in version 2.
    pub(super) fn find(controller: Controller, mountinfo: &str, groups: &str) -> anyhow::Result<Self> {
        let has = |list: &str| list.split(',').any(|name| name == controller.name());
        let mounts = || mountinfo.lines().filter_map(Mount::parse);
        let first = mounts().find(|mount| mount.kind == "cgroup" && has(mount.options));
        let (version, mount) = match (first, mounts().find(|mount| mount.kind == "cgroup2")) {
            (Some(mount), _) => (Version::One, mount),
            (None, Some(mount)) => (Version::Two, mount),
            (None, None) => bail!(
                "no control groups with the {controller} controller are mounted: mount version 2 with `mount -t \
                 cgroup2 none /sys/fs/cgroup`, or {PRIVILEGED}"
            ),
        };
        let own = groups.lines().find_map(|line| {
            let [_, controllers, path] = line.splitn(3, ':').collect::<Vec<_>>()[..] else { return None };
            let is_meant = match version {
                Version::One => has(controllers),
                Version::Two => controllers.is_empty(),
            };
            is_meant.then_some(Path::new(path))
        });
        let own = own.and_then(|own| own.strip_prefix(mount.root).ok()).filter(|own| !own.starts_with(".."));
        let own = own.with_context(|| {
            format!("the control group of this process is not below {}: {PRIVILEGED}", mount.point)
        })?;
        let top = PathBuf::from(mount.point);
        Ok(Self { version, home: top.join(own), top, controller })
    }

    /// Makes the top group pass the controller on, if no group does. Call it outside of the run's PID
    /// namespace, because it may have to move other processes.
    pub(crate) fn prepare(&self) -> anyhow::Result<()> {
        if self.parent().is_ok() || !self.is_listed(&self.top.join("cgroup.controllers")) {
            return Ok(());
        }
        let enable =
            || write(&self.top.join("cgroup.subtree_control"), format!("+{}", self.controller.name()));
        // Only the machine's root has no type.
        if !self.top.join("cgroup.type").exists() {
            return enable();
        }
        let leaf = self.top.join(LEAF);
        if !leaf.exists() {
            self.make_group(&leaf)?;
            note(&format!(
                "moving the processes of this container into the control group {}",
                leaf.display()
            ));
        }
        let mut enabled = Ok(());
        for _ in 0..MAX_MOVES {
            for pid in read(&self.top.join("cgroup.procs"))?.lines() {
                // The process may have ended. If it stays, the kernel refuses the next step.
                let _ = write(&leaf.join("cgroup.procs"), pid);
            }
            enabled = enable();
            if enabled.is_ok() {
                break;
            }
        }
        enabled
    }

    /// Returns the group below which a new group gets the controller.
    pub(super) fn parent(&self) -> anyhow::Result<PathBuf> {
        if self.version == Version::One {
            return Ok(self.home.clone());
        }
        let (controller, top) = (self.controller, self.top.display());
        ensure!(
            self.is_listed(&self.top.join("cgroup.controllers")),
            "the control groups of version 2 in {top} have no {controller} controller: give it to this \
             container, or run on a virtual machine"
        );
        // A new child of a threaded group cannot take processes.
        let is_domain =
            |group: &Path| !read(&group.join("cgroup.type")).is_ok_and(|it| it.trim() != "domain");
        let mut visible = self.home.ancestors().take_while(|group| group.starts_with(&self.top));
        let parent =
            visible.find(|group| self.is_listed(&group.join("cgroup.subtree_control")) && is_domain(group));
        parent.map(Path::to_owned).with_context(|| {
            format!(
                "no control group of version 2 in {top} passes the {controller} controller on: {PRIVILEGED}"
            )
        })
    }

    pub(super) fn make_group(&self, dir: &Path) -> anyhow::Result<()> {
        fs::create_dir(dir).map_err(|error| {
            let way_out = match error.kind() {
                io::ErrorKind::ReadOnlyFilesystem | io::ErrorKind::PermissionDenied => {
                    format!(": {PRIVILEGED}")
                }
                _ => String::new(),
            };
            anyhow::anyhow!(
                "cannot make the control group {} ({}): {error}{way_out}",
                dir.display(),
                self.version
            )
        })
    }

    fn is_listed(&self, file: &Path) -> bool {
        read(file).is_ok_and(|list| list.split_whitespace().any(|name| name == self.controller.name()))
    }
}

impl<'a> Mount<'a> {
    fn parse(line: &'a str) -> Option<Self> {
        // The number of fields before the hyphen varies.
        let (before, after) = line.split_once(" - ")?;
        let [_, _, _, root, point, ..] = before.split(' ').collect::<Vec<_>>()[..] else { return None };
        let [kind, _, options] = after.split(' ').collect::<Vec<_>>()[..] else { return None };
        Some(Self { root, point, kind, options })
    }
}

impl Controller {
    fn name(self) -> &'static str {
        match self {
            Self::Cpu => "cpu",
            Self::Memory => "memory",
        }
    }
}

impl fmt::Display for Controller {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl fmt::Display for Version {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::One => "version 1",
            Self::Two => "version 2",
        })
    }
}
