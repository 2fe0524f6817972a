//! `meridian apply --wait`. The tests end each stage themselves.

use std::thread;

use serde_json::{Value, json};

use super::gitops_pins::{applied, commit, shop};
use crate::support::{CommandOutput, Fixture, until};

/// Runs `meanwhile` once the command has published `PROJECT/free`, which shows that it has checked its plan.
fn waiting(at: &Fixture, line: &str, meanwhile: impl FnOnce()) -> CommandOutput {
    thread::scope(|scope| {
        let apply = scope.spawn(|| at.run(&format!("{line} --wait-for 2m")));
        let free = at.environment.replace("/live", "/free");
        until("the free environment is published", || {
            apply.is_finished() || at.run(&format!("get {free}")).code == 0
        });
        meanwhile();
        apply.join().unwrap()
    })
}

/// Version 2 is rolling out, and the next commit changes that environment and a new one.
fn behind_rollout(project: &str) -> Fixture {
    let at = applied(project);
    commit(&at, shop(11, 1)).run("apply DIR").ok();
    commit(&at, shop(11, 2)).write(&format!("{project}/free.json"), "[1]");
    at
}

fn await_version(at: &Fixture, version: u64) {
    until("the waiting document is published", || at.cluster.version(&at.environment) == version);
}

#[test]
fn wait_applies_after_rollout_and_awaits_its_own() {
    let at = behind_rollout("patient");
    let late = at.run("apply DIR --wait-for 1s --output json");
    let told: Value = serde_json::from_str(&late.stderr).unwrap();
    assert_eq!((late.code, &told["undone"][0]["changes"]), (11, &json!(["document"])), "{late:#?}");

    at.write("plan.json", at.run("plan DIR --output json").stdout);
    let said = waiting(&at, "apply --plan DIR/plan.json", || {
        at.finish_rollout();
        await_version(&at, 3);
        at.finish_rollout();
    });
    assert!(said.ok().contains("done: all regions serve patient/live version 3"));
}

#[test]
fn wait_plans_directory_again_and_fails_with_its_rollout() {
    let at = behind_rollout("failing");
    let mut document = shop(11, 2);
    document["cart"]["enabled"] = false.into();
    let said = waiting(commit(&at, document), "apply DIR", || {
        at.run("flag disable ENV cart --now --reason INC-1").ok();
        at.finish_rollout();
        await_version(&at, 5);
        at.run("rollout abort ENV --reason wrong").ok();
    });
    assert!(said.code == 13 && said.stderr.contains("version 5 was aborted in stage 1 of 2"), "{said:#?}");
}

#[test]
fn wait_lets_queue_go_first_and_keeps_its_change() {
    let at = behind_rollout("queued");
    at.run("flag disable ENV cart --queue").ok();
    let said = waiting(&at, "apply DIR", || {
        at.finish_rollout();
        await_version(&at, 3);
        at.finish_rollout();
        await_version(&at, 4);
        at.finish_rollout();
    });
    assert!(said.code == 0 && said.stdout.contains("entry/cart: it stays off"), "{said:#?}");
}

#[test]
fn wait_checks_document_against_end_of_rollout() {
    let entries = |count: u32| (0..count).map(|number| (format!("k{number}"), json!(1))).collect::<Value>();
    let at = Fixture::staged("shrunk", "json", &entries(40).to_string());
    commit(&at, entries(20)).run("apply DIR --accept removed,changed --reason closed").ok();
    commit(&at, entries(19)).write("shrunk/free.json", "[1]");
    at.says("plan DIR", 2, &["needs --accept"]);
    at.write("plan.json", at.run("plan DIR --output json").stdout);
    let said = waiting(&at, "apply --plan DIR/plan.json", || {
        at.finish_rollout();
        await_version(&at, 3);
        at.finish_rollout();
    });
    said.ok();
}

#[test]
fn wait_never_plans_saved_plan_again() {
    let at = behind_rollout("saved");
    at.write("plan.json", at.run("plan DIR --over cart --output json").stdout);
    let said = waiting(&at, "apply --plan DIR/plan.json", || {
        at.run("flag disable ENV cart --now --reason INC-1").ok();
        at.finish_rollout();
    });
    assert!(said.code == 4 && said.stderr.contains("is at version 4, no longer at 2"), "{said:#?}");
}

/// The waiting commit has the change that the later one reverts.
#[test]
fn wait_yields_to_later_apply() {
    let at = behind_rollout("ordered");
    let said = waiting(&at, "apply DIR", || _ = commit(&at, shop(10, 1)).run("apply DIR").ok());
    assert!(said.code == 4 && said.stderr.contains("ordered/live got version 3 while"), "{said:#?}");
    assert_eq!(at.served(), shop(10, 1));
}

#[test]
fn wait_does_not_bring_back_what_operator_aborted() {
    let at = behind_rollout("stopped");
    let said = waiting(&at, "apply DIR", || _ = at.run("rollout abort ENV --reason wrong").ok());
    assert!(said.code == 5 && said.stderr.contains("wrong"), "{said:#?}");
}
