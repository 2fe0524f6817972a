//! What the tests of all crates share, so that no verdict depends on the machine's speed.

#[cfg(feature = "tokio")]
mod clock;
#[cfg(feature = "tokio")]
mod port;

use std::io::{self, Write as _};
use std::ops::Range;
use std::thread;
use std::time::Duration;

#[cfg(feature = "tokio")]
pub use {clock::skip_stalls, port::Port};

/// The limit of each wait and call whose time is not the subject. Only a failing test reaches it.
pub const DEADLINE: Duration = Duration::from_secs(120);

/// The Raft timers of a test's nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Timers {
    pub heartbeat_interval_ms: u64,
    pub election_timeout_min_ms: u64,
    pub election_timeout_max_ms: u64,
}

impl Timers {
    /// The leader stays until it hands over, also on a machine that stalls.
    pub const NO_ELECTIONS: Self =
        Self { heartbeat_interval_ms: 400, election_timeout_min_ms: 30_000, election_timeout_max_ms: 30_100 };

    /// For a test that loses a leader. A stall causes a further election, which the test's assertions must bear.
    pub const ELECTIONS: Self =
        Self { heartbeat_interval_ms: 400, election_timeout_min_ms: 1_400, election_timeout_max_ms: 1_500 };
}

/// Reports that the calling test checks nothing, or only a part. Call it on the test's own thread, which has its name.
pub fn skip(reason: &str) {
    let line = format!("\nSKIPPED {}: {reason}\n", thread::current().name().unwrap_or("a test"));
    // libtest hides what a passing test prints with `eprintln!`. One write keeps the line whole beside other tests.
    io::stderr().write_all(line.as_bytes()).expect("stderr is open");
}

/// Spreads the seeds of a long test over all cores, so that the test does not run on alone after the others have ended.
pub fn for_each_seed(seeds: Range<u64>, check: impl Fn(u64) + Sync) {
    let threads = thread::available_parallelism().map_or(1, usize::from);
    thread::scope(|scope| {
        for first in 0..threads {
            let (seeds, check) = (seeds.clone(), &check);
            scope.spawn(move || seeds.skip(first).step_by(threads).for_each(check));
        }
    });
}
