//! What writing keeps, and what it refuses.

use meridian_flags::rule_model::{Flag, Kind, State, ValueType, Variant};
use meridian_flags::{formats, rules};
use meridian_model::Format;
use serde_json::json;

use crate::fixture::*;

#[test]
fn statsig_change_keeps_salts_ids_switch_and_unknown_members() {
    let condition = json!({"type": "user_field", "field": "country", "operator": "any", "targetValue": ["DE"], "note": 1});
    let rule = gate_rule("a", condition, json!({"passPercentage": 10, "owner": "ann"}));
    let old = statsig(json!({"rules": [rule], "enabled": false, "team": "web"}));
    let new = edit(&old, "gate/f", |flag| {
        flag.state = State::Active;
        flag.rules = rules_of(json!([{"id": "a", "share": 25, "conditions": [country("FR")]}, {"id": "a"}]));
    });
    let mut expected = object(&old, "gate/f");
    expected["rules"][0]["passPercentage"] = json!(25);
    expected["rules"][0]["conditions"][0]["targetValue"] = json!(["FR"]);
    let mut written = object(&new, "gate/f");
    let added = written["rules"].as_array_mut().unwrap().pop().unwrap();
    assert_eq!(written, expected);
    assert!(added["id"] != "a" && added["salt"] == "a", "{added}");
    assert_eq!(added["conditions"][0]["type"], "public");
}

#[test]
fn flagd_change_keeps_the_stop_the_hashed_value_and_the_bytes_of_a_custom_rule() {
    let custom = r#"{ "cat" : ["o",   "n"] }"#;
    let document = format!(
        r#"{{"flags":{{"f":{{"state":"ENABLED","variants":{{"on":true,"off":false}},"defaultVariant":"off","targeting":
        {{"if":[true,"off",{{"if":[{{"var":"a"}},{custom},{{"fractional":[{{"var":"team"}},["on",1],["off",9]]}}]}}]}}}}}}}}"#
    );
    let old = formats::index(Format::Flagd, document.into()).unwrap();
    let new = edit(&old, "flag/f", |flag| {
        flag.rules[1].share = 12.5;
        flag.rules.splice(0..0, rules_of(json!([{"conditions": [country("DE")]}])));
    });
    assert!(new.source(new.get("flag/f").unwrap()).contains(custom));
    let split = json!({"fractional": [{"var": "team"}, ["on", 1250], ["off", 8750]]});
    let chain = json!([{"in": [{"var": "country"}, ["DE"]]}, "on", {"var": "a"}, {"cat": ["o", "n"]}, split]);
    assert_eq!(object(&new, "flag/f")["targeting"], json!({"if": [true, "off", {"if": chain}]}));
}

#[test]
fn flagd_rest_of_a_share_follows_what_all_others_get() {
    let old = flagd(
        json!({"variants": {"a": 1, "b": 2, "off": 0}, "targeting": {"fractional": [["a", 10], ["off", 90]]}}),
    );
    let new = edit(&old, "flag/f", |flag| flag.otherwise = Some("b".into()));
    assert_eq!(summary(&new, "flag/f"), "1 for 10 %, 2 for 90 %");
}

#[test]
fn unleash_feature_without_rules_keeps_a_strategy_and_a_share_keeps_its_group() {
    let emptied = edit(&unleash(json!({})), "feature/f", |flag| flag.rules.clear());
    assert_eq!(object(&emptied, "feature/f")["strategies"][0]["parameters"]["rollout"], "0");
    assert_eq!(summary(&emptied, "feature/f"), "nobody");

    let gradual = json!({"name": "gradualRolloutUserId", "parameters": {"percentage": "5", "groupId": "g"}});
    let listed = json!({"name": "userWithId", "title": "t", "parameters": {"userIds": "ann"}});
    let old = unleash(json!({"strategies": [gradual, listed]}));
    let new = edit(&old, "feature/f", |flag| flag.rules.iter_mut().for_each(|rule| rule.share = 50.0));
    let strategies = &object(&new, "feature/f")["strategies"];
    assert_eq!(strategies[0]["parameters"], json!({"percentage": "50", "groupId": "g"}));
    assert_eq!(strategies[1]["title"], "t");
    assert_eq!(summary(&new, "feature/f"), "50 %; also 50 % whose userId is ann");
}

#[test]
fn new_flag_of_each_type_has_its_description_target_and_value() {
    for format in FORMATS {
        let empty = formats::empty_index(format);
        for value_type in rules::abilities(format).unwrap().value_types {
            let mut flag = rules::blank(&empty, "f", Kind::Flag, *value_type).unwrap();
            flag.description = "<b>\"new\"</b>".into();
            flag.targets = vec!["web".into()];
            let value = match value_type {
                ValueType::Boolean => "",
                ValueType::Text => "\"red\"",
                ValueType::Number => "90071992547409931",
                ValueType::Json => r#"{"size":2}"#,
            };
            if !value.is_empty() {
                flag.variants.push(Variant { name: "new".into(), value: value.into() });
                flag.otherwise = Some("new".into());
            }
            let read = rules::read(&write(&empty, &flag), &flag.id).unwrap();
            assert_eq!((read.description, read.targets), (flag.description, flag.targets));
            assert_eq!(read.summary, if value.is_empty() { "nobody" } else { value });
        }
    }
}

#[test]
fn bad_rules_are_refused_at_their_field() {
    for format in FORMATS {
        let (old, id) = create(&formats::empty_index(format), "f", Kind::Flag, json!([]));
        let one = |condition| json!({"conditions": [country("DE"), condition]});
        for (rule, field, words) in [
            (json!({"share": 101}), "share", "from 0 to 100"),
            (json!({"share": -1}), "share", "from 0 to 100"),
            (json!({"share": 0.001}), "share", "steps of"),
            (json!({"gives": "blue"}), "gives", ""),
            (json!({"custom": "{"}), "custom", ""),
            (one(country("Germany")), "conditions[1].values[0]", "such as DE"),
            (one(country("uk")), "conditions[1].values[0]", "write GB"),
            (one(attribute("", "is_one_of", &["a"])), "conditions[1].attribute", "choose an attribute"),
            (one(attribute("a", "is_one_of", &[])), "conditions[1].values", "empty"),
            (one(attribute("a", "contains", &["a", ""])), "conditions[1].values[1]", "empty"),
            (one(attribute("a", "above", &["1,5"])), "conditions[1].values[0]", "not a number"),
            (one(attribute("a", "above", &["1", "2"])), "conditions[1].values", "one value"),
            (one(attribute("a", "version_above", &["new"])), "conditions[1].values[0]", "not a version"),
            (one(segment("segment/9")), "conditions[1].segment", "there is no segment"),
        ] {
            let flag = Flag { rules: rules_of(json!([{}, rule])), ..rules::read(&old, &id).unwrap() };
            let refused = rules::write(&old, &flag, "").unwrap_err();
            let [problem] = &refused.problems[..] else { panic!("{refused}") };
            assert_eq!(problem.path, format!("rules[1].{field}"));
            assert!(problem.message.contains(words), "{refused}");
        }
    }
}

#[test]
fn split_above_100_percent_and_circle_of_segments_are_refused() {
    let (old, staff) = staff(&flagd(json!({})));
    let (old, outer) = create(&old, "outer", Kind::Segment, json!([{"conditions": [segment(&staff)]}]));
    for (id, rule, words) in [
        ("flag/f", json!({"share": 60, "also": [{"share": 50, "gives": "off"}]}), "add up to 110 %"),
        (&staff, json!({"conditions": [segment(&outer)]}), "circle"),
        (&staff, json!({}), "add a condition"),
    ] {
        let flag = Flag { rules: rules_of(json!([rule])), ..rules::read(&old, id).unwrap() };
        let refused = rules::write(&old, &flag, "").unwrap_err().to_string();
        assert!(refused.contains(words), "{refused}");
    }
}

#[test]
fn taken_or_odd_name_is_refused() {
    for format in FORMATS {
        let (old, _) = create(&staff(&formats::empty_index(format)).0, "f", Kind::Flag, json!([]));
        let last_type = *rules::abilities(format).unwrap().value_types.last().unwrap();
        for (name, kind) in
            [("f", Kind::Flag), ("staff", Kind::Segment), ("", Kind::Flag), ("a/b", Kind::Flag)]
        {
            let refused = rules::blank(&old, name, kind, last_type).unwrap_err();
            assert_eq!(refused.problems[0].path, "name", "{format}: {name}");
        }
    }
}

#[test]
fn stored_mistake_does_not_block_another_change() {
    let old = flagd(json!({"targeting": {"if": [{"==": [{"var": "country"}, "Germany"]}, "on"]}}));
    let new = edit(&old, "flag/f", |flag| flag.rules[0].share = 10.0);
    assert_eq!(summary(&new, "flag/f"), "10 % in Germany");
}

#[test]
fn default_of_a_stopped_gate_cannot_turn_it_on() {
    let old = statsig(json!({"enabled": false}));
    let new = edit(&old, "gate/f", |flag| flag.otherwise = Some("on".into()));
    assert_eq!(summary(&new, "gate/f"), "nobody (off)");
}

#[test]
fn flagd_comparison_of_numbers_leaves_out_users_without_the_attribute() {
    let wanted = rules_of(json!([{"conditions": [attribute("age", "below", &["18"])]}]));
    let new = edit(&flagd(json!({})), "flag/f", |flag| flag.rules = wanted);
    let guarded = json!({"and": [{"!==": [{"var": "age"}, null]}, {"<": [{"var": "age"}, 18]}]});
    assert_eq!(object(&new, "flag/f")["targeting"], json!({"if": [guarded, "on"]}));
    assert_eq!(summary(&new, "flag/f"), "everybody whose age is below 18");
}

#[test]
fn flagd_choice_matches_a_boolean_or_number_and_its_text() {
    let typed = ["true", "2", "-1.5", "007", "1.10", "-0", "NaN", "9007199254740993"];
    let stored = json!(["true", true, "2", 2, "-1.5", -1.5, "007", "1.10", "-0", "NaN", "9007199254740993"]);
    for (name, stored) in [("a", stored), ("targetingKey", json!(typed))] {
        let wanted = rules_of(json!([{"conditions": [attribute(name, "is_one_of", &typed)]}]));
        let new = edit(&flagd(json!({})), "flag/f", |flag| flag.rules.clone_from(&wanted));
        assert_eq!(object(&new, "flag/f")["targeting"]["if"][0]["in"][1], stored);
        let read = rules::read(&new, "flag/f").unwrap();
        assert_eq!(read.rules[0].conditions[0].test, wanted[0].conditions[0].test);
    }
    let without_text = flagd(json!({"targeting": {"if": [{"in": [{"var": "a"}, ["1", 2]]}, "on"]}}));
    assert!(rules::read(&without_text, "flag/f").unwrap().is_custom());
}
