//! Returns nodes to service that an abandoned drill left drained.

use std::sync::Arc;
use std::time::Duration;

use meridian_model::Mutation;

use crate::network::drill::Drills;
use crate::raft::Raft;
use crate::reads::catalog::Catalog;
use crate::time::ticker;

/// How soon a drill that was left behind is noticed.
const LOOK_INTERVAL: Duration = Duration::from_millis(250);

/// For one attempt to put nodes back into service.
const UNDRAIN_TIMEOUT: Duration = Duration::from_secs(2);

/// Who the record says put nodes back into service.
const ACTOR: &str = "drill-timeout";

/// Puts back into service what a drill took out whose operator is gone. Every node that took part looks after it, and the
/// one that leads acts. Runs as long as the member does.
pub(crate) async fn run(raft: Raft, catalog: Arc<Catalog>, drills: Drills) {
    let mut interval = ticker(LOOK_INTERVAL);
    loop {
        interval.tick().await;
        let left_behind = drills.left_behind();
        if left_behind.is_empty() {
            continue;
        }
        let view = catalog.view();
        let fleet = view.directory.fleet();
        let nodes: Vec<u64> =
            left_behind.into_iter().filter(|node| fleet.drained_since_ms(*node).is_some()).collect();
        if nodes.is_empty() {
            // From here on whoever drains them means it.
            drills.cleaned_up();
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
