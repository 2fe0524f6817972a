//! Deliberate bugs that the simulation must detect (`meridian-sim mutants`). They exist only with the feature
//! `simulation`.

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
