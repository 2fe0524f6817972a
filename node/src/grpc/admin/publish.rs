//! Publishes and rollbacks.

use bytes::Bytes;
use meridian_model::formats::{self, Finding};
use meridian_model::{
    Document, EnvironmentRef, Format, Mutation, Outcome, Refusal, Release, RequestId, Version,
};
use meridian_proto::admin::{self, PublishRequest, PublishResponse, RollbackRequest, RollbackResponse};
use meridian_replication::Committed;
use meridian_replication::platform::offload;
use tonic::metadata::MetadataMap;
use tonic::{Code, Status};

use super::caller::Caller;
use super::change::text;
use crate::grpc::{lookup, status, wire};

/// Documents up to this size are validated on the request's task, which takes less than a millisecond.
const MAX_INLINE_BYTES: usize = 16 << 10;

/// Metadata by which a client overrides checks of a publish. It is not a request field, because a new field
/// would break the struct literals of applications.
const ACCEPT: &str = "meridian-accept";

/// Whether a publish may change the format of its environment.
pub(super) fn accepts_format(metadata: &MetadataMap) -> bool {
    let accepted = metadata.get_all(ACCEPT).iter().filter_map(|named| named.to_str().ok());
    accepted.flat_map(|named| named.split(',')).any(|named| named.trim() == "format")
}

impl Caller {
    pub(super) async fn publish(&self, request: PublishRequest) -> Result<PublishResponse, Status> {
        let change = self.change(&request.request_id)?;
        let environment = lookup::environment_name(&request.project, &request.environment)?;
        let format = Format::from_proto(request.format).ok_or_else(|| {
            let known = Format::ALL.map(Format::as_str).join(", ");
            Status::invalid_argument(format!("format is unknown to this node: use one of {known}"))
        })?;
        let message = text("message", request.message)?;
        let Admitted { document, warnings } = self.check_and_seal(format, request.document).await?;
        let mut release = Release {
            version: 0,
            digest: document.digest,
            format,
            size_bytes: document.size_bytes,
            author: self.operator.to_string(),
            message: message.clone(),
            time_ms: 0,
            rollback_of: None,
        };
        let expect_version = request.expect_version;
        if request.validate_only {
            release.version = self.next_version(&environment, expect_version)?;
            if !self.accepts_format {
                self.must_have_format(&environment, format)?;
            }
            return Ok(PublishResponse { release: Some(wire::release(&release)), warnings, revision: 0 });
        }
        // A version conflict takes precedence, and a retry gets its first outcome whatever was published
        // since.
        if !self.accepts_format
            && self.must_have_format(&environment, format).is_err()
            && self.next_version(&environment, expect_version).is_ok()
            && self.decided(change.id).await?.is_none()
        {
            self.must_have_format(&environment, format)?;
        }
        let at = environment.clone();
        // Not set yet, because nodes of the previous release ignore it and would publish a document that the
        // others refuse. Two concurrent publishes can therefore still change the format.
        let keep_format = false;
        let mutation = Mutation::Publish { environment, document, expect_version, message, keep_format };
        let committed = change.commit(mutation).await?;
        (release.version, release.time_ms) = published(&committed)?;
        let release = self.as_kept(&at, release);
        Ok(PublishResponse { release: Some(wire::release(&release)), warnings, revision: committed.revision })
    }

    pub(super) async fn rollback(&self, request: RollbackRequest) -> Result<RollbackResponse, Status> {
        let change = self.change(&request.request_id)?;
        let at = lookup::environment_name(&request.project, &request.environment)?;
        let message = text("message", request.message)?;
        // A retry would resolve version 0 differently, so it gets the recorded outcome.
        let decided = match request.to_version {
            0 => self.decided(change.id).await?,
            _ => None,
        };
        let is_repeat = decided.is_some();
        let committed = match decided {
            Some(committed) => committed,
            None => {
                let mutation = Mutation::Rollback {
                    environment: at.clone(),
                    to_version: match request.to_version {
                        0 => self.earlier_version(&at)?,
                        named => named,
                    },
                    expect_version: request.expect_version,
                    message: message.clone(),
                };
                change.commit(mutation).await?
            }
        };
        let (version, _) = published(&committed)?;
        // Only the release names the document. It is gone only after a thousand newer releases.
        let release = lookup::release(&self.handle().catalog().view().directory, &at, version)
            .map_err(|gone| status::refusal(&gone))?;
        if is_repeat && (release.rollback_of.is_none() || release.message != message) {
            return Err(status::refusal(&Refusal::RequestIdReused));
        }
        Ok(RollbackResponse { release: Some(wire::release(&release)), revision: committed.revision })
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

    /// Refuses to change the format of an environment, as far as this node knows.
    fn must_have_format(&self, at: &EnvironmentRef, format: Format) -> Result<(), Status> {
        let view = self.handle().catalog().view();
        view.directory.must_have_format(at, format).map_err(|refusal| status::refusal(&refusal))
    }

    /// Looks up a request's outcome on the leader, after all earlier commits. A refusal is an error.
    async fn decided(&self, id: RequestId) -> Result<Option<Committed>, Status> {
        self.check_leader()?;
        // Boxed, so that this rare path does not enlarge every call's future.
        let decided = Box::pin(self.handle().outcome(id, self.time_left())).await;
        match decided.map_err(|error| status::barrier(&error))? {
            (Some(Outcome::Refused(refusal)), _) => Err(status::refusal(&refusal)),
            (outcome, revision) => Ok(outcome.map(|outcome| Committed { revision, outcome })),
        }
    }

    /// Validates and seals a document. A large one goes to a blocking thread.
    async fn check_and_seal(&self, format: Format, plain: Bytes) -> Result<Admitted, Status> {
        if plain.len() <= MAX_INLINE_BYTES {
            return admit(format, plain);
        }
        let permit = tokio::time::timeout(self.time_left(), self.shared.checks.clone().acquire_owned()).await;
        let Ok(Ok(permit)) = permit else {
            return Err(status::busy("too many large documents are being checked: try again soon"));
        };
        // The work holds the permit, because it goes on if the caller disconnects.
        let work = offload(move || {
            let admitted = admit(format, plain);
            drop(permit);
            admitted
        });
        work.await.unwrap_or_else(|_| Err(Status::internal("checking the document was interrupted")))
    }

    /// The version that a publish would make, as far as this node knows.
    fn next_version(&self, at: &EnvironmentRef, expect_version: Option<Version>) -> Result<Version, Status> {
        let view = self.view()?;
        let head =
            lookup::environment(&view.directory, at).map_err(|unknown| status::refusal(&unknown))?.head;
        match expect_version {
            Some(expected) if expected != head => {
                let conflict =
                    Refusal::VersionConflict { environment: at.to_string(), current: head, expected };
                Err(status::refusal(&conflict))
            }
            _ => Ok(head + 1),
        }
    }

    /// The stored release, which differs from the requested one when another operator sent the request first.
    /// It is gone after a thousand newer releases.
    fn as_kept(&self, at: &EnvironmentRef, request: Release) -> Release {
        let kept = self.handle().catalog().view().directory.release(at, request.version).cloned();
        kept.map_or(request, |kept| Release::clone(&kept))
    }
}

/// A document that may be published.
struct Admitted {
    document: Document,
    warnings: Vec<admin::Finding>,
}

fn admit(format: Format, plain: Bytes) -> Result<Admitted, Status> {
    let report = formats::check(format, &plain);
    if !report.is_accepted() {
        let errors: Vec<Finding> = report.errors().cloned().collect();
        return Err(status::invalid_document(&errors));
    }
    let warnings = report.warnings().map(wire::finding).collect();
    Ok(Admitted { document: Document::seal(format, plain), warnings })
}

fn published(committed: &Committed) -> Result<(Version, u64), Status> {
    match committed.outcome {
        Outcome::Published { version, time_ms } => Ok((version, time_ms)),
        Outcome::Done | Outcome::Refused(_) => Err(status::refusal(&Refusal::RequestIdReused)),
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use tonic::Code;

    use super::*;

    #[test]
    fn document_is_sealed_or_refused_whole() {
        let admitted =
            admit(Format::Json, Bytes::from_static(b"{\"a\":1}")).unwrap_or_else(|_| panic!("refused"));
        assert_eq!(admitted.document.open().unwrap(), "{\"a\":1}");
        assert!(admitted.warnings.is_empty());
        for (format, document) in [
            (Format::Json, "{\"a\":"),
            (Format::Statsig, "{}"),
            (Format::Flagd, "{}"),
            (Format::Json, &*format!("\"{}\"", "x".repeat(5_000_000))),
        ] {
            let refused = admit(format, Bytes::copy_from_slice(document.as_bytes())).err().unwrap();
            assert_eq!(refused.code(), Code::InvalidArgument);
            assert!(
                refused.message().starts_with("the document is refused: error at $"),
                "{}",
                refused.message()
            );
        }
    }
}
