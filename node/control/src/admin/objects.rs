//! Questions about objects. They are answered from the newest release, because the next change is made on it.

use std::sync::Arc;

use meridian_flags::objects::Index;
use meridian_flags::pins::Hidden;
use meridian_model::{Document, EnvironmentRef, Release, Version};
use meridian_proto::admin::{
    GetObjectsRequest, GetObjectsResponse, ListObjectsRequest, ListObjectsResponse, ListReferencesRequest,
    ListReferencesResponse, Object,
};
use meridian_serve::grpc::lookup;
use meridian_serve::objects::QuestionError;
use meridian_serve::objects::answers::Question;
use tonic::{Code, Status};

use super::caller::Caller;
use super::releases::find_release;
use crate::{restored, status, wire};

pub(super) async fn list_objects(
    caller: &Caller,
    request: ListObjectsRequest,
) -> Result<ListObjectsResponse, Status> {
    let at = lookup::environment_name(&request.project, &request.environment)?;
    let (release, mut answer) = ask(caller, &at, request.version, request).await?;
    let regions = mark_elsewhere(caller, &at, &release, &mut answer.objects).await?;
    Ok(ListObjectsResponse { release: Some(wire::release(&release)), regions, ..answer })
}

pub(super) async fn get_objects(
    caller: &Caller,
    request: GetObjectsRequest,
) -> Result<GetObjectsResponse, Status> {
    let at = lookup::environment_name(&request.project, &request.environment)?;
    let (release, mut answer) = ask(caller, &at, request.version, request).await?;
    mark_elsewhere(caller, &at, &release, &mut answer.objects).await?;
    show_authored(caller, &at, &release, &mut answer.objects).await?;
    Ok(GetObjectsResponse { release: Some(wire::release(&release)), ..answer })
}

/// Gives the objects their authored texts, because operators edit those. The other fields tell what is served.
pub(super) async fn show_authored(
    caller: &Caller,
    at: &EnvironmentRef,
    release: &Release,
    objects: &mut [Object],
) -> Result<(), Status> {
    let Some(authored) = authored(caller, at, release).await? else { return Ok(()) };
    let ids: Vec<_> = objects.iter().map(|object| object.id.clone()).collect();
    let read = move || ids.iter().map(|id| Some(authored.text(authored.get(id)?))).collect::<Vec<_>>();
    for (object, text) in objects.iter_mut().zip(caller.access().objects.work(read).await?) {
        if let Some(text) = text.filter(|_| !object.text.is_empty()) {
            object.text = text.into();
        }
    }
    Ok(())
}

/// The document of a release without the stops that are in force. `None` if the environment has none.
pub(super) async fn authored(
    caller: &Caller,
    at: &EnvironmentRef,
    release: &Release,
) -> Result<Option<Arc<Index>>, Status> {
    let pins: Vec<_> = caller.view()?.directory.pins(at).map(|(number, pin)| (number, pin.clone())).collect();
    if pins.iter().all(|(_, pin)| pin.stop.is_none()) {
        return Ok(None);
    }
    let served = index(caller, release).await?;
    let (cache, version, digest) = (caller.access().objects.clone(), release.version, release.digest);
    let lift = move || {
        cache.authored(digest, &served, Hidden::in_release(&served, version, &pins, &Default::default()))
    };
    Ok(Some(caller.access().objects.work(lift).await?.map_err(QuestionError::from)?))
}

pub(super) async fn list_references(
    caller: &Caller,
    request: ListReferencesRequest,
) -> Result<ListReferencesResponse, Status> {
    let at = lookup::environment_name(&request.project, &request.environment)?;
    let (release, answer) = ask(caller, &at, request.version, request).await?;
    Ok(ListReferencesResponse { release: Some(wire::release(&release)), ..answer })
}

pub(super) async fn index(caller: &Caller, release: &Release) -> Result<Arc<Index>, Status> {
    index_like(caller, release, None).await
}

/// `similar` only saves time.
pub(super) async fn index_like(
    caller: &Caller,
    release: &Release,
    similar: Option<Arc<Index>>,
) -> Result<Arc<Index>, Status> {
    let objects = &caller.access().objects;
    objects.index_with((release.format, release.digest), similar, stored_document(caller, release)).await
}

pub(super) async fn stored_document(caller: &Caller, release: &Release) -> Result<Document, Status> {
    let kept = caller.handle().document(release).await.map_err(|error| status::read(&error))?;
    // Releases of two formats can share their bytes.
    let kept = kept.map(|document| Document { format: release.format, ..document });
    kept.ok_or_else(|| Status::unavailable("the version has just been dropped from the history: try again"))
}

async fn ask<Q: Question>(
    caller: &Caller,
    at: &EnvironmentRef,
    version: Version,
    question: Q,
) -> Result<(Arc<Release>, Q::Answer), Status> {
    await_version(caller, at, version).await?;
    let release = find_release(caller, at, version)?;
    let objects = &caller.access().objects;
    let answer = objects.answer(question, (release.format, release.digest), index(caller, &release)).await;
    match (answer, restored::preface(&caller.view()?.directory, at)) {
        (Err(error), Some(preface)) if error.code() == Code::NotFound => Err(Status::with_details(
            error.code(),
            preface + error.message(),
            error.details().to_vec().into(),
        )),
        (answer, _) => Ok((release, answer?)),
    }
}

/// Catches up with the leader if the client names a version that this node does not have yet.
pub(super) async fn await_version(
    caller: &Caller,
    at: &EnvironmentRef,
    version: Version,
) -> Result<(), Status> {
    if caller.view()?.directory.head(at) < version {
        caller.barrier().await?;
    }
    Ok(())
}

/// Marks the switches that differ where the rollout of this release has not arrived. Returns the regions
/// where it has.
pub(super) async fn mark_elsewhere(
    caller: &Caller,
    at: &EnvironmentRef,
    release: &Release,
    objects: &mut [Object],
) -> Result<Vec<String>, Status> {
    let view = caller.view()?;
    let rollout = view
        .directory
        .running_rollout(at)
        .filter(|found| found.newest == release.version && !found.is_last_stage());
    let (Some(rollout), Some(settled)) = (rollout, view.directory.settled(at)) else {
        return Ok(Vec::new());
    };
    let settled = index(caller, settled).await?;
    for object in objects {
        object.elsewhere =
            settled.get(&object.id).and_then(|other| other.enabled).filter(|on| Some(*on) != object.enabled);
    }
    Ok((1..=rollout.stage())
        .flat_map(|stage| rollout.policy.regions(stage))
        .map(ToString::to_string)
        .collect())
}
