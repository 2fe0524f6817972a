//! Isolates a region, publishes megabytes, and lets the region catch up over a slow link. So seconds pass between
//! its first missed change and its last.

use futures::future::try_join_all;
use meridian_client::proto::documents::Format;

use super::cut::Cut;
use super::tenant::Tenant;
use super::{Fault, partition};
use crate::cluster::Cluster;
use crate::document;
use crate::network::{Quality, Route};

/// They hardly compress, so the return takes about five seconds.
const DOCUMENTS: usize = 24;
const DOCUMENT_BYTES: usize = 250_000;
const BYTES_PER_S: u32 = 1_000_000;

/// Shortens the publishing, which mostly waits for round trips.
const DOCUMENTS_AT_ONCE: usize = 3;

pub(super) struct Backlog {
    cut: Cut,
    routes: Vec<Route>,
    before: Vec<(Route, Quality)>,
}

impl Backlog {
    pub(super) fn new(cluster: &Cluster, nodes: &[usize]) -> Self {
        Self {
            cut: partition::isolation(cluster, nodes),
            routes: cluster.routes_around(nodes),
            before: Vec::new(),
        }
    }
}

impl Fault for Backlog {
    async fn install(&mut self, cluster: &mut Cluster) -> anyhow::Result<()> {
        self.cut.install(cluster).await
    }

    async fn prove(&mut self, cluster: &mut Cluster) -> anyhow::Result<String> {
        let proof = self.cut.prove(cluster).await?;
        let tenant = Tenant::create(cluster, None).await?;
        for _ in 0..DOCUMENTS / DOCUMENTS_AT_ONCE {
            let mut publishes = Vec::new();
            for _ in 0..DOCUMENTS_AT_ONCE {
                let document = document::json("backlog", DOCUMENT_BYTES, &mut cluster.random);
                publishes.push(tenant.publish(Format::Json, String::from_utf8(document.into())?));
            }
            try_join_all(publishes).await?;
        }
        Ok(format!("{proof}; the region lacks {DOCUMENTS} documents of {} KB", DOCUMENT_BYTES / 1_000))
    }

    async fn heal(&mut self, cluster: &mut Cluster) -> anyhow::Result<()> {
        self.cut.heal(cluster).await?;
        let routes = self.routes.iter().copied();
        self.before = cluster.network.change(routes, |route| route.bytes_per_s = Some(BYTES_PER_S));
        Ok(())
    }

    /// The link stays slow until the region has caught up.
    async fn prove_healed(&mut self, cluster: &mut Cluster) -> anyhow::Result<()> {
        let caught_up = cluster.until_healthy().await;
        cluster.network.restore(std::mem::take(&mut self.before));
        caught_up
    }
}
