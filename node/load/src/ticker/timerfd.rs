//! The ticker of Linux, on a kernel timer.
//!
//! Tokio's timers are off by up to a millisecond, which is longer than a local node takes to respond.

use std::io;
use std::os::fd::OwnedFd;
use std::time::Instant;

use rustix::time::{
    Itimerspec, TimerfdClockId, TimerfdFlags, TimerfdTimerFlags, Timespec, timerfd_create, timerfd_settime,
};
use tokio::io::Interest;
use tokio::io::unix::AsyncFd;

use super::{TICK, take_ticks};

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
        Ok(take_ticks(&mut self.next, count))
    }
}
