//! Nodes that applied the same entries have the same state (invariant I3).

use std::collections::BTreeMap;

use anyhow::bail;
use meridian_replication::simulation::Seen;

/// Digests by index, with the node that had each first.
#[derive(Default)]
pub(super) struct States(BTreeMap<u64, (u64, String)>);

impl States {
    pub(super) fn check(&mut self, nodes: &[Seen]) -> anyhow::Result<()> {
        for Seen { status, .. } in nodes.iter().filter(|node| node.status.state_index > 0) {
            let tally = format!("digest {:x}, {} rows", status.state_digest, status.state_rows);
            let (node, first) =
                self.0.entry(status.state_index).or_insert_with(|| (status.node_id, tally.clone()));
            if *first != tally {
                let (index, other) = (status.state_index, status.node_id);
                bail!("after entry {index} node {node} holds {first}, and node {other} {tally}");
            }
        }
        Ok(())
    }
}
