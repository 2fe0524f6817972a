//! The model's memory of a value that was taken away, and what a write owes to it.
//!
//! These are the rules of the manual. They share no code with the node.

use super::words::{Cause, Field, LIST, Mode, SWITCH, Values, What, Write, differences, part};

#[derive(Clone, Debug, PartialEq)]
pub(super) struct Pin {
    pub(super) object: &'static str,
    /// The values that must not return. `None` is the absence of a field.
    pub(super) taken: Vec<(Field, Option<u64>)>,
    /// The whole object, as regions served it before.
    pub(super) was: Vec<Values>,
    /// The write has deleted the object.
    pub(super) is_deletion: bool,
    pub(super) maker: Maker,
    /// A running rollout ends the pin when it is done.
    pub(super) is_ending: bool,
}

/// The write that has made a pin.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct Maker {
    pub(super) cause: Cause,
    /// `None` for a guard.
    pub(super) by: Option<&'static str>,
    pub(super) is_emergency: bool,
    pub(super) is_change_of_object: bool,
    pub(super) version: u64,
    /// The operator who published last before it.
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

impl Maker {
    /// The pin of an object, if these pairs of an old and a new document take a value from it.
    pub(super) fn pin(self, object: &'static str, changes: &[[Values; 2]]) -> Option<Pin> {
        let mut pin = Pin::empty(object, self);
        for change in changes {
            let [old, new] = change.each_ref().map(|document| part(document, object));
            pin.taken
                .extend(differences(&old, &new).into_iter().map(|field| (field, old.get(&field).copied())));
            pin.is_deletion = new.is_empty();
            pin.was.extend((old != new).then_some(old));
        }
        (!pin.taken.is_empty()).then_some(pin)
    }
}

impl Pin {
    pub(super) fn empty(object: &'static str, maker: Maker) -> Self {
        Self { object, taken: Vec::new(), was: Vec::new(), is_deletion: false, maker, is_ending: false }
    }

    /// Whether a document or a list has a value that was taken away. A third value does not count.
    pub(super) fn returns_in(&self, values: &Values) -> bool {
        self.taken.iter().any(|(field, was)| values.get(field) == was.as_ref())
    }

    /// Whether a document from the right files makes the pin needless. One that lacks a killed flag does not,
    /// because the next one may have the flag again.
    pub(super) fn is_adopted_by(&self, sent: &Values) -> bool {
        !self.returns_in(sent) && (self.maker.cause != Cause::Off || !part(sent, self.object).is_empty())
    }

    /// For a write whose `result` has the pinned value. `pins` are all pins of the environment.
    pub(super) fn duty(&self, write: &Write, result: &Values, mode: Mode, pins: &[Pin]) -> Duty {
        let Maker { cause, by, is_emergency, is_change_of_object, version, .. } = self.maker;
        let options = write.options;
        if options.over == Some(self.object) || options.again && cause == Cause::TakenBack {
            return Duty::Pass;
        }
        // No pin refuses a write for switching something off. Adding a deleted flag again is more than that.
        let mut returning = self.taken.iter().filter(|(field, was)| result.get(field) == was.as_ref());
        let only_switches_off =
            !self.is_deletion && returning.all(|(field, was)| (field.name, *was) == (SWITCH, Some(0)));
        if cause != Cause::Off && only_switches_off && !write.is_mirror() && self.returns_in(result) {
            return Duty::Pass;
        }
        let is_guarded = match mode {
            Mode::Default => by != Some(write.by) && (is_emergency || cause == Cause::TakenBack),
            Mode::Strict => true,
            Mode::Warn => false,
        };
        let is_whole = |pin: &Pin| pin.was.contains(&part(result, pin.object));
        let mut take_back =
            pins.iter().filter(|pin| (pin.maker.cause, pin.maker.version) == (cause, version));
        let is_stopped = match (&write.what, cause) {
            (What::Set(..) | What::AddId(_) | What::RemoveId(_), _) => return Duty::Pass,
            (What::Abort, _) => false,
            _ if write.is_mirror() => true,
            (What::List { .. }, _) => mode != Mode::Warn,
            (What::Document(_), _) if write.is_source => mode != Mode::Warn || is_change_of_object,
            (What::Document(_) | What::Rollback(_), Cause::Off) if options.keep_pins => true,
            (What::Document(_) | What::Rollback(_), _) if !is_guarded || options.based_on >= version => false,
            (What::Document(_), Cause::Off) => is_whole(self) || mode == Mode::Strict,
            (What::Document(_), Cause::TakenBack) if mode == Mode::Strict => is_whole(self),
            (What::Document(_), Cause::TakenBack) => take_back.all(is_whole),
            (What::Rollback(_), Cause::Off) => true,
            (What::Document(_), Cause::ByHand) | (What::Rollback(_), Cause::TakenBack | Cause::ByHand) => {
                false
            }
        };
        if is_stopped { Duty::Stop } else { Duty::Warn }
    }

    /// Whether the write replaces the document or the list that the pin is about.
    pub(super) fn concerns(&self, write: &Write) -> bool {
        (self.object == LIST) == matches!(write.what, What::List { .. })
    }

    /// Whether a warning says which object returns, and who took it away.
    pub(super) fn is_named_in(&self, warning: &str) -> bool {
        warning.contains(self.object) && self.maker.by.is_none_or(|by| warning.contains(by))
    }
}
