//! The one description of a change, for its author, its approver, histories and messages: `checkout: 10 % → 50 %`.
//!
//! It is derived from the documents for each reader and never stored, because a config can hold a secret.

use std::collections::BTreeSet;

use meridian_model::Shown;
use meridian_model::facts::{Action, ObjectEdit};

pub use crate::objects::Values;
use crate::objects::{Index, REST, changed_members, edit_between, short_value};
use crate::rule_model::grammar::is_numbered;
use crate::rules;

/// An answer can have a thousand descriptions, and must fit into a message.
const MAX_CHANGES_BYTES: usize = 2_000;

/// Further flags that a change reaches are only counted.
const MAX_REACHED: usize = 10;

/// Describes an object that differs between the documents: what has changed, and which other flags that reaches. Blocks.
pub fn describe(old: &Index, new: &Index, id: &str, action: Option<Action>, values: Values) -> String {
    if new.format().is_opaque() && id == REST {
        return "the text changed".to_owned();
    }
    let mut changes = rules::difference(old, new, id, action, values);
    if changes.is_empty() {
        changes.extend(change_of_json(old, new, id, action, values));
    }
    let text = if changes.is_empty() {
        outline(id, edit_between(old, new, id), action)
    } else {
        format!("{}: {}", name(id), joined(&changes))
    };
    text + &reached(new, id)
}

/// As much of the description as needs no document.
pub fn outline(id: &str, edit: ObjectEdit, action: Option<Action>) -> String {
    let what = match (edit, action) {
        (ObjectEdit::Deleted, _) => "deleted",
        (_, Some(action)) => action.as_str(),
        (ObjectEdit::Set, None) => "changed",
        (ObjectEdit::Added, None) => "added",
        (ObjectEdit::On, None) => "switched on",
        (ObjectEdit::Off, None) => "switched off",
    };
    format!("{}: {what}", name(id))
}

/// For an object without rules, and for a change that its rules do not show.
fn change_of_json(
    old: &Index,
    new: &Index,
    id: &str,
    action: Option<Action>,
    values: Values,
) -> Option<String> {
    let is_shown = values == Values::Shown;
    let json = |index: &Index| index.get(id).filter(|_| is_shown).map(|it| short_value(index.source(it)));
    let fields = || changed_members(old, new, id, values);
    match (edit_between(old, new, id), action.map(Action::as_str)) {
        (ObjectEdit::Deleted, _) => Some(format!("{} → deleted", json(old)?)),
        (ObjectEdit::Added, None) => Some(format!("added, {}", json(new)?)),
        // A stop can also switch a flag on.
        (ObjectEdit::On, Some(action)) => Some(format!("{action}, now on")),
        (ObjectEdit::Off, Some(action)) => Some(format!("{action}, now off")),
        (ObjectEdit::Set, Some(action)) if is_shown => Some(format!("{action}, {}", fields()?)),
        (ObjectEdit::Set, None) => fields(),
        // Other fields may have changed beside the switch.
        (ObjectEdit::On | ObjectEdit::Off, None) if is_shown => fields(),
        (ObjectEdit::Added | ObjectEdit::Set | ObjectEdit::On | ObjectEdit::Off, _) => None,
    }
}

/// As many changes as fit, and the number of the others.
fn joined(changes: &[String]) -> String {
    let mut text = String::new();
    for (position, change) in changes.iter().enumerate() {
        if position > 0 && text.len() + change.len() > MAX_CHANGES_BYTES {
            return format!("{text}; and {} more", changes.len() - position);
        }
        let end = change.floor_char_boundary(MAX_CHANGES_BYTES);
        text.extend([if position > 0 { "; " } else { "" }, &change[..end]]);
        text.extend((end < change.len()).then_some('…'));
    }
    text
}

/// The flags whose results depend on an object, directly or not, as the end of a description.
fn reached(index: &Index, id: &str) -> String {
    let references = index.indirectly_to(&[id], |reference| reference.connection.follows());
    let ids: BTreeSet<_> = references.iter().map(|it| &*it.from).filter(|from| *from != id).collect();
    let named = ids.iter().take(MAX_REACHED).map(|id| name(id)).collect::<Vec<_>>().join(", ");
    match ids.len() {
        0 => String::new(),
        1..=MAX_REACHED => format!("; also reaches {named}"),
        count => format!("; also reaches {named} and {} more", count - MAX_REACHED),
    }
}

/// A segment of Unleash keeps its type, because its name is a number.
fn name(id: &str) -> String {
    match id.split_once('/') {
        Some((_, name)) if !is_numbered(id) => Shown(name).to_string(),
        _ => Shown(id).to_string(),
    }
}
