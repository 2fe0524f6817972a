//! Validates documents off the async threads. Dry runs have a lane of their own, so a publish never waits for
//! one. A validation ends when its request does.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use meridian_flags::formats::change::Content;
use meridian_flags::formats::{self, Finding, Options};
use meridian_model::id_list::IdListName;
use meridian_model::state::Directory;
use meridian_model::{Document, Format, Name};
use meridian_proto::formats::without_byte_order_mark;
use meridian_replication::platform::offload;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::pipeline::Job;
use super::turns::Turns;
use super::{Author, Mode, WriteError};

/// Publishes up to this size are validated on the request's task, which takes less than a millisecond. Flag sets
/// are not, because their references can stand for megabytes.
const MAX_INLINE_BYTES: usize = 16 << 10;

/// Per operator, so that another operator's plan waits for only a few.
const MAX_WAITING_DRY_RUNS: usize = 2;

/// A document that has passed the rules of its format.
pub(super) struct Valid {
    pub(super) document: Document,
    pub(super) content: Content,
    pub(super) warnings: Vec<Finding>,
}

/// Some cores, which the projects get in turn.
pub(super) struct Lane {
    cores: Arc<Semaphore>,
    /// Only the first of each project waits for a core.
    projects: Turns<Name>,
}

impl Lane {
    pub(super) fn new(cores: usize) -> Self {
        // The byte budget of bodies bounds the waiting calls.
        Self { cores: Arc::new(Semaphore::new(cores)), projects: Turns::new(usize::MAX) }
    }

    async fn take(&self, project: &Name, timeout: Duration) -> Option<OwnedSemaphorePermit> {
        let core = async {
            let _first = self.projects.take(project, timeout).await?;
            self.cores.clone().acquire_owned().await.ok()
        };
        tokio::time::timeout(timeout, core).await.ok()?
    }
}

impl Job<'_> {
    pub(super) async fn validate(&self, format: Format, plain: &Bytes) -> Result<Valid, WriteError> {
        let plain = &plain.slice_ref(without_byte_order_mark(plain));
        self.admit_length(format, plain.len()).await?;
        let options = &self.write.options;
        let directory = &self.view().directory;
        let id_lists = self.id_lists(directory);
        let mut valid = if options.mode == Mode::Commit
            && !formats::expands(format)
            && plain.len() <= MAX_INLINE_BYTES
        {
            validate(
                format,
                plain,
                Options { accepted: &options.accepted, id_lists: &id_lists, is_cancelled: &|| false },
            )?
        } else {
            let turn = self.turn().await?;
            // This future is dropped when the client leaves or its deadline passes.
            let waiting = Arc::new(());
            let request = Arc::downgrade(&waiting);
            let accepted = options.accepted.clone();
            let plain = plain.clone();
            run(turn, move || {
                let is_cancelled = &|| request.strong_count() == 0;
                validate(format, &plain, Options { accepted: &accepted, id_lists: &id_lists, is_cancelled })
            })
            .await?
        };
        if self.reviews_targets(directory, format, plain) {
            valid.warnings.extend(Box::pin(self.review_targets(directory, &valid.document)).await?);
        }
        Ok(valid)
    }

    pub(super) fn id_lists(&self, directory: &Directory) -> Vec<IdListName> {
        directory.id_lists_of(&self.write.at).map(|(list, _)| list.name.clone()).collect()
    }

    /// Waits for a core in the lane of this write.
    pub(super) async fn turn(&self) -> Result<OwnedSemaphorePermit, WriteError> {
        let busy = |text: &str| WriteError::Busy(text.to_owned());
        let (lane, _place) = match &self.sender.author {
            Author::Operator(operator) if self.write.options.mode != Mode::Commit => {
                let place = self.shared.waiting_dry_runs.take(1, vec![(operator.id(), MAX_WAITING_DRY_RUNS)]);
                let place =
                    place.map_err(|_| busy("too many dry runs of this token wait: send fewer at once"))?;
                (&self.shared.dry_runs, Some(place))
            }
            Author::Operator(_) | Author::Cluster(_) => (&self.shared.validations, None),
        };
        let turn = lane.take(&self.write.at.project, self.time_left()).await;
        turn.ok_or_else(|| busy("too many large documents are being checked: try again soon"))
    }
}

/// The work holds the turn, because it outlasts a cancelled request by a moment.
pub(super) async fn run<T: Send + 'static>(
    turn: OwnedSemaphorePermit,
    work: impl FnOnce() -> Result<T, WriteError> + Send + 'static,
) -> Result<T, WriteError> {
    let done = offload(move || {
        let _turn = turn;
        work()
    });
    done.await.unwrap_or(Err(WriteError::Interrupted))
}

fn validate(format: Format, plain: &Bytes, options: Options<'_>) -> Result<Valid, WriteError> {
    // Sealing comes first, because it takes a fraction of the time of the rules.
    let document = Document::seal(format, plain.clone());
    super::size::check_stored(&document, 0)?;
    let report = formats::check_with(format, plain, options).ok_or(WriteError::Interrupted)?;
    if !report.is_accepted() {
        return Err(WriteError::InvalidDocument(report.errors().cloned().collect()));
    }
    let (content, warnings) = (Content::of(format, plain), report.findings().to_vec());
    Ok(Valid { document, content, warnings })
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn projects_get_a_lane_in_turn() {
        let lane = Lane::new(1);
        let served = parking_lot::Mutex::new(Vec::new());
        let check = async |project: &'static str| {
            let _core = lane.take(&project.parse().unwrap(), Duration::from_secs(60)).await.unwrap();
            served.lock().push(project);
            tokio::time::sleep(Duration::from_secs(1)).await;
        };
        futures::future::join_all(["shop", "shop", "shop", "shop", "blog"].map(&check)).await;
        assert_eq!(*served.lock(), ["shop", "shop", "blog", "shop", "shop"]);
    }

    #[test]
    fn document_is_sealed_or_refused_whole() {
        let options = Options { accepted: &Default::default(), id_lists: &[], is_cancelled: &|| false };
        let valid = validate(Format::Json, &"{\"a\":1}".into(), options).unwrap();
        assert_eq!(valid.document.open().unwrap(), "{\"a\":1}");
        assert!(valid.warnings.is_empty());
        for (format, document) in [(Format::Json, "{\"a\":"), (Format::Statsig, "{}"), (Format::Flagd, "{}")]
        {
            let refused = validate(format, &document.to_owned().into(), options).err().unwrap();
            assert!(matches!(refused, WriteError::InvalidDocument(_)));
            assert!(refused.to_string().starts_with("the document is refused: error at $"), "{refused}");
        }
    }
}
