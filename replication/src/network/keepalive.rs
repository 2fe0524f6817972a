//! Keeps the control and append connections between voters open.
//!
//! Followers do not talk to each other before an election, and connecting then would add round trips to the
//! failover. Each voter therefore calls `Identify` on both connections periodically, which also feeds the
//! failure detector.

use std::collections::BTreeSet;
use std::time::Duration;

use futures::future::{join, join_all};
use meridian_proto::raft as proto;
use tokio::time::{Instant, timeout};
use tonic::Status;

use super::peer::{Client, Peers};
use crate::raft::Raft;
use crate::time::ticker;

/// Bounds how long a lost connection stays closed.
const PING_INTERVAL: Duration = Duration::from_millis(500);

/// Also applies membership changes to the links, and looks up where this node may have to forward a command.
pub(crate) async fn run(raft: Raft, peers: Peers) {
    let (mut interval, peers) = (ticker(PING_INTERVAL), &peers);
    let lease = raft.lease();
    loop {
        interval.tick().await;
        let membership = raft.membership();
        peers.update(|node_id| membership.membership().get_node(&node_id));
        peers.set_voters(membership.voter_ids());
        let mut voters: BTreeSet<u64> = membership.voter_ids().collect();
        // A simulation has no name server.
        if !cfg!(feature = "simulation") {
            for (_, voter) in membership.nodes().filter(|(node_id, _)| voters.contains(node_id)) {
                peers.routes().to(&voter.grpc_address).keep_known();
            }
        }
        if !voters.remove(&raft.id) {
            continue;
        }
        let others = membership.nodes().filter(|(node_id, _)| voters.contains(node_id));
        let calls = others.map(|(node_id, member)| async move {
            let control =
                || peers.detector.call(*node_id, PING_INTERVAL, ping(peers.control(*node_id, member)));
            let append = timeout(PING_INTERVAL, ping(peers.append(*node_id, member)));
            if let (Some(took), _) = join(round_trip(control, lease), append).await {
                peers.detector.note_round_trip(*node_id, took);
            }
        });
        join_all(calls).await;
    }
}

/// Repeats a ping that is slow for this lease, because it may have had to connect. As the only sample after a start,
/// it would fail `status --check`.
async fn round_trip<E, F: Future<Output = Result<Duration, E>>>(
    ping: impl Fn() -> F,
    lease: Duration,
) -> Option<Duration> {
    let mut took = ping().await.ok()?;
    if took > lease / 3 {
        took = ping().await.map_or(took, |again| again.min(took));
    }
    // An answer outlives its timeout if this process has stalled.
    (took <= PING_INTERVAL).then_some(took)
}

/// Connects if necessary, and returns the duration of a successful call.
async fn ping(mut client: Client) -> Result<Duration, Status> {
    let began = Instant::now();
    client.identify(proto::IdentifyRequest {}).await?;
    Ok(began.elapsed())
}

#[cfg(test)]
mod tests {
    use std::cell::RefCell;

    use super::*;

    #[tokio::test]
    async fn connecting_and_stalls_are_no_distance() {
        let cases: [(&[u64], _); 5] = [
            (&[80, 1], Some(80)),
            (&[320, 80], Some(80)),
            (&[200, 210], Some(200)),
            (&[200], Some(200)),
            (&[734], None),
        ];
        for (pings_ms, expected_ms) in cases {
            let left = RefCell::new(pings_ms.iter().copied().map(Duration::from_millis));
            let ping = || std::future::ready(left.borrow_mut().next().ok_or(()));
            let took = round_trip(ping, Duration::from_millis(350)).await;
            assert_eq!(took, expected_ms.map(Duration::from_millis), "{pings_ms:?}");
        }
    }
}
