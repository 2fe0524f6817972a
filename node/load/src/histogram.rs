//! A latency histogram.

use std::time::Duration;

use crate::report::Latency;

/// Longer times are recorded as this.
const MAX_US: u64 = 3_600_000_000;

/// Charts end at the 99.999th percentile.
const MAX_NINES: u32 = 5;

/// Records times from a microsecond to an hour with three significant digits, in 200 KB.
#[derive(Clone, Debug)]
pub struct Histogram(hdrhistogram::Histogram<u64>);

impl Default for Histogram {
    fn default() -> Self {
        Self(hdrhistogram::Histogram::new_with_max(MAX_US, 3).expect("the bounds are in order"))
    }
}

impl Histogram {
    pub fn add(&mut self, time: Duration) {
        self.0.saturating_record(u64::try_from(time.as_micros()).unwrap_or(u64::MAX));
    }

    pub(crate) fn clear(&mut self) {
        // Clearing writes to all buckets, and most seconds have no refusal.
        if self.count() > 0 {
            self.0.clear();
        }
    }

    pub fn count(&self) -> u64 {
        self.0.len()
    }

    pub fn latency(&self) -> Latency {
        if self.count() == 0 {
            return Latency::default();
        }
        let at = |quantile| ms(self.0.value_at_quantile(quantile));
        Latency { p50_ms: at(0.5), p99_ms: at(0.99), p999_ms: at(0.999), max_ms: ms(self.0.max()) }
    }

    /// Returns points for [`Axis::Nines`](crate::plot::Axis), as far as the number of samples resolves them.
    pub fn spectrum(&self) -> Vec<(f64, f64)> {
        const STEPS: u32 = 8;
        let steps = (0..=MAX_NINES * STEPS).map(|step| f64::from(step) / f64::from(STEPS));
        let resolved = steps.take_while(|nines| 10_f64.powf(*nines) <= self.count() as f64);
        resolved.map(|nines| (nines, ms(self.0.value_at_quantile(1.0 - 10_f64.powf(-nines))))).collect()
    }
}

fn ms(us: u64) -> f64 {
    us as f64 / 1e3
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn spectrum_ends_at_resolution_of_samples() {
        let mut times = Histogram::default();
        assert!(times.spectrum().is_empty());
        (1..=1_000).for_each(|number| times.add(Duration::from_millis(number)));
        let spectrum = times.spectrum();
        let at = |nines: f64| {
            let point = spectrum.iter().find(|point| (point.0 - nines).abs() < 1e-9);
            point.map(|point| point.1.round())
        };
        assert_eq!([at(1.0), at(2.0), at(3.0), at(4.0)], [Some(900.0), Some(990.0), Some(999.0), None]);
    }
}
