//! The metric `meridian_fullness`: how near the node is to the nearest of its limits, for autoscalers.
//!
//! It is computed at scrape time, so that it adds no cost to a request.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::DescriptorEncoder;
use tokio::time::Instant;

use crate::admission::Admission;
use crate::listener::ConnectionLimits;
use crate::observability::metrics::Scrape;
use crate::reads::streams::Streams;

/// A scrape that follows another one sooner gets the same rate, because a shorter time holds too few requests.
const MIN_RATE_WINDOW: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub struct Fullness {
    connections: ConnectionLimits,
    streams: Arc<Streams>,
    admission: Admission,
    rate: Mutex<Rate>,
}

/// The rate of requests between the last two scrapes.
#[derive(Debug)]
struct Rate {
    measured_at: Instant,
    requests: u64,
    per_s: f64,
}

impl Fullness {
    pub fn new(connections: ConnectionLimits, streams: Arc<Streams>, admission: Admission) -> Self {
        let rate = Rate { measured_at: Instant::now(), requests: admission.admitted(), per_s: 0.0 };
        Self { connections, streams, admission, rate: Mutex::new(rate) }
    }

    fn measure(&self) -> f64 {
        let limits = self.admission.config();
        let requests_per_s = self.rate.lock().update(self.admission.admitted());
        let parts = [
            Some(self.connections.fullness()),
            Some(self.streams.open_streams() as f64 / limits.streams as f64),
            Some(self.streams.most_of_a_credential() as f64 / limits.streams_per_key as f64),
            Some(self.admission.bytes_in_flight() as f64 / limits.delivery_bytes as f64),
            limits.shed_fetches_after.map(|threshold| self.admission.lag().div_duration_f64(threshold)),
            limits.total.map(|total| requests_per_s / total.rate_per_s()),
        ];
        parts.into_iter().flatten().fold(0.0, f64::max).min(1.0)
    }
}

impl Rate {
    fn update(&mut self, requests: u64) -> f64 {
        let window = self.measured_at.elapsed();
        if window >= MIN_RATE_WINDOW {
            let per_s = requests.saturating_sub(self.requests) as f64 / window.as_secs_f64();
            *self = Self { measured_at: Instant::now(), requests, per_s };
        }
        self.per_s
    }
}

impl Collector for Fullness {
    fn encode(&self, encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let help = "Use of the nearest limit, from 0 to 1: connections, streams, bytes in flight, timer lag or total rate";
        Scrape(encoder).gauge("meridian_fullness", help, self.measure())
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use meridian_model::KeyId;
    use prometheus_client::registry::Registry;

    use super::*;
    use crate::claimant::Claimant;
    use crate::config::Limits;

    #[tokio::test]
    async fn fullness_is_that_of_the_nearest_limit() {
        let admission = Admission::new(&Limits { streams: 4, delivery_bytes: 8 << 20, ..Limits::default() });
        let streams = Streams::register(admission.clone(), &mut Registry::default());
        let fullness = Fullness::new(ConnectionLimits::new(8, 8), streams.clone(), admission.clone());
        assert_eq!(fullness.measure(), 0.0);
        let _stream = streams.claim(Claimant::Token(KeyId([1; 8])), None).unwrap();
        assert_eq!(fullness.measure(), 0.25);
        let _document = admission.deliver_copy(&"shop".parse().unwrap(), 4 << 20).await.unwrap();
        assert_eq!(fullness.measure(), 0.5);
        (0..10).for_each(|_| admission.note_lateness(Duration::from_secs(1)));
        assert_eq!(fullness.measure(), 1.0);
    }

    #[tokio::test]
    async fn fleet_with_one_key_fills_a_node() {
        let admission = Admission::new(&Limits { streams: 100, streams_per_key: 4, ..Limits::default() });
        let streams = Streams::register(admission.clone(), &mut Registry::default());
        let fullness = Fullness::new(ConnectionLimits::new(8, 8), streams.clone(), admission);
        let _open = [1, 1, 2].map(|key| streams.claim(Claimant::Token(KeyId([key; 8])), None).unwrap());
        assert_eq!(fullness.measure(), 0.5);
    }

    #[tokio::test(start_paused = true)]
    async fn rate_covers_the_time_since_the_last_scrape() {
        let mut rate = Rate { measured_at: Instant::now(), requests: 100, per_s: 0.0 };
        for (after_ms, requests, expected) in [(2_000, 300, 100.0), (10, 900, 100.0), (990, 1_000, 700.0)] {
            tokio::time::advance(Duration::from_millis(after_ms)).await;
            assert_eq!(rate.update(requests), expected);
        }
    }
}
