//! Changes objects. The leader makes the next document from the newest one, and proposes an ordinary publish
//! that expects that version. A request is done at most once, and as a whole.

use meridian_model::formats::change::{Content, emptied};
use meridian_model::formats::{Finding, rule};
use meridian_model::objects::{Object, Type};
use meridian_model::rollout::{Overrides, Pace};
use meridian_model::state::Directory;
use meridian_model::{Document, Mutation, Outcome, Refusal, Release};
use meridian_proto::admin::{ChangeObjectsRequest, ChangeObjectsResponse};
use tonic::Status;

use super::derive::Bases;
use super::repeat::is_refusal;
use super::request::Request;
use super::response::{describe, goes_on, schedule};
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
        let request_id = std::mem::take(&mut request.request_id);
        let request = Request::try_from(request)?;
        self.options.overrides.reason.clone_from(&request.reason);
        let change = self.change(&request_id)?;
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
        let switches_now = directory.policy_of(at).is_some_and(|(_, policy)| policy.switches_now)
            || running.is_some_and(|running| running.policy.switches_now);
        let is_now = request.is_now || request.only_switches() && switches_now;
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
        if draft.changed.is_empty() && !environment.is_cut_anywhere() {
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
            || request.is_kill_switch() && directory.reverted_with(at, document.digest).is_some();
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
        if !request.only_switches() {
            response
                .warnings
                .extend(self.check_draft(request, directory, bases, &draft).await?.iter().map(wire::finding));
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

    /// Applies the checks of a publish to each document, and returns the warnings.
    async fn check_draft(
        &self,
        request: &Request,
        directory: &Directory,
        bases: Bases<'_>,
        draft: &Draft,
    ) -> Result<Vec<Finding>, Status> {
        let Request { at, queue, .. } = request;
        let limits = directory.policy_of(at).map(|(_, policy)| policy.limits);
        let mut review = Review::default();
        for (old, edited) in bases.settled.into_iter().chain(bases.newest).zip(draft.documents()) {
            let mut findings = self.check_change(*queue, at, old, &edited.document, limits).await?;
            let is_evaluated =
                |object: &Object| !matches!(object.of_type, Type::Evaluator | Type::Store | Type::Bandit);
            if !edited.new.objects().iter().any(is_evaluated) {
                findings.extend(emptied(self.content(*queue, old).await?, Content::Empty, &self.accepted));
            }
            for finding in findings.iter_mut().filter(|_| draft.settled.is_some()) {
                finding.message = format!("in version {} {}", old.version, finding.message);
            }
            review.findings.extend(findings);
        }
        review.check(at).map(|()| review.findings)
    }
}
