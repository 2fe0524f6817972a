//! Resumable snapshot transfer, which times out only without progress.
//!
//! The sender names the file, the receiver returns the offset that it has, and acknowledged chunks follow.
//! File names derive from the content, so a resumed file is the same file.

use std::pin::pin;
use std::sync::Arc;
use std::time::{Duration, Instant};

use meridian_proto::raft as proto;
use parking_lot::Mutex;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Status, Streaming};

use super::peer::Client;
use crate::platform::offload;
use crate::storage::snapshot::{Incoming, Snapshot, SnapshotDir, SnapshotFile};
use crate::types::{SnapshotMeta, Vote};
use crate::wire::{Wire, check_snapshot_sender};

/// A chunk must arrive within [`PROGRESS_TIMEOUT`], which takes 70 kbit/s.
const CHUNK_BYTES: usize = 256 << 10;

/// Chunks read ahead of the network: bounds the memory of one transfer.
const CHUNKS_AHEAD: usize = 16;

/// A transfer in which the other side was silent for this long has failed.
const PROGRESS_TIMEOUT: Duration = Duration::from_secs(30);

/// The receiver reports progress at this interval while it verifies and installs the file.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(5);

/// About ten times what the largest snapshot takes on a slow disk. Catches a receiver that hangs but still
/// reports.
const INSTALL_TIMEOUT: Duration = Duration::from_secs(3_600);

/// Keeps a snapshot available for a disconnected receiver. Longer than a restart.
const RESUME_TIMEOUT: Duration = Duration::from_secs(60);

/// Tracks the snapshot in transfer. It and the log after it must stay, or the receiver has to start again.
/// Cheap to clone.
#[derive(Clone, Debug, Default)]
pub(crate) struct Sending(Arc<Mutex<Option<(u64, Instant)>>>);

impl Sending {
    /// Records a response of the receiver. Mere attempts must not count, because openraft retries forever and
    /// a dead member would pin the log.
    pub(crate) fn note(&self, index: u64) {
        let held = self.index().unwrap_or(index);
        *self.0.lock() = Some((held.min(index), Instant::now()));
    }

    /// Returns the index of the oldest snapshot that is or recently was in transfer.
    pub(crate) fn index(&self) -> Option<u64> {
        let noted = *self.0.lock();
        noted.filter(|(_, at)| at.elapsed() < RESUME_TIMEOUT).map(|(index, _)| index)
    }
}

/// Sends a snapshot, waits until it is installed, and returns the receiver's vote.
pub(crate) async fn send(
    mut client: Client,
    vote: Vote,
    snapshot: Snapshot,
    sending: &Sending,
) -> Result<Vote, Status> {
    let Snapshot { meta, snapshot: file } = snapshot;
    let index = file.index();
    let (parts, outgoing) = mpsc::channel(CHUNKS_AHEAD);
    let header = proto::SnapshotHeader {
        vote: Some(vote.into_message()),
        meta: Some(meta.into_message()),
        name: file.name(),
        size_bytes: file.size_bytes(),
    };
    let header = proto::SnapshotPart { part: Some(proto::snapshot_part::Part::Header(header)) };
    parts.try_send(header).map_err(|_| Status::internal("the snapshot queue is not empty"))?;
    let call = client.install_snapshot(ReceiverStream::new(outgoing));
    let mut progress = tokio::time::timeout(PROGRESS_TIMEOUT, call).await.map_err(stalled)??.into_inner();
    sending.note(index);
    let mut reading = Some((file, parts));
    let mut moved = (0, Instant::now());
    loop {
        let step = tokio::time::timeout(PROGRESS_TIMEOUT, progress.message()).await.map_err(stalled)??;
        let step = step.ok_or_else(|| Status::unavailable("the peer ended the snapshot transfer early"))?;
        sending.note(index);
        if let Some(vote) = step.installed {
            return Vote::from_message(vote).map_err(|error| Status::internal(error.to_string()));
        }
        if step.offset > moved.0 {
            moved = (step.offset, Instant::now());
        } else if moved.1.elapsed() > INSTALL_TIMEOUT {
            return Err(Status::deadline_exceeded(format!(
                "a snapshot was not installed within {INSTALL_TIMEOUT:?}"
            )));
        }
        if let Some((file, parts)) = reading.take() {
            if step.offset > 0 {
                tracing::info!(snapshot = file.name(), offset = step.offset, "a snapshot transfer continues");
            }
            tokio::spawn(send_chunks(file, step.offset, parts));
        }
    }
}

/// Sends the file from an offset. A read error ends the stream, which the receiver detects as a short file.
async fn send_chunks(file: SnapshotFile, offset: u64, parts: mpsc::Sender<proto::SnapshotPart>) {
    for offset in (offset..file.size_bytes()).step_by(CHUNK_BYTES) {
        let length = (file.size_bytes() - offset).min(CHUNK_BYTES as u64) as usize;
        let input = file.clone();
        let chunk = match offload(move || input.read_at(offset, length)).await {
            Ok(Ok(chunk)) => chunk,
            Ok(Err(error)) => {
                return tracing::error!(
                    error = error.with_cause(),
                    "cannot read the snapshot that is being sent"
                );
            }
            // The runtime ends.
            Err(_) => return,
        };
        let part = proto::SnapshotPart { part: Some(proto::snapshot_part::Part::Chunk(chunk)) };
        if parts.send(part).await.is_err() {
            return;
        }
    }
}

pub(crate) struct Received {
    pub(crate) vote: Vote,
    pub(crate) meta: SnapshotMeta,
    pub(crate) file: SnapshotFile,
}

/// Receives a snapshot. The file is verified and durable on return. `report` gets the received and the total bytes.
pub(crate) async fn receive(
    snapshots: &SnapshotDir,
    parts: &mut Streaming<proto::SnapshotPart>,
    progress: &mpsc::Sender<Result<proto::SnapshotProgress, Status>>,
    report: impl Fn(u64, u64) + Sync,
) -> Result<Received, Status> {
    let malformed = |error: crate::wire::MalformedError| Status::invalid_argument(error.to_string());
    let first = next(parts).await?.and_then(|part| part.part);
    let Some(proto::snapshot_part::Part::Header(header)) = first else {
        return Err(Status::invalid_argument("a snapshot transfer begins with a header"));
    };
    let vote = Vote::from_message(header.vote.unwrap_or_default()).map_err(malformed)?;
    let meta = SnapshotMeta::from_message(header.meta.unwrap_or_default()).map_err(malformed)?;
    check_snapshot_sender(&vote, &meta).map_err(malformed)?;

    let (snapshots, name, size_bytes) = (snapshots.clone(), header.name, header.size_bytes);
    let mut incoming = blocking(move || snapshots.incoming(&name, size_bytes)).await?;
    let report = &report;
    let acknowledge = |offset| async move {
        report(offset, size_bytes);
        let step = proto::SnapshotProgress { offset, installed: None };
        progress.send(Ok(step)).await.map_err(|_| Status::cancelled("the sender went away"))
    };
    acknowledge(incoming.offset()).await?;
    while incoming.offset() < size_bytes {
        let chunk = match next(parts).await?.and_then(|part| part.part) {
            Some(proto::snapshot_part::Part::Chunk(chunk)) => chunk,
            Some(proto::snapshot_part::Part::Header(_)) => {
                return Err(Status::invalid_argument("a second header in one snapshot transfer"));
            }
            None => return Err(Status::unavailable("the sender ended the snapshot transfer early")),
        };
        incoming = blocking(move || -> Result<Incoming, _> {
            incoming.append(&chunk)?;
            Ok(incoming)
        })
        .await?;
        acknowledge(incoming.offset()).await?;
    }
    let file = with_progress(progress, size_bytes, blocking(move || incoming.finish())).await?;
    check_header(&meta, &file)?;
    Ok(Received { vote, meta, file })
}

/// Runs slow work, and meanwhile sends progress messages so that the sender does not time out.
pub(crate) async fn with_progress<T>(
    progress: &mpsc::Sender<Result<proto::SnapshotProgress, Status>>,
    offset: u64,
    work: impl Future<Output = T>,
) -> T {
    with_progress_every(progress, offset, PROGRESS_INTERVAL, work).await
}

async fn with_progress_every<T>(
    progress: &mpsc::Sender<Result<proto::SnapshotProgress, Status>>,
    offset: u64,
    every: Duration,
    work: impl Future<Output = T>,
) -> T {
    let mut work = pin!(work);
    loop {
        tokio::select! {
            done = &mut work => return done,
            () = tokio::time::sleep(every) => {
                // Neither a full queue nor a lost sender may interrupt the work.
                let _ = progress.try_send(Ok(proto::SnapshotProgress { offset, installed: None }));
            }
        }
    }
}

/// Header and file must name the same log position, because openraft trusts the header and readers get the
/// file.
fn check_header(announced: &SnapshotMeta, file: &SnapshotFile) -> Result<(), Status> {
    match file.meta().to_raft() {
        Ok(held) if held == *announced => Ok(()),
        Ok(held) => Err(Status::invalid_argument(format!("the file holds snapshot {held}, not {announced}"))),
        Err(error) => Err(Status::invalid_argument(format!("the file's membership is malformed: {error}"))),
    }
}

async fn next(parts: &mut Streaming<proto::SnapshotPart>) -> Result<Option<proto::SnapshotPart>, Status> {
    tokio::time::timeout(PROGRESS_TIMEOUT, parts.message()).await.map_err(stalled)?
}

async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, crate::storage::Error> + Send + 'static,
) -> Result<T, Status> {
    let done = offload(work).await.map_err(|error| Status::internal(error.to_string()))?;
    // This code makes the sender back off.
    done.map_err(|error| Status::unavailable(error.to_string()))
}

fn stalled(_: tokio::time::error::Elapsed) -> Status {
    Status::deadline_exceeded(format!("the snapshot transfer made no progress for {PROGRESS_TIMEOUT:?}"))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use crate::network::identity::LocalIdentity;
    use crate::network::peer::Peers;
    use crate::state::applied::AppliedState;
    use crate::types::{LeaderId, LogId};

    fn at(term: u64, index: u64) -> LogId {
        LogId { leader_id: LeaderId { term, node_id: 1 }, index }
    }

    /// Writes an empty snapshot.
    fn file_at(last: LogId, dir: &std::path::Path) -> SnapshotFile {
        let applied = AppliedState { last: Some(last), ..AppliedState::default() };
        applied.save(&SnapshotDir::open(dir, "test").unwrap(), dir, |_| unreachable!()).unwrap()
    }

    #[tokio::test]
    async fn unreachable_receiver_does_not_pin_snapshot() {
        let temp = tempfile::tempdir().unwrap();
        let file = file_at(at(3, 7), temp.path());
        let identity = LocalIdentity { cluster_id: "test".to_owned(), node_id: 1, incarnation: [1; 16] };
        // Port 1 is closed.
        let client = Peers::new(identity, None, Default::default()).by_address(2, "127.0.0.1:1");
        let vote = Vote { leader_id: LeaderId { term: 3, node_id: 1 }, committed: true };
        let snapshot = file.into_raft().unwrap();
        let sending = Sending::default();
        send(client, vote, snapshot, &sending).await.unwrap_err();
        assert_eq!(sending.index(), None);
    }

    #[test]
    fn snapshot_with_mismatched_header_is_refused() {
        let temp = tempfile::tempdir().unwrap();
        let file = file_at(at(3, 7), temp.path());
        let announce = |last| SnapshotMeta { last_log_id: last, ..SnapshotMeta::default() };
        assert!(check_header(&announce(Some(at(3, 7))), &file).is_ok());
        for other in [None, Some(at(3, 8)), Some(at(4, 7))] {
            let refused = check_header(&announce(other), &file).unwrap_err();
            assert_eq!(refused.code(), tonic::Code::InvalidArgument, "{other:?}");
        }
    }

    /// The work also completes after the sender is gone.
    #[tokio::test]
    async fn busy_receiver_reports_progress() {
        assert!(PROGRESS_INTERVAL * 3 < PROGRESS_TIMEOUT);
        let (progress, mut heard) = mpsc::channel(1);
        let (finish, finished) = tokio::sync::oneshot::channel();
        let work = with_progress_every(&progress, 7, Duration::from_millis(1), finished);
        let listen = async {
            for _ in 0..3 {
                let step = heard.recv().await.unwrap().unwrap();
                assert_eq!(step, proto::SnapshotProgress { offset: 7, installed: None });
            }
            drop(heard);
            finish.send("installed").unwrap();
        };
        let (done, ()) = tokio::join!(work, listen);
        assert_eq!(done, Ok("installed"));
    }
}
