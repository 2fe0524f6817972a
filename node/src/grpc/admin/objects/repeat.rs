//! Answers a change of objects that the client repeats under its request id.

use meridian_model::{Outcome, Refusal, Version};
use meridian_proto::admin::ChangeObjectsResponse;
use meridian_proto::config;
use tonic::{Code, Status};

use super::derive::Bases;
use super::request::Request;
use super::response::{describe, goes_on, schedule};
use crate::grpc::admin::caller::Caller;
use crate::grpc::admin::change::Change;
use crate::grpc::{status, wire};

impl Caller {
    /// The answer to a request that the log has decided. It is the same request if it gives the same documents
    /// when it is made again on the releases before.
    pub(super) async fn first_answer(
        &self,
        request: &Request,
        change: Change<'_>,
    ) -> Result<Option<ChangeObjectsResponse>, Status> {
        let reused = || status::refusal(&Refusal::RequestIdReused);
        let (outcome, revision) = self.outcome(change.id).await?;
        let (version, time_ms) = match outcome {
            // A request that changed nothing gets that answer for as long as it is true.
            None | Some(Outcome::Refused(Refusal::Abandoned)) => return Ok(None),
            Some(Outcome::Refused(refusal)) => return Err(status::refusal(&refusal)),
            Some(Outcome::Done | Outcome::IdListChanged { .. }) => return Err(reused()),
            Some(Outcome::Published { version, time_ms }) => (version, time_ms),
        };
        let (view, at) = (self.view()?, &request.at);
        let directory = &view.directory;
        let before = |version| directory.releases(at, 0..version).next_back();
        let made = directory.release(at, version);
        let twin = before(version)
            .filter(|twin| twin.follows.is_some() && made.is_some_and(|made| made.message == twin.message));
        let bases = Bases {
            newest: before(twin.map_or(version, |twin| twin.version)),
            settled: twin.and_then(|twin| directory.release(at, twin.follows?)),
            compared: None,
        };
        let oldest = directory.releases(at, 0..Version::MAX).next().map_or(1, |oldest| oldest.version);
        let mut needed = request
            .old_versions
            .iter()
            .copied()
            .chain(twin.and_then(|twin| twin.follows))
            .chain([version - 1]);
        if oldest > 1 && needed.any(|needed| needed < oldest) {
            // The history has dropped what the comparison needs.
            let release = made.map_or(config::Release { version, time_ms, ..Default::default() }, |made| {
                wire::release(made)
            });
            return Ok(Some(ChangeObjectsResponse {
                release: Some(release),
                revision,
                newest_version: version,
                ..Default::default()
            }));
        }
        let made = made.filter(|made| made.time_ms == time_ms).ok_or_else(reused)?;
        let draft = self
            .derive(request, directory, bases)
            .await
            .map_err(|error| if is_refusal(&error) { reused() } else { error })?;
        if !draft
            .documents()
            .map(|edited| edited.document.digest)
            .eq(twin.into_iter().chain([made]).map(|made| made.digest))
        {
            return Err(reused());
        }
        let mut response = describe(&draft, version);
        match directory.running_rollout(at).filter(|running| running.covers(version)) {
            Some(running) if twin.is_some() => response.rollout = goes_on(running, version, directory),
            Some(running) => {
                let baked_s = u64::from(running.stage() - 1) * running.policy.bake_s
                    + running.baked_s(directory.ticks());
                schedule(&mut response, &running.policy, baked_s);
            }
            None => {}
        }
        let was_last_stage = directory.rollout_of(at, version).is_some_and(|rollout| {
            rollout.is_last_stage() && rollout.stages.last().is_some_and(|last| last.began_at_ms <= time_ms)
        });
        let release = wire::release(twin.filter(|_| !was_last_stage).unwrap_or(made));
        Ok(Some(ChangeObjectsResponse { release: Some(release), revision, ..response }))
    }
}

/// Whether a status judges the request, and not the condition of the cluster.
pub(super) fn is_refusal(status: &Status) -> bool {
    matches!(status.code(), Code::InvalidArgument | Code::NotFound | Code::FailedPrecondition)
}
