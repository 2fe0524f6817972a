//! The rules for flagd.

use serde_json::json;

use super::*;

#[test]
fn flagd_rules_report_expected_findings() {
    let rows: &[(&str, &str, &[&str])] = &[
        ("/flags", "-", &["error flagd/missing-key @"]),
        ("/flags", "[]", &["warning flagd/no-flags @"]),
        ("/flags", "{}", &["warning flagd/no-flags @"]),
        ("/flags/f", "null", &["error flagd/wrong-type @"]),
        ("/flags/f/state", "-", &["error flagd/missing-key @"]),
        ("/flags/f/state", "\"on\"", &["error flagd/unknown-value @"]),
        ("/flags/f/state", "true", &["error flagd/wrong-type @"]),
        ("/flags/f/state", "\"DISABLED\"", &[]),
        ("/flags/f/variants", "-", &["error flagd/missing-key @"]),
        ("/flags/f/variants", "[]", &["error flagd/wrong-type @"]),
        ("/flags/f/variants", "{}", &["error flagd/no-variants @"]),
        ("/flags/f/variants/on", "true", &["error flagd/mixed-variants @"]),
        ("/flags/f/defaultVariant", "-", &[]),
        ("/flags/f/defaultVariant", "null", &[]),
        ("/flags/f/defaultVariant", "true", &["error flagd/wrong-type @"]),
        ("/flags/f/defaultVariant", "\"On\"", &["error flagd/unknown-variant @"]),
        ("/flags/f/targeting", "\"on\"", &["error flagd/wrong-type @"]),
        ("/flags/f/targeting", "{}", &[]),
        ("/flags/f/metadata/team", "[]", &["error flagd/wrong-type @"]),
        ("/flags/f/metadata", "1", &["error flagd/wrong-type @"]),
        ("/$evaluators", "[]", &["error flagd/wrong-type @"]),
        ("/metadata/team", "{}", &["error flagd/wrong-type @"]),
        ("/$schema", "\"https://example.org\"", &[]),
        // A provider rejects these, or crashes.
        ("/metadata", "null", &["error flagd/wrong-type @"]),
        ("/metadata/", "1", &["error flagd/empty-key $.metadata[\"\"]"]),
        ("/flags/f/metadata/", "1", &["error flagd/empty-key $.flags.f.metadata[\"\"]"]),
        ("/flags/f/description", "\"\"", &[]),
        ("/flags/f/targetting", "{}", &["warning flagd/unknown-key @"]),
        ("/flags/f/source", "\"a.json\"", &[]),
        ("/flags/f/variants", "{\"on\": null, \"off\": null}", &["error flagd/wrong-type @.off"]),
        ("/$evaluators/e/in/0", r#""Zürich \n \\ $&""#, &[]),
        // Providers return the application's default for these.
        ("/flags/f/targeting/if/0", "{\"$ref\": \"e\"}", &[]),
        (
            "/flags/f/targeting/if/0",
            "{\"!\": [{\"$ref\": \"gone\"}]}",
            &["error flagd/unknown-evaluator @[\"!\"][0].$ref"],
        ),
        ("/$evaluators/d", "{\"!\": {\"$ref\": \"e\"}}", &[]),
        ("/$evaluators/f", "{\"!\": {\"$ref\": \"e\"}}", &[]),
        (
            "/flags/f/targeting/if/0",
            "{\"startswith\": [\"ab\", \"a\"]}",
            &["warning flagd/unknown-operator @.startswith"],
        ),
        ("/flags/f/targeting/if/0", "{\"==\": [{\"a\": 1, \"b\": 2}, null]}", &[]),
        // The Go provider crashes on this.
        (
            "/flags/f/targeting",
            "{\"?:\": [{\"var\": \"vip\"}, \"on\", \"off\"]}",
            &["warning flagd/unknown-operator @[\"?:\"]"],
        ),
    ];
    check_edits(Format::Flagd, FLAGS, rows);
    assert_eq!(found(Format::Flagd, b"{}"), ["error flagd/missing-key $.flags"]);
}

#[test]
fn targeting_mistake_is_reported_at_its_place() {
    let (variant, argument) = ("flagd/unknown-variant", "flagd/wrong-argument");
    let when = |condition| json!({"if": [condition, "on"]});
    let version = |operator, version| when(json!({"sem_ver": [{"var": "v"}, operator, version]}));
    let split = |weight| json!({"fractional": [["on", 0], ["off", weight]]});
    for (targeting, expected) in [
        (json!({"if": ["a", "on", "b", null, "off"]}), None),
        (json!({"if": [true, "onn", "off"]}), Some((variant, "if[1]"))),
        (json!({"if": [true, "on", {"if": [true, "on", false]}]}), Some((variant, "if[2].if[2]"))),
        (json!({"fractional": [{"var": "id"}, ["on"], ["of", 3]]}), Some((variant, "fractional[2][0]"))),
        (json!({"or": [{"var": "tier"}, "of"]}), Some((variant, "or[1]"))),
        (json!({"if": [true, {"iff": [], "x": 1}]}), Some(("flagd/unknown-operator", "if[1]"))),
        (when(json!({"fractional": [[true, 1], [false, 9]]})), None),
        (split(json!({"var": "$flagd.timestamp"})), None),
        (split(json!("50")), Some((argument, "fractional[1][1]"))),
        (split(json!(33.3)), Some((argument, "fractional[1][1]"))),
        (split(json!(-1)), Some((argument, "fractional[1][1]"))),
        (split(json!(0)), Some((argument, "fractional"))),
        (json!({"fractional": ["email", ["on", 1]]}), Some((argument, "fractional[0]"))),
        (version("^", "v1.2"), None),
        (version(">=", "1.0.0-rc.1+7"), None),
        (version("==", "1.0.0"), Some((argument, "if[0].sem_ver[1]"))),
        (version("=", "1.2.3.4"), Some((argument, "if[0].sem_ver[2]"))),
        (when(json!({"ends_with": [{"var": "zip"}, 12]})), Some((argument, "if[0].ends_with[1]"))),
        (when(json!({"in": [{"var": "country"}, "SE", "NO"]})), Some((argument, "if[0].in"))),
        (when(json!({"var": "$flagd.time"})), Some((argument, "if[0].var"))),
        (json!({"if": [true, "on"], "else": "off"}), Some((argument, "if"))),
    ] {
        let document = edited(FLAGS, "/flags/f/targeting", Some(&targeting.to_string()));
        let expected = expected.map(|(rule, path)| format!("warning {rule} $.flags.f.targeting.{path}"));
        assert_eq!(found(Format::Flagd, document.as_bytes()), Vec::from_iter(expected), "{targeting}");
    }
}

#[test]
fn flag_list_needs_distinct_keys() {
    let flag = |key| json!({"key": key, "state": "ENABLED", "variants": {"on": true}});
    let rows: &[(&str, &str, &[&str])] = &[
        ("/flags/1/key", "\"a\"", &["error flagd/duplicate-key @"]),
        ("/flags/1/key", "-", &["error flagd/missing-key @"]),
        ("/flags/1/state", "\"on\"", &["error flagd/unknown-value @"]),
        ("/$schema", "\"https://flagd.dev/schema/v0/flags.json\"", &["warning flagd/wrong-type $.flags"]),
    ];
    check_edits(Format::Flagd, &json!({"flags": [flag("a"), flag("b")]}).to_string(), rows);
}

#[test]
fn evaluators_are_followed_within_bounds() {
    let document = edited(FLAGS, "/$evaluators", Some(r#"{"0": {"if": [true, "on"]}}"#));
    let document = edited(&document, "/flags/f/targeting", Some(r#"{"$ref": "0"}"#));
    let doubling =
        (0..30).map(|n| (n.to_string(), json!({"if": vec![json!({"$ref": (n + 1).to_string()}); 2]})));
    let doubling: Value = doubling.chain([("30".to_owned(), json!({"var": "x".repeat(999)}))]).collect();
    let rows: &[(&str, &str, &[&str])] = &[
        ("/$evaluators/0/if/1", "\"onn\"", &["warning flagd/unknown-variant $.flags.f.targeting.$ref.if[1]"]),
        ("/$evaluators/0/if/1", r#"{"$ref": "0"}"#, &["error flagd/evaluator-text $.flags.f.targeting"]),
        ("/$evaluators", &doubling.to_string(), &["error document/too-large $.flags.f.targeting"]),
    ];
    check_edits(Format::Flagd, &document, rows);

    let long = edited(&document, "/$evaluators/0/if/0", Some(&format!("{:?}", "x".repeat(50_000))));
    let often = json!({"or": vec![json!({"$ref": "0"}); 100]}).to_string();
    check_edits(Format::Flagd, &long, &[("/flags/f/targeting", &often, &["warning document/too-large @"])]);
}

/// A search through all names for each reference would take minutes here.
#[test]
fn many_evaluators_and_references_are_accepted() {
    const COUNT: usize = 80_000;
    let evaluators: Vec<_> = (0..COUNT).map(|n| format!(r#""{n:05}":{{"!":1}}"#)).collect();
    let references = vec![r#"{"$ref":"79999"}"#; COUNT].join(",");
    let flag = format!(r#"{{"state":"ENABLED","variants":{{"on":1}},"targeting":{{"or":[{references}]}}}}"#);
    let document = format!(r#"{{"flags":{{"f":{flag}}},"$evaluators":{{{}}}}}"#, evaluators.join(","));
    assert_eq!(check(Format::Flagd, document.as_bytes()).findings(), []);
}

#[test]
fn indentation_of_evaluator_does_not_count_as_size() {
    let flag = json!({"state": "ENABLED", "variants": {"on": 1}, "targeting": {"or": vec![json!({"$ref": "e"}); 100]}});
    let set = json!({"flags": {"f": flag}, "$evaluators": {"e": {"in": ["a", vec!["Köln"; 2_500]]}}});
    assert_eq!(check(Format::Flagd, format!("{set:#}").as_bytes()).findings(), []);
}
