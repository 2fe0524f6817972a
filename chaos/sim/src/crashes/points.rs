//! The list of crash points: each operation of a node's disk, the roles in which a node performs it, and the scene
//! that leads there. A run fails if a node performs an operation that is not listed.

use std::fmt;
use std::path::Path;

use meridian_replication::simulation::Role::{
    self, Candidate, DeposedLeader, Follower, Leader, Learner, Starting,
};

use self::Operation::{Purge, Remove, Rename, Sync, SyncName, Truncate};
use super::scenes::Scene;

/// The operations that put a new file in place.
const PUT_IN_PLACE: &[Operation] = &[Sync, Rename, SyncName];

const SERVING: &[Role] = &[Leader, Follower, Learner];

const LIST: &[Row] = &[
    row(Scene::FirstStart, Subject::ParentDirectory, &[Sync], &[Starting]),
    row(Scene::FirstStart, Subject::DataDirectory, &[Sync], &[Starting]),
    row(Scene::FirstStart, Subject::GroupDirectory, &[Sync], &[Starting]),
    row(Scene::FirstStart, Subject::LogDirectory, &[Sync], &[Starting]),
    row(Scene::FirstStart, Subject::SnapshotDirectory, &[Sync], &[Starting]),
    // A node without a membership counts as a learner.
    row(Scene::FirstStart, Subject::Identity, PUT_IN_PLACE, &[Starting, Learner]),
    row(Scene::FirstStart, Subject::CompleteMarker, PUT_IN_PLACE, SERVING),
    row(Scene::Compaction, Subject::OwnSnapshot, PUT_IN_PLACE, SERVING),
    row(Scene::Compaction, Subject::StoredSnapshot, &[Remove], SERVING),
    row(Scene::Compaction, Subject::Log, &[Sync, Purge], SERVING),
    row(Scene::Election, Subject::Vote, &[Sync], &[Candidate, Leader, Follower, Learner]),
    row(Scene::Election, Subject::OwnSnapshot, PUT_IN_PLACE, &[Candidate]),
    row(Scene::Election, Subject::StoredSnapshot, &[Remove], &[Candidate]),
    row(Scene::Election, Subject::Log, &[Sync, Purge], &[Candidate]),
    row(Scene::Behind, Subject::ReceivedSnapshot, PUT_IN_PLACE, &[Follower, Learner]),
    row(Scene::Deposed, Subject::ReceivedSnapshot, PUT_IN_PLACE, &[DeposedLeader]),
    row(Scene::Deposed, Subject::Vote, &[Sync], &[DeposedLeader]),
    row(Scene::Deposed, Subject::Log, &[Sync, Truncate, Purge], &[DeposedLeader]),
    row(Scene::Deposed, Subject::Log, &[Truncate, Purge], &[Starting]),
    row(Scene::Minority, Subject::Log, &[Truncate], &[Follower, Learner]),
    row(Scene::Minority, Subject::OwnSnapshot, PUT_IN_PLACE, &[DeposedLeader]),
    row(Scene::Minority, Subject::StoredSnapshot, &[Remove], &[DeposedLeader]),
    // A damaged snapshot is renamed to set it aside.
    row(Scene::BadDisk, Subject::StoredSnapshot, &[Rename, SyncName], &[Starting]),
    row(Scene::BadDisk, Subject::Probe, &[Sync], &[Starting]),
];

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct CrashPoint {
    pub(crate) subject: Subject,
    pub(crate) operation: Operation,
    pub(crate) role: Role,
    pub(crate) side: Side,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Subject {
    ParentDirectory,
    DataDirectory,
    GroupDirectory,
    LogDirectory,
    SnapshotDirectory,
    Identity,
    CompleteMarker,
    /// The file with which a read-only node tests its disk.
    Probe,
    /// A snapshot that the node is writing.
    OwnSnapshot,
    /// A snapshot that the node is receiving.
    ReceivedSnapshot,
    /// A snapshot under its final name.
    StoredSnapshot,
    Log,
    Vote,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Operation {
    Sync,
    Rename,
    /// The sync of the directory after a rename.
    SyncName,
    Truncate,
    Purge,
    Remove,
}

/// The moment after one operation is also the moment before the next, so the two sides crash differently.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Side {
    /// The power fails, and all unsynced changes are lost.
    Before,
    /// The process is killed. Its files stay, and its log keeps a random part of the unsynced records.
    After,
}

struct Row {
    scene: Scene,
    subject: Subject,
    operations: &'static [Operation],
    roles: &'static [Role],
}

const fn row(
    scene: Scene,
    subject: Subject,
    operations: &'static [Operation],
    roles: &'static [Role],
) -> Row {
    Row { scene, subject, operations, roles }
}

/// The points that a scene must reach.
pub(crate) fn of(scene: Scene) -> Vec<CrashPoint> {
    let mut points = Vec::new();
    for &Row { subject, operations, roles, .. } in LIST.iter().filter(|row| row.scene == scene) {
        for &operation in operations {
            for &role in roles {
                points.extend([Side::Before, Side::After].map(|side| CrashPoint {
                    subject,
                    operation,
                    role,
                    side,
                }));
            }
        }
    }
    points
}

impl Subject {
    pub(crate) fn of_file(path: &Path) -> Option<Self> {
        match path.file_name()?.to_str()? {
            "identity" | "identity.tmp" => Some(Self::Identity),
            "complete" | "complete.tmp" => Some(Self::CompleteMarker),
            "probe.tmp" => Some(Self::Probe),
            _ if Self::of_directory(path.parent()?) != Some(Self::SnapshotDirectory) => None,
            name if name.ends_with(".tmp") => Some(Self::OwnSnapshot),
            name if name.ends_with(".part") => Some(Self::ReceivedSnapshot),
            name if name.ends_with(".snapshot") => Some(Self::StoredSnapshot),
            _ => None,
        }
    }

    pub(crate) fn of_directory(path: &Path) -> Option<Self> {
        match path.file_name()?.to_str()? {
            "snapshots" => Some(Self::SnapshotDirectory),
            "log" => Some(Self::LogDirectory),
            name if name.starts_with("group-") => Some(Self::GroupDirectory),
            name if name.starts_with("node-") => Some(Self::DataDirectory),
            name if name.starts_with("meridian-sim-") => Some(Self::ParentDirectory),
            _ => None,
        }
    }

    pub(crate) fn is_listed_with(self, operation: Operation) -> bool {
        LIST.iter().any(|row| row.subject == self && row.operations.contains(&operation))
    }
}

impl fmt::Display for CrashPoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?} {:?} of {:?} as {:?}", self.side, self.operation, self.subject, self.role)
    }
}
