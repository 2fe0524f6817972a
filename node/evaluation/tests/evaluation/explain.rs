//! What an explanation says, and where it says that it cannot tell. `node/tests/sdk/agreement.py` compares it with real SDKs.

use meridian_evaluation::explain::{
    Applies, ExplainError, Explanation, Kind, Outcome, Surroundings, try_user,
};
use meridian_flags::formats;
use meridian_model::Format;
use serde_json::{Map, Value, json};

fn attempt(format: Format, document: &Value, id: &str, user: &Value) -> Result<Explanation, ExplainError> {
    let index = formats::index(format, document.to_string().into()).unwrap();
    // The entry is that of the id `ann`.
    let id_list = |name: &str, entry: &str| (name == "testers").then_some(entry == "SZFeDX1L");
    let surroundings = Surroundings { now_ms: 1_800_000_000_000, id_list: &id_list };
    try_user(&index, id, user.as_object().unwrap(), &surroundings)
}

/// `expected` is what the user gets, or a part of the reason why a node cannot tell.
#[track_caller]
fn assert_gets(explanation: &Explanation, expected: &str) {
    let is_unclear = explanation.outcome == Outcome::CannotTell && expected.len() > "off".len();
    assert!(
        explanation.gets == expected || is_unclear && explanation.because.contains(expected),
        "not {expected}: {explanation}"
    );
}

fn results(explanation: &Explanation) -> Vec<Applies> {
    explanation.rules.iter().map(|rule| rule.result).collect()
}

fn attributes(explanation: &Explanation) -> Vec<(&str, Kind)> {
    explanation.attributes.iter().map(|it| (&*it.name, it.kind)).collect()
}

fn rule(conditions: &[&str], share: f64) -> Value {
    json!({"id": "r", "idType": "userID", "conditions": conditions, "passPercentage": share, "returnValue": true})
}

fn gate(rules: &[Value]) -> Value {
    json!({"entity": "feature_gate", "enabled": true, "salt": "s", "defaultValue": false, "rules": rules})
}

fn condition(of_type: &str, field: &str, operator: &str, target: Value) -> Value {
    json!({"type": of_type, "field": field, "operator": operator, "targetValue": target, "idType": "userID"})
}

fn passes(gate: &str) -> Value {
    json!({"type": "pass_gate", "targetValue": gate})
}

fn shop() -> Value {
    let mut staff = gate(&[rule(&["email"], 100.0)]);
    staff["entity"] = "segment".into();
    let checkout = gate(&[rule(&["staff"], 100.0), rule(&["germany"], 10.0), rule(&["adult"], 100.0)]);
    json!({
        "feature_gates": {"segment:staff": staff, "checkout": checkout},
        "condition_map": {
            "staff": passes("segment:staff"),
            "email": condition("user_field", "email", "str_ends_with_any", json!(["@shop.example"])),
            "germany": condition("ip_based", "country", "any", json!(["DE"])),
            "adult": condition("user_field", "age", "gte", json!(18)),
        },
    })
}

#[test]
fn explanation_finds_an_attribute_in_each_spelling_that_the_engine_finds() {
    let company = json!({"type": "unit_id", "idType": "companyID", "operator": "any", "targetValue": ["7"]});
    let plan = |field| condition("user_field", field, "any", json!(["pro"]));
    for (condition, user, expected, unread) in [
        (plan("Plan"), json!({"plan": "pro"}), "on", 0),
        (plan("Plan"), json!({"plan": "pro", "Plan": "free"}), "off", 0),
        (plan("plan"), json!({"Plan": "pro"}), "off", 1),
        (plan("appVersion"), json!({"appversion": "pro"}), "on", 0),
        (plan("app_version"), json!({"app_version": "pro"}), "how a condition spells", 0),
        (condition("user_field", "isNew", "eq", json!(true)), json!({"isnew": "true"}), "on", 0),
        (company.clone(), json!({"customIDs.companyid": "7"}), "on", 0),
        (company, json!({"customIDs": {"companyid": "7"}}), "on", 0),
    ] {
        let project =
            json!({"feature_gates": {"g": gate(&[rule(&["c"], 100.0)])}, "condition_map": {"c": condition}});
        let explanation = attempt(Format::Statsig, &project, "gate/g", &user).unwrap();
        assert_gets(&explanation, expected);
        assert_eq!((explanation.attributes.len(), explanation.unread.len()), (1, unread), "{explanation}");
    }
}

#[test]
fn explanation_covers_each_rule_and_names_what_no_rule_reads() {
    let user = json!({"id": "u-17", "country": "de", "ip": "192.0.2.1", "email": "", "contry": "DE"});
    let explanation = attempt(Format::Statsig, &shop(), "gate/checkout", &user).unwrap();
    let expected = "\
This user gets off, because this user is outside of the percentage of rule 2.
  1  If the user is in segment staff, the user gets on.
     no: the user is not in segment staff
  2  If country is DE, 10 % get on, and the other 90 % get off.
     outside of the percentage: country is \"de\"; this user is at 97.52 of 100
  3  If age is at least 18, the user gets on.
     not reached: an earlier rule decides
No rule reads contry. The rules read userID, age, country, email.
";
    assert_eq!(explanation.to_string(), expected);
    assert_eq!((explanation.value.as_ref(), explanation.rule), (Some(&json!(false)), Some(2)));
    assert_eq!(serde_json::from_value::<Explanation>(json!(explanation)).unwrap(), explanation);
}

#[test]
fn statsig_condition_tells_only_what_all_sdks_agree_on() {
    let field = |operator, target| condition("user_field", "a", operator, target);
    let list = |name| condition("unit_id", "", "in_segment_list", json!(name));
    let country = |operator| condition("ip_based", "country", operator, json!(["DE"]));
    let cases = [
        (field("gte", json!(18)), json!({"a": "18"}), "on"),
        (field("gte", json!(18)), json!({"a": "old"}), "SDKs disagree"),
        (field("eq", json!(true)), json!({"a": "true"}), "on"),
        (field("eq", json!("1")), json!({"a": 1}), "SDKs disagree"),
        (field("none", json!(["x"])), json!({}), "on"),
        (field("any_case_sensitive", json!(["a", "A"])), json!({"a": "a"}), "SDKs disagree"),
        (field("version_gt", json!("1.9")), json!({"a": "1.10.0-beta"}), "on"),
        (field("array_contains_all", json!(["x", "y"])), json!({"a": "y, x, z"}), "on"),
        (field("before", json!(1_700_000_000_000_u64)), json!({"a": "1600000000"}), "on"),
        (field("before", json!(1_700_000_000_000_u64)), json!({"a": "2020-01-01"}), "give milliseconds"),
        (field("str_matches", json!("^(a+)+$")), json!({"a": "a".repeat(900) + "b"}), "off"),
        (field("str_matches", json!("(?=a)")), json!({"a": "a"}), "has syntax"),
        (field("str_matches", json!(r"(\w{500}){500}")), json!({"a": "a"}), "too costly"),
        (field("sounds_like", json!("x")), json!({}), "the operator \"sounds_like\""),
        (condition("moon_phase", "a", "any", json!([])), json!({}), "the condition moon_phase"),
        (condition("current_time", "", "after", json!(1_700_000_000_000_u64)), json!({}), "on"),
        (condition("ua_based", "os_name", "any", json!(["iOS"])), json!({"userAgent": "x"}), "give os_name"),
        (country("any"), json!({"ip": "192.0.2.1"}), "give country"),
        (country("any"), json!({}), "off"),
        (country("none"), json!({}), "when country is not given"),
        (list("testers"), json!({"id": "ann"}), "on"),
        (list("testers"), json!({"id": "bo"}), "off"),
        (list("gone"), json!({"id": "ann"}), "the ID list gone"),
        (passes("gone"), json!({}), "off"),
        (passes("g"), json!({}), "depends on itself"),
    ];
    for (condition, user, expected) in cases {
        let document =
            json!({"feature_gates": {"g": gate(&[rule(&["c"], 100.0)])}, "condition_map": {"c": condition}});
        assert_gets(&attempt(Format::Statsig, &document, "gate/g", &user).unwrap(), expected);
    }
}

#[test]
fn statsig_gate_that_is_off_keeps_only_its_holdouts() {
    let mut document = shop();
    document["feature_gates"]["checkout"]["enabled"] = false.into();
    let user = json!({"email": "ann@shop.example"});
    let explanation = attempt(Format::Statsig, &document, "gate/checkout", &user).unwrap();
    assert_eq!((&*explanation.gets, &*explanation.because), ("off", "it is switched off"));
    assert_eq!(results(&explanation), [Applies::NotReached; 3]);
    document["feature_gates"]["segment:staff"]["entity"] = "holdout".into();
    assert_eq!(attempt(Format::Statsig, &document, "gate/checkout", &user).unwrap().rule, Some(1));
}

/// Each gate asks for the next one twice.
#[test]
fn statsig_chain_of_gates_is_bounded() {
    for (length, expected) in [(64, "on"), (65, "too costly"), (5_000, "too costly")] {
        let mut gates = Map::from_iter([(length.to_string(), gate(&[rule(&[], 100.0)]))]);
        let mut conditions = Map::new();
        for number in 0..length {
            let keys = ["a", "b"].map(|key| format!("{key}{number}"));
            gates.insert(number.to_string(), gate(&[rule(&[&keys[0], &keys[1]], 100.0)]));
            conditions.extend(keys.map(|key| (key, passes(&(number + 1).to_string()))));
        }
        let document = json!({"feature_gates": gates, "condition_map": conditions});
        assert_gets(&attempt(Format::Statsig, &document, "gate/0", &json!({})).unwrap(), expected);
    }
}

fn flag_set(targeting: Value) -> Value {
    let variants = json!({"on": true, "off": false});
    json!({
        "flags": {"f": {"state": "ENABLED", "variants": variants, "defaultVariant": "off", "targeting": targeting}},
        "$evaluators": {"staff": {"ends_with": [{"var": "email"}, "@shop.example"]}, "loop": {"$ref": "loop"}},
    })
}

#[test]
fn flagd_reads_typed_texts_and_follows_evaluators() {
    let adult = json!({"and": [{"===": [{"var": "app.beta"}, true]}, {"in": [{"var": "age"}, [18, 19]]}]});
    let mut document = flag_set(json!({"if": [{"$ref": "staff"}, "off", adult, "on"]}));
    let user = json!({"app.beta": "true", "age": "18"});
    let explanation = attempt(Format::Flagd, &document, "flag/f", &user).unwrap();
    assert_eq!((&*explanation.gets, explanation.rule), ("on", Some(2)));
    assert_eq!(explanation.rules[0].because, "the user is not in segment staff");
    assert_eq!(explanation.rules[1].because, "app.beta is true; age is 18");
    assert_eq!(
        attributes(&explanation),
        [("age", Kind::Number), ("app.beta", Kind::Boolean), ("email", Kind::Text)]
    );
    let staff = attempt(Format::Flagd, &document, "evaluator/staff", &json!({"email": "a@shop.example"}));
    assert_gets(&staff.unwrap(), "on");

    let targeting = &mut document["flags"]["f"]["targeting"];
    *targeting = json!({"if": [true, "off", targeting]});
    let explanation = attempt(Format::Flagd, &document, "flag/f", &user).unwrap();
    assert_eq!((&*explanation.gets, &*explanation.because), ("off", "it is forced to one value"));
    document["flags"]["f"]["state"] = "DISABLED".into();
    assert_eq!(attempt(Format::Flagd, &document, "flag/f", &user).unwrap().outcome, Outcome::CodeDefault);
}

#[test]
fn flagd_share_has_the_users_of_cbor_unless_the_set_or_the_flag_says_text() {
    let members = |document: &Value| -> String {
        let letter = |number| {
            let explanation =
                attempt(Format::Flagd, document, "flag/f", &json!({"id": format!("u{number}")}));
            let explanation = explanation.unwrap();
            let is_on = explanation.gets == "on";
            assert_eq!(results(&explanation), [if is_on { Applies::Yes } else { Applies::OutsideShare }]);
            if is_on { 'a' } else { 'b' }
        };
        (0..24).map(letter).collect()
    };
    // Those of the providers for Python, and for Node 0.16.
    let (cbor, text) = ("aabbabbbbaabbaababbbabab", "aabbbaaaabbbabbbabbaaaba");
    let mut document = flag_set(json!({"fractional": [["on", 50], ["off", 50]]}));
    assert_eq!(members(&document), cbor);
    document["metadata"] = json!({"fractionalHash": "text"});
    assert_eq!(members(&document), text);
    let foreign = attempt(Format::Flagd, &document, "flag/f", &json!({"id": "jörg"}));
    assert_gets(&foreign.unwrap(), "outside of ASCII");
    document["flags"]["f"]["metadata"] = json!({"fractionalHash": "cbor"});
    assert_eq!(members(&document), cbor);
}

#[test]
fn flagd_targeting_that_is_unclear_or_costly_is_not_run() {
    let nested = (0..40).fold(json!(true), |body, _| json!({"all": [[1, 2], body]}));
    let cases = [
        (json!({"in": ["y", {"var": "a"}]}), json!({"a": ["x", "y"]}), "on"),
        (json!({"in": ["y", {"var": "a"}]}), json!({"a": 26}), "when a is 26"),
        (json!({"==": [{"var": "a"}, false]}), json!({"a": "no"}), "SDKs may disagree"),
        (json!({"!=": [{"var": "a"}, null]}), json!({"a": 0}), "when a is 0"),
        (json!({"sem_ver": [{"var": "a"}, ">", "1.0.0"]}), json!({"a": "1.2-beta"}), "SDKs may disagree"),
        (nested, json!({}), "this use of \"all\""),
        (json!({"$ref": "loop"}), json!({}), "form a cycle"),
        (json!({"sounds_like": []}), json!({}), "does not know the operator \"sounds_like\""),
        (json!({">": [{"var": "a"}, 1]}), json!({"a": "old"}), "when a is \"old\""),
    ];
    for (condition, user, expected) in cases {
        let document = flag_set(json!({"if": [condition, "on", "off"]}));
        assert_gets(&attempt(Format::Flagd, &document, "flag/f", &user).unwrap(), expected);
    }
}

fn features(strategies: Value) -> Value {
    let staff = json!({"contextName": "email", "operator": "STR_ENDS_WITH", "values": ["@shop.example"]});
    json!({
        "version": 2,
        "features": [{"name": "f", "enabled": true, "strategies": strategies}, {"name": "parent", "enabled": false}],
        "segments": [{"id": 7, "name": "staff", "constraints": [staff]}],
    })
}

fn rollout(percent: &str, stickiness: &str) -> Value {
    json!({"name": "flexibleRollout", "parameters": {"rollout": percent, "stickiness": stickiness, "groupId": "f"}})
}

#[test]
fn unleash_passes_users_on_to_the_next_strategy() {
    let staff = json!({"name": "default", "segments": [7]});
    let mut document = features(json!([rollout("1", "default"), staff, {"name": "custom"}]));
    let user = json!({"id": "ann", "email": "ann@shop.example"});
    let explanation = attempt(Format::Unleash, &document, "feature/f", &user).unwrap();
    assert_eq!((&*explanation.gets, explanation.rule), ("on", Some(2)));
    assert_eq!(results(&explanation), [Applies::OutsideShare, Applies::Yes, Applies::NotReached]);
    assert_eq!(
        attributes(&explanation),
        [("sessionId", Kind::Id), ("userId", Kind::Id), ("email", Kind::Text)]
    );
    assert_gets(&attempt(Format::Unleash, &document, "segment/7", &user).unwrap(), "on");

    document["features"][0]["dependencies"] = json!([{"feature": "parent"}]);
    let explanation = attempt(Format::Unleash, &document, "feature/f", &user).unwrap();
    assert_eq!(
        (&*explanation.gets, &*explanation.because),
        ("off", "its parent parent is off for this user")
    );
}

#[test]
fn unleash_strategy_tells_only_what_all_sdks_agree_on() {
    let only = |name: &str, operator: &str, value: &str| {
        let constraint =
            json!({"contextName": name, "operator": operator, "value": value, "values": [value]});
        json!({"name": "default", "constraints": [constraint]})
    };
    let cases = [
        (json!([]), json!({}), "on"),
        (json!([rollout("100", "random")]), json!({}), "on"),
        (json!([rollout("50", "random")]), json!({"id": "ann"}), "at random"),
        (json!([rollout("50", "default")]), json!({}), "at random without userId"),
        (json!([rollout("100", "company")]), json!({"id": "ann"}), "off"),
        (json!([rollout("50", "default")]), json!({"id": "jörg"}), "outside of ASCII"),
        (json!([{"name": "applicationHostname"}]), json!({}), "only the application"),
        (json!([only("currentTime", "DATE_AFTER", "2027-01-01T00:00:00Z")]), json!({}), "on"),
        (json!([only("appName", "IN", "web")]), json!({}), "give appName"),
        (json!([only("a", "IN", " x")]), json!({"a": "x"}), "not all SDKs"),
        (json!([only("a", "SOUNDS_LIKE", "x")]), json!({}), "\"SOUNDS_LIKE\" is unknown"),
        (json!([only("a", "REGEX", "^(a+)+$")]), json!({"a": "a".repeat(900) + "b"}), "off"),
        (json!(vec![only("a", "REGEX", "x"); 100]), json!({}), "too costly"),
        (json!(vec![only("a", "IN", "x"); 3_000]), json!({}), "too costly"),
        (
            json!([{"name": "default"}, {"name": "default", "segments": [8]}]),
            json!({}),
            "the segment 8 does not exist",
        ),
    ];
    for (strategies, user, expected) in cases {
        assert_gets(&attempt(Format::Unleash, &features(strategies), "feature/f", &user).unwrap(), expected);
    }
}

#[test]
fn bad_input_names_its_cause_and_texts_stay_texts() {
    let error = |format, id, user| attempt(format, &shop(), id, &user).unwrap_err().to_string();
    assert_eq!(error(Format::Statsig, "gate/gone", json!({})), "gate/gone does not exist");
    assert!(error(Format::Json, "entry/feature_gates", json!({})).contains("has no rules"));
    let long = json!({"email": "a".repeat(1 << 20)});
    assert_eq!(error(Format::Statsig, "gate/checkout", long), "shorten email to 1000 bytes");
    let user = json!({"country": "\u{1b}[2J\u{9b}", "\u{1b}": 1});
    let shown = attempt(Format::Statsig, &shop(), "gate/checkout", &user).unwrap().to_string();
    assert!(!shown.contains(['\u{1b}', '\u{9b}']), "{shown}");
}

#[test]
fn flagd_list_with_values_and_their_texts_takes_both() {
    for (list, given, expected) in [
        (json!(["true", true]), json!(true), "on"),
        (json!(["true", true]), json!("true"), "on"),
        (json!(["true", true]), json!(false), "off"),
        (json!(["true", true]), json!(1), "SDKs may disagree"),
        (json!(["1", 1]), json!(1), "on"),
        (json!(["1", 1]), json!("1"), "on"),
        (json!(["1", 1]), json!(true), "SDKs may disagree"),
    ] {
        let document = flag_set(json!({"if": [{"in": [{"var": "a"}, list]}, "on"]}));
        assert_gets(&attempt(Format::Flagd, &document, "flag/f", &json!({"a": given})).unwrap(), expected);
    }
}

#[test]
fn share_names_the_id_that_is_missing() {
    for (format, document, id, missing) in [
        (Format::Flagd, flag_set(json!({"fractional": [["on", 50], ["off", 50]]})), "flag/f", "targetingKey"),
        (Format::Statsig, json!({"feature_gates": {"g": gate(&[rule(&[], 0.01)])}}), "gate/g", "userID"),
        (Format::Unleash, features(json!([rollout("50", "userId")])), "feature/f", "userId"),
    ] {
        let shown = attempt(format, &document, id, &json!({})).unwrap().to_string();
        assert!(shown.contains("needs an id") && shown.contains(missing), "{shown}");
        assert!(!shown.contains("outside of the percentage"), "{shown}");
    }
}
