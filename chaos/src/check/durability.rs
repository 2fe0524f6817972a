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
//!
//! A node with a full history drops its oldest releases. The check cannot tell those from lost ones, so it is undecided.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use meridian_client::proto::bounds::MAX_RELEASES;

use super::{Finding, environment_name, short};
use crate::document::Digest;
use crate::recording::{Held, Publish, PublishOutcome, Recording};
use crate::verdict::Check;

#[cfg(test)]
mod tests;

/// One node's history of one environment: digest by version.
pub type Releases = BTreeMap<u64, Digest>;

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Violation {
    #[error("{node} lost version {version}, which was acknowledged for {}", short(digest))]
    Lost { node: String, version: u64, digest: Digest },
    #[error("version {version} is {} and, for {source_name}, {}", short(one), short(other))]
    Reused { version: u64, one: Digest, other: Digest, source_name: String },
    #[error("{node} has a gap: no version {version}")]
    Gap { node: String, version: u64 },
    #[error("{node} holds {} twice, as versions {first} and {second}", short(digest))]
    Twice { node: String, digest: Digest, first: u64, second: u64 },
    #[error("{node} holds {} as version {version}, which was refused", short(digest))]
    RefusedButDone { node: String, digest: Digest, version: u64 },
    #[error("{node} holds {} as version {version}, which no client sent", short(digest))]
    Foreign { node: String, digest: Digest, version: u64 },
    #[error("version {version} was acknowledged with {} for {}", short(reported), short(sent))]
    WrongDocument { version: u64, sent: Digest, reported: Digest },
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
    let mut violations = Vec::new();
    let mut overflowed = Vec::new();
    for (&number, publishes) in &publishes {
        let mut reported = Vec::new();
        for &node in &nodes {
            match held.remove(&(number, node)) {
                Some(releases) => reported.push((node.to_owned(), releases)),
                None => undecided
                    .push(format!("{node} was not asked what it holds of {}", environment_name(number))),
            }
        }
        if reported.iter().any(|(_, releases)| first_kept(releases) > 1) {
            overflowed.push(environment_name(number));
        }
        violations.extend(environment(publishes, &reported).into_iter().map(|violation| (number, violation)));
    }
    if let Some(first) = overflowed.first() {
        undecided.push(format!(
            "the run took longer than planned, so {} of its environments, such as {first}, got more than the \
             {MAX_RELEASES} releases that a node keeps: repeat it on a quieter machine",
            overflowed.len()
        ));
    }
    let judged = recording.publishes.len();
    let mut findings = promises(&violations).map(|check| Finding { check, judged, undecided: Vec::new() });
    findings[0].undecided = undecided;
    if nodes.is_empty() {
        // Only the last promise rests on acknowledgements alone.
        findings[..3].iter_mut().for_each(|finding| finding.judged = 0);
    }
    findings
}

/// Groups violations by guarantee.
pub(crate) fn promises(violations: &[(u32, Violation)]) -> [Check; 4] {
    let of = |promise: &str, is: fn(&Violation) -> bool| {
        let reported = violations.iter().filter(|(_, violation)| is(violation));
        Check::new(
            promise,
            reported.map(|(number, violation)| format!("{}: {violation}", environment_name(*number))),
        )
    };
    [
        of("no acknowledged publish is lost, on any node", |violation| {
            matches!(violation, Violation::Lost { .. } | Violation::WrongDocument { .. })
        }),
        of("no version is reused, and versions are dense", |violation| {
            matches!(violation, Violation::Reused { .. } | Violation::Gap { .. })
        }),
        of("each publish is there at most once, refused and foreign ones never", |violation| {
            matches!(
                violation,
                Violation::Twice { .. } | Violation::RefusedButDone { .. } | Violation::Foreign { .. }
            )
        }),
        of("publishes are linearizable, compare-and-set holds", |violation| {
            matches!(violation, Violation::CompareAndSet { .. } | Violation::Order { .. })
        }),
    ]
}

/// Checks one environment. `publishes` must be complete and finished, and `nodes` must have all that they keep.
pub fn environment(publishes: &[&Publish], nodes: &[(String, Releases)]) -> Vec<Violation> {
    let mut violations = acknowledgements(publishes);
    for (node, releases) in nodes {
        violations.extend(shape(node, releases));
        violations.extend(presence(node, releases, publishes));
    }
    violations.extend(agreement(nodes));
    violations
}

/// Checks the acknowledgements against each other.
fn acknowledgements(publishes: &[&Publish]) -> Vec<Violation> {
    let mut violations = Vec::new();
    let mut acked: BTreeMap<u64, &Publish> = BTreeMap::new();
    for publish in publishes {
        let PublishOutcome::Acknowledged { version, digest } = publish.outcome else { continue };
        if digest != publish.digest {
            violations.push(Violation::WrongDocument { version, sent: publish.digest, reported: digest });
        }
        if let Some(expected) = publish.expect_version.filter(|expected| expected + 1 != version) {
            violations.push(Violation::CompareAndSet { version, expected });
        }
        if let Some(other) = acked.insert(version, publish) {
            let source_name = "another client".to_owned();
            violations.push(Violation::Reused {
                version,
                one: other.digest,
                other: publish.digest,
                source_name,
            });
        }
    }
    // No lower version may have been sent after a higher one was acknowledged.
    let mut last_sent: Option<(u64, &Publish)> = None;
    for (version, publish) in acked {
        if let Some((lower, _)) = last_sent.filter(|(_, before)| before.sent_us > publish.ended_us) {
            violations.push(Violation::Order { version: lower, above: version });
        }
        if last_sent.is_none_or(|(_, before)| publish.sent_us > before.sent_us) {
            last_sent = Some((version, publish));
        }
    }
    violations
}

/// The oldest version that a node must still hold.
fn first_kept(releases: &Releases) -> u64 {
    match releases.first_key_value() {
        Some((&oldest, _)) if releases.len() >= MAX_RELEASES => oldest,
        _ => 1,
    }
}

/// Versions are dense, documents unique.
fn shape(node: &str, releases: &Releases) -> Vec<Violation> {
    let mut violations = Vec::new();
    let mut first_seen: HashMap<Digest, u64> = HashMap::new();
    for (expected, (&version, &digest)) in (first_kept(releases)..).zip(releases) {
        if version != expected && violations.is_empty() {
            violations.push(Violation::Gap { node: node.to_owned(), version: expected });
        }
        if let Some(first) = first_seen.insert(digest, version) {
            violations.push(Violation::Twice { node: node.to_owned(), digest, first, second: version });
        }
    }
    violations
}

/// Acknowledged publishes are there, refused and foreign ones are not.
fn presence(node: &str, releases: &Releases, publishes: &[&Publish]) -> Vec<Violation> {
    let node = || node.to_owned();
    let mut violations = Vec::new();
    let mut sent: HashMap<Digest, &PublishOutcome> = HashMap::with_capacity(publishes.len());
    for publish in publishes {
        sent.insert(publish.digest, &publish.outcome);
        let PublishOutcome::Acknowledged { version, .. } = publish.outcome else { continue };
        match releases.get(&version) {
            None if version < first_kept(releases) => {}
            None => violations.push(Violation::Lost { node: node(), version, digest: publish.digest }),
            Some(&other) if other != publish.digest => {
                violations.push(Violation::Reused {
                    version,
                    one: publish.digest,
                    other,
                    source_name: node(),
                });
            }
            Some(_) => {}
        }
    }
    for (&version, &digest) in releases {
        match sent.get(&digest) {
            None => violations.push(Violation::Foreign { node: node(), digest, version }),
            Some(PublishOutcome::Refused { .. } | PublishOutcome::Failed { .. }) => {
                violations.push(Violation::RefusedButDone { node: node(), digest, version });
            }
            Some(PublishOutcome::Acknowledged { .. } | PublishOutcome::Unknown { .. }) => {}
        }
    }
    violations
}

/// Nodes must agree on the document of each version. [`presence`] finds missing versions.
fn agreement(nodes: &[(String, Releases)]) -> Vec<Violation> {
    let mut violations = Vec::new();
    let Some(((_, first), others)) = nodes.split_first() else { return violations };
    for (node, releases) in others {
        for (&version, &other) in releases {
            if let Some(&one) = first.get(&version).filter(|one| **one != other) {
                violations.push(Violation::Reused { version, one, other, source_name: node.clone() });
            }
        }
    }
    violations
}
