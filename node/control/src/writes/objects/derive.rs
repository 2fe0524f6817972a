//! Derives the documents of a change of objects from those of releases.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Weak};

use meridian_flags::edits::Change;
use meridian_flags::formats::change::Accepted;
use meridian_flags::formats::{self, Options};
use meridian_flags::objects::{Id, Index, ObjectError};
use meridian_flags::pins::{self, Forms, stop_of, with_ended_stop};
use meridian_flags::stops::Resumption;
use meridian_model::id_list::IdListName;
use meridian_model::pin::{Numbered, Pin};
use meridian_model::published::{Publication, flag_hash};
use meridian_model::queue::{Intent, ObjectChange};
use meridian_model::{EnvironmentRef, Format, Release, Version};

use super::conflicts::{Expected, is_untested};
use super::counterparts::in_each_version;
use super::needed_values;
use super::resumes::Resumes;
use super::stops::StopRules;
use crate::restored;
use crate::writes::draft::{Derived, Draft, Edited};
use crate::writes::faults::refuse_unreadable_values;
use crate::writes::merges::{OnNewest, on_newest};
use crate::writes::proposal::Attempt;
use crate::writes::request::old_versions;
use crate::writes::resolve::resolve_one;
use crate::writes::steps::Due;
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

/// What the blocking steps need to know, because they cannot borrow from the attempt.
struct Derivation {
    at: EnvironmentRef,
    newest: Source,
    settled: Option<Source>,
    expected: Option<Expected>,
    /// The versions that objects are taken from.
    old: BTreeMap<Version, Arc<Index>>,
    lost: Option<Arc<Index>>,
    /// As in [`OnNewest`].
    read: Option<Arc<Index>>,
    pins: Vec<Numbered>,
    resumes: Resumes,
    rules: StopRules,
    keys: Keys,
    accepted: Accepted,
    id_lists: Vec<IdListName>,
    /// Begins the refusal of an unknown object after a restore.
    restored: String,
    /// A mirror and a reconciliation copy a switch as it is.
    disables: bool,
    deletion_ends_stop: bool,
    is_dry_run: bool,
    /// Some regions serve the settled document.
    has_two_groups: bool,
    /// Dangles once the client has left, or its deadline has passed.
    call: Weak<()>,
}

/// A document that the changes are made on.
struct Source {
    version: Version,
    forms: Forms,
    /// Begins a refusal, if there are two documents.
    preface: String,
}

pub(super) async fn derive(
    attempt: &Attempt<'_>,
    changes: &[NamedChange],
    format: Option<Format>,
    bases: Bases<'_>,
) -> Result<Derived, WriteError> {
    let newest = newest_index(attempt, format, bases).await?;
    let settled = attempt.documents.base_index(bases.settled).await?;
    must_have_objects(&attempt.write.at, changes, &newest, settled.as_deref())?;
    let (OnNewest { changes, read, warnings }, on_settled) = match bases.newest {
        Some(release) if !attempt.queued.is_empty() => {
            let due = Box::pin(Due::of(attempt, release, bases.settled.map(Arc::as_ref))).await?;
            (OnNewest { changes: due.on_newest, read: None, warnings: Vec::new() }, due.on_settled)
        }
        newest => (on_newest(attempt, changes, newest).await?, None),
    };
    let changes =
        in_each_version(attempt, &changes, settled.into_iter().chain([newest.clone()]).collect()).await?;
    let call = Arc::new(());
    let derivation = Derivation::load(attempt, &changes, bases, newest, read, Arc::downgrade(&call)).await?;
    match attempt.documents.run(move || derivation.run(changes, on_settled)).await {
        Ok(mut derived) => {
            derived.draft.warnings.extend(warnings);
            Ok(derived)
        }
        Err(WriteError::Conflict(Conflict::NeedsValue { doubts, others, .. })) => {
            let ways = needed_values::ways_forward(attempt, &doubts, &others).await;
            Err(Conflict::NeedsValue { doubts, others, ways }.into())
        }
        Err(error) => Err(error),
    }
}

/// Before the first release, that of an empty document in `format`.
async fn newest_index(
    attempt: &Attempt<'_>,
    format: Option<Format>,
    bases: Bases<'_>,
) -> Result<Arc<Index>, WriteError> {
    let at = &attempt.write.at;
    match (attempt.documents.base_index(bases.newest).await?, format) {
        (Some(index), Some(format)) if format != index.format() => {
            let text = format!("{at} has the format {}, not {format}: leave the format out", index.format());
            Err(WriteError::Invalid(text))
        }
        (Some(index), _) => Ok(index),
        (None, Some(format)) => Ok(Arc::new(formats::empty_index(format))),
        (None, None) => Err(Conflict::NothingPublished(at.clone()).into()),
    }
}

fn must_have_objects(
    at: &EnvironmentRef,
    changes: &[NamedChange],
    newest: &Index,
    settled: Option<&Index>,
) -> Result<(), WriteError> {
    let has_flags = settled.is_some_and(|document| !document.format().is_opaque());
    // A stop outlasts the change to a text, so it needs its resume.
    let fits_text =
        |it: &NamedChange| it.change == ObjectChange::Resume || has_flags && it.change.is_switch();
    if newest.format().is_opaque() && !changes.iter().all(fits_text) {
        return Err(WriteError::Invalid(format!(
            "a text has no flags or objects: publish the whole file, or go back with `meridian rollback {at}`"
        )));
    }
    Ok(())
}

impl Derivation {
    async fn load(
        attempt: &Attempt<'_>,
        changes: &[NamedChange],
        bases: Bases<'_>,
        newest: Arc<Index>,
        read: Option<Arc<Index>>,
        call: Weak<()>,
    ) -> Result<Self, WriteError> {
        let Attempt { directory, documents, write, .. } = *attempt;
        let at = &write.at;
        let pins = attempt.pins().all();
        // A flag without a stop is served as it is authored, so its first stop need not wait for the lifting of others.
        let only_adds_stops =
            changes.iter().all(|it| it.change.is_stop() && stop_of(&pins, &it.name).is_none());
        let source = async |release: Option<&Arc<Release>>, role: &str| -> Result<_, WriteError> {
            let forms = match release {
                Some(release) if !only_adds_stops => Some(attempt.pins().forms(release).await?),
                release => documents.base_index(release).await?.map(Forms::plain),
            };
            Ok(release.zip(forms).map(|(release, forms)| {
                let version = release.version;
                let preface = bases.settled.map(|_| format!("in version {version}, {role}: "));
                Source { version, forms, preface: preface.unwrap_or_default() }
            }))
        };
        let empty = || Source { version: 0, forms: Forms::plain(newest), preface: String::new() };
        let newest = source(bases.newest, "which is being rolled out").await?.unwrap_or_else(empty);
        let settled = source(bases.settled, "from before the rollout").await?;
        let expected = match bases.compared {
            Some(version) if !only_adds_stops => Some(Expected::of(attempt, version).await?),
            _ => None,
        };
        let mut old = BTreeMap::new();
        for version in old_versions(changes) {
            let release = directory.find_release(at, version)?;
            old.insert(version, attempt.pins().restored_forms(&release).await?.authored);
        }
        let resumes = Resumes::of(attempt, changes, &pins).await?;
        let is_mirror = write.options.mirror.is_some();
        Ok(Self {
            at: at.clone(),
            newest,
            settled,
            expected,
            old,
            lost: bases.lost.cloned(),
            read,
            pins,
            resumes,
            rules: StopRules::of(attempt),
            keys: Keys::of(directory, at),
            accepted: write.options.accepted.clone(),
            id_lists: id_lists(write, directory),
            restored: restored::preface(directory, at).unwrap_or_default(),
            disables: !is_mirror && bases.lost.is_none(),
            deletion_ends_stop: !is_mirror && !bases.is_queued && attempt.queued.is_empty(),
            is_dry_run: write.options.mode != Mode::Commit,
            has_two_groups: !bases.is_queued
                && directory.running_rollout(at).is_some_and(|running| !running.is_last_stage()),
            call,
        })
    }

    /// `on_settled` is as in [`Due`]. This blocks.
    fn run(
        self,
        named: Vec<NamedChange>,
        on_settled: Option<Vec<NamedChange>>,
    ) -> Result<Derived, WriteError> {
        let asked: Vec<_> = named.iter().map(|named| named.change.clone()).collect();
        let mut changes = self.resolve(named, &self.newest)?;
        let served: Vec<_> = self.settled.iter().chain([&self.newest]).map(|it| &*it.forms.served).collect();
        let has_doubtful_stop =
            self.rules.choose_values(&mut changes, &asked, &served, self.lost.as_deref(), &self.pins)?;
        let ending = changes.iter().zip(&asked).filter(|(_, asked)| {
            asked.intent() == Intent::Resume || asked.intent() == Intent::Delete && self.deletion_ends_stop
        });
        let ending: BTreeSet<_> = ending.map(|((id, _), _)| id.clone()).collect();
        if let Some(expected) = &self.expected {
            expected.must_hold(&changes, &self.newest.forms, &self.pins, &ending)?;
        }
        let settled = self.settled.as_ref();
        let on_settled = on_settled.zip(settled).map(|(named, it)| self.resolve(named, it)).transpose()?;
        if on_settled.is_none() {
            self.refuse_untested(&changes, &asked)?;
        }

        let waiting = settled.map_or_else(Vec::new, |it| self.resumes.waiting(&it.forms, &self.newest.forms));
        // The running rollout has ended some stops in its own document.
        let ends_in_newest = |pin: &Pin| ending.contains(&pin.id) || pin.ends_with.is_some();
        let ends_in_settled = |pin: &Pin| ending.contains(&pin.id) && !waiting.contains(&pin.id);
        let new_newest = self.edit(&self.newest, &changes, &ends_in_newest)?;
        let new_settled = settled
            .map(|it| self.edit(it, on_settled.as_ref().unwrap_or(&changes), &ends_in_settled))
            .transpose()?;
        let publications = publications(
            &self.pins,
            (self.newest.version, &new_newest),
            settled.map(|it| it.version).zip(new_settled.as_ref()),
        );

        let ids: Vec<_> = changes.iter().map(|(id, _)| id.clone()).collect();
        let mut draft = Draft::new(new_newest, new_settled, &ids);
        draft.explain(self.is_dry_run, self.has_two_groups);
        self.keys.review(&mut draft);
        self.rules.must_take_effect(&draft, &changes, &asked)?;
        let uncorrected = self.resumes.uncorrected(&draft.newest.new);
        Ok(Derived {
            draft,
            ids,
            changes: asked,
            ending,
            waiting,
            uncorrected,
            publications,
            has_doubtful_stop,
        })
    }

    /// Gives each change its id. A daily edit is made on the rules of `source`.
    fn resolve(&self, named: Vec<NamedChange>, source: &Source) -> Result<Vec<(Id, Change)>, WriteError> {
        // An object that was deleted meanwhile is a conflict, and not unknown.
        let expected = self.expected.iter().flat_map(|expected| &expected.then);
        let versions =
            [source, &self.newest].into_iter().chain(&self.settled).map(|it| &it.forms).chain(expected);
        let known = versions.clone().map(|it| &it.authored).chain(versions.map(|it| &it.served));
        let known: Vec<&Index> = known.chain(&self.read).chain(&self.lost).map(Arc::as_ref).collect();
        let changes = named.into_iter().map(|named| {
            let stopped = self.resumes.id_of(&named);
            match (resolve_one(named, &known, &self.old), stopped) {
                // The stop of a nested flag outlasts its flag.
                (Err(ObjectError::UnknownFlag { .. }), Some(id)) => {
                    Ok((id, Change::Resume(Resumption::NONE)))
                }
                (Err(error @ (ObjectError::Unknown(_) | ObjectError::UnknownFlag { .. })), _) => {
                    Err(WriteError::Object { error, document: self.restored.clone() })
                }
                (Ok((id, Change::Switch(false))), _) if self.disables => Ok((id, Change::Disable)),
                (resolved, _) => Ok(resolved?),
            }
        });
        changes.collect()
    }

    fn refuse_untested(&self, changes: &[(Id, Change)], asked: &[ObjectChange]) -> Result<(), Conflict> {
        let Some(settled) = &self.settled else { return Ok(()) };
        let suspects = changes
            .iter()
            .zip(asked)
            .filter(|(_, asked)| **asked != ObjectChange::AsInVersion(settled.version));
        let mut suspects = suspects.map(|(change, _)| change).take_while(|_| !self.is_cancelled());
        let (newest, settled) = (&self.newest.forms.authored, &settled.forms.authored);
        match suspects.find(|(id, change)| is_untested(id, change, newest, settled)) {
            Some((id, _)) => Err(Conflict::UntestedObject(id.clone())),
            None => Ok(()),
        }
    }

    /// Makes the changes on one document. `ends` selects the stops that the result is not to have.
    fn edit(
        &self,
        Source { forms: old, preface, .. }: &Source,
        changes: &[(Id, Change)],
        ends: &dyn Fn(&Pin) -> bool,
    ) -> Result<Edited, WriteError> {
        let own = changes.iter().filter_map(|(id, change)| {
            let change = match change {
                Change::Resume(_) if stop_of(&self.pins, id).is_some_and(|pin| !ends(pin)) => return None,
                Change::Resume(_) => self.resumes.edit(id, &old.authored).unwrap_or_else(|| change.clone()),
                // A flag that only the running rollout has must reach no other region.
                Change::Force(_)
                    if old.served.get(id).is_none() && self.newest.forms.served.get(id).is_some() =>
                {
                    return None;
                }
                _ => change.clone(),
            };
            Some((id.clone(), change))
        });
        let own: Vec<_> = own.collect();
        let options = Options {
            accepted: &self.accepted,
            id_lists: &self.id_lists,
            is_cancelled: &|| self.is_cancelled(),
        };
        let refused = |error| WriteError::Object { error, document: preface.clone() };
        let edited = Edited::new(old, pins::edit(old, &self.pins, ends, &own, options).map_err(refused)?);
        refuse_unreadable_values(&edited, &own).map_err(refused)?;
        let whole = own.iter().filter(|(_, it)| matches!(it, Change::Put(_))).map(|(id, _)| id);
        match with_ended_stop(&old.served, &edited.new_authored, whole, &self.pins) {
            Some(id) => Err(Conflict::EndedStop { at: self.at.clone(), id: id.clone() }.into()),
            None => Ok(edited),
        }
    }

    fn is_cancelled(&self) -> bool {
        self.call.strong_count() == 0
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
