//! A node's durable vote never decreases (invariant I6).

use std::collections::BTreeMap;

use anyhow::bail;
use meridian_replication::simulation::DurableLog;

/// Each node's newest vote: term and candidate.
#[derive(Default)]
pub(super) struct Votes(BTreeMap<u64, (u64, u64)>);

impl Votes {
    pub(super) fn check(&mut self, logs: &BTreeMap<u64, DurableLog>) -> anyhow::Result<()> {
        for (node_id, log) in logs {
            let before = self.0.insert(*node_id, log.vote).unwrap_or_default();
            if log.vote < before {
                let (term, voted_for) = before;
                bail!(
                    "node {node_id} forgot its vote for node {voted_for} in term {term}: now it is {:?}",
                    log.vote
                );
            }
        }
        Ok(())
    }
}
