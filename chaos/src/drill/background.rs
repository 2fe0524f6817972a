//! What a cluster in production has beside an incident: a pipeline, and a neighbour's client in a loop.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use anyhow::Context as _;
use meridian_client::proto::config::GetConfigRequest;
use meridian_client::proto::documents::Format;
use meridian_client::{Client, Options};
use tokio::runtime::Runtime;
use tokio::time::sleep;

use super::pipeline::Pipeline;
use crate::cluster::Cluster;
use crate::fault::tenant::Tenant;
use crate::recording::{self, Recorder};

/// Bounds the loop to 100 reads a second, because all nodes share its machine.
const LOOP_PAUSE: Duration = Duration::from_millis(10);

pub(super) struct Background {
    document_bytes: usize,
    kept_releases: u64,
    loop_reads: Arc<AtomicU64>,
    pipeline: Pipeline,
    /// `None` while it is dropped.
    neighbour: Option<Runtime>,
}

impl Background {
    pub(super) async fn start(
        cluster: &Cluster,
        client: &Client,
        recorder: &Recorder,
        document_bytes: usize,
        kept_releases: u64,
    ) -> anyhow::Result<Self> {
        let tenant = Tenant::create(cluster, None).await.context("cannot make the second project")?;
        tenant.publish(Format::Json, "{}".to_owned()).await?;

        let options =
            Options { token: Some(tenant.key.as_str().into()), ..cluster.options(&cluster.regions[0])? };
        let reader = Client::new(options)?;
        let loop_reads = Arc::<AtomicU64>::default();
        let neighbour = cluster.network.host(cluster.flood_host).runtime()?;
        neighbour.spawn(read_in_a_loop(reader, loop_reads.clone()));
        let pipeline = Pipeline::start(client, recorder);
        Ok(Self { document_bytes, kept_releases, loop_reads, pipeline, neighbour: Some(neighbour) })
    }

    pub(super) async fn end(&mut self) -> recording::Background {
        recording::Background {
            document_bytes: self.document_bytes,
            kept_releases: self.kept_releases,
            changes: self.pipeline.end().await,
            loop_reads: self.loop_reads.load(Ordering::Relaxed),
        }
    }
}

impl Drop for Background {
    fn drop(&mut self) {
        // Dropping a runtime would block, which panics inside another runtime.
        self.neighbour.take().into_iter().for_each(Runtime::shutdown_background);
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
