//! Fills all disks. Publishes must be refused quickly and with the reason, and work again once there is space.

use std::time::Duration;

use anyhow::{Context as _, ensure};
use meridian_client::proto::documents::Format;
use tokio::time::{Instant, sleep, timeout};

use super::Fault;
use super::each::Each;
use super::full_disk::FullDisk;
use super::tenant::Tenant;
use crate::cluster::Cluster;
use crate::output::note;

const REFUSAL_TIMEOUT: Duration = Duration::from_secs(1);
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(10);

pub(super) struct FullDisks {
    disks: Each<FullDisk>,
    tenant: Option<Tenant>,
}

impl FullDisks {
    pub(super) fn new(nodes: &[usize]) -> Self {
        Self { disks: Each::of(nodes, |node| FullDisk { node }), tenant: None }
    }

    async fn publish(&self) -> anyhow::Result<()> {
        let tenant = self.tenant.as_ref().context("the fault was not installed")?;
        Ok(tenant.publish(Format::Json, format!(r#"{{"attempt":"{}"}}"#, uuid::Uuid::new_v4())).await?)
    }
}

impl Fault for FullDisks {
    async fn install(&mut self, cluster: &mut Cluster) -> anyhow::Result<()> {
        self.tenant = Some(Tenant::create(cluster, None).await?);
        self.disks.install(cluster).await
    }

    async fn prove(&mut self, cluster: &mut Cluster) -> anyhow::Result<String> {
        self.disks.prove(cluster).await
    }

    async fn heal(&mut self, cluster: &mut Cluster) -> anyhow::Result<()> {
        cluster.check_alive()?;
        let began = Instant::now();
        let result =
            timeout(REFUSAL_TIMEOUT, self.publish()).await.context("a publish was not refused in time")?;
        let refusal = result.err().context("a publish was acknowledged")?.to_string();
        ensure!(refusal.contains("read-only"), "the refusal does not give the reason: {refusal}");
        note(&format!("a publish was refused after {:.0?}: {refusal}", began.elapsed()));
        self.disks.heal(cluster).await
    }

    async fn prove_healed(&mut self, cluster: &mut Cluster) -> anyhow::Result<()> {
        let began = Instant::now();
        let published = async {
            while self.publish().await.is_err() {
                sleep(Duration::from_millis(100)).await;
            }
        };
        timeout(RECOVERY_TIMEOUT, published).await.context("publishes still fail, although there is room")?;
        note(&format!("a publish worked {:.1?} after room was made", began.elapsed()));
        self.disks.prove_healed(cluster).await
    }
}
