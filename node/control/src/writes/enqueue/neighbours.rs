//! Finds the queued changes that a new one cannot stand beside. Any others of the same flag are made in the order of their times.

use std::ops::Range;
use std::sync::Arc;

use meridian_flags::objects::Id;
use meridian_model::EnvironmentRef;
use meridian_model::queue::QueuedChange;

use super::plan::is_instruction;
use crate::writes::Conflict;
use crate::writes::proposal::Attempt;

pub(super) fn must_fit(
    attempt: &Attempt<'_>,
    new: &QueuedChange,
    queue: &[(u64, &Arc<QueuedChange>)],
) -> Result<(), Conflict> {
    for (number, other) in queue {
        let Some(id) = shared_id(new, other) else { continue };
        // The windows of a switch and of a value do not disturb each other.
        let overlaps = window(new)
            .zip(window(other))
            .is_some_and(|(one, two)| one.start < two.end && two.start < one.end)
            && new.objects[0].change.is_switch() == other.objects[0].change.is_switch();
        let what = if overlaps {
            "an --until in the same period"
        } else if new.plan.ramp.is_some() && other.plan.ramp.is_some() {
            "a ramp"
        } else if !other.plan.is_closing() && (other.basis.is_none() || !is_instruction(attempt, new)) {
            // One of them names its rules by their positions.
            "a change"
        } else {
            continue;
        };
        return Err(in_the_way(&attempt.write.at, id, what, (*number, other)));
    }
    Ok(())
}

pub(super) fn shared_id<'a>(one: &'a QueuedChange, other: &QueuedChange) -> Option<&'a Id> {
    one.ids().find(|id| other.ids().any(|it| it == *id))
}

pub(super) fn in_the_way(
    at: &EnvironmentRef,
    id: &Id,
    what: &str,
    (number, other): (u64, &QueuedChange),
) -> Conflict {
    let problem = format!(
        "has {what} in the queue, by {}: wait for it, or drop it with `meridian queue remove {at} {number}`",
        other.by
    );
    Conflict::Objects(vec![(id.clone(), problem)])
}

/// From the beginning of an `--until` to its end.
fn window(QueuedChange { plan, .. }: &QueuedChange) -> Option<Range<u64>> {
    Some(if plan.is_end() { 0..plan.time_ms()? } else { plan.time_ms().unwrap_or(0)..plan.until_ms()? })
}
