//! The unit in which the times of a rollout are shown.

/// The length and the name of the largest unit of which a bake time is a whole multiple, from two on.
pub(super) fn time_unit(bake_ms: u64) -> (u64, &'static str) {
    let fits = |(unit_ms, _): &(u64, _)| bake_ms > *unit_ms && bake_ms.is_multiple_of(*unit_ms);
    [(3_600_000, "h"), (60_000, "min")].into_iter().find(fits).unwrap_or((1_000, "s"))
}
