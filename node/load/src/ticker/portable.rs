//! The ticker of systems without `timerfd`, such as macOS.
//!
//! Tokio's timers are off by up to a millisecond, so latencies at a fixed rate are too long by that much.

use std::io;
use std::time::Instant;

use super::{TICK, take_ticks};

pub(crate) struct Ticker {
    next: Instant,
}

impl Ticker {
    pub(crate) fn start() -> io::Result<Self> {
        Ok(Self { next: Instant::now() + TICK })
    }

    /// Waits for the next tick and returns the times of all ticks since the last call. Cancel safe.
    pub(crate) async fn ticks(&mut self) -> io::Result<impl Iterator<Item = Instant> + use<>> {
        tokio::time::sleep_until(self.next.into()).await;
        let count = 1 + self.next.elapsed().as_nanos() / TICK.as_nanos();
        Ok(take_ticks(&mut self.next, u32::try_from(count).unwrap_or(u32::MAX)))
    }
}
