//! Compares a publish or rollback with the release that all regions have, before the log.
//!
//! An ordinary change passes on this node's view alone. A refusal, and the answer that nothing changes, come
//! only after a read barrier, because a deposed leader may not know the newest release.

use std::sync::Arc;

use meridian_model::formats::change::{self, Accepted, Content};
use meridian_model::formats::{Finding, Severity};
use meridian_model::{Document, EnvironmentRef, Mutation, Outcome, Refusal, Release, RequestId, Version};
use tonic::Status;
use tonic::metadata::MetadataMap;

use super::caller::Caller;
use super::change::Change;
use super::validation::Queue;
use crate::grpc::status;

/// Metadata by which a client overrides checks of a publish. It is not a request field, because a new field
/// would break the struct literals of applications.
const ACCEPT: &str = "meridian-accept";

/// Far more names than rules that can be accepted.
const MAX_ACCEPTED: usize = 32;

pub(super) fn accepted(metadata: &MetadataMap) -> Accepted {
    let lists = metadata.get_all(ACCEPT).iter().filter_map(|names| names.to_str().ok());
    Accepted(
        lists
            .flat_map(|names| names.split(','))
            .take(MAX_ACCEPTED)
            .map(|name| name.trim().to_owned())
            .collect(),
    )
}

/// A document that is to become the newest of its environment.
pub(super) struct Candidate<'a> {
    pub(super) at: &'a EnvironmentRef,
    pub(super) release: &'a Release,
    /// `None` for a rollback, which skips the checks of a policy because operators use it in incidents.
    pub(super) document: Option<&'a Document>,
    pub(super) content: Content,
    pub(super) expect_version: Option<Version>,
}

#[derive(Default)]
pub(super) struct Review {
    pub(super) findings: Vec<Finding>,
    /// The release with which all regions serve the candidate already, and a revision that has it.
    pub(super) served: Option<(Arc<Release>, u64)>,
}

impl Review {
    /// Refuses unless all findings are accepted.
    pub(super) fn check(&self, at: &EnvironmentRef) -> Result<(), Status> {
        let errors = Vec::from_iter(
            self.findings.iter().filter(|finding| finding.severity == Severity::Error).cloned(),
        );
        if errors.is_empty() { Ok(()) } else { Err(status::unaccepted(at, &errors)) }
    }
}

impl Caller {
    /// Refuses a change, finds its document served, or leaves it to the log.
    pub(super) async fn review(
        &self,
        change: Change<'_>,
        candidate: &Candidate<'_>,
    ) -> Result<Review, Status> {
        let review = self.compare(Queue::Publishes, candidate).await?;
        if review.served.is_none() && review.check(candidate.at).is_ok() {
            return Ok(review);
        }
        // Boxed, so that this rare path does not enlarge every call's future.
        Box::pin(self.confirm(change, candidate)).await
    }

    async fn confirm(&self, change: Change<'_>, candidate: &Candidate<'_>) -> Result<Review, Status> {
        const SETTLED: Outcome = Outcome::Refused(Refusal::Abandoned);
        // The log gives a retry its first outcome, whatever was published since.
        if self.outcome(change.id).await?.0.is_some_and(|outcome| outcome != SETTLED) {
            return Ok(Review::default());
        }
        let review = self.compare(Queue::Publishes, candidate).await?;
        if let Err(unaccepted) = review.check(candidate.at) {
            // A running rollout takes precedence, because `--accept` would not help.
            let plan = candidate
                .document
                .map(|_| self.plan(candidate.at, candidate.release, candidate.expect_version));
            return Err(plan.and_then(Result::err).map_or(unaccepted, |refusal| status::refusal(&refusal)));
        }
        // Uses up the request id. Otherwise a delayed or repeated attempt could undo a later publish.
        if review.served.is_some() && change.decide(Mutation::Settle).await?.outcome != SETTLED {
            return Ok(Review::default());
        }
        Ok(review)
    }

    /// Compares on this node's view. A version conflict takes precedence.
    pub(super) async fn compare(&self, queue: Queue, candidate: &Candidate<'_>) -> Result<Review, Status> {
        let Candidate { at, release, document, content, expect_version } = *candidate;
        let view = self.handle().catalog().view();
        let environment = view.directory.environment(at);
        let environment =
            environment.filter(|found| expect_version.is_none_or(|version| version == found.head));
        let newest = environment.and_then(|found| view.directory.release(at, found.head));
        let (Some(environment), Some(newest)) = (environment, newest) else { return Ok(Review::default()) };
        if (newest.digest, newest.format) == (release.digest, release.format)
            && environment.served.is_everywhere(newest.version)
            && environment.staged.is_none()
            && !environment.is_cut()
        {
            return Ok(Review {
                findings: vec![change::none(newest.version)],
                served: Some((newest.clone(), view.revision)),
            });
        }
        let old = view.directory.settled(at).unwrap_or(newest);
        let mut findings = Vec::from_iter(change::format(old.format, release.format, &self.accepted));
        // Spares an ordinary publish the read of the old document.
        if content != Content::Filled && old.digest != release.digest {
            findings.extend(change::emptied(self.content(queue, old).await?, content, &self.accepted));
        }
        if let Some(new) = document {
            // The log refuses an unknown policy.
            let policy = view.directory.policy_for(at, &self.options.pace).ok().flatten();
            findings.extend(
                self.check_change(queue, at, old, new, policy.map(|(_, policy)| policy.limits)).await?,
            );
        }
        Ok(Review { findings, served: None })
    }

    /// Looks up a request's outcome on the leader, after all earlier commits. Also returns the revision.
    pub(super) async fn outcome(&self, id: RequestId) -> Result<(Option<Outcome>, u64), Status> {
        self.check_leader()?;
        self.handle().outcome(id, self.time_left()).await.map_err(|error| status::barrier(&error))
    }
}
