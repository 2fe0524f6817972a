//! Brings spooled events to their destination: the sink, Statsig, or the upstream of an edge or an agent.
//!
//! A batch is in the spool before its SDK hears that it is taken, and leaves it when the destination has accepted it.
//! Delivery is therefore at least once. Each forwarder has its own thread, so clients never wait for a destination.

use std::io;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use meridian_replication::{DiskClaim, platform};
use parking_lot::Mutex;
use reqwest::{RequestBuilder, StatusCode};
use tokio::sync::{Notify, oneshot};
use tokio_util::sync::{CancellationToken, DropGuard};

use self::turns::Forwarder;
use super::Received;
use super::metrics::{Metrics, Recipient};
pub use super::spool::NoSpace;
use super::spool::{Chunk, Spool, Tenant};
use crate::outbound;

mod search;
#[cfg(test)]
mod tests;
mod turns;

pub(super) const RESPONSE_TIMEOUT: Duration = Duration::from_secs(10);

pub(super) trait Destination: Send + Sync + 'static {
    const RECIPIENT: Recipient;
    /// The extension of its files in the spool.
    const EXTENSION: &'static str;
    /// A request joins a tenant's chunks up to this size, and goes out alone. Without it, each chunk is a request.
    const JOINED_BYTES: Option<usize> = None;
    /// The time for which a tenant without a backlog collects further chunks.
    const GATHERING: Duration = Duration::ZERO;

    /// Says in whose queue a batch waits.
    fn tenant(&self) -> fn(&Received<'_>) -> Tenant {
        by_project
    }

    /// What the spool keeps of a batch.
    fn chunks(received: &Received<'_>) -> Vec<Chunk>;

    /// What a request has of a chunk, or of a part of its events. It fails for a damaged file.
    fn open(content: Bytes, part: Option<Range<usize>>) -> io::Result<Bytes>;

    /// Names the destination in the log.
    fn name(&self) -> String;

    fn deliver(&self, chunk: Chunk) -> impl Future<Output = Delivery> + Send;
}

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Delivery {
    Accepted,
    /// The destination has dropped some events without saying which, so nothing can be sent again.
    AcceptedInPart {
        rejected: u64,
        why: String,
    },
    /// For its content, so the same request would fail again.
    Refused(String),
    /// Temporary: the events are sent again.
    Failed(String),
}

/// The way into a spool. Its forwarder ends when the last clone is dropped.
#[derive(Clone)]
pub struct Outbox {
    spool: Arc<Mutex<Spool>>,
    tenant: fn(&Received<'_>) -> Tenant,
    chunks: fn(&Received<'_>) -> Vec<Chunk>,
    filled: Arc<Notify>,
    _ending: Arc<DropGuard>,
}

#[derive(Debug, thiserror::Error)]
pub enum ForwardError {
    #[error("cannot use the directory in which events wait")]
    Spool(#[source] io::Error),
    #[error("cannot create an HTTP client for events")]
    Client(#[from] outbound::ClientError),
    #[error("cannot start the thread that forwards events")]
    Thread(#[source] io::Error),
    #[error("the thread that forwards events panicked")]
    Panicked,
}

/// Ends with a forwarder's thread.
pub type Forwarding = futures::future::BoxFuture<'static, Result<(), ForwardError>>;

pub(super) fn by_project(received: &Received<'_>) -> Tenant {
    Tenant::of(received.at.project.as_str(), received.sender)
}

/// Starts a forwarder's thread.
pub(super) fn start<D: Destination>(
    destination: D,
    directory: &Path,
    spool_bytes: u64,
    metrics: &Metrics,
) -> Result<(Outbox, Forwarding), ForwardError> {
    let spool =
        Spool::open(directory, D::EXTENSION, spool_bytes, metrics.clone()).map_err(ForwardError::Spool)?;
    let ending = CancellationToken::new();
    let outbox = Outbox::new(&destination, spool, ending.clone());
    let forwarder = Forwarder::new(destination, &outbox, metrics.clone());
    let (ended, end) = oneshot::channel();
    platform::spawn_apart("events", async move {
        ending.run_until_cancelled(forwarder.run()).await;
        // The receiver is gone when the process is ending.
        let _ = ended.send(());
    })
    .map_err(ForwardError::Thread)?;
    Ok((outbox, Box::pin(async move { end.await.map_err(|_| ForwardError::Panicked) })))
}

impl Outbox {
    fn new<D: Destination>(destination: &D, spool: Spool, ending: CancellationToken) -> Self {
        Self {
            spool: Arc::new(Mutex::new(spool)),
            tenant: destination.tenant(),
            chunks: D::chunks,
            filled: Arc::default(),
            _ending: Arc::new(ending.drop_guard()),
        }
    }

    /// Blocks on the disk.
    pub(crate) fn yield_to(&self, claim: DiskClaim) {
        self.spool.lock().yield_to(claim);
    }

    /// Blocks on the disk.
    pub(crate) fn store(&self, received: &Received<'_>) -> Result<(), NoSpace> {
        let tenant = (self.tenant)(received);
        for chunk in (self.chunks)(received).into_iter().filter(|chunk| chunk.events > 0) {
            self.spool.lock().put(tenant, chunk)?;
            self.filled.notify_one();
        }
        Ok(())
    }
}

pub(super) async fn post(
    request: RequestBuilder,
    judge: impl AsyncFnOnce(reqwest::Response) -> Delivery,
) -> Delivery {
    match request.header(reqwest::header::CONTENT_ENCODING, "gzip").send().await {
        Ok(response) => judge(response).await,
        Err(error) => Delivery::Failed(meridian_outbound::cause(error)),
    }
}

/// Only errors about the events are permanent, because an operator can correct a token or an address.
pub(super) fn classify(status: StatusCode) -> Delivery {
    match status {
        status if status.is_success() => Delivery::Accepted,
        StatusCode::BAD_REQUEST
        | StatusCode::PAYLOAD_TOO_LARGE
        | StatusCode::UNSUPPORTED_MEDIA_TYPE
        | StatusCode::UNPROCESSABLE_ENTITY => Delivery::Refused(status.to_string()),
        status => Delivery::Failed(status.to_string()),
    }
}
