//! A stop leaves what people have written alone, and only a resume or a deletion ends it.

use serde_json::{Value, json};

use super::support::{Fixture, Team};

/// A flagd environment without stages, in which `limit` gives 100.
fn with_limit(project: &str) -> Fixture {
    let shop = Fixture::empty(project);
    shop.run("flag create ENV limit --format flagd --value 100").ok();
    shop.run("flag create ENV banner --value Hello").ok();
    shop
}

fn limit(shop: &Fixture) -> Value {
    shop.run("flag try ENV limit --output json").json()["published"]["value"].take()
}

fn authored(shop: &Fixture) -> Value {
    serde_json::from_str::<Value>(&shop.run("flag get ENV limit").ok()).unwrap()["flag/limit"].take()
}

#[test]
fn other_commands_name_the_resume_instead_of_ending_a_stop() {
    let team = Team::new("authored-ends");
    team.bob.run("flag stop ENV cart").ok();
    let resume = format!("`meridian flag resume {} entry/cart`", team.environment);
    for line in
        ["flag enable ENV cart", "pin remove ENV cart --reason tidy", "pin remove ENV --all --reason tidy"]
    {
        team.ann.run(line).fails(4, &[&resume]);
    }
    team.ann.publish(11, 1, "--over cart").fails(4, &[&resume]);
    assert_eq!(team.cart_and_price(), (false, 10));

    // With another pin, `--over` has a meaning that leaves the stop alone.
    team.bob.with_file("flag set ENV FILE --merge", &json!({"entry/cart": {"note": "slow"}})).ok();
    team.ann.publish(11, 1, "--over cart").says(&["pin/kept"]);
    assert_eq!(team.cart_and_price(), (false, 11));
    team.ann.run("flag resume ENV cart").ok();
    assert_eq!(team.served(), Team::document(11, 1));
}

#[test]
fn texts_that_are_saved_during_a_stop_never_keep_it() {
    let shop = with_limit("authored-saved");
    let before = shop.served();
    shop.run("flag stop ENV limit --value 5").ok();
    assert_eq!(authored(&shop), before["flags"]["limit"]);
    shop.write("file", shop.run("get ENV").ok());
    shop.write("flag", json!({"flag/limit": shop.served()["flags"]["limit"]}));
    shop.run("publish ENV DIR/file --format flagd").says(&["unchanged"]);
    shop.run("flag set ENV DIR/flag").says(&["unchanged"]);
    shop.run("flag resume ENV limit").ok();
    assert_eq!(shop.served(), before);

    shop.run("flag disable ENV limit").ok();
    for line in ["publish ENV DIR/file --format flagd --over limit", "flag set ENV DIR/flag"] {
        shop.run(line).fails(5, &["was saved while flag/limit was stopped"]);
    }
}

#[test]
fn rollback_to_a_version_of_an_ended_stop_serves_its_rules() {
    let shop = with_limit("authored-ended");
    shop.run("flag stop ENV limit --value 5").ok();
    shop.run("flag value ENV limit 200").ok();
    shop.run("flag resume ENV limit").ok();
    for line in ["rollback ENV --to 3", "flag rollback ENV limit --to 3"] {
        assert_eq!(limit(&shop), 200);
        shop.run(line).ok();
        assert_eq!(limit(&shop), 100, "{line}");
        assert!(!shop.served().to_string().contains("meridianStop"), "{line}");
        shop.run("flag value ENV limit 200").ok();
    }
}

#[test]
fn flag_that_was_deleted_during_its_stop_does_not_come_back_on() {
    let ways =
        ["rollback ENV", "rollback ENV --to 2", "flag rollback ENV limit", "flag rollback ENV limit --to 2"];
    for (number, line) in ways.into_iter().enumerate() {
        let shop = with_limit(&format!("authored-deleted-{number}"));
        shop.run("flag stop ENV limit --value 5").ok();
        shop.run("flag delete ENV limit").ok();
        shop.run(line).ok();
        assert_eq!(limit(&shop), 5, "{line}");
        shop.run("rollback ENV --to 1").ok();
        assert_eq!(limit(&shop), 5, "{line}");
        shop.run("flag enable ENV limit").ok();
        assert_eq!(limit(&shop), 100, "{line}");
    }
}

#[test]
fn change_that_a_stop_hides_is_a_version_of_its_own() {
    for (number, line) in ["rollback ENV", "flag rollback ENV cart"].into_iter().enumerate() {
        let team = Team::new(&format!("authored-hidden-{number}"));
        team.bob.run("flag stop ENV cart").ok();
        team.ann.publish(11, 1, "").ok();
        team.bob.run("flag disable ENV cart").says(&["version 4", "pin/kept"]);
        team.bob.run(line).says(&["version 5"]);
        team.bob.run("flag resume ENV cart").ok();
        assert_eq!(team.cart_and_price(), (true, 11), "{line}");
    }
}

#[test]
fn flag_that_is_disabled_during_its_staged_resume_stays_off() {
    let team = Team::staged("authored-leaving");
    for line in ["flag stop ENV cart", "flag resume ENV cart"] {
        team.bob.run(line).ok();
    }
    for line in ["flag disable ENV cart", "flag enable ENV banner"] {
        team.bob.run(&format!("{line} --now --reason INC-2")).ok();
        assert_eq!(team.cart_and_price(), (false, 10), "{line}");
    }
}

#[test]
fn stop_applies_again_when_an_edit_brings_its_flag_back() {
    let team = Team::staged("authored-returns");
    let add = || team.ann.with_file("flag set ENV FILE --again", &json!({"entry/new": true}));
    add().ok();
    team.bob.run("flag stop ENV new").ok();
    team.bob.run("rollout abort ENV --reason wrong").ok();
    add().says(&["pin/kept"]);
    team.finish_rollout();
    assert_eq!(team.served()["new"], false);
}

#[test]
fn version_after_a_resume_that_changed_nothing_keeps_its_switch() {
    let team = Team::new("authored-unseen");
    for line in
        ["flag stop ENV cart", "flag disable ENV cart", "flag resume ENV cart", "flag enable ENV cart"]
    {
        team.bob.run(line).ok();
    }
    let enabled = team.ann.json("history ENV --limit 1")["releases"][0]["version"].take();
    for line in ["flag stop ENV cart", "flag disable ENV cart", "flag resume ENV cart"] {
        team.bob.run(line).ok();
    }
    team.bob.run(&format!("flag rollback ENV cart --to {enabled}")).ok();
    assert_eq!(team.cart_and_price(), (true, 10));
}

#[test]
fn aborted_deletion_of_a_stopped_flag_leaves_its_switch_alone() {
    let team = Team::staged("authored-aborted");
    for line in ["flag stop ENV cart", "flag delete ENV cart", "rollout abort ENV --reason wrong"] {
        team.bob.run(line).ok();
    }
    assert_eq!(team.cart_and_price(), (false, 10));
    team.bob.run("flag resume ENV cart --now --reason fixed").ok();
    assert_eq!(team.cart_and_price(), (true, 10));
}

#[test]
fn schema_judges_the_value_that_a_resume_would_serve() {
    let shop = with_limit("authored-schema");
    shop.run("flag stop ENV limit --value 0").ok();
    shop.write("schema", json!({"type": "integer", "minimum": 10}));
    shop.run("schema set ENV DIR/schema --flag limit").ok();
    shop.run("flag value ENV limit 5").fails(5, &["must be >=10"]);
    shop.run("flag value ENV limit 50").ok();
    shop.run("flag resume ENV limit").ok();
    assert_eq!(limit(&shop), 50);
}
