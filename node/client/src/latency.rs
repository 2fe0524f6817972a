//! Tracks the 95th percentile of a node's recent latency.

use std::time::Duration;

/// Enough samples for a 95th percentile, and few enough to follow a change within seconds.
const MAX_SAMPLES: usize = 128;

const MIN_SAMPLES: usize = 16;

/// Amortises the sort.
const SAMPLES_PER_UPDATE: usize = 16;

/// Callers must also add responses that lost to a hedge. Otherwise the percentile would keep falling.
#[derive(Default)]
pub(crate) struct Latency {
    /// A ring, in microseconds.
    samples: Vec<u32>,
    count: usize,
    p95: Option<Duration>,
}

impl Latency {
    pub(crate) fn add(&mut self, took: Duration) {
        let micros = u32::try_from(took.as_micros()).unwrap_or(u32::MAX);
        if self.samples.len() < MAX_SAMPLES {
            self.samples.push(micros);
        } else {
            self.samples[self.count % MAX_SAMPLES] = micros;
        }
        self.count += 1;
        if self.samples.len() >= MIN_SAMPLES && self.count.is_multiple_of(SAMPLES_PER_UPDATE) {
            let mut sorted = self.samples.clone();
            sorted.sort_unstable();
            let p95 = sorted[(sorted.len() * 95).div_ceil(100) - 1];
            self.p95 = Some(Duration::from_micros(p95.into()));
        }
    }

    /// `None` before there were enough answers.
    pub(crate) fn p95(&self) -> Option<Duration> {
        self.p95
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn after(micros: impl IntoIterator<Item = u64>) -> Option<Duration> {
        let mut latency = Latency::default();
        micros.into_iter().for_each(|micros| latency.add(Duration::from_micros(micros)));
        latency.p95()
    }

    #[test]
    fn p95_covers_recent_samples() {
        let micros = |micros| Some(Duration::from_micros(micros));
        for (samples, p95) in [
            ((0..15).collect::<Vec<_>>(), None),
            ((1..=16).collect(), micros(16)),
            ((1..=128).collect(), micros(122)),
            ((1..=128).chain([7; 128]).collect(), micros(7)),
            (vec![u64::MAX; 16], micros(u32::MAX.into())),
        ] {
            let count = samples.len();
            assert_eq!(after(samples), p95, "{count} answers");
        }
    }
}
