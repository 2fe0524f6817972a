//! Sends the reports of SDKs on to Unleash with the operator's token, so that its dashboard keeps working.
//!
//! Each environment has a queue in memory, because reports are only counts. No client waits for the vendor. The reports
//! of browsers become sums beside that queue, so that they cannot crowd out those of servers.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use axum::http::header::{AUTHORIZATION, CONTENT_ENCODING, CONTENT_TYPE};
use axum::http::{HeaderMap, HeaderName, HeaderValue, StatusCode};
use bytes::Bytes;
use futures::StreamExt as _;
use meridian_model::EnvironmentRef;
use meridian_proto::text;
use parking_lot::Mutex;
use reqwest::Client;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};
use tokio_util::sync::CancellationToken;

use self::sums::{Sum, Usage};
use super::Metrics;
use super::metrics::Relayed;
use crate::config::EventRelay;
use crate::outbound;

pub(crate) mod sums;

/// The pause after the sums are sent. They thus take at most 768 of the 6,000 reports that Unleash allows in a
/// minute.
const SUM_INTERVAL: Duration = Duration::from_secs(5);

/// For each environment: five minutes of 400 SDKs that report 2 KB a minute. Further reports are dropped.
const MAX_QUEUED_BYTES: usize = 8 << 20;

/// What a report holds besides its body and headers. It bounds the number of small reports.
const REPORT_BYTES: usize = 1 << 10;

/// At 100 ms for each, these carry the reports of 4,800 SDKs.
const MAX_REQUESTS: usize = 8;

const RESPONSE_TIMEOUT: Duration = Duration::from_secs(10);

/// The delays before the attempts. They end, so that a report which the vendor always fails blocks no others.
const DELAYS_S: [u64; 12] = [0, 1, 2, 4, 8, 15, 30, 60, 60, 60, 60, 60];

pub struct Relays {
    queues: BTreeMap<EnvironmentRef, Queue>,
    metrics: Metrics,
}

struct Queue {
    /// `capacity` bounds it.
    reports: mpsc::UnboundedSender<Queued>,
    capacity: Arc<Semaphore>,
    sums: Arc<Mutex<Vec<Sum>>>,
}

struct Queued {
    report: Report,
    permit: OwnedSemaphorePermit,
}

struct Report {
    path: &'static str,
    headers: HeaderMap,
    body: Bytes,
}

struct Vendor {
    relay: EventRelay,
    client: Client,
    metrics: Metrics,
}

impl Relays {
    /// The future sends the reports until the node stops.
    pub fn new(
        relays: &[EventRelay],
        metrics: &Metrics,
        stopping: CancellationToken,
    ) -> Result<(Self, impl Future<Output = Result<(), Infallible>> + Send + use<>), outbound::ClientError>
    {
        let client = outbound::client(relays.iter().map(|relay| &*relay.url), RESPONSE_TIMEOUT)?;
        let mut queues = BTreeMap::new();
        let mut senders = Vec::new();
        for relay in relays {
            let (reports, queued) = mpsc::unbounded_channel();
            let capacity = Arc::new(Semaphore::new(MAX_QUEUED_BYTES));
            let sums = Arc::<Mutex<_>>::default();
            queues.insert(relay.environment.clone(), Queue { reports, capacity, sums: sums.clone() });
            senders.push(
                Vendor { relay: relay.clone(), client: client.clone(), metrics: metrics.clone() }
                    .run(queued, sums),
            );
        }
        let sending = async move {
            stopping.run_until_cancelled(futures::future::join_all(senders)).await;
            Ok(())
        };
        Ok((Self { queues, metrics: metrics.clone() }, sending))
    }

    /// Queues a report if its environment has a relay. `path` follows the relay's URL.
    pub fn put(&self, at: &EnvironmentRef, path: &'static str, headers: &HeaderMap, body: &[u8]) {
        let Some(queue) = self.queues.get(at) else { return };
        let is_passed = |name: &HeaderName| {
            [CONTENT_TYPE, CONTENT_ENCODING].contains(name) || name.as_str().starts_with("unleash-")
        };
        // Copies, because a slice would keep the whole buffer of its connection.
        let passed = headers.iter().filter(|(name, _)| is_passed(name));
        let headers: HeaderMap = passed
            .filter_map(|(name, value)| Some((name.clone(), HeaderValue::from_bytes(value.as_bytes()).ok()?)))
            .collect();
        let header_bytes: usize = headers.iter().map(|(name, value)| name.as_str().len() + value.len()).sum();
        let queued = u32::try_from(REPORT_BYTES + header_bytes + body.len()).ok().and_then(|bytes| {
            let permit = queue.capacity.clone().try_acquire_many_owned(bytes).ok()?;
            let report = Report { path, headers, body: Bytes::copy_from_slice(body) };
            queue.reports.send(Queued { report, permit }).ok()
        });
        if queued.is_none() {
            self.metrics.relayed(Relayed::Dropped, 1);
        }
    }

    /// Adds a browser's report to the sums, if its environment has a relay.
    pub(crate) fn add(&self, at: &EnvironmentRef, usage: &Usage) {
        let Some(queue) = self.queues.get(at) else { return };
        if !sums::add(&mut queue.sums.lock(), usage) {
            self.metrics.relayed(Relayed::Dropped, 1);
        }
    }
}

/// The headers of a report that the node has written.
pub(crate) fn json_headers() -> HeaderMap {
    HeaderMap::from_iter([(CONTENT_TYPE, HeaderValue::from_static("application/json"))])
}

impl Vendor {
    async fn run(self, queued: mpsc::UnboundedReceiver<Queued>, sums: Arc<Mutex<Vec<Sum>>>) {
        futures::future::join(self.deliver_queued(queued), self.deliver_sums(&sums)).await;
    }

    async fn deliver_queued(&self, mut queued: mpsc::UnboundedReceiver<Queued>) {
        let deliver = |Queued { report, permit }| async move {
            self.metrics.relayed(self.deliver(report).await, 1);
            drop(permit);
        };
        let reports = futures::stream::poll_fn(|context| queued.poll_recv(context));
        reports.for_each_concurrent(MAX_REQUESTS, deliver).await;
    }

    /// While the vendor is down, the next sums keep growing.
    async fn deliver_sums(&self, sums: &Mutex<Vec<Sum>>) {
        loop {
            tokio::time::sleep(SUM_INTERVAL).await;
            let due = std::mem::take(&mut *sums.lock());
            let deliver = |sum: Sum| async move {
                let reports = sum.reports;
                let report =
                    Report { path: "/client/metrics", headers: json_headers(), body: sum.into_report() };
                self.metrics.relayed(self.deliver(report).await, reports);
            };
            futures::stream::iter(due).for_each_concurrent(MAX_REQUESTS, deliver).await;
        }
    }

    async fn deliver(&self, report: Report) -> Relayed {
        for (attempt, delay_s) in DELAYS_S.into_iter().enumerate() {
            tokio::time::sleep(Duration::from_secs(delay_s)).await;
            let cause = match self.send(&report).await {
                Ok(status) if status.is_success() => return Relayed::Sent,
                // An operator may be replacing the key.
                Ok(status)
                    if status.is_client_error() && !matches!(status.as_u16(), 401 | 403 | 408 | 429) =>
                {
                    return Relayed::Refused;
                }
                Ok(status) => format!("the status is {status}"),
                Err(cause) => cause,
            };
            // By then the cause has lasted, and few reports come this far.
            if attempt == 2 {
                tracing::warn!(environment = %self.relay.environment, cause, "the vendor takes no reports");
            }
        }
        Relayed::Dropped
    }

    async fn send(&self, Report { path, headers, body }: &Report) -> Result<StatusCode, String> {
        let EventRelay { url, key_file, .. } = &self.relay;
        let key = read_key(key_file).await?;
        let request = self.client.post(format!("{}{path}", url.trim_end_matches('/')));
        let response =
            request.headers(headers.clone()).header(AUTHORIZATION, key).body(body.clone()).send().await;
        let response = response.map_err(meridian_outbound::cause)?;
        if is_web_page(&response) {
            return Err(A_WEB_PAGE.to_owned());
        }
        Ok(response.status())
    }
}

pub(super) const A_WEB_PAGE: &str = "the answer is a web page, such as the login page of a proxy";

pub(super) fn is_web_page(response: &reqwest::Response) -> bool {
    let media_type = response.headers().get(CONTENT_TYPE).and_then(|value| value.to_str().ok());
    response.status() == StatusCode::OK
        && media_type.is_some_and(|it| it.to_ascii_lowercase().starts_with("text/html"))
}

/// Reads the file for each request, so that an operator can replace the key without a restart.
pub(super) async fn read_key(file: &std::path::Path) -> Result<HeaderValue, String> {
    let unreadable = |error| format!("cannot read {}: {error}", file.display());
    let bytes = tokio::fs::read(file).await.map_err(unreadable)?;
    let mut key = HeaderValue::from_str(text::decode(&bytes).map_err(unreadable)?.trim())
        .map_err(|_| format!("{} has more than one line of text", file.display()))?;
    key.set_sensitive(true);
    Ok(key)
}
