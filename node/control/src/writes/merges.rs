//! Moves changes from the versions in which their author has read the objects to the newest version.
//!
//! The result is an ordinary change of the newest document. So it passes all checks, and the queue stores what was merged.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use meridian_flags::edits::{self, Change};
use meridian_flags::findings::{Finding, rule};
use meridian_flags::merge::{Base, Merged, merge};
use meridian_flags::objects::{self, Id, Index, ObjectError, ObjectValue, differs_in_value};
use meridian_flags::pins::{self, Forms, stop_of};
use meridian_flags::{formats, rules};
use meridian_model::pin::Numbered;
use meridian_model::queue::{Edit, EditKind, Intent, ObjectChange};
use meridian_model::{Release, Shown, Version};

use super::draft::Edited;
use super::faults::refuse_unreadable_values;
use super::proposal::Attempt;
use super::receipt::MAX_WARNINGS;
use super::request::{Reading, Side};
use super::resolve::resolve;
use super::since::{Since, not_kept};
use super::{Conflict, NamedChange, WriteError};

/// The changes of a write, as they apply to the newest document.
pub(super) struct OnNewest {
    pub(super) changes: Vec<NamedChange>,
    /// If anything was merged, a document that still has the objects which colleagues have deleted.
    pub(super) read: Option<Arc<Index>>,
    pub(super) warnings: Vec<Finding>,
}

/// The changes of a write, and what colleagues have done to their objects.
struct Comparison {
    changes: Vec<NamedChange>,
    newest: Arc<Index>,
    /// The newest document with the overtaken objects as the author has read them. An edit is not made on the old
    /// document itself, because it may name a segment that has come since.
    read: Arc<Index>,
    overtaken: Vec<Overtaken>,
}

/// A change whose object is no longer as its author has read it.
struct Overtaken {
    position: usize,
    id: Id,
    reading: Reading,
    way: Way,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Way {
    /// A daily edit, which fits any form of its flag.
    Repeat,
    Merge,
    /// The change is about the object as a whole.
    Choose,
    /// The same, because the history has dropped the version that was read.
    ChooseUnread,
}

pub(super) async fn on_newest(
    attempt: &Attempt<'_>,
    changes: &[NamedChange],
    newest: Option<&Arc<Release>>,
) -> Result<OnNewest, WriteError> {
    let Attempt { directory, documents, write, .. } = *attempt;
    let as_sent = || OnNewest { changes: changes.to_vec(), read: None, warnings: Vec::new() };
    let Some(release) = newest else { return Ok(as_sent()) };
    let pins = attempt.pins().all();
    let mut by_version = BTreeMap::<Version, Vec<_>>::new();
    for (position, named) in changes.iter().enumerate() {
        let Some(reading) = write.options.reading_of(&named.name) else { continue };
        must_have_seen_stop(attempt, &pins, named, reading)?;
        if reading.version != release.version && depends_on_reading(&named.change) {
            by_version.entry(reading.version).or_default().push((position, reading));
        }
    }
    let Some(&oldest) = by_version.keys().next() else { return Ok(as_sent()) };

    let newest = attempt.pins().forms(release).await?.authored;
    let mut comparison =
        Comparison { changes: changes.to_vec(), read: newest.clone(), newest, overtaken: Vec::new() };
    // One at a time, because each version holds an index in memory.
    for (version, readings) in by_version {
        let then = as_read(attempt, version).await?;
        comparison = documents.run(move || Ok(comparison.with_version(then, readings)?)).await?;
    }
    if comparison.overtaken.is_empty() {
        return Ok(as_sent());
    }
    let since = Since::new(directory, &write.at, oldest);
    // A file is saved and may be sent again, while a draft ends with its publish.
    let resender = write.options.readings.contains_key("").then(|| attempt.sender.author.name());
    documents.run(move || comparison.merge(&since, resender.as_deref())).await
}

/// The authored document of a version. `None` if the history has dropped it.
pub(super) async fn as_read(
    attempt: &Attempt<'_>,
    version: Version,
) -> Result<Option<Arc<Index>>, WriteError> {
    let (directory, at) = (attempt.directory, &attempt.write.at);
    Ok(match (directory.release(at, version), directory.release(at, directory.head(at))) {
        (Some(then), _) => Some(attempt.pins().forms(then).await?.authored),
        (None, Some(newest)) if version == 0 => Some(Arc::new(formats::empty_index(newest.format))),
        (None, _) => None,
    })
}

/// Merges the changes at these positions, which were made on one version, with the edits that `newest` has since. This blocks.
pub(super) fn with_edits(
    changes: Vec<NamedChange>,
    positions: Vec<usize>,
    (version, then): (Version, Option<Arc<Index>>),
    newest: &Arc<Index>,
    since: &Since,
) -> Result<Vec<NamedChange>, WriteError> {
    if positions.is_empty() {
        return Ok(changes);
    }
    let comparison =
        Comparison { changes, newest: newest.clone(), read: newest.clone(), overtaken: Vec::new() };
    let readings =
        positions.into_iter().map(|position| (position, Reading { version, keep: None })).collect();
    Ok(comparison.with_version(then, readings)?.merge(since, None)?.changes)
}

/// Nobody ends a stop unseen.
fn must_have_seen_stop(
    attempt: &Attempt<'_>,
    pins: &[Numbered],
    named: &NamedChange,
    reading: Reading,
) -> Result<(), Conflict> {
    if !matches!(named.change.intent(), Intent::Resume | Intent::Delete) || reading.keep == Some(Side::Mine) {
        return Ok(());
    }
    let is_stopped_since = |id: &str| stop_of(pins, id).is_some_and(|pin| pin.version > reading.version);
    let Ok(id) = objects::resolve(&named.name, is_stopped_since) else { return Ok(()) };
    let problem =
        Since::new(attempt.directory, &attempt.write.at, reading.version).changed(&id, reading.version);
    Err(Conflict::Objects(vec![(id, problem)]))
}

/// A switch means the same for every form of a flag, and a new flag gets its id from the newest document.
fn depends_on_reading(change: &ObjectChange) -> bool {
    !change.is_switch() && !matches!(change, ObjectChange::Edit(Edit { kind: EditKind::Create, .. }))
}

impl Comparison {
    /// Compares the objects of the changes at these positions, which were read in `then`. This blocks.
    fn with_version(
        mut self,
        then: Option<Arc<Index>>,
        readings: Vec<(usize, Reading)>,
    ) -> Result<Self, ObjectError> {
        let known: Vec<&Index> = [&self.newest].into_iter().chain(&then).map(Arc::as_ref).collect();
        let mut to_merge = Vec::new();
        for (position, reading) in readings {
            let named = &self.changes[position];
            let id = id_of(named, &known)?;
            if let Some(way) = way(&named.change, &id, then.as_deref(), &self.newest) {
                to_merge.extend((way == Way::Merge).then(|| id.clone()));
                self.overtaken.push(Overtaken { position, id, reading, way });
            }
        }
        if let Some(then) = then.filter(|_| !to_merge.is_empty()) {
            // A colleague may have deleted a segment together with the rule that named it.
            let used = then.indirectly_from(&to_merge.iter().map(|id| &**id).collect::<Vec<_>>(), |_| true);
            let deleted = used.into_iter().map(|it| &it.to).filter(|id| self.read.get(id).is_none());
            let ids: BTreeSet<_> = deleted.filter(|id| then.get(id).is_some()).chain(&to_merge).collect();
            let restores: Vec<_> =
                ids.into_iter().map(|id| (id.clone(), Change::AsIn(then.clone()))).collect();
            self.read = Arc::new(self.read.edited(edits::edit(&self.read, &restores)?)?);
        }
        Ok(self)
    }

    /// This blocks.
    fn merge(mut self, since: &Since, resender: Option<&str>) -> Result<OnNewest, WriteError> {
        let sent = self.sent()?;
        let (mut conflicts, mut warnings) = (Vec::new(), Vec::new());
        for Overtaken { position, id, reading: Reading { version, keep }, way } in &self.overtaken {
            let changed = || since.changed(id, *version);
            let text = match (way, keep) {
                (Way::Repeat, _) | (Way::Choose | Way::ChooseUnread, Some(Side::Mine)) => Ok(None),
                (Way::Choose | Way::ChooseUnread, Some(Side::Theirs)) => Ok(Some(text_of(&self.newest, id))),
                (Way::Choose, None) => Err(changed()),
                (Way::ChooseUnread, None) => Err(not_kept(*version)),
                (Way::Merge, _) => match merged_text(id, &self.read, &sent, &self.newest, *keep) {
                    // The old value in a file may undo its author's own change, and must not count as untouched.
                    Ok(text)
                        if keep.is_none()
                            && resender.is_some_and(|author| since.has_change_by(author, id, *version))
                            && text != text_of(&sent, id) =>
                    {
                        Err(format!("lacks a change of your own, because it {}", changed()))
                    }
                    Ok(text) => Ok(Some(text)),
                    Err(fields) if fields.is_empty() => Err(changed()),
                    Err(paths) => {
                        let fields: Vec<_> =
                            paths.iter().map(|path| Shown(&path.join(".")).to_string()).collect();
                        Err(format!("has a conflict in {}, because it {}", fields.join(", "), changed()))
                    }
                },
            };
            match text {
                Ok(Some(text)) => {
                    let change =
                        writing(text, &self.changes[*position].change, *keep, self.newest.get(id).is_some());
                    self.changes[*position] = NamedChange { name: id.to_string(), change };
                }
                Ok(None) => {}
                Err(problem) => conflicts.push((id.clone(), problem)),
            }
            if warnings.len() < MAX_WARNINGS {
                let text = format!("your change is merged, because {} {}", Shown(id), changed());
                warnings.push(Finding::warning(rule::OBJECTS_MERGED, text).at(id));
            }
        }
        if conflicts.is_empty() {
            Ok(OnNewest { changes: self.changes, read: Some(self.read), warnings })
        } else {
            Err(Conflict::Objects(conflicts).into())
        }
    }

    /// The document as the author meant it. Only the merged result is validated, because a colleague may have corrected a fault.
    fn sent(&self) -> Result<Arc<Index>, ObjectError> {
        let to_merge = self.overtaken.iter().filter(|it| it.way == Way::Merge);
        let to_merge = to_merge.map(|it| self.changes[it.position].clone()).collect();
        let mut own = resolve(to_merge, &[&self.read, &self.newest], &BTreeMap::new())?;
        // The rules may name a segment that the same write adds.
        let may_add = self.changes.iter().filter(|named| may_add(&named.change)).cloned().collect();
        let whole = resolve(may_add, &[&self.newest, &self.read], &BTreeMap::new())?;
        own.extend(whole.into_iter().filter(|(id, _)| self.newest.get(id).or(self.read.get(id)).is_none()));
        for (_, change) in &mut own {
            // The switch that an edit sets is an instruction, and is set on the merged result.
            if let Change::Reword(edit) = change {
                edit.active = None;
            }
        }
        let new = Forms::plain(Arc::new(self.read.edited(edits::edit(&self.read, &own)?)?));
        let changed = pins::Changed { new, warnings: Vec::new(), published: BTreeMap::new() };
        let edited = Edited::new(&Forms::plain(self.read.clone()), changed);
        // The merged text no longer shows that it comes from a form.
        refuse_unreadable_values(&edited, &own)?;
        Ok(edited.new)
    }
}

/// The name itself if no document has the object.
fn id_of(NamedChange { name, change }: &NamedChange, known: &[&Index]) -> Result<Id, ObjectError> {
    match objects::resolve(name, |id| known.iter().any(|index| index.get(id).is_some())) {
        Err(ObjectError::Unknown(_)) if may_add(change) => Ok(name.as_str().into()),
        Err(ObjectError::Unknown(_)) => {
            let segment = known.iter().find_map(|index| rules::find(index, name).ok());
            Ok(segment.unwrap_or_else(|| name.as_str().into()))
        }
        resolved => resolved,
    }
}

fn may_add(change: &ObjectChange) -> bool {
    match change {
        ObjectChange::Put(_) => change.intent() != Intent::Delete,
        ObjectChange::Edit(Edit { kind, .. }) => matches!(kind, EditKind::Create | EditKind::Text),
        ObjectChange::Merge(_) | ObjectChange::Delete | ObjectChange::AsInVersion(_) => false,
        ObjectChange::Switch(_) | ObjectChange::Stop(_) | ObjectChange::Resume => false,
    }
}

/// `None` if the change applies as it is.
fn way(change: &ObjectChange, id: &str, then: Option<&Index>, newest: &Index) -> Option<Way> {
    let is_daily = matches!(change, ObjectChange::Edit(Edit { kind: EditKind::Adjust, .. }));
    let is_restore = matches!(change, ObjectChange::AsInVersion(_));
    match then {
        None => (!is_daily).then_some(Way::ChooseUnread),
        Some(then) if !differs_in_value(then, newest, id) => None,
        Some(_) if is_daily && newest.get(id).is_some() => Some(Way::Repeat),
        Some(then) if is_restore || then.format() != newest.format() => Some(Way::Choose),
        Some(_) => Some(Way::Merge),
    }
}

/// The object with both people's changes, or the fields that conflict. `keep` decides those fields, and no others.
fn merged_text(
    id: &Id,
    read: &Index,
    mine: &Index,
    theirs: &Index,
    keep: Option<Side>,
) -> Result<String, Vec<Vec<String>>> {
    let (winner, loser) = match (merge(id, &Base::between(read, theirs, id), theirs, mine), keep) {
        (Merged::Sent, _) => return Ok(text_of(mine, id)),
        (Merged::Text(text), _) => return Ok(text),
        (Merged::Conflict(fields), None) => return Err(fields),
        (Merged::Conflict(_), Some(Side::Mine)) => (mine, theirs),
        (Merged::Conflict(_), Some(Side::Theirs)) => (theirs, mine),
    };
    let mut edited = ObjectValue::of(read, id).fields_changed_in(&ObjectValue::of(loser, id));
    // The loser gives up edits until the others fit.
    loop {
        let conflicts = match merge(id, &Base::of_edits(id, [&edited[..]]), loser, winner) {
            Merged::Sent => Vec::new(),
            Merged::Text(text) => return Ok(text),
            Merged::Conflict(fields) => fields,
        };
        let before = edited.len();
        edited.retain(|field| !conflicts.iter().any(|path| field.path.starts_with(path)));
        if edited.len() == before {
            return Ok(text_of(winner, id));
        }
    }
}

fn text_of(index: &Index, id: &str) -> String {
    index.get(id).map_or_else(|| "null".to_owned(), |object| index.text(object))
}

/// The change that gives an object this text, in place of the one that was `sent`.
fn writing(text: String, sent: &ObjectChange, keep: Option<Side>, exists: bool) -> ObjectChange {
    let is_deleted = text == "null";
    let edit = |json, active| ObjectChange::Edit(Edit { kind: EditKind::Text, json, active });
    match (sent, keep) {
        // An empty patch does nothing. A deletion would also reach the regions that still wait for the colleague's.
        _ if is_deleted && !exists => ObjectChange::Merge(Bytes::from_static(b"{}")),
        _ if is_deleted => ObjectChange::Put(text.into()),
        (_, Some(Side::Theirs)) => edit(text.into(), None),
        (ObjectChange::Edit(Edit { active, .. }), _) => edit(text.into(), *active),
        // To keep one's own fields is no reason to undo a colleague's switch.
        (_, Some(Side::Mine)) => edit(text.into(), None),
        (_, None) => ObjectChange::Put(text.into()),
    }
}
