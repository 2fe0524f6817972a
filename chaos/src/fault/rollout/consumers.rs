//! The services that follow a rolled-out environment. Each has its own connection, to its own region only.

use std::time::Duration;

use anyhow::Context as _;
use meridian_client::{Client, Event, Options};
use tokio::runtime::Runtime;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use super::timeline::NEW;
use crate::cluster::Cluster;
use crate::fault::tenant::{ENVIRONMENT, Tenant};

/// With three regions, the first stage has 1 % of the consumers.
const IN_FIRST_STAGE: usize = 2;
const IN_LATER_STAGES: usize = 99;

const RESTART_DELAY: Duration = Duration::from_secs(1);
const TIMEOUT: Duration = Duration::from_secs(20);

pub(super) struct Consumers {
    regions: Vec<Runtime>,
    progress: Vec<watch::Receiver<Progress>>,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Progress {
    Starting,
    GotOld,
    GotNew,
}

impl Consumers {
    /// Returns when all have a document. The bystander's consumers share the first stage's network, which
    /// lets the cluster tell a bad network from a bad release.
    pub(super) async fn start(
        cluster: &Cluster,
        tenant: &Tenant,
        bystander: &Tenant,
        crashes: bool,
    ) -> anyhow::Result<Self> {
        let mut consumers = Self { regions: Vec::new(), progress: Vec::new() };
        for (region, host) in cluster.client_hosts.iter().enumerate() {
            consumers.regions.push(cluster.network.host(*host).runtime()?);
            let nodes = (0..cluster.nodes.len()).filter(|node| cluster.region_of[*node] == region);
            let options = cluster.operator_options(nodes);
            let spawn = |tenant: &Tenant| {
                let options = Options { token: Some(tenant.key.as_str().into()), ..options.clone() };
                let (sender, progress) = watch::channel(Progress::Starting);
                consumers.regions[region].spawn(consume(options, tenant.project.clone(), crashes, sender));
                progress
            };
            for _ in 0..if region == 0 { IN_FIRST_STAGE } else { IN_LATER_STAGES } {
                let progress = spawn(tenant);
                until(progress.clone(), Progress::GotOld).await?;
                consumers.progress.push(progress);
                if region == 0 {
                    until(spawn(bystander), Progress::GotOld).await?;
                }
            }
        }
        Ok(consumers)
    }

    pub(super) async fn until_reached(&self) -> anyhow::Result<()> {
        until(self.progress[0].clone(), Progress::GotNew).await
    }

    /// Returns how many consumers ever had the new document, and how many there are.
    pub(super) fn reach(&self) -> (usize, usize) {
        let reached = self.progress.iter().filter(|progress| *progress.borrow() == Progress::GotNew);
        (reached.count(), self.progress.len())
    }
}

impl Drop for Consumers {
    fn drop(&mut self) {
        // Dropping a runtime would block, which panics inside another runtime.
        self.regions.drain(..).for_each(Runtime::shutdown_background);
    }
}

async fn until(mut progress: watch::Receiver<Progress>, wanted: Progress) -> anyhow::Result<()> {
    let reached = timeout(TIMEOUT, progress.wait_for(|progress| *progress >= wanted)).await;
    reached.context("a consumer got no document")?.map(drop).context("a consumer could not start")
}

async fn consume(options: Options, project: String, crashes: bool, progress: watch::Sender<Progress>) {
    while let Ok(client) = Client::new(options.clone()) {
        let mut watch = client.watch(&project, ENVIRONMENT, 0);
        while let Ok(event) = watch.next().await {
            let Event::Config(config) = event else { continue };
            let got = if config.document == NEW { Progress::GotNew } else { Progress::GotOld };
            progress.send_modify(|progress| *progress = got.max(*progress));
            if crashes && got == Progress::GotNew {
                break;
            }
        }
        drop((watch, client));
        sleep(RESTART_DELAY).await;
    }
}
