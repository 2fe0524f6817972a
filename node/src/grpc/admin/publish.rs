//! Publishes and rollbacks.

use meridian_client::Published;
use meridian_model::formats::{Finding, change};
use meridian_model::rollout::Pace;
use meridian_model::state::PublishPlan;
use meridian_model::{EnvironmentRef, Format, Mutation, Outcome, Refusal, Release, Version};
use meridian_proto::admin::{self, PublishRequest, PublishResponse, RollbackRequest, RollbackResponse};
use prost::Message as _;
use tonic::metadata::MetadataValue;
use tonic::{Code, Response, Status};

use super::caller::Caller;
use super::change::text;
use super::publish_options::PublishOptions;
use super::review::{Candidate, Review};
use super::schedule;
use super::targets;
use super::validation::{Queue, Valid};
use crate::grpc::{lookup, reason, status, wire};

/// Metadata with a warning of a rollback. A new field would break the struct literals of applications.
const WARNING: &str = "meridian-warning-bin";

/// Clients accept 8 KiB of metadata, and base64 adds a third.
const MAX_WARNING_BYTES: usize = 4 << 10;

impl Caller {
    pub(super) async fn publish(&self, request: PublishRequest) -> Result<PublishResponse, Status> {
        let change = self.change(&request.request_id)?;
        let at = lookup::environment_name(&request.project, &request.environment)?;
        let format = Format::from_proto(request.format).ok_or_else(|| {
            let known = Format::ALL.map(Format::as_str).join(", ");
            Status::invalid_argument(format!("format is unknown to this node: use one of {known}"))
        })?;
        let message = text("message", request.message)?;
        let queue = if request.validate_only { Queue::DryRuns } else { Queue::Publishes };
        let reviews_targets =
            self.has_bound_keys(&at) || targets::is_worth_review(queue, format, &request.document);
        let Valid { document, content, mut warnings } =
            self.validate(queue, &at, format, request.document).await?;
        if reviews_targets {
            warnings.extend(Box::pin(self.review_targets(queue, &at, &document)).await?);
        }
        let mut release = Release {
            version: 0,
            digest: document.digest,
            format,
            size_bytes: document.size_bytes,
            author: self.operator.to_string(),
            message: message.clone(),
            time_ms: 0,
            rollback_of: None,
            follows: None,
        };
        let expect_version = request.expect_version;
        let candidate =
            Candidate { at: &at, release: &release, document: Some(&document), content, expect_version };
        let respond = |release: &Release, findings: &[Finding], revision| {
            let mut warnings = self.warnings(&at, release, &[findings, &warnings].concat());
            warnings.extend(self.schedule(&at, release.version));
            PublishResponse { release: Some(wire::release(release)), warnings, revision }
        };
        let plan = self.plan(&at, &release, expect_version);
        if request.validate_only {
            self.shared.access.ready()?;
            let plan = plan.map_err(|refusal| status::refusal(&refusal))?;
            let review = if plan.is_repeat {
                on_its_way(plan.version)
            } else {
                self.compare(queue, &candidate).await?
            };
            review.check(&at)?;
            let begins = plan.policy.filter(|_| review.served.is_none());
            release.version = review.served.map_or(plan.version, |(served, _)| served.version);
            let mut response = respond(&release, &review.findings, 0);
            response.warnings.extend(begins.map(|(_, policy)| schedule::planned(&policy)));
            return Ok(response);
        }
        let Review { mut findings, served } = match plan {
            // Only a leader that has caught up can tell a second run of a pipeline from a retry.
            Ok(plan) if plan.is_repeat && self.outcome(change.id).await?.0.is_none() => {
                on_its_way(plan.version)
            }
            _ => self.review(change, &candidate).await?,
        };
        if let Some((served, revision)) = served {
            return Ok(respond(&served, &findings, revision));
        }
        // Lets the log refuse the second of two concurrent publishes. Nodes that know only state version 1
        // ignore the field, and would diverge.
        let keep_format =
            !self.accepted.has_format() && self.handle().catalog().view().directory.state_version() >= 2;
        let mutation = Mutation::Publish {
            environment: at.clone(),
            document,
            expect_version,
            message,
            keep_format,
            pace: self.options.pace.clone(),
            overrides: self.options.overrides.clone(),
        };
        let committed = change.commit(mutation).await?;
        (release.version, release.time_ms) = published(&committed.outcome)?;
        // The rollout that had this document may have ended before the commit.
        findings.retain(|it| it.rule != Published::UNCHANGED || *it == change::none(release.version));
        Ok(respond(&self.as_kept(&at, release), &findings, committed.revision))
    }

    pub(super) async fn rollback(
        mut self,
        request: RollbackRequest,
    ) -> Result<Response<RollbackResponse>, Status> {
        // Undoing the last publish is the way out of a wrong format.
        if request.to_version == 0 {
            self.accepted.0.push("format".to_owned());
        }
        let change = self.change(&request.request_id)?;
        let at = lookup::environment_name(&request.project, &request.environment)?;
        let mut message = text("message", request.message)?;
        let expect_version = request.expect_version;
        let kept = |version| {
            lookup::release(&self.handle().catalog().view().directory, &at, version)
                .map_err(|gone| status::refusal(&gone))
        };
        let respond = |release: &Release, findings: &[Finding], revision| {
            let mut response =
                Response::new(RollbackResponse { release: Some(wire::release(release)), revision });
            let mut bytes = 0;
            for warning in self.warnings(&at, release, findings) {
                bytes += warning.encoded_len();
                if bytes > MAX_WARNING_BYTES {
                    break;
                }
                response
                    .metadata_mut()
                    .append_bin(WARNING, MetadataValue::from_bytes(&warning.encode_to_vec()));
            }
            Ok(response)
        };
        let to_version = match (request.to_version, self.outcome(change.id).await?) {
            // A retry would resolve version 0 differently, so it gets the recorded outcome.
            (0, (Some(first), revision)) => {
                let release = kept(published(&first)?.0)?;
                if release.rollback_of.is_none() || !release.message.starts_with(&message) {
                    return Err(status::refusal(&Refusal::RequestIdReused));
                }
                return respond(&release, &[], revision);
            }
            // The log takes version 0 as an abort, and the message as its reason.
            (0, (None, _)) if self.means_abort(&at) => {
                if message.is_empty() {
                    message.clone_from(&self.options.overrides.reason);
                }
                0
            }
            (0, (None, _)) => self.earlier_version(&at)?,
            (named, _) => named,
        };
        let Review { mut findings, served } = match kept(to_version) {
            Ok(release) => {
                self.must_not_be_rolling_out(&at, &release)?;
                let content = self.content(Queue::Publishes, &release).await?;
                self.review(
                    change,
                    &Candidate { at: &at, release: &release, document: None, content, expect_version },
                )
                .await?
            }
            // The log aborts the rollout, refuses the version, or knows the request as a retry.
            Err(_) => Review::default(),
        };
        if let Some((served, revision)) = served {
            return respond(&served, &findings, revision);
        }
        if let Ok(release) = kept(to_version)
            && self.has_bound_keys(&at)
        {
            let document = self.stored_document(&release).await?;
            findings.extend(Box::pin(self.review_targets(Queue::Publishes, &at, &document)).await?);
        }
        let mutation = Mutation::Rollback {
            environment: at.clone(),
            to_version,
            expect_version,
            message,
            overrides: self.options.overrides.clone(),
        };
        let committed = change.commit(mutation).await?;
        // Only the release names the document. It is gone only after a thousand newer releases.
        let release = kept(published(&committed.outcome)?.0)?;
        respond(&release, &findings, committed.revision)
    }

    fn warnings(&self, at: &EnvironmentRef, release: &Release, findings: &[Finding]) -> Vec<admin::Finding> {
        // Only the publish that makes the version crosses the gap.
        let gap = self
            .gap_before(at, release.version)
            .filter(|_| !findings.contains(&change::none(release.version)));
        findings.iter().map(wire::finding).chain(gap).collect()
    }

    /// Whether a rollback without a version is about the last rollout. Just after a guard's revert it still is, and
    /// the log refuses it, because both react to one fault and would together go back two versions.
    fn means_abort(&self, at: &EnvironmentRef) -> bool {
        const REACTION_MS: u64 = 60_000;
        let directory = &self.handle().catalog().view().directory;
        let Some((last, environment)) = directory.last_rollout(at).zip(directory.environment(at)) else {
            return false;
        };
        let serves_revert = last.signal.is_some() && environment.head == last.newest + 1;
        last.is_running()
            || serves_revert && self.handle().now_ms().abs_diff(last.changed_at_ms) < REACTION_MS
    }

    /// A rollback to the untested document would take it to all regions, the opposite of what the operator means.
    fn must_not_be_rolling_out(&self, at: &EnvironmentRef, release: &Release) -> Result<(), Status> {
        let directory = &self.handle().catalog().view().directory;
        let is_settled = directory.settled(at).is_some_and(|settled| settled.digest == release.digest);
        if is_settled || directory.running_rollout(at).is_none_or(|it| !it.digests.contains(&release.digest))
        {
            return Ok(());
        }
        let text = format!(
            "version {} has the document that {at} is rolling out: take it back with `meridian rollout abort`, or \
             publish it in all regions with --now --reason TEXT",
            release.version
        );
        Err(status::because(Code::FailedPrecondition, reason::ROLLOUT_RUNNING, text))
    }

    /// The target of a rollback that names no version.
    fn earlier_version(&self, at: &EnvironmentRef) -> Result<Version, Status> {
        let directory = &self.handle().catalog().view().directory;
        lookup::environment(directory, at).map_err(|unknown| status::refusal(&unknown))?;
        directory.earlier_version(at).ok_or_else(|| {
            let text = format!(
                "{at} has no earlier document to go back to: what differs from the newest was rolled back before, or is no \
                 longer kept; name the version that is to come back"
            );
            status::because(Code::FailedPrecondition, "no-earlier-version", text)
        })
    }

    /// What the log would do with a publish, as far as this node knows.
    pub(super) fn plan(
        &self,
        at: &EnvironmentRef,
        release: &Release,
        expect_version: Option<Version>,
    ) -> Result<PublishPlan, Refusal> {
        let directory = &self.handle().catalog().view().directory;
        lookup::environment(directory, at)?;
        let PublishOptions { pace, overrides, .. } = &self.options;
        directory.plan_publish(at, release.digest, release.format, expect_version, pace, overrides)
    }

    fn schedule(&self, at: &EnvironmentRef, version: Version) -> Option<admin::Finding> {
        let directory = &self.handle().catalog().view().directory;
        let wants_hint = self.options.hint && self.options.pace == Pace::Policy;
        schedule::running(directory, at, version)
            .or_else(|| wants_hint.then(|| schedule::missing(directory, at))?)
    }

    /// The stored release, which differs from the requested one when another operator sent the request first.
    /// It is gone after a thousand newer releases.
    pub(super) fn as_kept(&self, at: &EnvironmentRef, request: Release) -> Release {
        let kept = self.handle().catalog().view().directory.release(at, request.version).cloned();
        kept.map_or(request, |kept| Release::clone(&kept))
    }
}

/// The review of a document that the running rollout has. It passed the checks when that began.
fn on_its_way(version: Version) -> Review {
    Review { findings: vec![change::none(version)], ..Review::default() }
}

fn published(outcome: &Outcome) -> Result<(Version, u64), Status> {
    match outcome {
        Outcome::Published { version, time_ms } => Ok((*version, *time_ms)),
        Outcome::Refused(refusal) => Err(status::refusal(refusal)),
        Outcome::Done | Outcome::IdListChanged { .. } => Err(status::refusal(&Refusal::RequestIdReused)),
    }
}
