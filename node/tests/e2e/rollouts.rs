//! `meridian rollout`, and publishes under a policy. Most tests advance by hand, so that no timing matters.

use rustix::process::Signal;
use serde_json::{Value, json};

use super::support::rollouts::{Case, REGIONS, assert_has, case, with_policies, words};
use super::support::{Cluster, Process, SOON, eventually, shared, signal, until};

#[test]
fn advance_just_after_that_of_another_operator_is_refused() {
    let case = case("late", "slow");
    let token = case.run("operator create colleague --role publisher --project late").ok();
    case.publish(2, "").ok();
    case.advance();
    let line = format!("rollout advance ENV --reason fine --output json --token {token}");
    case.run(&line).fails(4, &["rollout-moved"]);
    assert_eq!(case.served(), [2, 2, 1]);
}

#[test]
fn second_publish_is_refused_unless_it_repeats_or_replaces() {
    let case = case("second", "slow");
    assert_has(
        &case.publish(2, "--validate-only").ok(),
        "ap-south now; eu-west in 60 min; all others in 120 min",
    );
    let waiting = case.publish_and_wait(&json!({ "v": 2 }));
    for options in ["--output json", "--output json --validate-only"] {
        case.publish(3, options).fails(4, &["rollout-running", " left"]);
        let repeat = case.publish(2, options).json();
        assert_eq!((&repeat["version"], &repeat["unchanged"]), (&json!(2), &json!(true)));
    }
    assert_eq!(case.publish(3, "--replace --rollout manual --output json").json()["version"], 4);
    assert_eq!((case.served(), &case.rollout()["policy"]), ([3, 1, 1], &json!("manual")));
    let (code, said) = waiting.finish();
    assert_eq!(code, 13, "{said}");
    assert_has(&said, "replaced by version 4");
    case.publish(4, "--replace").ok();
    case.run("rollout wait ENV --version 2").fails(1, &["no longer kept"]);
}

#[test]
fn pause_keeps_baked_time_until_resume() {
    let (case, clock) = (case("pause", "slow"), case("clock", "slow"));
    let baked_ms = |case: &Case<'_>| case.rollout()["baked_ms"].as_u64().unwrap();
    case.publish(2, "").ok();
    until("the stage bakes", || baked_ms(&case) > 0);
    assert_has(&case.run("rollout pause ENV --reason look").ok(), "paused by");
    let paused_ms = baked_ms(&case);
    clock.publish(2, "").ok();
    until("a tick passes", || baked_ms(&clock) > 0);
    assert_eq!((baked_ms(&case), case.served()), (paused_ms, [2, 1, 1]));
    case.run("rollout resume ENV --reason fine").ok();
    until("the stage bakes on", || baked_ms(&case) > paused_ms);
}

#[test]
fn aborted_document_needs_again() {
    let case = case("abort", "manual");
    let id = "--request-id 67e55044-10b1-426f-9247-bb680e5fe0c8";
    case.publish(2, id).ok();
    case.run("rollout abort ENV --reason wrong").ok();
    let repeat = case.publish(2, &format!("{id} --wait stage --output json"));
    let answer: Value = serde_json::from_str(&repeat.stdout).unwrap();
    assert_eq!(
        (repeat.code, &answer["version"], &answer["wait"]["reason"]),
        (13, &json!(2), &json!("wrong"))
    );
    assert_eq!(case.served(), [1, 1, 1]);
    case.run("rollout abort ENV --reason twice").fails(1, &["meridian rollback"]);
    case.publish(2, "--output json").fails(5, &["reverted-before"]);
    case.run("rollback ENV --to 2").fails(5, &["--again"]);
    case.run("rollback ENV").fails(1, &["no earlier document"]);

    assert_eq!(case.publish(2, "--again --output json").json()["version"], 4);
    assert_eq!(case.served(), [2, 1, 1]);
    for _ in 0..2 {
        let line = "rollback ENV --reason worse --wait --request-id 77e55044-10b1-426f-9247-bb680e5fe0c8";
        assert_has(&case.run(line).ok(), "back to 3, as version 5");
    }
    case.run("rollout wait ENV").fails(13, &["aborted in stage 1", "worse"]);
    case.run("rollback ENV --to 2 --again").ok();
    assert_eq!(case.served(), [2, 2, 2]);
}

#[test]
fn emergency_publish_needs_reason_and_ends_rollout() {
    let case = case("emergency", "manual");
    case.publish(2, "--now").fails(2, &["--reason"]);
    case.publish(2, "--rollout now").fails(2, &["--now --reason"]);
    assert_eq!(case.publish(2, "--now --reason INC-1 --output json").json()["version"], 2);
    assert_eq!(case.served(), [2, 2, 2]);
    assert_has(&case.run("audit tail --project emergency").ok(), "INC-1");

    // In the last stage all regions serve the document already.
    case.publish(3, "").ok();
    case.advance();
    case.advance();
    case.publish(3, "--now --reason INC-2").ok();
    case.run("rollout wait ENV").fails(13, &["superseded", "INC-2"]);
}

#[test]
fn wait_follows_rollout_across_switch() {
    let case = case("switch", "manual");
    let waiting = case.publish_and_wait(&json!({ "v": 2, "a": { "enabled": true } }));
    case.run("flag disable ENV a --now --reason INC-1 --wait-for 2m").ok();
    assert_has(&case.run("rollout status ENV").ok(), "version 2 (now 4)");
    let code = case.run("rollout wait ENV --version 2 --until regions --wait-for 1s").code;
    assert_eq!(code, 11, "version 3 lacks the change");
    (0..3).for_each(|_| case.advance());
    case.publish(3, "--over a").ok();
    let (code, said) = waiting.finish();
    assert_eq!(code, 0, "{said}");
}

#[test]
fn bad_input_is_refused_and_leaves_rollout_alone() {
    let case = case("input", "manual");
    case.run("rollout pause ENV --reason early").fails(1, &["no running rollout"]);
    case.publish(2, "--rollout missing").fails(3, &["policy missing"]);
    case.publish(2, "").ok();
    for (line, code, parts) in [
        ("policy set p --stages eu-wset", 1, ["eu-wset", "eu-west, us-east, or add --force"]),
        ("policy set p --stages eu-west,us-east+eu-west", 1, ["eu-west twice", "one stage"]),
        ("policy set p --stages eu-west --bake 0s", 2, ["bake", "from 1s"]),
        ("policy set p --stages eu-west --guard crash=off", 1, ["`crash`", "crash-loop"]),
        ("policy set p --stages eu-west --limit size=1", 1, ["`size`", "growth-bytes"]),
        ("policy set p", 1, ["policy p", "--stages"]),
        ("policy set now --stages eu-west", 1, ["built in", "another name"]),
        ("policy remove manual", 1, ["in use by", "rollout use"]),
        ("use ENV p", 3, ["policy p", "policy show"]),
        ("abort ENV --reason=", 2, ["--reason", "say why"]),
        ("abort ENV --version 1 --reason old", 4, ["input/live", "rollout status"]),
        ("wait ENV --version 9", 3, ["9", "history"]),
    ] {
        case.run(&format!("rollout {line}")).fails(code, &parts);
    }
    case.run("rollback ENV --to 2").fails(4, &["is rolling out", "rollout abort"]);
    assert_eq!((case.served(), &case.rollout()["state"]), ([2, 1, 1], &json!("baking")));

    case.run("rollout policy set p --stages canary --bake 5m --force").ok();
    let amended = case.run("rollout policy set p --switches now --output json").json();
    assert_eq!(
        json!([amended["stages"], amended["bake_ms"], amended["switches"]]),
        json!([[["canary"]], 300_000, "now"])
    );
    case.run("rollout use ENV p").ok();
    case.run("rollout use ENV default").ok();
    case.run("rollout policy remove p").ok();
    case.run("rollout policy show p").fails(3, &["policy p"]);

    let stranger = case.run("operator create stranger --role reader --project demo").ok();
    case.served(); // Every node then knows the token.
    assert_eq!(case.run(&format!("rollout status --token {stranger}")).ok(), "no rollout is running\n");
}

#[test]
fn wait_for_hanging_client_lists_it_as_laggard() {
    let case = case("laggard", "manual");
    let key = case.run("key create ENV --label checkout").ok();
    let line = ["watch", &case.name, "--endpoints", &case.cluster.grpc["eu-west"]];
    let mut client = Process::start_with(&[("MERIDIAN_TOKEN", key.trim())], line);
    client.line().unwrap();
    // The client has version 1 only when its report has arrived, and it prints before it reports.
    case.run("rollout wait ENV --version 1 --until clients:100% --wait-for 2m").ok();
    signal(client.pid(), Signal::STOP);
    case.publish(2, "").ok();
    case.advance();
    case.advance();
    case.run("rollout wait ENV --until regions").ok();

    let late = case.publish(2, "--wait clients:100% --wait-for 1s --output json");
    assert_eq!(late.code, 11, "{late:#?}");
    let laggard = &serde_json::from_str::<Value>(&late.stdout).unwrap()["wait"]["laggards"][0];
    assert_eq!(
        json!([laggard["name"], laggard["region"], laggard["version"]]),
        json!(["127.0.0.1", "eu-west", 1])
    );
    assert_has(laggard["key"].as_str().unwrap(), "checkout");
}

#[test]
fn publish_without_policy_hints_on_stderr_only() {
    let case = Case::new(shared(), "unstaged");
    let published = case.publish(2, "");
    assert_has(&published.stderr, "rollout policy set default");
    assert!(!published.ok().contains("hint"));
    let answer = case.publish(3, "--now --reason INC-1 --wait clients:100% --output json").json();
    assert_eq!((&answer["warnings"], &answer["wait"]["state"]), (&json!([]), &json!("done")));
    assert_has(&case.run("rollout wait ENV").ok(), "live version 3");
    case.run("rollback ENV").ok();
    case.run("rollout wait ENV --version 3").fails(13, &["rollback to version 2"]);
}

#[test]
fn default_policy_stops_drill_and_outlasts_leader() {
    let cluster = with_policies(Cluster::with_elections(&["--restart"]));
    assert_has(
        &cluster.meridian(&words("rollout policy set default")).ok(),
        "ap-south → eu-west → all others (us-east)",
    );
    let case = Case::new(&cluster, "failover");
    case.run("rollout policy remove default").fails(1, &["in use", "--force"]);
    case.run("env create demo/drill").ok();
    case.served(); // Every node then knows the environment.
    case.run("drill leader-transfer --yes --force --publish demo/drill")
        .fails(1, &["rollout use demo/drill now"]);

    case.run("rollout use ENV quick").ok();
    let leader = eventually("a node leads", SOON, || {
        REGIONS.iter().map(|region| cluster.node(region)).find(|node| node["is_leader"] == true)
    });
    let waiting = case.publish_and_wait(&json!({ "v": 2 }));
    until("the second stage begins", || case.rollout()["stage"] != 1);
    signal(leader["pid"].as_u64().unwrap().try_into().unwrap(), Signal::KILL);
    let (code, said) = waiting.finish();
    assert_eq!((code, case.served()), (0, [2, 2, 2]), "{said}");
    let audit = case.run("audit tail --project failover").ok();
    assert_eq!(
        [1, 2, 3].map(|stage| audit.matches(&format!("stage {stage} of 3:")).count()),
        [1; 3],
        "{audit}"
    );
}
