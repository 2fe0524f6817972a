//! Warnings about changes that do not do what they seem to do.

use meridian_flags::formats;
use meridian_flags::objects::Index;
use meridian_model::Format;
use serde_json::{Value, json};

use crate::fixture::*;

/// The rules of the warnings when the object of `old` becomes that of `new`.
fn warnings(old: &Index, id: &str, new: &Value) -> Vec<&'static str> {
    put(old, id, new.to_string()).1.into_iter().map(|finding| finding.rule).collect()
}

#[test]
fn changed_default_warns_only_if_no_user_gets_it() {
    let german = json!({"==": [{"var": "country"}, "DE"]});
    for (targeting, expected) in [
        (json!({"fractional": [["on", 50], ["off", 50]]}), &["rules/unused-default"][..]),
        (json!({"if": [german, "on", "off"]}), &["rules/unused-default"]),
        (json!({"if": [german, "off"]}), &[]),
    ] {
        let old = flagd(json!({"targeting": targeting}));
        let new = flagd(json!({"targeting": targeting, "defaultVariant": "on"}));
        assert_eq!(warnings(&old, "flag/f", &object(&new, "flag/f")), expected, "{targeting}");
    }
}

#[test]
fn statsig_condition_warns_of_ignored_members_and_of_a_country_without_code() {
    let country = |of_type, name| json!({"type": of_type, "field": "country", "operator": "any", "targetValue": [name]});
    for (condition, expected) in [
        (country("public", "DE"), &["statsig/unknown-key"][..]),
        (country("unit_id", "DE"), &["rules/ignored"]),
        (json!({"type": "pass_gate", "operator": "none", "targetValue": "holdout"}), &["rules/ignored"]),
        (country("ip_based", "Germany"), &["rules/country"]),
        (country("user_field", "Germany"), &["rules/country"]),
        (country("ip_based", "DE"), &[]),
    ] {
        let new = gate(json!({"rules": [gate_rule("a", condition.clone(), json!({}))]}));
        assert_eq!(warnings(&statsig(json!({})), "gate/f", &new), expected, "{condition}");
    }
}

#[test]
fn unleash_strategy_warns_of_ignored_members_and_of_a_country_without_code() {
    let constrained = |constraint| json!({"name": "default", "constraints": [constraint]});
    for (strategy, expected) in [
        (json!({"name": "default", "parameters": {"rollout": "10"}}), &["rules/ignored"][..]),
        (
            constrained(json!({"contextName": "a", "operator": "IN", "values": [], "value": "b"})),
            &["rules/ignored"],
        ),
        (constrained(json!({"contextName": "a", "operator": "NUM_EQ", "values": [], "value": "1"})), &[]),
        (
            constrained(json!({"contextName": "country", "operator": "IN", "values": ["de"]})),
            &["rules/country"],
        ),
    ] {
        let new = json!({"enabled": true, "strategies": [strategy]});
        assert_eq!(
            warnings(&formats::empty_index(Format::Unleash), "feature/f", &new),
            expected,
            "{strategy}"
        );
    }
}
