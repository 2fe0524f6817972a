//! The rules that a write must meet whatever the state is.

use std::collections::BTreeSet;

use meridian_model::Shown;
use meridian_model::bounds::MAX_TEXT_BYTES;
use meridian_model::queue::ObjectChange;

use super::{Kind, ListChange, Mode, NamedChange, Options, Pace, To, What, WhenBusy, Write, old_versions};
use crate::writes::WriteError;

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

impl Write {
    /// Refuses a malformed write, and an option that it would ignore.
    pub(in crate::writes) fn check(&self) -> Result<(), WriteError> {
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
        let can_end = matches!(changes, [NamedChange { change: ObjectChange::Edit(_), .. }])
            || changes.iter().all(|named| named.change == ObjectChange::Switch(true));
        [
            ("timing", timing.is_some() && (!may_wait || self.kind() == Kind::Stop)),
            (
                "schemas",
                !options.schemas.is_empty()
                    && (!matches!(self.kind(), Kind::Document | Kind::Edit | Kind::Schemas)
                        || options.when_busy == WhenBusy::Queue
                        || options.mirror.is_some()),
            ),
            ("until", timing.is_some_and(|it| it.until_ms.is_some() && !can_end)),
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
