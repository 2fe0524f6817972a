//! Unleash's variants and payloads in the model of rules.

use meridian_flags::description::{Values, describe};
use meridian_flags::objects::Index;
use meridian_flags::rules;
use meridian_model::queue::EditKind;
use serde_json::{Value, json};

use crate::fixture::{adjust, country, edit, object, said, send, unleash};

fn variant(name: &str, weight: u32) -> Value {
    let payload = json!({"type": "string", "value": name.to_uppercase()});
    json!({"name": name, "weight": weight, "stickiness": "default", "payload": payload})
}

fn both() -> Value {
    json!([variant("a", 500), variant("b", 500)])
}

fn strategy(share: u32, group: &str, variants: Value) -> Value {
    let parameters = json!({"rollout": share.to_string(), "stickiness": "default", "groupId": group});
    json!({"name": "flexibleRollout", "parameters": parameters, "constraints": [], "variants": variants})
}

fn feature(strategies: &[Value]) -> Index {
    unleash(json!({"strategies": strategies}))
}

fn first_strategy(index: &Index) -> Value {
    object(index, "feature/f")["strategies"][0].take()
}

fn allow(value: Option<&str>) -> Value {
    json!({"allow": {"users": ["u-1"], "value": value.map(|text| json!({"text": text}))}})
}

fn refusal(index: &Index, adjustment: &Value) -> String {
    send(index, EditKind::Adjust, "f", adjustment).unwrap_err()
}

#[test]
fn words_name_variants_and_only_their_readers_see_payloads() {
    let split = feature(&[strategy(100, "g", both())]);
    assert_eq!(said(&split), r#"everybody, with variants a ("A") for 50 %, b ("B") for 50 %"#);
    let allowed = adjust(&split, allow(Some("b")));
    let sentence = &rules::read(&allowed, "feature/f").unwrap().rules[0].sentence;
    assert_eq!(sentence, r#"If userId is u-1, the user gets on. Users who get on also get variant b ("B")."#);
    let hidden = describe(&split, &allowed, "feature/f", None, Values::Hidden);
    assert_eq!(hidden, "f: rule 1 added: everybody whose userId is ... with variant b");
}

#[test]
fn only_one_variant_for_everybody_is_a_constant() {
    let one = feature(&[strategy(100, "g", json!([variant("a", 1_000)]))]);
    assert_eq!(rules::only_value(&one, "feature/f").unwrap(), r#"everybody, with variant a ("A")"#);
    for experiment in [feature(&[strategy(100, "g", both())]), unleash(json!({"variants": both()}))] {
        assert_eq!(rules::only_value(&experiment, "feature/f"), None);
    }
}

#[test]
fn each_new_strategy_has_the_variants_and_the_group_of_the_others() {
    let old = feature(&[strategy(20, "g", both())]);
    let emptied = adjust(&old, json!({"remove_rule": {"number": 1}}));
    for new in [
        adjust(&old, allow(None)),
        adjust(&old, allow(Some("on"))),
        adjust(&old, json!({"add_rule": {"conditions": [country("DE")], "share": 50}})),
        adjust(&old, json!({"add_rule": {"conditions": [], "share": 50}})),
        adjust(&emptied, allow(None)),
        adjust(&emptied, json!({"deny": {"users": ["u-1"]}})),
        adjust(&emptied, json!({"value": {"value": {"text": "on"}}})),
        // As the console and a ramp add one, and as a queued edit of 0.7.0 has a stored one.
        edit(&old, "feature/f", |flag| flag.rules.insert(0, Default::default())),
        edit(&old, "feature/f", |flag| (flag.rules[0].share, flag.rules[0].variants) = (30.0, None)),
    ] {
        let strategy = first_strategy(&new);
        assert_eq!((&strategy["variants"], &strategy["parameters"]["groupId"]), (&both(), &json!("g")));
    }
}

#[test]
fn variants_of_the_feature_stay_there() {
    let old = unleash(json!({"variants": both(), "strategies": [strategy(20, "g", json!([]))]}));
    assert_eq!(first_strategy(&adjust(&old, allow(None))).get("variants"), None);
    assert_eq!(first_strategy(&adjust(&old, allow(Some("b"))))["variants"], json!([variant("b", 1_000)]));
}

#[test]
fn allowed_user_needs_no_attribute_that_the_variants_go_by() {
    let mut by_company = strategy(20, "g", both());
    by_company["parameters"]["stickiness"] = "company".into();
    let list = first_strategy(&adjust(&feature(&[by_company]), allow(None)));
    assert_eq!((&list["name"], &list["variants"]), (&json!("default"), &both()));
    assert_eq!(list["parameters"], json!({"stickiness": "company", "groupId": "g"}));
}

#[test]
fn rules_that_differ_need_a_named_variant() {
    for other in [
        strategy(5, "g", json!([variant("a", 1_000)])),
        strategy(5, "h", both()),
        strategy(5, "g", json!([])),
    ] {
        let old = feature(&[other, strategy(20, "g", both())]);
        assert!(refusal(&old, &allow(None)).contains("--value and one of a, b"));
        assert!(refusal(&old, &allow(Some("c"))).contains("name one of a, b"));
        assert_eq!(first_strategy(&adjust(&old, allow(Some("b"))))["variants"], json!([variant("b", 1_000)]));
        assert_eq!(first_strategy(&adjust(&old, allow(Some("on")))).get("variants"), None);
        adjust(&old, json!({"deny": {"users": ["u-1"]}}));
        let grown =
            adjust(&old, json!({"add_rule": {"conditions": [], "share": 10, "value": {"text": "on"}}}));
        assert_eq!(first_strategy(&grown)["variants"], first_strategy(&old)["variants"]);
    }
    let lists = adjust(&feature(&[strategy(20, "g", both())]), allow(Some("a")));
    let lists = adjust(&lists, json!({"allow": {"users": ["u-9"], "value": {"text": "b"}}}));
    let lists = adjust(&lists, json!({"remove_rule": {"number": 3}}));
    assert!(
        refusal(&lists, &json!({"value": {"value": {"text": "on"}}})).contains("give different variants")
    );
}

#[test]
fn named_user_keeps_a_chosen_variant_until_another_is_named() {
    let chosen = adjust(&feature(&[strategy(20, "g", both())]), allow(Some("b")));
    assert_eq!(adjust(&chosen, allow(None)).document(), chosen.document());
    let strategies = object(&adjust(&chosen, allow(Some("a"))), "feature/f")["strategies"].take();
    assert_eq!(
        (strategies.as_array().unwrap().len(), &strategies[0]["variants"][0]["name"]),
        (2, &json!("a"))
    );
}

#[test]
fn split_sets_the_share_and_the_weights() {
    let parts = [("b", 10), ("a", 20)].map(|(name, share)| json!({"value": {"text": name}, "share": share}));
    let split = json!({"add_rule": {"conditions": [], "share": 100, "split": parts}});
    let new = adjust(&feature(&[strategy(20, "g", both())]), split);
    assert_eq!(first_strategy(&new), strategy(30, "g", json!([variant("b", 333), variant("a", 667)])));
}

#[test]
fn variant_that_loses_its_users_can_be_named_again() {
    let to = |name: &str| json!({"value": {"value": {"text": name}}});
    let only_a = adjust(&feature(&[strategy(20, "g", both())]), to("a"));
    assert_eq!(said(&only_a), r#"everybody, with variant a ("A")"#);
    assert_eq!(said(&adjust(&only_a, to("b"))), r#"everybody, with variant b ("B")"#);
}
