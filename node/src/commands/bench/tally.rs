//! Latencies and errors, added up.

use std::collections::BTreeMap;
use std::time::Duration;

use meridian_client::Error;
use meridian_load::report::Latency;
use meridian_load::times::Times;

use super::report::Figures;

/// Different errors that are told; a cluster that makes up new ones must not fill the memory.
const ERRORS: usize = 20;

const ERROR_CHARACTERS: usize = 200;

/// What came of some publishes.
#[derive(Debug, Default)]
pub(super) struct Tally {
    times: Times,
    errors: BTreeMap<String, u64>,
}

impl Tally {
    pub(super) fn answered(&mut self, after: Duration) {
        self.times.add(after);
    }

    pub(super) fn failed(&mut self, error: &Error) {
        // The request id makes every unknown outcome a text of its own.
        let text = match error {
            Error::Unknown { message, .. } => format!("outcome unknown: {message}"),
            error => error.to_string(),
        };
        self.count(text.chars().take(ERROR_CHARACTERS).collect(), 1);
    }

    pub(super) fn add(&mut self, other: Self) {
        self.times.add_all(&other.times);
        for (error, count) in other.errors {
            self.count(error, count);
        }
    }

    fn count(&mut self, error: String, count: u64) {
        let is_told = self.errors.contains_key(&error) || self.errors.len() < ERRORS;
        let error = if is_told { error } else { "other errors".to_owned() };
        *self.errors.entry(error).or_default() += count;
    }

    /// Over so many seconds.
    pub(super) fn figures(self, seconds: u64) -> Figures {
        let publishes = self.len();
        #[allow(clippy::cast_precision_loss)] // of numbers that are measured anyway
        let rate = publishes as f64 / seconds as f64;
        Figures { publishes, rate_per_s: rate, latency: self.latency(), errors: self.errors }
    }

    pub(super) fn latency(&self) -> Latency {
        self.times.latency()
    }

    pub(super) fn len(&self) -> u64 {
        self.times.count()
    }

    pub(super) fn times(&self) -> &Times {
        &self.times
    }
}
