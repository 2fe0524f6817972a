//! Overrides the C library's time and randomness, so that both follow from the seed.
//!
//! `Instant`, `SystemTime`, `HashMap` order, election timeouts and request ids all come from these functions.
//! On the simulation thread the monotonic clock is tokio's, which stands still during computation.
//!
//! The process id is fixed, because nodes exchange it and its length changes message sizes. The CPU count is
//! fixed, because it sets the number of disk threads, each of which draws random numbers.
//!
//! Each host has its own wall clock, which may be wrong. Monotonic clocks start an era apart, so a reading
//! identifies its host.

#![allow(unsafe_code)]

use std::cell::Cell;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use meridian_chaos::random::Random;

/// Hosts that have a wall clock.
const HOSTS: usize = 32;

/// The distance between two hosts' monotonic clocks. Longer than any simulation.
const ERA_NS: u64 = 1_000_000_000_000_000;

/// Where all wall clocks begin: 2026-01-01.
const EPOCH_S: u64 = 1_767_225_600;

/// Until this is set, all calls go to the kernel.
static IS_SIMULATED: AtomicBool = AtomicBool::new(false);
/// The zero of all monotonic clocks.
static ORIGIN: OnceLock<Instant> = OnceLock::new();
static SEED: AtomicU64 = AtomicU64::new(0);
/// Each host's wall clock offset, in nanoseconds.
static OFFSETS: [AtomicI64; HOSTS] = [const { AtomicI64::new(0) }; HOSTS];

thread_local! {
    /// The time outside of any host's runtime.
    static NOW_NS: Cell<u64> = const { Cell::new(0) };
    static RANDOM: Cell<Option<u64>> = const { Cell::new(None) };
}

/// Starts simulated time. Threads spawned afterwards draw their randomness from `seed`.
pub(crate) fn begin(seed: u64) {
    SEED.store(seed, Ordering::Relaxed);
    IS_SIMULATED.store(true, Ordering::Relaxed);
    ORIGIN.get_or_init(Instant::now);
}

/// Sets the start time for the next runtime that is created.
pub(crate) fn make_host(host: usize, elapsed: Duration) {
    let elapsed = u64::try_from(elapsed.as_nanos()).expect("a simulation is short");
    NOW_NS.set(host as u64 * ERA_NS + elapsed);
}

/// Sets a host's wall clock ahead, or back.
pub(crate) fn set_wall_clock(host: usize, ahead_ms: i64) {
    OFFSETS[host].store(ahead_ms * 1_000_000, Ordering::Relaxed);
}

pub(crate) fn move_wall_clock(host: usize, ahead_ms: u64) {
    OFFSETS[host].fetch_add(ahead_ms as i64 * 1_000_000, Ordering::Relaxed);
}

fn monotonic_ns() -> u64 {
    let Some(origin) = ORIGIN.get() else { return 0 };
    if tokio::runtime::Handle::try_current().is_err() {
        return NOW_NS.get();
    }
    let now = tokio::time::Instant::now().into_std().saturating_duration_since(*origin);
    u64::try_from(now.as_nanos()).unwrap_or(u64::MAX)
}

/// The host whose code is running.
pub(crate) fn host() -> usize {
    host_at(monotonic_ns())
}

fn host_at(monotonic_ns: u64) -> usize {
    usize::try_from(monotonic_ns / ERA_NS).unwrap_or(usize::MAX).min(HOSTS - 1)
}

fn wall_ns() -> u64 {
    let now = monotonic_ns();
    let since_epoch = EPOCH_S * 1_000_000_000 + now % ERA_NS;
    since_epoch.saturating_add_signed(OFFSETS[host_at(now)].load(Ordering::Relaxed))
}

/// POSIX `clock_gettime`.
#[unsafe(no_mangle)]
unsafe extern "C" fn clock_gettime(clock: libc::clockid_t, out: *mut libc::timespec) -> libc::c_int {
    if !IS_SIMULATED.load(Ordering::Relaxed) {
        // SAFETY: the same call, with the arguments of the caller.
        return unsafe { libc::syscall(libc::SYS_clock_gettime, clock, out) } as libc::c_int;
    }
    let ns = match clock {
        libc::CLOCK_REALTIME | libc::CLOCK_REALTIME_COARSE => wall_ns(),
        _ => monotonic_ns(),
    };
    let time = libc::timespec { tv_sec: (ns / 1_000_000_000) as i64, tv_nsec: (ns % 1_000_000_000) as i64 };
    // SAFETY: the caller provides space for one.
    unsafe { out.write(time) };
    0
}

/// POSIX `getpid`: as the first process of a container.
#[unsafe(no_mangle)]
extern "C" fn getpid() -> libc::pid_t {
    if !IS_SIMULATED.load(Ordering::Relaxed) {
        // SAFETY: it takes nothing, and cannot fail.
        return unsafe { libc::syscall(libc::SYS_getpid) } as libc::pid_t;
    }
    1
}

/// Linux `sched_getaffinity`: there is one processor.
#[unsafe(no_mangle)]
unsafe extern "C" fn sched_getaffinity(
    process: libc::pid_t,
    bytes: usize,
    set: *mut libc::cpu_set_t,
) -> libc::c_int {
    if !IS_SIMULATED.load(Ordering::Relaxed) {
        // SAFETY: the same call, with the arguments of the caller.
        let written = unsafe { libc::syscall(libc::SYS_sched_getaffinity, process, bytes, set) };
        return if written < 0 { -1 } else { 0 };
    }
    // SAFETY: the buffer has `bytes` bytes, and a processor is a bit.
    unsafe {
        set.cast::<u8>().write_bytes(0, bytes);
        set.cast::<u8>().write(1);
    }
    0
}

/// Linux `getrandom`. Each thread has its own generator, so that other threads cannot disturb the simulation.
#[unsafe(no_mangle)]
unsafe extern "C" fn getrandom(buffer: *mut u8, bytes: usize, flags: u32) -> isize {
    if !IS_SIMULATED.load(Ordering::Relaxed) {
        // SAFETY: the same call, with the arguments of the caller.
        return unsafe { libc::syscall(libc::SYS_getrandom, buffer, bytes, flags) } as isize;
    }
    let mut random = Random(RANDOM.get().unwrap_or_else(|| SEED.load(Ordering::Relaxed)));
    for offset in 0..bytes {
        // SAFETY: the buffer has `bytes` bytes.
        unsafe { buffer.add(offset).write(random.next_u64() as u8) };
    }
    RANDOM.set(Some(random.0));
    bytes as isize
}
