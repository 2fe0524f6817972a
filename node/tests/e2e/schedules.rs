//! Changes that wait for their time, and ramps that the cluster runs.

use std::time::{Duration, SystemTime};

use serde_json::{Value, json};

use crate::hints::advised;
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

fn queue(at: &Fixture) -> Vec<Value> {
    at.admin.json("queue list ENV")["queue"].as_array().unwrap().clone()
}

fn entry(at: &Fixture) -> Value {
    queue(at).into_iter().next().unwrap_or_default()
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
fn taking_a_flag_back_drops_only_its_own_launches() {
    let at = shop("time-taken-back");
    let soon = in_seconds(1_800);
    at.run(&format!("flag enable ENV sale --at {soon}")).ok();
    at.run(&format!("flag disable ENV cart --at {}", in_seconds(3_000))).ok();
    for (take_back, why) in [
        ("flag rollback ENV cart", "rolled flag/cart back"),
        ("rollback ENV", "rolled flag/cart back"),
        ("flag ramp ENV cart 5", "lowered a share of flag/cart"),
        ("flag stop ENV cart", "switched flag/cart off"),
    ] {
        at.run("flag ramp ENV cart 20 --again").ok();
        at.run(&format!("flag ramp ENV cart 80 --at {soon}")).ok();
        at.run("flag deny ENV cart u-1 --again").ok();
        assert_eq!(queue(&at).len(), 3, "{take_back}");
        at.run(take_back).says(&["queue/dropped", why]);
        let left: Vec<_> = queue(&at).iter().map(|it| it["waits_for"].clone()).collect();
        assert_eq!(left, ["time", "time"], "{take_back}");
        at.run("flag deny ENV cart u-1 --remove --again").ok();
    }
    at.run("queue pause ENV --reason INC-1").says(&["1 paused change"]);
    at.run("status").says(&["QUEUE: change", "time-taken-back/live is paused"]);
    assert!(at.run("doctor").stdout.contains("meridian queue resume time-taken-back/live"));
    at.run("queue resume ENV").ok();
}

#[test]
fn flag_of_git_can_have_a_schedule_that_outlasts_commits() {
    let at = Fixture::empty("time-git");
    at.write("ENV.statsig.json", gates(&[("sale", true)]));
    at.run("apply DIR").ok();
    at.run(&format!("flag disable ENV sale --at {}", in_seconds(8))).ok();
    at.write("ENV.statsig.json", gates(&[("sale", true), ("search", true)]));
    at.run("apply DIR").ok();
    until("the flag is off", || !gets_sale(&at, ""));
    at.run("apply DIR").ok();
    assert!(!gets_sale(&at, ""));
}

#[test]
fn price_returns_in_all_regions_to_what_it_was_when_the_sale_began() {
    let at = Fixture::empty("time-price");
    let fee = || at.admin.json("flag try ENV fee id=u-1")["published"]["value"].take();
    at.run("flag create ENV fee --format flagd --value 3").ok();
    at.run(&format!("flag value ENV fee 0 --at {} --until {}", in_seconds(8), in_seconds(25)))
        .says(&["ends at"]);
    let overlapping = format!("flag value ENV fee 1 --at {} --until {}", in_seconds(20), in_seconds(600));
    at.run(&overlapping).fails(4, &["an --until in the same period"]);
    at.run("flag value ENV fee 4").ok();
    until("the sale begins", || fee() == 0);

    at.run("rollout use ENV slow").ok();
    at.run("flag rule add ENV fee --when plan=pro --value 9").ok();
    at.run("rollout pause ENV --reason INC-1").ok();
    until("the sale ends", || fee() == 4);
    assert_eq!(at.admin.json("flag try ENV fee id=u-1 plan=pro")["published"]["value"], 9);
    at.run("rollout abort ENV --reason INC-1").ok();
    assert_eq!(at.admin.json("flag try ENV fee id=u-1 plan=pro")["published"]["value"], 4);
}

#[test]
fn schedule_is_judged_after_the_earlier_ones_of_its_flag() {
    let at = shop("time-several");
    let [first, second] = [3_600, 7_200].map(in_seconds);
    at.run("flag create ENV banner").ok();
    for line in ["flag enable ENV banner", "flag enable ENV cart", "flag ramp ENV banner 0"] {
        at.run(&format!("{line} --at {second}")).fails(1, &["no difference to any user"]);
    }
    at.run(&format!("flag ramp ENV banner 100 --at {first}")).ok();
    at.run(&format!("flag ramp ENV banner 100 --at {first}")).fails(1, &["no difference to any user"]);
    let number =
        at.admin.json(&format!("flag ramp ENV banner 0 --at {second}"))["queued"]["change"]["number"].take();
    at.run(&format!("queue show ENV {number}")).says(&["everybody → nobody"]);
    let gets = [1_800, 5_000, 9_000].map(|seconds| {
        at.admin.json(&format!("flag try ENV banner id=u-1 --at {}", in_seconds(seconds)))["published"]["value"].take()
    });
    assert_eq!(gets, [false, true, false]);
}

#[test]
fn step_that_is_no_longer_harmless_is_dropped() {
    let at = shop("time-rejudged");
    at.run(&format!("flag ramp ENV cart 50 --at {}", in_seconds(8))).ok();
    at.run("flag ramp ENV cart 0").ok();
    let forecast = at.run(&format!("flag try ENV cart id=u-1 --at {}", in_seconds(600))).ok();
    assert!(!forecast.contains("50 %"), "{forecast}");
    until("the step is due", || entry(&at).is_null());
    at.run("queue list ENV").says(&["could now give users something new"]);
    assert_eq!(at.admin.json("flag history ENV cart")["releases"][0]["after"], "nobody");
}

#[test]
fn write_that_takes_away_what_a_change_needs_is_told() {
    let at = shop("time-needs");
    let soon = in_seconds(3_600);
    for line in ["segment create ENV pilots --when country=DE", "flag create ENV rate --value 1"] {
        at.run(line).ok();
    }
    at.run(&format!("flag rule add ENV rate --segment pilots --value 2 --at {soon}")).ok();
    let refused = at.run("flag delete ENV pilots").fails(4, &["still in use"]);
    at.run(advised(&refused, "queue remove")).ok();
    at.run("flag delete ENV pilots").ok();

    at.run(&format!("flag value ENV rate 5 --at {soon}")).ok();
    let limited = at.admin.with_file("schema set ENV FILE --flag rate", &json!({"maximum": 2}));
    assert!(limited.stderr.contains("is dropped"), "{limited:#?}");
    at.run("flag rule add ENV sale --when country=DE --share 10").ok();
    at.run(&format!("flag rule add ENV sale --when plan=pro --before 1 --at {soon}")).ok();
    at.run("flag rule remove ENV sale 1").says(&["is dropped", "the rule that it names is gone"]);
    at.run("flag rule add ENV sale --when country=FR --share 10").ok();
    at.run(&format!("flag rule add ENV sale --when country=FR --share 80 --at {soon}")).ok();
    at.run("flag deny ENV sale u-1").says(&["stays in the queue"]);
    at.run("flag rule remove ENV sale 2").says(&["is dropped", "the rule that it changes is gone"]);
    assert_eq!(entry(&at), Value::Null);
}

#[test]
fn queued_whole_flag_is_merged_with_later_edits() {
    let at = shop("time-merged");
    let patch =
        json!({"flag/cart": {"targeting": null, "defaultVariant": "off", "metadata": {"owner": "ann"}}});
    at.admin.with_file(&format!("flag set ENV FILE --merge --at {}", in_seconds(3_600)), &patch).ok();
    at.run("flag deny ENV cart u-1").says(&["is dropped", "conflict in"]);
    at.admin.with_file(&format!("flag set ENV FILE --merge --at {}", in_seconds(8)), &patch).ok();
    at.admin.with_file("flag set ENV FILE --merge", &json!({"flag/cart": {"description": "later"}})).ok();
    until("the change is made", || entry(&at).is_null());
    let cart = at.served()["flags"]["cart"].take();
    assert_eq!([&cart["description"], &cart["metadata"]["owner"]], ["later", "ann"]);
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
fn ramp_outlasts_other_edits_and_takes_the_flag_from_nobody() {
    let at = with_ramp("ramp-outlasts", "--require errors");
    at.run("flag ramp ENV cart 20,30 --bake 1s --require errors").fails(4, &["has a ramp in the queue"]);
    for (step, edits) in [
        ["deny ENV cart u-1", "allow ENV cart u-2"],
        ["rule add ENV cart --when plan=pro", "ramp ENV cart 70 --everyone-else"],
    ]
    .into_iter()
    .enumerate()
    {
        assert_eq!(await_check(&at), step as u64);
        for edit in edits {
            at.run(&format!("flag {edit}")).ok();
        }
        at.run("queue check ENV errors --run true").ok();
        until("the step is made", || entry(&at)["steps_done"] == step + 1);
    }
    at.run("flag rule list ENV cart").says(&["70 %", "u-1", "u-2", "pro"]);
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
