//! An applied entry is durable on a majority and never changes (invariant I5). This is leader completeness
//! and state machine safety (Ongaro and Ousterhout, 2014, figure 3).

use std::collections::{BTreeMap, BTreeSet};

use anyhow::bail;
use meridian_replication::simulation::{DurableLog, Seen, Written};

/// Each entry that was ever applied, unless snapshots covered it before the next check.
#[derive(Default)]
pub(super) struct Committed(BTreeMap<u64, Written>);

impl Committed {
    /// `snapshots` has the index of each node's newest snapshot.
    pub(super) fn check(
        &mut self,
        nodes: &[Seen],
        logs: &BTreeMap<u64, DurableLog>,
        snapshots: &BTreeMap<u64, u64>,
    ) -> anyhow::Result<()> {
        let Some(furthest) = nodes.iter().max_by_key(|node| node.status.applied_index) else { return Ok(()) };
        for index in 1..=furthest.status.applied_index {
            // During a membership change, a majority of either voter set suffices.
            let held = furthest.voters.iter().find_map(|voters| agreed(index, voters, logs, snapshots));
            let Some(held) = held else {
                bail!("entry {index} was applied, and is not on the disks of a majority");
            };
            if let Held::InLogs(written) = held
                && *self.0.entry(index).or_insert(written) != written
            {
                bail!("entry {index} was applied, and is another one now");
            }
        }
        Ok(())
    }
}

/// How a majority holds an entry.
enum Held {
    InLogs(Written),
    /// The logs alone do not show which entry it is.
    WithSnapshots,
}

fn agreed(
    index: u64,
    voters: &BTreeSet<u64>,
    logs: &BTreeMap<u64, DurableLog>,
    snapshots: &BTreeMap<u64, u64>,
) -> Option<Held> {
    let majority = voters.len() / 2 + 1;
    let entry = |voter: &u64| logs.get(voter)?.entries.get(&index).copied();
    let has_snapshot = |voter: &u64| snapshots.get(voter).is_some_and(|snapshot| *snapshot >= index);
    let is_majority =
        |holds: &dyn Fn(&u64) -> bool| voters.iter().filter(|voter| holds(voter)).count() >= majority;
    let mut entries = voters.iter().filter_map(entry);
    if let Some(written) =
        entries.clone().find(|written| is_majority(&|voter| entry(voter) == Some(*written)))
    {
        return Some(Held::InLogs(written));
    }
    let is_held = is_majority(&has_snapshot)
        || entries.any(|written| is_majority(&|voter| has_snapshot(voter) || entry(voter) == Some(written)));
    is_held.then_some(Held::WithSnapshots)
}
