//! Quota overrides: the request rate that an operator grants one project or SDK key.
//!
//! A new [`QuotaTarget`] needs a decision in `state/quota.rs`, a row key and an encoding; the compiler leads
//! to them. The node's `admission` module enforces quotas.

use std::fmt;

use crate::ids::{KeyId, Name};

/// All clients of a target share its quota.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum QuotaTarget {
    Project(Name),
    Key(KeyId),
}

impl fmt::Display for QuotaTarget {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Project(name) => write!(f, "project {name}"),
            Self::Key(id) => write!(f, "key {id}"),
        }
    }
}

/// Applies on each node separately.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct QuotaOverride {
    /// 1 to 1,000,000,000. An integer, because replicated state must not contain floats.
    pub requests_per_1000_s: u64,
    /// 1 to 1,000,000.
    pub burst: u32,
}

#[derive(Clone, Debug, PartialEq, thiserror::Error)]
pub enum QuotaError {
    #[error("{0} requests per second cannot be a limit: give 0.001 to 1000000")]
    Rate(f64),
    #[error("a burst of {0} cannot be a limit: give 1 to 1000000")]
    Burst(u32),
}

/// More than any node serves per second.
const MAX_RATE_AND_BURST: u32 = 1_000_000;

impl QuotaOverride {
    /// Validates an operator's input. Rates are rounded to a thousandth.
    pub fn new(requests_per_second: f64, burst: u32) -> Result<Self, QuotaError> {
        let requests_per_1000_s = (requests_per_second * 1_000.0).round();
        // Also rejects NaN.
        if !(1.0..=f64::from(MAX_RATE_AND_BURST) * 1_000.0).contains(&requests_per_1000_s) {
            return Err(QuotaError::Rate(requests_per_second));
        }
        if !(1..=MAX_RATE_AND_BURST).contains(&burst) {
            return Err(QuotaError::Burst(burst));
        }
        // The cast is lossless in this range.
        Ok(Self { requests_per_1000_s: requests_per_1000_s as u64, burst })
    }

    pub fn requests_per_second(&self) -> f64 {
        self.requests_per_1000_s as f64 / 1_000.0
    }
}

impl fmt::Display for QuotaOverride {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} requests per second, {} at once", self.requests_per_second(), self.burst)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quota_override_rejects_values_out_of_range() {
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
            let quota = QuotaOverride::new(rate, burst).ok();
            assert_eq!(quota.map(|quota| quota.requests_per_1000_s), expected, "{rate} {burst}");
        }
    }
}
