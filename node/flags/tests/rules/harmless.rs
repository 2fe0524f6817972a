//! Which changes are provably harmless.

use meridian_flags::edits::Change;
use meridian_flags::formats;
use meridian_flags::harmless::Harmless::{NewFlag, Safer, Same};
use meridian_flags::harmless::{can_stop, prove};
use meridian_flags::objects::Index;
use meridian_flags::rule_model::Kind;
use meridian_flags::rules;
use meridian_model::Format;
use meridian_model::queue::EditKind;
use serde_json::{Value, json};

use crate::fixture::{
    FORMATS, adjust, attribute, change, country, create, create_f, edit, flagd, index, segment, send, unleash,
};

fn switched(old: &Index, name: &str, switch: Change) -> Index {
    change(old, &[(rules::find(old, name).unwrap(), switch)]).0
}

fn share(number: u32, share: u32) -> Value {
    json!({"set_share": {"number": number, "share": share}})
}

#[test]
fn daily_edit_is_harmless_only_if_nobody_gains_the_flag_even_while_it_is_off() {
    for format in FORMATS {
        let on =
            create_f(format, json!({"rules": [{"conditions": [country("DE")]}, {"share": 50}]})).unwrap();
        let off = switched(&on, "f", Change::Disable);
        for (adjustment, expected) in [
            (share(2, 10), Some(Safer)),
            (share(2, 60), None),
            (json!({"deny": {"users": ["u-1"]}}), Some(Safer)),
            (json!({"allow": {"users": ["u-1"]}}), None),
            (json!({"remove_rule": {"number": 1}}), Some(Safer)),
            (json!({"value": {"value": {"text": "true"}}}), None),
            (json!({"value": {"safe_value": {"text": "false"}}}), None),
        ] {
            for old in [&on, &off] {
                assert_eq!(prove(old, &adjust(old, adjustment.clone())), expected, "{format}: {adjustment}");
            }
        }
        assert_eq!([prove(&on, &off), prove(&off, &on)], [Some(Safer), None], "{format}");
        let id = rules::find(&on, "f").unwrap();
        assert_eq!(
            prove(&on, &edit(&on, &id, |flag| flag.description = "new".into())),
            Some(Same),
            "{format}"
        );
        assert_eq!(prove(&on, &edit(&on, &id, |flag| flag.targets = vec!["web".into()])), None, "{format}");
        assert_eq!(prove(&off, &switched(&off, "f", Change::Delete)), None, "{format}");
    }
}

#[test]
fn removed_rule_is_harmless_only_if_its_users_cannot_meet_a_later_one() {
    for format in [Format::Statsig, Format::Flagd] {
        for (first, later, expected) in
            [("pro", "free", Some(Safer)), ("pro", "Pro", None), ("1", "1.0", None), ("é", "É", None)]
        {
            let rules = [(first, 10), (later, 50)].map(
                |(it, share)| json!({"conditions": [attribute("plan", "is_one_of", &[it])], "share": share}),
            );
            let old = create_f(format, json!({"rules": rules})).unwrap();
            let new = adjust(&old, json!({"remove_rule": {"number": 1}}));
            assert_eq!(prove(&old, &new), expected, "{format}: {first} and {later}");
        }
    }
}

#[test]
fn new_flag_is_harmless_if_it_gives_nobody_a_value_and_declares_no_safe_one() {
    for format in FORMATS {
        let empty = formats::empty_index(format);
        let launched = create_f(format, json!({"rules": [{"share": 1}]})).unwrap();
        for (new, expected) in [
            (&create_f(format, json!({})).unwrap(), Some(NewFlag)),
            (&launched, None),
            (&switched(&launched, "f", Change::Switch(false)), Some(NewFlag)),
            (&create_f(format, json!({"safe_value": "true"})).unwrap(), None),
        ] {
            assert_eq!(prove(&empty, new), expected, "{format}: {:?}", new.document());
        }
    }
    let limit = flagd(json!({"variants": {"on": 2, "off": 1}}));
    assert_eq!(prove(&formats::empty_index(Format::Flagd), &limit), None);
}

#[test]
fn value_is_never_left_to_the_application() {
    let limit = |default: &str, state: &str| {
        flagd(
            json!({"variants": {"a": 100, "b": 900}, "defaultVariant": default, "state": state, "meridianSafeValue": "a"}),
        )
    };
    assert_eq!(prove(&limit("b", "ENABLED"), &limit("a", "ENABLED")), Some(Safer));
    assert_eq!(prove(&limit("a", "ENABLED"), &limit("a", "DISABLED")), None);
    assert_eq!(prove(&flagd(json!({})), &flagd(json!({"state": "DISABLED"}))), None);
    assert_eq!(prove(&flagd(json!({})), &flagd(json!({"defaultVariant": null}))), None);
}

#[test]
fn user_keeps_the_variant_of_the_first_strategy_that_lets_them_in() {
    let strategy = |variant: &str, share: &str, constraints: Value| {
        json!({"name": "flexibleRollout", "parameters": {"rollout": share, "groupId": "f", "stickiness": "default"},
            "constraints": constraints, "variants": [{"name": variant, "weight": 1000}]})
    };
    let german = json!([{"contextName": "country", "operator": "IN", "values": ["DE"]}]);
    let old =
        unleash(json!({"strategies": [strategy("old", "100", german), strategy("new", "100", json!([]))]}));
    for (adjustment, expected) in [
        (json!({"remove_rule": {"number": 1}}), None),
        (share(1, 50), None),
        (share(2, 50), Some(Safer)),
        (json!({"deny": {"users": ["u-1"]}}), Some(Safer)),
    ] {
        assert_eq!(prove(&old, &adjust(&old, adjustment.clone())), expected, "{adjustment}");
    }
}

#[test]
fn unit_that_users_may_lack_and_the_type_of_a_kill_switch_count() {
    let by = |unit: &str| {
        let parameters = json!({"rollout": "100", "groupId": "f", "stickiness": unit});
        unleash(json!({"strategies": [{"name": "flexibleRollout", "parameters": parameters}]}))
    };
    assert_eq!(prove(&by("company"), &by("default")), None);
    assert_eq!(prove(&unleash(json!({"type": "kill-switch"})), &unleash(json!({"type": "release"}))), None);
    let declared =
        |is_on: bool| unleash(json!({"type": "kill-switch", "enabled": is_on, "meridianSafeValue": true}));
    assert_eq!(
        [prove(&declared(false), &declared(true)), prove(&declared(true), &declared(false))],
        [Some(Safer), None]
    );
    assert!(can_stop(&declared(false), &"feature/f".into()));
    assert!(!can_stop(&unleash(json!({"type": "kill-switch", "enabled": false})), &"feature/f".into()));
}

#[test]
fn dependent_flag_may_only_move_to_its_safe_value() {
    let (parent, id) =
        create(&formats::empty_index(Format::Statsig), "parent", Kind::Flag, json!([{"share": 50}]));
    let variants =
        json!([{"name": "low", "value": "{\"mb\":10}"}, {"name": "high", "value": "{\"mb\":1000}"}]);
    let limits = |gives: &str, otherwise: &str| {
        json!({"value_type": "json", "variants": variants, "otherwise": otherwise, "safe_value": "{\"mb\":10}",
            "rules": [{"conditions": [segment(&id)], "gives": gives}]})
    };
    let unless = json!({"kind": "segment", "segment": id, "negated": true});
    for (mut child, is_harmless) in [
        (limits("high", "low"), true),
        (limits("low", "high"), false),
        (json!({"rules": [{"conditions": [segment(&id)]}, {"conditions": [country("DE")]}]}), true),
        (json!({"rules": [{"conditions": [segment(&id)], "share": 10}, {"share": 50}]}), false),
        (json!({"rules": [{"conditions": [unless]}]}), false),
    ] {
        child["name"] = "child".into();
        let old = send(&parent, EditKind::Create, "child", &child).unwrap();
        let lowered = send(&old, EditKind::Adjust, "parent", &share(1, 10)).unwrap();
        assert_eq!(prove(&old, &lowered), is_harmless.then_some(Safer), "{child}");
        assert_eq!(can_stop(&old, &id.as_str().into()), is_harmless, "{child}");
    }
    for (needs_on, expected) in [(true, Some(Safer)), (false, None)] {
        let old = unleash(json!({"dependencies": [{"feature": "parent", "enabled": needs_on}]}));
        assert_eq!(prove(&old, &switched(&old, "parent", Change::Disable)), expected, "{needs_on}");
    }
}

#[test]
fn plain_json_may_only_turn_booleans_to_their_safe_values() {
    let old = json!({"shop": {"sale": true, "gift": false, "price": 5}});
    for (new, expected) in [
        (json!({"shop": {"sale": false, "gift": false, "price": 5}}), Some(Safer)),
        (json!({"shop": {"sale": false, "gift": true, "price": 5}}), None),
        (json!({"shop": {"sale": false, "gift": false, "price": 0}}), None),
        (json!({"shop": old["shop"], "more": false}), None),
    ] {
        assert_eq!(prove(&index(Format::Json, &old), &index(Format::Json, &new)), expected, "{new}");
    }
}
