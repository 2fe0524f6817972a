//! Applies a fault of one node to several nodes at once.

use super::Fault;
use crate::cluster::Cluster;

/// Suits only faults that persist unattended, because it does not call their [`Fault::last`].
pub(super) struct Each<F>(Vec<F>);

impl<F> Each<F> {
    pub(super) fn of(nodes: &[usize], fault: impl Fn(usize) -> F) -> Self {
        Self(nodes.iter().copied().map(fault).collect())
    }
}

impl<F: Fault> Fault for Each<F> {
    async fn install(&mut self, cluster: &mut Cluster) -> anyhow::Result<()> {
        for fault in &mut self.0 {
            fault.install(cluster).await?;
        }
        Ok(())
    }

    async fn prove(&mut self, cluster: &mut Cluster) -> anyhow::Result<String> {
        let mut proofs = Vec::new();
        for fault in &mut self.0 {
            proofs.push(fault.prove(cluster).await?);
        }
        proofs.dedup();
        Ok(proofs.join("; "))
    }

    async fn heal(&mut self, cluster: &mut Cluster) -> anyhow::Result<()> {
        for fault in &mut self.0 {
            fault.heal(cluster).await?;
        }
        Ok(())
    }

    async fn prove_healed(&mut self, cluster: &mut Cluster) -> anyhow::Result<()> {
        for fault in &mut self.0 {
            fault.prove_healed(cluster).await?;
        }
        Ok(())
    }
}
