//! Pins and the history of objects, as two operators meet them with `publish`, `rollback` and `flag`.

use serde_json::{Value, json};

use super::support::{Fixture, Team};

const KILL: &str = "flag disable ENV cart --now --reason INC-812";
const NO_PINS: [&str; 0] = [];

#[test]
fn publish_stops_at_emergency_switch_of_another_operator() {
    let team = Team::new("pins-publish");
    team.bob.run(KILL).ok();
    let refused = team.ann.publish(11, 1, "").fails(4, &["pins-publish-bob", "INC-812", "--keep-pins"]);
    team.ann.publish(11, 1, "--dry-run --output json").fails(4, &["object-conflict", "pin/stops"]);
    team.ann.run("pin list").says(&["pins-publish/live", "entry/cart", "pins-publish-bob", "INC-812"]);
    team.ann.run("rollout status ENV").says(&["pinned: ", "INC-812"]);

    team.ann.publish(11, 1, "--keep-pins").says(&["pin/kept"]);
    assert_eq!(team.cart_and_price(), (false, 11));
    assert_eq!(team.pins(), ["entry/cart off"]);

    let advice = refused.trim_end().rsplit_once("add: ").unwrap().1;
    let published = team.ann.publish(12, 1, &format!("{advice} --output json")).json();
    assert_eq!(published["pins"][0]["effect"], "undone");
    assert_eq!(published["warnings"][0]["rule"], "pin/ended");
    assert_eq!(team.cart_and_price(), (true, 12));
    assert_eq!(team.pins(), NO_PINS);
    team.ann.publish(13, 1, "--over entry/cart").says(&["pin/unused"]);
}

#[test]
fn own_old_file_is_refused_until_it_names_the_version() {
    let team = Team::new("pins-own");
    let version = team.ann.json("flag disable ENV cart")["version"].take();
    team.ann.publish(13, 1, "").fails(4, &["--over entry/cart"]);
    assert!(team.ann.run("get ENV").stderr.contains(&format!("--expect-version {version}\n")));
    team.ann.publish(13, 1, &format!("--expect-version {version}")).says(&["pin/ended", "entry/cart"]);
    assert_eq!(team.cart_and_price(), (true, 13));
}

#[test]
fn file_catches_up_with_a_disabled_flag_by_giving_it_to_nobody() {
    let at = Fixture::empty("pins-nobody");
    let publish = |state: &str, default: &str| {
        let cart = json!({"state": state, "variants": {"on": true, "off": false}, "defaultVariant": default});
        at.write("flags.json", json!({"flags": {"cart": cart}}));
        at.run(&format!("publish ENV {} --format flagd", at.path("flags.json").display()))
    };
    publish("ENABLED", "on").ok();
    at.run("flag disable ENV cart").ok();
    publish("ENABLED", "on").fails(4, &["--over flag/cart"]);
    publish("DISABLED", "off").fails(4, &["--over flag/cart"]);
    publish("ENABLED", "off").ok();
    at.run("pin list ENV").says(&["no pins"]);

    // The file from before the disabling has not caught up, although it gives the flag to nobody.
    at.run("flag disable ENV cart").ok();
    publish("ENABLED", "off").fails(4, &["--over flag/cart"]);
}

#[test]
fn daily_edits_of_a_flag_keep_one_pin_and_give_no_warning() {
    let team = Team::new("pins-daily");
    for (operator, price) in [(&team.ann, 11), (&team.bob, 12), (&team.ann, 10), (&team.bob, 13)] {
        let said =
            operator.with_file("object set ENV FILE --merge", &json!({"entry/shop": {"price": price}})).ok();
        assert!(!said.contains("warning"), "{said}");
    }
    assert_eq!(team.pins(), ["entry/shop by_hand"]);
    team.ann.publish(14, 2, "").fails(4, &["pins-daily-bob", "entry/shop"]);
    team.ann.publish(14, 2, "--keep-pins").fails(4, &["pins-daily-bob", "entry/shop"]);
    team.ann.publish(10, 2, "--keep-pins").says(&["pin/kept", "title 1 → 2"]);
    assert_eq!(team.served()["shop"], json!({"price": 13, "title": 2}));
    team.ann.publish(10, 2, "--keep-pins").says(&["unchanged"]);
    team.ann.publish(13, 3, "").ok();
    assert_eq!(team.pins(), NO_PINS);
}

#[test]
fn edits_past_the_bound_hold_the_whole_document() {
    let team = Team::new("pins-bound");
    // The first write exceeds the pins of one write, and the others those of an environment.
    for (batches, size) in [(1, 501), (3, 400)] {
        let before = team.served();
        for batch in 0..batches {
            let added =
                (0..size).map(|n| (format!("entry/k{size}-{batch}-{n:03}"), json!(n))).collect::<Value>();
            team.bob.with_file("object set ENV FILE", &added).ok();
        }
        let listed = team.pins();
        let mut file = team.served();
        let unpinned =
            |name: &&String| before.get(name).is_none() && !listed.contains(&format!("entry/{name} by_hand"));
        let name = file.as_object().unwrap().keys().find(unpinned).unwrap().clone();
        file[name] = "stale".into();
        team.ann.with_file("publish ENV FILE", &file).fails(4, &["more flags were edited"]);
        team.ann.with_file("publish ENV FILE", &team.served()).ok();
        assert_eq!(team.pins(), NO_PINS);
    }
}

#[test]
fn keep_pins_that_gives_the_running_rollout_is_unchanged() {
    let team = Team::staged("pins-keep-repeat");
    team.bob.run(KILL).ok();
    team.ann.publish(11, 1, "--keep-pins").says(&["published", "version 3"]);
    team.ann.publish(11, 1, "--keep-pins").says(&["unchanged", "version 3", "pin/kept"]);
}

#[test]
fn repeated_kill_switch_gets_no_advice_that_switches_on() {
    let team = Team::new("pins-kill-again");
    team.bob.run("flag disable ENV cart").ok();
    team.ann.run("rollback ENV").ok();
    assert_eq!(team.pins(), ["entry/cart taken_back"]);
    assert_eq!(team.bob.json(KILL)["warnings"], serde_json::json!([]));
    assert_eq!(team.pins(), ["entry/cart off"]);
}

#[test]
fn pin_ends_by_name() {
    let team = Team::new("pins-end");
    team.bob.run(KILL).ok();
    team.ann.run("flag enable ENV cart").ok();
    assert_eq!(team.pins(), ["entry/cart by_hand"]);

    team.bob.run(KILL).ok();
    team.ann.run("pin remove ENV shop --reason closed").fails(3, &["shop", "meridian pin list"]);
    team.ann.run("pin remove ENV cart --reason closed").says(&["0 pins left"]);
    assert_eq!(team.cart_and_price(), (false, 10));
    team.ann.publish(11, 1, "").ok();

    team.bob.run(KILL).ok();
    team.ann.run("pin remove ENV --all --reason closed").ok();
    assert_eq!(team.ann.run("pin list ENV").ok(), "no pins\n");
}

#[test]
fn rollback_leaves_a_disabled_flag_off() {
    let team = Team::new("pins-rollback");
    team.ann.publish(11, 1, "").ok();
    team.bob.run("flag disable ENV cart").ok();
    team.ann.run("rollback ENV --to 1 --expect-version 3").says(&["back to 1", "pin/kept", "entry/cart"]);
    team.bob.run("rollback ENV --to 1").says(&["unchanged", "pin/kept"]);
    assert_eq!(team.cart_and_price(), (false, 10));
    team.bob.run("rollback ENV --to 1 --over cart").ok();
    assert_eq!(team.cart_and_price(), (true, 10));
}

#[test]
fn rollback_undoes_a_disabling_that_is_the_last_change() {
    for (project, option, expected) in
        [("pins-undo", "", (true, 11)), ("pins-undo-keep", " --keep-pins", (false, 10))]
    {
        let team = Team::new(project);
        team.ann.publish(11, 1, "").ok();
        team.bob.run(KILL).ok();
        team.ann.run(&format!("rollback ENV{option}")).says(&["INC-812"]);
        assert_eq!(team.cart_and_price(), expected);
    }
}

#[test]
fn aborted_change_does_not_return_with_another() {
    let team = Team::staged("pins-abort");
    team.ann.publish(0, 1, "").ok();
    assert_eq!(team.bob.json("rollout abort ENV --reason free")["state"], "aborted");
    assert_eq!(team.pins(), ["entry/shop taken_back"]);
    let mut with_banner = Team::document(0, 1);
    with_banner["banner"]["enabled"] = true.into();
    let publish =
        |options| team.ann.with_file(&format!("publish ENV FILE --format json {options}"), &with_banner);
    publish("").fails(5, &["free", "pins-abort-bob", "add: --again"]);
    publish("--again --dry-run").ok();
    publish("--keep-pins").ok();
    assert_eq!(team.cart_and_price(), (true, 10));
    assert_eq!(team.served()["banner"]["enabled"], true);
}

#[test]
fn rollback_to_an_earlier_aborted_version_needs_again() {
    let team = Team::staged("pins-aborted");
    for price in [666, 777] {
        team.ann.publish(price, 1, "").ok();
        team.ann.run("rollout abort ENV --reason bad").ok();
    }
    team.ann.run("rollback ENV --to 2").fails(5, &["--again"]);
    team.ann.run("rollback ENV --to 2 --again").ok();
    assert_eq!(team.cart_and_price(), (true, 666));
}

#[test]
fn kill_switch_outlasts_abort_and_late_rollback() {
    let team = Team::staged("pins-late");
    team.ann.publish(11, 1, "").ok();
    team.admin.run(KILL).ok();
    team.ann.run("rollout abort ENV --reason alert").says(&["aborted in stage 1"]);
    team.bob.run("rollback ENV --output json").fails(4, &["rollout-moved"]);
    assert_eq!(team.cart_and_price(), (false, 10));
    assert!(team.pins().contains(&"entry/cart off".to_owned()));
}

#[test]
fn staged_enable_ends_the_pin_only_when_it_is_done() {
    let team = Team::staged("pins-enable");
    team.bob.run(KILL).ok();
    team.ann.run("flag enable ENV cart").ok();
    team.ann.run("pin list ENV").says(&["until version 3 is rolled out"]);
    team.ann.run("rollout abort ENV --reason still-broken").ok();
    assert!(team.pins().contains(&"entry/cart off".to_owned()));
    team.ann.publish(11, 1, "").fails(4, &["INC-812"]);

    team.ann.run("flag enable ENV cart --again").ok();
    team.finish_rollout();
    assert_eq!(team.pins(), ["entry/cart by_hand"]);
}

#[test]
fn publisher_needs_a_reason_for_a_laxer_policy() {
    let team = Team::staged("pins-policy");
    team.admin.run("rollout policy set lax --stages solo --bake 1h --guard off").ok();
    let refused = team.ann.publish(11, 1, "--rollout lax");
    assert!(refused.code != 0 && refused.stderr.contains("--reason"), "{refused:#?}");
    team.ann.publish(11, 1, "--rollout lax --reason agreed").ok();
}

#[test]
fn flag_history_finds_each_flag_of_a_large_change() {
    let team = Team::new("pins-history");
    let names = (0..80).map(|number| format!("step-{number:02}")).collect::<Vec<_>>();
    let added =
        names.iter().map(|name| (format!("entry/{name}"), json!({"enabled": true}))).collect::<Value>();
    team.ann.with_file("object set ENV FILE", &added).ok();
    team.bob.run(&format!("flag disable ENV {} --message incident", names.join(" "))).ok();
    team.ann.run("flag enable ENV banner").ok();

    let history = team.ann.json("flag history ENV step-79");
    assert_eq!(history["id"], "entry/step-79");
    let releases = history["releases"].as_array().unwrap();
    let rows =
        releases.iter().map(|it| json!([it["version"], it["change"], it["origin"]])).collect::<Value>();
    assert_eq!(rows, json!([[3, "off", "objects"], [2, "added", "objects"]]));
    let newest = team.ann.run("flag history ENV step-79 --limit 1").says(&["pins-history-bob", "incident"]);
    assert_eq!(newest.lines().count(), 2);
    team.ann.run("flag history ENV step-80").fails(3, &["step-80"]);

    let releases = team.ann.json("history ENV")["releases"].take();
    assert_eq!((&releases[1]["changed_total"], &releases[3]["origin"]), (&json!(80), &json!("publish")));
}

#[test]
fn enable_names_only_the_kill_switch_of_a_colleague() {
    let team = Team::new("pins-colleague");
    team.bob.run(KILL).ok();
    assert_eq!(team.bob.json("flag enable ENV cart")["warnings"], json!([]));
    team.bob.run(KILL).ok();
    team.ann.run("flag enable ENV cart").says(&["pin/ended", "pins-colleague-bob", "INC-812"]);
}

#[test]
fn list_set_keeps_the_ids_that_were_changed_by_hand() {
    for (project, has_source) in [("pins-list", false), ("pins-list-git", true)] {
        let team = Team::new(project);
        if has_source {
            team.write("ENV.json", Team::document(11, 1));
            team.run("apply DIR").ok();
        }
        let list = |command: &str, ids: &[std::ops::Range<u32>]| {
            team.write(
                ".ids",
                ids.iter().cloned().flatten().map(|id| format!("u{id}\n")).collect::<String>(),
            );
            team.run(&command.replacen("ENV", "ENV blocked DIR/.ids", 1))
        };
        list("list set ENV", &[0..5_000, 9_000..9_001]).ok();
        list("list set ENV", &[1..5_000, 9_000..9_001]).ok();
        for added in [[10_000..11_500, 0..1], [11_500..11_600, 0..1], [11_600..13_000, 0..1]] {
            list("list add ENV --message INC-812", &added).ok();
        }
        list("list remove ENV", &[9_000..9_001, 1..2]).ok();

        list("list set ENV", &[0..1, 2..5_000, 10_001..13_000]).fails(4, &["INC-812", "--over list/blocked"]);
        list("list set ENV", &[0..5_000, 10_000..13_000]).fails(4, &["--keep-pins"]);
        list("list set ENV --keep-pins", &[0..5_001, 9_000..9_001]).says(&["1 added, 0 removed", "pin/kept"]);
        list("list set ENV --keep-pins", &[0..5_001, 9_000..9_001]).says(&["0 added, 0 removed, 8000 in"]);
        list("list set ENV", &[0..1, 3..5_001, 10_000..13_001]).says(&["1 added, 1 removed"]);
        list("list set ENV", &[0..5_001, 10_001..13_001]).says(&["2 added, 1 removed"]);
    }
}
