//! What the leader finds out about a write, and the log cannot, because the state has no documents (ADR 0028).

use std::sync::Arc;

use meridian_proto::documents::Id;

use crate::bounds::{MAX_CHANGED_IDS, MAX_CHANGED_IDS_BYTES};
use crate::ids::{Digest, Version};
use crate::pin::Pin;
use crate::published::Publication;
use crate::queue::ObjectChange;
use crate::queue::plan::Clearance;

/// A release records this many stops and resumes, which is as many as an answer describes.
pub const MAX_ACTIONS: usize = 20;

/// Travels beside a mutation from state version 4 on. A retry may have other facts than its first attempt.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Facts {
    pub origin: Origin,
    /// The operator across the rotations of its token.
    pub principal: String,
    pub changed: Option<ChangedIds>,
    /// `None` for a write that no pin can stop.
    pub seen: Option<Seen>,
    /// The log gives them their version and time.
    pub new_pins: Vec<Pin>,
    /// The numbers of the pins that end. A staged write ends them when its rollout is done.
    pub ended_pins: Vec<u64>,
    /// See [`Provenance::undid`].
    pub undid: Vec<String>,
    /// The numbers of the queued changes that the release contains.
    pub takes: Vec<u64>,
    pub drops: Vec<DroppedChange>,
    /// The `Index::order` of a mirror's document.
    pub order: Option<u64>,
    /// A change has no pin, so a mirror would undo it.
    pub pauses_mirror: bool,
    /// The numbers of the stops that the leader has put into the document. The write is stale if one has ended.
    pub kept_stops: Vec<u64>,
    /// The hash of the request. The log remembers it instead of the mutation's, because a retry may give another mutation.
    pub fingerprint: Option<[u8; 8]>,
    /// How the write has the stopped flags. From state version 6 on, as is the next field.
    pub publications: Vec<Publication>,
    /// The numbers of the stops that end when the running rollout is done.
    pub leaving_pins: Vec<u64>,
    /// From state version 9 on, as is the next field. Set while the environment needs approvals.
    pub cleared: Option<Cleared>,
    /// For the only queued change that the write takes, if that has later steps.
    pub step: Option<TakenStep>,
    /// From state version 9 on. They change with the write, because its values may match only the new ones.
    pub schemas: Vec<SchemaChange>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SchemaChange {
    /// Empty for the whole document.
    pub id: String,
    /// `None` removes the schema.
    pub text: Option<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Cleared {
    pub clearance: Clearance,
    /// The newest version when the leader judged the write.
    pub head: Version,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TakenStep {
    /// The steps before this one.
    pub steps_done: u32,
    /// The value of each object after it.
    pub digests: Vec<Option<Digest>>,
    /// Replaces the change of the next step, because the end of an `--until` brings back the value from just before its beginning.
    pub end: Option<ObjectChange>,
}

impl Facts {
    pub fn new(origin: Origin, principal: String) -> Self {
        Self {
            origin,
            principal,
            changed: None,
            seen: None,
            new_pins: Vec::new(),
            ended_pins: Vec::new(),
            undid: Vec::new(),
            takes: Vec::new(),
            drops: Vec::new(),
            order: None,
            pauses_mirror: false,
            kept_stops: Vec::new(),
            fingerprint: None,
            publications: Vec::new(),
            leaving_pins: Vec::new(),
            cleared: None,
            step: None,
            schemas: Vec::new(),
        }
    }
}

/// The state against which the leader has checked a write. The log calls the write stale if a pin was added since,
/// or if another rollout runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Seen {
    /// See [`Pinning::counter`](crate::pin::Pinning::counter).
    pub counter: u64,
    pub rollout: Option<Version>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DroppedChange {
    pub number: u64,
    /// Continues "the queued change was dropped, because".
    pub why: String,
}

/// The kind of write that makes a release. The numbers are stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Origin {
    Publish = 0,
    Apply = 1,
    Objects = 2,
    Queue = 3,
    Rollback = 4,
    Abort = 5,
    /// By a guard.
    Revert = 6,
    Mirror = 7,
}

impl Origin {
    pub const ALL: [Self; 8] = [
        Self::Publish,
        Self::Apply,
        Self::Objects,
        Self::Queue,
        Self::Rollback,
        Self::Abort,
        Self::Revert,
        Self::Mirror,
    ];

    /// Whether its documents come from outside the cluster, and so do not know of changes by hand.
    pub fn is_source(self) -> bool {
        match self {
            Self::Apply | Self::Mirror => true,
            Self::Publish | Self::Objects | Self::Queue | Self::Rollback | Self::Abort | Self::Revert => {
                false
            }
        }
    }
}

/// How a release came about. Empty before state version 4.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Provenance {
    pub origin: Option<Origin>,
    /// Why the operator has overridden a check or the policy.
    pub reason: String,
    /// The other release of a switch during a rollout.
    pub twin: Option<Version>,
    /// `None` unless the leader has compared the document with the one before it.
    pub changed: Option<Arc<ChangedIds>>,
    /// The first warnings about the pins that it undid. The retry of a write whose answer was lost gets them.
    pub undid: Vec<String>,
    /// The first flags that it stopped or resumed. From state version 8 on, as is the next field.
    pub actions: Vec<(Id, Action)>,
    /// It began a staged rollout.
    pub is_staged: bool,
}

impl Provenance {
    pub fn action(&self, id: &str) -> Option<Action> {
        self.actions.iter().find(|(flag, _)| **flag == *id).map(|(_, action)| *action)
    }
}

/// What an operator did to a flag. The documents do not show it, because a stop can look like any other edit.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Action {
    Stop,
    Resume,
}

impl Action {
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Stop => "stopped",
            Self::Resume => "resumed",
        }
    }
}

/// The first objects that differ between two documents.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ChangedIds {
    /// The newest version when the leader compared. The log keeps the ids only if it is still the newest.
    pub compared_with: Version,
    pub first: Vec<ChangedId>,
    pub total: u32,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ChangedId {
    pub id: Id,
    pub edit: ObjectEdit,
}

impl ChangedIds {
    /// Deleted objects come first, so that no summary hides them.
    pub fn new(compared_with: Version, all: &[ChangedId]) -> Self {
        let is_deleted = |changed: &&ChangedId| changed.edit == ObjectEdit::Deleted;
        let ordered = all.iter().filter(is_deleted).chain(all.iter().filter(|it| !is_deleted(it)));
        let mut bytes = 0;
        let first = ordered.take(MAX_CHANGED_IDS).take_while(|changed| {
            bytes += changed.id.len();
            bytes <= MAX_CHANGED_IDS_BYTES
        });
        Self { compared_with, first: first.cloned().collect(), total: all.len() as u32 }
    }

    pub fn is_complete(&self) -> bool {
        self.first.len() == self.total as usize
    }
}

/// What a release did to an object. The numbers are stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ObjectEdit {
    Set = 0,
    Added = 1,
    Deleted = 2,
    /// Other fields may have changed too.
    On = 3,
    Off = 4,
}

impl ObjectEdit {
    pub const ALL: [Self; 5] = [Self::Set, Self::Added, Self::Deleted, Self::On, Self::Off];

    pub fn as_str(self) -> &'static str {
        match self {
            Self::Set => "set",
            Self::Added => "added",
            Self::Deleted => "deleted",
            Self::On => "on",
            Self::Off => "off",
        }
    }
}
