//! Bugs that are planted on purpose: a simulation that does not notice one of them proves nothing (`meridian-sim mutants`).
//!
//! They exist only in programs that are built with the feature `simulation`.

/// The variable that names the bug a simulation runs with.
#[cfg(feature = "simulation")]
const VARIABLE: &str = "MERIDIAN_PLANTED";

/// Whether this bug is there.
#[cfg(feature = "simulation")]
pub fn planted(bug: &str) -> bool {
    std::env::var_os(VARIABLE).is_some_and(|named| named == bug)
}

/// Never.
#[cfg(not(feature = "simulation"))]
pub const fn planted(_bug: &str) -> bool {
    false
}
