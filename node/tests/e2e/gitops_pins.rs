//! `plan`, `apply` and `drift` beside emergency changes.

use std::fs;

use serde_json::{Value, json};

use crate::support::Fixture;

pub(super) fn shop(price: u32, title: u32) -> Value {
    json!({"cart": {"enabled": true}, "shop": {"price": price, "title": title}})
}

/// An environment whose source is its directory, at version 1.
pub(super) fn applied(project: &str) -> Fixture {
    let at = Fixture::staged(project, "json", &shop(10, 1).to_string());
    assert_eq!(commit(&at, shop(10, 1)).run("apply DIR").ok(), "");
    at
}

pub(super) fn commit(at: &Fixture, document: Value) -> &Fixture {
    at.write("ENV.json", document);
    at
}

fn without_cart(mut document: Value) -> Value {
    document["cart"]["enabled"] = false.into();
    document
}

fn pins(at: &Fixture) -> Vec<Value> {
    let drift: Value = serde_json::from_str(&at.run("drift DIR --output json").stdout).unwrap();
    let all = [&drift["other_pins"], &drift["environments"][0]["pins"], &drift["lists"][0]["pins"]];
    all.into_iter().filter_map(Value::as_array).flatten().map(|pin| pin["id"].clone()).collect()
}

#[test]
fn aborted_value_stops_later_commits_until_it_is_corrected() {
    let at = applied("aborted");
    commit(&at, shop(0, 1)).run("apply DIR").ok();
    at.run("rollout abort ENV --reason free").ok();
    commit(&at, shop(0, 2)).says("plan DIR", 2, &["entry/shop", "free", "needs --again"]);
    at.run("apply DIR --output json").fails(5, &["reverted-before", "free"]);
    commit(&at, shop(12, 2)).run("apply DIR").ok();
}

#[test]
fn rollback_without_policy_stops_next_apply() {
    let at = applied("rolled");
    at.run("rollout use ENV now").ok();
    commit(&at, shop(0, 1)).run("apply DIR").ok();
    at.run("rollback ENV --message free").ok();
    at.run("apply DIR").fails(5, &["free", "--again"]);
    at.says("apply DIR --over shop", 0, &["version 4"]);
}

#[test]
fn git_revert_aborts_rollout_whatever_else_is_refused() {
    let at = applied("undo");
    commit(&at, shop(0, 1)).run("apply DIR").ok();
    commit(&at, shop(10, 1)).says("plan DIR", 2, &["undo/live: aborts the rollout of version 2\n"]);
    at.write("undo/broken.json", "{");
    at.says("apply DIR", 5, &["aborted the rollout of undo/live version 2"]);
    assert_eq!((at.served(), pins(&at)), (shop(10, 1), vec![]));
    fs::remove_file(at.path("undo/broken.json")).unwrap();

    // The same commit needs no `--again`, and a revert may come with another change.
    commit(&at, shop(0, 1)).says("apply DIR", 0, &["version 4"]);
    at.write("plan.json", commit(&at, shop(10, 2)).run("plan DIR --output json").stdout);
    at.says("apply --plan DIR/plan.json", 0, &["aborted the rollout of undo/live version 4", "published"]);
    assert_eq!(at.run("apply --plan DIR/plan.json").ok(), "");

    at.run("flag disable ENV cart --now --reason INC-1").ok();
    commit(&at, shop(10, 1)).says("apply DIR", 0, &["aborted the rollout of undo/live version 6"]);
    assert_eq!((at.served(), pins(&at)), (without_cart(shop(10, 1)), vec![json!("entry/cart")]));
}

#[test]
fn rollout_of_change_by_hand_is_not_aborted() {
    let at = applied("foreign");
    at.run("flag disable ENV cart").ok();
    commit(&at, shop(10, 2)).run("apply DIR --over cart").fails(4, &["has a running rollout of version 2"]);
}

#[test]
fn id_added_by_hand_stops_its_environment_with_its_document() {
    let at = applied("listed");
    at.run("rollout use ENV now").ok();
    fs::create_dir(at.path("ENV.lists")).unwrap();
    at.write("ENV.lists/b.txt", "1\n2\n3\n");
    at.run("apply DIR").ok();
    at.write(".id", "7");
    at.run("list add ENV b DIR/.id").ok();
    commit(&at, shop(10, 2)).write("listed/other.json", "[1]");
    at.says("plan DIR", 2, &["needs --over list/b"]);
    at.run("apply DIR")
        .fails(4, &["--over list/b", "listed/live: list/b, document\n  listed/other: document"]);

    let skipped = at.run("apply DIR --keep-going --output json");
    assert!(skipped.code == 4 && skipped.stdout.contains(r#""environment":"other""#), "{skipped:#?}");
    let told: Value = serde_json::from_str(&skipped.stderr).unwrap();
    assert_eq!(told["error"]["reason"], "object-conflict");
    assert_eq!(told["undone"].as_array().unwrap().len(), 1);
    assert_eq!(told["undone"][0]["changes"], json!(["list/b", "document"]));
    assert_eq!(at.served(), shop(10, 1));

    at.write("ENV.lists/b.txt", "1\n2\n3\n7\n");
    at.says("apply DIR", 0, &["the pin of list/b has ended"]);
    at.write("ENV.lists/b.txt", "1\n2\n3\n");
    at.says("apply DIR", 0, &["1 removed"]);
    at.run("list add ENV b DIR/.id").ok();
    at.says("apply DIR --over b", 0, &["1 removed"]);
}

#[test]
fn only_agreement_of_files_ends_kill_switch() {
    let at = applied("agreed");
    at.run("rollout use ENV now").ok();
    at.run("flag disable ENV cart --message INC-1").ok();
    at.write(".fix", without_cart(shop(10, 2)));
    at.run("publish ENV DIR/.fix --format json").ok();
    at.keeps("apply DIR", &["entry/cart: it stays off", "INC-1"]);

    commit(&at, without_cart(shop(10, 2))).says("plan DIR", 0, &["other pins: entry/cart (off)"]);
    at.says("apply DIR", 0, &["the pin of entry/cart has ended"]);
    commit(&at, shop(10, 2)).says("apply DIR", 0, &["version 4"]);
}

#[test]
fn kill_switch_outlasts_aborted_apply_over_it() {
    let at = applied("outlast");
    at.run("flag disable ENV cart --now --reason INC-1").ok();
    at.run("apply DIR --over cart").ok();
    at.run("rollout abort ENV --reason early").ok();
    at.keeps("apply DIR --again", &["entry/cart: it stays off", "INC-1"]);
    assert_eq!(at.served(), without_cart(shop(10, 1)));
}

#[test]
fn commit_that_switches_a_flag_on_is_not_dropped_for_a_disabling() {
    for (project, edits) in [("launch", &["disable"][..]), ("launch-tried", &["enable", "disable"])] {
        let at = applied(project);
        at.run("rollout use ENV now").ok();
        commit(&at, without_cart(shop(10, 1))).run("apply DIR").ok();
        for edit in edits {
            at.run(&format!("flag {edit} ENV cart")).ok();
        }
        commit(&at, shop(10, 1)).run("apply DIR").fails(4, &["--over entry/cart"]);
    }
}

#[test]
fn first_apply_keeps_earlier_edits() {
    let name = "a $(b)";
    let at = Fixture::staged("first", "json", &json!({name: 1}).to_string());
    at.run("rollout use ENV now").ok();
    at.write(".edit", json!({format!("entry/{name}"): 2}));
    at.run("object set ENV DIR/.edit").ok();
    commit(&at, json!({name: 1})).says("plan DIR", 0, &["the pinned change stays"]);
    commit(&at, json!({name: 3})).says(
        "plan DIR",
        2,
        &["by hand in version 2", "needs --over 'entry/a $(b)'\n"],
    );
    at.run("apply DIR").fails(4, &["--over 'entry/a $(b)'"]);
    commit(&at, json!({name: 2, "c": 1})).says("apply DIR", 0, &["c: added, 1"]);
}

#[test]
fn git_owns_some_flags_while_people_edit_others() {
    let at = applied("shared");
    at.admin.with_file("object set ENV FILE", &json!({"entry/chat": true})).ok();
    commit(&at, shop(11, 1)).says("plan DIR --check", 0, &["shop: price 10 → 11", "stay whatever these"]);
    at.finish_rollout();
    at.says("apply DIR", 0, &["shop: price 10 → 11"]);
    at.finish_rollout();
    at.admin.with_file("object set ENV FILE --now --reason slow", &json!({"entry/chat": false})).ok();
    at.says("plan DIR", 0, &["entry/chat"]);
    at.run("apply DIR").ok();
    assert_eq!(["drift DIR --keep-pins", "drift DIR"].map(|line| at.run(line).code), [0, 2]);
    assert_eq!((&at.served()["chat"], &at.served()["shop"]["price"]), (&json!(false), &json!(11)));
    let mut conflict = shop(11, 1);
    conflict["chat"] = "soon".into();
    commit(&at, conflict).run("apply DIR --keep-pins").fails(4, &["entry/chat"]);
    assert_eq!(at.run("drift DIR --keep-pins").code, 2);
}

#[test]
fn object_with_two_pins_is_listed_once() {
    let at = applied("two-pins");
    let edit = json!({"entry/cart": {"enabled": true, "limit": 3}});
    at.admin.with_file("object set ENV FILE --now --reason slow", &edit).ok();
    at.run("flag disable ENV cart --now --reason broken").ok();
    assert_eq!(pins(&at), ["entry/cart", "entry/cart"]);
    let mut conflict = shop(10, 1);
    conflict["cart"]["limit"] = 4.into();
    commit(&at, conflict);
    for command in ["plan DIR", "drift DIR"] {
        let text = at.run(command).stdout;
        let pinned = text.lines().filter(|line| line.trim_start().starts_with("pinned ")).collect::<Vec<_>>();
        assert!(matches!(pinned[..], [line] if line.contains("slow") && line.contains("broken")), "{text}");
    }
    assert_eq!(at.run("plan DIR").stdout.matches("needs --over entry/cart").count(), 1);
    at.run("apply DIR --over entry/cart").ok();
}

#[test]
fn advice_of_staged_write_puts_the_pinned_change_back() {
    for (project, is_rolled_out) in [("way-back-during", false), ("way-back-after", true)] {
        let at = applied(project);
        let colleague = at.operator(&format!("{project}-bob --role publisher --project {project}"));
        commit(&at, shop(11, 1)).run("apply DIR").ok();
        colleague.run("rollout abort ENV --reason INC-812").ok();
        let output = at.run("apply DIR --again");
        let said = output.stdout + &output.stderr;
        let warning = said.lines().find(|line| line.ends_with("(pin/ended)")).expect(&said);
        let advice = warning.split('`').filter_map(|it| it.strip_prefix("meridian ")).collect::<Vec<_>>();
        if is_rolled_out {
            at.finish_rollout();
        }
        assert_eq!(at.served()["shop"]["price"], 11);
        at.run(advice[usize::from(is_rolled_out)]).ok();
        assert_eq!(at.served()["shop"]["price"], 10);
    }
}

#[test]
fn saved_plan_is_outdated_by_a_change_of_what_matched_but_not_by_a_stop() {
    let at = applied("matched");
    at.write("matched/project.toml", r#"rollout = { live = "now" }"#);
    fs::create_dir(at.path("ENV.lists")).unwrap();
    at.write("ENV.lists/b.txt", "1");
    at.run("apply DIR").ok();
    let apply = "apply --plan DIR/plan.json --wait";
    for change in ["flag stop ENV cart --now --reason INC-1", "flag resume ENV cart"] {
        at.write("plan.json", at.run("plan DIR --output json").ok());
        at.run(change).ok();
        at.run(apply).ok();
    }

    at.write("plan.json", at.run("plan DIR --output json").ok());
    at.write("ENV.lists/b.txt", "1\n2");
    at.write("matched/project.toml", r#"rollout = { live = "slow" }"#);
    commit(&at, shop(0, 1)).run("apply DIR").ok();
    at.run(apply).fails(4, &["no longer at 3", "list b of matched/live has changed", "another policy"]);
    at.finish_rollout();
    at.run(apply).fails(4, &["no longer at 3"]);
}

#[test]
fn saved_plan_is_outdated_by_a_change_of_a_limit_or_policy_that_matched() {
    let at = applied("settings");
    let set = |rate: u32, bake: &str| {
        at.write(
            "settings/project.toml",
            format!("limit = {{ requests_per_second = {rate}.1, burst = 900 }}"),
        );
        at.write("rollouts.toml", format!("[settings]\nstages = ['solo']\nbake = '{bake}'"));
        at.run("apply DIR").ok();
    };
    set(900, "20m");
    at.write("plan.json", at.run("plan DIR --output json").ok());
    let apply = "apply --plan DIR/plan.json";
    at.run(apply).ok();
    set(800, "20m");
    at.run(apply).fails(4, &["the limit of settings was changed"]);
    set(900, "10m");
    at.run(apply).fails(4, &["policy settings was changed"]);
    let publisher = at.run("operator create settings-ci --role publisher --project settings").ok();
    at.run(&format!("{apply} --token {}", publisher.trim())).ok();
}

#[test]
fn rolled_back_order_of_the_top_level_stays_until_git_has_it() {
    let good = r#"{"/admin":"deny","/":"allow"}"#;
    let at = Fixture::staged("top-order", "json", good);
    at.run("rollout use ENV now").ok();
    at.write("ENV.json", r#"{"/":"allow","/admin":"deny"}"#);
    at.run("apply DIR").ok();
    at.run("rollback ENV").ok();
    at.run("apply DIR").fails(5, &["--again"]);
    assert_eq!(at.run("get ENV").ok(), good);
    at.write("ENV.json", good);
    at.run("apply DIR").ok();
    assert!(pins(&at).is_empty());
}
