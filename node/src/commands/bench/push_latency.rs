//! Measures the time from a publish until a watcher in each region has the release.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use anyhow::{Context as _, bail};
use futures::future::join_all;
use meridian_client::{Client, Event, Options, Watch};
use meridian_load::document::Document;
use meridian_load::histogram::Histogram;
use meridian_load::report::Latency;
use parking_lot::Mutex;
use serde::Serialize;
use tokio::time::{Instant, timeout, timeout_at};

use super::project::{Environment, Project};

const ENVIRONMENT: &str = "watched";

/// Long enough that a stream does not skip a release for the next one.
const PUBLISH_INTERVAL: Duration = Duration::from_millis(50);

const LAST_PUSH_TIMEOUT: Duration = Duration::from_secs(1);
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);

pub(super) struct RegionWatchers {
    environment: Environment,
    watches: Vec<(String, Watch)>,
}

#[derive(Serialize)]
pub(super) struct Pushed {
    pub(super) count: u64,
    #[serde(flatten)]
    pub(super) latency: Latency,
}

/// Connects a watcher to a node of each region. Returns `None` without regions.
pub(super) async fn connect(
    project: &Project,
    regions: &[String],
    options: &Options,
) -> anyhow::Result<Option<RegionWatchers>> {
    if regions.is_empty() {
        return Ok(None);
    }
    let environment = project.environment(ENVIRONMENT).await?;
    let nodes = project.client.cluster_status().await?.nodes;
    let mut watches = Vec::with_capacity(regions.len());
    for region in regions {
        let Some(node) = nodes.iter().find(|node| node.region == *region) else {
            let mut known: Vec<_> = nodes.iter().map(|node| node.region.as_str()).collect();
            known.dedup();
            bail!("no node is in region {region:?}: there are {}", known.join(", "))
        };
        let client = Client::new(Options { endpoints: vec![node.grpc_address.parse()?], ..options.clone() })?;
        let mut watch = client.watch(&project.name, ENVIRONMENT, 0);
        let connected = timeout(CONNECT_TIMEOUT, async {
            // The node refuses until the new environment has reached it.
            while !matches!(watch.next().await, Ok(Event::Connected { .. })) {}
        });
        connected.await.with_context(|| format!("cannot watch in {region}"))?;
        watches.push((region.clone(), watch));
    }
    Ok(Some(RegionWatchers { environment, watches }))
}

impl RegionWatchers {
    pub(super) async fn measure(
        self,
        document: &Document,
        time: &Range<Instant>,
    ) -> BTreeMap<String, Pushed> {
        let sent = Mutex::new(BTreeMap::new());
        let publishing = async {
            let mut ticks = meridian_serve::ticks(PUBLISH_INTERVAL);
            for number in 0.. {
                if ticks.tick().await >= time.end {
                    return;
                }
                let document = document.numbered(number);
                sent.lock().insert(number, Instant::now());
                // A failed publish is never pushed, so it adds no sample.
                let _ = self.environment.publish(document).await;
            }
        };
        let (regions, watches): (Vec<_>, Vec<_>) = self.watches.into_iter().unzip();
        let watching = join_all(watches.into_iter().map(|watch| follow(watch, &sent, time)));
        let ((), pushed) = tokio::join!(publishing, watching);
        regions.into_iter().zip(pushed).collect()
    }
}

async fn follow(mut watch: Watch, sent: &Mutex<BTreeMap<u64, Instant>>, time: &Range<Instant>) -> Pushed {
    let mut latencies = Histogram::default();
    while let Ok(event) = timeout_at(time.end + LAST_PUSH_TIMEOUT, watch.next()).await {
        if let Ok(Event::Config(config)) = event
            && let Some(number) = Document::number(&config.document)
            && let Some(sent) = sent.lock().get(&number).filter(|sent| time.contains(sent))
        {
            latencies.add(sent.elapsed());
        }
    }
    Pushed { count: latencies.count(), latency: latencies.latency() }
}
