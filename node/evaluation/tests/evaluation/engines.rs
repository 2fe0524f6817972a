//! The engines of the three formats. `node/tests/sdk/agreement.py` compares them with the real SDKs.

use meridian_evaluation::explain::Surroundings;
use meridian_evaluation::{Budget, Context, flagd, statsig, unleash};
use serde_json::{Value, json};

fn context(value: &Value) -> Context {
    value.as_object().unwrap().clone()
}

/// A set with the flag `f`, whose variants are named as their values.
fn flag_set(targeting: &Value, mut set: Value) -> flagd::Engine {
    let variants = ["a", "b", "true", "false", "7", "default"].map(|name| (name.to_owned(), json!(name)));
    let variants = Context::from_iter(variants);
    set["flags"] = json!({"f": {"state": "ENABLED", "variants": variants, "defaultVariant": "default", "targeting": targeting}});
    flagd::Engine::new(set.to_string().as_bytes()).unwrap()
}

fn variant(engine: &flagd::Engine, user: &Value) -> String {
    let mut user = flagd::User::new(context(user), 1_000);
    match engine.flag("f").unwrap().evaluate(&mut user, &mut Budget::full()) {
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
        (json!({"if": [x, "a", {"unknown": []}]}), json!(1), "PARSE_ERROR"),
        // A stopped flag.
        (json!({"if": [true, "a", {"unknown": []}]}), json!(1), "a"),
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
        let engine = flag_set(&targeting, evaluators.clone());
        let user = json!({"x": value, "$flagd": {"flagKey": "of the client"}});
        assert_eq!(variant(&engine, &user), expected, "{targeting} with {value}");
    }
}

/// The expected variants are those of the Node provider 0.16 for texts, and of the Python provider for CBOR.
#[test]
fn flagd_fractional_hashes_as_the_metadata_says() {
    for (metadata, expected) in [
        (json!({"fractionalHash": "text"}), "aabbbaaaabbbabbbabbaaaba"),
        (json!({}), "aabbabbbbaabbaababbbabab"),
        (json!({"fractionalHash": "cbor"}), "aabbabbbbaabbaababbbabab"),
    ] {
        let engine = flag_set(&json!({"fractional": [["a", 50], ["b", 50]]}), json!({"metadata": metadata}));
        let variants: String =
            (0..24).map(|n| variant(&engine, &json!({"targetingKey": format!("u{n}")}))).collect();
        assert_eq!(variants, expected);
    }
}

/// The expected buckets are those of the Python provider.
#[test]
fn flagd_fractional_hashes_any_value_as_cbor() {
    let arguments = [json!({"var": "x"})].into_iter().chain((0..100).map(|bucket| json!([bucket])));
    let variants: Context = (0..100).map(|bucket| (bucket.to_string(), json!(bucket))).collect();
    let flag = json!({"state": "ENABLED", "variants": variants, "targeting": {"fractional": arguments.collect::<Vec<_>>()}});
    let set = json!({"flags": {"f": flag}});
    let engine = flagd::Engine::new(set.to_string().as_bytes()).unwrap();
    let values =
        json!([2_f64.powi(-24), f64::from(f32::MAX), -1.5, 0.1, 3.0, -300, {"bb": [null], "c": true}]);
    let buckets = values.as_array().unwrap().iter().map(|value| variant(&engine, &json!({"x": value})));
    assert_eq!(buckets.collect::<Vec<_>>(), ["89", "36", "87", "2", "36", "18", "65"]);
}

#[test]
fn flagd_answers_keep_numbers_reasons_and_metadata() {
    let set = r#"{"metadata": {"team": "web", "tier": 1}, "flags": [
        {"key": "off", "state": "DISABLED", "variants": {"a": 1}, "defaultVariant": "a"},
        {"key": "open", "state": "ENABLED", "variants": {"a": 1}, "defaultVariant": null},
        {"key": "float", "state": "ENABLED", "variants": {"a": 1.0}, "defaultVariant": "a", "metadata": {"tier": 2}}]}"#;
    let engine = flagd::Engine::new(set.as_bytes()).unwrap();
    let mut user = flagd::User::new(Context::new(), 0);
    let answers = engine.evaluate(&mut user, &mut Budget::full()).into_iter().map(|(flag, resolution)| {
        let resolution = resolution.unwrap();
        let value = resolution.variant.map_or("-", |variant| variant.value.get());
        format!("{} {value} {} {}", flag.key, resolution.reason.as_str(), flag.metadata.as_ref().unwrap())
    });
    let expected = [
        r#"float 1.0 STATIC {"team":"web","tier":2}"#,
        r#"off - DISABLED {"team":"web","tier":1}"#,
        r#"open - DEFAULT {"team":"web","tier":1}"#,
    ];
    assert_eq!(answers.collect::<Vec<_>>(), expected);
    assert!(engine.is_quick());
}

/// `chaos/fuzz/tests/bounds.rs` has the rules that exceed the budget.
#[test]
fn flagd_loops_run_through_the_largest_context() {
    let [accumulator, current] = ["accumulator", "current"].map(|name| json!({"var": name}));
    let reduced = |body: Value, first: Value| json!({"reduce": [{"var": "x"}, body, first]});
    for (rule, items) in [
        (json!({"==": [reduced(json!({"+": [accumulator, current]}), json!(0)), 8_000]}), 8_000),
        (json!({"in": ["1", reduced(json!({"cat": [accumulator, current]}), json!(""))]}), 2_000),
        (json!({"in": [1, reduced(json!({"merge": [accumulator, [current]]}), json!([]))]}), 500),
        // 15 MB of rule text.
        (json!({"all": [{"var": "x"}, {"!=": [{"var": ""}, "x".repeat(1_900)]}]}), 8_000),
    ] {
        assert_eq!(variant(&flag_set(&rule, json!({})), &json!({"x": vec![1; items]})), "true", "{rule}");
    }
}

#[test]
fn flagd_flags_that_exhaust_a_budget_leave_steps_for_the_last_flag() {
    let flag = |rule: Value| json!({"state": "ENABLED", "variants": {"true": 1}, "targeting": rule});
    let endless = (0..6).fold(json!(true), |body, _| json!({"all": [vec![0; 100], body]}));
    let mut flags: Context = (0..30).map(|n| (format!("endless {n}"), flag(endless.clone()))).collect();
    flags.insert("last".to_owned(), flag(json!({"all": [vec![0; 100], true]})));
    let engine = flagd::Engine::new(json!({"flags": flags}).to_string().as_bytes()).unwrap();
    let mut budget = Budget::new(1 << 20);
    let results = engine.evaluate(&mut flagd::User::new(Context::new(), 0), &mut budget);
    let passed = results.iter().filter(|(_, result)| result.is_ok()).map(|(flag, _)| &*flag.key);
    assert_eq!(passed.collect::<Vec<_>>(), ["last"]);
    assert!(budget.is_exceeded() && budget.spent() <= 3 << 19);
}

#[test]
fn flagd_flag_that_is_too_large_or_unreadable_fails_alone() {
    let twice = |n: u32| json!({"or": [{"$ref": format!("e{}", n + 1)}, {"$ref": format!("e{}", n + 1)}]});
    let mut evaluators: Context = (0..30).map(|n| (format!("e{n}"), twice(n))).collect();
    evaluators.insert("e30".to_owned(), "x".repeat(100_000).into());
    let flag = |state: &str, rule: Value| json!({"state": state, "variants": {"true": 1}, "targeting": rule});
    let flags = json!({
        "large": flag("ENABLED", json!({"$ref": "e0"})),
        "off": flag("DISABLED", json!({"$ref": "e0"})),
        "small": flag("ENABLED", json!({"!!": {"$ref": "e29"}})),
        "unreadable": flag("ENABLED", json!({"!!": "NUMBER"})),
    });
    let set = json!({"flags": flags, "$evaluators": evaluators}).to_string().replace("\"NUMBER\"", "1e999");
    let engine = flagd::Engine::new(set.as_bytes()).unwrap();
    let results = engine.evaluate(&mut flagd::User::new(Context::new(), 0), &mut Budget::full());
    let outcomes =
        results.into_iter().map(|(_, result)| result.map_or_else(|it| it.code(), |it| it.reason.as_str()));
    assert_eq!(outcomes.collect::<Vec<_>>(), ["GENERAL", "DISABLED", "TARGETING_MATCH", "PARSE_ERROR"]);
    assert!(engine.memory_bytes() < 1 << 20);
}

fn features(features: &Value, segments: &Value) -> unleash::Engine {
    let document = json!({"version": 2, "features": features, "segments": segments});
    unleash::Engine::new(document.to_string().as_bytes()).unwrap()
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
    engine.enabled(&user, &mut Budget::full()).iter().map(|toggle| toggle.name).collect::<Vec<_>>().join(" ")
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
    let engine = features(&all, &staff);
    for (user, expected) in [
        (json!({}), "office"),
        (json!({"userId": 7, "remoteAddress": "192.0.2.1"}), "staff"),
        (json!({"properties": {"plan": r#"p"ro (or)"#, "userId": "7"}}), "office pro staff"),
        (json!({"plan": r#"p"ro (or)"#, "properties": 5}), "office pro"),
    ] {
        assert_eq!(enabled(&engine, &user), expected, "{user}");
    }
    assert!(engine.is_quick());
}

#[test]
fn unleash_feature_that_would_crash_the_library_costs_only_itself() {
    let weightless = json!([{"name": "blue", "weight": 0}]);
    let all = json!([
        feature("weightless", &json!([{"name": "default", "variants": weightless}])),
        feature("wide", &vec![json!({"name": "default"}); 5_000].into()),
        constrained("negated", "NUM_EQ", "1 or !!!true"),
        constrained("nested", "NUM_EQ", &format!("1 or {}true{}", "(".repeat(50_000), ")".repeat(50_000))),
    ]);
    assert_eq!(enabled(&features(&all, &json!([])), &json!({"userId": "ann"})), "weightless wide");
}

#[test]
fn unleash_patterns_take_linear_time_and_the_largest_give_way() {
    let mut all: Vec<_> =
        (0..20).map(|n| constrained(&format!("f{n:02}"), "REGEX", &format!(r"\w{{150}}{n}|a"))).collect();
    all.push(constrained("small", "REGEX", "^(a+)+$"));
    let engine = features(&all.into(), &json!([]));
    let on = enabled(&engine, &json!({"plan": "aaa"}));
    assert!(on.starts_with("f00 ") && on.ends_with(" small") && on.split(' ').count() < 20, "{on}");
    assert!(!enabled(&engine, &json!({"plan": "a".repeat(16_000) + "!"})).contains("small"));
    assert!(engine.memory_bytes() < 128 << 20);
}

#[test]
fn unleash_segments_and_patterns_are_paid_for_once_and_disabled_features_not_at_all() {
    let email =
        json!({"contextName": "email", "operator": "REGEX", "value": r"^[\w.+-]{1,64}@example\.com$"});
    let ids = json!({"contextName": "userId", "operator": "IN", "values": (0..10_000).map(|n| n.to_string()).collect::<Vec<_>>()});
    let segments = json!([{"id": 1, "constraints": [email, ids]}]);
    let strategies = json!([{"name": "default", "segments": [1], "constraints": [email]}]);
    let users = |count: usize, is_enabled: bool| {
        let all = (0..count)
            .map(|n| json!({"name": format!("f{n}"), "enabled": is_enabled, "strategies": strategies}));
        features(&all.collect(), &segments)
    };
    let [one, many, disabled] = [users(1, true), users(100, true), users(100, false)];
    assert_eq!(enabled(&many, &json!({"userId": "7", "email": "ann@example.com"})).split(' ').count(), 100);
    assert_eq!(enabled(&many, &json!({"userId": "7", "email": "ann@example.org"})), "");
    assert!(many.memory_bytes() < one.memory_bytes() * 3 / 2);
    assert!(disabled.memory_bytes() < one.memory_bytes());
}

#[test]
fn edited_flagd_engine_follows_the_evaluators_and_the_metadata_of_an_unchanged_flag() {
    let set = |plan: &str, team: &str| {
        let flag =
            json!({"state": "ENABLED", "variants": {"true": 1, "false": 0}, "targeting": {"$ref": "paid"}});
        let paid = json!({"==": [{"var": "plan"}, plan]});
        json!({"flags": {"f": flag, "g": flag}, "$evaluators": {"paid": paid}, "metadata": {"team": team}})
            .to_string()
    };
    let first = flagd::Engine::new(set("pro", "web").as_bytes()).unwrap();
    let edited = |plan, team| first.edited(set(plan, team).as_bytes()).unwrap();
    assert!(std::ptr::eq(first.flag("g").unwrap(), edited("pro", "web").flag("g").unwrap()));
    assert_eq!(first.flag("g").unwrap().key, "g");
    assert_eq!(
        [&first, &edited("gold", "web")].map(|it| variant(it, &json!({"plan": "pro"}))),
        ["true", "false"]
    );
    assert_eq!(edited("pro", "app").flag("f").unwrap().metadata.as_ref().unwrap().get(), r#"{"team":"app"}"#);
}

#[test]
fn edited_unleash_engine_follows_the_segment_of_an_unchanged_feature() {
    let document = |constraint: Value| {
        let staff = feature("staff", &json!([{"name": "default", "segments": [1]}]));
        json!({"features": [staff], "segments": [{"id": 1, "constraints": [constraint]}]}).to_string()
    };
    let only = |id: &str| json!({"contextName": "userId", "operator": "IN", "values": [id]});
    let mut engine = unleash::Engine::default();
    for (constraint, expected) in
        [(only("7"), "staff"), (only("8"), ""), (json!(7), ""), (only("7"), "staff")]
    {
        engine = engine.edited(document(constraint).as_bytes()).unwrap();
        assert_eq!(enabled(&engine, &json!({"userId": "7"})), expected);
    }
}

#[test]
fn edited_statsig_engine_answers_as_a_new_one() {
    let answer = |engine: &statsig::Engine| {
        let user = serde_json::from_value(json!({"userID": "ann", "email": "ann@example.com"})).unwrap();
        let (device, visit, hash) = (&Default::default(), Default::default(), statsig::NameHash::None);
        let question = statsig::Question { user: &user, device, visit, hash, targets: None };
        let surroundings = Surroundings { now_ms: 0, id_list: &|_, _| None };
        String::from_utf8(engine.answer(&question, &surroundings, &mut Budget::full()).members).unwrap()
    };
    let whole: Value = serde_json::from_str(include_str!("statsig.json")).unwrap();
    let first = statsig::Engine::new(whole.to_string().as_bytes()).unwrap();
    // Each removal moves the numbers by which the other specs are linked.
    for part in ["feature_gates", "dynamic_configs", "condition_map"] {
        for name in whole[part].as_object().unwrap().keys() {
            let mut document = whole.clone();
            document[part].as_object_mut().unwrap().remove(name);
            let text = document.to_string();
            let edited = first.edited(text.as_bytes()).unwrap();
            assert_eq!(
                answer(&edited),
                answer(&statsig::Engine::new(text.as_bytes()).unwrap()),
                "without {name}"
            );
            assert_eq!(answer(&edited.edited(whole.to_string().as_bytes()).unwrap()), answer(&first));
        }
    }
}
