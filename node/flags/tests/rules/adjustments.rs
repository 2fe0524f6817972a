//! The daily edits, and the names and values that people type into them.

use meridian_flags::objects::Index;
use meridian_flags::rules;
use meridian_flags::stop_values::{self, Doubt};
use meridian_flags::stops::Stop;
use meridian_model::Format;
use meridian_model::queue::EditKind;
use serde_json::{Value, json};

use crate::fixture::{
    FORMATS, adjust, attribute, country, create_f, edit, flagd, gate_rule, object, said, send, statsig,
};

fn with_conditions(format: Format, conditions: &[Value]) -> Result<Index, String> {
    create_f(format, json!({"rules": [{"conditions": conditions}]}))
}

fn stop_value(index: &Index) -> String {
    Stop::new(index, &rules::find(index, "f").unwrap(), None).unwrap().unwrap().value.json
}

#[test]
fn names_of_attributes_resolve_to_those_that_sdks_send() {
    for (format, typed, stored) in [
        (Format::Flagd, "id", "targetingKey"),
        (Format::Flagd, "userId", "userId"),
        (Format::Statsig, "id", "userID"),
        (Format::Statsig, "custom.plan", "plan"),
        (Format::Statsig, "custom.id", "id"),
        (Format::Unleash, "id", "userId"),
        (Format::Unleash, "properties.plan", "plan"),
    ] {
        let index = with_conditions(format, &[attribute(typed, "is_none_of", &["a\r\nb\n"])]).unwrap();
        assert_eq!(said(&index), format!("everybody whose {stored} is not a or b"));
    }
    for (format, typed, own) in
        [(Format::Statsig, "userId", "userID"), (Format::Unleash, "targetingKey", "userId")]
    {
        let refusal = with_conditions(format, &[attribute(typed, "is_one_of", &["a"])]).unwrap_err();
        assert!(refusal.contains(&format!("write id or {own}")), "{refusal}");
    }
}

#[test]
fn an_edit_keeps_the_attribute_of_a_stored_rule() {
    let old = flagd(json!({"targeting": {"if": [{"in": [{"var": "id"}, ["a"]]}, "on"]}}));
    let new = edit(&old, "flag/f", |flag| {
        flag.rules[0].conditions =
            serde_json::from_value(json!([attribute("id", "is_one_of", &["b"])])).unwrap();
    });
    assert_eq!(said(&new), "everybody whose id is b");
}

#[test]
fn conditions_that_never_hold_are_refused() {
    let age = |operator, number| attribute("age", operator, &[number]);
    for format in FORMATS {
        for conditions in [
            [country("DE"), country("AT")],
            [country("DE"), attribute("country", "is_none_of", &["DE", "AT"])],
            [age("below", "18"), age("at_least", "18")],
        ] {
            assert!(with_conditions(format, &conditions).unwrap_err().contains("no user meets both"));
        }
        with_conditions(format, &[age("at_most", "18"), age("at_least", "18")]).unwrap();
    }
    let pattern = with_conditions(Format::Statsig, &[attribute("email", "matches", &["*@shop.example"])]);
    assert!(pattern.unwrap_err().contains("not a regular expression"));
    assert!(
        with_conditions(Format::Flagd, &[attribute("id", "equals", &["7"])])
            .unwrap_err()
            .contains("never holds")
    );
}

#[test]
fn a_denied_user_stays_out_of_the_later_rules_of_a_feature() {
    let mut index =
        adjust(&create_f(Format::Unleash, json!({})).unwrap(), json!({"deny": {"users": ["u-1"]}}));
    index = adjust(&index, json!({"add_rule": {"conditions": [country("DE")], "share": 20}}));
    // As the console and a ramp add one.
    index = edit(&index, "feature/f", |flag| {
        flag.rules.push(serde_json::from_value(json!({"share": 5})).unwrap())
    });
    assert_eq!(said(&index), "20 % in DE and whose userId is not u-1; also 5 % whose userId is not u-1");
    for _ in 0..2 {
        index = adjust(&index, json!({"remove_rule": {"number": 1}}));
    }
    index = adjust(&index, json!({"value": {"value": {"text": "on"}}}));
    assert_eq!(said(&index), "everybody whose userId is not u-1");
    assert_eq!(said(&adjust(&index, json!({"remove_denied": {"users": ["u-1"]}}))), "everybody");
}

#[test]
fn an_exclusion_comes_first_and_a_repeated_rule_is_changed() {
    for format in [Format::Flagd, Format::Statsig] {
        let mut index = create_f(format, json!({"rules": [{"share": 5}]})).unwrap();
        for adjustment in [
            json!({"add_rule": {"conditions": [country("DE")], "share": 20}}),
            json!({"add_rule": {"conditions": [country("NZ")], "share": 100, "value": {"text": "off"}}}),
            json!({"add_rule": {"conditions": [country("DE")], "share": 50}}),
        ] {
            index = adjust(&index, adjustment);
        }
        assert_eq!(said(&index), "nobody in NZ; else 50 % in DE; else 5 %");
        let unit = json!({"add_rule": {"conditions": [country("DE")], "share": 50, "by": "company"}});
        assert!(send(&index, EditKind::Adjust, "f", &unit).unwrap_err().contains("would move its users"));
    }
}

#[test]
fn a_second_percentage_does_not_replace_the_variant_of_the_first() {
    let variants = ["blue", "green", "red"].map(|name| json!({"name": name, "value": format!("{name:?}")}));
    let flag = json!({"value_type": "text", "variants": variants, "otherwise": "blue"});
    let rule = |share: u32, text: &str| json!({"add_rule": {"conditions": [], "share": share, "value": {"text": text}}});
    let split = adjust(&create_f(Format::Flagd, flag).unwrap(), rule(33, "green"));
    let refusal = |index, rule: Value| send(index, EditKind::Adjust, "f", &rule).unwrap_err();
    assert!(refusal(&split, rule(33, "red")).contains("--split green=33,red=33"));
    let parts = ["green", "red"].map(|name| json!({"value": {"text": name}, "share": 33}));
    let three = adjust(&split, json!({"add_rule": {"conditions": [], "share": 100, "split": parts}}));
    assert_eq!(said(&three), r#""green" for 33 %, "red" for 33 %, "blue" for 34 %"#);
    assert!(refusal(&three, rule(40, "green")).contains("--split green=40,red=33"));
    let parts = ["green", "red"].map(|name| json!({"value": {"text": name}, "share": 40}));
    let grown = adjust(&three, json!({"add_rule": {"conditions": [], "share": 100, "split": parts}}));
    assert_eq!(said(&grown), r#""green" for 40 %, "red" for 40 %, "blue" for 20 %"#);
    let stored = object(&grown, "flag/f").to_string();
    assert!(stored.contains(r#"["green",33],["red",40],["green",7],["blue",20]"#), "{stored}");
    assert_eq!(said(&adjust(&split, rule(50, "green"))), r#""green" for 50 %, "blue" for 50 %"#);
    assert_eq!(said(&adjust(&split, rule(100, "red"))), r#""red""#);
    assert_eq!(said(&adjust(&split, rule(33, r#""teal""#))), r#""teal" for 33 %, "blue" for 67 %"#);
}

#[test]
fn a_summary_of_many_rules_names_the_last() {
    let mut rules: Vec<_> =
        ["DE", "AT", "CH", "NZ"].map(|code| json!({"conditions": [country(code)]})).into();
    rules.push(json!({"share": 25}));
    let index = create_f(Format::Flagd, json!({"rules": rules})).unwrap();
    assert_eq!(said(&index), "everybody in DE; else everybody in AT; else 2 more rules; else 25 %");
}

#[test]
fn a_new_rule_goes_before_those_that_would_hide_it() {
    let pro = || attribute("plan", "is_one_of", &["pro"]);
    let mut index =
        create_f(Format::Flagd, json!({"rules": [{"conditions": [country("DE")], "share": 40}]})).unwrap();
    index = adjust(&index, json!({"add_rule": {"conditions": [pro()], "share": 100}}));
    index = adjust(&index, json!({"add_rule": {"conditions": [pro(), country("NZ")], "share": 5}}));
    assert_eq!(
        said(&index),
        "5 % whose plan is pro and in NZ; else everybody whose plan is pro; else 40 % in DE"
    );
}

#[test]
fn ending_a_denial_leaves_an_allowed_user_alone() {
    let variants = json!([{"name": "value-1", "value": "100"}]);
    let limit =
        json!({"value_type": "number", "variants": variants, "otherwise": "value-1", "safe_value": "100"});
    let allow = json!({"allow": {"users": ["u-1"], "value": {"text": "300"}}});
    let allowed = adjust(&create_f(Format::Flagd, limit).unwrap(), allow);
    assert_eq!(said(&adjust(&allowed, json!({"remove_denied": {"users": ["u-1"]}}))), said(&allowed));
}

#[test]
fn a_segment_can_leave_users_out() {
    for format in FORMATS {
        let segment =
            create_f(format, json!({"kind": "segment", "rules": [{"conditions": [country("DE")]}]})).unwrap();
        let denied = adjust(&segment, json!({"deny": {"users": ["u-1"]}}));
        assert!(said(&denied).contains("u-1"));
        assert_eq!(said(&adjust(&denied, json!({"remove_denied": {"users": ["u-1"]}}))), "everybody in DE");
    }
}

#[test]
fn a_misspelt_variant_is_not_served_as_a_text() {
    let variants = json!([{"name": "old", "value": "\"acme\""}, {"name": "new", "value": "\"fast\""}]);
    let bank =
        create_f(Format::Flagd, json!({"value_type": "text", "variants": variants, "otherwise": "old"}))
            .unwrap();
    let set = |text: &str| send(&bank, EditKind::Adjust, "f", &json!({"value": {"value": {"text": text}}}));
    assert!(set("neww").unwrap_err().contains("not one of the variants old, new"));
    assert_eq!(
        ["new", "fast", "\"other\""].map(|text| said(&set(text).unwrap())),
        ["\"fast\"", "\"fast\"", "\"other\""]
    );
}

#[test]
fn only_its_own_option_changes_what_a_stop_gives() {
    let variants = json!([{"name": "value-1", "value": "100"}]);
    let limit =
        json!({"value_type": "number", "variants": variants, "otherwise": "value-1", "safe_value": "100"});
    let mut index = create_f(Format::Flagd, limit).unwrap();
    for number in ["200", "300", "400"] {
        index = adjust(&index, json!({"value": {"value": {"text": number}}}));
        assert_eq!((&*said(&index), &*stop_value(&index)), (number, "100"));
    }
    assert_eq!(object(&index, "flag/f")["variants"].as_object().unwrap().len(), 2);
    index = adjust(&index, json!({"value": {"safe_value": {"text": "50"}}}));
    assert_eq!((&*said(&index), &*stop_value(&index)), ("400", "50"));
    for wrong in ["many", "2.5"] {
        send(&index, EditKind::Adjust, "f", &json!({"value": {"value": {"text": wrong}}})).unwrap_err();
    }
}

#[test]
fn a_stored_split_keeps_its_seed_through_ramps_and_copies() {
    let split = json!({"fractional": [["on", 10], ["off", 90]]});
    let live = flagd(json!({"targeting": split}));
    let ramp = |index: &Index, share| edit(index, "flag/f", |flag| flag.rules[0].share = share);
    assert_eq!(object(&ramp(&ramp(&live, 100.0), 10.0), "flag/f")["targeting"], split);
    for share in [50, 100] {
        let staging = create_f(Format::Flagd, json!({"rules": [{"share": share}]})).unwrap();
        let (copied, _) = crate::copies::copy(&staging, &live, "flag/f");
        assert!(rules::alike(&staging, &copied, "flag/f"));
        assert_eq!(object(&ramp(&copied, 10.0), "flag/f")["targeting"], split);
    }
}

#[test]
fn a_new_rule_takes_the_salt_of_the_rule_that_divides_its_users() {
    let public = || json!({"type": "public"});
    let france = json!({"type": "ip_based", "field": "country", "operator": "any", "targetValue": ["FR"]});
    let rules = [
        gate_rule("companies", france.clone(), json!({"passPercentage": 5, "idType": "company"})),
        gate_rule("france", france, json!({"passPercentage": 10})),
        gate_rule("all", public(), json!({"passPercentage": 20, "salt": null})),
    ];
    let old = statsig(json!({"rules": rules}));
    for (by, salt) in [(None, "all"), (Some("company"), "companies"), (Some("team"), "f")] {
        let new = adjust(&old, json!({"add_rule": {"conditions": [country("DE")], "share": 50, "by": by}}));
        let rules = object(&new, "gate/f")["rules"].take();
        assert_eq!((&rules[2]["passPercentage"], &rules[2]["salt"]), (&json!(50), &json!(salt)));
        assert_eq!(rules[3], object(&old, "gate/f")["rules"][2]);
    }
}

#[test]
fn a_larger_share_keeps_the_seed_and_the_sides_of_a_split_from_a_file() {
    let seed = json!({"cat": ["salt", {"var": "targetingKey"}]});
    for (stored, grown) in [
        (json!([["on", 20], ["off", 80]]), json!([["on", 50], ["off", 50]])),
        (json!([["off", 80], ["on", 20]]), json!([["off", 50], ["on", 50]])),
        (json!([seed, ["on", 20], ["off", 80]]), json!([seed, ["on", 50], ["off", 50]])),
    ] {
        let old = flagd(json!({"targeting": {"fractional": stored}}));
        for (conditions, place) in
            [(json!([country("DE")]), "/targeting/if/1/fractional"), (json!([]), "/targeting/fractional")]
        {
            let new = adjust(&old, json!({"add_rule": {"conditions": conditions, "share": 50}}));
            assert_eq!(object(&new, "flag/f").pointer(place), Some(&grown));
        }
    }
}

#[test]
fn the_last_user_can_leave_a_segment() {
    for format in FORMATS {
        let empty = create_f(format, json!({"kind": "segment"})).unwrap();
        let filled = adjust(&empty, json!({"allow": {"users": ["acme"]}}));
        assert!(said(&empty) == "nobody" && said(&filled).ends_with(" is acme"), "{}", said(&filled));
        for edit in ["remove_allowed", "deny"] {
            assert_eq!(said(&adjust(&filled, json!({edit: {"users": ["acme"]}}))), "nobody");
        }
        assert_eq!(said(&adjust(&filled, json!({"remove_rule": {"number": 1}}))), "nobody");
    }
}

#[test]
fn only_named_variants_bring_a_safe_value() {
    for format in [Format::Flagd, Format::Statsig] {
        let flag = |names: [&str; 2], safe: Option<&str>| {
            let variants = [0, 1].map(|it| json!({"name": names[it], "value": format!(r#"{{"mb":{it}}}"#)}));
            let rules = json!([{"conditions": [country("DE")], "gives": names[1]}]);
            let flag = json!({"value_type": "json", "variants": variants, "otherwise": names[0], "rules": rules, "safe_value": safe});
            create_f(format, flag).unwrap()
        };
        for unsafe_flag in [flag(["value-1", "value-2"], None), flag(["old", "new"], Some(""))] {
            let id = rules::find(&unsafe_flag, "f").unwrap();
            assert_eq!(stop_values::doubt(&unsafe_flag, &id), Some(Doubt::NotBoolean));
        }
        assert_eq!(stop_value(&flag(["old", "new"], None)), r#"{"mb":0}"#);
        assert_eq!(stop_value(&flag(["value-1", "value-2"], Some(r#""value-2""#))), r#"{"mb":1}"#);
    }
}

#[test]
fn a_field_must_exist_and_changes_no_other() {
    for format in [Format::Flagd, Format::Statsig] {
        let variants = json!([{"name": "value-1", "value": r#"{"mb":5,"files":2}"#}]);
        let flag = json!({"value_type": "json", "variants": variants, "otherwise": "value-1", "safe_value": "\"value-1\""});
        let field = |of: &str, name: &str| json!({"value": {of: {"text": "9", "field": name}}});
        let index = adjust(&create_f(format, flag).unwrap(), field("value", "files"));
        assert_eq!(stop_value(&adjust(&index, field("safe_value", "mb"))), r#"{"files":2,"mb":9}"#);
        let refusal = send(&index, EditKind::Adjust, "f", &field("value", "nb")).unwrap_err();
        assert!(
            refusal.contains("name mb or files") && refusal.contains(r#"\"files\":9,\"nb\":9}'"#),
            "{refusal}"
        );
    }
}
