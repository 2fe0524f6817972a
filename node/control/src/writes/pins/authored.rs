//! Gives a write the authored documents of releases, also of those whose stops have ended (ADR 0039).

use std::collections::BTreeMap;
use std::sync::Arc;

use meridian_flags::objects::{Id, Index};
use meridian_flags::pins::{Forms, Hidden, Stops, held, stop_of};
use meridian_flags::stops::{has_stop_record, published_in};
use meridian_model::facts::{Action, MAX_ACTIONS, ObjectEdit, Origin};
use meridian_model::pin::{Numbered, Pin};
use meridian_model::published::Published;
use meridian_model::state::Directory;
use meridian_model::{EnvironmentRef, Format, Release, Version};
use meridian_serve::objects;

use super::Pins;
use crate::writes::WriteError;

impl Pins<'_> {
    pub(in crate::writes) async fn forms(&self, release: &Release) -> Result<Forms, WriteError> {
        let served = self.index(release).await?;
        let pins = self.all();
        let guessed = self.guess_switches(release, &served, &pins).await?;
        if guessed.is_empty() && pins.iter().all(|(_, pin)| pin.stop.is_none()) {
            return Ok(Forms::plain(served));
        }
        let (cache, version, digest) = (self.documents.cache().clone(), release.version, release.digest);
        let lift = move || {
            let hidden = Hidden::in_release(&served, version, &pins, &guessed);
            Ok(Forms { authored: cache.authored(digest, &served, hidden)?, served })
        };
        self.documents.run(lift).await
    }

    /// Those of the settled release if a rollout runs, and of the newest. Empty if one has no index.
    pub(in crate::writes) async fn current_forms(&self) -> Result<Vec<Forms>, WriteError> {
        let at = &self.write.at;
        let settled = self.directory.running_rollout(at).and(self.directory.settled(at));
        let mut current = Vec::new();
        for release in settled.into_iter().chain(self.directory.release(at, self.directory.head(at))) {
            let Some(forms) = if_indexed(self.forms(release).await)? else { return Ok(Vec::new()) };
            current.push(forms);
        }
        Ok(current)
    }

    /// What a rollback to this release brings back. A flag that was deleted while it was stopped keeps the value of its stop.
    pub(in crate::writes) async fn restored_forms(&self, release: &Release) -> Result<Forms, WriteError> {
        let mut forms = self.forms(release).await?;
        let pins = self.all();
        let mut by_version = BTreeMap::<_, Vec<_>>::new();
        for (id, last) in deleted_while_stopped(self.directory, &self.write.at, release.version) {
            // The stop of a deletion that is still rolling out has not ended.
            if forms.authored.get(&id).is_some() && stop_of(&pins, &id).is_none() {
                by_version.entry(last).or_default().push(id);
            }
        }
        for (version, ids) in by_version {
            let last = self.index(&*self.directory.find_release(&self.write.at, version)?).await?;
            let force = move || Ok(Stops::in_document(&last, ids.iter()).force(&forms.authored));
            forms.authored = self.documents.run(force).await?;
        }
        Ok(forms)
    }

    /// The document before a stop. `None` if the stop has changed nothing, or if the history has dropped it.
    pub(in crate::writes) async fn before_stop(&self, pin: &Pin) -> Result<Option<Arc<Index>>, WriteError> {
        match self.directory.release_before(&self.write.at, pin.version) {
            Some(release) if self.has_released(pin) => Ok(self.documents.index_of(release).await?.ok()),
            _ => Ok(None),
        }
    }

    /// A stop of a flag that is off already names the release of an earlier write.
    fn has_released(&self, pin: &Pin) -> bool {
        self.directory.release(&self.write.at, pin.version).is_none_or(|it| it.time_ms >= pin.time_ms)
    }

    /// The authored switches that no pin knows.
    async fn guess_switches(
        &self,
        release: &Release,
        served: &Index,
        pins: &[Numbered],
    ) -> Result<BTreeMap<Id, Published>, WriteError> {
        let at = &self.write.at;
        let mut guessed = BTreeMap::new();
        // The flag of an ended stop gets the switch that it has today.
        let ended = ended_stops(self.directory, at, release.version, served, pins);
        if !ended.is_empty() {
            let head = self.directory.head(at);
            let newest = self.index(&*self.directory.find_release(at, head)?).await?;
            let today = |id: &Id| match stop_of(pins, id) {
                Some(pin) => pin.published_at(head).filter(|it| *it != Published::Absent),
                None => Some(if newest.get(id)?.enabled? { Published::On } else { Published::Off }),
            };
            guessed.extend(ended.into_iter().filter_map(|id| Some((id.clone(), today(&id)?))));
        }
        // State versions below 6 have recorded no switch, so the flag is as before its stop.
        for (_, pin) in pins {
            let is_unknown = pin.version <= release.version && pin.published_at(release.version).is_none();
            if is_unknown && held(served, pin).is_some() {
                let published = match self.before_stop(pin).await? {
                    Some(before) => published_in(&before, &pin.id, held(&before, pin).as_deref()),
                    None if self.has_released(pin) => Published::On,
                    None => Published::Off,
                };
                guessed.insert(pin.id.clone(), published);
            }
        }
        Ok(guessed)
    }

    async fn index(&self, release: &Release) -> Result<Arc<Index>, WriteError> {
        Ok(self.documents.index_of(release).await?.map_err(objects::Error::from)?)
    }
}

/// `None` for a document that has too many objects for an index.
pub(in crate::writes) fn if_indexed(forms: Result<Forms, WriteError>) -> Result<Option<Forms>, WriteError> {
    match forms {
        Err(WriteError::Index(objects::Error::TooMany(_))) => Ok(None),
        forms => forms.map(Some),
    }
}

/// The flags that are stopped in a version, and that a later one has resumed or stopped anew.
fn ended_stops(
    directory: &Directory,
    at: &EnvironmentRef,
    version: Version,
    served: &Index,
    pins: &[Numbered],
) -> Vec<Id> {
    let next: BTreeMap<_, _> =
        directory.releases(at, version + 1..Version::MAX).rev().flat_map(|it| switchings(it)).collect();
    if next.is_empty() {
        return Vec::new();
    }
    let last: BTreeMap<_, _> = directory.releases(at, 0..version + 1).flat_map(|it| switchings(it)).collect();
    let ended = next.into_iter().filter(|(id, next)| {
        let follows_stop = last.get(id) == Some(&Some(Action::Stop));
        let precedes_resume = *next == Some(Action::Resume);
        if served.format() == Format::Json {
            // It has no mark, and a stop or a resume that changes no value makes no release. So either one proves nothing.
            // A stop that is in force would know this version if it had replaced the earlier one.
            follows_stop && (precedes_resume || *next == Some(Action::Stop) && stop_of(pins, id).is_none())
        } else {
            // A stopped flag without a mark was written as off.
            has_stop_record(served, id) && (follows_stop || precedes_resume)
        }
    });
    ended.map(|(id, _)| id).collect()
}

/// The flags that a release switches, adds or deletes, each with its stop or its resume if that is the cause.
fn switchings(release: &Release) -> BTreeMap<Id, Option<Action>> {
    let changed = release.provenance.changed.iter().flat_map(|changed| &changed.first);
    let edits = changed.filter(|it| it.edit != ObjectEdit::Set).map(|it| (it.id.clone(), None));
    edits.chain(actions(release).map(|(id, action)| (id, Some(action)))).collect()
}

/// The flags whose stop has ended with their deletion after a version, unless somebody has written them again since. Each
/// comes with the last version that has it.
fn deleted_while_stopped(
    directory: &Directory,
    at: &EnvironmentRef,
    version: Version,
) -> BTreeMap<Id, Version> {
    let mut deleted = BTreeMap::new();
    for release in directory.releases(at, version + 1..Version::MAX) {
        for changed in release.provenance.changed.iter().flat_map(|changed| &changed.first) {
            let ends_stop =
                || actions(release).any(|(id, action)| id == changed.id && action == Action::Resume);
            if changed.edit == ObjectEdit::Deleted && ends_stop() {
                deleted.extend(
                    directory.replaced_by(at, release).map(|last| (changed.id.clone(), last.version)),
                );
            } else if changed.edit != ObjectEdit::Deleted
                && release.provenance.origin != Some(Origin::Rollback)
            {
                deleted.remove(&changed.id);
            }
        }
    }
    deleted
}

/// A release records only its first stops or resumes. Its other changes are of the same kind.
fn actions(Release { provenance, .. }: &Release) -> impl Iterator<Item = (Id, Action)> {
    let last = provenance.actions.get(MAX_ACTIONS - 1).map(|(_, action)| *action);
    let changed = provenance.changed.iter().flat_map(|changed| &changed.first);
    let others = changed.filter_map(move |changed| Some((changed.id.clone(), last?)));
    provenance.actions.iter().cloned().chain(others)
}
