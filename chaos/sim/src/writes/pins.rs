//! What the manual promises that no file and no rollback undoes. These rules share no code with the node.
//!
//! The model forgets a protection as soon as the cluster may end it, so the cluster protects at least this much.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Result, ensure};

use super::words::{Field, SWITCH, Values, Write, differences, part};

#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Protections {
    /// The edited fields, with the operator whose publish has changed them beside a source.
    pub(super) held: BTreeMap<Field, Option<&'static str>>,
    /// The values that were taken back. `None` is the absence of a field.
    barred: BTreeSet<(Field, Option<u64>)>,
    /// The disabled objects, with the documents to which a rollback of that disabling may lead.
    disabled: BTreeMap<&'static str, Vec<Values>>,
    /// The ids that were added to the list or removed from it by hand.
    pub(super) ids: BTreeSet<Field>,
}

impl Protections {
    /// `earlier` are the last documents before an edit that sets a field.
    pub(super) fn edit(&mut self, field: Field, value: u64, is_change: bool, earlier: Vec<Values>) {
        self.barred.retain(|(barred, _)| barred.object != field.object);
        if (field.name, value) == (SWITCH, 0) {
            self.disabled.entry(field.object).or_default().extend(earlier);
            return;
        }
        if field.name == SWITCH {
            self.disabled.remove(field.object);
        }
        if is_change {
            self.held.insert(field, None);
        }
    }

    /// Fails if a file that has replaced `newest` by `result` has undone something without an override.
    pub(super) fn judge_file(
        &self,
        write: &Write,
        newest: &Values,
        result: &Values,
        has_returned: impl Fn(Field) -> bool,
    ) -> Result<()> {
        for field in differences(newest, result).into_iter().filter(|field| !write.overrides(field.object)) {
            let value = result.get(&field).copied();
            // A mirror's source may delete a flag, and switch it off.
            if write.is_mirror() && (value.is_none() || (field.name, value) == (SWITCH, Some(0))) {
                continue;
            }
            let is_own = |publisher: &Option<&str>| !write.is_source && *publisher == Some(write.by);
            ensure!(
                self.held.get(&field).is_none_or(is_own) || write.merges() && has_returned(field),
                "`{write}` undoes the edit of {field:?}"
            );
            ensure!(
                write.options.again || !self.barred.contains(&(field, value)),
                "`{write}` brings back {field:?} as {value:?}"
            );
            ensure!(
                field.name != SWITCH || value == Some(0) || !self.disabled.contains_key(field.object),
                "`{write}` undoes the disabling of {}",
                field.object
            );
        }
        Ok(())
    }

    /// Fails if a rollback to `wanted` has enabled an object, unless it undoes just that disabling.
    pub(super) fn judge_rollback(&self, write: &Write, wanted: &Values, result: &Values) -> Result<()> {
        for (&object, earlier) in &self.disabled {
            let is_on = result.get(&Field { object, name: SWITCH }) == Some(&1);
            let undoes_it = !write.options.keep_pins && earlier.contains(wanted);
            ensure!(!is_on || undoes_it || write.options.over == Some(object), "`{write}` enables {object}");
        }
        Ok(())
    }

    /// Bars what a way back from `newest` to `result` has removed.
    pub(super) fn take_back(&mut self, newest: &Values, result: &Values) {
        let removed = differences(newest, result).into_iter();
        self.barred.extend(removed.map(|field| (field, newest.get(&field).copied())));
    }

    /// A way back between these documents may end the edits and take-backs of the objects that it changes.
    pub(super) fn forget_changed(&mut self, old: &Values, new: &Values) {
        for Field { object, .. } in differences(old, new) {
            self.held.retain(|field, _| field.object != object);
            self.barred.retain(|(field, _)| field.object != object);
            if part(new, object).get(&Field { object, name: SWITCH }) == Some(&1) {
                self.disabled.remove(object);
            }
        }
    }

    /// Edits stay protected against the source, whatever a publish beside it overrides.
    pub(super) fn forget_incident(&mut self, object: &str) {
        self.barred.retain(|(field, _)| field.object != object);
        self.disabled.remove(object);
    }

    pub(super) fn forget(&mut self, object: &str) {
        self.forget_incident(object);
        self.held.retain(|field, _| field.object != object);
        self.ids.retain(|id| id.object != object);
    }
}
