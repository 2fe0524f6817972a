//! Brings spooled events to their destination: the sink, Statsig, or the upstream of an edge or an agent.
//!
//! A batch is in the spool before its SDK hears that it is taken, and leaves it when the destination has accepted it.
//! Delivery is therefore at least once. Each forwarder has its own thread, so clients never wait for a destination.

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use meridian_replication::platform;
use parking_lot::Mutex;
use reqwest::{RequestBuilder, StatusCode};
use tokio::sync::{Notify, oneshot};
use tokio_util::sync::{CancellationToken, DropGuard};

use super::Received;
use super::metrics::{DropReason, Metrics, Recipient};
pub use super::spool::NoRoom;
use super::spool::{Chunk, Party, Spool};
#[allow(deprecated, reason = "it keeps a released path")]
pub use crate::deprecated::spawn;
use crate::observability::telemetry::with_causes;
use crate::outbound;

pub(super) const RESPONSE_TIMEOUT: Duration = Duration::from_secs(10);

/// The first and the longest delay between attempts. It doubles with each failure.
const FIRST_RETRY_DELAY: Duration = Duration::from_secs(1);
const MAX_RETRY_DELAY: Duration = Duration::from_secs(60);

/// At 100 ms for each request, these carry 640 batches a second.
const MAX_REQUESTS: usize = 64;
const MAX_REQUESTS_BYTES: usize = 8 << 20;

pub(super) trait Destination: Send + Sync + 'static {
    const RECIPIENT: Recipient;
    /// The extension of its files in the spool.
    const EXTENSION: &'static str;

    /// What the spool keeps of a batch.
    fn chunks(received: &Received<'_>) -> Vec<Chunk>;

    /// The requests that go out together, for the oldest chunks. By default each chunk is a request.
    fn parcels(&self, spool: &Mutex<Spool>) -> Vec<Parcel> {
        let mut parcels = Vec::new();
        let mut bytes = 0;
        let mut first = 0;
        while parcels.len() < MAX_REQUESTS
            && bytes < MAX_REQUESTS_BYTES
            && let Some((number, chunk)) = spool.lock().oldest_from(first)
        {
            first = number + 1;
            bytes += chunk.content.len();
            parcels.push(Parcel { numbers: vec![number], chunk });
        }
        parcels
    }

    /// The time for which a forwarder that has emptied its spool collects further chunks.
    const GATHERING: Duration = Duration::ZERO;

    /// Names the destination in the log.
    fn name(&self) -> String;

    fn deliver(&self, chunk: Chunk) -> impl Future<Output = Delivery> + Send;
}

/// The content of one request.
pub(super) struct Parcel {
    pub(super) numbers: Vec<u64>,
    pub(super) chunk: Chunk,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Delivery {
    Accepted,
    /// Permanent: the events are dropped.
    Refused(String),
    /// Temporary: the events are sent again.
    Failed(String),
}

/// The way into a spool. Its forwarder ends when the last clone is dropped.
#[derive(Clone)]
pub struct Outbox {
    spool: Arc<Mutex<Spool>>,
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

struct Forwarder<D> {
    destination: D,
    spool: Arc<Mutex<Spool>>,
    filled: Arc<Notify>,
    metrics: Metrics,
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
    let outbox = Outbox {
        spool: Arc::new(Mutex::new(spool)),
        chunks: D::chunks,
        filled: Arc::default(),
        _ending: Arc::new(ending.clone().drop_guard()),
    };
    let forwarder = Forwarder {
        destination,
        spool: outbox.spool.clone(),
        filled: outbox.filled.clone(),
        metrics: metrics.clone(),
    };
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
    /// Blocks on the disk.
    pub(crate) fn store(&self, received: &Received<'_>) -> Result<(), NoRoom> {
        let party = Party::of(&received.at.project, received.sender);
        for chunk in (self.chunks)(received).into_iter().filter(|chunk| chunk.events > 0) {
            self.spool.lock().put(party, chunk)?;
            self.filled.notify_one();
        }
        Ok(())
    }
}

impl<D: Destination> Forwarder<D> {
    async fn run(self) {
        let mut retry_delay = FIRST_RETRY_DELAY;
        loop {
            let parcels = self.destination.parcels(&self.spool);
            if parcels.is_empty() {
                self.filled.notified().await;
                tokio::time::sleep(D::GATHERING).await;
                continue;
            }
            let results =
                futures::future::join_all(parcels.into_iter().map(|parcel| self.deliver(parcel))).await;
            // A chunk that always fails does not slow down the others.
            let Some(why) = results.into_iter().map(Result::err).reduce(Option::and).flatten() else {
                retry_delay = FIRST_RETRY_DELAY;
                continue;
            };
            self.metrics.failed_attempts.inc();
            if retry_delay == FIRST_RETRY_DELAY {
                tracing::warn!(
                    why,
                    to = self.destination.name(),
                    "the {} takes no events: they wait on the disk",
                    D::RECIPIENT
                );
            }
            tokio::time::sleep(retry_delay).await;
            retry_delay = (retry_delay * 2).min(MAX_RETRY_DELAY);
        }
    }

    /// Returns the cause of a failure that is temporary.
    async fn deliver(&self, Parcel { numbers, chunk }: Parcel) -> Result<(), String> {
        let events = chunk.events;
        match self.destination.deliver(chunk).await {
            Delivery::Accepted => {
                numbers.into_iter().for_each(|number| _ = self.spool.lock().remove(number));
                self.metrics.delivered(D::RECIPIENT, events);
            }
            Delivery::Refused(why) => {
                tracing::warn!(
                    why,
                    events,
                    to = self.destination.name(),
                    "the {} refuses events for good: they are dropped",
                    D::RECIPIENT
                );
                numbers
                    .into_iter()
                    .for_each(|number| self.spool.lock().drop_chunk(number, DropReason::Refused));
            }
            Delivery::Failed(why) => return Err(why),
        }
        Ok(())
    }
}

pub(super) async fn post(request: RequestBuilder, judge: fn(&reqwest::Response) -> Delivery) -> Delivery {
    match request.header(reqwest::header::CONTENT_ENCODING, "gzip").send().await {
        Ok(response) => judge(&response),
        Err(error) => Delivery::Failed(with_causes(&error.without_url())),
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

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn delivery_fails_permanently_only_for_bad_events() {
        let delivery = |status| classify(StatusCode::from_u16(status).unwrap());
        assert_eq!([200, 204].map(delivery), [Delivery::Accepted, Delivery::Accepted]);
        assert!([400, 413].map(delivery).iter().all(|it| matches!(it, Delivery::Refused(_))));
        assert!([302, 401, 404, 429, 503].map(delivery).iter().all(|it| matches!(it, Delivery::Failed(_))));
    }
}
