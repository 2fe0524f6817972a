//! Finds the changes of objects that meet a colleague's change, or one that is still rolling out.

use std::collections::BTreeSet;
use std::sync::Arc;

use meridian_flags::edits::Change;
use meridian_flags::objects::{Id, Index};
use meridian_flags::pins::{Forms, stop_of};
use meridian_flags::stops::differs_only_in_switch;
use meridian_model::facts::{ChangedId, ObjectEdit};
use meridian_model::pin::Numbered;
use meridian_model::queue::is_deletion;
use meridian_model::state::Directory;
use meridian_model::{EnvironmentRef, Release, Shown, Version};
use meridian_proto::text::utc;
use serde_json::Value;

use crate::writes::proposal::Attempt;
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

/// The releases after a version, oldest first.
pub(super) struct Since(Vec<Arc<Release>>);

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

impl Since {
    pub(super) fn new(directory: &Directory, at: &EnvironmentRef, version: Version) -> Self {
        Self(directory.releases(at, version.saturating_add(1)..Version::MAX).cloned().collect())
    }

    /// Whether this author may have edited an object after a version. A switch is no edit, because it conflicts with nothing.
    pub(super) fn has_change_by(&self, author: &str, id: &str, version: Version) -> bool {
        let mut own = self.0.iter().filter(|release| release.version > version && release.author == author);
        own.any(|release| {
            let changed = release.provenance.changed.as_ref().filter(|changed| changed.is_complete());
            let is_edit =
                |it: &ChangedId| *it.id == *id && !matches!(it.edit, ObjectEdit::On | ObjectEdit::Off);
            changed.is_none_or(|changed| changed.first.iter().any(is_edit))
        })
    }

    /// Continues a sentence that begins with the object. `version` is the one that these releases follow, or a later one.
    pub(super) fn changed(&self, id: &str, version: Version) -> String {
        let later = &self.0[self.0.partition_point(|release| release.version <= version)..];
        format!("changed after version {version}{}", culprit(id, later).unwrap_or_default())
    }
}

/// Continues a sentence that begins with an object.
pub(super) fn not_kept(version: Version) -> String {
    format!("cannot be compared with version {version}, which is not in the history")
}

/// Who changed an object last, when and why. Absent if the releases do not tell.
fn culprit(id: &str, later: &[Arc<Release>]) -> Option<String> {
    let has = |release: &Release| {
        let changed = release.provenance.changed.as_ref()?;
        let is_named = changed.first.iter().any(|changed| *changed.id == *id);
        (is_named || changed.is_complete()).then_some(is_named)
    };
    let mut suspects = later.iter().rev().filter(|release| has(release) != Some(false));
    let release = suspects.next().filter(|newest| has(newest).is_some() || suspects.next().is_none())?;
    let (message, reason) = (&release.message, &release.provenance.reason);
    let is_repeated =
        message.strip_suffix(&**reason).is_some_and(|rest| rest.is_empty() || rest.ends_with(": "));
    let why =
        [message, reason].into_iter().take(if is_repeated { 1 } else { 2 }).filter(|text| !text.is_empty());
    let why: String = why.map(|text| format!(": {}", Shown(text))).collect();
    Some(format!(", in version {} by {} at {}{why}", release.version, release.author, utc(release.time_ms)))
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
