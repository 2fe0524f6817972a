//! A clock for tests with real sockets, on which a stall of the machine takes almost no time.
//!
//! tokio's paused clock does not suit them, because it jumps to the next timeout while the kernel or another thread works.

use std::cell::Cell;
use std::thread;
use std::time::{Duration, Instant};

const STEP: Duration = Duration::from_millis(10);

/// What a stall costs. It is well below the shortest timeout of a node.
const MAX_STEP: Duration = Duration::from_millis(25);

thread_local! {
    static IS_SKIPPING: Cell<bool> = const { Cell::new(false) };
}

/// From now on, tokio's clock follows the real one only while the test's runtime keeps up.
///
/// The runtime must have one thread. `std::time` and other runtimes, such as that of Raft, keep the real clock.
pub fn skip_stalls() {
    if IS_SKIPPING.replace(true) {
        return;
    }
    tokio::time::pause();
    // tokio never moves a paused clock by itself while a blocking task runs.
    let (step, mut steps) = tokio::sync::mpsc::channel(1);
    tokio::task::spawn_blocking(move || {
        while step.blocking_send(()).is_ok() {
            thread::park_timeout(STEP);
        }
    });
    tokio::spawn(async move {
        let mut last_step = Instant::now();
        while steps.recv().await.is_some() {
            let passed = last_step.elapsed();
            last_step += passed;
            tokio::time::advance(passed.min(MAX_STEP)).await;
        }
    });
}
