//! A node never claims to be fresher than it is (invariant I13).
//!
//! A response with staleness *s* must hold every publish acknowledged more than *s* before the read was sent.
//! One more millisecond is allowed, because nodes round staleness down.

use super::acknowledged::Acknowledged;
use super::{Finding, environment_name, seconds};
use crate::recording::{ReadOutcome, Recording};

pub(super) fn check(recording: &Recording) -> Finding {
    let acknowledged = Acknowledged::of(&recording.publishes);
    let (mut judged, mut violations) = (0, Vec::new());
    for read in &recording.reads {
        let ReadOutcome::Good { version, node, staleness_ms: Some(staleness_ms), .. } = read.outcome else {
            continue;
        };
        judged += 1;
        let complete_us = read.sent_us.saturating_sub((staleness_ms + 1).saturating_mul(1_000));
        if let Some(newer) = acknowledged.lacking(read.environment, version, complete_us) {
            violations.push(format!(
                "{}: node {node} claimed to lack at most {staleness_ms} ms at {}, with version {version}; version {} had been \
                 acknowledged at {}",
                environment_name(read.environment),
                seconds(read.sent_us),
                newer.version,
                seconds(newer.at_us),
            ));
        }
    }
    Finding::new("no answer claims to be fresher than it is", judged, violations)
}

#[cfg(test)]
mod tests {
    use super::super::cases::{Case, acknowledged, read, stale};

    #[test]
    fn understated_staleness_is_violation() {
        let publishes = || vec![acknowledged(1, 0..10), acknowledged(2, 90..100)];
        for (read, broken) in [
            (stale(0, read(1, 2, 200..210)), 0),
            // Version 2 was acknowledged 99 ms before this read.
            (stale(99, read(1, 1, 199..210)), 0),
            (stale(98, read(1, 1, 199..210)), 0),
            (stale(97, read(1, 1, 199..210)), 1),
            // The publish is concurrent with the read.
            (stale(0, read(1, 1, 95..210)), 0),
            // The response reports no staleness.
            (read(1, 1, 900..910), 0),
        ] {
            Case { publishes: publishes(), reads: vec![read], ..Case::default() }.check(super::check, broken);
        }
    }
}
