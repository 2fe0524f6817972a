//! No response is staler than the reader's `max_staleness` or the scenario's bound.
//!
//! A node checks the bound after the read was sent, so the response must hold every publish acknowledged more
//! than the bound before that. A response also violates it by reporting a staleness above the bound plus its
//! own latency.

use super::acknowledged::{Acknowledged, Newest};
use super::{Finding, environment_name, seconds};
use crate::recording::{Demand, Read, ReadOutcome, Recording};

pub(super) fn check(recording: &Recording) -> Finding {
    let acknowledged = Acknowledged::of(&recording.publishes);
    let (mut judged, mut violations) = (0, Vec::new());
    for read in &recording.reads {
        let ReadOutcome::Good { version, staleness_ms, .. } = read.outcome else { continue };
        let demanded_ms = match read.demand {
            Demand::MaxStalenessMs(bound_ms) => Some(bound_ms),
            Demand::Any | Demand::Linearizable => None,
        };
        let Some(bound_ms) = demanded_ms.into_iter().chain(recording.run.requires.max_staleness_ms).min()
        else {
            continue;
        };
        judged += 1;
        let complete_us = read.sent_us.saturating_sub(bound_ms.saturating_mul(1_000));
        if let Some(newer) = acknowledged.lacking(read.environment, version, complete_us) {
            violations.push(lacks(read, version, bound_ms, newer));
        } else if let (Some(demanded_ms), Some(staleness_ms)) = (demanded_ms, staleness_ms)
            && staleness_ms > demanded_ms.saturating_add((read.ended_us - read.sent_us) / 1_000 + 1)
        {
            violations.push(format!(
                "{}: client {} allowed {demanded_ms} ms, and was answered with {staleness_ms} ms at {}",
                environment_name(read.environment),
                read.client,
                seconds(read.sent_us),
            ));
        }
    }
    Finding::new("no answer is older than allowed", judged, violations)
}

fn lacks(read: &Read, version: u64, bound_ms: u64, newer: Newest) -> String {
    format!(
        "{}: client {} read version {version} at {}, where no more than {bound_ms} ms were allowed and version {} had been \
         acknowledged at {}",
        environment_name(read.environment),
        read.client,
        seconds(read.sent_us),
        newer.version,
        seconds(newer.at_us),
    )
}

#[cfg(test)]
mod tests {
    use super::super::cases::{Case, acknowledged, read, stale};
    use crate::recording::{Demand, Read, Requirements, Run};

    #[test]
    fn read_beyond_max_staleness_is_violation() {
        let within = |bound_ms, read| Read { demand: Demand::MaxStalenessMs(bound_ms), ..read };
        let publishes = || vec![acknowledged(1, 0..10), acknowledged(2, 90..100)];
        for (read, broken) in [
            // Version 2 was acknowledged at 100 ms.
            (within(50, read(1, 2, 200..210)), 0),
            (within(50, read(1, 1, 140..210)), 0),
            (within(50, read(1, 1, 150..210)), 0),
            (within(50, read(1, 1, 151..210)), 1),
            (within(1_000_000, read(1, 1, 400..410)), 0),
            (read(1, 1, 400..410), 0),
            // The response reports its own staleness.
            (within(50, stale(61, read(1, 2, 200..210))), 0),
            (within(50, stale(62, read(1, 2, 200..210))), 1),
            (stale(9_000, read(1, 2, 200..210)), 0),
        ] {
            Case { publishes: publishes(), reads: vec![read], ..Case::default() }.check(super::check, broken);
        }
    }

    #[test]
    fn scenario_bound_applies_to_plain_reads() {
        for (max_staleness_ms, broken) in [(None, 0), (Some(500), 0), (Some(200), 1)] {
            let requires = Requirements { max_staleness_ms, ..Requirements::default() };
            let run = Run { requires, ..Run::default() };
            let publishes = vec![acknowledged(1, 0..10), acknowledged(2, 90..100)];
            Case { run, publishes, reads: vec![read(1, 1, 400..410)], ..Case::default() }
                .check(super::check, broken);
        }
    }
}
