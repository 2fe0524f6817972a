//! The one description of a change, for dry runs, answers, histories and messages: `checkout: 10 % → 50 %`.
//!
//! It holds no value of a config, because it reaches chats. It calls each value other than true and false by the name of its
//! variant, and of the values in conditions it has only countries.

use meridian_model::Shown;
use meridian_model::facts::{Action, ObjectEdit};

use crate::objects::{Index, REST, changed_members, edit_between};
use crate::rule_model::grammar::is_numbered;
use crate::rules;

/// Describes an object that differs between the documents. Blocks.
pub fn describe(old: &Index, new: &Index, id: &str, action: Option<Action>) -> String {
    if new.format().is_opaque() && id == REST {
        return "the text changed".to_owned();
    }
    let edit = edit_between(old, new, id);
    let what = match (edit, rules::audience(old, id), rules::audience(new, id)) {
        (ObjectEdit::Deleted, Some(before), _) => format!("{before} → deleted"),
        (_, Some(before), Some(after)) if let Some(action) = action => {
            format!("{}, {before} → {after}", action.as_str())
        }
        // Plain JSON has no rules, and a stop can also switch a flag on.
        (ObjectEdit::On, ..) if let Some(action) = action => format!("{}, now on", action.as_str()),
        (ObjectEdit::Off, ..) if let Some(action) = action => format!("{}, now off", action.as_str()),
        _ if action.is_some() => return outline(id, edit, action),
        (ObjectEdit::Added, _, Some(after)) if rules::is_on_or_off(new, id) => format!("added for {after}"),
        (ObjectEdit::On, Some(before), Some(after)) if before != after => format!("{before} → {after} (on)"),
        (_, Some(before), Some(after)) if before != after => format!("{before} → {after}"),
        (ObjectEdit::Set, Some(_), Some(_)) if let Some(change) = dormant_change(old, new, id) => change,
        (ObjectEdit::Set, ..) if let Some(members) = changed_members(old, new, id) => {
            format!("{members} changed")
        }
        _ => return outline(id, edit, None),
    };
    format!("{}: {what}", name(id))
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

/// Describes a change of the rules of a flag that stays off or stopped.
fn dormant_change(old: &Index, new: &Index, id: &str) -> Option<String> {
    let before = rules::dormant_audience(old, id)?;
    let after = rules::dormant_audience(new, id)?;
    (before != after).then(|| format!("{before} → {after} (once its rules apply)"))
}

/// A segment of Unleash keeps its type, because its name is a number.
fn name(id: &str) -> String {
    match id.split_once('/') {
        Some((_, name)) if !is_numbered(id) => Shown(name).to_string(),
        _ => Shown(id).to_string(),
    }
}
