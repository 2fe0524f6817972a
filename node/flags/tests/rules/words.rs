//! The sentences follow each format's way to evaluate.

use meridian_flags::rule_model::{Kind, Reach};
use meridian_flags::{formats, rules};
use meridian_model::Format;
use serde_json::json;

use crate::fixture::*;

#[test]
fn same_rules_say_what_the_format_does_with_the_other_users() {
    for (format, joint, rest) in [
        (Format::Flagd, "else", "get off"),
        (Format::Statsig, "else", "get off"),
        (Format::Unleash, "also", "continue to what follows"),
    ] {
        let (old, staff) = staff(&formats::empty_index(format));
        let (old, id) = create(&old, "checkout", Kind::Flag, json!([]));
        assert_eq!(rules::brief(&old, &id).unwrap().reach, Some(Reach::Nobody));
        let wanted = json!([{"conditions": [segment(&staff)]}, {"conditions": [country("DE")], "share": 10}]);
        let new = edit(&old, &id, |flag| flag.rules = rules_of(wanted));
        let words = rules::before_and_after(&old, &new, &id).unwrap();
        assert_eq!(words.before.unwrap(), "nobody");
        assert_eq!(words.after.unwrap(), format!("everybody in segment staff; {joint} 10 % in DE"));
        let flag = rules::read(&new, &id).unwrap();
        assert_eq!(flag.rules[0].sentence, "If the user is in segment staff, the user gets on.");
        assert_eq!(
            flag.rules[1].sentence,
            format!("If country is DE, 10 % get on, and the other 90 % {rest}.")
        );
        assert!(flag.code.contains("\"checkout\""), "{}", flag.code);
        assert_eq!(flag.otherwise_sentence, "Everybody else gets off.");
        assert_eq!(summary(&new, &staff), "everybody whose email ends with @shop.example");
    }
}

#[test]
fn share_for_all_users_hides_later_rules_unless_users_go_on() {
    for (format, expected) in
        [(Format::Flagd, "10 %"), (Format::Statsig, "10 %"), (Format::Unleash, "10 %; also everybody in DE")]
    {
        let wanted = json!([{"share": 10}, {"conditions": [country("DE")]}]);
        let (new, id) = create(&formats::empty_index(format), "f", Kind::Flag, wanted);
        assert_eq!(summary(&new, &id), expected);
        let sentence = &rules::read(&new, &id).unwrap().rules[1].sentence;
        assert_eq!(sentence.ends_with("No user gets this far."), format != Format::Unleash);
    }
}

#[test]
fn flagd_summary_tells_the_result_and_not_the_state() {
    let german = json!({"==": [{"var": "country"}, "DE"]});
    let colors = json!({"r": "red", "g": "green", "off": "blue"});
    for (members, expected) in [
        (json!({}), "nobody"),
        (json!({"variants": colors, "targeting": {"if": [german, "off"]}}), r#""blue""#),
        (
            json!({"targeting": {"if": [{"sem_ver": [{"var": "version"}, ">", "1.2.0"]}, "on"]}}),
            "everybody whose version is above 1.2.0",
        ),
        (json!({"defaultVariant": "on", "targeting": {}}), "everybody"),
        (json!({"defaultVariant": null}), "the default in the code"),
        (json!({"state": "DISABLED", "defaultVariant": "on"}), "the default in the code (disabled)"),
        (json!({"targeting": {"if": [true, "off", {"if": [german, "on"]}]}}), "nobody (off)"),
        (json!({"targeting": {"if": [german, "off", "on"]}}), "nobody in DE; else everybody"),
        (json!({"targeting": {"if": [german, "on", "on"]}}), "everybody"),
        (json!({"targeting": {"fractional": [["off", 3], ["on", 1]]}}), "25 %"),
        (json!({"targeting": {"fractional": [{"var": "team"}, ["on"], ["off"]]}}), "50 % (by team)"),
        (json!({"targeting": {"fractional": [["on", 1], ["off", 999_999]]}}), "a custom rule"),
        (
            json!({"targeting": {"if": [{"<": [{"var": "age"}, 18]}, "on"]}}),
            "everybody whose age is below 18 (or missing)",
        ),
        (json!({"targeting": {"if": [{"missing": ["a"]}, "on"]}}), "everybody if a custom condition holds"),
        (json!({"variants": {"on": false, "off": true}}), "everybody"),
        (
            json!({"variants": {"true": true, "false": false}, "defaultVariant": "false", "targeting": german}),
            "everybody in DE",
        ),
        (
            json!({"variants": colors, "targeting": {"if": [german, "r"]}}),
            r#""red" for users in DE; else "blue""#,
        ),
        (
            json!({"variants": colors, "targeting": {"fractional": [["r"], ["g"], ["off"]]}}),
            r#""red" for 33.33 %, "green" for 33.34 %, "blue" for 33.33 %"#,
        ),
        (
            json!({"targeting": {"if": [{"in": [{"var": "plan"}, ["a b", "\u{1b}[2J", "c", "d", "e"]]}, "on"]}}),
            r#"everybody whose plan is "a b", "\u{1b}[2J", c or 2 more"#,
        ),
    ] {
        assert_eq!(summary(&flagd(members.clone()), "flag/f"), expected, "{members}");
    }
}

#[test]
fn statsig_summary_follows_default_switch_and_holdouts() {
    let public = json!({"type": "public", "field": "country", "operator": "any", "targetValue": ["DE"]});
    let all = |members| gate_rule("all", public.clone(), members);
    let held = gate_rule(
        "held",
        json!({"type": "pass_gate", "targetValue": "holdout"}),
        json!({"returnValue": false}),
    );
    for (members, expected) in [
        (json!({"rules": [all(json!({}))]}), "everybody"),
        (json!({"rules": [all(json!({"passPercentage": 0}))]}), "nobody"),
        (json!({"rules": [all(json!({"passPercentage": 0.1, "idType": "teamID"}))]}), "0.1 % (by teamID)"),
        (json!({"rules": [all(json!({}))], "enabled": false}), "nobody (off)"),
        (
            json!({"rules": [all(json!({"passPercentage": 10, "returnValue": false}))], "defaultValue": true}),
            "90 %",
        ),
        (
            json!({"rules": [held], "enabled": false, "defaultValue": true}),
            "nobody with holdout on; else everybody (disabled)",
        ),
    ] {
        assert_eq!(summary(&statsig(members.clone()), "gate/f"), expected, "{members}");
    }
}

#[test]
fn unleash_summary_follows_strategies_and_dependencies() {
    let ids = json!({"name": "userWithId", "parameters": {"userIds": "ann, bo"}});
    for (members, expected) in [
        (json!({}), "everybody"),
        (json!({"enabled": false}), "nobody (off)"),
        (json!({"strategies": [ids]}), "everybody whose userId is ann or bo"),
        (json!({"strategies": [ids, {"name": "default"}]}), "everybody"),
        (
            json!({"strategies": [{"name": "own"}, ids]}),
            "a custom rule; also everybody whose userId is ann or bo",
        ),
        (json!({"dependencies": [{"feature": "parent", "enabled": false}]}), "everybody, if parent is off"),
        (json!({"dependencies": [{"feature": "gone"}]}), "nobody, because gone does not exist"),
    ] {
        assert_eq!(summary(&unleash(members.clone()), "feature/f"), expected, "{members}");
    }
}
