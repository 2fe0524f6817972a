//! `meridian doctor` on a healthy cluster, an unhealthy one and a stopped node.

use std::time::{Duration, SystemTime};

use serde_json::Value;

use super::init::{CA, InitCluster};
use super::support::{CommandOutput, ManualCluster, SOON, eventually, file, meridian, until};

/// Subject, severity, and part of the observation.
type Expected<'a> = (&'a str, &'a str, &'a str);

/// Returns the diagnoses if the command exited with `code`, and none otherwise.
fn found(ran: &CommandOutput, code: i32) -> Vec<Value> {
    let output: Value = serde_json::from_str(&ran.stdout).unwrap_or_else(|_| panic!("{ran:#?}"));
    let found = output["diagnoses"].as_array().unwrap().clone();
    let needs_human = found.iter().filter(|it| it["severity"] == "needs_human").count();
    assert_eq!(output["need_a_human"], needs_human);
    assert_eq!(ran.code, if needs_human > 0 { 10 } else { 0 }, "{ran:#?}");
    if ran.code == code { found } else { Vec::new() }
}

fn missing<'a>(found: &[Value], expected: &[Expected<'a>]) -> Vec<Expected<'a>> {
    let is_there = |(subject, severity, seen): &Expected<'_>| {
        found.iter().any(|it| {
            let has_advice = it["advice"] != "" && it["runbook"] != "";
            assert_eq!(has_advice, it["severity"] != "ok", "{it}");
            it["subject"] == *subject
                && it["severity"] == *severity
                && it["seen"].as_str().unwrap().contains(seen)
        })
    };
    expected.iter().filter(|it| !is_there(it)).copied().collect()
}

/// Polls until all expected diagnoses appear, because nodes sample their hosts periodically.
fn wait_for(code: i32, expected: &[Expected<'_>], ask: impl Fn() -> CommandOutput) -> Vec<Value> {
    eventually("everything is found", SOON, || {
        let found = found(&ask(), code);
        let missing = missing(&found, expected);
        if !missing.is_empty() {
            println!("{missing:?} is not in {found:?}");
        }
        missing.is_empty().then_some(found)
    })
}

#[test]
fn doctor_healthy_cluster_exits_with_0() {
    let mut cluster = ManualCluster::new(3).start();
    let expected = [
        ("state", "ok", "no two nodes differ"),
        ("quorum", "ok", "3 of 3 voters answer"),
        ("leader", "ok", "leads in term"),
        ("clocks", "ok", "ms from the leader's"),
        ("votes", "ok", "r1 1, r2 1, r3 1"),
        ("members", "ok", "all 3 answer"),
        ("versions", "ok", env!("CARGO_PKG_VERSION")),
        ("latency", "ok", "the timers allow 12040 ms"),
        ("disk", "ok", "are free"),
        ("configuration", "warning", "node 1, node 2, node 3: insecure = true"),
    ];
    wait_for(0, &expected, || cluster.meridian(&["doctor", "--output", "json"]));

    until("each node tells how its machine is", || {
        let nodes = cluster.status();
        let knows = |vitals: &Value| {
            let keys = ["disk_total_bytes", "data_bytes", "open_descriptors", "connections_max"];
            keys.iter().all(|key| vitals[key].as_u64().is_some_and(|it| it > 0))
                && vitals["round_trips"].as_array().is_some_and(|trips| trips.len() == 2)
        };
        nodes.iter().all(|node| knows(&node["vitals"]))
    });

    // A node's addresses are in use while it runs, and free afterwards.
    let config = cluster.nodes[2].config.to_str().unwrap().to_owned();
    let examine = |code, expected| {
        let found = found(&meridian(&["doctor", "--config", &config, "--output", "json"]), code);
        assert_eq!(missing(&found, &[expected]), [], "{found:#?}");
    };
    examine(10, ("listeners", "needs_human", "listen.admin: cannot listen on"));
    cluster.nodes[2].stop();
    examine(0, ("listeners", "ok", "free"));
}

#[test]
fn doctor_unhealthy_cluster_reports_each_problem() {
    // Two problems: a majority in one region, and a dead node. New certificates of two days are not a problem.
    let mut cluster = InitCluster::start_in(["r0", "r0", "r1"], &["--days", "2"]);
    cluster.meridian(&[CA], &["status", "--wait", "healthy"]).says(&["RISK: region r0 holds 2 of 3 votes"]);
    assert_eq!(cluster.meridian(&[CA], &["status", "--check"]).code, 10);
    cluster.nodes[2].kill();
    let expected = [
        ("quorum", "needs_human", "no further voter may be lost: node 3 does not answer"),
        ("votes", "needs_human", "region r0 holds 2 of 3 votes"),
        ("members", "needs_human", "node 3: "),
        ("certificates", "ok", "the first to expire does so in 4"),
        ("leader", "ok", "leads in term"),
    ];
    let found_all = wait_for(10, &expected, || cluster.meridian(&[CA], &["doctor", "--output", "json"]));
    let order = ["needs_human", "warning", "ok"];
    assert!(found_all.is_sorted_by_key(|it| order.iter().position(|severity| it["severity"] == *severity)));
    let text = cluster.meridian(&[CA], &["doctor"]);
    assert!(text.code == 10 && text.stdout.starts_with("NEEDS A HUMAN  "), "{text:#?}");

    // The dead node is diagnosed from its configuration.
    let config = cluster.nodes[2].config.to_str().unwrap();
    let examine = |options: &[&str], expected: &[Expected<'_>]| {
        let line = [&["doctor", "--output", "json", "--config", config], options].concat();
        let found = found(&meridian(&line), 10);
        assert_eq!(missing(&found, expected), [], "{found:#?}");
        found
    };
    let expires = "this machine: the certificate in tls.certificate_file expires in 4";
    let key = rcgen::KeyPair::generate().unwrap();
    let mut old = rcgen::CertificateParams::new(["localhost".to_owned()]).unwrap();
    old.not_after = (SystemTime::now() + Duration::from_secs(2 * 86_400)).into();
    let [certificate, key] =
        [old.self_signed(&key).unwrap().pem(), key.serialize_pem()].map(|pem| file(&pem));
    let certificate_file = format!("--set=tls.certificate_file={}", certificate.path().display());
    let key_file = format!("--set=tls.key_file={}", key.path().display());
    let found = examine(
        &[&certificate_file, &key_file],
        &[("certificates", "needs_human", expires), ("disk", "ok", "free")],
    );
    let told = found.iter().filter(|it| it["seen"].as_str().unwrap().contains(" tls.certificate_file"));
    assert_eq!(told.count(), 1, "it is told once: {found:#?}");
    examine(&["--set", "region=a b"], &[("configuration", "needs_human", "region")]);
}

#[test]
fn status_and_doctor_show_edges_and_expiring_credentials() {
    let cluster = ManualCluster::seeded(1, "1");
    let run = |line: &str| cluster.meridian(&line.split_whitespace().collect::<Vec<_>>());
    let doctor = || run("doctor --output json");
    wait_for(0, &[("credentials", "ok", "no key or token")], doctor);

    run("key create shop/live --label unused --expires 5m").ok();
    run("key create shop/live --label far --expires 15d").ok();
    let key = run("key create shop/live --label web --expires 10m").ok();
    run(&format!("get shop/live --token {key}")).ok();
    let mut edge = cluster.edge(
        0,
        &cluster.endpoints(),
        run("operator create edge --role edge --project shop").ok().trim(),
    );
    edge.start_ready();
    let expected =
        [("edges", "ok", "1 connected"), ("credentials", "warning", "(web) of shop/live expires in")];
    let found = wait_for(0, &expected, doctor);
    run("status --check").says(&["\nEDGE ", " connected ", "EXPIRING: key ", " UTC); last used "]);
    let status = run("status --output json").json();
    let labels =
        status["expiring"].as_array().unwrap().iter().map(|it| it["name"].clone()).collect::<Vec<_>>();
    assert_eq!(labels, ["web", "unused"]);
    assert_eq!(status["edges"][0]["region"], "r1");

    run("project create blog").ok();
    let other_team = run("operator create blog --role admin --project blog").ok();
    let status = run(&format!("status --output json --token {other_team}")).json();
    assert_eq!([&status["edge_count"], &status["expiring_count"]], [0, 0]);

    let warning = found.iter().find(|it| it["subject"] == "credentials").unwrap();
    let advice = warning["advice"].as_str().unwrap().split('`').nth(1).unwrap();
    let successor = run(advice.strip_prefix("meridian ").unwrap()).ok();
    run(&format!("get shop/live --token {successor}")).ok();

    edge.kill();
    wait_for(0, &[("edges", "warning", "in r1 has not reported for")], doctor);
}

#[test]
fn doctor_and_status_name_backups_until_they_work_again() {
    let directory = tempfile::tempdir().unwrap();
    let place = directory.path().join("backups");
    std::fs::write(&place, "a file is in the way").unwrap();
    let url = format!("file://{}/acme", place.display());
    let variables = [("MERIDIAN_BACKUP__URL", &*url), ("MERIDIAN_BACKUP__INTERVAL_MS", "1000")];
    let cluster = ManualCluster::new(1).start_with(&variables);
    let names_backups = |command| cluster.meridian(&[command]).stdout.contains("scheduled backup");
    until("both name the failure", || names_backups("doctor") && names_backups("status"));
    assert_eq!(cluster.meridian(&["status", "--check"]).code, 10);
    cluster.meridian(&["status", "--wait", "healthy"]).ok();

    std::fs::remove_file(&place).unwrap();
    std::fs::create_dir_all(place.join("acme")).unwrap();
    until("a backup works", || !names_backups("status"));
}
