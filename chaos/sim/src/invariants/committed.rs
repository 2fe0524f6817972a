//! An applied entry is durable on a majority and never changes (invariant I5). This is leader completeness
//! and state machine safety (Ongaro and Ousterhout, 2014, figure 3).

use std::collections::{BTreeMap, BTreeSet};

use anyhow::bail;
use meridian_replication::simulation::{DurableLog, Seen, Written};

/// Each entry that was ever applied.
#[derive(Default)]
pub(super) struct Committed(BTreeMap<u64, Written>);

impl Committed {
    pub(super) fn check(&mut self, nodes: &[Seen], logs: &BTreeMap<u64, DurableLog>) -> anyhow::Result<()> {
        let Some(furthest) = nodes.iter().max_by_key(|node| node.status.applied_index) else { return Ok(()) };
        for index in 1..=furthest.status.applied_index {
            // During a membership change, a majority of either voter set suffices.
            let Some(held) = furthest.voters.iter().find_map(|voters| agreed(index, voters, logs)) else {
                bail!("entry {index} was applied, and is not on the disks of a majority");
            };
            if let Some(written) = held
                && *self.0.entry(index).or_insert(written) != written
            {
                bail!("entry {index} was applied, and is another one now");
            }
        }
        Ok(())
    }
}

/// The entry that a majority of `voters` holds. `Some(None)` if a majority has purged it.
fn agreed(index: u64, voters: &BTreeSet<u64>, logs: &BTreeMap<u64, DurableLog>) -> Option<Option<Written>> {
    let logs = || voters.iter().filter_map(|voter| logs.get(voter));
    let purged = logs().filter(|log| log.purged >= Some(index)).count();
    let majority = voters.len() / 2 + 1;
    if purged >= majority {
        return Some(None);
    }
    let mut held: BTreeMap<Written, usize> = BTreeMap::new();
    logs()
        .filter_map(|log| log.entries.get(&index))
        .for_each(|written| *held.entry(*written).or_default() += 1);
    held.into_iter().find(|(_, count)| count + purged >= majority).map(|(written, _)| Some(written))
}
