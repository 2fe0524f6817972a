//! Holds a drill lease on each participating node while this process lives.
//!
//! The command calls each node directly. A node that refuses, or is unreachable for a whole lease, ends the
//! drill, because its state is then unknown.

use std::collections::BTreeMap;
use std::time::Duration;

use meridian_client::proto::admin::{ClusterStatusResponse, HoldDrillRequest, Node};
use meridian_client::{Client, Endpoint, Error, Options};
use tokio::sync::Mutex;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};
use uuid::Uuid;

use super::plan::{Fault, Plan};
use super::report::Ending;
use crate::commands::status::POLL_INTERVAL;
use crate::error::CommandError;
use crate::text::millis;

/// A node undoes its part this long after the last renewal.
const LEASE: Duration = Duration::from_secs(6);

/// Allows three attempts per lease.
const RENEW_INTERVAL: Duration = Duration::from_millis(1_500);

const CALL_TIMEOUT: Duration = Duration::from_secs(2);

pub(super) struct Leases {
    clients: BTreeMap<u64, Client>,
    message: HoldDrillRequest,
    cut: Option<(u64, Vec<u64>)>,
    /// Held while nodes are asked, so that no renewal overtakes a change.
    stage: Mutex<Stage>,
}

/// The last request to the nodes.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Stage {
    Nothing,
    TakePart,
    Cut,
}

impl Leases {
    pub(super) fn new(
        options: &Options,
        drill: Uuid,
        plan: &Plan,
        status: &ClusterStatusResponse,
    ) -> Result<Self, CommandError> {
        let mut clients = BTreeMap::new();
        for node in status.nodes.iter().filter(|node| plan.nodes.contains(&node.id)) {
            let alone = Options {
                endpoints: vec![endpoint(options, node)?],
                deadline: CALL_TIMEOUT,
                attempt_timeout: CALL_TIMEOUT,
                ..options.clone()
            };
            clients.insert(node.id, Client::new(alone)?);
        }
        let message = HoldDrillRequest {
            drill: drill.to_string(),
            purpose: plan.purpose.clone(),
            lease_ms: millis(LEASE),
            undrain: plan.drained.clone(),
            ..HoldDrillRequest::default()
        };
        // Only a partition needs a different request for one node.
        let cut = match &plan.fault {
            Fault::PeerCut { node, .. } => Some((*node, plan.cut_from.clone())),
            _ => None,
        };
        Ok(Self { clients, message, cut, stage: Mutex::new(Stage::Nothing) })
    }

    /// Takes the leases. The leader records the drill in the journal.
    pub(super) async fn begin(&self) -> Result<(), Error> {
        self.enter(Stage::TakePart).await
    }

    pub(super) async fn cut(&self) -> Result<(), Error> {
        self.enter(Stage::Cut).await
    }

    async fn enter(&self, next: Stage) -> Result<(), Error> {
        let mut stage = self.stage.lock().await;
        // Set before the calls, because a partial success also leaves leases to end.
        *stage = next;
        let began = Instant::now();
        loop {
            // All nodes are asked again, so that the other leases outlast the wait for a late node.
            match self.ask(next, &self.message).await.into_values().collect::<Result<(), Error>>() {
                Err(error) if error.is_retryable() && began.elapsed() < LEASE => sleep(POLL_INTERVAL).await,
                result => return result,
            }
        }
    }

    /// Renews the leases until one is lost, and returns the reason.
    pub(super) async fn lost(&self) -> String {
        let mut renewed: BTreeMap<u64, Instant> = BTreeMap::new();
        loop {
            sleep(RENEW_INTERVAL).await;
            let stage = self.stage.lock().await;
            if *stage == Stage::Nothing {
                continue;
            }
            for (node, answer) in self.ask(*stage, &self.message).await {
                let last = renewed.entry(node).or_insert_with(Instant::now);
                match answer {
                    Ok(()) => *last = Instant::now(),
                    Err(error) if error.is_retryable() && last.elapsed() < LEASE => {}
                    Err(error) => return format!("node {node} takes part no more: {error}"),
                }
            }
        }
    }

    /// Ends the leases on all reachable nodes. The others expire.
    pub(super) async fn end(&self, ending: &Ending) {
        let stage = self.stage.lock().await;
        if *stage != Stage::Nothing {
            let purpose = format!("{}: {ending}", self.message.purpose);
            let message = HoldDrillRequest { purpose, lease_ms: 0, ..self.message.clone() };
            self.ask(Stage::TakePart, &message).await;
        }
    }

    async fn ask(&self, stage: Stage, message: &HoldDrillRequest) -> BTreeMap<u64, Result<(), Error>> {
        let mut asked = JoinSet::new();
        for (node, client) in &self.clients {
            let (node, client) = (*node, client.clone());
            let cut_from = match &self.cut {
                Some((cut, from)) if stage == Stage::Cut && *cut == node => from.clone(),
                _ => Vec::new(),
            };
            let message = HoldDrillRequest { node, cut_from, ..message.clone() };
            asked.spawn(async move { (node, client.hold_drill(message).await) });
        }
        asked.join_all().await.into_iter().collect()
    }
}

/// A node's client endpoint, with its region and this command's scheme.
pub(super) fn endpoint(options: &Options, node: &Node) -> Result<Endpoint, CommandError> {
    let Node { region, grpc_address, .. } = node;
    let wrong = |error| CommandError::local(format!("node {} has no valid address: {error}", node.id));
    let endpoint = format!("{region}={grpc_address}").parse().map_err(wrong)?;
    Ok(options.with_scheme(endpoint))
}
