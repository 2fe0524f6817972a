//! Lets the certificates of all nodes expire, and renews them without a restart.
//!
//! New connections fail meanwhile, so readers and Raft depend on their open ones.

use std::time::Duration;

use anyhow::{Context as _, ensure};
use meridian_client::{Client, Error};
use tokio::time::{Instant, sleep};

use super::Fault;
use crate::cluster::Cluster;
use crate::cluster::certificates::LONG_LIFETIME;

/// Exceeds the 5 s that a node takes to reload, because it would not switch to an expired certificate.
const SHORT_LIFETIME: Duration = Duration::from_secs(8);

const CHANGE_TIMEOUT: Duration = Duration::from_secs(20);

pub(super) struct ExpiredCertificates;

fn issue(cluster: &Cluster, lifetime: Duration) -> anyhow::Result<()> {
    cluster.certificates.as_ref().context("the cluster has no TLS")?.issue(lifetime)
}

/// Opens new connections to each node until the result is the wanted one.
async fn until(cluster: &Cluster, is_wanted: impl Fn(&Result<(), Error>) -> bool) -> anyhow::Result<()> {
    let deadline = Instant::now() + CHANGE_TIMEOUT;
    for node in 0..cluster.nodes.len() {
        loop {
            let result = Client::new(cluster.operator_options([node]))?.projects().await.map(drop);
            if is_wanted(&result) {
                break;
            }
            ensure!(
                Instant::now() < deadline,
                "a new client of {} gets {result:?}",
                cluster.nodes[node].name
            );
            sleep(Duration::from_millis(200)).await;
        }
    }
    Ok(())
}

impl Fault for ExpiredCertificates {
    async fn install(&mut self, cluster: &mut Cluster) -> anyhow::Result<()> {
        issue(cluster, SHORT_LIFETIME)
    }

    async fn prove(&mut self, cluster: &mut Cluster) -> anyhow::Result<String> {
        until(cluster, |result| matches!(result, Err(Error::Handshake { .. }))).await?;
        Ok("a new client refuses the certificate of each node".to_owned())
    }

    async fn heal(&mut self, cluster: &mut Cluster) -> anyhow::Result<()> {
        issue(cluster, LONG_LIFETIME)
    }

    async fn prove_healed(&mut self, cluster: &mut Cluster) -> anyhow::Result<()> {
        until(cluster, Result::is_ok).await
    }
}
