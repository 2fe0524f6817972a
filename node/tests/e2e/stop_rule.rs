//! A stop goes to all regions immediately, gives a value that is known or named, and holds. Otherwise it is refused.

use serde_json::{Value, json};

use super::support::{Fixture, Team, http_get_with, http_post_with, until};

fn switch() -> Value {
    json!({"state": "ENABLED", "variants": {"on": true, "off": false}, "defaultVariant": "on"})
}

fn shop(discount: i64) -> Value {
    let discount =
        json!({"state": "ENABLED", "variants": {"usual": discount, "off": 0}, "defaultVariant": "usual"});
    let bank = json!({"state": "ENABLED", "variants": {"main": "acme"}, "defaultVariant": "main"});
    json!({"flags": {"cart": switch(), "search": switch(), "discount": discount, "bank": bank}})
}

/// Under the policy `slow`.
fn staged_shop(project: &str) -> Fixture {
    Fixture::staged(project, "flagd", &shop(10).to_string())
}

fn publish(at: &Fixture, document: &Value, options: &str) {
    at.admin.with_file(&format!("publish ENV FILE --format flagd {options}"), document).ok();
}

fn head(at: &Fixture) -> u64 {
    at.cluster.version(&at.environment)
}

fn gets(at: &Fixture, flag: &str, version: u64) -> Value {
    let document = at.run(&format!("get ENV --version {version}")).json();
    let flag = &document["flags"][flag];
    let forced = flag["targeting"]["if"][1].as_str();
    flag["variants"][forced.or(flag["defaultVariant"].as_str()).unwrap()].clone()
}

/// The commands that a refusal offers, without the program's name.
fn offered(refusal: &str) -> Vec<&str> {
    refusal.split('`').filter_map(|part| part.strip_prefix("meridian ")).collect()
}

fn alert(at: &Fixture, query: &str) -> (u16, String) {
    let bearer = format!("authorization: Bearer {}", at.cluster.operator_token);
    let path = format!("/rollout/{}?action=stop&{query}", at.environment);
    http_post_with(&at.cluster.admin["solo"], &path, &[&bearer], "{}").unwrap()
}

#[test]
fn stop_that_is_repeated_after_its_resume_says_that_it_changes_nothing() {
    let at = Fixture::empty("late-retry");
    publish(&at, &shop(10), "");
    let stop = "flag stop ENV cart --request-id 0b0c7a52-5d0e-4a51-9c57-3f0d6c1e8a44";
    at.run(stop).ok();
    assert!(!at.run(stop).ok().contains("request/repeated"));
    at.run("flag resume ENV cart").ok();
    at.says(stop, 0, &["has made version 2. The newest is 3", "request/repeated"]);
    assert_eq!((head(&at), gets(&at, "cart", 3)), (3, json!(true)));
}

#[test]
fn alerts_that_fire_together_all_stop_their_flags() {
    let at = Fixture::empty("storm");
    let names: Vec<_> = (0..20).map(|number| format!("flag-{number}")).collect();
    let flags: serde_json::Map<_, _> = names.iter().map(|name| (name.clone(), switch())).collect();
    publish(&at, &json!({ "flags": flags }), "");
    std::thread::scope(|scope| {
        for name in &names {
            let at = &at;
            scope.spawn(move || {
                let (status, body) = alert(at, &format!("id={name}"));
                assert_eq!(status, 200, "{body}");
            });
        }
    });
    let version = head(&at);
    assert!(names.iter().all(|name| gets(&at, name, version) == false));
}

#[test]
fn plain_stop_is_in_both_versions_of_a_rollout_and_outlasts_its_abort() {
    for (number, options) in ["", "--queue", "--now --reason INC-1"].into_iter().enumerate() {
        let at = staged_shop(&format!("rule-plain-{number}"));
        let job = at.operator(&format!("rule-plain-job-{number} --role publisher --policy-only"));
        publish(&at, &shop(20), "");
        job.run(&format!("flag stop ENV cart {options}")).says(&["flag/cart gives false"]);
        assert_eq!([gets(&at, "cart", head(&at) - 1), gets(&at, "cart", head(&at))], [false, false]);
        job.run("rollout abort ENV --reason wrong").ok();
        assert_eq!(
            [gets(&at, "cart", head(&at)), gets(&at, "discount", head(&at))],
            [json!(false), json!(10)]
        );
    }
}

#[test]
fn refusal_offers_the_value_from_before_the_last_change_first() {
    let at = staged_shop("rule-guess");
    publish(&at, &shop(90), "--now --reason typo");
    let refusal = at.run("flag stop ENV discount cart").fails(1, &["nothing is stopped", "not a boolean"]);
    assert_eq!(head(&at), 2);
    let commands = offered(&refusal);
    assert_eq!(commands[0], "flag stop rule-guess/live flag/discount --value 10", "{refusal}");
    assert_eq!(commands.last(), Some(&"flag stop rule-guess/live flag/cart"), "{refusal}");
    at.run(commands[0]).ok();
    at.run("flag stop ENV discount").says(&["unchanged", "gives 10"]);
    assert_eq!(gets(&at, "discount", head(&at)), 10);
}

#[test]
fn named_value_may_be_any_of_the_flags_type() {
    let at = staged_shop("rule-named");
    for (flag, word, value) in
        [("discount", "-1", json!(-1)), ("discount", "off", json!(0)), ("bank", "none", json!("none"))]
    {
        at.run(&format!("flag stop ENV {flag} --value {word}")).ok();
        assert_eq!(gets(&at, flag, head(&at)), value);
    }
    for wrong in ["discount --value lots", "discount --value 0.5", "cart --value 3"] {
        at.run(&format!("flag stop ENV {wrong}")).fails(1, &[]);
    }
    at.run("flag resume ENV discount bank --now --reason over").ok();
    assert_eq!(at.served(), shop(10));
}

#[test]
fn policy_only_token_gives_only_the_known_value_and_is_offered_what_it_may_run() {
    let at = staged_shop("rule-rights");
    let job = at.operator("rule-rights-job --role publisher --policy-only");
    publish(&at, &shop(90), "--now --reason typo");
    job.run("flag stop ENV cart --value true").fails(6, &["could be a launch"]);
    job.run("flag stop ENV discount --value 10").fails(6, &["could be a launch"]);
    let refusal = job.run("flag stop ENV discount").fails(1, &[]);
    job.run(offered(&refusal)[0]).ok();
    assert_eq!(gets(&at, "discount", head(&at)), 10);
    job.run("flag stop ENV cart --value off").ok();
}

#[test]
fn stop_launches_nothing_that_only_the_rollout_has() {
    let mut settled = shop(10);
    settled["flags"]["discount"]["meridianSafeValue"] = "usual".into();
    let at = Fixture::staged("rule-settled", "flagd", &settled.to_string());
    let mut newest = settled.clone();
    newest["flags"]["discount"]["variants"]["usual"] = 90.into();
    newest["flags"]["promo"] = switch();
    publish(&at, &newest, "");
    at.run("flag stop ENV discount promo").ok();
    let [others, first] = [head(&at) - 1, head(&at)];
    assert_eq!([gets(&at, "discount", others), gets(&at, "discount", first)], [10, 10]);
    assert_eq!(gets(&at, "promo", first), false);
    assert_eq!(at.run(&format!("get ENV --version {others}")).json()["flags"].get("promo"), None);

    at.run("rollout abort ENV --reason wrong").ok();
    publish(&at, &newest, "--again");
    assert_eq!(gets(&at, "promo", head(&at)), false);
}

#[test]
fn list_and_doctor_name_the_flags_that_need_a_value() {
    let at = staged_shop("rule-list");
    let listed = at.admin.json("flag list ENV");
    let marked = listed["objects"].as_array().unwrap().iter().filter(|flag| flag["needs_stop_value"] == true);
    assert_eq!(marked.map(|flag| &flag["name"]).collect::<Vec<_>>(), ["bank", "discount"]);
    at.run("flag list ENV").says(&["STOP", "needs a value"]);
    let team = at.operator("rule-list-team --role reader --project rule-list");
    let said = team.run("doctor").stdout;
    assert!(said.contains("2 flags") && said.contains("without a value"), "{said}");
}

#[test]
fn alert_names_a_value_or_is_counted_as_refused() {
    let at = staged_shop("rule-alert");
    let refused = || {
        let bearer = format!("authorization: Bearer {}", at.cluster.operator_token);
        let (_, metrics) = http_get_with(&at.cluster.admin["solo"], "/metrics", &[&bearer]).unwrap();
        let count =
            metrics.lines().find_map(|line| line.strip_prefix("meridian_rollouts_refused_stops_total "));
        count.unwrap().parse::<u64>().unwrap()
    };
    let before = refused();
    let (status, body) = alert(&at, "id=discount");
    assert_eq!(alert(&at, "id=renamed").0, 404);
    assert!(status == 409 && body.contains("without a value"), "{status} {body}");
    until("both refusals are counted", || refused() >= before + 2);
    assert_eq!(alert(&at, "id=discount&value=5").0, 200);
    assert_eq!(gets(&at, "discount", head(&at)), 5);
    at.run("flag stop ENV discount --value 0").ok();
    assert_eq!(alert(&at, "id=discount&value=5").0, 200);
    assert_eq!(gets(&at, "discount", head(&at)), 0);
}

#[test]
fn stop_holds_for_all_of_its_flags_or_is_refused() {
    let names: Vec<_> = (0..1_001).map(|number| format!("f{number}")).collect();
    let document = json!({"flags": names.iter().map(|name| (name, switch())).collect::<Value>()});
    let at = Fixture::staged("rule-many", "flagd", &document.to_string());
    at.run(&format!("flag stop ENV {}", names.join(" "))).fails(1, &["nothing is stopped"]);
    assert_eq!(head(&at), 1);
    at.run(&format!("flag stop ENV {}", names[..700].join(" "))).ok();
    let stopped = at.served();
    publish(&at, &document, "--now --reason deploy");
    assert_eq!(at.served(), stopped);
}

#[test]
fn document_with_too_many_flags_for_a_stop_is_refused() {
    let at = Fixture::empty("rule-large");
    let features = (0..=meridian_model::bounds::MAX_OBJECTS)
        .map(|number| json!({"name": format!("f{number}"), "enabled": true, "strategies": []}));
    let document = json!({"version": 2, "features": features.collect::<Vec<_>>()});
    at.admin.with_file("publish ENV FILE --format unleash", &document).fails(1, &["could be stopped"]);
}

#[test]
fn document_that_was_saved_during_a_stop_does_not_keep_the_flag_off() {
    let gate = json!({"type": "feature_gate", "entity": "feature_gate", "salt": "s", "enabled": true, "defaultValue": true, "rules": [], "idType": "userID"});
    let statsig = json!({"feature_gates": {"cart": gate}, "dynamic_configs": {}, "layer_configs": {}, "condition_map": {}, "experiment_to_layer": {}});
    let unleash = json!({"version": 2, "features": [{"name": "cart", "enabled": true, "strategies": []}]});
    for (format, document) in [("flagd", shop(10)), ("statsig", statsig), ("unleash", unleash)] {
        let at = Fixture::empty(&format!("rule-saved-{format}"));
        let publish = |document: &Value| {
            at.admin.with_file(&format!("publish ENV FILE --format {format}"), document).ok()
        };
        publish(&document);
        at.run("flag stop ENV cart").ok();
        let saved = at.served();
        publish(&saved);
        at.run("flag resume ENV cart").ok();
        at.admin
            .with_file(&format!("publish ENV FILE --format {format}"), &saved)
            .fails(5, &["was saved while"]);
        assert_eq!(at.served(), document, "{format}");
    }
}

#[test]
fn plain_rollback_passes_over_a_stop_and_its_resume() {
    let team = Team::new("rule-resumed");
    team.ann.publish(11, 1, "").ok();
    team.bob.run("flag stop ENV cart").ok();
    team.bob.run("flag stop ENV cart --value true").ok();
    team.bob.run("flag resume ENV cart").ok();
    team.ann.run("rollback ENV").ok();
    assert_eq!(team.cart_and_price(), (true, 10));
}

#[test]
fn rollback_after_a_stop_undoes_the_release_that_changed_the_flag() {
    let at = staged_shop("rule-related");
    publish(&at, &shop(90), "--now --reason typo");
    at.run("flag stop ENV discount --value 0").ok();
    at.run("rollback ENV").ok();
    assert_eq!(gets(&at, "discount", head(&at)), 0);
    at.run("flag resume ENV discount --now --reason over").ok();
    assert_eq!(at.served(), shop(10));
}

#[test]
fn rollback_after_an_unrelated_stop_offers_both_commands() {
    let at = staged_shop("rule-unrelated");
    let job = at.operator("rule-unrelated-job --role publisher --policy-only");
    publish(&at, &shop(20), "--now --reason launch");
    job.run("flag stop ENV cart").ok();
    let refusal = job.run("rollback ENV").fails(4, &[]);
    let both = ["flag resume rule-unrelated/live flag/cart", "rollback rule-unrelated/live --to 1"];
    assert_eq!((offered(&refusal), head(&at)), (both.to_vec(), 3), "{refusal}");
    job.run(both[1]).ok();
    assert_eq!([gets(&at, "cart", head(&at)), gets(&at, "discount", head(&at))], [json!(false), json!(10)]);
}
