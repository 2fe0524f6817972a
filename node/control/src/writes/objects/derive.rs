//! Derives the documents of a change of objects from those of releases.

use std::collections::BTreeMap;
use std::sync::Arc;

use meridian_flags::edits::{Change, Rewording};
use meridian_flags::formats::{self, Options};
use meridian_flags::objects::{Id, Index, ObjectError};
use meridian_flags::pins::{Layer, lifted, only_stops, stop_of};
use meridian_flags::stops::{Resumption, differs_only_in_switch};
use meridian_model::facts::Origin;
use meridian_model::pin::Numbered;
use meridian_model::published::{Publication, flag_hash};
use meridian_model::queue::{Intent, ObjectChange, is_deletion};
use meridian_model::{Format, Release, Shown, Version};
use meridian_proto::text::utc;
use meridian_replication::failpoint::planted;
use serde_json::Value;

use super::counterparts::in_each_version;
use super::needed_values;
use super::resumes::Resumes;
use super::stops::StopRules;
use crate::restored;
use crate::writes::attempt::Attempt;
use crate::writes::draft::{Draft, Edited};
use crate::writes::faults::refuse_unreadable_values;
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

pub(in crate::writes) struct Derived {
    pub(in crate::writes) draft: Draft,
    pub(in crate::writes) changes: Vec<ObjectChange>,
    /// The id of each of the `changes`.
    pub(in crate::writes) ids: Vec<Id>,
    /// The resumed flags that stay stopped in the settled document.
    pub(super) waiting: Vec<Id>,
    /// The resumed flags that no write has changed since their stop.
    pub(super) uncorrected: Vec<Id>,
    pub(super) publications: Vec<Publication>,
}

pub(super) async fn derive(
    attempt: &Attempt<'_>,
    changes: &[NamedChange],
    format: Option<Format>,
    bases: Bases<'_>,
) -> Result<Derived, WriteError> {
    let Attempt { directory, documents, .. } = *attempt;
    let at = &attempt.write.at;
    let writer = attempt.pins().writer(Origin::Objects);
    let pins = attempt.pins().all();
    // A mirror copies its source's switch, and chooses no value.
    let forces = attempt.write.options.mirror.is_none();
    // A reconciliation copies a switch too.
    let disables = forces && bases.lost.is_none();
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
    let served: Vec<_> = settled.iter().chain([&newest]).cloned().collect();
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
    let compared =
        documents.base_index(bases.compared.and_then(|version| directory.release(at, version))).await?;
    let mut old = BTreeMap::new();
    for version in old_versions(&changes) {
        let release = directory.find_release(at, version)?;
        old.extend(documents.base_index(Some(&release)).await?.map(|index| (version, index)));
    }
    let resumes = Resumes::of(attempt, &changes, &pins).await?;
    let [newest_version, settled_version] =
        [bases.newest, bases.settled].map(|it| it.map_or(0, |it| it.version));
    let is_queued = bases.is_queued;
    let has_two_groups =
        !is_queued && directory.running_rollout(at).is_some_and(|running| !running.is_last_stage());
    // The queue sets this for its own check.
    let read_version = if attempt.queued.is_empty() { bases.compared } else { None };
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
    let derived = documents
        .run(move || {
            // With `compared`, an object that was deleted meanwhile is a conflict and not unknown.
            let known: Vec<&Index> = [&newest]
                .into_iter()
                .chain(&settled)
                .chain(&compared)
                .chain(&lost)
                .map(Arc::as_ref)
                .collect();
            let refused = |error| WriteError::Object { error, document: String::new() };
            let asked: Vec<_> = changes.iter().map(|named| named.change.clone()).collect();
            let mut staying = if planted("stops-skip-edits") { Vec::new() } else { only_stops(&pins) };
            staying.retain(|(_, pin)| !writer.overrides(pin));
            for (version, document) in &mut old {
                *document = lifted(document, *version, &staying).map_err(refused)?;
            }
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
                    (resolved, _) => resolved.map_err(refused),
                }
            });
            let mut changes = changes.collect::<Result<Vec<_>, _>>()?;
            let served: Vec<_> = settled.iter().chain([&newest]).map(Arc::as_ref).collect();
            rules.choose_values(&mut changes, &asked, &served, lost.as_deref(), &pins)?;
            for ((id, _), asked) in changes.iter().zip(&asked) {
                if asked.intent().lifts() || asked.intent() == Intent::Stop && forces {
                    staying.retain(|(_, pin)| pin.id != *id);
                }
            }
            if let Some(version) = based_on {
                must_be_unchanged(&changes, version, compared.as_deref(), &newest, &later, is_automatic)?;
            }
            let suspects = changes
                .iter()
                .zip(&asked)
                .filter(|(_, asked)| **asked != ObjectChange::AsInVersion(settled_version));
            let mut until_cancelled =
                suspects.map(|(change, _)| change).take_while(|_| call.strong_count() > 0);
            if let Some(settled) = &settled
                && let Some((id, _)) =
                    until_cancelled.find(|(id, change)| is_untested(id, change, &newest, settled))
            {
                return Err(Conflict::UntestedObject(id.clone()).into());
            }
            let options = Options {
                accepted: &accepted,
                id_lists: &id_lists,
                is_cancelled: &|| call.strong_count() == 0,
            };
            let is_in_newest = |id: &Id| served.last().is_some_and(|newest| newest.get(id).is_some());
            let edit = |served: &Arc<Index>,
                        version,
                        document: &String,
                        staying: &[Numbered],
                        resume: &dyn Fn(&Id) -> Change| {
                let changes: Vec<_> = changes
                    .iter()
                    .map(|(id, change)| match change {
                        Change::Resume(_) => (id.clone(), resume(id)),
                        // A flag that only the running rollout has must reach no other region.
                        Change::Force(_) if served.get(id).is_none() && is_in_newest(id) => {
                            (id.clone(), Change::Resume(Resumption::NONE))
                        }
                        _ => (id.clone(), change.clone()),
                    })
                    .collect();
                let layer = Layer { served, version, pins: &pins, staying, based_on: read_version };
                let edited = Edited::new(&layer, &changes, options);
                let edited =
                    edited.and_then(|edited| refuse_unreadable_values(&edited, &changes).map(|()| edited));
                edited.map_err(|error| WriteError::Object { error, document: document.clone() })
            };
            // The running rollout has ended the other stops in its own document.
            let lasting: Vec<_> =
                staying.iter().filter(|(_, pin)| pin.ends_with.is_none()).cloned().collect();
            let newest = edit(&newest, newest_version, &newest_name, &lasting, &|id| {
                resumes.change(id, newest_version, &newest)
            })?;
            let edit_settled = |settled: &Arc<Index>, waiting: &[Id]| {
                edit(settled, settled_version, &settled_name, &staying, &|id| {
                    if waiting.contains(id) {
                        Change::Resume(Resumption::NONE)
                    } else {
                        resumes.change(id, settled_version, settled)
                    }
                })
            };
            let mut settled = settled.as_ref().map(|settled| edit_settled(settled, &[])).transpose()?;
            let waiting =
                settled.as_ref().map_or_else(Vec::new, |it| resumes.waiting(&it.old, &it.new, &newest.new));
            if let Some(settled) = &mut settled
                && !waiting.is_empty()
            {
                *settled = edit_settled(&settled.old, &waiting)?;
            }
            // The log knows the other flags, unless a second release comes in between.
            let news = newest.published.iter().filter(|(id, published)| {
                let recorded = stop_of(&staying, id).and_then(|pin| pin.published_at(newest_version));
                settled.is_some() || recorded != Some(**published)
            });
            let publications: Vec<_> = news
                .map(|(id, published)| Publication {
                    flag: flag_hash(id),
                    settled: settled.as_ref().and_then(|settled| settled.published.get(id).copied()),
                    newest: *published,
                })
                .collect();
            let ids: Vec<_> = changes.iter().map(|(id, _)| id.clone()).collect();
            let mut draft = Draft::new(newest, settled, &ids);
            draft.explain(is_dry_run, has_two_groups);
            keys.review(&mut draft);
            rules.must_take_effect(&draft, &changes, &asked)?;
            let uncorrected = resumes.uncorrected(&draft.newest.new);
            Ok(Derived { draft, ids, changes: asked, waiting, uncorrected, publications })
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

/// Refuses if an object differs from the version that the change is based on. `then` is `None` if that is not kept.
fn must_be_unchanged(
    changes: &[(Id, Change)],
    based_on: Version,
    then: Option<&Index>,
    newest: &Index,
    later: &[Arc<Release>],
    is_automatic: bool,
) -> Result<(), Conflict> {
    let conflicts = changes.iter().filter_map(|(id, change)| {
        let problem = match (change, then) {
            (Change::Stop | Change::Force(_), _) => return None,
            (_, None) => format!("cannot be compared with version {based_on}, which is not in the history"),
            (_, Some(then)) if !then.differs(newest, id) => return None,
            // A ramp must not raise a share below a new stop, because the resume would serve that.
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
fn is_untested(id: &str, change: &Change, newest: &Index, settled: &Index) -> bool {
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
