//! Describes objects. Each answer has its freshness, because a node without a leader answers too.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use meridian_flags::objects::{Id, REST};
use meridian_flags::rules;
use meridian_model::state::Directory;
use meridian_model::{EnvironmentRef, Release};
use meridian_proto::admin_v2::{DescribeObjectsRequest, DescribeObjectsResponse};
use meridian_serve::grpc::lookup;
use meridian_serve::objects::listing::{self, LastChange};
use meridian_serve::objects::{Query, QuestionError, Source, words};
use meridian_serve::reviews::has_readers;
use tokio::time::Instant;
use tonic::Status;

use super::changes::Changes;
use super::{environments, history};
use crate::admin::caller::Caller;
use crate::admin::objects::{await_version, index, mark_elsewhere, show_authored, stored_document};
use crate::admin::releases::find_release;
use crate::{status, wire};

/// After this time, a list compares no further releases. The next request goes on.
const COMPARING_TIME: Duration = Duration::from_millis(250);

/// The same for a search, which follows each key that a person types.
const COMPARING_TIME_OF_SEARCH: Duration = Duration::from_millis(25);

/// A list waits no longer for the review of its document, because an operator may be looking for a kill switch.
const REVIEW_PATIENCE: Duration = Duration::from_millis(250);

#[derive(Default)]
pub(super) struct LastChanges {
    pub(super) by_id: HashMap<Id, LastChange>,
    pub(super) is_pending: bool,
}

pub(super) async fn describe_objects(
    caller: &Caller,
    request: DescribeObjectsRequest,
) -> Result<DescribeObjectsResponse, Status> {
    let base = request.base.clone().unwrap_or_default();
    let at = lookup::environment_name(&base.project, &base.environment)?;
    await_version(caller, &at, base.version).await?;
    let freshness = caller.freshness();
    let directory = &caller.view()?.directory;
    let mut response = if request.allow_empty && base.version == 0 && newest(caller, &at)?.is_none() {
        DescribeObjectsResponse::default()
    } else {
        Box::pin(describe_release(caller, directory, &at, find_release(caller, &at, base.version)?, request))
            .await?
    };
    response.freshness = Some(freshness);
    response.environment = Some(environments::with_details(directory, &at));
    response.rollout = directory.running_rollout(&at).map_or(0, |running| running.version);
    Ok(response)
}

/// `None` before the first release of an environment.
pub(super) fn newest(caller: &Caller, at: &EnvironmentRef) -> Result<Option<Arc<Release>>, Status> {
    let directory = &caller.view()?.directory;
    let head = directory.find_environment(at).map_err(|unknown| status::refusal(&unknown))?.head;
    Ok(directory.release(at, head).cloned())
}

async fn describe_release(
    caller: &Caller,
    directory: &Directory,
    at: &EnvironmentRef,
    release: Arc<Release>,
    request: DescribeObjectsRequest,
) -> Result<DescribeObjectsResponse, Status> {
    let objects = &caller.access().objects;
    let index = index(caller, &release).await?;
    let time = if request.search.is_empty() { COMPARING_TIME } else { COMPARING_TIME_OF_SEARCH };
    let is_list = request.id.is_empty();
    let (mut response, last) = if is_list {
        objects.count(Query::List, Source::Made);
        let rows = objects.rows(at, &release, index.clone()).await?;
        let has = |id: &str| id != REST && index.get(id).is_some();
        let last = last_changes(caller, directory, at, &release, has, index.objects().len(), time).await?;
        let page = move || listing::page(&request, &index, &rows, &last.by_id).map(|page| (page, last));
        objects.work(page).await??
    } else {
        objects.count(Query::Get, Source::Made);
        let id = rules::find(&index, &request.id).map_err(QuestionError::from)?;
        let last = last_changes(caller, directory, at, &release, |other| *other == *id, 1, time).await?;
        (objects.work(move || listing::one(&index, &id)).await??, last)
    };
    let load = async { stored_document(caller, &release).await.ok() };
    let key = (release.format, release.digest);
    let review = if has_readers(directory, at, release.format) {
        caller.access().reviews.review(at, key, REVIEW_PATIENCE, load).await.ok()
    } else {
        Some(Default::default())
    };
    response.faults_pending = review.is_none();
    let listed = response.base.get_or_insert_default();
    listed.release = Some(wire::release(&release));
    listed.regions = mark_elsewhere(caller, at, &release, &mut listed.objects).await?;
    if !is_list {
        show_authored(caller, at, &release, &mut listed.objects).await?;
    }
    for (object, additions) in listed.objects.iter().zip(&mut response.additions) {
        let fault = review.as_ref().and_then(|review| review.fault(&object.id));
        additions.fault = fault.map(|fault| fault.message.clone()).unwrap_or_default();
        additions.last_used_ms = caller.access().adoption.usage.last_use_ms(at, &object.id);
        additions.last_change = last.by_id.get(&*object.id).map(|LastChange { release, edit }| {
            let mut entry = history::entry(release);
            edit.as_str().clone_into(&mut entry.change);
            entry
        });
    }
    response.last_changes_pending = last.is_pending;
    response.form = words::form(release.format);
    Ok(response)
}

/// Follows the releases back from `newest` until it has found a change of all `count` wanted objects.
pub(super) async fn last_changes(
    caller: &Caller,
    directory: &Directory,
    at: &EnvironmentRef,
    newest: &Arc<Release>,
    is_wanted: impl Fn(&str) -> bool,
    count: usize,
    time: Duration,
) -> Result<LastChanges, Status> {
    let mut last = LastChanges::default();
    let mut deadline = None;
    let mut next = Some(newest);
    while let Some(release) = next
        && last.by_id.len() < count
    {
        next = directory.replaced_by(at, release);
        let changes = Changes::of(caller, directory, at, release);
        let changed = match changes.known() {
            Some(changed) => changed,
            None if *deadline.get_or_insert_with(|| Instant::now() + time) < Instant::now() => {
                last.is_pending = true;
                break;
            }
            // An old release that cannot be read must not hide the newest flags.
            None => match changes.all().await {
                Ok(Some(changed)) => changed,
                Ok(None) | Err(_) => break,
            },
        };
        for changed in &changed.first {
            if !last.by_id.contains_key(&changed.id) && is_wanted(&changed.id) {
                last.by_id
                    .insert(changed.id.clone(), LastChange { release: release.clone(), edit: changed.edit });
            }
        }
    }
    Ok(last)
}
