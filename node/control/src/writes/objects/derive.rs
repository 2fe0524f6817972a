//! Derives the documents of a change of objects from those of releases.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use meridian_flags::edits::{Change, Rewording};
use meridian_flags::formats::{self, Options};
use meridian_flags::objects::{Id, Index, ObjectError};
use meridian_flags::pins::{self, Forms, stop_of, with_ended_stop};
use meridian_flags::stops::Resumption;
use meridian_model::pin::{Numbered, Pin};
use meridian_model::published::{Publication, flag_hash};
use meridian_model::queue::{Intent, ObjectChange};
use meridian_model::{Format, Release, Version};

use super::conflicts::{is_untested, must_be_unchanged};
use super::counterparts::in_each_version;
use super::needed_values;
use super::resumes::Resumes;
use super::stops::StopRules;
use crate::restored;
use crate::writes::draft::{Derived, Draft, Edited};
use crate::writes::faults::refuse_unreadable_values;
use crate::writes::proposal::Attempt;
use crate::writes::request::old_versions;
use crate::writes::targets::Keys;
use crate::writes::validation::id_lists;
use crate::writes::{Conflict, Mode, NamedChange, WriteError};

/// The releases that a change is made on.
#[derive(Clone, Copy, Default)]
pub(in crate::writes) struct Bases<'a> {
    /// `None` before the first release.
    pub(super) newest: Option<&'a Arc<Release>>,
    /// During a rollout, the release of the regions that it has not reached.
    pub(super) settled: Option<&'a Arc<Release>>,
    /// The change waits for the running rollout.
    pub(super) is_queued: bool,
    /// The version in which the named objects must be as in the newest.
    pub(super) compared: Option<Version>,
    /// For a reconciliation, the document that clients have kept.
    pub(super) lost: Option<&'a Arc<Index>>,
}

pub(super) async fn derive(
    attempt: &Attempt<'_>,
    changes: &[NamedChange],
    format: Option<Format>,
    bases: Bases<'_>,
) -> Result<Derived, WriteError> {
    let Attempt { directory, documents, .. } = *attempt;
    let at = &attempt.write.at;
    let pins = attempt.pins().all();
    let is_mirror = attempt.write.options.mirror.is_some();
    // A mirror and a reconciliation copy a switch as it is.
    let disables = !is_mirror && bases.lost.is_none();
    let deletion_ends_stop = !is_mirror && !bases.is_queued && attempt.queued.is_empty();
    let rules = StopRules::of(attempt);
    let lost = bases.lost.cloned();
    let newest = match (documents.base_index(bases.newest).await?, format) {
        (Some(index), Some(format)) if format != index.format() => {
            let text = format!("{at} has the format {}, not {format}: leave the format out", index.format());
            return Err(WriteError::Invalid(text));
        }
        (Some(index), _) => index,
        (None, Some(format)) => Arc::new(formats::empty_index(format)),
        (None, None) => return Err(Conflict::NothingPublished(at.clone()).into()),
    };
    let settled = documents.base_index(bases.settled).await?;
    let served: Vec<_> = settled.into_iter().chain([newest.clone()]).collect();
    let has_flags = served.iter().any(|document| !document.format().is_opaque());
    // A stop outlasts the change to a text, so it needs its resume.
    let fits_text =
        |it: &NamedChange| it.change == ObjectChange::Resume || has_flags && it.change.is_switch();
    if newest.format().is_opaque() && !changes.iter().all(fits_text) {
        return Err(WriteError::Invalid(format!(
            "a text has no flags or objects: publish the whole file, or go back with `meridian rollback {at}`"
        )));
    }
    let changes = in_each_version(attempt, changes, served).await?;
    // A flag without a stop is served as it is authored, so its first stop need not wait for the lifting of others.
    let only_adds_stops = changes.iter().all(|it| it.change.is_stop() && stop_of(&pins, &it.name).is_none());
    let forms = async |release: Option<&Arc<Release>>| match release {
        Some(release) if !only_adds_stops => attempt.pins().forms(release).await.map(Some),
        release => Ok(documents.base_index(release).await?.map(Forms::plain)),
    };
    let newest = forms(bases.newest).await?.unwrap_or_else(|| Forms::plain(newest));
    let settled = forms(bases.settled).await?;
    let compared = forms(bases.compared.and_then(|version| directory.release(at, version))).await?;
    let mut old = BTreeMap::new();
    for version in old_versions(&changes) {
        let release = directory.find_release(at, version)?;
        old.insert(version, attempt.pins().restored_forms(&release).await?.authored);
    }
    let resumes = Resumes::of(attempt, &changes, &pins).await?;
    let [newest_version, settled_version] =
        [bases.newest, bases.settled].map(|it| it.map_or(0, |it| it.version));
    let is_queued = bases.is_queued;
    let has_two_groups =
        !is_queued && directory.running_rollout(at).is_some_and(|running| !running.is_last_stage());
    let [newest_name, settled_name] =
        bases.newest.zip(bases.settled).map_or_else(Default::default, |(newest, settled)| {
            [
                format!("in version {}, which is being rolled out: ", newest.version),
                format!("in version {}, from before the rollout: ", settled.version),
            ]
        });
    let id_lists = id_lists(attempt.write, directory);
    let based_on = bases.compared;
    let since = based_on.map_or(Version::MAX, |version| version.saturating_add(1));
    let later: Vec<_> = directory.releases(at, since..Version::MAX).cloned().collect();
    let is_dry_run = attempt.write.options.mode != Mode::Commit;
    let is_automatic = attempt.write.options.is_automatic;
    let accepted = attempt.write.options.accepted.clone();
    let keys = Keys::of(directory, at);
    let restored = restored::preface(directory, at).unwrap_or_default();
    // This future is dropped when the client leaves or its deadline passes.
    let waiting = Arc::new(());
    let call = Arc::downgrade(&waiting);
    let environment = at.clone();
    let derived = documents
        .run(move || {
            // With `compared`, an object that was deleted meanwhile is a conflict and not unknown.
            let versions = || [&newest].into_iter().chain(&settled).chain(&compared);
            let known = versions().map(|it| &it.authored).chain(versions().map(|it| &it.served)).chain(&lost);
            let known: Vec<&Index> = known.map(Arc::as_ref).collect();
            let asked: Vec<_> = changes.iter().map(|named| named.change.clone()).collect();
            let changes = changes.into_iter().map(|named| {
                let stopped = resumes.id_of(&named);
                match (resolve_one(named, &known, &old), stopped) {
                    // The stop of a nested flag outlasts its flag.
                    (Err(ObjectError::UnknownFlag { .. }), Some(id)) => {
                        Ok((id, Change::Resume(Resumption::NONE)))
                    }
                    (Err(error @ (ObjectError::Unknown(_) | ObjectError::UnknownFlag { .. })), _) => {
                        Err(WriteError::Object { error, document: restored.clone() })
                    }
                    (Ok((id, Change::Switch(false))), _) if disables => Ok((id, Change::Disable)),
                    (resolved, _) => Ok(resolved?),
                }
            });
            let mut changes = changes.collect::<Result<Vec<_>, _>>()?;
            let served: Vec<_> = settled.iter().chain([&newest]).map(|it| &*it.served).collect();
            rules.choose_values(&mut changes, &asked, &served, lost.as_deref(), &pins)?;
            let ending = changes.iter().zip(&asked).filter(|(_, asked)| {
                asked.intent() == Intent::Resume || asked.intent() == Intent::Delete && deletion_ends_stop
            });
            let ending: BTreeSet<_> = ending.map(|((id, _), _)| id.clone()).collect();
            if let Some(version) = based_on {
                // Nobody ends a stop unseen. A ramp must not raise a share below one, because the resume would serve that.
                let is_stopped_since = |id: &Id| {
                    (is_automatic || ending.contains(id))
                        && stop_of(&pins, id).is_some_and(|pin| pin.version > version)
                };
                let then = compared.as_ref().map(|it| &*it.authored);
                must_be_unchanged(
                    &changes,
                    version,
                    then,
                    &newest.authored,
                    &later,
                    is_automatic,
                    is_stopped_since,
                )?;
            }
            let suspects = changes
                .iter()
                .zip(&asked)
                .filter(|(_, asked)| **asked != ObjectChange::AsInVersion(settled_version));
            let mut until_cancelled =
                suspects.map(|(change, _)| change).take_while(|_| call.strong_count() > 0);
            if let Some(settled) = &settled
                && let Some((id, _)) = until_cancelled
                    .find(|(id, change)| is_untested(id, change, &newest.authored, &settled.authored))
            {
                return Err(Conflict::UntestedObject(id.clone()).into());
            }
            let options = Options {
                accepted: &accepted,
                id_lists: &id_lists,
                is_cancelled: &|| call.strong_count() == 0,
            };
            let edit = |old: &Forms, document: &String, ends: &dyn Fn(&Pin) -> bool| {
                let own = changes.iter().filter_map(|(id, change)| {
                    let change = match change {
                        Change::Resume(_) if stop_of(&pins, id).is_some_and(|pin| !ends(pin)) => return None,
                        Change::Resume(_) => {
                            resumes.edit(id, &old.authored).unwrap_or_else(|| change.clone())
                        }
                        // A flag that only the running rollout has must reach no other region.
                        Change::Force(_)
                            if old.served.get(id).is_none() && newest.served.get(id).is_some() =>
                        {
                            return None;
                        }
                        _ => change.clone(),
                    };
                    Some((id.clone(), change))
                });
                let own: Vec<_> = own.collect();
                let refused = |error| WriteError::Object { error, document: document.clone() };
                let edited = Edited::new(old, pins::edit(old, &pins, ends, &own, options).map_err(refused)?);
                refuse_unreadable_values(&edited, &own).map_err(refused)?;
                let whole = own.iter().filter(|(_, it)| matches!(it, Change::Put(_))).map(|(id, _)| id);
                match with_ended_stop(&old.served, &edited.new_authored, whole, &pins) {
                    Some(id) => Err(Conflict::EndedStop { at: environment.clone(), id: id.clone() }.into()),
                    None => Ok::<_, WriteError>(edited),
                }
            };
            let waiting = settled.as_ref().map_or_else(Vec::new, |settled| resumes.waiting(settled, &newest));
            // The running rollout has ended some stops in its own document.
            let ends_in_newest = |pin: &Pin| ending.contains(&pin.id) || pin.ends_with.is_some();
            let ends_in_settled = |pin: &Pin| ending.contains(&pin.id) && !waiting.contains(&pin.id);
            let newest = edit(&newest, &newest_name, &ends_in_newest)?;
            let settled = settled.as_ref().map(|it| edit(it, &settled_name, &ends_in_settled)).transpose()?;
            let publications = publications(
                &pins,
                (newest_version, &newest),
                settled.as_ref().map(|it| (settled_version, it)),
            );
            let ids: Vec<_> = changes.iter().map(|(id, _)| id.clone()).collect();
            let mut draft = Draft::new(newest, settled, &ids);
            draft.explain(is_dry_run, has_two_groups);
            keys.review(&mut draft);
            rules.must_take_effect(&draft, &changes, &asked)?;
            let uncorrected = resumes.uncorrected(&draft.newest.new);
            Ok(Derived { draft, ids, changes: asked, ending, waiting, uncorrected, publications })
        })
        .await;
    match derived {
        Err(WriteError::Conflict(Conflict::NeedsValue { doubts, others, .. })) => {
            let ways = needed_values::ways_forward(attempt, &doubts, &others).await;
            Err(Conflict::NeedsValue { doubts, others, ways }.into())
        }
        derived => derived,
    }
}

/// How the new releases have the stopped flags. Each document comes with the version that it replaces.
fn publications(
    pins: &[Numbered],
    newest: (Version, &Edited),
    settled: Option<(Version, &Edited)>,
) -> Vec<Publication> {
    let published = |(version, edited): (Version, &Edited), id: &Id| {
        edited.published.get(id).copied().or_else(|| stop_of(pins, id)?.published_at(version))
    };
    let mut ids: BTreeSet<_> = newest.1.published.keys().collect();
    // The log knows the other flags, unless a second release comes in between.
    if let Some((_, settled)) = settled {
        ids.extend(settled.published.keys());
        ids.extend(pins.iter().filter(|(_, pin)| pin.stop.is_some()).map(|(_, pin)| &pin.id));
    }
    let publication = |id: &Id| {
        let settled = settled.and_then(|settled| published(settled, id));
        Some(Publication { flag: flag_hash(id), settled, newest: published(newest, id)? })
    };
    ids.into_iter().filter_map(publication).collect()
}

/// The newest of the `known` documents is the first. `old` has the versions that objects are taken from.
pub(crate) fn resolve(
    changes: Vec<NamedChange>,
    known: &[&Index],
    old: &BTreeMap<Version, Arc<Index>>,
) -> Result<Vec<(Id, Change)>, ObjectError> {
    changes.into_iter().map(|named| resolve_one(named, known, old)).collect()
}

fn resolve_one(
    NamedChange { name, change }: NamedChange,
    known: &[&Index],
    old: &BTreeMap<Version, Arc<Index>>,
) -> Result<(Id, Change), ObjectError> {
    let change = match change {
        ObjectChange::Put(json) => Change::Put(json),
        ObjectChange::Merge(json) => Change::Merge(json),
        ObjectChange::Switch(on) => Change::Switch(on),
        ObjectChange::Stop(_) => Change::Stop,
        // The pins tell what it does.
        ObjectChange::Resume => Change::Resume(Resumption::NONE),
        ObjectChange::Edit(edit) => return Rewording::resolve(&name, edit, known),
        ObjectChange::Delete => Change::Delete,
        ObjectChange::AsInVersion(version) => Change::AsIn(old[&version].clone()),
    };
    Ok((change.resolve(&name, known)?, change))
}
