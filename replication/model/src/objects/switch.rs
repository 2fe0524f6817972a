//! Reads and sets the switch of an object. A stop is a part of the switch.

use bytes::Bytes;

use super::Type;
use super::text::{Layout, canonical};
use crate::document::Format;
use crate::formats::dialect;
use crate::formats::dialect::Stopping;
use crate::formats::json::{Kind, Members, Node, find};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Position {
    /// The value of the type's switch.
    pub(super) is_on: bool,
    pub(super) has_stop: bool,
}

impl Position {
    pub(super) const ON: Self = Self { is_on: true, has_stop: false };

    /// The switch is on, because SDKs would otherwise skip the stop.
    pub(super) const STOPPED: Self = Self { is_on: true, has_stop: true };

    /// `None` if an object with these members has no switch.
    pub(super) fn of(of_type: Type, members: &Members<'_>) -> Option<Self> {
        let switch = of_type.switch()?;
        let state =
            find(members, switch.member).filter(|state| matches!(state.kind(), Kind::Bool | Kind::String));
        let state = canonical(state?.text());
        let has_stop = stopping(of_type).is_some_and(|stop| (stop.gives)(members).is_some());
        [switch.off, switch.on].contains(&&*state).then(|| Self { is_on: state == switch.on, has_stop })
    }

    pub(super) fn is_enabled(self) -> bool {
        self == Self::ON
    }

    pub(super) fn is_stopped(self, of_type: Type) -> bool {
        if stopping(of_type).is_some() { self == Self::STOPPED } else { !self.is_on }
    }

    /// The text of an object in this position. An object that cannot have a stop is switched off instead.
    pub(super) fn set(self, of_type: Type, object: Node<'_>, layout: Layout<'_>) -> String {
        let had_stop = Self::of(of_type, &object.members()).is_some_and(|old| old.has_stop);
        let text = match stopping(of_type) {
            _ if had_stop == self.has_stop => Some(object.text().to_owned()),
            Some(stop) if had_stop => Some((stop.remove)(object)),
            stop => stop.and_then(|stop| (stop.add)(object)),
        };
        let Some(switch) = of_type.switch() else { return object.text().to_owned() };
        let state = if self.is_on && text.is_some() { switch.on } else { switch.off };
        let patch = format!(r#"{{"{}":{state}}}"#, switch.member);
        layout.merge(Some(text.as_deref().map_or(object, Node::of)), Node::of(&patch))
    }
}

/// The JSON of an object with a stop. An object without a switch stays as it is.
pub fn stopped(id: &str, json: Bytes) -> Bytes {
    let object = Node::checked(&json);
    match Type::split(id).filter(|(of_type, _)| Position::of(*of_type, &object.members()).is_some()) {
        Some((of_type, _)) => Position::STOPPED.set(of_type, object, Layout::default()).into(),
        None => json,
    }
}

/// `None` if the switch of this type needs no stop.
pub(crate) fn stopping(of_type: Type) -> Option<&'static Stopping> {
    Format::ALL
        .into_iter()
        .filter_map(|format| dialect(format).stop.as_ref())
        .find(|stop| stop.of_type == of_type)
}
