//! Publishes and linearizable reads of an environment are linearizable (Herlihy and Wing, 1990).
//!
//! An environment is a register that holds its newest release. A publish with an unknown outcome may take
//! effect at any time after it was sent, or never. If a client saw its document, it took effect before that
//! moment, with the version seen.

use std::collections::{BTreeMap, HashMap};

use super::{Finding, environment_name, seconds, short};
use crate::document::Digest;
use crate::recording::{Demand, Publish, PublishOutcome, Read, ReadOutcome, Recording};
use search::{Answer, Effect, Operation, Value};

mod search;

pub(super) fn check(recording: &Recording) -> Finding {
    let mut environments: BTreeMap<u32, Vec<Operation>> = BTreeMap::new();
    let sightings = Sightings::of(recording);
    for publish in &recording.publishes {
        environments.entry(publish.environment).or_default().extend(sightings.operation(publish));
    }
    for read in &recording.reads {
        environments.entry(read.environment).or_default().extend(linearizable(read));
    }
    let (mut violations, mut undecided) = (Vec::new(), Vec::new());
    for (number, operations) in &environments {
        match search::search(operations) {
            Answer::Linearizable => {}
            Answer::Undecided => undecided.push(format!(
                "the search for an order of {} gave up after {} steps",
                environment_name(*number),
                search::MAX_STEPS
            )),
            Answer::Stuck { at, newest } => {
                violations.push(format!("{}: {}", environment_name(*number), stuck(at, newest)));
            }
        }
    }
    let judged = environments.values().map(Vec::len).sum();
    Finding {
        undecided,
        ..Finding::new("publishes and linearizable reads have one order", judged, violations)
    }
}

fn stuck(Operation { called_us, returned_us, effect }: Operation, newest: Value) -> String {
    let what = match effect {
        Effect::Read(value) => format!("that a read answered {value}"),
        Effect::Publish { version: Some(version), digest, .. } => {
            format!("that {} became version {version}", short(&digest))
        }
        Effect::Publish { version: None, digest, .. } => format!("the publish of {}", short(&digest)),
    };
    let until = returned_us.map_or_else(|| "the end".to_owned(), seconds);
    format!(
        "no order explains {what} between {} and {until}, where {newest} was the newest",
        seconds(called_us)
    )
}

fn linearizable(read: &Read) -> Option<Operation> {
    let ReadOutcome::Good { version, digest, .. } = read.outcome else { return None };
    (read.demand == Demand::Linearizable).then_some(Operation {
        called_us: read.sent_us,
        returned_us: Some(read.ended_us),
        effect: Effect::Read(Value { version, digest }),
    })
}

/// The version of each observed document, and when a client first saw it.
struct Sightings(HashMap<Digest, (u64, Option<u64>)>);

impl Sightings {
    fn of(recording: &Recording) -> Self {
        let reads = recording.reads.iter().filter_map(|read| match read.outcome {
            ReadOutcome::Good { version, digest, .. } => Some((digest, version, Some(read.ended_us))),
            ReadOutcome::Refused { .. } | ReadOutcome::Failed { .. } => None,
        });
        let deliveries = recording.deliveries.iter();
        let deliveries = deliveries.map(|delivery| (delivery.digest, delivery.version, Some(delivery.at_us)));
        let held = recording.held.iter().flat_map(|held| &held.releases);
        let held = held.map(|release| (release.digest, release.version, None));
        let mut seen: HashMap<Digest, (u64, Option<u64>)> = HashMap::new();
        for (digest, version, at_us) in reads.chain(deliveries).chain(held) {
            let (_, first_us) = seen.entry(digest).or_insert((version, at_us));
            *first_us = match (*first_us, at_us) {
                (Some(first), Some(at)) => Some(first.min(at)),
                (first, at) => first.or(at),
            };
        }
        Self(seen)
    }

    /// Returns `None` for a publish that certainly had no effect.
    fn operation(&self, publish: &Publish) -> Option<Operation> {
        let (version, returned_us) = match publish.outcome {
            PublishOutcome::Acknowledged { version, .. } => (Some(version), Some(publish.ended_us)),
            PublishOutcome::Refused { .. } | PublishOutcome::Failed { .. } => return None,
            PublishOutcome::Unknown { .. } => match self.0.get(&publish.digest) {
                Some(&(version, first_us)) => (Some(version), first_us),
                None => (None, None),
            },
        };
        let effect =
            Effect::Publish { version, digest: publish.digest, expect_version: publish.expect_version };
        Some(Operation { called_us: publish.sent_us, returned_us, effect })
    }
}

#[cfg(test)]
mod tests;
