//! Probe clients for a drill: a reader in each region and one publisher. They use the normal client library,
//! so applications would see the same failures.
//!
//! Reads are open-loop. Publishes are sequential, which measures the longest gap between them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use meridian_client::proto::admin::ClusterStatusResponse;
use meridian_client::proto::admin_v2::WriteRequest;
use meridian_client::proto::admin_v2::write_request::What;
use meridian_client::proto::documents::Format;
use meridian_client::{Client, Endpoint, Error, Options, Reader};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{Instant, MissedTickBehavior, interval, sleep};
use uuid::Uuid;

use super::leases;
use super::report::{Observed, Publishes, Reads};
use crate::error::CommandError;
use crate::names::EnvironmentName;
use crate::text::millis;

/// Starts the message of each release that a drill publishes, so that the next drill recognises it.
pub(super) const CANARY_PREFIX: &str = "drill ";

/// Applies to each region's reads, and to the pause between publishes.
const PROBE_INTERVAL: Duration = Duration::from_millis(200);

/// Also bounds the reads in flight.
const READ_DEADLINE: Duration = Duration::from_secs(2);

/// Covers several elections.
const PUBLISH_DEADLINE: Duration = Duration::from_secs(10);

/// This many failed reads abort the drill. A single one may be chance.
const MAX_FAILED_READS: u64 = 3;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Phase {
    Before,
    During,
    After,
    Over,
}

/// Dropping it stops the probes at once.
pub(super) struct Probes {
    phase: watch::Sender<Phase>,
    recorder: Arc<Recorder>,
    tasks: JoinSet<()>,
}

struct Recorder {
    counts: Mutex<Counts>,
    abort_reason: watch::Sender<Option<String>>,
}

#[derive(Default)]
struct Counts {
    reads: BTreeMap<(String, Phase), Reads>,
    failed_reads: u64,
    publishes: Option<Publishes>,
    published_at: Option<Instant>,
}

impl Probes {
    /// Begins to read in every region, and to publish if there is an environment for it.
    pub(super) fn start(
        options: &Options,
        status: &ClusterStatusResponse,
        read: EnvironmentName,
        publish: Option<EnvironmentName>,
        drill: Uuid,
    ) -> Result<Self, CommandError> {
        let endpoints = status.nodes.iter().map(|node| leases::endpoint(options, node));
        let endpoints: Vec<Endpoint> = endpoints.collect::<Result<_, _>>()?;
        let client = |region: Option<&str>, deadline| {
            let (endpoints, region) = (endpoints.clone(), region.map(str::to_owned));
            Client::new(Options { endpoints, region, deadline, ..options.clone() })
        };
        let publishes = publish.as_ref().map(|environment| Publishes::new(environment.to_string()));
        let counts = Mutex::new(Counts { publishes, ..Counts::default() });
        let recorder = Arc::new(Recorder { counts, abort_reason: watch::Sender::new(None) });
        let (phase, mut tasks) = (watch::Sender::new(Phase::Before), JoinSet::new());
        let regions: BTreeSet<&str> = status.nodes.iter().map(|node| node.region.as_str()).collect();
        for region in regions {
            let client = client(Some(region), READ_DEADLINE)?;
            let reader = client.reader(read.project.as_str(), read.environment.as_str());
            tasks.spawn(keep_reading(reader, region.to_owned(), phase.subscribe(), recorder.clone()));
        }
        if let Some(environment) = publish {
            let client = client(None, PUBLISH_DEADLINE)?;
            tasks.spawn(keep_publishing(client, environment, drill, phase.subscribe(), recorder.clone()));
        }
        Ok(Self { phase, recorder, tasks })
    }

    /// Requests that start from now on count for this phase.
    pub(super) fn enter(&self, phase: Phase) {
        self.phase.send_replace(phase);
    }

    /// Waits until failures require an abort, and returns the reason.
    pub(super) async fn abort_reason(&self) -> String {
        let mut abort_reason = self.recorder.abort_reason.subscribe();
        match abort_reason.wait_for(Option::is_some).await.map(|abort_reason| abort_reason.clone()) {
            Ok(Some(why)) => why,
            // The probes have stopped.
            _ => std::future::pending().await,
        }
    }

    /// A progress line.
    pub(super) fn progress(&self) -> String {
        let counts = self.recorder.counts();
        let reads: u64 = counts.reads.values().map(|reads| reads.good + reads.failed).sum();
        let reads = format!("{reads} reads, {} failed", counts.failed_reads);
        match &counts.publishes {
            None => reads,
            Some(Publishes { good, failed, .. }) => {
                format!("{reads}; {} publishes, {failed} failed", good + failed)
            }
        }
    }

    /// Waits for the requests in flight and returns the results.
    pub(super) async fn end(self) -> Observed {
        self.enter(Phase::Over);
        self.tasks.join_all().await;
        let mut counts = self.recorder.counts();
        let reads = std::mem::take(&mut counts.reads).into_iter();
        Observed {
            reads: reads
                .map(|((region, phase), reads)| Reads { region, phase: phase.name(), ..reads })
                .collect(),
            publishes: counts.publishes.take(),
        }
    }
}

impl Phase {
    fn name(self) -> &'static str {
        match self {
            Self::Before => "before",
            Self::During => "during",
            Self::After | Self::Over => "after",
        }
    }
}

impl Recorder {
    fn counts(&self) -> MutexGuard<'_, Counts> {
        self.counts.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn read(&self, region: &str, phase: Phase, took: Duration, error: Option<&Error>) {
        let mut counts = self.counts();
        let reads = counts.reads.entry((region.to_owned(), phase)).or_default();
        let Some(error) = error else {
            reads.good += 1;
            reads.slowest_ms = reads.slowest_ms.max(millis(took));
            return;
        };
        reads.failed += 1;
        reads.last_failure = Some(error.to_string());
        counts.failed_reads += 1;
        if counts.failed_reads >= MAX_FAILED_READS {
            let text = format!("{} reads failed, the last one in {region}: {error}", counts.failed_reads);
            self.abort_reason.send_replace(Some(text));
        }
    }

    fn published(&self, began: Instant, error: Option<&Error>) {
        let mut counts = self.counts();
        let Counts { publishes: Some(publishes), published_at, .. } = &mut *counts else { return };
        match error {
            None => {
                let now = Instant::now();
                publishes.good += 1;
                publishes.slowest_ms = publishes.slowest_ms.max(millis(now - began));
                let gap = now - published_at.replace(now).unwrap_or(began);
                publishes.longest_gap_ms = publishes.longest_gap_ms.max(millis(gap));
            }
            Some(error) => {
                publishes.failed += 1;
                publishes.last_failure = Some(error.to_string());
                self.abort_reason.send_replace(Some(format!("a publish failed: {error}")));
            }
        }
    }
}

async fn keep_reading(
    reader: Reader,
    region: String,
    phase: watch::Receiver<Phase>,
    recorder: Arc<Recorder>,
) {
    let mut ticks = interval(PROBE_INTERVAL);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Skip);
    let mut under_way = JoinSet::new();
    loop {
        ticks.tick().await;
        let now = *phase.borrow();
        if now == Phase::Over {
            break;
        }
        let (reader, region, recorder) = (reader.clone(), region.clone(), recorder.clone());
        under_way.spawn(async move {
            let began = Instant::now();
            let answer = reader.read().await;
            recorder.read(&region, now, began.elapsed(), answer.err().as_ref());
        });
        while under_way.try_join_next().is_some() {}
    }
    under_way.join_all().await;
}

async fn keep_publishing(
    client: Client,
    environment: EnvironmentName,
    drill: Uuid,
    phase: watch::Receiver<Phase>,
    recorder: Arc<Recorder>,
) {
    let drill = drill.to_string();
    let mut number = 0;
    while *phase.borrow() != Phase::Over {
        number += 1;
        let began = Instant::now();
        let answer = client.write(canary(&environment, &drill, number)).await;
        recorder.published(began, answer.err().as_ref());
        sleep(PROBE_INTERVAL).await;
    }
}

pub(super) fn canary(environment: &EnvironmentName, drill: &str, number: u64) -> WriteRequest {
    let document = serde_json::json!({ "drill": drill, "publish": number }).to_string();
    let document = What::document(Format::Json, document);
    WriteRequest::new(environment.project.to_string(), environment.environment.to_string(), document)
        .with_options(|it| it.message = format!("{CANARY_PREFIX}{drill}"))
}
