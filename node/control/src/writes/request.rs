//! A write, and the rules that it must meet whatever the state is.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use meridian_flags::formats::change::Accepted;
use meridian_model::bounds::MAX_TEXT_BYTES;
use meridian_model::facts::{Origin, SchemaChange};
use meridian_model::id_list::{IdHashes, IdListName};
use meridian_model::queue::plan::{Ramp, Step};
use meridian_model::queue::{Intent, ObjectChange};
use meridian_model::rollout::{self, Overrides, Signal};
use meridian_model::{EnvironmentRef, Format, Name, RequestId, Shown, Version, mirror};
use meridian_serve::auth::{Addresses, Operator};
use tokio::time::Instant;

use super::WriteError;

/// A larger change is a whole publish.
pub(crate) const MAX_OBJECT_CHANGES: usize = 10_000;

/// Each version that objects are taken from holds an index in memory.
const MAX_OLD_VERSIONS: usize = 4;

/// The history is searched for each of them.
const MAX_UNDONE_FLAGS: usize = 100;

/// Leaves space in the message of a change of objects for what was done.
const MAX_OBJECTS_MESSAGE_BYTES: usize = MAX_TEXT_BYTES - 128;

/// As many as an environment has pins. Each name is compared with each pin.
const MAX_OVER: usize = meridian_model::bounds::MAX_PINS;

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
    /// The queued changes that the leader releases have an approval, or need none.
    pub(crate) is_approved: bool,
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
}

/// What a staged write does while another rollout runs.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum WhenBusy {
    #[default]
    Refuse,
    Replace,
    Queue,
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

impl Pace {
    pub(super) fn for_log(&self) -> rollout::Pace {
        match self {
            Self::Policy => rollout::Pace::Policy,
            Self::Named(name) => rollout::Pace::Named(name.clone()),
            Self::Now => rollout::Pace::Now,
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
            is_approved: _,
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

    /// Refuses a malformed write, and an option that it would ignore.
    pub(super) fn check(&self) -> Result<(), WriteError> {
        let Options { message, reason, pace, over, .. } = &self.options;
        text("message", message)?;
        text("reason", reason)?;
        if over.len() > MAX_OVER {
            return invalid(format!("over names {} objects: name {MAX_OVER} at most", over.len()));
        }
        if *pace == Pace::Now && self.kind() != Kind::Stop
            || matches!(self.what, What::Rollback(To::Abort(_) | To::AbortUnlessMitigation(_)))
        {
            self::reason(reason)?;
        }
        if let What::Objects { changes, .. } = &self.what {
            check_objects(changes, message)?;
            // A change without its reading would overwrite a colleague's.
            let names: BTreeSet<_> = changes.iter().map(|named| &*named.name).chain([""]).collect();
            if let Some(name) = self.options.readings.keys().find(|name| !names.contains(&***name)) {
                return invalid(format!("{} has a reading, but no change: spell both alike", Shown(name)));
            }
            if self.kind() == Kind::Rollback && changes.len() > MAX_UNDONE_FLAGS {
                return invalid(format!(
                    "without a version, a rollback can name {MAX_UNDONE_FLAGS} flags at most"
                ));
            }
        }
        if let (What::List(_, ListChange::Ids { expect_checksum: None, .. }), Some(_)) =
            (&self.what, self.options.source)
        {
            return invalid(
                "a source sends the checksum of the list that it has compared: set expect_checksum"
                    .to_owned(),
            );
        }
        if self.options.mirror.is_some() && !self.fits_mirror() {
            let text =
                "a mirror sends a document with expect_version, or single ids of a list: leave out all else";
            return invalid(text.to_owned());
        }
        match self.misplaced_option() {
            Some(option) => invalid(format!("{option} does not apply to this kind of write: leave it out")),
            None => Ok(()),
        }
    }

    fn fits_mirror(&self) -> bool {
        let options = &self.options;
        let has_subject = match &self.what {
            What::Document { .. } => options.expect_version.is_some(),
            What::List(_, ListChange::Ids { replace, .. }) => !replace,
            What::List(_, ListChange::Delete) => true,
            What::Objects { .. } | What::Rollback(_) | What::Reconciliation(_) | What::Schemas => false,
        };
        has_subject && options.mode == Mode::Commit && options.overriding_flag(self.kind()).is_none()
    }

    fn misplaced_option(&self) -> Option<&'static str> {
        let options = &self.options;
        let is_document = matches!(self.what, What::Document { .. });
        let is_objects = matches!(self.what, What::Objects { .. });
        let is_list_file = matches!(&self.what, What::List(_, change) if change.is_file());
        let is_rollback = matches!(self.what, What::Rollback(To::Previous | To::Version(_)));
        let may_wait = is_objects && self.kind() != Kind::Rollback;
        let changes = if let What::Objects { changes, .. } = &self.what { &changes[..] } else { &[] };
        let timing = options.timing.as_ref();
        let only_enables = changes.iter().all(|named| named.change == ObjectChange::Switch(true));
        [
            ("timing", timing.is_some() && (!may_wait || self.kind() == Kind::Stop)),
            (
                "schemas",
                !options.schemas.is_empty()
                    && (!matches!(self.kind(), Kind::Document | Kind::Edit | Kind::Schemas)
                        || options.when_busy == WhenBusy::Queue
                        || options.mirror.is_some()),
            ),
            ("until", timing.is_some_and(|it| it.until_ms.is_some() && !only_enables)),
            (
                "ramp",
                timing.is_some_and(|it| {
                    it.ramp.is_some() && (changes.len() != 1 || it.not_before_ms.or(it.until_ms).is_some())
                }),
            ),
            (
                "origin",
                options.source.is_some()
                    && (is_objects || is_rollback || self.kind() == Kind::Reconciliation),
            ),
            ("expect_version", options.expect_version.is_some() && !is_document && !is_rollback),
            ("readings", !options.readings.is_empty() && !is_objects),
            ("now", options.pace == Pace::Now && !is_document && !is_objects),
            ("policy", matches!(options.pace, Pace::Named(_)) && !is_document),
            ("replace", options.when_busy == WhenBusy::Replace && !is_document),
            ("queue", options.when_busy == WhenBusy::Queue && !may_wait),
            ("keep_pins", options.keep_pins && !is_document && !is_rollback && !is_list_file),
        ]
        .into_iter()
        .find_map(|(option, is_misplaced)| is_misplaced.then_some(option))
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

pub(crate) fn check_objects(changes: &[NamedChange], message: &str) -> Result<(), WriteError> {
    let versions = old_versions(changes).len();
    if !(1..=MAX_OBJECT_CHANGES).contains(&changes.len()) {
        invalid(format!("the request changes {} objects: name 1 to {MAX_OBJECT_CHANGES}", changes.len()))
    } else if versions > MAX_OLD_VERSIONS {
        invalid(format!("objects come from {versions} versions: name {MAX_OLD_VERSIONS} at most"))
    } else if message.len() > MAX_OBJECTS_MESSAGE_BYTES {
        invalid(format!("message has {} bytes: at most {MAX_OBJECTS_MESSAGE_BYTES} are kept", message.len()))
    } else {
        Ok(())
    }
}

/// Validates free text. Control characters are refused because terminals would interpret them.
pub(crate) fn text(what: &str, given: &str) -> Result<(), WriteError> {
    if given.len() > MAX_TEXT_BYTES {
        return invalid(format!("{what} has {} bytes: at most {MAX_TEXT_BYTES} are kept", given.len()));
    }
    if given.chars().any(|c| c.is_control() && c != '\n' && c != '\t') {
        return invalid(format!("{what} has control characters: use plain text"));
    }
    Ok(())
}

/// Validates the reason that an operator must give.
pub(crate) fn reason(given: &str) -> Result<(), WriteError> {
    if given.trim().is_empty() {
        return invalid("reason is empty: say why, for the audit log".to_owned());
    }
    text("reason", given)
}

fn invalid(text: String) -> Result<(), WriteError> {
    Err(WriteError::Invalid(text))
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
