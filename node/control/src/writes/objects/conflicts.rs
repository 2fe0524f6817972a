//! Finds the changes of objects that meet a colleague's change, or one that is still rolling out.

use std::sync::Arc;

use meridian_flags::edits::Change;
use meridian_flags::objects::{Id, Index};
use meridian_flags::stops::differs_only_in_switch;
use meridian_model::queue::is_deletion;
use meridian_model::{Release, Shown, Version};
use meridian_proto::text::utc;
use serde_json::Value;

use crate::writes::Conflict;

/// Refuses if an object differs from the version that the change is based on. `then` is `None` if that is not kept. The
/// authored documents show no stop, so `is_stopped_since` tells of those that matter to this write.
pub(super) fn must_be_unchanged(
    changes: &[(Id, Change)],
    based_on: Version,
    then: Option<&Index>,
    newest: &Index,
    later: &[Arc<Release>],
    is_automatic: bool,
    is_stopped_since: impl Fn(&Id) -> bool,
) -> Result<(), Conflict> {
    let conflicts = changes.iter().filter_map(|(id, change)| {
        let problem = match (change, then) {
            (Change::Stop | Change::Force(_), _) => return None,
            (_, None) => format!("cannot be compared with version {based_on}, which is not in the history"),
            _ if is_stopped_since(id) => {
                format!("changed after version {based_on}{}", culprit(id, later).unwrap_or_default())
            }
            (_, Some(then)) if !then.differs(newest, id) => return None,
            (Change::Reword(edit), Some(then))
                if !is_automatic && edit.active != Some(true) && differs_only_in_switch(then, newest, id) =>
            {
                return None;
            }
            (_, Some(_)) => {
                format!("changed after version {based_on}{}", culprit(id, later).unwrap_or_default())
            }
        };
        Some((id.clone(), problem))
    });
    let conflicts: Vec<_> = conflicts.collect();
    if conflicts.is_empty() { Ok(()) } else { Err(Conflict::Objects(conflicts)) }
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
