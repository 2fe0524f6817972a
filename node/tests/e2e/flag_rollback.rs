//! `flag rollback` without a version undoes the last change of one flag, with the rights of a plain rollback.

use serde_json::json;

use super::support::Team;

/// The price was 10, and is 0 since version 2. Version 3 has switched the banner on.
fn with_mistake(project: &str) -> Team {
    let team = Team::new(project);
    team.ann.publish(0, 1, "").ok();
    team.ann.run("flag enable ENV banner").ok();
    team
}

#[test]
fn two_people_can_answer_one_alert() {
    let team = with_mistake("undo-two");
    team.admin.run("rollout use ENV slow").ok();
    let on_call = team.operator("undo-two-call --role publisher --project undo-two --policy-only");
    on_call.run("flag rollback ENV shop").ok();
    assert_eq!((team.cart_and_price(), &team.served()["banner"]["enabled"]), ((true, 10), &json!(true)));

    team.bob.run("flag rollback ENV shop").fails(4, &["already rolled it back in version 4", "--to 3`"]);
    team.bob.run("rollback ENV").fails(4, &["has rolled flags back in version 4"]);
    team.bob.run("flag rollback ENV cart").fails(1, &["entry/cart has no recent change"]);
    assert_eq!(team.cart_and_price(), (true, 10));
}

#[test]
fn stops_and_resumes_are_no_changes_of_a_flag() {
    let team = Team::new("undo-stops");
    team.ann.with_file("flag set ENV FILE --merge", &json!({"entry/cart": {"share": 50}})).ok();
    for line in ["flag stop ENV cart", "flag resume ENV cart", "flag stop ENV cart", "flag rollback ENV cart"]
    {
        team.bob.run(line).ok();
    }
    assert_eq!(team.served()["cart"], json!({"enabled": false}));
    team.bob.run("flag resume ENV cart").ok();
    assert_eq!(team.served(), Team::document(10, 1));
}

#[test]
fn creation_and_a_running_rollout_are_not_undone() {
    let team = Team::new("undo-refused");
    team.ann.with_file("flag set ENV FILE", &json!({"entry/new": 1})).ok();
    team.bob.run("flag rollback ENV new").fails(4, &["created it in version 2"]);
    team.admin.run("rollout use ENV slow").ok();
    team.ann.with_file("flag set ENV FILE", &json!({"entry/new": 2})).ok();
    team.bob.run("flag rollback ENV new").fails(4, &["meridian rollout abort"]);
}

#[test]
fn other_flag_goes_back_in_both_versions_of_a_rollout() {
    let team = with_mistake("undo-rollout");
    team.admin.run("rollout use ENV slow").ok();
    team.ann.run("flag disable ENV cart").ok();
    team.bob.run("flag rollback ENV shop").ok();
    assert_eq!(team.cart_and_price(), (false, 10));
    team.bob.run("rollout abort ENV --reason wrong").ok();
    assert_eq!(team.cart_and_price(), (true, 10));
}

#[test]
fn approvals_let_one_person_undo_a_change_but_no_mitigation() {
    let team = with_mistake("undo-approvals");
    team.ann.run("flag disable ENV cart").ok();
    team.admin.run("env set ENV --approvals on --accept-unknown-values").ok();
    team.bob.run("flag rollback ENV cart").fails(4, &["needs a second person"]);
    team.bob.run("flag rollback ENV shop").ok();
    assert_eq!(team.cart_and_price(), (false, 10));
}

#[test]
fn stop_without_a_value_offers_only_commands_that_the_token_may_run() {
    let team = Team::new("undo-offer");
    team.admin.run("env create undo-offer/flags").ok();
    let run = |line: &str| team.bob.run(&line.replace("FLAGS", "undo-offer/flags"));
    run("flag create FLAGS limit --format flagd --value 100").ok();
    run("flag value FLAGS limit 0").ok();
    let offer = "`meridian flag rollback undo-offer/flags flag/limit` undoes its change in version 2 in all regions, and \
                 gives 100";
    run("flag stop FLAGS limit").fails(1, &[offer, "--value VALUE"]);
    team.admin.run("env set undo-offer/flags --approvals on --accept-unknown-values").ok();
    run("flag stop FLAGS limit").fails(1, &[offer, "--value VALUE --queue`", "once a colleague approves it"]);
    team.admin.run("flag stop undo-offer/flags limit").fails(1, &["--value VALUE --reason TEXT`"]);
    run("flag rollback FLAGS flag/limit").ok();
}
