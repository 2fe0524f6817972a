//! Lists releases with their origins and changed ids. Where a release has not recorded them, two indexes tell.

use std::sync::Arc;

use meridian_flags::objects::{self, Index, ObjectError, ObjectValue, edit_between};
use meridian_model::facts::{ChangedIds, ObjectEdit};
use meridian_model::pin::names;
use meridian_model::state::Directory;
use meridian_model::{EnvironmentRef, Release, Version};
use meridian_proto::admin_v2::{HistoryEntry, HistoryRequest, HistoryResponse};
use meridian_replication::platform::offload;
use meridian_serve::grpc::lookup;
use meridian_serve::objects::{QuestionError, words};
use tonic::Status;

use super::wire;
use crate::admin::caller::Caller;
use crate::admin::objects::index;
use crate::admin::page_size;
use crate::status;

/// Each one reads and indexes a document.
const MAX_COMPARISONS: usize = 20;

/// A page of larger documents ends sooner, so that it stays within the time of a client's attempt.
const MAX_COMPARED_BYTES: u64 = 8 << 20;

/// A list of all releases compares only smaller documents, because the operator has not asked what changed.
const MAX_UNASKED_BYTES: u64 = 256 << 10;

/// What one page may still compare.
struct Budget {
    comparisons: usize,
    bytes: u64,
}

impl Budget {
    fn take(&mut self, release: &Release) -> bool {
        let has_room = self.comparisons < MAX_COMPARISONS && self.bytes < MAX_COMPARED_BYTES;
        self.comparisons += 1;
        self.bytes += release.size_bytes;
        has_room
    }
}

pub(super) async fn history(caller: &Caller, request: HistoryRequest) -> Result<HistoryResponse, Status> {
    let at = lookup::environment_name(&request.project, &request.environment)?;
    let mut response = HistoryResponse::default();
    response.freshness = Some(caller.freshness());
    let directory = &caller.view()?.directory;
    let head = directory.find_environment(&at).map_err(|unknown| status::refusal(&unknown))?.head;
    response.oldest_version =
        directory.releases(&at, 0..Version::MAX).next().map_or(0, |oldest| oldest.version);
    response.id = match directory.release(&at, head).filter(|_| !request.object.is_empty()) {
        Some(newest) => resolve(caller, newest, request.object).await?,
        None => request.object,
    };
    let end = if request.before_version == 0 { Version::MAX } else { request.before_version };
    let mut budget = Budget { comparisons: 0, bytes: 0 };
    for release in Vec::from_iter(directory.releases(&at, 0..end).rev()) {
        let listed = match &*response.id {
            _ if response.entries.len() == page_size(request.limit) => Listed::NextPage,
            "" => {
                Listed::Entry(Box::new(entry_with_ids(caller, directory, &at, release, &mut budget).await?))
            }
            object => {
                entry_about(caller, directory, &at, release, object, request.with_words, &mut budget).await?
            }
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
    Ok(response)
}

/// The id of a name in the newest document. The name of a deleted object stays as it is.
async fn resolve(caller: &Caller, newest: &Release, name: String) -> Result<String, Status> {
    let Some(index) = index_if_any(caller, newest).await? else { return Ok(name) };
    match objects::resolve(&name, |id| index.get(id).is_some()) {
        Ok(id) => Ok(id.to_string()),
        Err(ObjectError::Unknown(_)) => Ok(name),
        Err(error) => Err(QuestionError::Object(error).into()),
    }
}

async fn entry_with_ids(
    caller: &Caller,
    directory: &Directory,
    at: &EnvironmentRef,
    release: &Release,
    budget: &mut Budget,
) -> Result<HistoryEntry, Status> {
    let mut changed = release.provenance.changed.clone();
    if changed.is_none()
        && release.size_bytes <= MAX_UNASKED_BYTES
        && budget.take(release)
        && let Some([old, new]) = indexes(caller, directory, at, release).await?
    {
        let compared = offload(move || ChangedIds::new(0, &objects::changed_ids(&old, &new)));
        changed = Some(Arc::new(compared.await.map_err(|_| status::stopping())?));
    }
    let mut entry = entry(release);
    if let Some(changed) = changed {
        entry.changed = changed.first.iter().map(|changed| changed.id.to_string()).collect();
        entry.changed_total = Some(changed.total);
    }
    Ok(entry)
}

async fn entry_about(
    caller: &Caller,
    directory: &Directory,
    at: &EnvironmentRef,
    release: &Release,
    object: &str,
    with_words: bool,
    budget: &mut Budget,
) -> Result<Listed, Status> {
    // The lower release of a switch during a rollout stands for both.
    if release.provenance.twin.is_some_and(|twin| twin < release.version) {
        return Ok(Listed::Unchanged);
    }
    let recorded = release.provenance.changed.as_deref();
    let found = recorded.and_then(|changed| changed.first.iter().find(|changed| names(object, &changed.id)));
    let mut entry = entry(release);
    entry.previous_version = directory.replaced_by(at, release).map_or(0, |old| old.version);
    found.map_or("unknown", |changed| changed.edit.as_str()).clone_into(&mut entry.change);
    match (found, recorded) {
        (Some(_), _) if !with_words => {}
        (None, Some(changed)) if changed.is_complete() => return Ok(Listed::Unchanged),
        _ if !budget.take(release) => return Ok(Listed::NextPage),
        _ => {
            if let Some([old, new]) = indexes(caller, directory, at, release).await? {
                let object = found.map_or(object, |changed| &changed.id).to_owned();
                let compared = offload(move || edit_of(&object, &old, &new));
                match compared.await.map_err(|_| status::stopping())? {
                    Some((edit, words)) => {
                        edit.as_str().clone_into(&mut entry.change);
                        [entry.before, entry.after] = words;
                    }
                    None if found.is_none() => return Ok(Listed::Unchanged),
                    None => {}
                }
            }
        }
    }
    Ok(Listed::Entry(Box::new(entry)))
}

/// The document that a release has replaced, and its own. `None` if one of them is gone or has no index.
pub(super) async fn indexes(
    caller: &Caller,
    directory: &Directory,
    at: &EnvironmentRef,
    release: &Release,
) -> Result<Option<[Arc<Index>; 2]>, Status> {
    let floor = directory.environment(at).map_or(0, |environment| environment.version_floor);
    let old = match directory.replaced_by(at, release) {
        Some(old) => index_if_any(caller, old).await?,
        None if release.version == 1 || release.version == floor => {
            Some(Arc::new(Index::empty(release.format)))
        }
        None => None,
    };
    Ok(old.zip(index_if_any(caller, release).await?).map(<[_; 2]>::from))
}

async fn index_if_any(caller: &Caller, release: &Release) -> Result<Option<Arc<Index>>, Status> {
    match index(caller, release).await {
        Err(refused) if status::details(&refused).reason == meridian_proto::reason::TOO_MANY_OBJECTS => {
            Ok(None)
        }
        index => index.map(Some),
    }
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
    entry
}

/// What happened to an object, and who got what before and after.
fn edit_of(object: &str, old: &Index, new: &Index) -> Option<(ObjectEdit, [String; 2])> {
    let id = objects::resolve(object, |id| old.get(id).or(new.get(id)).is_some()).ok()?;
    let is_changed = old.differs(new, &id) && ObjectValue::of(old, &id) != ObjectValue::of(new, &id);
    is_changed.then(|| (edit_between(old, new, &id), words::before_and_after(old, new, &id)))
}
