//! What a review says about each flag that an engine cannot compile or afford.

use meridian_evaluation::Review;
use meridian_model::Format;
use serde_json::{Value, json};

fn review(format: Format, document: &Value, earlier: &Review) -> Review {
    Review::new(format, document.to_string().as_bytes(), earlier)
}

/// `expected` has the path and a part of the message. `None` if there must be no fault.
#[track_caller]
fn check(format: Format, document: &Value, expected: Option<(&str, &str)>) {
    let review = review(format, document, &Review::default());
    match (review.faults(), expected) {
        ([], None) => {}
        ([fault], Some((path, part))) if fault.path == path && fault.message.contains(part) => {}
        (faults, _) => panic!("{document}: {faults:#?}"),
    }
}

fn features(strategy: &Value, segments: &Value) -> Value {
    let checkout =
        json!({"name": "checkout", "enabled": true, "strategies": [{"name": "default"}, strategy]});
    json!({"version": 2, "features": [{"name": "plain", "enabled": true, "strategies": []}, checkout], "segments": segments})
}

fn constraint(operator: &str, value: &str) -> Value {
    json!({"contextName": "a", "operator": operator, "value": value, "values": [value]})
}

fn constrained(constraint: &Value) -> Value {
    json!({"name": "default", "constraints": [constraint]})
}

#[test]
fn unleash_fault_names_the_feature_the_readers_and_the_value() {
    let document = features(&constrained(&constraint("DATE_AFTER", "2020-01-01")), &json!([]));
    let review = review(Format::Unleash, &document, &Review::default());
    assert_eq!(
        review.fault("feature/checkout").unwrap().message,
        "checkout is off for all users of browsers, phones and SDKs with Unleash's engine, such as Python's, because \
         that engine cannot read DATE_AFTER \"2020-01-01\": write a time such as \"2026-01-31T09:30:00Z\" or \
         \"2026-01-31T09:30:00.000+01:00\""
    );
}

#[test]
fn unleash_constraints_are_judged_by_the_engine() {
    for (operator, value, expected) in [
        ("DATE_AFTER", "2020-01-01T00:00:00.123Z", None),
        ("DATE_AFTER", "2020-01-01T00:00:00.123456Z", Some(("value", "write a time"))),
        ("DATE_BEFORE", "2020-01-01T00:00:00", Some(("value", "write a time"))),
        ("DATE_BEFORE", "2020-13-45T00:00:00Z", Some(("value", "write a time"))),
        ("NUM_GT", ".5", Some(("value", "write a number"))),
        ("NUM_EQ", "1 or !!!true", Some(("value", "write a number"))),
        ("SEMVER_GT", "1.2.x", Some(("value", "write a version"))),
        ("STR_STARTS_WITH", "CORP\\ann \"A\"", None),
        ("STR_STARTS_WITH", "CORP\\", Some(("values", "remove its last backslash"))),
        ("in", "a", Some(("operator", "write \"IN\""))),
        ("REGEX", r"^[\w.+-]{1,64}@example\.com$", None),
        // The Python SDK cannot compile it.
        ("REGEX", r"^[\w.+-]{1,64}@[\w.-]{1,160}$", Some(("value", "too large"))),
        ("REGEX", "(?!a)", Some(("value", "matches nothing"))),
        ("REGEX", r"(\w{500}){500}", Some(("value", "too large"))),
    ] {
        let constraint = constraint(operator, value);
        let segments = json!([{"id": 7, "constraints": [constraint]}]);
        for (strategy, owner) in [
            (constrained(&constraint), "$.features[1].strategies[1]"),
            (json!({"name": "default", "segments": [7]}), "$.segments[0]"),
        ] {
            let path = expected.map(|(member, _)| format!("{owner}.constraints[0].{member}"));
            let expected = path.as_deref().zip(expected.map(|(_, part)| part));
            check(Format::Unleash, &features(&strategy, &segments), expected);
        }
    }
}

#[test]
fn unleash_strategies_are_judged_by_the_engine() {
    let rollout = |parameters: Value| json!({"name": "flexibleRollout", "parameters": parameters});
    for (strategy, place, part) in [
        (json!({"name": "default", "segments": [3]}), "segments[0]", "the segment 3 does not exist"),
        (rollout(json!({"rollout": "150"})), "parameters", "from 0 to 100"),
        (rollout(json!({"rollout": "5", "groupId": "a\"b"})), "parameters.groupId", "remove its quotes"),
        (
            constrained(&json!({"contextName": "a", "operator": "NUM_EQ"})),
            "constraints[0].value",
            "is missing",
        ),
        (
            constrained(&json!({"contextName": "a", "operator": "STR_ENDS_WITH", "values": []})),
            "constraints[0].values",
            "has no values",
        ),
    ] {
        let path = format!("$.features[1].strategies[1].{place}");
        check(Format::Unleash, &features(&strategy, &json!([])), Some((&path, part)));
    }
}

#[test]
fn next_review_follows_a_changed_segment_and_a_switch() {
    let strategy = json!({"name": "default", "segments": [7]});
    let with = |time: &str| {
        features(&strategy, &json!([{"id": 7, "constraints": [constraint("DATE_AFTER", time)]}]))
    };
    let sound = review(Format::Unleash, &with("2020-01-01T00:00:00Z"), &Review::default());
    let mut document = with("2020-01-01");
    let broken = review(Format::Unleash, &document, &sound);
    assert!(sound.faults().is_empty() && broken.faults()[0].is_enabled);
    document["features"][1]["enabled"] = false.into();
    let disabled = review(Format::Unleash, &document, &broken);
    assert!(
        !disabled.faults()[0].is_enabled && disabled.faults()[0].message.starts_with("once it is enabled, ")
    );
}

#[test]
fn child_of_a_lost_feature_has_a_fault_too() {
    let mut document = features(&constrained(&constraint("NUM_GT", ".5")), &json!([]));
    document["features"][0]["dependencies"] = json!([{"feature": "checkout", "enabled": false}]);
    let review = review(Format::Unleash, &document, &Review::default());
    assert!(review.fault("feature/plain").unwrap().message.contains("its parent checkout is off"));
}

#[test]
fn edit_is_judged_only_by_what_it_adds() {
    let feature =
        |constraints: &[Value]| json!({"strategies": [{"name": "default", "constraints": constraints}]});
    let [old, sound, new] = [constraint("NUM_GT", ".5"), constraint("IN", "a"), constraint("IN", "C:\\")];
    let before = feature(std::slice::from_ref(&old)).to_string();
    assert_eq!(
        Review::new_flaw(Format::Unleash, Some(&before), &feature(&[old.clone(), sound]).to_string()),
        None
    );
    let flaw = Review::new_flaw(Format::Unleash, Some(&before), &feature(&[old, new]).to_string());
    assert!(flaw.unwrap().contains("last backslash"));
}

fn flag_set(rule: &Value, evaluator: &Value) -> Value {
    let flag =
        json!({"state": "ENABLED", "variants": {"on": true}, "defaultVariant": "on", "targeting": rule});
    json!({"flags": {"f": flag}, "$evaluators": {"shared": evaluator}})
}

#[test]
fn flagd_rules_that_do_not_compile_or_that_multiply_have_a_fault() {
    let accumulator = json!({"var": "accumulator"});
    let over_items = |body: Value| json!({"reduce": [{"var": "user.items"}, body, 0]});
    let for_staff = |rule: Value| json!({"if": [{"var": "staff"}, rule]});
    for (rule, expected) in [
        (json!({"some": [{"var": "groups"}, {"in": [{"var": ""}, ["a", "b"]]}]}), None),
        (over_items(json!({"+": [accumulator, {"var": "current"}]})), None),
        (json!({"fractional": [{"cat": [{"var": "$flagd.flagKey"}, {"var": "email"}]}, ["on"]]}), None),
        (for_staff(over_items(json!([accumulator]))), Some("reaches it with 1000 items in \"user.items\"")),
        (
            over_items(json!({"cat": [accumulator, accumulator]})),
            Some("its \"reduce\" takes more time or memory"),
        ),
        (
            (0..28).fold(json!("\""), |inner, _| json!({"cat": [[[inner]]]})),
            Some("for each user who reaches it"),
        ),
        (json!({"sounds_like": []}), Some("the operator \"sounds_like\"")),
        (json!({"!": true, "!!": true}), Some("several fields")),
        (json!({"$ref": "absent"}), Some("the evaluator \"absent\" does not exist")),
    ] {
        let expected = expected.map(|part| ("$.flags.f.targeting", part));
        check(Format::Flagd, &flag_set(&rule, &json!({})), expected);
        check(Format::Flagd, &flag_set(&json!({"$ref": "shared"}), &rule), expected);
    }
}

#[test]
fn next_review_follows_a_changed_evaluator() {
    let with =
        |body: Value| flag_set(&json!({"$ref": "shared"}), &json!({"reduce": [{"var": "items"}, body, 0]}));
    let sound = review(Format::Flagd, &with(json!(1)), &Review::default());
    let broken = review(Format::Flagd, &with(json!([{"var": "accumulator"}])), &sound);
    assert!(sound.faults().is_empty() && broken.fault("flag/f").is_some());
}
