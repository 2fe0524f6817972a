//! Which changes are mitigations.

use meridian_flags::edits::Change;
use meridian_flags::formats;
use meridian_flags::mitigation::may_launch_another;
use meridian_flags::mitigation::{Compass, known_safe_value};
use meridian_flags::objects::Index;
use meridian_flags::rule_model::Kind;
use meridian_model::Format;
use serde_json::{Value, json};

use crate::fixture::{FORMATS, attribute, change, create, edit, flagd, index, rules_of, statsig, unleash};

fn is_mitigation(old: &Index, new: &Index) -> bool {
    Compass::new(&[]).is_mitigation(old, new)
}

fn rule(countries: &[&str], share: u32) -> Value {
    let conditions = (!countries.is_empty()).then(|| attribute("country", "is_one_of", countries));
    json!({"conditions": Vec::from_iter(conditions), "share": share})
}

#[test]
fn edit_is_a_mitigation_only_if_no_user_gains_the_flag() {
    for format in FORMATS {
        for (before, after, expected) in [
            (json!([rule(&[], 100)]), json!([rule(&[], 0)]), true),
            (json!([rule(&[], 100)]), json!([]), true),
            (json!([rule(&[], 50)]), json!([rule(&[], 10)]), true),
            (json!([rule(&[], 50)]), json!([rule(&["DE"], 50)]), true),
            (json!([rule(&["DE", "FR"], 100)]), json!([rule(&["DE"], 100)]), true),
            (json!([rule(&["DE"], 100), rule(&[], 50)]), json!([rule(&["DE"], 100), rule(&[], 1)]), true),
            (json!([rule(&["DE"], 100), rule(&[], 50)]), json!([rule(&["DE"], 100)]), true),
            (json!([rule(&["DE"], 100)]), json!([rule(&["FR"], 10)]), false),
            (json!([rule(&["DE"], 50), rule(&[], 10)]), json!([rule(&["DE"], 0), rule(&[], 20)]), false),
            (json!([rule(&[], 0)]), json!([]), false),
        ] {
            let (old, id) = create(&formats::empty_index(format), "f", Kind::Flag, before.clone());
            let new = edit(&old, &id, |flag| {
                let stored = std::mem::replace(&mut flag.rules, rules_of(after.clone()));
                flag.rules.iter_mut().zip(stored).for_each(|(rule, stored)| rule.id = stored.id);
            });
            assert_eq!(is_mitigation(&old, &new), expected, "{format}: {before} to {after}");
            assert!(!is_mitigation(&new, &old), "{format}: {after} to {before}");
        }
    }
}

#[test]
fn switch_off_is_a_mitigation_unless_another_change_comes_with_it() {
    for format in FORMATS {
        let (old, id) = create(&formats::empty_index(format), "f", Kind::Flag, json!([rule(&[], 50)]));
        let (old, segment) = create(&old, "near", Kind::Segment, json!([rule(&["DE", "FR"], 100)]));
        let (off, _) = change(&old, &[(id.into(), Change::Switch(false))]);
        assert!(is_mitigation(&old, &off) && !is_mitigation(&off, &old), "{format}");
        assert!(!is_mitigation(&old, &create(&off, "g", Kind::Flag, json!([rule(&[], 1)])).0), "{format}");
        let smaller = edit(&off, &segment, |flag| flag.rules = rules_of(json!([rule(&["DE"], 100)])));
        assert!(!is_mitigation(&old, &smaller), "{format}");
    }
}

#[test]
fn direction_follows_the_safe_value_and_the_buckets() {
    let split = |parts: Value, safe: Value| {
        flagd(json!({"targeting": {"fractional": parts}, "meridianSafeValue": safe}))
    };
    let share = |on: u32, safe: Value| split(json!([["on", on], ["off", 100 - on]]), safe);
    let grouped = |share: &str, group: &str| {
        let parameters = json!({"rollout": share, "groupId": group, "stickiness": "default"});
        unleash(json!({"strategies": [{"name": "flexibleRollout", "parameters": parameters}]}))
    };
    let brake = |is_on: bool| unleash(json!({"type": "kill-switch", "enabled": is_on}));
    let bank = |default: &str, targeting: Value| {
        flagd(json!({"variants": {"a": "a", "b": "b"}, "defaultVariant": default, "targeting": targeting}))
    };
    let plain = |document: Value| index(Format::Json, &document);
    let namesakes =
        |is_on: bool| plain(json!({"l": [{"key": "c", "enabled": true}, {"key": "c", "enabled": is_on}]}));
    let item = |is_on: bool| plain(json!({"a": [{"name": "b", "id": "c", "enabled": is_on}]}));
    for (case, old, new, expected) in [
        ("toward true", share(10, json!("on")), share(50, json!("on")), true),
        ("away from true", share(50, json!("on")), share(10, json!("on")), false),
        ("declares itself safe", share(10, Value::Null), share(50, json!("on")), false),
        (
            "other buckets",
            share(50, Value::Null),
            split(json!([["off", 90], ["on", 10]]), Value::Null),
            false,
        ),
        ("other group", grouped("50", "a"), grouped("10", "b"), false),
        ("kill switch on", brake(false), brake(true), true),
        ("kill switch off", brake(true), brake(false), false),
        (
            "launched gate",
            statsig(json!({})),
            statsig(json!({"enabled": false, "defaultValue": true})),
            false,
        ),
        (
            "back to the default",
            bank("a", json!({"fractional": [["b", 1], ["a", 1]]})),
            bank("a", json!({})),
            true,
        ),
        ("other default", bank("a", json!({})), bank("b", json!({})), false),
        ("nested", plain(json!({"a": {"b": true, "c": 1}})), plain(json!({"a": {"b": false, "c": 1}})), true),
        (
            "and a number",
            plain(json!({"a": {"b": true, "c": 1}})),
            plain(json!({"a": {"b": false, "c": 2}})),
            false,
        ),
        ("and a launch", plain(json!({"a": true, "b": false})), plain(json!({"a": false, "b": true})), false),
        ("item with two names", item(true), item(false), true),
        ("namesake off", namesakes(true), namesakes(false), true),
        ("namesake on", namesakes(false), namesakes(true), false),
        ("deletion", plain(json!({"a": true})), plain(json!({})), false),
    ] {
        assert_eq!(is_mitigation(&old, &new), expected, "{case}");
    }
}

#[test]
fn safe_value_is_known_if_it_is_declared_or_plainly_false() {
    for (document, id, expected) in [
        (flagd(json!({})), "flag/f", Some("false")),
        (flagd(json!({"variants": {"off": 1, "on": 2}})), "flag/f", None),
        (flagd(json!({"variants": {"off": 1, "on": 2}, "meridianSafeValue": "on"})), "flag/f", Some("2")),
        (unleash(json!({"type": "kill-switch"})), "feature/f", None),
        (unleash(json!({"type": "kill-switch", "meridianSafeValue": true})), "feature/f", Some("true")),
        (statsig(json!({})), "gate/holdout", None),
    ] {
        assert_eq!(known_safe_value(&document, &id.into()).as_deref(), expected, "{id}");
    }
}

#[test]
fn stop_may_launch_another_flag_in_each_chain_in_which_it_does() {
    for case in 0..16 {
        // Each flag needs the one before it on, or off.
        let [value, needs @ ..] = [1, 2, 4, 8].map(|bit| case & bit != 0);
        let mut features = vec![json!({"name": "f0", "enabled": true, "strategies": []})];
        let mut is_on = value;
        let mut launches = false;
        for (parent, needs_on) in needs.into_iter().enumerate() {
            let dependencies = json!([{"feature": format!("f{parent}"), "enabled": needs_on}]);
            let name = format!("f{}", parent + 1);
            features
                .push(json!({"name": name, "enabled": true, "strategies": [], "dependencies": dependencies}));
            is_on = is_on == needs_on;
            launches |= is_on;
            let document = index(Format::Unleash, &json!({"version": 2, "features": features}));
            let may_launch =
                |name| may_launch_another(&document, &format!("feature/{name}").into(), &value.to_string());
            // A stop that gives true counts as a launch of each flag that depends on it.
            assert_eq!(may_launch("f0"), launches || value, "{value} {features:?}");
            assert!(!may_launch(&name));
        }
    }
}
