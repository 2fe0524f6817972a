//! A description is the difference, in values. Without values, it shows neither them nor the ids of users.

use meridian_flags::description::{Values, describe};
use meridian_flags::edits::Change;
use meridian_flags::formats;
use meridian_flags::objects::Index;
use meridian_flags::rule_model::{Condition, Flag, Kind};
use meridian_flags::rules;
use meridian_flags::stops::Stop;
use meridian_model::Format;
use meridian_model::facts::Action;
use serde_json::{Value, json};

use crate::fixture::*;

/// The description of `f` with and without values, in words that all formats share.
fn described(old: &Index, new: &Index) -> [String; 2] {
    let id = rules::find(new, "f").unwrap();
    [Values::Shown, Values::Hidden].map(|values| {
        let text = describe(old, new, &id, None, values).replace(" (in exactly this case)", "");
        let text = ["targetingKey", "userID", "userId"].iter().fold(text, |text, it| text.replace(it, "id"));
        text.strip_prefix("f: ").unwrap().to_owned()
    })
}

fn storage(keep_days: u32) -> Value {
    json!({"bucket": "orders-eu", "compress": true, "keep_days": keep_days})
}

fn customers(count: u32) -> Vec<String> {
    (0..count).map(|number| format!("customer-{number}")).collect()
}

#[test]
fn few_rules_give_two_summaries() {
    for format in FORMATS {
        let (old, id) = create(&formats::empty_index(format), "f", Kind::Flag, json!([{"share": 10}]));
        let new = edit(&old, &id, |flag| flag.rules[0].share = 50.0);
        assert_eq!(described(&old, &new), ["10 % → 50 %"; 2], "{format}");
        // The summaries do not hide what else has changed.
        let [shown, hidden] = described(&old, &edit(&new, &id, |flag| flag.description = "secret".into()));
        assert!(shown.starts_with("10 % → 50 %; ") && shown.contains("secret"), "{shown}");
        assert!(hidden.ends_with(" changed") && !hidden.contains("secret"), "{hidden}");
    }
}

#[test]
fn among_many_rules_the_changed_one_is_named() {
    type Edit = fn(&mut Flag);
    let cases: [(Edit, &str, Option<&str>); 8] = [
        (|flag| flag.rules[3].share = 50.0, "rule 4 (in FR): 10 % → 50 %", None),
        (|flag| drop(flag.rules.remove(1)), "rule 2 removed: 10 % in BE", None),
        (
            |flag| flag.rules.insert(2, rules_of(json!([{"conditions": [country("NZ")]}])).remove(0)),
            "rule 3 added: everybody in NZ",
            None,
        ),
        (|flag| flag.rules.swap(1, 2), "order of rules 2, 3 → 3, 2", None),
        (
            |flag| flag.rules[2].conditions[0] = condition(attribute("country", "is_one_of", &["DE", "LU"])),
            "rule 3 (10 % in ...): added LU",
            None,
        ),
        (
            |flag| flag.rules[0].conditions.push(condition(attribute("email", "ends_with", &["@a.example"]))),
            "rule 1 (10 % in AT): added the condition email ends with @a.example",
            Some("rule 1 (10 % in AT): added the condition email ends with ..."),
        ),
        (
            |flag| flag.rules[0].conditions[0] = condition(attribute("country", "is_none_of", &["AT"])),
            "rule 1 (10 % in AT): country is AT → country is not AT",
            None,
        ),
        (
            |flag| {
                flag.rules.remove(0);
                flag.rules[4].share = 20.0;
            },
            "rule 1 removed: 10 % in AT; rule 5 (in NL): 10 % → 20 %",
            None,
        ),
    ];
    for format in FORMATS {
        let rule = |code| json!({"conditions": [country(code)], "share": 10});
        let rules = ["AT", "BE", "DE", "FR", "IT", "NL"].map(rule);
        let (old, id) = create(&formats::empty_index(format), "f", Kind::Flag, json!(rules));
        for (change, shown, hidden) in cases {
            let new = edit(&old, &id, change);
            assert_eq!(described(&old, &new), [shown, hidden.unwrap_or(shown)], "{format}");
        }
    }
}

fn condition(json: Value) -> Condition {
    serde_json::from_value(json).unwrap()
}

#[test]
fn long_list_names_the_users_that_come_and_go() {
    for format in FORMATS {
        let (blank, _) = create(&formats::empty_index(format), "f", Kind::Flag, json!([]));
        let old = adjust(&blank, json!({"allow": {"users": customers(100)}}));
        let new = adjust(&old, json!({"allow": {"users": ["ann", "bo"]}}));
        let new = adjust(&new, json!({"remove_allowed": {"users": ["customer-50"]}}));
        let expected = ["added ann and bo, removed customer-50", "added 2, removed 1"];
        let expected = expected.map(|change| format!("rule 1 (everybody whose id is ...): {change}"));
        assert_eq!(described(&old, &new), expected, "{format}");
        let [shown, hidden] = described(&old, &adjust(&old, json!({"deny": {"users": ["mallory"]}})));
        assert!(shown.contains("mallory") && !shown.contains("customer"), "{shown}");
        assert!(!hidden.contains("mallory") && !hidden.contains("customer"), "{hidden}");
    }
}

#[test]
fn json_value_names_its_field() {
    let days = |days: &str| json!({"text": days, "field": "keep_days"});
    for format in [Format::Flagd, Format::Statsig] {
        let variants = json!([{"name": "value-1", "value": storage(365).to_string()}]);
        let flag = json!({"value_type": "json", "variants": variants, "otherwise": "value-1"});
        let plain = create_f(format, flag).unwrap();
        let in_germany =
            |text| json!({"add_rule": {"conditions": [country("DE")], "share": 100, "value": days(text)}});
        let ruled = adjust(&plain, in_germany("30"));
        let safe = adjust(&plain, json!({"value": {"safe_value": days("365")}}));
        for (old, adjustment, expected) in [
            (&plain, json!({"value": {"value": days("47")}}), ["keep_days 365 → 47", "keep_days changed"]),
            (
                &plain,
                in_germany("30"),
                [
                    r#"{"keep_days":365,…} → {"keep_days":30,…} for users in DE; else {"keep_days":365,…}"#,
                    "the default value → another value for users in DE; else the default value",
                ],
            ),
            (
                &ruled,
                in_germany("7"),
                ["rule 1 (in DE): keep_days 30 → 7", "rule 1 (in DE): keep_days changed"],
            ),
            (
                &ruled,
                json!({"value": {"value": days("47")}}),
                ["everybody else: keep_days 365 → 47", "everybody else: keep_days changed"],
            ),
            (
                &safe,
                json!({"value": {"safe_value": days("900")}}),
                ["safe value: keep_days 365 → 900", "the safe value changed"],
            ),
        ] {
            assert_eq!(described(old, &adjust(old, adjustment)), expected, "{format}");
        }
        let added = described(&formats::empty_index(format), &plain);
        assert_eq!(added, [&format!("added, {}", storage(365)), "added"], "{format}");
        assert!(said(&plain).starts_with(r#"{"bucket":"orders-eu""#), "{}", said(&plain));
    }
}

#[test]
fn stop_shows_what_tells_long_values_apart() {
    let variants = json!({"value-1": storage(365), "value-2": storage(47)});
    let old = flagd(json!({"variants": variants, "defaultVariant": "value-2"}));
    let stop = Stop::named(&[&old], &"flag/f".into(), "value-1").unwrap();
    let (new, _) = change(&old, &[("flag/f".into(), Change::Force(stop.into()))]);
    assert_eq!(
        describe(&old, &new, "flag/f", Some(Action::Stop), Values::Shown),
        r#"f: stopped, {"keep_days":47,…} → {"keep_days":365,…} (forced)"#
    );
}

#[test]
fn segment_names_the_flags_that_it_reaches() {
    for format in FORMATS {
        let in_germany = json!([{"conditions": [country("DE")]}]);
        let (mut old, id) = create(&formats::empty_index(format), "pilots", Kind::Segment, in_germany);
        for name in ["search", "checkout"] {
            old = create(&old, name, Kind::Flag, json!([{"conditions": [segment(&id)]}])).0;
        }
        let new = edit(&old, &id, |flag| flag.rules[0].conditions[0] = condition(country("FR")));
        let text = describe(&old, &new, &id, None, Values::Shown);
        assert!(
            text.ends_with(": everybody in DE → everybody in FR; also reaches checkout, search"),
            "{text}"
        );
    }
}

#[test]
fn files_show_what_no_summary_has() {
    let missing = |name| json!({"targeting": {"if": [{"missing": [name]}, "on"]}});
    let seeded = |seed| json!({"targeting": {"fractional": [{"cat": [seed, {"var": "targetingKey"}]}, ["on"], ["off"]]}});
    let spare = |large| json!({"variants": {"off": 1, "large": large}});
    let text = |end| json!({"variants": {"off": "x".repeat(200) + end}});
    let ramp = |share, is_on| json!({"enabled": is_on, "rules": [gate_rule("all", json!({"type": "public"}), json!({"passPercentage": share}))]});
    let payload = |days| {
        let variant = json!({"name": "a", "weight": 1_000, "payload": {"type": "json", "value": storage(days).to_string()}});
        json!({"strategies": [{"name": "default", "variants": [variant]}]})
    };
    let x = "x".repeat(30);
    for (old, new, expected) in [
        (
            flagd(missing("a")),
            flagd(missing("b")),
            [
                r#"rule 1 (everybody if a custom condition holds): missing ["a"] → ["b"]"#,
                "rule 1 (everybody if a custom condition holds): a condition changed",
            ],
        ),
        (flagd(seeded("a")), flagd(seeded("b")), ["the percentage of rule 1 selects other users"; 2]),
        (flagd(spare(5)), flagd(spare(6)), ["variant large: 5 → 6", "variant large: changed"]),
        (flagd(text("a")), flagd(text("b")), [&format!(r#"…{x}a" → …{x}b""#), "the value changed"]),
        (
            statsig(ramp(10, true)),
            statsig(ramp(50, false)),
            ["10 % → nobody (off); 10 % → 50 % (once its rules apply)"; 2],
        ),
        (statsig(json!({})), statsig(json!({"salt": "t"})), [r#"salt "s" → "t""#, "salt changed"]),
        (
            unleash(payload(365)),
            unleash(payload(47)),
            [
                "rule 1: the payload of variant a: keep_days 365 → 47",
                "rule 1: the payload of variant a changed",
            ],
        ),
    ] {
        assert_eq!(described(&old, &new), expected);
    }
}

#[test]
fn plain_json_names_fields_and_items() {
    let with_ann = [&customers(20)[1..], &["ann".to_owned()]].concat();
    for (old, new, expected) in [
        (json!(8), json!(0), ["8 → 0", "changed"]),
        (storage(365), storage(47), ["keep_days 365 → 47", "keep_days changed"]),
        (json!({"a": [1]}), json!({"a": [1, 2]}), ["a [1] → [1,2]", "a changed"]),
        (
            json!({"allow": customers(20)}),
            json!({"allow": with_ann}),
            [r#"allow gains "ann" and loses "customer-0""#, "allow changed"],
        ),
        (
            json!({"tiers": [storage(1), storage(2)]}),
            json!({"tiers": [storage(1), storage(3)]}),
            ["tiers.1.keep_days 2 → 3", "tiers changed"],
        ),
    ] {
        let [old, new] = [old, new].map(|value| index(Format::Json, &json!({"f": value})));
        assert_eq!(described(&old, &new), expected);
    }
}

#[test]
fn large_change_is_counted() {
    let flag = |variant| {
        let links = customers(2_000)
            .into_iter()
            .flat_map(|id| [json!({"==": [{"var": "team"}, id]}), json!(variant)]);
        flagd(json!({"targeting": {"if": links.collect::<Value>()}}))
    };
    let [shown, _] = described(&flag("off"), &flag("on"));
    assert!(shown.starts_with("rule 1 (whose team is customer-0): nobody → everybody; rule 2 "), "{shown}");
    assert!(shown.ends_with("; 1980 more rules added or changed"), "{shown}");
}
