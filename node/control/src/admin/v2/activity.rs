//! Searches the audit log of a project, newest first, and describes the versions of the records that it returns.

mod event;

use std::ops::RangeInclusive;

use meridian_api::released_texts::operator_message;
use meridian_flags::description::Values;
use meridian_model::facts::Origin;
use meridian_model::state::Directory;
use meridian_model::{EnvironmentRef, Name, Release, Version};
use serde::Serialize;
use tonic::Status;

use self::event::Event;
use super::changes::Changes;
use super::history::{Budget, MAX_DESCRIPTIONS};
use super::wire;
use crate::admin::audit::is_shown;
use crate::admin::caller::Caller;

const PAGE_SIZE: usize = 25;

/// Keeps a search that finds nothing within milliseconds.
const MAX_SEARCHED_RECORDS: usize = 10_000;

/// For a search that names one change or rollout.
const MAX_DESCRIPTIONS_OF_ONE: usize = 100;

/// Each text is in lower case, and matches if the row's has it as a part.
pub(crate) struct Search {
    pub(crate) environment: Option<Name>,
    pub(crate) change: Option<u64>,
    /// The version that has begun it.
    pub(crate) rollout: Option<Version>,
    pub(crate) flag: String,
    pub(crate) author: String,
    pub(crate) message: String,
    pub(crate) times_ms: RangeInclusive<u64>,
    /// The newest record to look at.
    pub(crate) from: u64,
}

#[derive(Serialize)]
pub(crate) struct Row {
    #[serde(flatten)]
    event: Event,
    /// `None` unless the record has made a version, and the history still has that.
    release: Option<Described>,
}

#[derive(Serialize)]
struct Described {
    origin: Option<String>,
    is_staged: bool,
    #[serde(flatten)]
    changed: Changed,
    /// For a switch during a rollout: what it did in the regions that had the earlier version, if that differs.
    elsewhere: Option<Changed>,
}

#[derive(Serialize)]
struct Changed {
    previous_version: Option<Version>,
    /// The first of them.
    objects: Vec<Object>,
    total: u32,
}

#[derive(Serialize, PartialEq)]
struct Object {
    id: String,
    change: &'static str,
    description: String,
}

/// A page also ends when it has compared enough documents, so it can be empty and still have a next one.
#[derive(Default, Serialize)]
pub(crate) struct Page {
    rows: Vec<Row>,
    next: Option<u64>,
}

/// Why a page ends before a record.
enum Halt {
    /// It has compared enough documents.
    Spent,
    Failed(Status),
}

impl From<Status> for Halt {
    fn from(status: Status) -> Self {
        Self::Failed(status)
    }
}

pub(crate) async fn search(caller: &Caller, project: &Name, search: &Search) -> Result<Page, Status> {
    let directory = &caller.view()?.directory;
    let (mut page, mut budget) = (Page::default(), Budget::default());
    let records = directory.audit(0).rev().skip_while(|(sequence, _)| *sequence > search.from);
    let records: Vec<_> = records.take(MAX_SEARCHED_RECORDS + 1).collect();
    for (position, (sequence, link)) in records.into_iter().enumerate() {
        if page.rows.len() == PAGE_SIZE || position == MAX_SEARCHED_RECORDS {
            page.next = Some(sequence);
            break;
        }
        let record = is_shown(caller, directory, Some(project), sequence, link).then(|| link.record().ok());
        let Some(event) = record.flatten().and_then(Event::of) else { continue };
        match search.row(caller, directory, project, event, &mut budget).await {
            Ok(row) => page.rows.extend(row),
            Err(Halt::Failed(status)) => return Err(status),
            Err(Halt::Spent) => {
                page.next = Some(sequence);
                break;
            }
        }
    }
    Ok(page)
}

fn has(text: &str, part: &str) -> bool {
    part.is_empty() || text.to_lowercase().contains(part)
}

/// The environment of an event, unless that was purged. Another one of its name has other changes and versions.
fn environment_of(directory: &Directory, project: &Name, event: &Event) -> Option<EnvironmentRef> {
    let at =
        EnvironmentRef { project: project.clone(), environment: event.environment.as_ref()?.parse().ok()? };
    (directory.environment(&at)?.created_at_ms <= event.time_ms).then_some(at)
}

/// The words of the person who has made a release.
fn own_words(release: &Release) -> &str {
    let Release { message, provenance, rollback_of, .. } = release;
    let is_of_objects = match provenance.origin {
        Some(Origin::Objects) => true,
        Some(Origin::Rollback) => rollback_of.is_none(),
        _ => false,
    };
    match (provenance.reason.as_str(), is_of_objects) {
        ("", true) => operator_message(message),
        ("", false) => message,
        (reason, _) => reason,
    }
}

impl Search {
    async fn row(
        &self,
        caller: &Caller,
        directory: &Directory,
        project: &Name,
        mut event: Event,
        budget: &mut Budget,
    ) -> Result<Option<Row>, Halt> {
        let at = environment_of(directory, project, &event);
        let release = at.as_ref().zip(event.version).and_then(|(at, version)| directory.release(at, version));
        // The release has the whole message, where the record has its beginning and a digest.
        if let Some(release) = release.filter(|_| event.change.is_none() && event.rollout.is_none()) {
            event.what.clear();
            own_words(release).clone_into(&mut event.reason);
        }
        if !self.fits(&event) || at.is_none() && self.names_one() {
            return Ok(None);
        }
        let is_named = self.flag.is_empty() || event.ids.iter().any(|id| self.names(id));
        let Some((at, release)) = at.as_ref().zip(release) else {
            // The history has dropped the version, but its message may name the flag.
            let is_in_text = event.version.is_some() && has(&event.what, &self.flag);
            return Ok((is_named || is_in_text).then_some(Row { event, release: None }));
        };
        let twin = release.provenance.twin.and_then(|twin| directory.release(at, twin));
        let mut sides = Vec::new();
        for side in [release].into_iter().chain(twin) {
            // Both count as one, so that each page gets past its first record.
            let may_compare = || budget.take(release);
            sides.push(self.changed(&Changes::of(caller, directory, at, side), &event, may_compare).await?);
        }
        if !is_named && sides.iter().all(|side| side.objects.is_empty()) {
            return Ok(None);
        }
        let changed = sides.remove(0);
        let described = Described {
            origin: meridian_api::views::origin_name(wire::origin(release.provenance.origin)),
            is_staged: release.provenance.is_staged,
            elsewhere: sides.pop().filter(|it| !it.objects.is_empty() && it.objects != changed.objects),
            changed,
        };
        Ok(Some(Row { event, release: Some(described) }))
    }

    /// The type in an id counts only if the search has one, because most letters would otherwise match all flags.
    fn names(&self, id: &str) -> bool {
        let name = id.split_once('/').filter(|_| !self.flag.contains('/')).map_or(id, |(_, name)| name);
        has(name, &self.flag)
    }

    fn names_one(&self) -> bool {
        self.change.is_some() || self.rollout.is_some()
    }

    /// Judges all but the flag, which may need a comparison of documents.
    fn fits(&self, event: &Event) -> bool {
        self.environment.as_ref().is_none_or(|name| event.environment.as_deref() == Some(name.as_str()))
            && self.change.is_none_or(|number| event.change == Some(number))
            && self.rollout.is_none_or(|version| [event.rollout, event.version].contains(&Some(version)))
            && self.times_ms.contains(&event.time_ms)
            && event.people().iter().any(|name| has(name, &self.author))
            && [&event.reason, &event.what, event.title].into_iter().any(|text| has(text, &self.message))
    }

    /// A queued change may share its release with others, and has only its own objects.
    async fn changed(
        &self,
        changes: &Changes<'_>,
        event: &Event,
        mut may_compare: impl FnMut() -> bool,
    ) -> Result<Changed, Halt> {
        let all = match changes.known() {
            None if !may_compare() => return Err(Halt::Spent),
            None => changes.all().await?.or_else(|| changes.release.provenance.changed.clone()),
            known => known,
        };
        let is_shared = event.change.is_some();
        let own = all.iter().flat_map(|all| &all.first).map(|changed| changes.narrowed(changed));
        let own: Vec<_> = own.filter(|it| !is_shared || event.ids.iter().any(|id| **id == *it.id)).collect();
        let total = if is_shared { event.object_count } else { all.map_or(0, |all| all.total) };
        let limit = if self.names_one() { MAX_DESCRIPTIONS_OF_ONE } else { MAX_DESCRIPTIONS };
        let mut objects = Vec::new();
        for changed in own.into_iter().filter(|changed| self.names(&changed.id)).take(limit) {
            let description = match changes.known_description(&changed.id, Values::Shown) {
                Some(known) => known,
                None if may_compare() => changes.description(&changed, Values::Shown).await,
                None => return Err(Halt::Spent),
            };
            objects.push(Object { id: changed.id.to_string(), change: changed.edit.as_str(), description });
        }
        Ok(Changed { previous_version: changes.old.map(|old| old.version), objects, total })
    }
}
