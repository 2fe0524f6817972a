//! Deliberate bugs that the simulation must detect (`meridian-sim mutants`). They exist only with the feature
//! `simulation`.

use std::sync::atomic::{AtomicBool, Ordering};

/// A fault of the simulation: no member answers `Uptake`. Without that feature it has no effect.
pub static LOSE_UPTAKE: AtomicBool = AtomicBool::new(false);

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

pub fn uptake_is_lost() -> bool {
    cfg!(feature = "simulation") && LOSE_UPTAKE.load(Ordering::Relaxed)
}
