//! Reads and sets the switch of an object.

use super::Type;
use super::stop::Stopping;
use crate::json::text::{Layout, canonical};
use crate::json::{Kind, Members, Node, find};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Position {
    /// Its rules apply.
    On,
    /// Its rules do not apply, but a user may still get it: by the application's default, or by its own.
    Off,
    Stopped,
}

impl Position {
    /// `None` if the object has no switch.
    pub(crate) fn of(stopping: &Stopping, of_type: Type, object: Node<'_>) -> Option<Self> {
        Self::with_members(stopping, of_type, object, &object.members())
    }

    pub(super) fn with_members(
        stopping: &Stopping,
        of_type: Type,
        object: Node<'_>,
        members: &Members<'_>,
    ) -> Option<Self> {
        let is_on = is_on(of_type, object, members)?;
        Some((stopping.position)(members, is_on))
    }
}

/// The value of the switch. An entry that is a plain `true` or `false` is its own switch.
fn is_on(of_type: Type, object: Node<'_>, members: &Members<'_>) -> Option<bool> {
    let switch = of_type.switch()?;
    let state = if is_plain(of_type, object) { object } else { find(members, switch.member)? };
    let state = matches!(state.kind(), Kind::Bool | Kind::String).then(|| canonical(state.text()))?;
    [switch.off, switch.on].contains(&&*state).then(|| state == switch.on)
}

pub(crate) fn get(of_type: Type, object: Node<'_>) -> Option<bool> {
    is_on(of_type, object, &object.members())
}

/// The text of an object with this value of its switch.
pub(crate) fn set(of_type: Type, object: Node<'_>, is_on: bool, layout: Layout<'_>) -> String {
    let Some(switch) = of_type.switch() else { return object.text().to_owned() };
    let state = if is_on { switch.on } else { switch.off };
    if is_plain(of_type, object) {
        return state.to_owned();
    }
    layout.merge(Some(object), Node::of(&format!(r#"{{"{}":{state}}}"#, switch.member)))
}

fn is_plain(of_type: Type, object: Node<'_>) -> bool {
    of_type == Type::Entry && object.kind() == Kind::Bool
}
