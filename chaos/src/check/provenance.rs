//! Every served document was published before, was not refused, and has the version that it was given.

use std::collections::HashMap;
use std::collections::hash_map::Entry;

use super::{Finding, environment_name, seconds, short};
use crate::document::Digest;
use crate::recording::{Publish, PublishOutcome, ReadOutcome, Recording};

pub(super) fn check(recording: &Recording) -> Finding {
    let publishes: HashMap<(u32, Digest), &Publish> =
        recording.publishes.iter().map(|publish| ((publish.environment, publish.digest), publish)).collect();
    let mut documents = HashMap::new();
    for publish in &recording.publishes {
        if let PublishOutcome::Acknowledged { version, .. } = publish.outcome {
            documents.entry((publish.environment, version)).or_insert(publish.digest);
        }
    }
    let reads = recording.reads.iter().filter_map(|read| match read.outcome {
        ReadOutcome::Good { version, digest, .. } => {
            Some((read.environment, version, digest, read.ended_us, read.client))
        }
        ReadOutcome::Refused { .. } | ReadOutcome::Failed { .. } => None,
    });
    let deliveries = recording.deliveries.iter();
    let deliveries =
        deliveries.map(|seen| (seen.environment, seen.version, seen.digest, seen.at_us, seen.client));

    let (mut judged, mut violations) = (0, Vec::new());
    for (environment, version, digest, at_us, client) in reads.chain(deliveries) {
        judged += 1;
        let why = match publishes.get(&(environment, digest)) {
            None => Some("which no client published there".to_owned()),
            Some(publish) if publish.sent_us > at_us => Some("which was published later".to_owned()),
            Some(publish) => match publish.outcome {
                PublishOutcome::Refused { .. } | PublishOutcome::Failed { .. } => {
                    Some("which was refused".to_owned())
                }
                PublishOutcome::Acknowledged { .. } | PublishOutcome::Unknown { .. } => None,
            },
        };
        let why = why.or_else(|| match documents.entry((environment, version)) {
            Entry::Occupied(known) => {
                (*known.get() != digest).then(|| format!("which is {} for others", short(known.get())))
            }
            Entry::Vacant(unknown) => {
                unknown.insert(digest);
                None
            }
        });
        if let Some(why) = why {
            violations.push(format!(
                "{}: client {client} got {} as version {version} at {}, {why}",
                environment_name(environment),
                short(&digest),
                seconds(at_us),
            ));
        }
    }
    Finding::new("everything that is served was published, as that version", judged, violations)
}

#[cfg(test)]
mod tests {
    use super::super::cases::{Case, acknowledged, delivery, read, unknown};
    use crate::recording::{Publish, PublishOutcome, Read, ReadOutcome};

    #[test]
    fn unpublished_document_is_violation() {
        let swapped = |version, document| Read {
            outcome: ReadOutcome::Good { version, digest: [document; 32], node: 1, staleness_ms: None },
            ..read(1, 1, 100..110)
        };
        let refused = || PublishOutcome::Refused { reason: "version-conflict".to_owned() };
        let publishes = || {
            vec![
                acknowledged(1, 0..10),
                unknown(2, 20..30),
                Publish { outcome: refused(), ..unknown(3, 40..50) },
            ]
        };
        for (read, broken) in [
            (read(1, 1, 100..110), 0),
            (read(1, 2, 100..110), 0),
            // In flight.
            (read(1, 2, 15..25), 0),
            (read(1, 2, 10..15), 1),
            (read(1, 3, 100..110), 1),
            (read(1, 9, 100..110), 1),
            (swapped(1, 2), 1),
            (swapped(2, 1), 0),
        ] {
            Case { publishes: publishes(), reads: vec![read], ..Case::default() }.check(super::check, broken);
        }
        // Two clients do not agree on what version 2 is.
        let publishes = vec![unknown(2, 0..10), unknown(4, 0..10)];
        let reads = vec![swapped(2, 4)];
        Case { publishes, reads, deliveries: vec![delivery(5, 2, 200)], ..Case::default() }
            .check(super::check, 1);
    }
}
