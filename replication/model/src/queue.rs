//! Changes of objects that wait: for the end of a rollout, and for what their [`Plan`] says. The leader then releases them.

pub mod plan;

use bytes::Bytes;
use meridian_proto::documents::Id;
use meridian_proto::formats::{INSTRUCTIONS_STATE_VERSION, PENDING_STATE_VERSION, PINS_STATE_VERSION};

use self::plan::{Halt, Plan};
use crate::ids::{Digest, KeyHash, RequestId, Version};
use crate::rollout::Overrides;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct QueuedChange {
    /// The log remembers under this id whether the change was released or dropped.
    pub ticket: RequestId,
    pub token: KeyHash,
    pub by: String,
    pub principal: String,
    pub objects: Vec<QueuedObject>,
    pub message: String,
    pub overrides: Overrides,
    /// The log sets it.
    pub time_ms: u64,
    /// It waits for an operator to resume the queue.
    pub is_paused: bool,
    pub plan: Plan,
    /// From state version 9 on. A dropped change keeps its row for a week, and is no longer in the queue.
    pub halt: Option<Halt>,
    /// `None` for a change from below state version 10. That names rules by their positions, so any edit of its objects drops it.
    pub basis: Option<Basis>,
}

/// What the leader knew about a change when it was queued.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Basis {
    /// The newest version. A whole object is merged with the edits since.
    pub version: Version,
    /// The segments and flags to which its objects refer afterwards.
    pub uses: Vec<Id>,
    /// It gave no user anything but a safe value, and happens only if that still holds when it is due.
    pub is_harmless: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct QueuedObject {
    pub id: Id,
    /// The object's value when the change was queued. `None` if there was no such object.
    pub digest: Option<Digest>,
    pub change: ObjectChange,
}

/// A change of one object, as an operator asks for it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ObjectChange {
    Put(Bytes),
    Merge(Bytes),
    Switch(bool),
    Delete,
    AsInVersion(Version),
    /// With the value or the variant, if the operator names one.
    Stop(Option<String>),
    /// Ends a stop. Only state version 6 can queue it.
    Resume,
    Edit(Edit),
}

/// What a change does to the switch of its object, by the operator's word.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Intent {
    On,
    Off,
    Stop,
    Resume,
    Delete,
    Other,
}

/// A change that leaves the switch as it is, unless `active` is set.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Edit {
    pub kind: EditKind,
    pub json: Bytes,
    /// `false` stops the flag.
    pub active: Option<bool>,
}

/// The numbers are stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EditKind {
    Rules = 0,
    Create = 1,
    Text = 2,
    /// Only state version 9 can queue it.
    Adjust = 3,
    /// An adjustment whose rule is named by its conditions. Only the leader makes it, for a change with a [`Basis`].
    Instruction = 4,
}

impl EditKind {
    pub const ALL: [Self; 5] = [Self::Rules, Self::Create, Self::Text, Self::Adjust, Self::Instruction];
}

impl ObjectChange {
    fn size_bytes(&self) -> usize {
        match self {
            Self::Put(json) | Self::Merge(json) | Self::Edit(Edit { json, .. }) => json.len(),
            Self::Stop(Some(value)) => value.len(),
            Self::Switch(_) | Self::Stop(None) | Self::Resume | Self::Delete | Self::AsInVersion(_) => 0,
        }
    }

    /// The same kind of change, for the record of a dropped one.
    pub(crate) fn forget_content(&mut self) {
        if let Self::Put(json) | Self::Merge(json) | Self::Edit(Edit { json, .. }) = self
            && !is_deletion(json)
        {
            *json = Bytes::new();
        }
    }

    /// Whether it changes nothing but the switch.
    pub fn is_switch(&self) -> bool {
        matches!(self, Self::Switch(_) | Self::Stop(_) | Self::Resume)
    }

    pub fn is_stop(&self) -> bool {
        matches!(self, Self::Stop(_))
    }

    pub fn intent(&self) -> Intent {
        match self {
            Self::Switch(true) | Self::Edit(Edit { active: Some(true), .. }) => Intent::On,
            Self::Switch(false) => Intent::Off,
            Self::Stop(_) | Self::Edit(Edit { active: Some(false), .. }) => Intent::Stop,
            Self::Resume => Intent::Resume,
            Self::Delete => Intent::Delete,
            // The flags page and the HTTP API delete an object in this way.
            Self::Put(json) | Self::Merge(json) if is_deletion(json) => Intent::Delete,
            Self::Put(_) | Self::Merge(_) | Self::AsInVersion(_) | Self::Edit(_) => Intent::Other,
        }
    }

    /// Whether the operator has asked for on or for off.
    pub fn switch(&self) -> Option<bool> {
        match self.intent() {
            Intent::On => Some(true),
            Intent::Off | Intent::Stop => Some(false),
            Intent::Resume | Intent::Delete | Intent::Other => None,
        }
    }
}

impl QueuedChange {
    pub fn is_dropped(&self) -> bool {
        self.halt.as_ref().is_some_and(|halt| halt.is_dropped)
    }

    pub fn state_version(&self) -> u32 {
        let is_adjustment = |object: &QueuedObject| {
            matches!(object.change, ObjectChange::Edit(Edit { kind: EditKind::Adjust, .. }))
        };
        if self.basis.is_some() {
            INSTRUCTIONS_STATE_VERSION
        } else if !self.plan.is_plain() || self.objects.iter().any(is_adjustment) {
            PENDING_STATE_VERSION
        } else {
            PINS_STATE_VERSION
        }
    }

    pub fn is_harmless(&self) -> bool {
        self.basis.as_ref().is_some_and(|basis| basis.is_harmless)
    }

    pub fn uses(&self) -> &[Id] {
        self.basis.as_ref().map_or(&[], |basis| &basis.uses)
    }

    pub fn ids(&self) -> impl Iterator<Item = &Id> {
        self.objects.iter().map(|object| &object.id)
    }

    /// A stop waits only for an approval, although releases up to 0.6.0 have also queued one behind a rollout.
    pub fn only_stops(&self) -> bool {
        self.objects.iter().all(|object| object.change.is_stop())
    }

    /// At least the length of its encoding.
    pub fn size_bytes(&self) -> usize {
        /// Hashes, numbers, tags and the names of accepted checks.
        const FIXED_BYTES: usize = 512;
        const OBJECT_BYTES: usize = 64;
        let objects = self.objects.iter().map(|it| OBJECT_BYTES + it.id.len() + it.change.size_bytes());
        let objects =
            objects.chain(self.plan.later.iter().map(|step| OBJECT_BYTES + step.change.size_bytes()));
        let objects = objects.chain(self.uses().iter().map(|id| OBJECT_BYTES + id.len()));
        FIXED_BYTES
            + self.by.len()
            + self.message.len()
            + self.overrides.reason.len()
            + objects.sum::<usize>()
    }
}

/// The ticket of a queued request. It follows from the request id, so that a retry gets the same one.
pub fn ticket(request: RequestId) -> RequestId {
    RequestId(request.0.map(|byte| !byte))
}

/// Whether the JSON of a put or a merge deletes its object.
pub fn is_deletion(json: &[u8]) -> bool {
    json.trim_ascii() == b"null"
}
