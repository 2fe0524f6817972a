//! The model's memory of a value that was taken away, and what a write owes to it.
//!
//! These are the rules of the manual. They share no code with the node.

use super::words::{Cause, Field, Mode, Values, What, Write, differences};

#[derive(Clone, Debug, PartialEq)]
pub(super) struct Pin {
    pub(super) object: &'static str,
    /// The fields of the object whose values were taken away.
    pub(super) fields: Vec<Field>,
    pub(super) change: Change,
    /// A running rollout brings the value back, so the pin ends when that is done.
    pub(super) is_ending: bool,
}

/// The change that has made a pin.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Change {
    pub(super) cause: Cause,
    /// `None` for a guard.
    pub(super) by: Option<&'static str>,
    pub(super) is_emergency: bool,
    pub(super) version: u64,
    pub(super) before: Values,
    pub(super) after: Values,
    /// The operator who published last before the change.
    pub(super) last_publisher: Option<&'static str>,
}

/// What the cluster must do with a write that would bring a pinned value back.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Duty {
    /// Refuse the write, or keep the value away.
    Stop,
    Warn,
    /// Nothing, because the write names the object.
    Pass,
}

impl Change {
    /// One pin for each object that it changes.
    pub(super) fn pins(&self) -> Vec<Pin> {
        let mut fields = differences(&self.before, &self.after);
        fields.sort();
        let pin = |fields: &[Field]| Pin {
            object: fields[0].object,
            fields: fields.to_vec(),
            change: self.clone(),
            is_ending: false,
        };
        fields.chunk_by(|one, other| one.object == other.object).map(pin).collect()
    }

    /// Whether each object that it changed is, in `document`, exactly as it was before.
    fn is_undone_by(&self, document: &Values) -> bool {
        let changed = differences(&self.before, &self.after);
        let others = differences(&self.before, document);
        changed.iter().all(|changed| others.iter().all(|other| other.object != changed.object))
    }
}

impl Pin {
    /// Whether `values` has a value that was taken away. A third value does not count.
    pub(super) fn returns_in(&self, values: &Values) -> bool {
        self.fields.iter().any(|field| values.get(field) == self.change.before.get(field))
    }

    /// Whether a document from the right files makes the pin needless. One that lacks a killed flag does not,
    /// because the next one may have it again.
    pub(super) fn is_adopted_by(&self, sent: &Values) -> bool {
        let has_fields = self.fields.iter().all(|field| sent.contains_key(field));
        !self.returns_in(sent) && (has_fields || self.change.cause != Cause::Off)
    }

    /// `result` is what the write has made.
    pub(super) fn duty(&self, write: &Write, result: &Values, mode: Mode) -> Duty {
        let Change { cause, by, is_emergency, version, .. } = self.change;
        let options = write.options;
        if options.over == Some(self.object) || options.again && cause == Cause::TakenBack {
            return Duty::Pass;
        }
        let is_guarded = match mode {
            Mode::Default => by != Some(write.by) && (is_emergency || cause == Cause::TakenBack),
            Mode::Strict => true,
            Mode::Warn => false,
        };
        let is_stopped = match write.what {
            What::Set(..) | What::AddId(_) | What::RemoveId(_) => return Duty::Pass,
            What::Abort => false,
            What::Document(_) if write.is_source => mode != Mode::Warn || cause == Cause::Off,
            What::List { .. } => mode != Mode::Warn,
            What::Document(_) | What::Rollback(_) if options.based_on >= version => false,
            What::Document(_) => is_guarded && cause != Cause::ByHand && self.change.is_undone_by(result),
            What::Rollback(_) => is_guarded && cause == Cause::Off,
        };
        if is_stopped { Duty::Stop } else { Duty::Warn }
    }

    /// Whether a warning says which object returns, and who took it away.
    pub(super) fn is_named_in(&self, warning: &str) -> bool {
        warning.contains(self.object) && self.change.by.is_none_or(|by| warning.contains(by))
    }
}
