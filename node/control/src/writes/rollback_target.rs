//! Finds what a rollback must know about stops, about rollbacks of single flags, and about versions that never left their stages.

use std::sync::Arc;

use meridian_flags::objects::{Id, Index, changed_ids};
use meridian_model::facts::Origin;
use meridian_model::pin::Pin;
use meridian_model::rollout::Rollout;
use meridian_model::{Release, Version};

use super::proposal::Attempt;
use super::{Conflict, Write, WriteError};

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

/// A rollback to a document that never left its stages would take it to all regions.
pub(super) fn must_be_tested(attempt: &Attempt<'_>, target: &Release) -> Result<(), WriteError> {
    let Attempt { write, directory, .. } = *attempt;
    let Write { at, options, .. } = write;
    if directory.settled(at).is_some_and(|settled| settled.digest == target.digest) {
        return Ok(());
    }
    let has_target = |running: &Arc<Rollout>| running.digests.contains(&target.digest);
    if directory.running_rollout(at).is_some_and(has_target) {
        return Err(Conflict::UntestedVersion { at: at.clone(), version: target.version }.into());
    }
    // The log refuses the document of the last take-back, in its own words.
    let is_left_to_log = directory.reverted_with(at, target.digest).is_some();
    match directory.cut_short_by(at, target.version) {
        Some(successor) if !options.again && !is_left_to_log => {
            let by = successor.author.clone();
            let reason = match successor.provenance.origin {
                Some(Origin::Abort | Origin::Revert) => successor.message.clone(),
                _ => format!("version {} went to all regions instead", successor.version),
            };
            Err(Conflict::TakenBack { at: at.clone(), version: target.version, by, reason }.into())
        }
        _ => Ok(()),
    }
}
