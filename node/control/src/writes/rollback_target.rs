//! Tells which stops and resumes stand between the newest version and an earlier one, because a plain rollback undoes none.

use std::collections::BTreeMap;

use meridian_flags::objects::{Id, Index, changed_ids};
use meridian_flags::pins::resumed;
use meridian_model::facts::{Action, MAX_ACTIONS};
use meridian_model::pin::Pin;
use meridian_model::{Document, Release, Version};

use super::WriteError;
use super::attempt::Attempt;

/// The document of `target` without the stops that have been resumed since. `None` if it has no such stop.
pub(super) async fn with_later_resumes(
    attempt: &Attempt<'_>,
    target: &Release,
) -> Result<Option<Document>, WriteError> {
    let Attempt { directory, documents, write, .. } = *attempt;
    let at = &write.at;
    let mut before = BTreeMap::new();
    let mut after = BTreeMap::new();
    for release in directory.releases(at, 0..Version::MAX) {
        for (id, action) in actions(release) {
            if release.version <= target.version {
                before.insert(id, action);
            } else {
                after.entry(id).or_insert(action);
            }
        }
    }
    let pins = attempt.pins().stops();
    after.retain(|id, first| {
        // The history may have dropped the release of the stop.
        let was_stopped = before.get(id) == Some(&Action::Stop) || *first == Action::Resume;
        was_stopped && pins.iter().all(|pin| pin.id != *id)
    });
    if after.is_empty() {
        return Ok(None);
    }
    let newest = directory.find_release(at, directory.head(at))?;
    let (Ok(old), Ok(newest)) = (documents.index_of(target).await?, documents.index_of(&newest).await?)
    else {
        return Ok(None);
    };
    let ids: Vec<_> = after.into_keys().collect();
    let lift = move || {
        let lifted = resumed(&old, &ids, &newest).ok().filter(|lifted| lifted.document() != old.document());
        Ok(lifted.map(|lifted| Document::seal(lifted.format(), lifted.document().clone())))
    };
    documents.run(lift).await
}

/// A release records only its first stops or resumes. Its other changes are of the same kind.
fn actions(Release { provenance, .. }: &Release) -> impl Iterator<Item = (Id, Action)> {
    let last = provenance.actions.get(MAX_ACTIONS - 1).map(|(_, action)| *action);
    let changed = provenance.changed.iter().flat_map(|changed| &changed.first);
    provenance
        .actions
        .iter()
        .cloned()
        .chain(changed.filter_map(move |changed| Some((changed.id.clone(), last?))))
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
