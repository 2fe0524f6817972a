#![allow(clippy::unwrap_used)]
use meridian_proto::admin::RoundTrip;

use super::*;

const DAY_MS: u64 = 86_400_000;
const NOW_MS: u64 = 20_000 * DAY_MS;
const GB: u64 = 1_000_000_000;

fn certificate(days: u64) -> Certificate {
    Certificate { setting: "tls.certificate_file".to_owned(), expires_at_ms: NOW_MS + days * DAY_MS }
}

fn healthy() -> Vitals {
    Vitals {
        clock_ms: NOW_MS,
        disk_free_bytes: 20 * GB,
        disk_total_bytes: 30 * GB,
        data_bytes: GB,
        open_descriptors: 150,
        descriptors_max: Some(65_536),
        connections: 1_000,
        connections_max: 20_000,
        connections_configured: 20_000,
        heartbeat_interval_ms: 75,
        election_timeout_max_ms: 350,
        certificates: vec![certificate(90)],
        round_trips: vec![RoundTrip { node: 2, micros: 30_000 }],
        configuration_warnings: Vec::new(),
    }
}

/// Diagnoses two nodes after `change` to the second. `expected` lists the problems, with `!` for
/// `NeedsHuman`.
#[track_caller]
fn check(change: impl FnOnce(&mut Vitals), expected: &[&str]) {
    let (first, mut second) = (healthy(), healthy());
    change(&mut second);
    let lives_ms = HashMap::from([("short".to_owned(), 10 * DAY_MS)]);
    let told = [(1, &first), (2, &second)].map(|(id, vitals)| NodeFacts {
        who: format!("node {id}"),
        votes: true,
        vitals,
        certificate_lives_ms: &lives_ms,
    });
    let mut found = diagnose(&told, NOW_MS);
    found.retain(|found| found.severity() != Severity::Ok);
    let shown = |found: &Diagnosis| {
        assert!(!found.advice.is_empty() && !found.runbook.is_empty(), "{found:?}");
        format!("{}{}", if found.severity() == Severity::NeedsHuman { "!" } else { "" }, found.seen)
    };
    assert_eq!(found.iter().map(shown).collect::<Vec<_>>(), expected);
}

#[test]
fn host_checks_report_configuration_differences() {
    check(
        |it| it.election_timeout_max_ms = 500,
        &[
            "!heartbeat_interval_ms and election_timeout_max_ms differ: 75 and 350 ms on node 1; 75 and 500 ms on node 2",
        ],
    );
    check(|it| it.configuration_warnings = vec!["insecure = true".into()], &["node 2: insecure = true"]);
}

#[test]
fn host_checks_judge_short_lived_certificate_by_its_life() {
    let short =
        |hours: u64| Certificate { setting: "short".to_owned(), expires_at_ms: NOW_MS + hours * DAY_MS / 24 };
    check(|it| it.certificates.push(short(60)), &[]);
    check(|it| it.certificates.push(short(24)), &["node 2: the certificate in short expires in 24 hours"]);
    check(|it| it.certificates.push(short(23)), &["!node 2: the certificate in short expires in 23 hours"]);
}

#[test]
fn host_checks_report_expiring_certificates() {
    check(|it| it.certificates.push(certificate(30)), &[]);
    let setting = "node 2: the certificate in tls.certificate_file";
    check(|it| it.certificates.push(certificate(29)), &[&format!("{setting} expires in 29 days")]);
    check(|it| it.certificates.push(certificate(3)), &[&format!("{setting} expires in 3 days")]);
    check(|it| it.certificates.push(certificate(2)), &[&format!("!{setting} expires in 2 days")]);
    let expired = Certificate { expires_at_ms: NOW_MS - 5 * DAY_MS, ..certificate(0) };
    check(
        |it| it.certificates.push(expired),
        &[&format!("!{setting} expired 5 days ago, so others refuse it")],
    );
}

#[test]
fn host_checks_report_low_disk_space() {
    let disk_space = |free: &str, data: &str| {
        format!("node 2: {free} of 30.0 GB are free on the disk with data_dir, which takes {data}")
    };
    check(|it| it.disk_free_bytes = 5 * GB, &[]);
    check(|it| it.disk_free_bytes = 4 * GB, &[&disk_space("4.0 GB", "1.0 GB")]);
    check(|it| it.disk_free_bytes = GB, &[&format!("!{}", disk_space("1.0 GB", "1.0 GB"))]);
    // A large state needs space to be written once more.
    check(|it| it.data_bytes = 12 * GB, &[&disk_space("20.0 GB", "12.0 GB")]);
    check(|it| (it.disk_free_bytes, it.disk_total_bytes) = (0, 0), &[]);
}

#[test]
fn host_checks_report_distant_voters() {
    let way = "the longest way between two voters is that from node 2 to node 1 and back:";
    let trip = |micros| vec![RoundTrip { node: 1, micros }];
    check(|it| it.round_trips = trip(140_000), &[]);
    check(|it| it.round_trips = trip(141_000), &[&format!("{way} 141.0 ms, and the timers allow 140 ms")]);
    check(
        |it| it.round_trips = trip(175_500),
        &[&format!(
            "!{way} 175.5 ms, and the timers allow 140 ms: a leader that needs this way loses its lease"
        )],
    );
}

#[test]
fn host_checks_report_exhausted_limits() {
    check(|it| it.connections = 15_999, &[]);
    check(|it| it.connections = 16_000, &["node 2: 16000 of 20000 connections are taken"]);
    check(|it| it.connections = 19_000, &["!node 2: 19000 of 20000 connections are taken"]);
    check(|it| it.open_descriptors = 65_000, &["!node 2: 65000 of 65536 descriptors are taken"]);
    check(|it| (it.open_descriptors, it.descriptors_max) = (65_000, None), &[]);
    check(
        |it| (it.descriptors_max, it.connections_max) = (Some(4_096), 3_072),
        &[
            "node 2: limits.connections allows 20000, and the process may open 4096 files, so that it takes 3072 connections",
        ],
    );
}

#[test]
fn host_checks_list_healthy_subjects() {
    let vitals = healthy();
    let certificate_lives_ms = &HashMap::new();
    let told = |vitals| {
        diagnose(&[NodeFacts { who: "node 1".to_owned(), votes: true, vitals, certificate_lives_ms }], NOW_MS)
    };
    let found = told(&vitals);
    assert!(found.iter().all(|found| found.severity() == Severity::Ok && found.advice.is_empty()));
    let found: Vec<_> = found.iter().map(|it| (it.subject.as_str(), it.seen.as_str())).collect();
    assert_eq!(
        found,
        [
            ("configuration", "no unusual settings, and the Raft timers agree"),
            ("certificates", "the first to expire does so in 90 days: tls.certificate_file of node 1"),
            ("disk", "node 1: 20.0 GB of 30.0 GB are free on the disk with data_dir, which takes 1.0 GB"),
            (
                "latency",
                "the longest way between two voters is that from node 1 to node 2 and back: 30.0 ms, and the timers \
                 allow 140 ms"
            ),
            ("limits", "at most 5 % are taken: connections of node 1"),
        ]
    );
    assert_eq!(told(&Vitals::default()), [], "nothing is said of what is not known");
}
