//! A sustained rate and a burst.

use std::fmt;
use std::num::NonZeroU32;
use std::ops::RangeInclusive;
use std::time::Duration;

/// Valid rates. A slower one is a ban, and a faster one is lost in rounding.
pub const RATE_PER_S: RangeInclusive<f64> = 0.001..=1_000_000.0;

pub const BURST: RangeInclusive<i64> = 1..=1_000_000;

/// Bounds the refill time of an empty bucket, because the table keeps the key for that long.
pub const MAX_FILL_TIME: Duration = Duration::from_secs(24 * 60 * 60);

/// Allows `burst` requests at once and `rate_per_s` on average. Validated by [`Quota::new`].
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Quota {
    rate_per_s: f64,
    burst: NonZeroU32,
    interval: Duration,
    fill: Duration,
}

/// Not NaN by construction.
impl Eq for Quota {}

#[derive(Clone, Copy, Debug, PartialEq, thiserror::Error)]
pub enum Error {
    #[error(
        "a rate of {0} per second makes no sense: give {least} to {most}",
        least = RATE_PER_S.start(),
        most = RATE_PER_S.end()
    )]
    Rate(f64),
    #[error("a burst of {0} makes no sense: give {least} to {most}", least = BURST.start(), most = BURST.end())]
    Burst(i64),
    #[error(
        "a burst of {burst} at {rate_per_s} per second takes longer than a day to fill: raise the rate or lower the \
         burst"
    )]
    TooLong { rate_per_s: f64, burst: i64 },
}

impl Quota {
    /// A rate within [`RATE_PER_S`] and a burst within [`BURST`] which fills within [`MAX_FILL_TIME`].
    pub fn new(rate_per_s: f64, burst: i64) -> Result<Self, Error> {
        if !RATE_PER_S.contains(&rate_per_s) {
            return Err(Error::Rate(rate_per_s));
        }
        let in_range = u32::try_from(burst).ok().and_then(NonZeroU32::new);
        let (true, Some(cells)) = (BURST.contains(&burst), in_range) else {
            return Err(Error::Burst(burst));
        };
        // Rounded up, so that a limit is never more generous than it says.
        let interval = Duration::from_nanos((1e9 / rate_per_s).ceil() as u64);
        let fill = interval * cells.get();
        if fill > MAX_FILL_TIME {
            return Err(Error::TooLong { rate_per_s, burst });
        }
        Ok(Self { rate_per_s, burst: cells, interval, fill })
    }

    pub fn rate_per_s(&self) -> f64 {
        self.rate_per_s
    }

    pub fn burst(&self) -> u32 {
        self.burst.get()
    }

    /// The refill time of one token.
    pub fn interval(&self) -> Duration {
        self.interval
    }

    /// The refill time of the whole burst.
    pub fn fill(&self) -> Duration {
        self.fill
    }

    pub(crate) fn governor(&self) -> governor::Quota {
        governor::Quota::with_period(self.interval)
            .expect("the interval of the highest rate is not zero")
            .allow_burst(self.burst)
    }
}

/// As in `100/s, burst 200`.
impl fmt::Display for Quota {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/s, burst {}", self.rate_per_s, self.burst)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quota_rejects_values_out_of_range() {
        let check = |rate, burst, expected: Result<&str, &str>| {
            let shown = Quota::new(rate, burst).map(|quota| quota.to_string()).map_err(|why| why.to_string());
            match expected {
                Ok(text) => assert_eq!(shown.as_deref(), Ok(text)),
                Err(part) => assert!(shown.as_ref().is_err_and(|why| why.contains(part)), "{shown:?}"),
            }
        };
        check(100.0, 200, Ok("100/s, burst 200"));
        check(0.5, 1, Ok("0.5/s, burst 1"));
        check(0.001, 86, Ok("0.001/s, burst 86"));
        check(1e6, 1_000_000, Ok("1000000/s, burst 1000000"));
        for rate in [-1.0, 0.0, -0.0, 1e-9, 1.1e6, 1e300, f64::INFINITY, f64::NAN] {
            check(rate, 10, Err("give 0.001 to 1000000"));
        }
        for burst in [i64::MIN, -1, 0, 1_000_001, i64::MAX] {
            check(10.0, burst, Err("give 1 to 1000000"));
        }
        check(0.001, 87, Err("longer than a day"));
        check(1.0, 1_000_000, Err("longer than a day"));
    }

    #[test]
    fn quota_rounds_interval_up() {
        let third = Quota::new(300_000.0, 3).map(|quota| (quota.interval(), quota.fill()));
        assert_eq!(third, Ok((Duration::from_nanos(3_334), Duration::from_nanos(10_002))));
    }
}
