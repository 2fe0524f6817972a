//! Environments in which a change needs a second person.

use serde_json::{Value, json};

use crate::hints::advised;
use crate::support::{Fixture, Operator, http_get, until};

struct Guarded {
    at: Fixture,
    ann: Operator,
    lead: Operator,
}

/// The flag `cart` is at 50 %.
fn guarded(project: &str) -> Guarded {
    let at = Fixture::empty(project);
    at.run("flag create ENV cart --format flagd --share 50").ok();
    at.run("env set ENV --approvals on").says(&["needs an approval"]);
    let publisher = |name: &str, right: &str| {
        at.operator(&format!("{project}-{name} --role publisher --project {project} {right}"))
    };
    Guarded { ann: publisher("ann", ""), lead: publisher("lead", "--approver"), at }
}

impl Guarded {
    fn who_has(&self) -> Value {
        self.ann.json("flag history ENV cart")["releases"][0]["after"].take()
    }

    /// Returns the number of the change.
    fn ask(&self, by: &Operator, line: &str) -> u64 {
        let mut change = by.json(&format!("{line} --queue"))["queued"]["change"].take();
        assert_eq!(change["waits_for"], "approval", "{change}");
        change["number"].take().as_u64().unwrap()
    }

    fn audit(&self) -> String {
        self.at
            .run(&format!(
                "audit tail --limit 100 --project {}",
                self.at.environment.split('/').next().unwrap()
            ))
            .ok()
    }
}

#[test]
fn change_reaches_users_only_after_a_colleague_has_approved_it() {
    let team = guarded("approve-one");
    team.ann.run("flag ramp ENV cart 80").fails(4, &["needs a second person", "--queue"]);
    assert_eq!(team.ann.run("queue list ENV").ok(), "no change is queued\n");

    let asked = team.ann.run("flag ramp ENV cart 80 --queue").says(&["waits for an approval"]);
    let shown = team.lead.run(advised(&asked, "queue show")).says(&["cart: 50 % → 80 %", "approve-one-ann"]);
    let approve = advised(&shown, "queue approve");
    team.ann.run(approve).fails(6, &["--approver"]);
    assert_eq!(team.who_has(), "50 %");
    team.lead.run(approve).ok();
    until("the change is released", || team.who_has() == "80 %");
    team.ann.run("history ENV").says(&["approved by approve-one-lead"]);

    let own = team.ask(&team.lead, "flag ramp ENV cart 90");
    team.lead.run(&format!("queue approve ENV {own}")).fails(4, &["your own"]);
    let asked = team.ask(&team.ann, "flag allow ENV cart u-1");
    let namesake = team.at.operator("approve-one-ann --role publisher --project approve-one --approver");
    namesake.run(&format!("queue approve ENV {asked}")).fails(4, &["your own"]);
}

#[test]
fn no_kind_of_write_avoids_the_approval() {
    let team = guarded("approve-kinds");
    let launched =
        json!({"state": "ENABLED", "variants": {"on": true, "off": false}, "defaultVariant": "on"});
    team.ann.run("flag ramp ENV cart 10").ok();
    team.at.write("ENV.flagd.json", json!({"flags": {"cart": launched}}));
    team.at.write("ids.txt", "u-1\n");
    for line in [
        "flag allow ENV cart u-1",
        "flag create ENV banner --share 100",
        "flag value ENV cart --safe-value true",
        "flag delete ENV cart --accept emptied",
        "flag ramp ENV cart 80 --now --reason hurry",
        "flag stop ENV cart --value true",
        "flag rollback ENV cart --to 1",
        "rollback ENV",
        "rollback ENV --to 1",
        "publish ENV DIR/ENV.flagd.json --over cart",
        "list add ENV staff DIR/ids.txt",
    ] {
        team.ann.run(line).fails(4, &["needs a second person"]);
    }
    std::fs::remove_file(team.at.path("ids.txt")).unwrap();
    team.ann.run("apply DIR --over cart").fails(4, &["--skips-approval"]);
    team.ann.run("env set ENV --approvals off").fails(6, &[]);
    team.at.run("flag ramp ENV cart 80").fails(4, &["needs a second person"]);
    assert_eq!(team.who_has(), "10 %");
}

#[test]
fn making_things_safer_and_the_named_exceptions_need_nobody() {
    let team = guarded("approve-safer");
    for line in
        ["flag create ENV dark", "flag ramp ENV cart 20", "flag deny ENV cart u-1", "flag stop ENV cart"]
    {
        team.ann.run(line).ok();
    }
    team.ann.run("flag resume ENV cart").fails(4, &["needs a second person"]);
    team.at.run("flag resume ENV cart --now --reason INC-1").ok();
    let pipeline =
        team.at.operator("approve-safer-ci --role publisher --project approve-safer --skips-approval");
    pipeline.run("flag create ENV banner --share 5").ok();
    team.ann.run("rollback ENV").ok();
    let audit = team.audit();
    for exception in [
        "only gives users the safe value",
        "emergency override",
        "an exempt token",
        "rollback of a recent change",
    ] {
        assert!(audit.contains(exception), "{exception}: {audit}");
    }
}

#[test]
fn reader_plans_what_an_exempt_pipeline_applies() {
    let team = guarded("approve-plan");
    let launched =
        json!({"state": "ENABLED", "variants": {"on": true, "off": false}, "defaultVariant": "on"});
    team.at.write("ENV.flagd.json", json!({"flags": {"cart": launched}}));
    team.at.run("pin remove ENV --all --reason imported").ok();
    let reader = team.at.operator("approve-plan-pr --role reader --project approve-plan");
    reader.run("plan DIR --check").says(&["cart: 50 % → everybody"]);
    team.ann.run("apply DIR").fails(4, &["--skips-approval"]);
    assert_eq!(team.who_has(), "50 %");
    team.at
        .operator("approve-plan-ci --role publisher --project approve-plan --skips-approval")
        .run("apply DIR")
        .ok();
    assert_eq!(team.who_has(), "everybody");
}

#[test]
fn only_an_admin_changes_a_list_for_a_reason() {
    let team = guarded("approve-list");
    team.at.write("ids.txt", "u-1\n");
    let add = "list add ENV staff DIR/ids.txt";
    team.at.run(add).fails(4, &["--reason TEXT"]);
    team.ann.run(&format!("{add} --reason vip")).fails(4, &["needs a second person"]);
    team.at.run(&format!("{add} --reason vip")).ok();
    assert!(team.audit().contains("emergency override"));
}

#[test]
fn taking_the_flag_back_drops_a_request_and_says_so() {
    let team = guarded("approve-dropped");
    for (line, why) in [
        ("flag ramp ENV cart 20", "lowered a share of flag/cart"),
        ("flag stop ENV cart", "switched flag/cart off"),
    ] {
        let number = team.ask(&team.ann, "flag ramp ENV cart 80");
        team.lead.run(line).says(&["queue/dropped"]);
        team.lead.run(&format!("queue approve ENV {number}")).fails(13, &[why]);
        team.ann.run(&format!("queue show ENV {number}")).says(&["was dropped", why]);
    }
    team.ann.run("queue list").says(&["approve-dropped/live", "was dropped"]);
    assert!(team.audit().contains("lowered a share of flag/cart"));
}

#[test]
fn edit_that_an_approved_change_would_launch_needs_an_approval() {
    let at = Fixture::empty("approve-ahead");
    at.run("flag create ENV old --format statsig --share 100").ok();
    at.run("flag create ENV new").ok();
    at.run("env set ENV --approvals on").ok();
    let [ann, lead] = [("ann", ""), ("lead", "--approver")].map(|(name, right)| {
        at.operator(&format!("approve-ahead-{name} --role publisher --project approve-ahead {right}"))
    });
    let unless_old = json!({"gate/new": {"rules": [{"name": "r", "id": "r", "salt": "r", "idType": "userID", "passPercentage": 100,
        "returnValue": true, "conditions": [{"type": "fail_gate", "targetValue": "old", "idType": "userID"}]}]}});
    let line =
        format!("flag set ENV FILE --merge --output json --at {}", crate::schedules::in_seconds(3_600));
    let number = ann.with_file(&line, &unless_old).json()["queued"]["change"]["number"].take();
    ann.run("flag ramp ENV old 90").ok();
    lead.run(&format!("queue approve ENV {number}")).ok();
    ann.run("flag ramp ENV old 10").fails(4, &["needs a second person"]);
}

#[test]
fn scheduled_switch_off_needs_no_approval_but_its_removal_does() {
    let team = guarded("approve-closing");
    let line = format!("flag disable ENV cart --at {}", crate::schedules::in_seconds(3_600));
    team.ann.run(&line).says(&["waits until"]);
    for removal in ["cart", "--all"] {
        team.ann.run(&format!("queue remove ENV {removal}")).fails(4, &["ask an approver"]);
    }
    team.lead.run("queue remove ENV cart").says(&["0 queued changes left"]);
}

#[test]
fn only_an_approver_cancels_the_end_of_a_sale() {
    let team = guarded("approve-end");
    team.ann.run("flag disable ENV cart").ok();
    let sale =
        team.ask(&team.ann, &format!("flag enable ENV cart --until {}", crate::schedules::in_seconds(3_600)));
    team.lead.run(&format!("queue approve ENV {sale}")).ok();
    until("the sale begins", || team.who_has() == "50 %");
    for removal in ["cart", "--all"] {
        team.ask(&team.ann, "flag ramp ENV cart 80");
        team.ann.run(&format!("queue remove ENV {removal}")).says(&["1 queued change left"]);
    }
    let by_name = team.ann.run("queue remove ENV cart").fails(1, &["the end of an --until"]);
    team.ann.run(advised(&by_name, "queue remove")).fails(4, &["ask an approver"]);
    team.lead.run(advised(&by_name, "queue remove")).says(&["0 queued changes left"]);
}

#[test]
fn revocation_drops_a_request_or_takes_its_approval_back() {
    let team = guarded("approve-revoked");
    let tomorrow = crate::schedules::in_seconds(86_400);
    let number = team.ask(&team.ann, &format!("flag ramp ENV cart 80 --at {tomorrow}"));
    team.lead.run(&format!("queue approve ENV {number}")).says(&["waits until"]);
    team.at.run("operator revoke approve-revoked-lead").ok();
    team.at.run("queue list ENV").says(&["waits for an approval"]);
    team.at.run("operator revoke approve-revoked-ann").ok();
    team.at.run("queue list ENV").says(&["no change is queued", "was revoked"]);
}

#[test]
fn request_whose_end_passes_is_dropped_with_an_alert() {
    let team = guarded("approve-late");
    team.ann.run("flag disable ENV cart").ok();
    let until_then = crate::schedules::in_seconds(10);
    team.ask(&team.ann, &format!("flag enable ENV cart --until {until_then}"));
    until("the request is dropped", || team.ann.run("queue list ENV").ok().contains("its end came before"));
    until("the drop is counted", || {
        let (_, metrics) = http_get(&team.at.cluster.admin["solo"], "/metrics").unwrap();
        metrics.lines().any(|line| line.contains("\"queue_halt\"") && !line.ends_with(" 0"))
    });
}

#[test]
fn mirror_is_held_by_an_approval_or_a_schema_and_still_switches_off() {
    let at = Fixture::empty("approve-mirror");
    let source = |state: &str, share: u32, limit: u32| {
        let split = json!({"fractional": [["on", share], ["off", 100 - share]]});
        let cart = json!({"state": state, "variants": {"on": true, "off": false}, "defaultVariant": "off", "targeting": split});
        let limit = json!({"state": "ENABLED", "variants": {"x": limit}, "defaultVariant": "x", "meridianSafeValue": "x"});
        at.write("source.json", json!({"flags": {"cart": cart, "limit": limit}}));
    };
    let run = "mirror run ENV --from flagd --url DIR/source.json --once";
    source("ENABLED", 50, 5);
    for line in ["mirror add ENV --from flagd --url DIR/source.json", run, "env set ENV --approvals on"] {
        at.run(line).ok();
    }
    at.admin.with_file("schema set ENV FILE --flag limit", &json!({"maximum": 9})).ok();
    for ((state, share, limit), hold, served) in [
        (("ENABLED", 80, 5), "second person", ("ENABLED", 50)),
        (("ENABLED", 20, 5), "", ("ENABLED", 20)),
        (("DISABLED", 20, 50), "does not match its schema", ("DISABLED", 20)),
    ] {
        source(state, share, limit);
        let said = at.run(run);
        assert!(said.stderr.contains(hold) && (said.code == 0) == hold.is_empty(), "{said:#?}");
        let cart = at.served()["flags"]["cart"].take();
        assert_eq!(
            (&cart["state"], &cart["targeting"]["fractional"][0][1]),
            (&json!(served.0), &json!(served.1))
        );
    }
}

#[test]
fn approvals_begin_only_when_each_flag_can_be_stopped_alone() {
    let at = Fixture::empty("approve-unknown");
    let theme = json!({"state": "ENABLED", "variants": {"a": "a", "b": "b"}, "defaultVariant": "a"});
    at.admin.with_file("publish ENV FILE --format flagd", &json!({"flags": {"theme": theme}})).ok();
    at.run("env set ENV --approvals on").fails(1, &["flag/theme", "--safe-value", "--accept-unknown-values"]);
    at.run("env set ENV --approvals on --accept-unknown-values").ok();
    at.run("flag stop ENV theme --value b").fails(4, &["--reason"]);
    at.run("flag stop ENV theme --value b --reason INC-1").ok();

    let ann = at.operator("approve-unknown-ann --role publisher --project approve-unknown");
    let ways = ann.run("flag stop ENV theme --value a").fails(4, &["--queue"]);
    assert!(ways.contains("second person"), "{ways}");
    let asked = ann.json("flag stop ENV theme --value a --queue")["queued"]["change"].take();
    let gives = || ann.json("flag try ENV theme id=u-1")["published"]["value"].take();
    assert_eq!((&asked["waits_for"], gives()), (&json!("approval"), json!("b")));
    at.run(&format!("queue approve ENV {}", asked["number"])).ok();
    until("the stop is made", || gives() == "a");
}
