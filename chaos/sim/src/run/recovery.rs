//! Checks liveness after the faults: every application succeeds again, all nodes converge, and every watch
//! has the newest release.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use meridian_chaos::actor::Record as _;
use meridian_chaos::recording::{Held, HeldRelease, PublishOutcome, ReadOutcome, Recording};
use meridian_client::proto::admin::ListReleasesRequest;
use meridian_client::{Client, Error};
use tokio::time::sleep;
use turmoil::Sim;

use crate::applications::{ENVIRONMENTS, PROJECT, Workload, environment};
use crate::{machine, nodes};

/// More releases than a run makes.
const PAGE: u32 = 1_000;

/// The condition that recovery waits for. `None` once the cluster has recovered.
#[derive(Clone)]
pub(super) struct Missing(Arc<Mutex<Option<String>>>);

impl Missing {
    pub(super) fn get(&self) -> Option<String> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    fn set(&self, missing: Option<String>) {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = missing;
    }

    /// Polls until `check` returns `None`.
    async fn wait_for(&self, mut check: impl AsyncFnMut() -> Option<String>) {
        while let Some(missing) = check().await {
            self.set(Some(missing));
            sleep(Duration::from_millis(50)).await;
        }
    }
}

/// Starts a client that checks the recovery.
pub(super) fn begin(sim: &mut Sim<'_>, workload: &Workload) -> Missing {
    let missing = Missing(Arc::new(Mutex::new(Some("anything".to_owned()))));
    let host = workload.plan.hosts();
    machine::make_host(host, sim.elapsed());
    let (progress, workload) = (missing.clone(), workload.clone());
    sim.client(nodes::address(host), async move {
        let history = &workload.history;
        let healed_us = history.now_us();
        progress
            .wait_for(async || {
                let unserved = history.read(|recording| unserved(recording, healed_us));
                (!unserved.is_empty()).then(|| format!("good answers for applications {unserved:?}"))
            })
            .await;
        workload.stop_publishing();
        progress
            .wait_for(async || {
                (!workload.publishers_have_stopped()).then(|| "an end of the last publish".to_owned())
            })
            .await;
        let clients: Vec<Client> = (0..workload.plan.nodes()).map(|node| workload.client_of(node)).collect();
        let mut held = Vec::new();
        progress
            .wait_for(async || match holdings(&clients).await {
                Ok(Some(same)) => {
                    held = same;
                    None
                }
                Ok(None) => Some("nodes that hold the same".to_owned()),
                Err(error) => Some(format!("an answer of a node: {error}")),
            })
            .await;
        held.iter().cloned().for_each(|held| history.record(held.into()));
        progress
            .wait_for(async || {
                let behind = history.read(|recording| behind(recording, &held));
                (!behind.is_empty()).then(|| format!("the newest version for watches {behind:?}"))
            })
            .await;
        progress.set(None);
        Ok(())
    });
    missing
}

/// The clients without a successful request since `since_us`.
fn unserved(recording: &Recording, since_us: u64) -> BTreeSet<u32> {
    let served = recording.reads.iter().rev().take_while(|read| read.ended_us > since_us);
    let served =
        served.filter(|read| read.sent_us > since_us && matches!(read.outcome, ReadOutcome::Good { .. }));
    let heard = recording.publishes.iter().rev().take_while(|publish| publish.ended_us > since_us);
    let heard = heard.filter(|publish| {
        publish.sent_us > since_us && matches!(publish.outcome, PublishOutcome::Acknowledged { .. })
    });
    let served: BTreeSet<u32> =
        served.map(|read| read.client).chain(heard.map(|publish| publish.client)).collect();
    let readers = recording.reads.iter().map(|read| read.client);
    let all = readers.chain(recording.publishes.iter().map(|publish| publish.client));
    all.filter(|client| !served.contains(client)).collect()
}

/// Each node's releases. `None` while they differ.
async fn holdings(clients: &[Client]) -> Result<Option<Vec<Held>>, Error> {
    let mut all = Vec::new();
    for number in 0..ENVIRONMENTS {
        let mut first = None;
        for (node, client) in (1..).zip(clients) {
            let page = client.releases(ListReleasesRequest {
                project: PROJECT.to_owned(),
                environment: environment(number),
                limit: PAGE,
                before_version: 0,
            });
            let releases: Vec<HeldRelease> = page
                .await?
                .releases
                .into_iter()
                .map(|release| {
                    let mut digest = [0; 32];
                    hex::decode_to_slice(&release.digest, &mut digest).expect("a node writes digests");
                    HeldRelease { version: release.version, digest }
                })
                .collect();
            if *first.get_or_insert_with(|| releases.clone()) != releases {
                return Ok(None);
            }
            all.push(Held { node: format!("node {node}"), environment: number, releases });
        }
    }
    Ok(Some(all))
}

/// The watches that lack the newest release.
fn behind(recording: &Recording, held: &[Held]) -> BTreeSet<u32> {
    let watches: BTreeSet<(u32, u32)> =
        recording.watch_links.iter().map(|link| (link.client, link.environment)).collect();
    let behind = watches.into_iter().filter(|&(client, environment)| {
        let newest = held.iter().filter(|held| held.environment == environment);
        let newest = newest.flat_map(|held| &held.releases).map(|release| release.version).max();
        let last = recording.deliveries.iter().rev().find(|delivery| delivery.client == client);
        last.map(|delivery| delivery.version) != newest
    });
    behind.map(|(client, _)| client).collect()
}
