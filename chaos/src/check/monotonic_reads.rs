//! Monotonic reads (Terry et al., 1994; invariant I4): a client never goes back to a lower version, whichever
//! node answers. Concurrent reads are not compared.

use std::collections::HashMap;

use super::{Finding, environment_name, seconds};
use crate::recording::{Read, ReadOutcome, Recording};

pub(super) fn check(recording: &Recording) -> Finding {
    let mut memories: HashMap<(u32, u32), Vec<(&Read, u64)>> = HashMap::new();
    for read in &recording.reads {
        if let ReadOutcome::Good { version, .. } = read.outcome {
            memories.entry((read.environment, read.client)).or_default().push((read, version));
        }
    }
    let judged = memories.values().map(Vec::len).sum();
    let mut violations: Vec<_> = memories.into_values().flat_map(backwards).collect();
    violations.sort_unstable_by_key(|(at_us, _)| *at_us);
    let violations = violations.into_iter().map(|(_, reported)| reported).collect();
    Finding::new("no client reads a lower version than before, across failover", judged, violations)
}

/// Returns the send time and a description of each read that went back.
fn backwards(mut reads: Vec<(&Read, u64)>) -> Vec<(u64, String)> {
    let mut ended = reads.clone();
    ended.sort_unstable_by_key(|(read, _)| read.ended_us);
    reads.sort_unstable_by_key(|(read, _)| read.sent_us);
    let mut ended = ended.into_iter().peekable();
    let mut highest = 0;
    let mut violations = Vec::new();
    for (read, version) in reads {
        while let Some((_, before)) = ended.next_if(|(before, _)| before.ended_us < read.sent_us) {
            highest = highest.max(before);
        }
        if version < highest {
            let (client, environment) = (read.client, environment_name(read.environment));
            let at = seconds(read.sent_us);
            violations.push((
                read.sent_us,
                format!("{environment}: client {client} read version {version} at {at}, after {highest}"),
            ));
        }
    }
    violations
}

#[cfg(test)]
mod tests {
    use super::super::cases::{Case, read};

    #[test]
    fn read_of_lower_version_is_violation() {
        for (reads, broken) in [
            (vec![read(1, 5, 10..20), read(1, 5, 30..40), read(1, 7, 50..60)], 0),
            // Clients and environments are independent.
            (vec![read(1, 5, 10..20), read(2, 4, 30..40)], 0),
            (vec![read(1, 5, 10..20), crate::recording::Read { environment: 9, ..read(1, 4, 30..40) }], 0),
            // Concurrent reads have no order.
            (vec![read(1, 5, 10..30), read(1, 4, 20..40)], 0),
            (vec![read(1, 5, 10..30), read(1, 4, 30..40)], 0),
            (vec![read(1, 5, 10..20), read(1, 4, 30..40)], 1),
            // The order of recording does not matter.
            (vec![read(1, 4, 90..95), read(1, 3, 10..15), read(1, 9, 20..30), read(1, 9, 40..50)], 1),
        ] {
            Case { reads, ..Case::default() }.check(super::check, broken);
        }
    }
}
