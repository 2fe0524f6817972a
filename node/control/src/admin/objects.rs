//! Questions about objects. They are answered from the newest release, because the next change is made on it.

use std::sync::Arc;

use meridian_flags::objects::Index;
use meridian_model::{Document, EnvironmentRef, Release, Version};
use meridian_proto::admin::{
    GetObjectsRequest, GetObjectsResponse, ListObjectsRequest, ListObjectsResponse, ListReferencesRequest,
    ListReferencesResponse, Object,
};
use meridian_serve::grpc::lookup;
use meridian_serve::objects::answers::Question;
use tonic::Status;

use super::caller::Caller;
use crate::{status, wire};

impl Caller {
    pub(super) async fn list_objects(
        &self,
        request: ListObjectsRequest,
    ) -> Result<ListObjectsResponse, Status> {
        let at = lookup::environment_name(&request.project, &request.environment)?;
        let (release, mut answer) = self.ask(&at, request.version, request).await?;
        let regions = self.mark_elsewhere(&at, &release, &mut answer.objects).await?;
        Ok(ListObjectsResponse { release: Some(wire::release(&release)), regions, ..answer })
    }

    pub(super) async fn get_objects(&self, request: GetObjectsRequest) -> Result<GetObjectsResponse, Status> {
        let at = lookup::environment_name(&request.project, &request.environment)?;
        let (release, mut answer) = self.ask(&at, request.version, request).await?;
        self.mark_elsewhere(&at, &release, &mut answer.objects).await?;
        Ok(GetObjectsResponse { release: Some(wire::release(&release)), ..answer })
    }

    pub(super) async fn list_references(
        &self,
        request: ListReferencesRequest,
    ) -> Result<ListReferencesResponse, Status> {
        let at = lookup::environment_name(&request.project, &request.environment)?;
        let (release, answer) = self.ask(&at, request.version, request).await?;
        Ok(ListReferencesResponse { release: Some(wire::release(&release)), ..answer })
    }

    pub(super) async fn index(&self, release: &Release) -> Result<Arc<Index>, Status> {
        self.shared
            .access
            .objects
            .index_with((release.format, release.digest), self.stored_document(release))
            .await
    }

    pub(super) async fn stored_document(&self, release: &Release) -> Result<Document, Status> {
        let kept = self.handle().document(release).await.map_err(|error| status::read(&error))?;
        // Releases of two formats can share their bytes.
        let kept = kept.map(|document| Document { format: release.format, ..document });
        kept.ok_or_else(|| Status::unavailable("the release left the history meanwhile: try again"))
    }

    async fn ask<Q: Question>(
        &self,
        at: &EnvironmentRef,
        version: Version,
        question: Q,
    ) -> Result<(Arc<Release>, Q::Answer), Status> {
        self.await_version(at, version).await?;
        let release = self.find_release(at, version)?;
        let answer = self
            .shared
            .access
            .objects
            .answer(question, (release.format, release.digest), self.index(&release))
            .await?;
        Ok((release, answer))
    }

    /// Catches up with the leader if the client names a version that this node does not have yet.
    pub(super) async fn await_version(&self, at: &EnvironmentRef, version: Version) -> Result<(), Status> {
        if self.view()?.directory.head(at) < version {
            self.handle().barrier(self.time_left()).await.map_err(|error| status::barrier(&error))?;
        }
        Ok(())
    }

    /// Marks the switches that differ where the rollout of this release has not arrived. Returns the regions
    /// where it has.
    pub(super) async fn mark_elsewhere(
        &self,
        at: &EnvironmentRef,
        release: &Release,
        objects: &mut [Object],
    ) -> Result<Vec<String>, Status> {
        let view = self.view()?;
        let rollout = view
            .directory
            .running_rollout(at)
            .filter(|found| found.newest == release.version && !found.is_last_stage());
        let (Some(rollout), Some(settled)) = (rollout, view.directory.settled(at)) else {
            return Ok(Vec::new());
        };
        let settled = self.index(settled).await?;
        for object in objects {
            object.elsewhere = settled
                .get(&object.id)
                .and_then(|other| other.enabled)
                .filter(|on| Some(*on) != object.enabled);
        }
        Ok((1..=rollout.stage())
            .flat_map(|stage| rollout.policy.regions(stage))
            .map(ToString::to_string)
            .collect())
    }
}
