//! `status` says what is going on, and commands that miss their goal fail.

use std::fs;

use serde_json::{Value, json};

use crate::support::rollouts::words;
use crate::support::{Fixture, ManualCluster, file, until};

#[test]
fn status_shows_rollouts_and_the_newest_stops_and_counts_the_rest() {
    let cluster = ManualCluster::seeded(1, "1");
    let run = |line: &str| cluster.meridian(&words(line)).ok();
    let flag = json!({"state": "ENABLED", "variants": {"on": true, "off": false}, "defaultVariant": "on"});
    let flags: Value = (0..7).map(|number| (format!("f{number}"), flag.clone())).collect();
    let document = file(json!({ "flags": flags }).to_string());
    run("rollout policy set slow --stages r1 --bake 1h");
    for name in (0..7).map(|number| format!("shop/e{number}")) {
        run(&format!("env create {name}"));
        run(&format!("publish {name} {} --format flagd", document.path().display()));
        run(&format!("rollout use {name} slow"));
        run(&format!("flag disable {name} f0"));
    }
    run("rollout pause shop/e6 --reason lunch");
    for stop in ["e5 f6", "e0 f1", "e0 f2", "e0 f3", "e0 f4", "e0 f5", "e0 f6", "e3 f1"] {
        run(&format!("flag stop shop/{stop}"));
    }

    let status = run("status");
    let lines: Vec<_> = status.lines().collect();
    assert!(lines[0].starts_with("PAUSED: shop/e6") && lines[1].starts_with("ROLLOUT: shop/e0"), "{status}");
    assert_eq!(lines[5], "and 2 more: see `meridian rollout status`");
    assert!(lines[6].starts_with("STOPPED: shop/e3") && lines[7].contains("f6"), "{status}");
    assert_eq!(lines[11], "and 3 more: see `meridian pin list`");
    let status = cluster.meridian(&words("status --output json")).json();
    assert_eq!(status["rollouts"].as_array().map(Vec::len), Some(7));
    assert_eq!(status["environments"][0]["stop_count"], 6);
}

#[test]
fn dead_node_has_no_numbers_and_a_drain_keeps_the_majority() {
    let mut cluster = ManualCluster::seeded(3, "1");
    let run = |cluster: &ManualCluster, line: &str| cluster.meridian(&words(line));
    run(&cluster, "drain 2 3").fails(1, &["no majority", "--force"]);
    run(&cluster, "drain 3").ok();
    run(&cluster, "drain 2 --no-wait").fails(1, &["node 2, 3"]);
    run(&cluster, "drain 2 --force").says(&["stopping now blocks all changes"]);
    run(&cluster, "undrain 2 3").ok();

    cluster.transfer_leadership(1);
    cluster.nodes[2].kill();
    until("the node is missed", || cluster.status()[2]["service"].is_null());
    for field in ["term", "applied_index", "lag", "streams"] {
        assert!(cluster.status()[2][field].is_null() && cluster.status()[0][field].is_u64(), "{field}");
    }
    run(&cluster, "member list").says(&["unhealthy  unknown"]);
}

#[test]
fn oversized_settings_are_refused_and_unknown_fields_of_a_plan_are_skipped() {
    let at = Fixture::empty("oversized");
    at.write("ENV.json", "1");
    let mut plan: Value = serde_json::from_str(&at.run("plan DIR --output json").stdout).unwrap();
    plan["samples"] = vec![0; 100_000].into();
    let saved = file(plan.to_string());
    at.run(&format!("apply --plan {}", saved.path().display())).says(&["published"]);
    fs::write(at.path("rollouts.toml"), "# comment\n".repeat(200_000)).unwrap();
    at.run("plan DIR").fails(1, &["rollouts.toml", "over 1000000 bytes"]);
}

#[test]
fn hints_fit_their_command() {
    let at = Fixture::empty("fitting-hints");
    at.run("flag create ENV cart --format flagd --when team=staff --share 0").ok();
    at.run("flag disable ENV cart").ok();
    assert!(at.run("flag enable ENV cart").stderr.contains("10 % of the users for whom team is staff"));
    let misspelt = at.run("flag stop ENV kart");
    let fits =
        misspelt.stderr.contains("flag list fitting-hints/live") && !misspelt.stderr.contains("create");
    assert!(misspelt.code == 3 && fits, "{misspelt:#?}");
}
