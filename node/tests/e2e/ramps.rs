//! `meridian flag ramp`, and the alert that stops a flag.

use serde_json::{Value, json};

use crate::hints::advised;
use crate::support::{CommandOutput, Fixture, gates, http_get, http_post_with, until};

fn with_flag(project: &str, format: &str) -> Fixture {
    let at = Fixture::empty(project);
    at.run(&format!("flag create ENV cart --format {format}")).ok();
    at
}

fn publish(at: &Fixture, flags: &Value) {
    at.admin.with_file("publish ENV FILE --format flagd", &json!({ "flags": flags })).ok();
}

fn flagd(default: &str, targeting: &Value) -> Value {
    json!({"state": "ENABLED", "variants": {"yes": true, "no": false}, "defaultVariant": default, "targeting": targeting})
}

fn ramp(at: &Fixture, steps: &str, command: &str) -> CommandOutput {
    at.cluster.meridian(&[
        "flag",
        "ramp",
        &at.environment,
        "cart",
        steps,
        "--bake",
        "1s",
        "--every",
        "300ms",
        "--run",
        command,
    ])
}

/// Newest first.
fn history(at: &Fixture) -> Vec<Value> {
    let history = at.admin.json("flag history ENV cart");
    history["releases"].as_array().unwrap().iter().map(|entry| entry["descriptions"][0].clone()).collect()
}

fn post(at: &Fixture, path: &str, body: &Value) -> (u16, Value) {
    let bearer = format!("authorization: Bearer {}", at.cluster.operator_token);
    let path = path.replace("ENV", &at.environment);
    let (status, body) =
        http_post_with(&at.cluster.admin["solo"], &path, &[&bearer], &body.to_string()).unwrap();
    (status, serde_json::from_str(&body).unwrap())
}

fn assert_users_stay(at: &Fixture, flag: &str) {
    let mut had = Vec::new();
    for share in [20, 60, 100] {
        at.run(&format!("flag ramp ENV {flag} {share}")).ok();
        let have = (0..30)
            .filter(|user| {
                let (_, tried) =
                    post(at, "/evaluate/ENV", &json!({"id": flag, "context": {"id": format!("u{user}")}}));
                tried["published"]["value"].to_string().contains("true")
            })
            .collect::<Vec<_>>();
        assert!(
            have.len() > had.len() && had.iter().all(|it| have.contains(it)),
            "{flag}: {had:?}, then {have:?}"
        );
        had = have;
    }
    assert_eq!(had.len(), 30);
}

#[test]
fn no_user_loses_the_flag_on_the_way_up() {
    for format in ["statsig", "flagd", "unleash"] {
        assert_users_stay(&with_flag(&format!("ramp-{format}"), format), "cart");
    }
    let at = Fixture::empty("ramp-forms");
    let reversed = json!({"fractional": [["no", 19], ["yes", 1]]});
    let staff = json!({"if": [{"==": [{"var": "team"}, "staff"]}, "yes", reversed]});
    let flags = json!({"reversed": flagd("no", &reversed), "default-on": flagd("yes", &reversed), "staff": flagd("no", &staff)});
    publish(&at, &flags);
    flags.as_object().unwrap().keys().for_each(|flag| assert_users_stay(&at, flag));
}

#[test]
fn split_by_company_outlasts_a_full_launch() {
    let at = Fixture::empty("ramp-company");
    let split = json!({"fractional": [{"var": "company"}, ["yes", 50], ["no", 50]]});
    publish(&at, &json!({"cart": flagd("no", &split)}));
    let has_flag = |context: Value| {
        let (_, tried) = post(&at, "/evaluate/ENV", &json!({"id": "cart", "context": context}));
        tried["published"]["value"] == true
    };
    let companies = || {
        (0..30).filter(|it| has_flag(json!({"id": "ann", "company": format!("c{it}")}))).collect::<Vec<_>>()
    };
    let half = companies();
    assert!((1..30).contains(&half.len()), "{half:?}");

    at.run("flag ramp ENV cart 100").says(&["→ everybody"]);
    assert!(has_flag(json!({"id": "without-company"})));
    for command in
        ["flag stop ENV cart", "flag ramp ENV cart 0", "flag resume ENV cart", "flag ramp ENV cart 50"]
    {
        at.run(command).ok();
    }
    assert_eq!(companies(), half);
}

#[test]
fn failed_check_stops_the_flag_and_a_corrected_one_is_launched() {
    let at = with_flag("ramp-stops", "flagd");
    let failed = ramp(&at, "1,10,50", "echo {flag} is slow; test {share} -lt 10")
        .fails(13, &["flag/cart is stopped, because at 10 % its check failed: cart is slow"]);
    assert_eq!(
        history(&at)[..3],
        ["cart: stopped, 10 % → nobody (off)", "cart: 1 % → 10 %", "cart: nobody → 1 %"]
    );
    ramp(&at, "100", "true").fails(1, &["flag/cart is stopped"]);
    assert!(
        at.run(advised(&failed, "flag ramp")).stderr.contains("applies only after `meridian flag resume")
    );
    at.run(advised(&failed, "flag resume")).ok();
    assert_eq!(
        history(&at)[..2],
        ["cart: resumed, nobody (off) → nobody", "cart: 10 % → nobody (once its rules apply)"]
    );
    ramp(&at, "100", "true").says(&["is at 100 %"]);
    assert_eq!(history(&at)[0], "cart: nobody → everybody");
}

#[test]
fn resume_does_not_overtake_a_queued_correction() {
    let at = with_flag("ramp-corrected", "statsig");
    at.run("rollout use ENV slow").ok();
    at.run("flag ramp ENV cart 50").ok();
    at.run("flag stop ENV cart --now --reason slow").ok();
    at.run("flag ramp ENV cart 0 --queue").says(&["cart: 50 % → nobody (once its rules apply)"]);
    let resume = "flag resume ENV cart --now --reason mended";
    at.run(resume).fails(4, &["is still queued", "--again"]);
    at.run(&format!("{resume} --again")).ok();
    at.run("flag list ENV").says(&["ends with the rollout of 2: stopped"]);
}

#[test]
fn change_of_a_colleague_during_a_check_ends_the_ramp() {
    let changed = "another write has changed feature/cart";
    let off = "cart: nobody → nobody (off)";
    let stopped = "cart: stopped, nobody → nobody (off)";
    for (project, change, why, description) in [
        ("ramp-edited", "ramp ENV cart 3", changed, "cart: nobody → 3 %"),
        ("ramp-disabled", "disable ENV cart", changed, off),
        ("ramp-overtaken", "stop ENV cart -m INC-7", "stopped feature/cart in version 2: INC-7", stopped),
    ] {
        let at = with_flag(project, "unleash");
        let command =
            format!("'{}' flag {}", env!("CARGO_BIN_EXE_meridian"), change.replace("ENV", &at.environment));
        ramp(&at, "10,100", &command).fails(13, &[why]);
        assert_eq!(history(&at), [description, "cart: added for nobody"]);
    }
}

#[test]
fn ramp_refuses_what_it_could_not_finish_or_stop() {
    let at = Fixture::empty("ramp-refused");
    let mut inverse = flagd("no", &json!({}));
    inverse["meridianSafeValue"] = true.into();
    let theme = json!({"state": "ENABLED", "variants": {"a": "a", "b": "b"}, "defaultVariant": "a", "targeting": {"fractional": [["b", 1], ["a", 99]]}});
    let several = json!({"if": [{"==": [{"var": "a"}, "a"]}, "yes", {"==": [{"var": "b"}, "b"]}, "yes"]});
    publish(
        &at,
        &json!({"cart": flagd("no", &json!({})), "inverse": inverse, "theme": theme, "several": flagd("no", &several), "launched": flagd("yes", &json!({}))}),
    );
    at.run("rollout use ENV slow").ok();
    for (line, code, why) in [
        ("cart 50,10 --run true", 2, "and rise"),
        ("cart 1,10.001 --run true", 5, "steps of 0.01 %"),
        ("cart 10 --run false", 1, "its check failed"),
        ("cart 10 --run DIR/missing", 1, "127"),
        ("inverse 10 --run true", 1, "the value that the ramp launches"),
        ("theme 10 --run true", 1, "no meridianSafeValue says"),
        ("several 10 --run true", 1, "several rules"),
        ("launched 10 --run true", 1, "above the last step"),
    ] {
        at.run(&format!("flag ramp ENV {line} --bake 1s")).fails(code, &[why]);
    }
    at.run("flag ramp ENV cart 1,10").fails(2, &["need a check"]);
    for (token, why) in [
        ("ramp-reads --role reader", "needs a publisher"),
        ("ramp-brief --role publisher --expires 1h", "the token expires"),
    ] {
        at.operator(&format!("{token} --project ramp-refused"))
            .run("flag ramp ENV cart 10 --bake 1s --run true")
            .fails(6, &[why]);
    }
    assert_eq!(at.cluster.version(&at.environment), 1);
    // The rollout of the first step does not end, so that step never bakes.
    at.run("flag ramp ENV cart 10,50 --bake 1s --wait-for 1s --run true").fails(11, &["stays at 10 %"]);
}

#[test]
fn alert_stops_a_flag_and_neither_resumes_it_nor_undoes_a_resume() {
    let at = with_flag("alert-stops", "statsig");
    at.run("flag ramp ENV cart 100").ok();
    at.run("rollout use ENV slow").ok();
    let alert = |status: &str, year: u32| {
        let alert = json!({"status": status, "startsAt": format!("{year}-01-01T00:00:00Z")});
        let (code, answer) =
            post(&at, "/rollout/ENV?action=stop&id=cart", &json!({"status": status, "alerts": [alert]}));
        assert_eq!(code, 200, "{answer}");
        answer
    };
    let stopped = alert("firing", 2020);
    assert_eq!((&stopped["stops"][0]["gives"], &stopped["blocks_for_ms"]), (&json!("false"), &json!(0)));
    assert_eq!(alert("firing", 2020)["unchanged"], true);
    assert_eq!(alert("resolved", 2020)["ignored"], "the alert is resolved");
    assert_eq!(history(&at)[0], "cart: stopped, everybody → nobody (off)");
    at.run("flag resume ENV cart --now --reason mended").ok();
    assert_eq!(alert("firing", 2020)["ignored"], "the alert began before the flag was resumed");
    assert_eq!(alert("firing", 2999)["unchanged"], false);
    assert_eq!(post(&at, "/rollout/ENV?action=stop", &json!({})).0, 400);
    assert_eq!(post(&at, "/rollout/ENV?action=stop&id=missing", &json!({})).0, 404);
    until("the stops are counted", || {
        let (_, metrics) = http_get(&at.cluster.admin["solo"], "/metrics").unwrap();
        let mut counts =
            metrics.lines().filter(|line| line.starts_with("meridian_rollouts_interventions_total"));
        counts.any(|line| line.contains("stop") && !line.ends_with(" 0"))
    });
}

#[test]
fn apply_over_an_edit_leaves_the_stop_of_its_flag() {
    let at = Fixture::empty("ramped-in-git");
    at.write("ENV.statsig.json", gates(&[("cart", true)]));
    at.run("apply DIR").ok();
    at.run("flag ramp ENV cart 5").ok();
    at.run("flag stop ENV cart --now --reason INC-7").ok();
    at.keeps("apply DIR", &["by hand", "INC-7"]);
    at.run("apply DIR --over gate/cart").says(&["INC-7", "pin/kept"]);
    assert_eq!(at.served()["feature_gates"]["cart"]["enabled"], false);
}
