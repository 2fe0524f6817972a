//! A timer that ticks each millisecond, and the number of requests due at each tick.

#[cfg(any(test, not(target_os = "linux")))]
mod portable;
#[cfg(target_os = "linux")]
mod timerfd;

use std::time::{Duration, Instant};

#[cfg(not(target_os = "linux"))]
pub(crate) use portable::Ticker;
#[cfg(target_os = "linux")]
pub(crate) use timerfd::Ticker;

pub(crate) const TICK: Duration = Duration::from_millis(1);

/// Returns the times of `count` ticks from `next` on, and moves `next` behind them.
fn take_ticks(next: &mut Instant, count: u32) -> impl Iterator<Item = Instant> + use<> {
    let first = *next;
    *next += TICK * count;
    (0..count).map(move |number| first + TICK * number)
}

/// Spreads a rate over ticks in whole requests.
#[derive(Clone, Copy, Debug)]
pub(crate) struct TickRate {
    pub(crate) per_second: u32,
    remainder: usize,
}

impl TickRate {
    pub(crate) fn new(per_second: u32) -> Self {
        Self { per_second, remainder: 0 }
    }

    /// Returns the number of requests due at the next tick.
    pub(crate) fn tick(&mut self) -> usize {
        const TICKS_PER_SECOND: usize = 1_000 / TICK.as_millis() as usize;
        let total = self.remainder + self.per_second as usize;
        self.remainder = total % TICKS_PER_SECOND;
        total / TICKS_PER_SECOND
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    async fn assert_late_caller_loses_no_tick(
        began: Instant,
        mut next_ticks: impl AsyncFnMut() -> Vec<Instant>,
    ) {
        let mut ticks = Vec::new();
        while ticks.len() < 50 {
            // Late on purpose.
            tokio::time::sleep(Duration::from_millis(7)).await;
            ticks.extend(next_ticks().await);
        }
        assert!(ticks.windows(2).all(|pair| pair[1] - pair[0] == TICK), "{ticks:?}");
        let last = *ticks.last().unwrap();
        assert!(last <= Instant::now() + TICK && last >= began + TICK * 50 - TICK, "{:?}", last - began);
    }

    #[tokio::test]
    async fn ticker_with_late_caller_loses_no_tick() {
        let began = Instant::now();
        let mut ticker = Ticker::start().unwrap();
        assert_late_caller_loses_no_tick(began, async || ticker.ticks().await.unwrap().collect()).await;
    }

    #[tokio::test]
    async fn portable_ticker_with_late_caller_loses_no_tick() {
        let began = Instant::now();
        let mut ticker = portable::Ticker::start().unwrap();
        assert_late_caller_loses_no_tick(began, async || ticker.ticks().await.unwrap().collect()).await;
    }

    #[test]
    fn tick_rate_spreads_requests_evenly() {
        for (per_second, least, most) in
            [(1, 0, 1), (300, 0, 1), (1_000, 1, 1), (50_000, 50, 50), (1_500, 1, 2)]
        {
            let mut tick_rate = TickRate::new(per_second);
            let ticks: Vec<usize> = (0..2_000).map(|_| tick_rate.tick()).collect();
            assert_eq!(ticks.iter().sum::<usize>(), 2 * per_second as usize);
            let found = (*ticks.iter().min().unwrap_or(&0), *ticks.iter().max().unwrap_or(&0));
            assert_eq!(found, (least, most), "{per_second}");
        }
    }
}
