//! Round-trip times to peers, measured on the calls of `keepalive` and `read_index`.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use meridian_proto::admin::RoundTrip;
use parking_lot::Mutex;
use tokio::time::Instant;

/// Samples per node. The minimum is reported, because longer ones include connecting and load.
const MAX_SAMPLES: usize = 8;

const MAX_SAMPLE_AGE: Duration = Duration::from_secs(5);

/// A call to a far peer connects in three round trips, and is answered in the fourth.
const ROUND_TRIPS_PER_CALL: u64 = 5;

/// An operator's command waits for such calls, and gives an attempt two seconds.
const MAX_CALL_TIMEOUT_MS: u64 = 1_000;

#[derive(Debug, Default)]
pub(crate) struct RoundTrips(Mutex<BTreeMap<u64, VecDeque<(Instant, Duration)>>>);

impl RoundTrips {
    pub(crate) fn note(&self, node_id: u64, took: Duration) {
        let mut measured = self.0.lock();
        let of_node = measured.entry(node_id).or_default();
        of_node.truncate(MAX_SAMPLES - 1);
        of_node.push_front((Instant::now(), took));
        measured.retain(|_, of_node| of_node.front().is_some_and(is_recent));
    }

    pub(crate) fn answered_within(&self, age: Duration) -> Vec<u64> {
        let measured = self.0.lock();
        let answered =
            measured.iter().filter(|(_, of_node)| of_node.front().is_some_and(|(at, _)| at.elapsed() < age));
        answered.map(|(node, _)| *node).collect()
    }

    pub(crate) fn shortest(&self) -> Vec<RoundTrip> {
        let measured = self.0.lock();
        let told = measured.iter().filter_map(|(node, of_node)| {
            let (_, took) = of_node.iter().filter(|it| is_recent(it)).min_by_key(|(_, took)| *took)?;
            Some(RoundTrip { node: *node, micros: took.as_micros().try_into().unwrap_or(u64::MAX) })
        });
        told.collect()
    }

    /// Lengthens the timeout of a call if the farthest peer needs more. Errors name it, so it is a round number.
    pub(crate) fn timeout(&self, nearby: Duration) -> Duration {
        let farthest_ms = self.shortest().iter().map(|trip| trip.micros / 1_000).max().unwrap_or(0);
        let needed_ms = (farthest_ms * ROUND_TRIPS_PER_CALL).min(MAX_CALL_TIMEOUT_MS);
        nearby.max(Duration::from_millis(needed_ms / 100 * 100))
    }
}

fn is_recent((at, _): &(Instant, Duration)) -> bool {
    at.elapsed() < MAX_SAMPLE_AGE
}

#[cfg(test)]
mod tests {
    use tokio::time::advance;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn timeout_follows_the_farthest_peer() {
        let round_trips = RoundTrips::default();
        for (node_id, round_trip_ms, expected_ms) in
            [(2, 80, 500), (3, 190, 900), (4, 1, 900), (5, 350, 1_000)]
        {
            round_trips.note(node_id, Duration::from_millis(round_trip_ms));
            assert_eq!(round_trips.timeout(Duration::from_millis(500)).as_millis(), expected_ms);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn rtt_reports_minimum_of_recent_samples() {
        let round_trips = RoundTrips::default();
        let note = |node_id, ms| round_trips.note(node_id, Duration::from_millis(ms));
        let shortest = || -> Vec<(u64, u64)> {
            round_trips.shortest().iter().map(|trip| (trip.node, trip.micros / 1_000)).collect()
        };
        note(2, 90);
        note(2, 20);
        note(3, 7);
        assert_eq!(shortest(), [(2, 20), (3, 7)]);
        advance(MAX_SAMPLE_AGE / 2).await;
        note(2, 40);
        assert_eq!(shortest(), [(2, 20), (3, 7)]);
        advance(MAX_SAMPLE_AGE / 2).await;
        assert_eq!(shortest(), [(2, 40)], "the way has become longer, and node 3 is silent");
        note(4, 1);
        assert_eq!(round_trips.0.lock().len(), 2, "it is forgotten");
        for _ in 0..MAX_SAMPLES {
            note(4, 2);
        }
        assert_eq!(shortest(), [(2, 40), (4, 2)]);
    }
}
