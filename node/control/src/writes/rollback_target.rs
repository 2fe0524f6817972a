//! Finds what a plain rollback must know about stops and about rollbacks of single flags.

use std::sync::Arc;

use meridian_flags::objects::{Id, Index, changed_ids};
use meridian_model::facts::Origin;
use meridian_model::pin::Pin;
use meridian_model::{Release, Version};

use super::WriteError;
use super::attempt::Attempt;

/// The version before an edit that has changed only the authored document, and so has the same digest.
pub(super) fn hidden_by_stop(attempt: &Attempt<'_>, release: &Release) -> Option<Version> {
    let before = attempt.directory.replaced_by(&attempt.write.at, release)?;
    let is_edit = matches!(release.provenance.origin, Some(Origin::Objects | Origin::Queue));
    (is_edit && before.digest == release.digest).then_some(before.version)
}

/// The newest `flag rollback` that going back to `target` would undo.
pub(super) fn flag_rollback_after(attempt: &Attempt<'_>, target: &Release) -> Option<Arc<Release>> {
    let mut undone = attempt.directory.releases(&attempt.write.at, target.version + 1..Version::MAX);
    undone.rfind(|it| it.provenance.origin == Some(Origin::Rollback) && it.rollback_of.is_none()).cloned()
}

/// The newest stop that came after the `undone` release, if that release has touched none of the flags stopped since, and
/// nothing that they use. An operator who rolls back then probably means the stop.
pub(super) async fn unrelated_stop(
    attempt: &Attempt<'_>,
    undone: &Release,
    target: &Release,
) -> Result<Option<Pin>, WriteError> {
    // A stop during a rollout has the lower of its two versions.
    let since = undone.provenance.twin.map_or(undone.version, |twin| twin.min(undone.version));
    let mut stops = attempt.pins().stops();
    stops.retain(|pin| pin.version >= since);
    if stops.is_empty() {
        return Ok(None);
    }
    let documents = attempt.documents;
    let (Ok(before), Ok(after)) = (documents.index_of(target).await?, documents.index_of(undone).await?)
    else {
        return Ok(None);
    };
    let find = move || {
        let changed = changed_ids(&before, &after);
        let is_changed = |id: &Id| changed.iter().any(|changed| changed.id == *id);
        let is_touched = |document: &Index, id: &Id| {
            let used = document.indirectly_from(&[id], |_| true);
            // A change of the format gives the flag another id.
            let own = document.owner(id).or_else(|| document.counterpart(id)).unwrap_or_else(|| id.clone());
            is_changed(&own) || used.iter().any(|reference| is_changed(&reference.to))
        };
        let is_related = stops.iter().any(|pin| is_touched(&before, &pin.id) || is_touched(&after, &pin.id));
        Ok(if is_related { None } else { stops.pop() })
    };
    documents.run(find).await
}
