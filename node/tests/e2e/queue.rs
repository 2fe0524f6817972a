//! Changes of flags that wait for a running rollout.

use serde_json::{Value, json};

use super::schedules::in_seconds;
use super::support::{Fixture, Process, Team, file, until};

/// Version 2, with the price 11, is in its first stage.
fn rolling_out(project: &str) -> Team {
    let team = Team::staged(project);
    team.ann.publish(11, 1, "").ok();
    team
}

/// Returns when the change is queued.
fn queue_and_wait(team: &Team, line: &str) -> Process {
    let mut waiting = team.bob.start(&format!("{line} --queue --wait stage"));
    assert!(waiting.line().unwrap().starts_with("queued behind version 2"));
    waiting
}

fn queue(team: &Team) -> Vec<Value> {
    team.ann.json("queue list ENV")["queue"].as_array().unwrap().clone()
}

#[test]
fn queue_makes_one_release_of_its_mitigations_and_then_one_of_the_rest() {
    let team = rolling_out("queue-one");
    team.bob
        .run("flag disable ENV cart --queue --dry-run")
        .says(&["valid: would be queued behind version 2"]);
    assert_eq!(team.bob.run("queue list ENV").ok(), "no change is queued\n");

    let waiting = queue_and_wait(&team, "flag disable ENV cart");
    team.ann
        .run("flag enable ENV banner --queue --message winter")
        .says(&["with 1 other change; begins in 120 min"]);
    team.ann.run("queue list").says(&["queue-one/live", "queue-one-bob", "entry/banner on", "winter"]);
    team.ann.run("rollout status ENV").says(&["queued by queue-one-bob"]);
    team.ann.run("status").says(&["queue-one/live has 2 queued changes"]);
    team.ann.with_file("object set ENV FILE --queue", &json!({"entry/limit": 1})).ok();
    assert_eq!(team.cart_and_price(), (true, 11));

    team.finish_rollout();
    let (code, said) = waiting.finish();
    assert!(code == 0 && said.contains("version 3"), "{said}");
    assert_eq!(team.cart_and_price(), (false, 11));
    assert_eq!(team.served()["banner"]["enabled"], false);
    team.finish_rollout();
    until("the rest is released", || team.served()["banner"]["enabled"] == true);
    assert_eq!(team.served()["limit"], 1);
    let newest = team.ann.json("flag history ENV cart")["releases"][0].take();
    assert_eq!((&newest["version"], &newest["origin"]), (&json!(3), &json!("queue")));
}

#[test]
fn edit_of_another_flag_passes_or_waits_without_an_option() {
    let team = rolling_out("queue-yield");
    team.bob.run("flag disable ENV cart").says(&["in all regions"]);
    assert_eq!(team.cart_and_price(), (false, 11));
    team.bob.run("flag enable ENV banner").says(&["queued behind version 2; begins in 120 min"]);
    let edit = json!({"entry/shop": {"price": 11, "title": 2}});
    let refused = team.bob.with_file("flag set ENV FILE", &edit).fails(4, &["version 2", "--queue", "--now"]);
    assert!(!refused.contains("--replace"), "{refused}");
    team.ann.run("rollout pause ENV --reason INC-1").ok();
    team.bob.run("flag enable ENV cart").fails(4, &["paused it", "--queue"]);
}

#[test]
fn edit_drops_an_earlier_one_that_would_undo_it() {
    let at = Fixture::empty("queue-order");
    for line in
        ["flag create ENV cart --format flagd --share 50", "rollout use ENV slow", "flag create ENV other"]
    {
        at.run(line).ok();
    }
    for line in ["flag allow ENV cart u-1", "flag allow ENV cart u-2"] {
        at.run(line).says(&["queued behind"]);
    }
    at.run("flag deny ENV cart u-1").says(&["in all regions", "would undo a later change"]);
    at.run("flag deny ENV cart u-9 --remove").says(&["unchanged", "stays in the queue"]);
}

#[test]
fn queued_correction_replaces_only_what_it_overwrites() {
    let at = Fixture::empty("queue-correction");
    for line in
        ["flag create ENV cart --format flagd --share 5", "rollout use ENV slow", "flag create ENV other"]
    {
        at.run(line).ok();
    }
    for line in ["flag ramp ENV cart 70", "flag allow ENV cart u-1"] {
        at.run(line).says(&["queued behind"]);
    }
    at.run("flag ramp ENV cart 7").says(&["queued behind", "in its place"]);
    assert_eq!(at.admin.json("queue list ENV")["queue"].as_array().unwrap().len(), 2);
}

#[test]
fn queue_without_a_rollout_makes_the_change_at_once() {
    let team = Team::new("queue-idle");
    let answer = team.bob.json("flag disable ENV cart --queue --wait");
    assert_eq!((&answer["version"], &answer["queued"]), (&json!(2), &Value::Null));
}

#[test]
fn kill_switch_that_changes_nothing_drops_a_queued_enable() {
    let team = rolling_out("queue-kill");
    let waiting = queue_and_wait(&team, "flag enable ENV banner");
    team.ann.run("flag disable ENV banner --now --reason INC-1").says(&["unchanged"]);
    let (code, said) = waiting.finish();
    assert_eq!(code, 13, "{said}");
    assert!(queue(&team).is_empty());
}

#[test]
fn abort_drops_the_changes_of_its_flags_and_lets_the_others_go_on() {
    let team = rolling_out("queue-abort");
    let waiting = queue_and_wait(&team, "flag enable ENV banner");
    let edit = json!({"entry/shop": {"price": 11, "title": 2}});
    let queued = team.bob.with_file("object set ENV FILE --queue --output json", &edit).json();
    assert_eq!((&queued["unchanged"], &queued["queued"]["others"]), (&json!(false), &json!(1)));
    team.ann.run("rollout abort ENV --reason bad").says(&["is dropped", "rolled entry/shop back"]);

    let (code, said) = waiting.finish();
    assert_eq!(code, 0, "{said}");
    let outcome =
        team.bob.run(&format!("outcome {} --output json", queued["queued"]["ticket"].as_str().unwrap()));
    assert!(outcome.stdout.contains("queue-dropped"), "{outcome:#?}");
    assert_eq!(team.served()["shop"], json!({"price": 10, "title": 1}));
    assert_eq!(team.served()["banner"]["enabled"], true);
}

#[test]
fn abort_leaves_the_queued_resume_of_another_flag() {
    let at = Fixture::empty("queue-stopped");
    for line in [
        "flag create ENV cart --format flagd --share 50",
        "flag stop ENV cart",
        &format!("flag resume ENV cart --at {}", in_seconds(3_600)),
        "rollout use ENV slow",
        "flag create ENV other",
        "rollout abort ENV --reason INC-1",
    ] {
        at.run(line).ok();
    }
    assert_eq!(at.admin.json("queue list ENV")["queue"].as_array().unwrap().len(), 1);
}

#[test]
fn removed_change_ends_its_wait_with_13() {
    let team = rolling_out("queue-remove");
    let late = team.bob.run("flag disable ENV cart --queue --wait-for 1ms");
    assert!(late.code == 11 && late.stderr.contains("meridian queue list"), "{late:#?}");
    let waiting = queue_and_wait(&team, "flag enable ENV banner");
    team.ann.run("queue remove ENV shop").fails(3, &["shop", "meridian queue list"]);
    team.ann.run("queue remove ENV banner").says(&["1 queued change left"]);
    assert_eq!(waiting.finish().0, 13);
    team.ann.run("queue remove ENV --all").says(&["0 queued changes left"]);
}

#[test]
fn queued_enable_names_the_kill_switch_and_outlasts_an_abort() {
    let team = Team::staged("queue-enable");
    let reformatted = file(format!("{:#}", Team::document(11, 1)));
    team.ann.run(&format!("publish ENV {} --format json", reformatted.path().display())).ok();
    team.bob.run("flag disable ENV cart --now --reason INC-812").ok();
    team.ann.run("flag enable ENV cart --queue").says(&["pin/ended", "queue-enable-bob", "INC-812"]);
    team.ann.run("rollout abort ENV --reason wrong").ok();
    until("the queue is released", || queue(&team).is_empty());
    assert_eq!(team.cart_and_price(), (true, 10), "{}", team.admin.run("audit tail").ok());
}

#[test]
fn undo_of_the_running_rollout_is_refused_with_the_abort() {
    let team = rolling_out("queue-undo");
    // Version 3 is the old document with this switch, and version 4 the new one.
    team.bob.run("flag disable ENV cart --now --reason INC-1").ok();
    for options in ["--to 1", "--to 1 --queue", "--to 3 --queue", "--to 1 --now --reason wrong"] {
        let refused = team.ann.run(&format!("flag rollback ENV shop {options}"));
        refused.fails(4, &["version 2 changes entry/shop", "hint: `meridian rollout abort queue-undo/live"]);
    }
    assert!(queue(&team).is_empty());
    let by_value =
        team.ann.with_file("object set ENV FILE", &json!({"entry/shop": {"price": 10, "title": 1}}));
    by_value.fails(4, &["--queue", "`meridian rollout abort queue-undo/live"]);

    // The rollout does not carry the switch.
    team.bob.run("flag rollback ENV cart --to 1 --queue --dry-run").ok();
    for (price, is_undo) in [(10, true), (12, false)] {
        let edit = json!({"entry/shop": {"price": price, "title": 1}});
        let answer = team.bob.with_file("object set ENV FILE --queue --dry-run --output json", &edit).json();
        assert_eq!(answer["warnings"].to_string().contains("queue/undoes"), is_undo, "{answer}");
    }
}
