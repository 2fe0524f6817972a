//! Asks every node for its releases, after the load.

use std::time::Duration;

use anyhow::{Context as _, ensure};
use meridian_client::proto::admin::ListReleasesRequest;
use meridian_client::proto::bounds::MAX_RELEASES;
use meridian_client::{Client, Error};
use tokio::time::{Instant, sleep};

use crate::check::durability::Releases;
use crate::clients::{PROJECT, environment_name};
use crate::cluster::Cluster;
use crate::document;
use crate::recording::{Held, HeldRelease};

/// Bounds the wait for all nodes to converge after the load.
const AGREEMENT_TIMEOUT: Duration = Duration::from_secs(20);

/// Returns each node's releases, once all nodes agree or the timeout has passed.
pub(super) async fn of(cluster: &Cluster, environments: u32) -> anyhow::Result<Vec<Held>> {
    let deadline = Instant::now() + AGREEMENT_TIMEOUT;
    loop {
        let mut held = Vec::new();
        let mut agree = true;
        for environment in 0..environments {
            let mut first = None;
            for (node, client) in cluster.clients() {
                let releases = releases(client, environment).await;
                let releases = releases.with_context(|| format!("cannot read the history of {node}"))?;
                agree &= *first.get_or_insert_with(|| releases.clone()) == releases;
                let releases = releases.into_iter().map(|(version, digest)| HeldRelease { version, digest });
                held.push(Held { node: node.to_owned(), environment, releases: releases.collect() });
            }
        }
        if agree || Instant::now() > deadline {
            return Ok(held);
        }
        sleep(Duration::from_millis(200)).await;
    }
}

/// Returns no releases if the node does not know the environment.
async fn releases(client: &Client, environment: u32) -> anyhow::Result<Releases> {
    let environment = environment_name(environment);
    let message = ListReleasesRequest {
        project: PROJECT.to_owned(),
        environment: environment.clone(),
        limit: u32::try_from(MAX_RELEASES)?,
        before_version: 0,
    };
    let page = match client.releases(message).await {
        Ok(page) => page,
        Err(Error::NotFound { .. }) => return Ok(Releases::new()),
        Err(error) => return Err(error.into()),
    };
    ensure!(page.next_before_version == 0, "{environment} holds more releases than were sent");
    let digest =
        |text: &str| document::parse_digest(text).with_context(|| format!("{text:?} is not a digest"));
    page.releases.into_iter().map(|release| Ok((release.version, digest(&release.digest)?))).collect()
}
