//! Crash points, and deliberate bugs that the simulation must detect (`meridian-sim mutants`). They exist only
//! with the feature `simulation`.

use std::io;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};

/// An operation that decides what a crash leaves on the disk.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub enum DiskOperation<'a> {
    Sync(&'a Path),
    SyncDirectory(&'a Path),
    Rename {
        from: &'a Path,
        to: &'a Path,
    },
    Truncate(&'a Path),
    Remove(&'a Path),
    SyncLog,
    /// A sync of the log that makes a vote durable.
    SyncVote,
    TruncateLog,
    PurgeLog,
}

/// Performs an operation, unless the node crashes before it. Fails if the node has crashed.
#[cfg(feature = "simulation")]
pub type DiskHook = fn(DiskOperation<'_>, Box<dyn FnOnce() -> io::Result<()> + '_>) -> io::Result<()>;

#[cfg(feature = "simulation")]
pub static DISK_HOOK: std::sync::OnceLock<DiskHook> = std::sync::OnceLock::new();

/// Performs an operation. The simulation may crash the node before or after it.
#[cfg_attr(not(feature = "simulation"), expect(unused_variables))]
pub(crate) fn crash_point(
    operation: DiskOperation<'_>,
    perform: impl FnOnce() -> io::Result<()>,
) -> io::Result<()> {
    #[cfg(feature = "simulation")]
    if let Some(hook) = DISK_HOOK.get() {
        return hook(operation, Box::new(perform));
    }
    perform()
}

/// A fault of the simulation: no member answers `Uptake`. Without that feature it has no effect.
pub static LOSE_ADOPTION_CALLS: AtomicBool = AtomicBool::new(false);

#[cfg(feature = "simulation")]
const VARIABLE: &str = "MERIDIAN_PLANTED";

/// Returns whether the simulation runs with this bug.
#[cfg(feature = "simulation")]
pub fn planted(bug: &str) -> bool {
    std::env::var_os(VARIABLE).is_some_and(|named| named == bug)
}

#[cfg(not(feature = "simulation"))]
pub const fn planted(_bug: &str) -> bool {
    false
}

pub fn adoption_call_is_lost() -> bool {
    cfg!(feature = "simulation") && LOSE_ADOPTION_CALLS.load(Ordering::Relaxed)
}
