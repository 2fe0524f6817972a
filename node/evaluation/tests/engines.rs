//! The engines of flagd and Unleash. `node/tests/sdk/evaluation.py` compares them with the real SDKs.

#![allow(clippy::unwrap_used)]

use meridian_evaluation::{BuildError, Context, flagd, unleash};
use serde_json::{Value, json};

fn context(value: &Value) -> Context {
    value.as_object().unwrap().clone()
}

/// A set with the flag `f`, whose variants are named as their values.
fn flag_set(targeting: &Value, mut set: Value) -> Result<flagd::Engine, BuildError> {
    let variants = ["a", "b", "true", "false", "7", "default"].map(|name| (name.to_owned(), json!(name)));
    let variants = Context::from_iter(variants);
    set["flags"] = json!({"f": {"state": "ENABLED", "variants": variants, "defaultVariant": "default", "targeting": targeting}});
    flagd::Engine::new(set.to_string().as_bytes())
}

fn variant(engine: &flagd::Engine, user: &Value) -> String {
    let mut user = flagd::User::new(context(user), 1_000);
    match engine.flag("f").unwrap().evaluate(&mut user) {
        Ok(resolution) => resolution.variant.unwrap().name.clone(),
        Err(failure) => failure.code().to_owned(),
    }
}

#[test]
fn flagd_rules_select_variants() {
    let x = json!({"var": "x"});
    let evaluators = json!({"$evaluators": {"is_one": {"==": [x, 1]}, "cycle": {"!": {"$ref": "cycle"}}}});
    for (targeting, value, expected) in [
        (json!({"$ref": "is_one"}), json!(1), "true"),
        (json!({"$ref": "is_one"}), json!("many"), "false"),
        (json!({"$ref": "absent"}), json!(1), "PARSE_ERROR"),
        (json!({"$ref": "cycle"}), json!(1), "PARSE_ERROR"),
        (json!({"if": [true, "a", {"unknown": []}]}), json!(1), "PARSE_ERROR"),
        (x.clone(), json!(7), "7"),
        (json!({"!=": [x, ""]}), json!(null), "true"),
        (json!({"==": [x, null]}), json!(""), "false"),
        (json!({"==": [x, null]}), json!(0), "true"),
        (json!({"!=": [null, x]}), json!(false), "false"),
        (json!({"some": [x, {"==": [{"var": ""}, "b"]}]}), json!(["a", "b"]), "true"),
        (json!({"==": [{"cat": ["a", x, 2.0]}, "anull2"]}), json!(null), "true"),
        (json!({"var": ["x", "b"]}), json!(null), "b"),
        (x.clone(), json!("c"), "GENERAL"),
        (x.clone(), json!(null), "default"),
        (
            json!({"==": [{"cat": [{"var": "$flagd.flagKey"}, {"var": "$flagd.timestamp"}]}, "f1000"]}),
            json!(1),
            "true",
        ),
        (json!({"starts_with": [x, "gr"]}), json!("größe"), "true"),
        (json!({"ends_with": [x, "gr"]}), json!("größe"), "false"),
        (json!({"ends_with": [x, "1"]}), json!(1), "default"),
        (json!({"sem_ver": [x, ">", "v1.9"]}), json!("1.10.0"), "true"),
        (json!({"sem_ver": [x, "<", "2"]}), json!("2.0.0-rc.1"), "true"),
        (json!({"sem_ver": [x, "=", "1.2.0+7"]}), json!(1.2), "true"),
        (json!({"sem_ver": [x, "~", "1.2.0"]}), json!("1.3.0"), "false"),
        (json!({"sem_ver": [x, "^", "1.2.0"]}), json!("1.2.3.4"), "default"),
        (json!({"fractional": ["seed", ["a", x], ["b", 1]]}), json!(-5), "b"),
        (json!({"fractional": ["seed", ["a", x], ["b", 1]]}), json!(0.5), "default"),
        (json!({"fractional": ["seed", ["a", x], ["b", 1]]}), json!(i32::MAX), "default"),
        (json!({"fractional": [["a"], ["b"]]}), json!("no targeting key"), "default"),
    ] {
        let engine = flag_set(&targeting, evaluators.clone()).unwrap();
        let user = json!({"x": value, "$flagd": {"flagKey": "of the client"}});
        assert_eq!(variant(&engine, &user), expected, "{targeting} with {value}");
    }
}

/// The expected variants are those of the Node provider for texts, and of the Python provider for CBOR.
#[test]
fn flagd_fractional_hashes_as_the_metadata_says() {
    for (metadata, expected) in [
        (json!({}), "aabbbaaaabbbabbbabbaaaba"),
        (json!({"fractionalHash": "cbor"}), "aabbabbbbaabbaababbbabab"),
    ] {
        let engine =
            flag_set(&json!({"fractional": [["a", 50], ["b", 50]]}), json!({"metadata": metadata})).unwrap();
        let variants: String =
            (0..24).map(|n| variant(&engine, &json!({"targetingKey": format!("u{n}")}))).collect();
        assert_eq!(variants, expected);
    }
}

/// The expected buckets are those of the Python provider.
#[test]
fn flagd_fractional_hashes_any_value_as_cbor() {
    let engine = flag_set(&json!({}), json!({"metadata": {"fractionalHash": "cbor"}})).unwrap();
    let arguments = [json!({"var": "x"})].into_iter().chain((0..100).map(|bucket| json!([bucket])));
    let rule = json!({"fractional": Vec::from_iter(arguments)});
    let values =
        json!([2_f64.powi(-24), f64::from(f32::MAX), -1.5, 0.1, 3.0, -300, {"bb": [null], "c": true}]);
    let buckets = values.as_array().unwrap().iter().map(|value| {
        engine.expression("f", &rule, &mut flagd::User::new(context(&json!({"x": value})), 0)).unwrap()
    });
    assert_eq!(Value::from_iter(buckets), json!([89, 36, 87, 2, 36, 18, 65]));
}

#[test]
fn flagd_answers_keep_numbers_reasons_and_metadata() {
    let set = r#"{"metadata": {"team": "web", "tier": 1}, "flags": [
        {"key": "off", "state": "DISABLED", "variants": {"a": 1}, "defaultVariant": "a"},
        {"key": "open", "state": "ENABLED", "variants": {"a": 1}, "defaultVariant": null},
        {"key": "float", "state": "ENABLED", "variants": {"a": 1.0}, "defaultVariant": "a", "metadata": {"tier": 2}}]}"#;
    let engine = flagd::Engine::new(set.as_bytes()).unwrap();
    let mut user = flagd::User::new(Context::new(), 0);
    let answers = engine.flags().map(|flag| {
        let resolution = flag.evaluate(&mut user).unwrap();
        let value = resolution.variant.map_or("-", |variant| variant.value.get());
        format!("{} {value} {} {}", flag.key, resolution.reason.as_str(), flag.metadata.as_ref().unwrap())
    });
    let expected = [
        r#"float 1.0 STATIC {"team":"web","tier":2}"#,
        r#"off - DISABLED {"team":"web","tier":1}"#,
        r#"open - DEFAULT {"team":"web","tier":1}"#,
    ];
    assert_eq!(Vec::from_iter(answers), expected);
    assert!(engine.is_quick());
}

#[test]
fn flagd_rules_that_multiply_stay_bounded() {
    let accumulator = json!({"var": "accumulator"});
    let doubling = json!({"reduce": [{"var": "x"}, {"cat": [accumulator, accumulator]}, "a"]});
    let engine = flag_set(&doubling, json!({})).unwrap();
    assert!(!engine.flag("f").unwrap().is_quick());
    assert_eq!(variant(&engine, &json!({"x": vec![0; 64]})), "GENERAL");
    assert_eq!(variant(&engine, &json!({"x": []})), "a");

    let nested = (0..6).fold(json!(true), |body, _| json!({"all": [vec![0; 100], body]}));
    assert_eq!(variant(&flag_set(&nested, json!({})).unwrap(), &json!({})), "GENERAL");

    let twice = |n: u32| json!({"or": [{"$ref": format!("e{}", n + 1)}, {"$ref": format!("e{}", n + 1)}]});
    let mut evaluators = Context::from_iter((0..30).map(|n| (format!("e{n}"), twice(n))));
    evaluators.insert("e30".to_owned(), "x".repeat(100_000).into());
    let built = flag_set(&json!({"$ref": "e0"}), json!({"$evaluators": evaluators}));
    assert!(matches!(built, Err(BuildError::TooLarge)));
}

fn features(features: &Value, segments: &Value) -> Result<unleash::Engine, BuildError> {
    let document = json!({"version": 2, "features": features, "segments": segments});
    unleash::Engine::new(document.to_string().as_bytes())
}

fn feature(name: &str, strategies: &Value) -> Value {
    json!({"name": name, "enabled": true, "strategies": strategies})
}

fn constrained(name: &str, operator: &str, value: &str) -> Value {
    let constraint = json!({"contextName": "plan", "operator": operator, "value": value, "values": [value]});
    feature(name, &json!([{"name": "default", "constraints": [constraint]}]))
}

fn enabled(engine: &unleash::Engine, user: &Value) -> String {
    let user = unleash::User::new(context(user)).or_address(Some([10, 0, 0, 1].into()));
    Vec::from_iter(engine.enabled(&user).map(|toggle| toggle.name)).join(" ")
}

#[test]
fn unleash_users_get_their_features() {
    let staff =
        json!([{"id": 1, "constraints": [{"contextName": "userId", "operator": "IN", "values": ["7"]}]}]);
    let all = json!([
        feature("staff", &json!([{"name": "default", "segments": [1, 1]}])),
        feature("office", &json!([{"name": "remoteAddress", "parameters": {"IPs": "10.0.0.0/8"}}])),
        feature("custom", &json!([{"name": "ofTheApplication"}])),
        constrained("pro", "IN", r#"p"ro (or)"#),
    ]);
    let engine = features(&all, &staff).unwrap();
    for (user, expected) in [
        (json!({}), "office"),
        (json!({"userId": 7, "remoteAddress": "192.0.2.1"}), "staff"),
        (json!({"properties": {"plan": r#"p"ro (or)"#, "userId": "7"}}), "office pro staff"),
        (json!({"plan": r#"p"ro (or)"#, "properties": 5}), "office pro"),
    ] {
        assert_eq!(enabled(&engine, &user), expected, "{user}");
    }
    assert!(engine.is_quick());
    assert!(engine.evaluate("absent", &unleash::User::new(Context::new())).is_none());
}

#[test]
fn unleash_feature_that_would_crash_the_library_costs_only_itself() {
    let weightless = json!([{"name": "blue", "weight": 0}]);
    let all = json!([
        feature("weightless", &json!([{"name": "default", "variants": weightless}])),
        feature("wide", &vec![json!({"name": "default"}); 5_000].into()),
        feature("widest that fits", &vec![json!({"name": "userWithId"}); 2_000].into()),
        constrained("nested", "NUM_EQ", &format!("1 or {}true{}", "(".repeat(50_000), ")".repeat(50_000))),
    ]);
    let engine = features(&all, &json!([])).unwrap();
    assert_eq!(enabled(&engine, &json!({"userId": "ann"})), "weightless");
}

#[test]
fn unleash_costly_patterns_and_segments_stay_bounded() {
    let engine = features(&json!([constrained("a", "REGEX", "^(a+)+$")]), &json!([])).unwrap();
    assert!(!engine.is_quick());
    assert_eq!(enabled(&engine, &json!({"plan": "a".repeat(16_000) + "!"})), "");
    assert_eq!(enabled(&engine, &json!({"plan": "aaa"})), "a");

    let patterns = Vec::from_iter((0..20).map(|n| constrained(&format!("f{n}"), "REGEX", r"\w{200}")));
    assert!(matches!(features(&patterns.into(), &json!([])), Err(BuildError::TooLarge)));

    let large = json!({"contextName": "userId", "operator": "IN", "values": ["x".repeat(1 << 20)]});
    let users = (0..100).map(|n| feature(&format!("f{n}"), &json!([{"name": "default", "segments": [1]}])));
    let built = features(&users.collect(), &json!([{"id": 1, "constraints": [large]}]));
    assert!(matches!(built, Err(BuildError::TooLarge)));
}
