//! Limits that one project or one SDK key has of its own, in place of those that count for everybody.

use std::fmt;

use crate::ids::{KeyId, Name};

/// Whose limit.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum LimitTarget {
    /// Everybody who reads this project, together.
    Project(Name),
    /// Everybody with this SDK key, together.
    Key(KeyId),
}

impl fmt::Display for LimitTarget {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Project(name) => write!(f, "project {name}"),
            Self::Key(id) => write!(f, "key {id}"),
        }
    }
}

/// What may be asked for, on each node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LimitQuota {
    /// Requests in a thousand seconds, 1 to 1,000,000,000: slow rates without fractions, which states must not have.
    pub requests_per_1000_s: u64,
    /// How many may come at once, 1 to 1,000,000.
    pub burst: u32,
}

/// Why numbers are no [`LimitQuota`].
#[derive(Clone, Debug, PartialEq, thiserror::Error)]
pub enum QuotaError {
    /// Negative, absurd, or no number.
    #[error("{0} requests per second cannot be a limit: give 0.001 to 1000000")]
    Rate(f64),
    /// Nothing, or absurd.
    #[error("a burst of {0} cannot be a limit: give 1 to 1000000")]
    Burst(u32),
}

/// Largest rate, per second, and largest burst: what no node serves, so that more would be no limit.
const LARGEST: u32 = 1_000_000;

impl LimitQuota {
    /// Parses what somebody asked for. Rates are rounded to a thousandth.
    pub fn new(requests_per_second: f64, burst: u32) -> Result<Self, QuotaError> {
        let requests_per_1000_s = (requests_per_second * 1_000.0).round();
        // Also false for what is no number.
        if !(1.0..=f64::from(LARGEST) * 1_000.0).contains(&requests_per_1000_s) {
            return Err(QuotaError::Rate(requests_per_second));
        }
        if !(1..=LARGEST).contains(&burst) {
            return Err(QuotaError::Burst(burst));
        }
        // In range, so nothing is cut off.
        Ok(Self { requests_per_1000_s: requests_per_1000_s as u64, burst })
    }

    /// The rate as people say it.
    pub fn requests_per_second(&self) -> f64 {
        self.requests_per_1000_s as f64 / 1_000.0
    }
}

impl fmt::Display for LimitQuota {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} requests per second, {} at once", self.requests_per_second(), self.burst)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn absurd_limits_are_refused() {
        for (rate, burst, expected) in [
            (0.001, 1, Some(1)),
            (0.5, 1, Some(500)),
            (1_000_000.0, 1_000_000, Some(1_000_000_000)),
            (0.0, 1, None),
            (0.0004, 1, None),
            (-1.0, 1, None),
            (1_000_001.0, 1, None),
            (f64::NAN, 1, None),
            (f64::INFINITY, 1, None),
            (f64::NEG_INFINITY, 1, None),
            (1.0, 0, None),
            (1.0, 1_000_001, None),
        ] {
            let quota = LimitQuota::new(rate, burst).ok();
            assert_eq!(quota.map(|quota| quota.requests_per_1000_s), expected, "{rate} {burst}");
        }
    }
}
