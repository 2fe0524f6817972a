//! Validates documents off the async threads. Dry runs have a queue of their own, so a publish never waits for
//! one. A validation ends when its request does.

use std::sync::Arc;

use bytes::Bytes;
use meridian_model::formats::change::Content;
use meridian_model::formats::{self, Finding, Options};
use meridian_model::{Document, EnvironmentRef, Format, Release};
use meridian_proto::formats::without_byte_order_mark;
use meridian_replication::platform::offload;
use tokio::sync::OwnedSemaphorePermit;
use tonic::Status;

use super::caller::Caller;
use crate::grpc::status;
use crate::render::cache;

/// Publishes up to this size are validated on the request's task, which takes less than a millisecond. Flag sets
/// are not, because their references can stand for megabytes.
const MAX_INLINE_BYTES: usize = 16 << 10;

/// Per operator, so that another operator's plan waits for only a few.
const MAX_WAITING_DRY_RUNS: usize = 2;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Queue {
    Publishes,
    DryRuns,
}

/// A document that has passed the rules of its format.
pub(super) struct Valid {
    pub(super) document: Document,
    pub(super) content: Content,
    pub(super) warnings: Vec<Finding>,
}

impl Caller {
    pub(super) async fn validate(
        &self,
        queue: Queue,
        at: &EnvironmentRef,
        format: Format,
        plain: Bytes,
    ) -> Result<Valid, Status> {
        let id_lists: Vec<_> = self
            .handle()
            .catalog()
            .view()
            .directory
            .id_lists_of(at)
            .map(|(list, _)| list.name.clone())
            .collect();
        if queue == Queue::Publishes && format != Format::Flagd && plain.len() <= MAX_INLINE_BYTES {
            return validate(
                format,
                &plain,
                Options { accepted: &self.accepted, id_lists: &id_lists, is_cancelled: &|| false },
            );
        }
        let turn = self.turn(queue).await?;
        // This future is dropped when the client leaves or its deadline passes.
        let waiting = Arc::new(());
        let (request, accepted) = (Arc::downgrade(&waiting), self.accepted.clone());
        run(turn, move || {
            validate(
                format,
                &plain,
                Options {
                    accepted: &accepted,
                    id_lists: &id_lists,
                    is_cancelled: &|| request.strong_count() == 0,
                },
            )
        })
        .await
    }

    /// Reads the document of a release to see how much it holds.
    pub(super) async fn content(&self, queue: Queue, release: &Release) -> Result<Content, Status> {
        let turn = self.turn(queue).await?;
        let (format, plain) = (release.format, self.plain(release).await?);
        run(turn, move || Ok(Content::of(format, &plain))).await
    }

    pub(super) async fn plain(&self, release: &Release) -> Result<Bytes, Status> {
        let kept = self.handle().document(release).await.map_err(|error| status::read(&error))?;
        let kept =
            kept.ok_or_else(|| Status::unavailable("the release left the history meanwhile: try again"))?;
        Ok(cache::open(kept).await?)
    }

    pub(super) async fn turn(&self, queue: Queue) -> Result<OwnedSemaphorePermit, Status> {
        let (turns, _place) = match queue {
            Queue::Publishes => (&self.shared.checks, None),
            Queue::DryRuns => {
                let place =
                    self.shared.waiting_dry_runs.take(1, vec![(self.operator.id(), MAX_WAITING_DRY_RUNS)]);
                let busy = |_| status::busy("too many dry runs of this token wait: send fewer at once");
                (&self.shared.dry_runs, Some(place.map_err(busy)?))
            }
        };
        match tokio::time::timeout(self.time_left(), turns.clone().acquire_owned()).await {
            Ok(Ok(turn)) => Ok(turn),
            _ => Err(status::busy("too many large documents are being checked: try again soon")),
        }
    }
}

/// The work holds the turn, because it outlasts a cancelled request by a moment.
pub(super) async fn run<T: Send + 'static>(
    turn: OwnedSemaphorePermit,
    work: impl FnOnce() -> Result<T, Status> + Send + 'static,
) -> Result<T, Status> {
    let done = offload(move || {
        let _turn = turn;
        work()
    });
    done.await.unwrap_or_else(|_| Err(interrupted()))
}

fn validate(format: Format, plain: &Bytes, options: Options<'_>) -> Result<Valid, Status> {
    let plain = plain.slice_ref(without_byte_order_mark(plain));
    let report = formats::check_with(format, &plain, options).ok_or_else(interrupted)?;
    if !report.is_accepted() {
        let errors: Vec<Finding> = report.errors().cloned().collect();
        return Err(status::invalid_document(&errors));
    }
    let (content, warnings) = (Content::of(format, &plain), report.findings().to_vec());
    Ok(Valid { document: Document::seal(format, plain), content, warnings })
}

fn interrupted() -> Status {
    Status::internal("checking the document was interrupted")
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use tonic::Code;

    use super::*;

    #[test]
    fn document_is_sealed_or_refused_whole() {
        let options = Options { accepted: &Default::default(), id_lists: &[], is_cancelled: &|| false };
        let valid = validate(Format::Json, &"\u{feff}{\"a\":1}".into(), options).unwrap();
        assert_eq!(valid.document.open().unwrap(), "{\"a\":1}");
        assert!(valid.warnings.is_empty());
        for (format, document) in [
            (Format::Json, "{\"a\":"),
            (Format::Statsig, "{}"),
            (Format::Flagd, "{}"),
            (Format::Json, &*format!("\"{}\"", "x".repeat(5_000_000))),
        ] {
            let refused = validate(format, &document.to_owned().into(), options).err().unwrap();
            assert_eq!(refused.code(), Code::InvalidArgument);
            assert!(refused.message().starts_with("the document is refused: error at $"), "{refused}");
        }
    }
}
