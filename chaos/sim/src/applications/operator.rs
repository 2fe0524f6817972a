//! An operator that transfers leadership and drains nodes during faults, and undrains them at the end.

use std::sync::atomic::Ordering;
use std::time::Duration;

use meridian_chaos::random::Random;
use meridian_client::Client;
use meridian_client::proto::admin::DrainRequest;
use tokio::time::sleep;

use super::Workload;

/// Runs until the faults end. Single steps may fail.
pub(super) async fn run(workload: Workload, client: Client) {
    let mut random = Random(workload.plan.seed.rotate_left(32));
    let nodes = workload.plan.nodes();
    let mut drained = Vec::new();
    while !workload.is_healed.load(Ordering::Relaxed) {
        sleep(Duration::from_millis(random.within(500..4_000))).await;
        let node = random.below(nodes) as u64 + 1;
        if random.one_in(3) {
            drained.push(node);
            // Refused if no serving node would remain.
            let _ = client.drain(DrainRequest { nodes: vec![node], ..Default::default() }).await;
        } else {
            let _ = client.transfer_leader(node).await;
        }
        if drained.len() > 1 {
            undrain(&client, drained.remove(0)).await;
        }
    }
    for node in drained {
        while !undrain(&client, node).await {
            sleep(Duration::from_millis(200)).await;
        }
    }
}

/// Whether the undrain succeeded.
async fn undrain(client: &Client, node: u64) -> bool {
    client.drain(DrainRequest { nodes: vec![node], undrain: true, ..Default::default() }).await.is_ok()
}
