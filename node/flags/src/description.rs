//! The one description of a change, for dry runs, answers, histories and messages: `checkout: 10 % → 50 %`.
//!
//! It is derived from the documents for each reader and never stored, because a config can hold a secret.

use meridian_model::Shown;
use meridian_model::facts::{Action, ObjectEdit};

pub use crate::objects::Values;
use crate::objects::{Index, REST, changed_members, edit_between, short_value};
use crate::rule_model::grammar::is_numbered;
use crate::rules::{self, BeforeAfter};

const LONG_SUMMARIES_BYTES: usize = 200;
const FEW_FIELDS_BYTES: usize = 80;

/// Describes an object that differs between the documents. Blocks.
pub fn describe(old: &Index, new: &Index, id: &str, action: Option<Action>, values: Values) -> String {
    if new.format().is_opaque() && id == REST {
        return "the text changed".to_owned();
    }
    let edit = edit_between(old, new, id);
    let json = |index: &Index| match values {
        Values::Shown => Some(short_value(index.source(index.get(id)?))),
        Values::Hidden => None,
    };
    let what = match (edit, rules::audience(old, id, values), rules::audience(new, id, values)) {
        (ObjectEdit::Deleted, Some(before), _) => format!("{before} → deleted"),
        (ObjectEdit::Deleted, None, _) if let Some(before) = json(old) => format!("{before} → deleted"),
        (_, Some(before), Some(after)) if let Some(action) = action => {
            format!("{}, {before} → {after}", action.as_str())
        }
        // Plain JSON has no rules, and a stop can also switch a flag on.
        (ObjectEdit::On, ..) if let Some(action) = action => format!("{}, now on", action.as_str()),
        (ObjectEdit::Off, ..) if let Some(action) = action => format!("{}, now off", action.as_str()),
        _ if action.is_some() => return outline(id, edit, action),
        (ObjectEdit::Added, _, Some(after)) if rules::is_on_or_off(new, id) => format!("added for {after}"),
        (ObjectEdit::Added, _, Some(after)) if values == Values::Shown => format!("added, {after}"),
        (ObjectEdit::Added, _, None) if let Some(after) = json(new) => format!("added, {after}"),
        (ObjectEdit::On, Some(before), Some(after)) if before != after => format!("{before} → {after} (on)"),
        // One small value would be hard to find in two long summaries.
        (ObjectEdit::Set, Some(before), Some(after))
            if values == Values::Shown
                && before != after
                && before.len() + after.len() > LONG_SUMMARIES_BYTES
                && let Some(members) = changed_members(old, new, id, values)
                && members.len() <= FEW_FIELDS_BYTES =>
        {
            members
        }
        (_, Some(before), Some(after)) if before != after => format!("{before} → {after}"),
        (ObjectEdit::Set, Some(_), Some(_)) if let Some(change) = finer_change(old, new, id, values) => {
            change
        }
        (ObjectEdit::Set, ..) if let Some(members) = changed_members(old, new, id, values) => members,
        // Other fields may have changed beside the switch.
        (ObjectEdit::On | ObjectEdit::Off, None, None)
            if values == Values::Shown
                && let Some(members) = changed_members(old, new, id, values) =>
        {
            members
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

/// Describes a change of rules that a summary hides, because they are long, or because the flag stays off or stopped.
fn finer_change(old: &Index, new: &Index, id: &str, values: Values) -> Option<String> {
    if values == Values::Shown
        && let Some(BeforeAfter { before: Some(before), after: Some(after) }) =
            rules::before_and_after(old, new, id)
        && before != after
    {
        return Some(format!("{before} → {after}"));
    }
    let before = rules::dormant_audience(old, id, values)?;
    let after = rules::dormant_audience(new, id, values)?;
    (before != after).then(|| format!("{before} → {after} (once its rules apply)"))
}

/// A segment of Unleash keeps its type, because its name is a number.
fn name(id: &str) -> String {
    match id.split_once('/') {
        Some((_, name)) if !is_numbered(id) => Shown(name).to_string(),
        _ => Shown(id).to_string(),
    }
}
