//! What a cluster in production has beside an incident: a history, a pipeline, and a neighbour's client in a loop.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use anyhow::Context as _;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use meridian_client::proto::admin::{CreateEnvironmentRequest, PublishRequest};
use meridian_client::proto::config::{Format, GetConfigRequest};
use meridian_client::{Client, Options};
use tokio::runtime::Runtime;
use tokio::task::JoinSet;
use tokio::time::sleep;

use super::Family;
use crate::cluster::Cluster;
use crate::fault::tenant::Tenant;
use crate::recording;

/// An environment keeps no more.
const RELEASES_PER_ENVIRONMENT: u64 = 1_000;

/// Hides the round trips between the regions.
const PUBLISHES_AT_ONCE: usize = 16;

const CHANGE_PAUSE: Duration = Duration::from_secs(2);

/// Bounds the loop to 100 reads a second, because all nodes share its machine.
const LOOP_PAUSE: Duration = Duration::from_millis(10);

pub(super) struct Background {
    document_bytes: usize,
    kept_releases: u64,
    changes: Arc<AtomicU64>,
    loop_reads: Arc<AtomicU64>,
    pipeline: JoinSet<()>,
    /// `None` after the end.
    neighbour: Option<Runtime>,
}

impl Background {
    pub(super) async fn start(
        cluster: &Cluster,
        client: &Client,
        document_bytes: usize,
        kept_releases: u64,
    ) -> anyhow::Result<Self> {
        let tenant = Tenant::create(cluster, None).await.context("cannot make the second project")?;
        tenant.publish(Format::Json, "{}".to_owned()).await?;
        age(&tenant, kept_releases).await.context("cannot give the cluster its history")?;

        let options =
            Options { token: Some(tenant.key.as_str().into()), ..cluster.options(&cluster.regions[0])? };
        let reader = Client::new(options)?;
        let loop_reads = Arc::<AtomicU64>::default();
        let neighbour = cluster.network.host(cluster.flood_host).runtime()?;
        neighbour.spawn(read_in_a_loop(reader, loop_reads.clone()));
        let changes = Arc::<AtomicU64>::default();
        let mut pipeline = JoinSet::new();
        pipeline.spawn(change_flags(client.clone(), changes.clone()));
        Ok(Self { document_bytes, kept_releases, changes, loop_reads, pipeline, neighbour: Some(neighbour) })
    }

    pub(super) fn end(&mut self) -> recording::Background {
        self.pipeline.abort_all();
        // Dropping a runtime would block, which panics inside another runtime.
        self.neighbour.take().into_iter().for_each(Runtime::shutdown_background);
        recording::Background {
            document_bytes: self.document_bytes,
            kept_releases: self.kept_releases,
            changes: self.changes.load(Ordering::Relaxed),
            loop_reads: self.loop_reads.load(Ordering::Relaxed),
        }
    }
}

impl Drop for Background {
    fn drop(&mut self) {
        self.end();
    }
}

/// Publishes small documents, in so many environments that all releases are kept.
async fn age(tenant: &Tenant, releases: u64) -> Result<(), meridian_client::Error> {
    let environments = releases.div_ceil(RELEASES_PER_ENVIRONMENT);
    let name = |number: u64| format!("aged-{}", number % environments);
    for number in 0..environments {
        let project = tenant.project.clone();
        let request = CreateEnvironmentRequest { project, environment: name(number), ..Default::default() };
        tenant.operator.create_environment(request).await?;
    }
    let publishes = stream::iter(0..releases).map(|number| {
        tenant.operator.publish(PublishRequest {
            project: tenant.project.clone(),
            environment: name(number),
            format: Format::Json.into(),
            document: format!(r#"{{"build": {number}}}"#).into(),
            ..Default::default()
        })
    });
    publishes.buffer_unordered(PUBLISHES_AT_ONCE).map_ok(drop).try_collect().await
}

async fn change_flags(client: Client, changes: Arc<AtomicU64>) {
    for family in Family::ALL.into_iter().cycle() {
        sleep(CHANGE_PAUSE).await;
        changes.fetch_add(family.change(&client).await.is_ok().into(), Ordering::Relaxed);
    }
}

async fn read_in_a_loop(client: Client, reads: Arc<AtomicU64>) {
    loop {
        reads.fetch_add(
            client.get_config(GetConfigRequest::default()).await.is_ok().into(),
            Ordering::Relaxed,
        );
        sleep(LOOP_PAUSE).await;
    }
}
