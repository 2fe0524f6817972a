//! Turns the host measurements of nodes into diagnoses, without I/O.

use std::collections::{BTreeMap, HashMap};
use std::time::Duration;

use meridian_proto::admin::diagnosis::Severity;
use meridian_proto::admin::{Certificate, Diagnosis, Vitals};
use meridian_replication::{Profile, Timing};

use crate::observability::diagnosis::{Subject, problems_or};
use crate::tls::validity::{CERTIFICATE_SOON, about, urgent_time, warning_time};

/// Free space that a node needs beyond the size of its data. It writes the next snapshot beside the old ones,
/// and the log grows by 128 MB meanwhile. A node stops when its log finds no space.
const MIN_FREE_BYTES: u64 = 512 << 20;

/// The margin below which a node gets a warning. The log grows by up to 1 GB while a snapshot is sent.
const LOW_FREE_BYTES: u64 = 2 << 30;

/// Percent of descriptors or connections in use for a warning, and for an alarm. Past the second, a burst of
/// clients has to wait, or the log cannot open its next file.
const USAGE_THRESHOLDS: [u64; 2] = [80, 95];

pub struct NodeFacts<'a> {
    /// The node's name in messages.
    pub who: String,
    /// Only the latency of voters matters.
    pub votes: bool,
    pub vitals: &'a Vitals,
    /// By setting.
    pub certificate_lives_ms: &'a HashMap<String, u64>,
}

/// Returns the problems of each subject, or one line that it is fine.
pub fn diagnose(nodes: &[NodeFacts<'_>], now_ms: u64) -> Vec<Diagnosis> {
    [configuration(nodes), certificates(nodes, now_ms), disk(nodes), latency(nodes), limits(nodes)].concat()
}

fn configuration(nodes: &[NodeFacts<'_>]) -> Vec<Diagnosis> {
    let mut clocks: BTreeMap<(u64, u64), Vec<&str>> = BTreeMap::new();
    let mut warnings: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for NodeFacts { who, vitals, .. } in nodes {
        if vitals.heartbeat_interval_ms > 0 {
            let clock = (vitals.heartbeat_interval_ms, vitals.election_timeout_max_ms);
            clocks.entry(clock).or_default().push(who);
        }
        for warning in &vitals.configuration_warnings {
            warnings.entry(warning).or_default().push(who);
        }
    }
    let mut findings = Vec::new();
    if clocks.len() > 1 {
        let groups = clocks
            .iter()
            .map(|((heartbeat, timeout), who)| format!("{heartbeat} and {timeout} ms on {}", who.join(", ")));
        findings.push(Subject::Configuration.needs_human(
            format!(
                "heartbeat_interval_ms and election_timeout_max_ms differ: {}",
                groups.collect::<Vec<_>>().join("; ")
            ),
            "set raft.profile, and whatever else there is in [raft], the same on every node, and restart them one right \
             after the other: leases rest on it",
        ));
    }
    findings.extend(warnings.into_iter().map(|(warning, who)| {
        let seen = format!("{}: {warning}", who.join(", "));
        Subject::Configuration.warning(seen, "correct it, or leave it if it is meant")
    }));
    problems_or(findings, || {
        let known = !clocks.is_empty();
        known.then(|| Subject::Configuration.ok("no unusual settings, and the Raft timers agree"))
    })
}

fn certificates(nodes: &[NodeFacts<'_>], now_ms: u64) -> Vec<Diagnosis> {
    let all = nodes.iter().flat_map(|node| node.vitals.certificates.iter().map(move |it| (node, it)));
    let mut all: Vec<(&NodeFacts<'_>, &Certificate)> = all.collect();
    all.sort_by_key(|(_, certificate)| certificate.expires_at_ms);
    let findings = all.iter().filter_map(|(node, Certificate { setting, expires_at_ms })| {
        let who = &node.who;
        let life =
            node.certificate_lives_ms.get(setting).copied().map_or(Duration::MAX, Duration::from_millis);
        let left = Duration::from_millis(expires_at_ms.saturating_sub(now_ms));
        let severity = match left {
            _ if left < urgent_time(life) => Severity::NeedsHuman,
            _ if left < warning_time(life, CERTIFICATE_SOON) => Severity::Warning,
            _ => return None,
        };
        let seen = match now_ms.checked_sub(*expires_at_ms) {
            Some(since) => format!(
                "{who}: the certificate in {setting} expired {} ago, so others refuse it",
                about(since / 1_000)
            ),
            None => format!("{who}: the certificate in {setting} expires in {}", about(left.as_secs())),
        };
        let advice =
            "put a new one in its place; a running node takes it up within seconds, without a restart";
        Some(Subject::Certificates.diagnosis(severity, seen, advice))
    });
    problems_or(findings.collect(), || {
        let (NodeFacts { who, .. }, Certificate { setting, expires_at_ms }) = all.first()?;
        let left = about(expires_at_ms.saturating_sub(now_ms) / 1_000);
        Some(Subject::Certificates.ok(format!("the first to expire does so in {left}: {setting} of {who}")))
    })
}

fn disk(nodes: &[NodeFacts<'_>]) -> Vec<Diagnosis> {
    let known: Vec<&NodeFacts<'_>> = nodes.iter().filter(|node| node.vitals.disk_total_bytes > 0).collect();
    let disk_space = |NodeFacts { who, vitals, .. }: &NodeFacts<'_>| {
        let Vitals { disk_free_bytes, disk_total_bytes, data_bytes, .. } = vitals;
        let (free, total, data) = (size(*disk_free_bytes), size(*disk_total_bytes), size(*data_bytes));
        format!("{who}: {free} of {total} are free on the disk with data_dir, which takes {data}")
    };
    let findings = known.iter().filter_map(|node| {
        let Vitals { disk_free_bytes: free, data_bytes: data, .. } = *node.vitals;
        let severity = match free {
            _ if free < data.saturating_add(MIN_FREE_BYTES) => Severity::NeedsHuman,
            _ if free < wanted_free_bytes(node.vitals) => Severity::Warning,
            _ => return None,
        };
        let wanted_mb = wanted_free_bytes(node.vitals).div_ceil(1_000_000);
        let advice = &format!(
            "delete files or enlarge the disk, until {wanted_mb} MB are free: a node that cannot write only \
             serves reads. The runbook names the files in data_dir that you may remove"
        );
        Some(Subject::Disk.diagnosis(severity, disk_space(node), advice))
    });
    problems_or(findings.collect(), || {
        let least = known.iter().min_by_key(|node| node.vitals.disk_free_bytes)?;
        Some(Subject::Disk.ok(disk_space(least)))
    })
}

/// With less free space, `doctor` warns.
pub fn wanted_free_bytes(vitals: &Vitals) -> u64 {
    vitals.data_bytes.saturating_mul(2).saturating_add(LOW_FREE_BYTES)
}

fn latency(nodes: &[NodeFacts<'_>]) -> Vec<Diagnosis> {
    let voters = nodes.iter().filter(|node| node.votes);
    let trips = voters.flat_map(|node| node.vitals.round_trips.iter().map(move |trip| (node, trip)));
    let Some((node, trip)) = trips.max_by_key(|(_, trip)| trip.micros) else { return Vec::new() };
    let lease_ms = node.vitals.election_timeout_max_ms;
    let max_ms = Timing { election_timeout_max_ms: lease_ms, ..Timing::default() }.max_round_trip_ms();
    let took_ms = trip.micros as f64 / 1_000.0;
    let seen = format!(
        "the longest way between two voters is that from {} to node {} and back: {took_ms:.1} ms, and the timers allow \
         {max_ms} ms",
        node.who, trip.node
    );
    let whole_ms = trip.micros / 1_000;
    if lease_ms == 0 || whole_ms <= max_ms {
        return vec![Subject::Latency.ok(seen)];
    }
    let nearer = "give the votes to nodes that are nearer to each other";
    let advice = match Profile::ALL.into_iter().find(|it| it.timing().max_round_trip_ms() >= whole_ms) {
        Some(profile) => format!("set raft.profile to \"{}\" on every node, or {nearer}", profile.name()),
        None => format!("no raft.profile is made for this distance: {nearer}"),
    };
    vec![if 2 * whole_ms >= lease_ms {
        Subject::Latency.needs_human(format!("{seen}: a leader that needs this way loses its lease"), advice)
    } else {
        Subject::Latency.warning(seen, advice)
    }]
}

fn limits(nodes: &[NodeFacts<'_>]) -> Vec<Diagnosis> {
    let mut findings = Vec::new();
    let mut most = None;
    // Grouped, because the machines of a cluster mostly have the same limits.
    let mut narrowed: BTreeMap<(u64, u64, u64), Vec<&str>> = BTreeMap::new();
    for NodeFacts { who, vitals, .. } in nodes {
        let Vitals { connections, connections_max, connections_configured, open_descriptors, .. } = **vitals;
        let descriptors = (
            "descriptors",
            open_descriptors,
            vitals.descriptors_max.unwrap_or(0),
            "let the process open more files (LimitNOFILE= of systemd, `ulimit -Hn`), or look for what opens them",
        );
        let places = (
            "connections",
            connections,
            connections_max,
            "raise limits.connections, or add nodes for readers; at the limit the node refuses new streams",
        );
        for (what, taken, all, advice) in [descriptors, places] {
            let Some(percent) = taken.saturating_mul(100).checked_div(all) else { continue };
            most = most.max(Some((percent, what, who)));
            let severity = match percent {
                _ if percent >= USAGE_THRESHOLDS[1] => Severity::NeedsHuman,
                _ if percent >= USAGE_THRESHOLDS[0] => Severity::Warning,
                _ => continue,
            };
            let seen = format!("{who}: {taken} of {all} {what} are taken");
            findings.push(Subject::Limits.diagnosis(severity, seen, advice));
        }
        if connections_max < connections_configured {
            let allowed = (connections_configured, vitals.descriptors_max.unwrap_or(0), connections_max);
            narrowed.entry(allowed).or_default().push(who);
        }
    }
    findings.extend(narrowed.into_iter().map(|((configured, descriptors, connections), who)| {
        let seen = format!(
            "{}: limits.connections allows {configured}, and the process may open {descriptors} files, so that it takes \
             {connections} connections",
            who.join(", ")
        );
        let advice =
            "let the process open more files (LimitNOFILE= of systemd, `ulimit -Hn`), or lower limits.connections";
        Subject::Limits.warning(seen, advice)
    }));
    problems_or(findings, || {
        let (percent, what, who) = most?;
        Some(Subject::Limits.ok(format!("at most {percent} % are taken: {what} of {who}")))
    })
}

fn size(bytes: u64) -> String {
    match bytes {
        0..1_000_000_000 => format!("{} MB", bytes / 1_000_000),
        _ => format!("{:.1} GB", bytes as f64 / 1e9),
    }
}

#[cfg(test)]
mod tests;
