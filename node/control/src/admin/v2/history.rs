//! Lists releases with their origins and changed ids, or the releases that changed one object.

use meridian_flags::description::Values;
use meridian_flags::objects::{Id, ObjectError};
use meridian_flags::rules;
use meridian_model::facts::{Action, ChangedId, ChangedIds};
use meridian_model::pin::names;
use meridian_model::{Release, Version};
use meridian_proto::admin_v2::{HistoryEntry, HistoryRequest, HistoryResponse};
use meridian_serve::grpc::lookup;
use meridian_serve::objects::QuestionError;
use meridian_serve::objects::changes::Explanation;
use tonic::Status;

use super::changes::{Changes, index_if_any};
use super::wire;
use crate::admin::caller::Caller;
use crate::admin::objects::await_version;
use crate::admin::page_size;
use crate::status;

/// Each one reads and indexes a document.
const MAX_COMPARISONS: usize = 20;

/// A page of larger documents ends sooner, so that it stays within the time of a client's attempt.
const MAX_COMPARED_BYTES: u64 = 8 << 20;

/// A list of all releases compares only smaller documents, unless the request asks for descriptions.
const MAX_UNASKED_BYTES: u64 = 256 << 10;

/// More do not fit into a row or a message.
pub(super) const MAX_DESCRIPTIONS: usize = 5;

/// What one page has compared.
#[derive(Default)]
pub(super) struct Budget {
    comparisons: usize,
    bytes: u64,
    /// The last release that fitted.
    admitted: Option<Version>,
}

impl Budget {
    /// A release takes once, so that each page gets past its first release.
    pub(super) fn take(&mut self, release: &Release) -> bool {
        let has_capacity = self.comparisons < MAX_COMPARISONS && self.bytes < MAX_COMPARED_BYTES;
        if has_capacity && self.admitted != Some(release.version) {
            self.comparisons += 1;
            self.bytes += release.size_bytes;
            self.admitted = Some(release.version);
        }
        self.admitted == Some(release.version)
    }
}

/// The object that a history is about.
enum Subject {
    Id(String),
    /// The newest document lacks the object, so the name may be of any type.
    Name(String),
    /// A flag inside an entry of plain JSON. Releases record only that entry.
    Nested {
        id: Id,
        owner: Id,
    },
}

impl Subject {
    fn find(&self, changed: &ChangedIds) -> Option<ChangedId> {
        let found = changed.first.iter().find(|changed| match self {
            Self::Id(id) => *changed.id == **id,
            Self::Name(name) => names(name, &changed.id),
            Self::Nested { owner, .. } => changed.id == *owner,
        });
        found.cloned()
    }
}

pub(super) async fn history(caller: &Caller, request: HistoryRequest) -> Result<HistoryResponse, Status> {
    let at = lookup::environment_name(&request.project, &request.environment)?;
    if request.with_descriptions {
        await_version(caller, &at, request.before_version.saturating_sub(1)).await?;
    }
    let mut response = HistoryResponse::default();
    response.freshness = Some(caller.freshness());
    let directory = &caller.view()?.directory;
    let head = directory.find_environment(&at).map_err(|unknown| status::refusal(&unknown))?.head;
    response.oldest_version =
        directory.releases(&at, 0..Version::MAX).next().map_or(0, |oldest| oldest.version);
    let subject = match directory.release(&at, head) {
        _ if request.object.is_empty() => None,
        Some(newest) => Some(resolve(caller, newest, request.object.clone()).await?),
        None => Some(Subject::Name(request.object.clone())),
    };
    let end = if request.before_version == 0 { Version::MAX } else { request.before_version };
    let mut budget = Budget::default();
    for release in directory.releases(&at, 0..end).rev().collect::<Vec<_>>() {
        let changes = Changes::of(caller, directory, &at, release);
        let listed = match &subject {
            _ if response.entries.len() == page_size(request.limit) => Listed::NextPage,
            None => Listed::Entry(Box::new(entry_with_ids(&changes, &request, &mut budget).await?)),
            Some(subject) => entry_about(&changes, subject, &request, &mut budget).await?,
        };
        match listed {
            Listed::Entry(entry) => response.entries.push(*entry),
            Listed::Unchanged => {}
            Listed::NextPage => {
                response.next_before_version = release.version + 1;
                break;
            }
        }
    }
    response.id = match subject {
        Some(Subject::Id(id) | Subject::Name(id)) => id,
        Some(Subject::Nested { id, .. }) => id.to_string(),
        None => String::new(),
    };
    Ok(response)
}

async fn resolve(caller: &Caller, newest: &Release, name: String) -> Result<Subject, Status> {
    let Some(index) = index_if_any(caller, newest, None).await? else { return Ok(Subject::Name(name)) };
    match rules::find(&index, &name) {
        Ok(id) if let Some(owner) = index.owner(&id) => Ok(Subject::Nested { id, owner }),
        Ok(id) => Ok(Subject::Id(id.to_string())),
        Err(ObjectError::Unknown(_)) => Ok(Subject::Name(name)),
        Err(error) => Err(QuestionError::Object(error).into()),
    }
}

async fn entry_with_ids(
    changes: &Changes<'_>,
    request: &HistoryRequest,
    budget: &mut Budget,
) -> Result<HistoryEntry, Status> {
    let release = changes.release;
    let mut changed = release.provenance.changed.as_deref().cloned();
    let is_worthwhile = request.with_descriptions || release.size_bytes <= MAX_UNASKED_BYTES;
    if changed.is_none() && is_worthwhile && budget.take(release) {
        changed = changes.all().await?.map(|all| ChangedIds::new(0, &all.first));
    }
    let mut entry = entry(release);
    if let Some(changed) = changed {
        entry.changed = changed.first.iter().map(|changed| changed.id.to_string()).collect();
        entry.changed_total = Some(changed.total);
        let count = if request.with_descriptions { MAX_DESCRIPTIONS.min(changed.first.len()) } else { 0 };
        for changed in &changed.first[..count] {
            let changed = &changes.narrowed(changed);
            entry.descriptions.push(match changes.known_description(&changed.id, values(request)) {
                Some(known) => known,
                None if budget.take(release) => changes.description(changed, values(request)).await,
                None => changes.outline(changed),
            });
        }
    }
    Ok(entry)
}

async fn entry_about(
    changes: &Changes<'_>,
    subject: &Subject,
    request: &HistoryRequest,
    budget: &mut Budget,
) -> Result<Listed, Status> {
    let release = changes.release;
    // The lower release of a switch during a rollout stands for both.
    if release.provenance.twin.is_some_and(|twin| twin < release.version) {
        return Ok(Listed::Unchanged);
    }
    // An incomplete record suffices for an object that it names.
    let mut found = release.provenance.changed.as_deref().and_then(|recorded| subject.find(recorded));
    if found.is_none() {
        let all = match changes.known() {
            None if !budget.take(release) => return Ok(Listed::NextPage),
            None => changes.all().await?,
            known => known,
        };
        found = all.as_deref().and_then(|all| subject.find(all));
        if all.is_some() && found.is_none() {
            return Ok(Listed::Unchanged);
        }
    }
    let mut entry = entry(release);
    entry.previous_version = changes.old.map_or(0, |old| old.version);
    found.as_ref().map_or("unknown", |changed| changed.edit.as_str()).clone_into(&mut entry.change);
    let explained = match subject {
        Subject::Nested { id, .. } => found.and(Some(id.clone())),
        Subject::Id(_) | Subject::Name(_) if request.with_words || request.with_descriptions => {
            found.map(|changed| changed.id)
        }
        Subject::Id(_) | Subject::Name(_) => None,
    };
    if let Some(id) = explained {
        release.provenance.action(&id).map_or("", Action::as_str).clone_into(&mut entry.action);
        let explanation = match changes.known_explanation(&id) {
            None if !budget.take(release) => return Ok(Listed::NextPage),
            None => changes.explanation(&id).await?,
            known => known,
        };
        if let Some(Explanation { edit: Some(edit), words }) = explanation.as_deref() {
            edit.as_str().clone_into(&mut entry.change);
            [entry.before, entry.after] = words.clone();
            if request.with_descriptions {
                entry.descriptions.push(match changes.known_description(&id, values(request)) {
                    Some(known) => known,
                    None if budget.take(release) => {
                        changes.description(&ChangedId { id, edit: *edit }, values(request)).await
                    }
                    None => return Ok(Listed::NextPage),
                });
            }
        } else if explanation.is_some() && matches!(subject, Subject::Nested { .. }) {
            return Ok(Listed::Unchanged);
        }
    }
    Ok(Listed::Entry(Box::new(entry)))
}

/// The messages of `audit tail` ask for descriptions without words, because they reach chats.
fn values(request: &HistoryRequest) -> Values {
    if request.with_words { Values::Shown } else { Values::Hidden }
}

enum Listed {
    Entry(Box<HistoryEntry>),
    /// The release has not changed the object.
    Unchanged,
    NextPage,
}

pub(super) fn entry(release: &Release) -> HistoryEntry {
    let mut entry = HistoryEntry::default();
    entry.release = Some(crate::wire::release(release));
    entry.set_origin(wire::origin(release.provenance.origin));
    entry.reason.clone_from(&release.provenance.reason);
    entry.twin = release.provenance.twin.unwrap_or(0);
    entry.is_staged = release.provenance.is_staged;
    entry
}
