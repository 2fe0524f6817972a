//! How long the way to other nodes takes, there and back: what every publish and every election waits for.
//!
//! Measured by what is asked anyway: voters meet each other again and again (`warm`), and everybody asks the leader how far
//! the log is committed (`freshness`).

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use meridian_proto::admin::RoundTrip;
use parking_lot::Mutex;
use tokio::time::Instant;

/// Measurements of one node that are kept. The shortest one is told, which is the way itself; what others take longer is
/// dialling, and the load of either machine.
const REMEMBERED: usize = 8;

/// What is older says nothing about now, and a node that was not measured since then does not answer, or is not asked.
const FORGOTTEN_AFTER: Duration = Duration::from_secs(5);

/// To the nodes that answered lately.
#[derive(Debug, Default)]
pub(crate) struct RoundTrips(Mutex<BTreeMap<u64, VecDeque<(Instant, Duration)>>>);

impl RoundTrips {
    /// Takes note of one that ends now.
    pub(crate) fn note(&self, node_id: u64, took: Duration) {
        let mut measured = self.0.lock();
        let of_node = measured.entry(node_id).or_default();
        of_node.truncate(REMEMBERED - 1);
        of_node.push_front((Instant::now(), took));
        measured.retain(|_, of_node| of_node.front().is_some_and(is_of_late));
    }

    /// As operators are told, by node.
    pub(crate) fn shortest(&self) -> Vec<RoundTrip> {
        let measured = self.0.lock();
        let told = measured.iter().filter_map(|(node, of_node)| {
            let (_, took) = of_node.iter().filter(|it| is_of_late(it)).min_by_key(|(_, took)| *took)?;
            Some(RoundTrip { node: *node, micros: took.as_micros().try_into().unwrap_or(u64::MAX) })
        });
        told.collect()
    }
}

fn is_of_late((at, _): &(Instant, Duration)) -> bool {
    at.elapsed() < FORGOTTEN_AFTER
}

#[cfg(test)]
mod tests {
    use tokio::time::advance;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn the_shortest_of_late_counts() {
        let round_trips = RoundTrips::default();
        let note = |node_id, ms| round_trips.note(node_id, Duration::from_millis(ms));
        let shortest = || -> Vec<(u64, u64)> {
            round_trips.shortest().iter().map(|trip| (trip.node, trip.micros / 1_000)).collect()
        };
        note(2, 90);
        note(2, 20);
        note(3, 7);
        assert_eq!(shortest(), [(2, 20), (3, 7)]);
        advance(FORGOTTEN_AFTER / 2).await;
        note(2, 40);
        assert_eq!(shortest(), [(2, 20), (3, 7)]);
        advance(FORGOTTEN_AFTER / 2).await;
        assert_eq!(shortest(), [(2, 40)], "the way has become longer, and node 3 is silent");
        note(4, 1);
        assert_eq!(round_trips.0.lock().len(), 2, "it is forgotten");
        for _ in 0..REMEMBERED {
            note(4, 2);
        }
        assert_eq!(shortest(), [(2, 40), (4, 2)]);
    }
}
