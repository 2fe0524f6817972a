//! Membership: founding, joining, voter changes, leader placement and self-repair.

use std::collections::BTreeMap;
use std::sync::Arc;

use meridian_proto::raft::SharedSettings;
use meridian_proto::raft::SpareRoom;
use tokio::sync::{Mutex, Semaphore};

use self::public_port::PublicPort;
use crate::network::peer::Peers;
use crate::options::Join;
use crate::raft::Raft;
use crate::reads::catalog::Catalog;
use crate::storage::log::LogUsage;

pub(crate) mod bootstrap;
pub(crate) mod change;
pub(crate) mod enrollment;
pub(crate) mod execute;
pub(crate) mod failover;
mod first_tokens;
pub(crate) mod history;
pub(crate) mod join;
pub(crate) mod leadership;
pub(crate) mod links;
pub(crate) mod placement;
pub(crate) mod progress;
pub(crate) mod promotion;
pub(crate) mod public_port;
mod region_drain;
pub(crate) mod repair;
pub(crate) mod rules;
pub(crate) mod shared_settings;
pub(crate) mod state_version;
#[cfg(test)]
mod testing;
pub(crate) mod ticks;
pub(crate) mod undrain;
pub(crate) mod view;

/// Bounds concurrent join requests, because the leader calls each joining node back.
const MAX_CONCURRENT_JOINS: usize = 8;

/// Observes and changes the membership. Shared by operator calls and the leader's background tasks.
pub(crate) struct Coordinator {
    raft: Raft,
    peers: Peers,
    catalog: Arc<Catalog>,
    log: LogUsage,
    join: Join,
    pub(crate) max_state_version: u32,
    pub(crate) settings: SharedSettings,
    /// The voters that answered the last comparison of clocks, with the space on their disks if they told it.
    pub(crate) spare_space: parking_lot::Mutex<BTreeMap<u64, Option<SpareRoom>>>,
    pub(crate) links: parking_lot::Mutex<links::Links>,
    pub(crate) public_port: PublicPort,
    pub(crate) verdict: parking_lot::Mutex<progress::Verdict>,
    /// Serializes membership changes, see [`execute`].
    changing: Arc<Mutex<()>>,
    join_slots: Semaphore,
}

impl Coordinator {
    pub(crate) fn new(
        raft: Raft,
        peers: Peers,
        catalog: Arc<Catalog>,
        log: LogUsage,
        join: Join,
        max_state_version: u32,
        settings: SharedSettings,
    ) -> Self {
        let join_slots = Semaphore::new(MAX_CONCURRENT_JOINS);
        Self {
            raft,
            peers,
            catalog,
            log,
            join,
            max_state_version,
            settings,
            spare_space: parking_lot::Mutex::default(),
            links: parking_lot::Mutex::default(),
            public_port: PublicPort::default(),
            verdict: parking_lot::Mutex::default(),
            changing: Arc::default(),
            join_slots,
        }
    }

    fn state_version(&self) -> u32 {
        self.catalog.view().directory.state_version()
    }

    /// Returns the time of a node's removal in Unix milliseconds, if this node has applied it.
    pub(crate) fn retired_at_ms(&self, node_id: u64) -> Option<u64> {
        self.catalog.view().directory.fleet().retired_at_ms(node_id)
    }
}

fn list_ids<'a>(nodes: impl IntoIterator<Item = &'a u64>) -> String {
    nodes.into_iter().map(u64::to_string).collect::<Vec<_>>().join(", ")
}
