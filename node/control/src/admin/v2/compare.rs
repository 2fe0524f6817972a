//! Compares the objects of two environments by their rules, and prepares a copy.

use std::collections::BTreeSet;
use std::sync::Arc;

use meridian_flags::formats;
use meridian_flags::objects::{Id, Index};
use meridian_flags::rules::{self, Audience, Copied, OwnRules};
use meridian_model::{EnvironmentRef, Release, Role};
use meridian_proto::admin_v2::difference::Side;
use meridian_proto::admin_v2::{
    CompareObjectsRequest, CompareObjectsResponse, CopyRemark, Difference, Edit, edit,
};
use meridian_serve::grpc::lookup;
use meridian_serve::objects::QuestionError;
use meridian_serve::objects::listing::Row;
use meridian_serve::objects::questions::{self, MAX_ANSWER_BYTES, MAX_PAGE_SIZE};
use tonic::Status;

use super::changes::{Changes, index_if_any};
use super::environments;
use super::objects::newest;
use crate::admin::caller::Caller;
use crate::admin::objects::{authored, index};
use crate::admin::releases::find_release;

/// More than a person reads in one row.
const MAX_NEEDS: usize = 20;

/// A copy reads no more of the source's history, so that it stays within the time of a client's attempt. A rule that only
/// earlier versions have had then stays in the destination.
const MAX_HISTORY_VERSIONS: usize = 500;
const MAX_HISTORY_BYTES: u64 = 32 << 20;

pub(super) async fn compare_objects(
    caller: &Caller,
    request: CompareObjectsRequest,
) -> Result<CompareObjectsResponse, Status> {
    caller.has_in(Role::Reader, &request.to_project, &request.to_environment)?;
    let from_at = lookup::environment_name(&request.project, &request.environment)?;
    let to_at = lookup::environment_name(&request.to_project, &request.to_environment)?;
    questions::page(request.ids.len())?;
    // A copy must not take the flag from before the operator's last change. A node without a leader says its age.
    let _ = caller.handle().barrier(environments::CATCH_UP_TIMEOUT.min(caller.time_left())).await;
    let freshness = caller.freshness();
    let source = find_release(caller, &from_at, 0)?;
    let destination = newest(caller, &to_at)?;
    let to = match &destination {
        None => Arc::new(formats::empty_index(source.format)),
        Some(release) if release.format == source.format => index(caller, release).await?,
        Some(release) => {
            return Err(Status::invalid_argument(format!(
                "{from_at} has the format {}, and {to_at} has {}: compare environments of one format",
                source.format, release.format
            )));
        }
    };
    let from = index(caller, &source).await?;
    let objects = &caller.access().objects;
    let (mut named, mut copied) = (Vec::new(), Copied::default());
    if !request.ids.is_empty() {
        // A copy must not spread a stop, or take the rules below one for idle.
        let from = authored(caller, &from_at, &source).await?.unwrap_or_else(|| from.clone());
        let to = match &destination {
            Some(release) => authored(caller, &to_at, release).await?.unwrap_or_else(|| to.clone()),
            None => to.clone(),
        };
        let (names, sides) = (request.ids, [from.clone(), to.clone()]);
        let (ids, own) = objects.work(move || find(&sides[0], &sides[1], &names)).await??;
        let own = Box::pin(without_history(caller, &from_at, [&from, &to], own)).await?;
        let audience = if request.active { Audience::OfSource } else { Audience::OfDestination };
        named.clone_from(&ids);
        let copy = objects.work(move || rules::copy(&from, &to, &ids, &own, audience)).await?;
        copied = copy.map_err(|refused| Status::invalid_argument(refused.to_string()))?;
    }
    let mut response = objects.work(move || compare(&from, &to, &named, copied)).await??;
    response.source_version = source.version;
    response.destination_version = destination.map_or(0, |release| release.version);
    response.format = source.format.to_string();
    response.freshness = Some(freshness);
    Ok(response)
}

/// The ids of these names, and the rules that only the destination has now. This blocks.
fn find(from: &Index, to: &Index, names: &[String]) -> Result<(Vec<Id>, OwnRules), QuestionError> {
    let ids = names.iter().map(|name| rules::find(from, name)).collect::<Result<BTreeSet<_>, _>>()?;
    let ids: Vec<_> = ids.into_iter().collect();
    let own = OwnRules::new(from, to, &ids);
    Ok((ids, own))
}

/// Takes the rules out of `own` that earlier versions of the source have had.
async fn without_history(
    caller: &Caller,
    at: &EnvironmentRef,
    [from, to]: [&Arc<Index>; 2],
    mut own: OwnRules,
) -> Result<OwnRules, Status> {
    let directory = &caller.view()?.directory;
    let releases: Vec<&Arc<Release>> = directory.releases(at, 0..u64::MAX).rev().collect();
    let (mut versions, mut bytes) = (0, 0);
    for release in releases {
        if own.is_empty() || versions == MAX_HISTORY_VERSIONS || bytes > MAX_HISTORY_BYTES {
            break;
        }
        let changes = Changes::of(caller, directory, at, release);
        let may_differ =
            changes.known().is_none_or(|known| known.first.iter().any(|it| own.concerns(&it.id)));
        let Some(old) = changes.old.filter(|old| may_differ && old.format == from.format()) else { continue };
        versions += 1;
        bytes += old.size_bytes;
        let Some(old) = index_if_any(caller, old, Some(from.clone())).await? else { continue };
        let to = to.clone();
        own = caller.access().objects.work(move || own.without(&old, &to)).await?;
    }
    Ok(own)
}

/// Compares all objects if none is `named`. This blocks.
fn compare(
    from: &Index,
    to: &Index,
    named: &[Id],
    copied: Copied,
) -> Result<CompareObjectsResponse, QuestionError> {
    let pair = |id: &Id| [Some(id.clone()), rules::counterpart(from, to, id)];
    let mut pairs: Vec<_> = if named.is_empty() {
        from.objects().iter().map(|object| pair(&object.id)).collect()
    } else {
        named.iter().map(pair).collect()
    };
    let mut response = CompareObjectsResponse::default();
    if named.is_empty() {
        let paired: BTreeSet<_> = pairs.iter().filter_map(|[_, other]| other.clone()).collect();
        let unpaired = to.objects().iter().filter(|object| !paired.contains(&object.id));
        pairs.extend(unpaired.map(|object| [None, Some(object.id.clone())]));
    }
    response.differing = copied.differing.iter().map(ToString::to_string).collect();
    for (id, text) in copied.changes {
        let mut copy = Edit::default();
        (copy.id, copy.content) = (id.to_string(), Some(edit::Content::Text(text)));
        response.copies.push(copy);
    }
    for (id, rules::Remark { kind, text }) in copied.remarks {
        let mut remark = CopyRemark::default();
        (remark.id, remark.kind, remark.text) = (id.to_string(), kind.as_str().to_owned(), text);
        response.remarks.push(remark);
    }
    let compared = pairs.len();
    pairs.retain(|[id, _]| !id.as_ref().is_some_and(|id| rules::alike(from, to, id)));
    response.total = pairs.len() as u32;
    response.alike = (compared - pairs.len()) as u32;
    response.differences =
        pairs.into_iter().take(MAX_PAGE_SIZE).map(|ids| difference(from, to, ids)).collect();
    questions::fit(response, &mut { MAX_ANSWER_BYTES })
}

/// The two environments may give a segment different ids. The difference has that of the source.
fn difference(from: &Index, to: &Index, [source, destination]: [Option<Id>; 2]) -> Difference {
    let mut difference = Difference::default();
    [difference.destination, difference.source] = [(to, &destination), (from, &source)].map(|(index, id)| {
        let object = index.get(id.as_ref()?)?;
        let row = Row::of(index, object);
        difference.id = object.id.to_string();
        difference.name = row.name;
        row.role.clone_into(&mut difference.role);
        let mut side = Side::default();
        side.summary = row.summary;
        side.enabled = object.enabled;
        Some(side)
    });
    let Some(id) = &source else { return difference };
    let used = from.indirectly_from(&[id], |_| true).into_iter().map(|reference| &reference.to);
    let missing: BTreeSet<_> =
        used.filter(|id| from.get(id).is_some() && rules::counterpart(from, to, id).is_none()).collect();
    difference.needs = missing.into_iter().take(MAX_NEEDS).map(ToString::to_string).collect();
    difference
}
