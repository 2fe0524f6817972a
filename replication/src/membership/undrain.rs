//! Returns nodes to service that an abandoned drill left drained.

use std::sync::Arc;
use std::time::Duration;

use meridian_model::Mutation;

use crate::network::drill::Drills;
use crate::raft::Raft;
use crate::reads::catalog::Catalog;
use crate::time::ticker;

/// Bounds how long an abandoned drill goes unnoticed.
const CHECK_INTERVAL: Duration = Duration::from_millis(250);

const UNDRAIN_TIMEOUT: Duration = Duration::from_secs(2);

/// The actor in the journal and the audit log.
const ACTOR: &str = "drill-timeout";

/// Runs on every node, because any of them may become the leader. Only the leader acts.
pub(crate) async fn run(raft: Raft, catalog: Arc<Catalog>, drills: Drills) {
    let mut interval = ticker(CHECK_INTERVAL);
    loop {
        interval.tick().await;
        let abandoned_drains = drills.abandoned_drains();
        if abandoned_drains.is_empty() {
            continue;
        }
        let view = catalog.view();
        let fleet = view.directory.fleet();
        // Includes the nodes that joined the drained region during the drill.
        let region = |node| raft.member(node).map(|member| member.region);
        let follows = |node, first| {
            let since = fleet.drained_since_ms(first);
            since.is_some() && fleet.drained_since_ms(node) >= since && region(node) == region(first)
        };
        let nodes: Vec<u64> = fleet
            .drained()
            .filter(|node| abandoned_drains.iter().any(|first| follows(*node, *first)))
            .collect();
        if nodes.is_empty() {
            // A later drain is an operator's decision, and must stay.
            drills.clear_abandoned_drains();
        } else if raft.is_leader() {
            tracing::warn!(?nodes, "a drill was left behind: its drained nodes return to service");
            let undrain = Mutation::Drain { nodes, undrain: true };
            // After a failure the next round finds them still drained.
            if let Err(error) = raft.commit(ACTOR, "", undrain, UNDRAIN_TIMEOUT).await {
                tracing::warn!(%error, "not put back into service yet");
            }
        }
    }
}
