//! Finds the changes of objects that meet a colleague's change, or one that is still rolling out.

use std::collections::BTreeSet;

use meridian_flags::edits::Change;
use meridian_flags::objects::{Id, Index};
use meridian_flags::pins::{Forms, stop_of};
use meridian_flags::stops::differs_only_in_switch;
use meridian_model::Version;
use meridian_model::pin::Numbered;
use meridian_model::queue::is_deletion;
use serde_json::Value;

use crate::writes::proposal::Attempt;
use crate::writes::since::{Since, not_kept};
use crate::writes::{Conflict, WriteError};

/// The compare-and-set of a change of objects: each object must be as in one version.
pub(super) struct Expected {
    version: Version,
    /// `None` if the history has dropped the version.
    pub(super) then: Option<Forms>,
    since: Since,
    switches: Switches,
}

/// Which changes of only the switch are a conflict for an edit, although it leaves the switch alone.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Switches {
    Ignored,
    /// A person has reviewed the edit on a flag that was off, so they have not seen what users would get.
    OnCounts,
    /// A ramp must not raise a share below a stop, because the resume would serve that.
    AllCount,
}

impl Expected {
    pub(super) async fn of(attempt: &Attempt<'_>, version: Version) -> Result<Self, WriteError> {
        let Attempt { directory, write, .. } = *attempt;
        let then = match directory.release(&write.at, version) {
            Some(release) => Some(attempt.pins().forms(release).await?),
            None => None,
        };
        let switches = if write.options.is_automatic {
            Switches::AllCount
        } else if write.options.readings.is_empty() {
            Switches::Ignored
        } else {
            Switches::OnCounts
        };
        Ok(Self { version, then, since: Since::new(directory, &write.at, version), switches })
    }

    /// `ending` are the flags whose stops the write ends. This blocks.
    pub(super) fn must_hold(
        &self,
        changes: &[(Id, Change)],
        newest: &Forms,
        pins: &[Numbered],
        ending: &BTreeSet<Id>,
    ) -> Result<(), Conflict> {
        let compared =
            changes.iter().filter(|(_, change)| !matches!(change, Change::Stop | Change::Force(_)));
        let conflicts = compared.filter_map(|(id, change)| {
            let Some(then) = &self.then else { return Some((id.clone(), not_kept(self.version))) };
            // The authored documents show no stop, and nobody ends one unseen.
            let is_stopped = (self.switches == Switches::AllCount || ending.contains(id))
                && stop_of(pins, id).is_some_and(|pin| pin.version > self.version);
            let is_changed = is_stopped || self.differs(id, change, then, newest);
            is_changed.then(|| (id.clone(), self.since.changed(id, self.version)))
        });
        let conflicts: Vec<_> = conflicts.collect();
        if conflicts.is_empty() { Ok(()) } else { Err(Conflict::Objects(conflicts)) }
    }

    fn differs(&self, id: &str, change: &Change, then: &Forms, newest: &Forms) -> bool {
        let switch = |forms: &Forms| forms.served.get(id).and_then(|object| object.enabled);
        if self.switches == Switches::OnCounts && (switch(then), switch(newest)) == (Some(false), Some(true))
        {
            return true;
        }
        let ignores_switch = self.switches != Switches::AllCount
            && matches!(change, Change::Reword(edit) if edit.active != Some(true));
        then.authored.differs(&newest.authored, id)
            && !(ignores_switch && differs_only_in_switch(&then.authored, &newest.authored, id))
    }
}

/// Whether a change may carry text of the document that is being rolled out into all regions.
pub(super) fn is_untested(id: &str, change: &Change, newest: &Index, settled: &Index) -> bool {
    let value = |index: &Index| serde_json::from_str::<Value>(&index.text(index.get(id)?)).ok();
    match change {
        _ if !settled.differs(newest, id) => false,
        Change::Put(json) => !is_deletion(json),
        Change::AsIn(then) => then.differs(settled, id),
        Change::Reword(_) => true,
        Change::Merge(json) => match (serde_json::from_slice(json), value(newest), value(settled)) {
            (Ok(patch), Some(newest), Some(settled)) => replaces_changed_list(&patch, &newest, &settled),
            _ => false,
        },
        Change::Switch(_) | Change::Disable | Change::Stop | Change::Force(_) => false,
        Change::Resume(_) | Change::Delete => false,
    }
}

/// A merge replaces a list, such as `rules`, as a whole.
fn replaces_changed_list(patch: &Value, newest: &Value, settled: &Value) -> bool {
    match patch {
        Value::Array(items) => !items.is_empty() && newest != settled && patch != settled,
        Value::Object(members) => {
            members.iter().any(|(key, patch)| replaces_changed_list(patch, &newest[key], &settled[key]))
        }
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => false,
    }
}
