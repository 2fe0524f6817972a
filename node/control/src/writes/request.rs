//! A write, its options and its sender.

mod check;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use meridian_flags::formats::change::Accepted;
use meridian_model::facts::{Origin, SchemaChange};
use meridian_model::id_list::{IdHashes, IdListName};
use meridian_model::queue::plan::{Ramp, Step};
use meridian_model::queue::{Intent, ObjectChange};
use meridian_model::rollout::{self, Overrides, Signal};
use meridian_model::{EnvironmentRef, Format, Name, RequestId, Version, mirror};
use meridian_serve::auth::{Addresses, Operator};
use tokio::time::Instant;

pub(crate) use self::check::{MAX_OBJECT_CHANGES, check_objects, reason, text};

#[derive(Clone)]
pub(crate) struct Write {
    pub(crate) at: EnvironmentRef,
    /// Retries carry the same id.
    pub(crate) id: RequestId,
    pub(crate) what: What,
    pub(crate) options: Options,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    /// Nothing but stops.
    Stop,
    /// Nothing but resumes.
    Resume,
    /// Any other change that only sets switches.
    Switch,
    Edit,
    Document,
    /// Also an abort, a revert, and the undoing of the last change of flags.
    Rollback,
    List,
    Reconciliation,
    Schemas,
}

#[derive(Clone)]
pub(crate) enum What {
    Document {
        format: Format,
        content: Bytes,
    },
    /// `format` is that of an environment's first release.
    Objects {
        changes: Vec<NamedChange>,
        format: Option<Format>,
    },
    Rollback(To),
    List(IdListName, ListChange),
    /// Without a document, the operator waives the comparison.
    Reconciliation(Option<LostDocument>),
    /// Only those of the options.
    Schemas,
}

/// What an edge or an agent has kept through a restore or a recovery.
#[derive(Clone)]
pub(crate) struct LostDocument {
    /// This and the version are `None` for a file.
    pub(crate) format: Option<Format>,
    pub(crate) version: Option<Version>,
    pub(crate) content: Bytes,
}

#[derive(Clone)]
pub(crate) struct NamedChange {
    /// An id, or a name that only one object has.
    pub(crate) name: String,
    pub(crate) change: ObjectChange,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum To {
    /// Aborts a running rollout, or else restores the document before the newest.
    Previous,
    Version(Version),
    /// Aborts the rollout of this version, or the running one.
    Abort(Option<Version>),
    /// The same for a check or an alert, which never undoes a mitigation.
    AbortUnlessMitigation(Option<Version>),
    /// A guard reverts the rollout of this version.
    Revert(Version, Signal),
}

#[derive(Clone)]
pub(crate) enum ListChange {
    Ids { added: IdHashes, removed: IdHashes, replace: bool, expect_checksum: Option<u64> },
    Delete,
}

#[derive(Clone, Default)]
pub(crate) struct Options {
    /// The origin of the files that the write comes from.
    pub(crate) source: Option<Origin>,
    pub(crate) message: String,
    pub(crate) reason: String,
    pub(crate) expect_version: Option<Version>,
    /// The version that the operator has read.
    pub(crate) based_on: Option<Version>,
    /// By the name of a change. The empty name stands for all others.
    pub(crate) readings: BTreeMap<String, Reading>,
    pub(crate) pace: Pace,
    pub(crate) when_busy: WhenBusy,
    pub(crate) accepted: Accepted,
    pub(crate) again: bool,
    /// The ids or names whose pins the write may undo.
    pub(crate) over: Vec<String>,
    pub(crate) keep_pins: bool,
    /// The receipt of a document says what it changes.
    pub(crate) describes: bool,
    pub(crate) mode: Mode,
    /// A plan checks a document for an environment that does not exist yet.
    pub(crate) allow_new_environment: bool,
    /// A check, a ramp or an alert sends the write.
    pub(crate) is_automatic: bool,
    /// Makes the write an entry of the queue, also while no rollout runs.
    pub(crate) timing: Option<Timing>,
    /// Their ids may be names.
    pub(crate) schemas: Vec<SchemaChange>,
    /// Set exactly if `source` is [`Origin::Mirror`].
    pub(crate) mirror: Option<MirrorOptions>,
}

/// The version in which the author has read an object. Their change is merged with those since.
#[derive(Clone, Copy)]
pub(crate) struct Reading {
    pub(crate) version: Version,
    /// Decides the fields that conflict.
    pub(crate) keep: Option<Side>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Side {
    Mine,
    Theirs,
}

#[derive(Clone, Default)]
pub(crate) struct Timing {
    pub(crate) not_before_ms: Option<u64>,
    pub(crate) until_ms: Option<u64>,
    pub(crate) ramp: Option<Ramp>,
    /// The steps of a ramp after its first.
    pub(crate) later: Vec<Step>,
}

#[derive(Clone, Copy)]
pub(crate) struct MirrorOptions {
    pub(crate) source: mirror::Source,
    /// The mirror has yet to copy the source's ID lists.
    pub(crate) lists_pending: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) enum Pace {
    /// By the policy of the environment.
    #[default]
    Policy,
    Named(Name),
    /// All regions at once.
    Now,
    /// The same by the leader's own decision, for a closing step or a harmless edit. It is no emergency, and needs no reason.
    Unstaged,
}

/// What a staged write does while another rollout runs.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum WhenBusy {
    #[default]
    Refuse,
    Replace,
    Queue,
    /// Like `Queue` if the rollout moves and leaves the write's objects alone, but a harmless write passes it. It asks for no approval.
    Yield,
}

#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum Mode {
    #[default]
    Commit,
    DryRun,
    /// A dry run whose receipt lists the objections, instead of being refused for them.
    Plan,
}

/// The author of a write, and the time that it has.
#[derive(Clone)]
pub(crate) struct Sender {
    pub(crate) author: Author,
    pub(crate) addresses: Addresses,
    pub(crate) deadline: Instant,
}

#[derive(Clone)]
pub(crate) enum Author {
    /// The caller has checked the role.
    Operator(Operator),
    /// A task of the leader, by its name in the audit log.
    Cluster(&'static str),
}

impl Sender {
    /// For a write that the leader makes by itself.
    pub(crate) fn of_cluster(actor: &'static str, timeout: Duration) -> Self {
        Self {
            author: Author::Cluster(actor),
            addresses: Default::default(),
            deadline: Instant::now() + timeout,
        }
    }

    pub(super) fn time_left(&self) -> Duration {
        self.deadline.saturating_duration_since(Instant::now())
    }
}

impl Kind {
    pub(super) fn only_switches(self) -> bool {
        matches!(self, Self::Stop | Self::Resume | Self::Switch)
    }
}

impl Timing {
    /// Otherwise the write only asks for an approval.
    pub(super) fn is_timed(&self) -> bool {
        self.not_before_ms.or(self.until_ms).is_some() || self.ramp.is_some()
    }
}

impl Pace {
    pub(super) fn for_log(&self) -> rollout::Pace {
        match self {
            Self::Policy => rollout::Pace::Policy,
            Self::Named(name) => rollout::Pace::Named(name.clone()),
            Self::Now | Self::Unstaged => rollout::Pace::Now,
        }
    }
}

impl Author {
    pub(super) fn name(&self) -> String {
        match self {
            Self::Operator(operator) => operator.to_string(),
            Self::Cluster(name) => (*name).to_owned(),
        }
    }

    pub(super) fn is_policy_only(&self) -> bool {
        matches!(self, Self::Operator(operator) if operator.is_policy_only())
    }

    pub(super) fn principal(&self) -> String {
        match self {
            Self::Operator(operator) => operator.token().principal(),
            Self::Cluster(name) => (*name).to_owned(),
        }
    }
}

impl ListChange {
    /// Whether it makes the list equal to a file, as `list set` does, instead of naming single ids.
    pub(super) fn is_file(&self) -> bool {
        matches!(self, Self::Ids { replace: true, .. } | Self::Ids { expect_checksum: Some(_), .. })
    }
}

impl Options {
    pub(super) fn reading_of(&self, name: &str) -> Option<Reading> {
        self.readings.get(name).or_else(|| self.readings.get("")).copied()
    }

    /// The newest version that the author has read.
    pub(super) fn newest_read(&self) -> Option<Version> {
        self.readings.values().map(|reading| reading.version).max().max(self.based_on)
    }

    /// The first option that overrides a policy, a check or a pin, by its flag.
    pub(super) fn overriding_flag(&self, kind: Kind) -> Option<&'static str> {
        // Names every field, so that a new option needs a decision here.
        let Self {
            pace,
            when_busy,
            accepted,
            again,
            over,
            source: _,
            message: _,
            reason: _,
            expect_version: _,
            based_on: _,
            readings: _,
            keep_pins: _,
            describes: _,
            mode: _,
            allow_new_environment: _,
            is_automatic: _,
            timing: _,
            schemas: _,
            mirror: _,
        } = self;
        [
            ("--now", *pace == Pace::Now && kind != Kind::Stop),
            ("--rollout", matches!(pace, Pace::Named(_))),
            ("--replace", *when_busy == WhenBusy::Replace),
            ("--accept", !accepted.0.is_empty()),
            ("--again", *again),
            ("--over", !over.is_empty()),
        ]
        .into_iter()
        .find_map(|(flag, is_set)| is_set.then_some(flag))
    }

    /// The overrides as the log records them.
    pub(super) fn overrides(&self) -> Overrides {
        Overrides {
            replace: self.when_busy == WhenBusy::Replace,
            again: self.again,
            accepted: self.accepted.0.clone(),
            reason: self.reason.clone(),
        }
    }
}

impl Write {
    pub(super) fn kind(&self) -> Kind {
        classify(&self.what, &self.options)
    }

    /// Whether it names a flag in a way that ends the flag's stop.
    pub(super) fn may_end_stop(&self) -> bool {
        let What::Objects { changes, .. } = &self.what else { return false };
        changes.iter().any(|named| matches!(named.change.intent(), Intent::Resume | Intent::Delete))
    }

    /// Whether it only restores objects as they were in earlier versions.
    pub(super) fn only_rolls_back(&self) -> bool {
        matches!(&self.what, What::Objects { changes, .. } if changes.iter().all(|named| matches!(named.change, ObjectChange::AsInVersion(_))))
    }
}

fn classify(what: &What, options: &Options) -> Kind {
    let changes = match what {
        What::Objects { changes, .. } => changes,
        What::Document { .. } => return Kind::Document,
        What::Rollback(_) => return Kind::Rollback,
        What::List(..) => return Kind::List,
        What::Reconciliation(_) => return Kind::Reconciliation,
        What::Schemas => return Kind::Schemas,
    };
    let all = |test: fn(&ObjectChange) -> bool| changes.iter().all(|named| test(&named.change));
    if options.mirror.is_some() {
        // A mirror changes objects only to copy their switches, or to take their launch back.
        Kind::Switch
    } else if all(ObjectChange::is_stop) {
        Kind::Stop
    } else if all(|change| *change == ObjectChange::Resume) {
        Kind::Resume
    } else if all(|change| *change == ObjectChange::AsInVersion(0)) {
        Kind::Rollback
    } else if all(ObjectChange::is_switch) {
        Kind::Switch
    } else {
        Kind::Edit
    }
}

/// The versions that objects are taken from.
pub(crate) fn old_versions(changes: &[NamedChange]) -> BTreeSet<Version> {
    let versions = changes.iter().filter_map(|named| match named.change {
        ObjectChange::AsInVersion(version) => Some(version),
        _ => None,
    });
    versions.collect()
}

#[cfg(test)]
mod tests {
    use meridian_model::queue::{Edit, EditKind};

    use super::*;

    fn objects(changes: &[ObjectChange]) -> What {
        let named = |change: &ObjectChange| NamedChange { name: "a".to_owned(), change: change.clone() };
        What::Objects { changes: changes.iter().map(named).collect(), format: None }
    }

    #[test]
    fn only_a_write_of_nothing_but_stops_is_a_stop() {
        use ObjectChange::{AsInVersion, Delete, Resume, Stop, Switch};
        let edit = Edit { kind: EditKind::Rules, json: "{}".into(), active: Some(false) };
        for (changes, kind) in [
            (vec![Stop(None), Stop(Some("5".to_owned()))], Kind::Stop),
            (vec![Stop(None), Switch(false)], Kind::Switch),
            (vec![Stop(None), Switch(true)], Kind::Switch),
            (vec![Stop(None), Resume], Kind::Switch),
            (vec![Stop(None), Delete], Kind::Edit),
            (vec![ObjectChange::Edit(edit)], Kind::Edit),
            (vec![Resume, Resume], Kind::Resume),
            (vec![AsInVersion(0)], Kind::Rollback),
            (vec![AsInVersion(0), Delete], Kind::Edit),
            (vec![AsInVersion(3)], Kind::Edit),
        ] {
            assert_eq!(classify(&objects(&changes), &Options::default()), kind, "{changes:?}");
        }
    }
}
