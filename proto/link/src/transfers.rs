//! Measures how long a connection waits for the rest of what it is receiving, so that a deadline can leave that time out.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::time::Instant;

/// 64 kbit/s, which is half of what a node asks of its clients by default. A trickle must not hold a reader that has other nodes.
const MAX_MICROS_PER_BYTE: u64 = 125;

/// The transfers that the successive connections of one channel receive. Cheap to clone.
#[derive(Clone, Debug, Default)]
pub struct Transfers(Arc<Mutex<Totals>>);

#[derive(Debug, Default)]
struct Totals {
    time: Duration,
    bytes: u64,
    /// The last arrival, if more is on its way.
    waits_since: Option<Instant>,
}

/// Runs only during transfers. Pings and heartbeats do not move it, so a stuck stream on a live connection gains no time.
#[derive(Debug)]
pub struct TransferClock {
    transfers: Transfers,
    time_before: Duration,
    bytes_before: u64,
}

impl Transfers {
    pub fn is_under_way(&self) -> bool {
        self.totals().waits_since.is_some()
    }

    pub fn start_clock(&self) -> TransferClock {
        let totals = self.totals();
        TransferClock { transfers: self.clone(), time_before: totals.time(), bytes_before: totals.bytes }
    }

    pub(crate) fn record(&self, bytes: u64, is_unfinished: bool) {
        let mut totals = self.totals();
        totals.time = totals.time();
        totals.bytes += bytes;
        totals.waits_since = is_unfinished.then(Instant::now);
    }

    pub(crate) fn break_off(&self) {
        self.totals().waits_since = None;
    }

    fn totals(&self) -> MutexGuard<'_, Totals> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Totals {
    fn time(&self) -> Duration {
        self.time + self.waits_since.map_or(Duration::ZERO, |since| since.elapsed())
    }
}

impl TransferClock {
    pub fn elapsed(&self) -> Duration {
        let totals = self.transfers.totals();
        let longest =
            Duration::from_micros((totals.bytes - self.bytes_before).saturating_mul(MAX_MICROS_PER_BYTE));
        totals.time().saturating_sub(self.time_before).min(longest)
    }
}
