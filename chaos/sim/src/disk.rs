//! The hosts' disks: crashes a node at a crash point, and takes unsynced changes from its files in a power cut.
//!
//! A host cannot stop in the middle of a step. From its crash point on, every operation of its disk fails, so the
//! node acknowledges nothing more, and the host stops after the step.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::{fs, io};

use anyhow::bail;
use meridian_replication::failpoint::{DISK_HOOK, DiskOperation};
use meridian_replication::simulation::Role;

use crate::crashes::points::{CrashPoint, Operation, Side, Subject};
use crate::machine;

static DISKS: Mutex<Disks> =
    Mutex::new(Disks { hosts: BTreeMap::new(), armed: BTreeSet::new(), unlisted: None });

struct Disks {
    hosts: BTreeMap<usize, Disk>,
    /// Each crashes the first node that passes it.
    armed: BTreeSet<CrashPoint>,
    /// An operation that the list of crash points lacks.
    unlisted: Option<String>,
}

#[derive(Default)]
struct Disk {
    /// `None` before the first look.
    role: Option<Role>,
    crashed_at: Option<CrashPoint>,
    /// The length of each file at its last sync.
    synced_bytes: BTreeMap<PathBuf, u64>,
    /// Oldest first.
    unsynced_renames: Vec<Rename>,
    /// The file whose new name the next sync of a directory makes durable.
    just_renamed: Option<Subject>,
}

struct Rename {
    from: PathBuf,
    to: PathBuf,
    /// The content of the file that had the name before.
    replaced: Option<Vec<u8>>,
}

pub(crate) fn install() {
    DISK_HOOK.get_or_init(|| perform);
}

pub(crate) fn arm(points: impl IntoIterator<Item = CrashPoint>) {
    disks().armed.extend(points);
}

/// The points at which no node has crashed yet.
pub(crate) fn armed() -> BTreeSet<CrashPoint> {
    disks().armed.clone()
}

pub(crate) fn set_role(node: usize, role: Role) {
    disks().hosts.entry(node).or_default().role = Some(role);
}

/// The point at which a node has crashed in this step.
pub(crate) fn crashed_at(node: usize) -> Option<CrashPoint> {
    disks().hosts.get(&node)?.crashed_at
}

/// Fails if a node has performed an operation at which no scene crashes.
pub(crate) fn check_listed() -> anyhow::Result<()> {
    match &disks().unlisted {
        Some(operation) => bail!("{operation} is not a listed crash point: add it to src/crashes/points.rs"),
        None => Ok(()),
    }
}

/// Prepares the disk of a stopped node for its next process.
pub(crate) fn end_process(node: usize) {
    let mut disks = disks();
    let disk = disks.hosts.entry(node).or_default();
    disk.role = None;
    disk.crashed_at = None;
    disk.just_renamed = None;
}

/// Undoes the unsynced renames of a stopped node, and cuts the files in `dirs` to their synced length.
pub(crate) fn cut_power(node: usize, dirs: &[PathBuf]) -> io::Result<()> {
    let mut disks = disks();
    let disk = disks.hosts.entry(node).or_default();
    while let Some(Rename { from, to, replaced }) = disk.unsynced_renames.pop() {
        if to.exists() {
            fs::rename(&to, &from)?;
            disk.move_synced_bytes(&to, &from);
        }
        if let Some(content) = replaced {
            fs::write(&to, &content)?;
            disk.synced_bytes.insert(to, content.len() as u64);
        }
    }
    for dir in dirs.iter().filter(|dir| dir.exists()) {
        for entry in fs::read_dir(dir)? {
            let path = entry?.path();
            let synced = disk.synced_bytes.get(&path).copied().unwrap_or(0);
            if Subject::of_file(&path).is_some() && fs::metadata(&path)?.len() > synced {
                fs::OpenOptions::new().write(true).open(&path)?.set_len(synced)?;
            }
        }
    }
    Ok(())
}

fn disks() -> MutexGuard<'static, Disks> {
    DISKS.lock().unwrap_or_else(PoisonError::into_inner)
}

fn perform(operation: DiskOperation<'_>, work: Box<dyn FnOnce() -> io::Result<()> + '_>) -> io::Result<()> {
    let Disks { hosts, armed, unlisted } = &mut *disks();
    let disk = hosts.entry(machine::host()).or_default();
    let named = disk.name(operation).filter(|(subject, operation)| subject.is_listed_with(*operation));
    // The node removes leftovers that no start reads, so those removals need no crash point.
    if named.is_none() && !matches!(operation, DiskOperation::Remove(_)) {
        unlisted.get_or_insert_with(|| format!("{operation:?}"));
    }
    let mut pass = |disk: &mut Disk, side| {
        let role = disk.role.unwrap_or(Role::Starting);
        let point = named.map(|(subject, operation)| CrashPoint { subject, operation, role, side });
        disk.crashed_at = disk.crashed_at.or_else(|| point.filter(|point| armed.remove(point)));
        if disk.crashed_at.is_some() { Err(io::Error::other("the machine has crashed")) } else { Ok(()) }
    };
    pass(disk, Side::Before)?;
    disk.track(operation, work)?;
    pass(disk, Side::After)
}

impl Disk {
    fn name(&self, operation: DiskOperation<'_>) -> Option<(Subject, Operation)> {
        Some(match operation {
            DiskOperation::Sync(path) => (Subject::of_file(path)?, Operation::Sync),
            DiskOperation::SyncDirectory(dir) => match self.just_renamed {
                Some(subject) => (subject, Operation::SyncName),
                None => (Subject::of_directory(dir)?, Operation::Sync),
            },
            DiskOperation::Rename { from, .. } => (Subject::of_file(from)?, Operation::Rename),
            DiskOperation::Truncate(path) => (Subject::of_file(path)?, Operation::Truncate),
            DiskOperation::Remove(path) => (Subject::of_file(path)?, Operation::Remove),
            DiskOperation::SyncLog => (Subject::Log, Operation::Sync),
            DiskOperation::SyncVote => (Subject::Vote, Operation::Sync),
            DiskOperation::TruncateLog => (Subject::Log, Operation::Truncate),
            DiskOperation::PurgeLog => (Subject::Log, Operation::Purge),
            _ => return None,
        })
    }

    /// Performs an operation, and notes what a power cut would undo.
    fn track(
        &mut self,
        operation: DiskOperation<'_>,
        work: impl FnOnce() -> io::Result<()>,
    ) -> io::Result<()> {
        match operation {
            // The real sync is left out, because only these notes decide what survives.
            DiskOperation::Sync(path) => {
                self.synced_bytes.insert(path.to_owned(), fs::metadata(path)?.len());
            }
            DiskOperation::SyncDirectory(dir) => {
                self.unsynced_renames.retain(|rename| rename.to.parent() != Some(dir));
                self.just_renamed = None;
            }
            DiskOperation::Rename { from, to } => {
                let replaced = fs::read(to).ok();
                work()?;
                self.move_synced_bytes(from, to);
                self.unsynced_renames.push(Rename { from: from.to_owned(), to: to.to_owned(), replaced });
                self.just_renamed = Subject::of_file(from);
            }
            DiskOperation::Remove(path) => {
                work()?;
                self.synced_bytes.remove(path);
            }
            _ => work()?,
        }
        Ok(())
    }

    fn move_synced_bytes(&mut self, from: &Path, to: &Path) {
        let bytes = self.synced_bytes.remove(from).unwrap_or(0);
        self.synced_bytes.insert(to.to_owned(), bytes);
    }
}
