//! Changes objects. The leader makes the next document from the newest one, and proposes an ordinary publish
//! that expects that version. A request is done at most once, and as a whole.

use meridian_model::formats::change::{Content, emptied};
use meridian_model::formats::rule;
use meridian_model::rollout::{Overrides, Pace, Policy, Rollout, duration_text};
use meridian_model::state::Directory;
use meridian_model::{Document, Mutation, Outcome, Refusal, Release, Version};
use meridian_proto::admin::{ChangeObjectsRequest, ChangeObjectsResponse};
use meridian_proto::config;
use tonic::{Code, Status};

use super::derive::Bases;
use super::request::Request;
use crate::grpc::admin::caller::Caller;
use crate::grpc::admin::change::Change;
use crate::grpc::admin::review::Review;
use crate::grpc::admin::validation::Queue;
use crate::grpc::{lookup, status, wire};
use crate::objects::draft::Draft;

impl Caller {
    pub(in crate::grpc::admin) async fn change_objects(
        mut self,
        mut request: ChangeObjectsRequest,
    ) -> Result<ChangeObjectsResponse, Status> {
        self.accepted.0.append(&mut request.accept);
        // Only the names of rules reach the log.
        let accepted = rule::ALL.iter().filter(|rule| self.accepted.has(rule));
        self.accepted.0 = accepted.filter_map(|rule| rule.rsplit('/').next()).map(str::to_owned).collect();
        let change = self.change(&request.request_id)?;
        let request = Request::try_from(request)?;
        self.options.overrides.reason.clone_from(&request.reason);
        if request.queue == Queue::DryRuns {
            self.await_version(&request.at, request.based_on.unwrap_or(0)).await?;
            return self.attempt(&request, None).await;
        }
        self.check_leader()?;
        let _turn = self.shared.turns.take(&request.at, self.time_left()).await?;
        if let Some(first) = self.first_answer(&request, change).await? {
            return Ok(first);
        }
        match self.attempt(&request, Some(change)).await {
            // An earlier attempt may have committed since the look-up, so that the request met its own result.
            Err(refused) if is_refusal(&refused) => self.first_answer(&request, change).await?.ok_or(refused),
            answer => answer,
        }
    }

    /// Makes the change on the newest release. Without `change` it is a dry run.
    async fn attempt(
        &self,
        request: &Request,
        change: Option<Change<'_>>,
    ) -> Result<ChangeObjectsResponse, Status> {
        let (view, at) = (self.view()?, &request.at);
        let directory = &view.directory;
        let refused = |refusal| status::refusal(&refusal);
        let environment = lookup::environment(directory, at).map_err(refused)?;
        let running = directory.running_rollout(at);
        let mut policies = directory
            .policy_of(at)
            .map(|(_, policy)| policy)
            .into_iter()
            .chain(running.map(|found| &found.policy));
        let is_now = request.is_now || request.only_switches() && policies.any(|policy| policy.switches_now);
        if !is_now {
            directory.must_be_idle(at).map_err(refused)?;
        }
        let bases = Bases {
            newest: directory.release(at, environment.head),
            settled: running.and(directory.settled(at)),
            compared: request.based_on,
        };
        let draft = self.derive(request, directory, bases).await?;
        // After a restore, clients may hold lost versions, which only a new version replaces.
        if draft.changed.is_empty() && !environment.is_cut() {
            // Uses up the request id. Otherwise a delayed or repeated attempt could undo a later change.
            if let Some(change) = change
                && change.decide(Mutation::Settle).await?.outcome != Outcome::Refused(Refusal::Abandoned)
            {
                return Err(refused(Refusal::RequestIdReused));
            }
            return Ok(ChangeObjectsResponse {
                revision: view.revision,
                newest_version: environment.head,
                ..Default::default()
            });
        }
        let pace = match &draft.settled {
            Some(settled) => Pace::Switch(Box::new(settled.document.clone())),
            None if is_now => Pace::Now,
            None => Pace::Policy,
        };
        let (document, expect_version) = (draft.newest.document.clone(), Some(environment.head));
        // A kill switch works even if it gives the document of a reverted rollout.
        let again = request.again
            || request.only_switches() && directory.reverted_with(at, document.digest).is_some();
        let overrides = Overrides {
            again,
            accepted: self.accepted.0.clone(),
            reason: request.reason.clone(),
            replace: false,
        };
        let plan = directory
            .plan_publish(at, document.digest, document.format, expect_version, &pace, &overrides)
            .map_err(refused)?;
        let (message, mut response) = (request.message(&draft), describe(&draft, plan.version));
        // No check stands in the way of a kill switch.
        if let Some(old) = directory.release(at, environment.head).filter(|_| !request.only_switches()) {
            let limits = directory.policy_of(at).map(|(_, policy)| policy.limits);
            let mut findings = self.check_change(request.queue, at, old, &document, limits).await?;
            if draft.newest.new.objects().is_empty() {
                let new = Content::of(document.format, draft.newest.new.document());
                findings.extend(emptied(self.content(request.queue, old).await?, new, &self.accepted));
            }
            response.warnings.extend(findings.iter().map(wire::finding));
            Review { findings, served: None }.check(at)?;
        }
        if let Some((_, policy)) = &plan.policy {
            schedule(&mut response, policy, 0);
        }
        response.rollout.extend(running.map(|running| goes_on(running, plan.version, directory)));
        // The lowest version that a region serves with the change.
        let (version, edited) =
            match draft.settled.as_ref().filter(|_| running.is_some_and(|found| !found.is_last_stage())) {
                Some(settled) => (plan.version - 1, settled),
                None => (plan.version, &draft.newest),
            };
        let Document { digest, format, size_bytes, .. } = edited.document;
        let author = self.operator.to_string();
        let release = Release {
            version,
            digest,
            format,
            size_bytes,
            author,
            message: message.clone(),
            time_ms: 0,
            rollback_of: None,
            follows: None,
        };
        response.warnings.extend(self.gap_before(at, version));
        let Some(change) = change else {
            return Ok(ChangeObjectsResponse { release: Some(wire::release(&release)), ..response });
        };
        for edited in draft.documents() {
            self.shared.access.objects.keep_index(&edited.document, Ok(edited.new.clone()));
        }
        let publish = Mutation::Publish {
            environment: at.clone(),
            document,
            expect_version,
            message,
            keep_format: false,
            pace,
            overrides,
        };
        let revision = change.commit(publish).await?.revision;
        Ok(ChangeObjectsResponse {
            release: Some(wire::release(&self.as_kept(at, release))),
            revision,
            ..response
        })
    }

    /// The answer to a request that the log has decided. It is the same request if it gives the same documents
    /// when it is made again on the releases before.
    async fn first_answer(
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
fn is_refusal(status: &Status) -> bool {
    matches!(status.code(), Code::InvalidArgument | Code::NotFound | Code::FailedPrecondition)
}

fn describe(draft: &Draft, newest_version: Version) -> ChangeObjectsResponse {
    ChangeObjectsResponse {
        changed: draft.changed.clone(),
        warnings: draft.warnings.iter().map(wire::finding).collect(),
        diff: draft.diff.clone(),
        targets: draft.targets.clone(),
        newest_version,
        ..Default::default()
    }
}

/// Tells when all regions have a change that follows a policy, whose stages have baked `baked_s` in all.
fn schedule(response: &mut ChangeObjectsResponse, policy: &Policy, baked_s: u64) {
    let left_s = |stages| (u64::from(stages) * policy.bake_s).saturating_sub(baked_s);
    let everywhere_s = left_s(policy.stage_count() - 1);
    (response.everywhere_in_ms, response.blocks_for_ms) =
        (everywhere_s * 1_000, left_s(policy.stage_count()) * 1_000);
    let first: Vec<_> = policy.regions(1).iter().map(|region| region.as_str()).collect();
    let when = if policy.confirm {
        "after an operator has advanced each stage".to_owned()
    } else {
        format!("in {}", duration_text(everywhere_s))
    };
    response.rollout = format!("{} now, all regions {when}", first.join("+"));
}

fn goes_on(rollout: &Rollout, newest: Version, directory: &Directory) -> String {
    let (baked_s, bake_s) = (rollout.baked_s(directory.ticks()), rollout.policy.bake_s);
    let baked = if bake_s < 120 {
        format!("{baked_s} of {bake_s} s")
    } else {
        format!("{} of {} min", baked_s / 60, bake_s / 60)
    };
    let (version, stage, stages) = (rollout.version, rollout.stage(), rollout.policy.stage_count());
    format!("the rollout of {version} goes on with it as {newest}, stage {stage} of {stages}, {baked} baked")
}
