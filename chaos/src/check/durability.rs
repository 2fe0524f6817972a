//! Compares the outcomes of publishes with the releases that nodes hold afterwards (invariants I1, I5, I9).
//!
//! For each environment, on every node:
//!
//! - versions rise by one from 1, and all nodes agree on the document of a version;
//! - an acknowledged publish is present with its acknowledged version and document;
//! - a publish is present at most once, and a refused one never;
//! - every release was sent by a client;
//! - a successful compare-and-set follows the version that it named;
//! - a publish sent after another was acknowledged has the higher version.
//!
//! With unique documents and dense versions, these imply that acknowledged publishes are linearizable.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use super::{Finding, environment_name, short};
use crate::document::Digest;
use crate::recording::{Held, Publish, PublishOutcome, Recording};
use crate::verdict::Check;

#[cfg(test)]
mod tests;

/// One node's history of one environment: digest by version.
pub type Releases = BTreeMap<u64, Digest>;

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Breach {
    #[error("{node} lost version {version}, which was acknowledged for {}", short(digest))]
    Lost { node: String, version: u64, digest: Digest },
    #[error("version {version} is {} and, for {told_by}, {}", short(one), short(other))]
    Reused { version: u64, one: Digest, other: Digest, told_by: String },
    #[error("{node} has a gap: no version {version}")]
    Gap { node: String, version: u64 },
    #[error("{node} holds {} twice, as versions {first} and {second}", short(digest))]
    Twice { node: String, digest: Digest, first: u64, second: u64 },
    #[error("{node} holds {} as version {version}, which was refused", short(digest))]
    RefusedButDone { node: String, digest: Digest, version: u64 },
    #[error("{node} holds {} as version {version}, which nobody sent", short(digest))]
    Foreign { node: String, digest: Digest, version: u64 },
    #[error("version {version} was acknowledged with {} for {}", short(told), short(sent))]
    WrongDocument { version: u64, sent: Digest, told: Digest },
    #[error("version {version} was acknowledged for a publish that had to follow version {expected}")]
    CompareAndSet { version: u64, expected: u64 },
    #[error("version {version} was sent after version {above} had been acknowledged")]
    Order { version: u64, above: u64 },
}

pub(super) fn check(recording: &Recording) -> [Finding; 4] {
    let mut publishes: BTreeMap<u32, Vec<&Publish>> = BTreeMap::new();
    for publish in &recording.publishes {
        publishes.entry(publish.environment).or_default().push(publish);
    }
    let mut held: BTreeMap<(u32, &str), Releases> = BTreeMap::new();
    for Held { node, environment, releases } in &recording.held {
        let releases = releases.iter().map(|release| (release.version, release.digest));
        held.insert((*environment, node), releases.collect());
    }
    let nodes: BTreeSet<&str> = held.keys().map(|(_, node)| *node).collect();

    let mut undecided = Vec::new();
    if nodes.is_empty() && !publishes.is_empty() {
        undecided.push("no node was asked what it holds".to_owned());
    }
    let mut breaches = Vec::new();
    for (&number, publishes) in &publishes {
        let mut told = Vec::new();
        for &node in &nodes {
            match held.remove(&(number, node)) {
                Some(releases) => told.push((node.to_owned(), releases)),
                None => undecided
                    .push(format!("{node} was not asked what it holds of {}", environment_name(number))),
            }
        }
        breaches.extend(environment(publishes, &told).into_iter().map(|breach| (number, breach)));
    }
    let judged = recording.publishes.len();
    let mut findings = promises(&breaches).map(|check| Finding { check, judged, undecided: Vec::new() });
    findings[0].undecided = undecided;
    findings
}

/// Groups violations by guarantee.
pub(crate) fn promises(breaches: &[(u32, Breach)]) -> [Check; 4] {
    let of = |promise, is: fn(&Breach) -> bool| {
        let told = breaches.iter().filter(|(_, breach)| is(breach));
        Check::new(promise, told.map(|(number, breach)| format!("{}: {breach}", environment_name(*number))))
    };
    [
        of("no acknowledged publish is lost, on any node", |breach| {
            matches!(breach, Breach::Lost { .. } | Breach::WrongDocument { .. })
        }),
        of("no version is reused, and versions are dense", |breach| {
            matches!(breach, Breach::Reused { .. } | Breach::Gap { .. })
        }),
        of("each publish is there at most once, refused and foreign ones never", |breach| {
            matches!(breach, Breach::Twice { .. } | Breach::RefusedButDone { .. } | Breach::Foreign { .. })
        }),
        of("publishes are linearizable, compare-and-set holds", |breach| {
            matches!(breach, Breach::CompareAndSet { .. } | Breach::Order { .. })
        }),
    ]
}

/// Checks one environment. `publishes` must be complete and finished, and `nodes` must have full histories.
pub fn environment(publishes: &[&Publish], nodes: &[(String, Releases)]) -> Vec<Breach> {
    let mut breaches = acknowledgements(publishes);
    for (node, releases) in nodes {
        breaches.extend(shape(node, releases));
        breaches.extend(presence(node, releases, publishes));
    }
    breaches.extend(agreement(nodes));
    breaches
}

/// Checks the acknowledgements against each other.
fn acknowledgements(publishes: &[&Publish]) -> Vec<Breach> {
    let mut breaches = Vec::new();
    let mut acked: BTreeMap<u64, &Publish> = BTreeMap::new();
    for publish in publishes {
        let PublishOutcome::Acknowledged { version, digest } = publish.outcome else { continue };
        if digest != publish.digest {
            breaches.push(Breach::WrongDocument { version, sent: publish.digest, told: digest });
        }
        if let Some(expected) = publish.expect_version.filter(|expected| expected + 1 != version) {
            breaches.push(Breach::CompareAndSet { version, expected });
        }
        if let Some(other) = acked.insert(version, publish) {
            let told_by = "another client".to_owned();
            breaches.push(Breach::Reused { version, one: other.digest, other: publish.digest, told_by });
        }
    }
    // No lower version may have been sent after a higher one was acknowledged.
    let mut last_sent: Option<(u64, &Publish)> = None;
    for (version, publish) in acked {
        if let Some((lower, _)) = last_sent.filter(|(_, before)| before.sent_us > publish.ended_us) {
            breaches.push(Breach::Order { version: lower, above: version });
        }
        if last_sent.is_none_or(|(_, before)| publish.sent_us > before.sent_us) {
            last_sent = Some((version, publish));
        }
    }
    breaches
}

/// Versions are dense, documents unique.
fn shape(node: &str, releases: &Releases) -> Vec<Breach> {
    let mut breaches = Vec::new();
    let mut first_seen: HashMap<Digest, u64> = HashMap::new();
    for (expected, (&version, &digest)) in (1..).zip(releases) {
        if version != expected && breaches.is_empty() {
            breaches.push(Breach::Gap { node: node.to_owned(), version: expected });
        }
        if let Some(first) = first_seen.insert(digest, version) {
            breaches.push(Breach::Twice { node: node.to_owned(), digest, first, second: version });
        }
    }
    breaches
}

/// Acknowledged publishes are there, refused and foreign ones are not.
fn presence(node: &str, releases: &Releases, publishes: &[&Publish]) -> Vec<Breach> {
    let node = || node.to_owned();
    let mut breaches = Vec::new();
    let mut sent: HashMap<Digest, &PublishOutcome> = HashMap::with_capacity(publishes.len());
    for publish in publishes {
        sent.insert(publish.digest, &publish.outcome);
        let PublishOutcome::Acknowledged { version, .. } = publish.outcome else { continue };
        match releases.get(&version) {
            None => breaches.push(Breach::Lost { node: node(), version, digest: publish.digest }),
            Some(&other) if other != publish.digest => {
                breaches.push(Breach::Reused { version, one: publish.digest, other, told_by: node() });
            }
            Some(_) => {}
        }
    }
    for (&version, &digest) in releases {
        match sent.get(&digest) {
            None => breaches.push(Breach::Foreign { node: node(), digest, version }),
            Some(PublishOutcome::Refused { .. } | PublishOutcome::Failed { .. }) => {
                breaches.push(Breach::RefusedButDone { node: node(), digest, version });
            }
            Some(PublishOutcome::Acknowledged { .. } | PublishOutcome::Unknown { .. }) => {}
        }
    }
    breaches
}

/// Nodes must agree on the document of each version. [`presence`] finds missing versions.
fn agreement(nodes: &[(String, Releases)]) -> Vec<Breach> {
    let mut breaches = Vec::new();
    let Some(((_, first), others)) = nodes.split_first() else { return breaches };
    for (node, releases) in others {
        for (&version, &other) in releases {
            if let Some(&one) = first.get(&version).filter(|one| **one != other) {
                breaches.push(Breach::Reused { version, one, other, told_by: node.clone() });
            }
        }
    }
    breaches
}
