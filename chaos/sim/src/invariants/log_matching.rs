//! Log matching: if two durable logs have an entry with the same index and leader, they are equal up to it
//! (Ongaro and Ousterhout, 2014, figure 3).

use std::collections::BTreeMap;

use anyhow::bail;
use meridian_replication::simulation::{DurableLog, Written};

/// An entry's index and leader.
type Name = (u64, (u64, u64));

/// Every entry that any log ever held, with its predecessor.
#[derive(Default)]
pub(super) struct Logs(BTreeMap<Name, (Written, Option<Written>)>);

impl Logs {
    pub(super) fn check(&mut self, logs: &BTreeMap<u64, DurableLog>) -> anyhow::Result<()> {
        for (node_id, log) in logs {
            let mut before = None;
            for (index, written) in &log.entries {
                let first = self.0.entry((*index, written.leader)).or_insert((*written, before));
                // After a purge, the first entry's predecessor is unknown.
                let differs = first.1.is_some() && before.is_some() && first.1 != before;
                if first.0 != *written || differs {
                    let (term, leader) = written.leader;
                    bail!("entry {index} of node {leader} in term {term} is another one on node {node_id}");
                }
                first.1 = first.1.or(before);
                before = Some(*written);
            }
        }
        Ok(())
    }
}
