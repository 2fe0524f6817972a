//! A kernel timer that ticks each millisecond, and the number of requests due at each tick.
//!
//! Tokio's timers are off by up to a millisecond, which is longer than a local node takes to respond.

use std::io;
use std::os::fd::OwnedFd;
use std::time::{Duration, Instant};

use rustix::time::{
    Itimerspec, TimerfdClockId, TimerfdFlags, TimerfdTimerFlags, Timespec, timerfd_create, timerfd_settime,
};
use tokio::io::Interest;
use tokio::io::unix::AsyncFd;

pub(crate) const TICK: Duration = Duration::from_millis(1);

pub(crate) struct Ticker {
    timer: AsyncFd<OwnedFd>,
    next: Instant,
}

impl Ticker {
    pub(crate) fn start() -> io::Result<Self> {
        let timer =
            timerfd_create(TimerfdClockId::Monotonic, TimerfdFlags::NONBLOCK | TimerfdFlags::CLOEXEC)?;
        let tick = Timespec { tv_sec: 0, tv_nsec: TICK.subsec_nanos().into() };
        let next = Instant::now() + TICK;
        timerfd_settime(
            &timer,
            TimerfdTimerFlags::empty(),
            &Itimerspec { it_interval: tick, it_value: tick },
        )?;
        #[expect(
            deprecated,
            reason = "its replacement is unsafe code; an owned descriptor keeps what that asks for"
        )]
        let timer = AsyncFd::new(timer)?;
        Ok(Self { timer, next })
    }

    /// Waits for the next tick and returns the times of all ticks since the last call. Cancel safe.
    pub(crate) async fn ticks(&mut self) -> io::Result<impl Iterator<Item = Instant> + use<>> {
        let mut count = [0; 8];
        self.timer.async_io(Interest::READABLE, |timer| Ok(rustix::io::read(timer, &mut count)?)).await?;
        let count = u32::try_from(u64::from_ne_bytes(count)).unwrap_or(u32::MAX);
        let first = self.next;
        self.next += TICK * count;
        Ok((0..count).map(move |number| first + TICK * number))
    }
}

/// Spreads a rate over ticks in whole requests.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Pace {
    pub(crate) per_second: u32,
    remainder: usize,
}

impl Pace {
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

    #[tokio::test]
    async fn ticker_with_late_caller_loses_no_tick() {
        let mut ticker = Ticker::start().unwrap();
        let began = Instant::now();
        let mut ticks = Vec::new();
        while ticks.len() < 50 {
            // Late on purpose.
            tokio::time::sleep(Duration::from_millis(7)).await;
            ticks.extend(ticker.ticks().await.unwrap());
        }
        assert!(ticks.windows(2).all(|pair| pair[1] - pair[0] == TICK), "{ticks:?}");
        let last = *ticks.last().unwrap();
        assert!(last <= Instant::now() + TICK && last >= began + TICK * 50 - TICK, "{:?}", last - began);
    }

    #[test]
    fn pace_spreads_rate_evenly() {
        for (per_second, least, most) in
            [(1, 0, 1), (300, 0, 1), (1_000, 1, 1), (50_000, 50, 50), (1_500, 1, 2)]
        {
            let mut pace = Pace::new(per_second);
            let ticks: Vec<usize> = (0..2_000).map(|_| pace.tick()).collect();
            assert_eq!(ticks.iter().sum::<usize>(), 2 * per_second as usize);
            let found = (*ticks.iter().min().unwrap_or(&0), *ticks.iter().max().unwrap_or(&0));
            assert_eq!(found, (least, most), "{per_second}");
        }
    }
}
