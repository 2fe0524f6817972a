//! Changes that wait for their time, and ramps that the cluster runs.

use std::time::{Duration, SystemTime};

use serde_json::{Value, json};

use crate::support::{Fixture, gates, http_post_with, until};

pub(crate) fn in_seconds(seconds: u64) -> String {
    humantime::format_rfc3339_seconds(SystemTime::now() + Duration::from_secs(seconds)).to_string()
}

/// The flags `sale` and `cart` are for everybody, and `sale` is off.
fn shop(project: &str) -> Fixture {
    let at = Fixture::empty(project);
    for line in [
        "flag create ENV sale --format flagd --share 100",
        "flag create ENV cart --share 100",
        "flag disable ENV sale",
    ] {
        at.run(line).ok();
    }
    at
}

fn gets_sale(at: &Fixture, options: &str) -> bool {
    at.admin.json(&format!("flag try ENV sale id=u-1 {options}"))["published"]["value"] == true
}

fn entry(at: &Fixture) -> Value {
    at.admin.json("queue list ENV")["queue"][0].clone()
}

#[test]
fn time_needs_an_offset_and_lies_in_the_next_month() {
    let at = shop("time-refused");
    at.run("flag enable ENV sale --at 2027-03-01T09:00").fails(2, &["Z or an offset"]);
    for options in [
        "--at 2020-01-01T09:00+01:00".to_owned(),
        format!("--at {}", in_seconds(31 * 86_400)),
        format!("--at {} --until {}", in_seconds(7_200), in_seconds(3_600)),
    ] {
        at.run(&format!("flag enable ENV sale {options}")).fails(1, &["cannot be scheduled"]);
    }
    at.run(&format!("flag stop ENV cart --at {}", in_seconds(60))).fails(2, &["a stop never waits"]);
    assert_eq!(entry(&at), Value::Null);
}

#[test]
fn sale_ends_although_it_was_corrected_and_the_queue_was_paused() {
    let at = shop("time-sale");
    let end = in_seconds(25);
    at.run(&format!("flag enable ENV sale --at {} --until {end}", in_seconds(8))).says(&["waits until"]);
    until("the sale begins", || entry(&at)["steps_done"] == 1);
    assert!(gets_sale(&at, ""));
    for line in ["flag deny ENV sale u-2", "flag stop ENV cart", "queue pause ENV --reason INC-1"] {
        at.run(line).ok();
    }
    until("the sale ends", || !gets_sale(&at, ""));
    assert!(in_seconds(1) >= end);
}

#[test]
fn try_tells_what_a_user_will_get_and_what_they_got() {
    let at = shop("time-try");
    at.run(&format!("flag enable ENV sale --at {} --until {}", in_seconds(7_200), in_seconds(14_400))).ok();
    let gets =
        [3_600, 10_000, 20_000].map(|seconds| gets_sale(&at, &format!("--at {}", in_seconds(seconds))));
    assert_eq!(gets, [false, true, false]);
    at.run(&format!("flag try ENV sale id=u-1 --at {}", in_seconds(10_000)))
        .says(&["assuming that change", "happens on time"]);

    let created_ms = at.admin.json("flag history ENV sale")["releases"][1]["time_ms"].as_u64().unwrap();
    let then = humantime::format_rfc3339_millis(SystemTime::UNIX_EPOCH + Duration::from_millis(created_ms));
    assert!(gets_sale(&at, &format!("--at {then}")));
    at.run("flag try ENV sale id=u-1 --at 2020-01-01T00:00Z").fails(3, &["no kept version"]);
}

#[test]
fn stop_of_another_flag_pauses_only_what_is_due_soon() {
    let at = shop("time-paused");
    at.run(&format!("flag enable ENV sale --at {}", in_seconds(1_800))).ok();
    at.run(&format!("flag create ENV banner --share 5 --at {}", in_seconds(86_400))).ok();
    at.run("flag stop ENV cart").ok();
    let queue = at.admin.json("queue list ENV")["queue"].take();
    assert_eq!([&queue[0]["waits_for"], &queue[1]["waits_for"]], ["resume", "time"]);
    at.run("queue list ENV").says(&["a flag was stopped shortly before", "meridian queue resume"]);
    at.run("queue resume ENV").ok();
    assert_eq!(entry(&at)["waits_for"], "time");
}

#[test]
fn only_flags_that_git_does_not_name_have_schedules() {
    let at = Fixture::empty("time-git");
    at.write("ENV.statsig.json", gates(&[("cart", true)]));
    at.run("apply DIR").ok();
    at.run("flag create ENV sale").ok();
    let soon = in_seconds(3_600);
    at.run(&format!("flag disable ENV cart --at {soon}")).fails(1, &["git owns gate/cart"]);
    at.run(&format!("flag ramp ENV sale 10 --at {soon}")).ok();
    at.write("ENV.statsig.json", gates(&[("cart", true), ("search", true)]));
    at.run("apply DIR --keep-pins").ok();
    assert_eq!(entry(&at)["ids"], json!(["gate/sale"]));
}

fn with_ramp(project: &str, guard: &str) -> Fixture {
    let at = Fixture::empty(project);
    at.run("flag create ENV cart --format unleash").ok();
    at.run(&format!("flag ramp ENV cart 10,50 --bake 1s {guard}")).says(&["queued as"]);
    at
}

/// Waits until the ramp needs its check, and returns the steps that are done.
fn await_check(at: &Fixture) -> u64 {
    until("the ramp needs its check", || entry(at)["waits_for"] == "check");
    entry(at)["steps_done"].as_u64().unwrap()
}

#[test]
fn ramp_makes_one_step_for_each_pass_and_a_failure_stops_its_flag() {
    let at = with_ramp("ramp-queued", "--require errors");
    for step in 0..2 {
        assert_eq!(await_check(&at), step);
        at.run("queue check ENV latency --run true").ok();
        at.cluster.meridian(&["queue", "check", &at.environment, "errors", "--run", "exit 2"]).ok();
        assert_eq!(await_check(&at), step);
        at.run("queue check ENV errors --run true").ok();
        until("the step is made", || entry(&at)["steps_done"] == step + 1);
    }
    at.run("queue check ENV errors --run false").fails(13, &["feature/cart is stopped"]);
    at.run("queue list ENV").says(&["no change is queued", "was dropped"]);
    at.run("flag history ENV cart").says(&["stopped, 50 % → nobody"]);
}

#[test]
fn firing_alert_is_the_check_of_a_ramp() {
    let at = with_ramp("ramp-webhook", "--require healthy");
    let post = |status: &str| {
        let body =
            json!({"status": status, "alerts": [{"status": status, "startsAt": "2020-01-01T00:00:00Z"}]});
        let bearer = format!("authorization: Bearer {}", at.cluster.operator_token);
        let path = format!("/rollout/{}?action=pass&check=healthy&id=cart", at.environment);
        let (code, answer) =
            http_post_with(&at.cluster.admin["solo"], &path, &[&bearer], &body.to_string()).unwrap();
        assert_eq!(code, 200, "{answer}");
        answer
    };
    assert_eq!(await_check(&at), 0);
    assert!(post("resolved").contains("ignored"));
    until("the ramp is done", || post("firing").contains("no ramp"));
    at.run("flag list ENV").says(&["50 %"]);
}

#[test]
fn unchecked_ramp_needs_no_command() {
    let at = with_ramp("ramp-unchecked", "--unchecked");
    until("the ramp is done", || entry(&at).is_null());
    at.run("flag history ENV cart").says(&["nobody → 10 %", "10 % → 50 %"]);
}
