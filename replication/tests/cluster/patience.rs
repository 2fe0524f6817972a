//! Deadlines that grow with the load of the machine. The tests in `node/tests` include this file.

use std::time::Duration;

/// The tests alone keep so many threads waiting for each core, and their deadlines allow for that.
const USUAL_LOAD_PER_CORE: f64 = 3.0;

/// A test that hangs must still end.
const MAX_STRETCH: f64 = 10.0;

/// The time in which this machine now does the work that takes `time` on an idle one. Without `/proc`, that is `time`.
pub(crate) fn stretched(time: Duration) -> Duration {
    let averages = std::fs::read_to_string("/proc/loadavg").unwrap_or_default();
    let load = averages.split(' ').next().and_then(|last_minute| last_minute.parse().ok()).unwrap_or(0.0);
    let cores = std::thread::available_parallelism().map_or(1, usize::from) as f64;
    time.mul_f64((load / cores / USUAL_LOAD_PER_CORE).clamp(1.0, MAX_STRETCH))
}
