//! Pins. A pin records a change that was made outside the files, so that no file undoes it (ADR 0028).
//!
//! The leader judges each write by the rules in `node/flags`. The log only stores the pins.

use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;

use meridian_proto::documents::{Id, Type};

use crate::bounds::MAX_PINS;
use crate::facts::Origin;
use crate::id_list::{HASH_BYTES, IdHash};
use crate::ids::{Digest, Version};
use crate::mirror::Mirror;
use crate::published::{Published, Since, Timeline};
use crate::shown::Shown;

/// The id of the pin that holds the whole document, because more was edited than the bound has pins for.
pub const ALL: &str = "all";

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Pin {
    /// The id of an object, or `list/NAME`.
    pub id: Id,
    pub cause: Cause,
    pub pinned: Pinned,
    /// The release that took the value away. 0 for a list.
    pub version: Version,
    pub origin: Origin,
    /// The write was made with `now`.
    pub is_emergency: bool,
    pub by: String,
    pub principal: String,
    pub reason: String,
    pub time_ms: u64,
    /// [`Pinning::last_publisher`] when the pin was made. No rule reads it.
    pub last_publisher: Option<String>,
    /// The rollout that ends the pin when it is done.
    pub ends_with: Option<Version>,
    /// A mirror had switched the object off before, so the pin gives no right to switch it on. A stop follows its mirror.
    pub was_off_at_source: bool,
    /// Set for a stop, from state version 5 on.
    pub stop: Option<StopValue>,
    /// Releases up to 0.6.0 made such pins for a warning. No rule reads them, and no list shows them.
    pub is_reminder: bool,
}

pub type Numbered = (u64, Arc<Pin>);

/// What a stopped flag gives.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StopValue {
    /// Of the canonical JSON.
    pub value: Digest,
    /// Its beginning, for people.
    pub shown: String,
    pub timeline: Timeline,
}

/// The numbers are stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cause {
    /// A stop or a disabling.
    Off = 0,
    /// A rollback, an abort or a revert.
    TakenBack = 1,
    /// Any other edit, or a publish beside a source.
    ByHand = 2,
}

impl Cause {
    pub const ALL: [Self; 3] = [Self::Off, Self::TakenBack, Self::ByHand];

    pub fn as_str(self) -> &'static str {
        match self {
            Self::Off => "off",
            Self::TakenBack => "taken-back",
            Self::ByHand => "by-hand",
        }
    }
}

/// What must not return.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Pinned {
    Object {
        /// The whole object, in each of the documents that regions served.
        was: Vec<ValueHash>,
        /// [`Cause::Off`] pins the switch. It has only the member that holds a stop, if the rules hold one.
        fields: Vec<Field>,
    },
    Ids {
        added: BTreeSet<IdHash>,
        removed: BTreeSet<IdHash>,
    },
    /// A list that was replaced or deleted, or that has more changes than a pin holds.
    WholeList,
}

/// The beginning of the SHA-256 of a value. `None` for an absent value.
pub type ValueHash = Option<[u8; 16]>;

/// A place in an object, and the value that it had. Paths lead through JSON objects. An array is one field.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Field {
    /// Empty for the whole object.
    pub path: Vec<String>,
    pub was: ValueHash,
}

/// The row of an environment that its pins, its queue and its mirror share.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Pinning {
    /// The number of the newest pin or queued change. A number is never reused.
    pub counter: u64,
    /// The origin whose files the environment follows.
    pub source: Option<Origin>,
    /// No rule reads this field or the next. The log keeps them, because they are hashed state.
    pub mode: PinMode,
    pub last_publisher: Option<String>,
    pub mirror: Option<Mirror>,
    /// From state version 9 on.
    pub needs_approvals: bool,
}

/// A setting of the releases up to 0.6.0. The numbers are stored.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum PinMode {
    #[default]
    Default = 0,
    Strict = 1,
    Warn = 2,
}

impl PinMode {
    pub const ALL: [Self; 3] = [Self::Default, Self::Strict, Self::Warn];

    /// The name in audit records, which are hashed state.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Default => "default",
            Self::Strict => "strict",
            Self::Warn => "warn",
        }
    }
}

/// Whether an operator's word is this id, or the name in it.
pub fn names(word: &str, id: &str) -> bool {
    word == id || id.split_once('/').is_some_and(|(_, name)| name == word)
}

/// The pins past the bound: reminders first, then the oldest, and kill switches last. A stop is never among them.
pub fn evicted<'a>(pins: impl Iterator<Item = (u64, &'a Pin)>) -> Vec<(u64, &'a Pin)> {
    let mut pins: Vec<_> = pins.collect();
    let surplus = pins.len().saturating_sub(MAX_PINS);
    pins.retain(|(_, pin)| pin.stop.is_none());
    pins.sort_unstable_by_key(|(number, pin)| (!pin.is_reminder, pin.cause == Cause::Off, *number));
    pins.truncate(surplus);
    pins
}

impl Pin {
    pub fn is_of_list(&self) -> bool {
        matches!(self.pinned, Pinned::Ids { .. } | Pinned::WholeList)
    }

    pub fn holds_all(&self) -> bool {
        &*self.id == ALL
    }

    /// Empty for a list.
    pub fn fields(&self) -> &[Field] {
        match &self.pinned {
            Pinned::Object { fields, .. } => fields,
            Pinned::Ids { .. } | Pinned::WholeList => &[],
        }
    }

    /// Whether an operator has stopped the flag, in any state version.
    pub fn is_of_stop(&self) -> bool {
        self.stop.is_some() || self.is_in_rules()
    }

    pub fn is_disabling(&self) -> bool {
        self.cause == Cause::Off && !self.is_of_stop()
    }

    /// How a release has the flag of a stop. `None` if that release is older than the stop, or than state version 6.
    pub fn published_at(&self, version: Version) -> Option<Published> {
        self.stop.as_ref()?.timeline.at(version)
    }

    /// Whether it pins a stop for which the object's switch is not enough.
    pub fn is_in_rules(&self) -> bool {
        self.cause == Cause::Off && !self.fields().is_empty()
    }

    /// Whether the switch of the object is among what is pinned.
    pub fn has_switch(&self) -> bool {
        let Pinned::Object { fields, .. } = &self.pinned else { return false };
        let switch = Type::split(&self.id).and_then(|(of_type, _)| of_type.switch()).map(|it| it.member);
        self.cause == Cause::Off
            || fields.iter().any(|field| field.path.first().is_none_or(|first| Some(&**first) == switch))
    }

    /// At least the length of its encoding.
    pub fn size_bytes(&self) -> usize {
        /// Numbers, hashes, principals and tags.
        const FIXED_BYTES: usize = 192;
        const FIELD_BYTES: usize = 24;
        let pinned = match &self.pinned {
            Pinned::Object { fields, .. } => {
                fields.iter().map(|field| FIELD_BYTES + field.path_bytes()).sum()
            }
            Pinned::Ids { added, removed } => (added.len() + removed.len()) * HASH_BYTES,
            Pinned::WholeList => 0,
        };
        let stop = self.stop.as_ref().map_or(0, |stop| {
            size_of::<StopValue>() + stop.shown.len() + stop.timeline.0.len() * size_of::<Since>()
        });
        FIXED_BYTES + self.id.len() + self.by.len() + self.reason.len() + pinned + stop
    }

    /// What is pinned, in a few words.
    pub fn summary(&self) -> String {
        match &self.pinned {
            _ if self.is_of_stop() => return "stopped".to_owned(),
            Pinned::Object { .. } => {}
            Pinned::WholeList => return "changed by hand".to_owned(),
            Pinned::Ids { added, removed } => {
                let count = |ids: &BTreeSet<IdHash>, verb| match ids.len() {
                    0 => None,
                    1 => Some(format!("1 id {verb}")),
                    count => Some(format!("{count} ids {verb}")),
                };
                return count(added, "added")
                    .into_iter()
                    .chain(count(removed, "removed"))
                    .collect::<Vec<_>>()
                    .join(", ");
            }
        }
        let what = match self.cause {
            Cause::Off => "off",
            Cause::TakenBack => "taken back",
            Cause::ByHand => "changed by hand",
        };
        self.field_names().map_or_else(|| what.to_owned(), |names| format!("{what}: {names}"))
    }

    /// The first pinned fields, for people. `None` if the pin is of a whole object.
    pub fn field_names(&self) -> Option<String> {
        const SHOWN_FIELDS: usize = 3;
        let paths: BTreeSet<_> =
            self.fields().iter().map(|field| field.path.join(".")).filter(|it| !it.is_empty()).collect();
        let shown = paths
            .iter()
            .take(SHOWN_FIELDS)
            .map(|path| Shown(path).to_string())
            .collect::<Vec<_>>()
            .join(", ");
        match paths.len() {
            0 => None,
            1..=SHOWN_FIELDS => Some(shown),
            count => Some(format!("{shown} and {} more", count - SHOWN_FIELDS)),
        }
    }
}

/// Says who did what, and why: `on-call switched gate/checkout off in version 43: INC-812`.
impl fmt::Display for Pin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { by, version, reason, .. } = self;
        let id = Shown(&self.id);
        match (self.cause, self.origin) {
            _ if self.is_of_list() => write!(f, "{by} changed {id} by hand")?,
            _ if self.holds_all() => {
                return write!(f, "more flags were edited up to version {version} than pins can name");
            }
            _ if self.is_of_stop() => write!(f, "{by} stopped {id} in version {version}")?,
            (Cause::Off, _) => write!(f, "{by} switched {id} off in version {version}")?,
            (Cause::ByHand, _) => write!(f, "{by} changed {id} by hand in version {version}")?,
            (Cause::TakenBack, Origin::Revert) => write!(f, "a guard reverted {id} in version {version}")?,
            (Cause::TakenBack, Origin::Abort) => {
                write!(f, "{by} aborted the change of {id} in version {version}")?
            }
            (Cause::TakenBack, _) => write!(f, "{by} rolled {id} back in version {version}")?,
        }
        if reason.is_empty() { Ok(()) } else { write!(f, ": {reason}") }
    }
}

impl Pinned {
    pub(crate) fn id_count(&self) -> usize {
        match self {
            Self::Ids { added, removed } => added.len() + removed.len(),
            Self::Object { .. } | Self::WholeList => 0,
        }
    }

    /// Two changes of a list in a row. More than `max_ids` count as the whole list.
    pub fn then(&self, later: &Self, max_ids: usize) -> Self {
        let (Self::Ids { added, removed }, Self::Ids { added: added_later, removed: removed_later }) =
            (self, later)
        else {
            return Self::WholeList;
        };
        let both = Self::Ids {
            added: &(added - removed_later) | added_later,
            removed: &(removed - added_later) | removed_later,
        };
        if both.id_count() > max_ids { Self::WholeList } else { both }
    }
}

impl Field {
    /// At least the length of the encoded path.
    pub fn path_bytes(&self) -> usize {
        /// The tag and the length of a key.
        const KEY_BYTES: usize = 4;
        self.path.iter().map(|key| KEY_BYTES + key.len()).sum()
    }
}
