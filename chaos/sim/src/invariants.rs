//! Invariants that must hold at every step, one per file. The checks of `meridian-chaos` verify the clients'
//! guarantees at the end.

use std::time::Duration;

use meridian_replication::simulation::{self, Seen};

use crate::history::History;
use crate::nodes;
use crate::plan::Plan;

mod committed;
mod equal_states;
mod keys;
mod log_matching;
mod rollouts;
mod votes;

/// Logs are checked less often than states, because they are long.
const LOGS_INTERVAL: Duration = Duration::from_millis(100);

#[derive(Default)]
pub(crate) struct Invariants {
    committed: committed::Committed,
    states: equal_states::States,
    keys: keys::Keys,
    logs: log_matching::Logs,
    rollouts: rollouts::Rollouts,
    votes: votes::Votes,
    logs_due: Duration,
    last: String,
}

impl Invariants {
    /// Fails with the first violated invariant.
    pub(crate) fn check(&mut self, now: Duration, plan: &Plan, history: &History) -> anyhow::Result<()> {
        let nodes = simulation::nodes();
        self.states.check(&nodes)?;
        self.keys.check(&nodes)?;
        self.rollouts.check(now, &nodes)?;
        let summary = nodes.iter().map(summary).collect::<Vec<_>>().join(", ");
        if summary != self.last {
            history.note(now, &summary);
            self.last = summary;
        }
        if now >= self.logs_due {
            self.logs_due = now + LOGS_INTERVAL;
            let logs = simulation::logs();
            let snapshot = |node| Some((nodes::id(node), nodes::newest_snapshot(plan, node)?.index));
            let snapshots = (0..plan.nodes()).filter_map(snapshot).collect();
            self.committed.check(&nodes, &logs, &snapshots)?;
            self.logs.check(&logs)?;
            self.votes.check(&logs)?;
        }
        Ok(())
    }

    pub(crate) fn baked_stages(&self) -> u64 {
        self.rollouts.baked
    }

    /// The nodes as they were last seen.
    pub(crate) fn last(&self) -> &str {
        &self.last
    }
}

/// A node's summary. Each change of it is a line in the trace.
fn summary(Seen { status, leads, .. }: &Seen) -> String {
    let role = if *leads { "leads" } else { "follows" };
    format!("node {} {role} in term {}, {} applied", status.node_id, status.term, status.applied_index)
}
