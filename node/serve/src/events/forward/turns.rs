//! Lets the tenants of a spool take turns at its destination.
//!
//! A request holds the events of one tenant, and each tenant has its own delays. So a backlog, a refusal or a request
//! that hangs costs the other tenants one turn at most.

use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt as _;
use futures::future::join_all;
use futures::stream::FuturesUnordered;
use parking_lot::Mutex;
use tokio::sync::{Notify, Semaphore};
use tokio::time::{Instant, sleep, sleep_until};

use super::search::{Fruitless, Search};
use super::{Delivery, Destination, Outbox};
use crate::events::metrics::{DropReason, Metrics};
use crate::events::spool::{Chunk, Span, Spool, Tenant};

/// The tenants that send at one time. At 50 ms for each request, 320 tenants get a turn each second.
pub(super) const MAX_TURNS: usize = 16;

/// The tenants share these at a destination that joins no chunks. At 100 ms for each request, they carry 640 batches a
/// second.
const MAX_REQUESTS: usize = 64;
const MAX_REQUESTS_BYTES: usize = 8 << 20;

/// The first and the longest delay between a tenant's attempts. It doubles with each failure.
const FIRST_RETRY_DELAY: Duration = Duration::from_secs(1);
const MAX_RETRY_DELAY: Duration = Duration::from_secs(60);

/// A search sends 50 requests a second at most.
const SEARCH_PAUSE: Duration = Duration::from_millis(20);

/// Anyone with a public key could otherwise fill the log.
const WARNING_INTERVAL: Duration = Duration::from_secs(60);

pub(super) struct Forwarder<D> {
    destination: D,
    spool: Arc<Mutex<Spool>>,
    filled: Arc<Notify>,
    pub(super) turns: Semaphore,
    /// Tenants whose last attempt has failed get half of the turns, because their requests may hang again.
    retries: Semaphore,
    fruitless: Mutex<Fruitless>,
    failure_warning: Warning,
    loss_warning: Warning,
    metrics: Metrics,
}

/// When it was last logged.
#[derive(Default)]
struct Warning(Mutex<Option<Instant>>);

/// Events that are read from the spool, in the form in which they go out.
struct Opened {
    span: Span,
    content: Bytes,
}

enum Turn {
    /// The tenant's queue is empty.
    Idle,
    Answered,
    /// All its requests have failed.
    Failed,
}

/// How far the delivery of a tenant's queue has come.
struct Progress {
    tenant: Tenant,
    search: Search,
    /// No further chunk goes out before.
    gathers_until: Instant,
}

impl<D: Destination> Forwarder<D> {
    pub(super) fn new(destination: D, outbox: &Outbox, metrics: Metrics) -> Self {
        Self {
            destination,
            spool: outbox.spool.clone(),
            filled: outbox.filled.clone(),
            turns: Semaphore::new(MAX_TURNS),
            retries: Semaphore::new(MAX_TURNS / 2),
            fruitless: Mutex::default(),
            failure_warning: Warning::default(),
            loss_warning: Warning::default(),
            metrics,
        }
    }

    pub(super) async fn run(self) {
        let mut tenants = HashSet::new();
        let mut deliveries = FuturesUnordered::new();
        loop {
            let arrivals = self.spool.lock().take_arrivals();
            for tenant in arrivals {
                if tenants.insert(tenant) {
                    deliveries.push(self.empty_queue(tenant));
                }
            }
            tokio::select! {
                () = self.filled.notified() => {}
                Some(tenant) = deliveries.next() => {
                    tenants.remove(&tenant);
                }
            }
        }
    }

    /// It must not wait after it has seen the empty queue, because [`Self::run`] would ignore the tenant's next arrival.
    async fn empty_queue(&self, tenant: Tenant) -> Tenant {
        let gathers_until = Instant::now() + D::GATHERING;
        let mut progress = Progress { tenant, search: Search::default(), gathers_until };
        let mut retry_delay = Duration::ZERO;
        loop {
            if !progress.search.parts.is_empty() {
                sleep(SEARCH_PAUSE).await;
            } else if progress.gathers_until > Instant::now() {
                sleep_until(progress.gathers_until).await;
            }
            let retry = if retry_delay.is_zero() { None } else { self.retries.acquire().await.ok() };
            match self.take_turn(&mut progress).await {
                Turn::Idle => return tenant,
                Turn::Answered => retry_delay = Duration::ZERO,
                Turn::Failed => {
                    self.metrics.failed_attempts.inc();
                    retry_delay = (retry_delay * 2).clamp(FIRST_RETRY_DELAY, MAX_RETRY_DELAY);
                    let retry_at = Instant::now() + retry_delay;
                    // The permit rests too, so that an outage costs a few attempts a second for any number of tenants.
                    sleep(FIRST_RETRY_DELAY).await;
                    drop(retry);
                    sleep_until(retry_at).await;
                }
            }
        }
    }

    async fn take_turn(&self, progress: &mut Progress) -> Turn {
        let _turn = self.turns.acquire().await;
        let Some(part) = progress.search.parts.pop_front() else { return self.send_oldest(progress).await };
        let opened: Vec<_> = part.iter().cloned().filter_map(|span| self.open(span)).collect();
        if opened.is_empty() {
            return Turn::Answered;
        }
        let turn = self.send(vec![opened], progress).await;
        if matches!(turn, Turn::Failed) {
            progress.search.parts.push_back(part);
        }
        turn
    }

    async fn send_oldest(&self, progress: &mut Progress) -> Turn {
        let sharers = self.spool.lock().tenants().clamp(1, MAX_TURNS);
        let max_bytes = D::JOINED_BYTES.unwrap_or(MAX_REQUESTS_BYTES / sharers);
        let max_chunks = if D::JOINED_BYTES.is_some() { usize::MAX } else { MAX_REQUESTS / sharers };
        let mut oldest = Vec::new();
        let mut bytes = 0;
        let mut first = 0;
        while bytes < max_bytes && oldest.len() < max_chunks {
            let Some(span) = self.spool.lock().oldest_from(progress.tenant, first) else {
                progress.gathers_until = Instant::now() + D::GATHERING;
                break;
            };
            first = span.number + 1;
            if let Some(opened) = self.open(span) {
                bytes += opened.content.len();
                oldest.push(opened);
            }
        }
        if oldest.is_empty() {
            return Turn::Idle;
        }
        let requests = match D::JOINED_BYTES {
            Some(_) => vec![oldest],
            None => oldest.into_iter().map(|opened| vec![opened]).collect(),
        };
        progress.search = Search::default();
        self.send(requests, progress).await
    }

    /// `None` if the chunk is gone or damaged.
    fn open(&self, span: Span) -> Option<Opened> {
        let chunk = self.spool.lock().read(span.number)?;
        let part = span.events.start as usize..span.events.end as usize;
        match D::open(chunk.content, (span.count() < chunk.events).then_some(part)) {
            Ok(content) => Some(Opened { span, content }),
            Err(error) => {
                tracing::warn!(%error, "events that waited for the {} are lost: their file is damaged", D::RECIPIENT);
                self.spool.lock().drop_chunk(span.number, DropReason::Disk);
                None
            }
        }
    }

    /// One answer suffices, so that a chunk that always fails does not slow down the others.
    async fn send(&self, requests: Vec<Vec<Opened>>, progress: &mut Progress) -> Turn {
        let Progress { tenant, search, .. } = progress;
        let mut turn = Turn::Failed;
        for (spans, delivery) in join_all(requests.into_iter().map(|request| self.deliver(request))).await {
            match delivery {
                Delivery::Accepted | Delivery::AcceptedInPart { .. } => {
                    search.has_accepted = true;
                    self.fruitless.lock().forget(*tenant);
                }
                Delivery::Refused(why) => {
                    if !search.split(&spans, *tenant, &mut self.fruitless.lock()) {
                        self.report_loss(self.settle(&spans), &why);
                    }
                }
                Delivery::Failed(why) => {
                    if self.failure_warning.is_due() {
                        let to = self.destination.name();
                        tracing::warn!(
                            why,
                            to,
                            "the {} takes no events: they wait on the disk",
                            D::RECIPIENT
                        );
                    }
                    continue;
                }
            }
            turn = Turn::Answered;
        }
        turn
    }

    /// Accepted events leave the spool at once, so that a crash repeats few of them.
    async fn deliver(&self, request: Vec<Opened>) -> (Vec<Span>, Delivery) {
        let content = request.iter().map(|opened| &*opened.content).collect::<Vec<_>>().concat().into();
        let spans: Vec<_> = request.into_iter().map(|opened| opened.span).collect();
        let events: u64 = spans.iter().map(Span::count).sum();
        let delivery = self.destination.deliver(Chunk { events, content }).await;
        let rejected = match &delivery {
            Delivery::Accepted => 0,
            Delivery::AcceptedInPart { rejected, why } => {
                let rejected = events.min(*rejected);
                self.report_loss(rejected, why);
                rejected
            }
            Delivery::Refused(_) | Delivery::Failed(_) => return (spans, delivery),
        };
        self.settle(&spans);
        self.metrics.delivered(D::RECIPIENT, events - rejected);
        (spans, delivery)
    }

    fn report_loss(&self, events: u64, why: &str) {
        self.metrics.dropped(DropReason::Refused, events);
        if self.loss_warning.is_due() {
            let to = self.destination.name();
            tracing::warn!(
                why,
                events,
                to,
                "the {} refuses events permanently: they are dropped",
                D::RECIPIENT
            );
        }
    }

    fn settle(&self, spans: &[Span]) -> u64 {
        spans.iter().map(|span| self.spool.lock().settle(span)).sum()
    }
}

impl Warning {
    fn is_due(&self) -> bool {
        let mut last = self.0.lock();
        let is_due = last.is_none_or(|last| last.elapsed() >= WARNING_INTERVAL);
        if is_due {
            *last = Some(Instant::now());
        }
        is_due
    }
}
