//! What a copy keeps of a flag that the destination has already.

use meridian_flags::edits::Change;
use meridian_flags::objects::Index;
use meridian_flags::rules::{self, Audience, OwnRules};
use meridian_model::Format;
use serde_json::{Value, json};

use crate::fixture::*;

/// Copies `f` from the last of the source's versions. Returns the destination, and the remarks.
fn promote(history: &[&Index], to: &Index, audience: Audience) -> Result<(Index, Vec<String>), String> {
    let from = history.last().unwrap();
    let ids = [rules::find(from, "f").unwrap()];
    let own = history.iter().fold(OwnRules::new(from, to, &ids), |own, old| own.without(old, to));
    let copied = rules::copy(from, to, &ids, &own, audience).map_err(|refused| refused.to_string())?;
    let changes: Vec<_> = copied.changes.into_iter().map(|(id, json)| (id, Change::Put(json))).collect();
    Ok((change(to, &changes).0, copied.remarks.into_iter().map(|(_, remark)| remark.text).collect()))
}

/// Rules such as `DE,AT:10`, `pro:off` and `all:50`.
fn with_rules(format: Format, rules: &str) -> Index {
    let rule = |text: &str| {
        let (who, gets) = text.split_once(':').unwrap();
        let conditions = match who {
            "all" => json!([]),
            "pro" => json!([attribute("plan", "is_one_of", &[who])]),
            _ => json!([attribute("country", "is_one_of", &who.split(',').collect::<Vec<_>>())]),
        };
        match gets.parse::<u8>() {
            Ok(share) => json!({"conditions": conditions, "share": share}),
            Err(_) => json!({"conditions": conditions, "gives": gets}),
        }
    };
    create_f(format, json!({"rules": rules.split_whitespace().map(rule).collect::<Value>()})).unwrap()
}

fn sentences(index: &Index) -> Vec<String> {
    let flag = rules::read(index, &rules::find(index, "f").unwrap()).unwrap();
    flag.rules.into_iter().map(|rule| rule.sentence).collect()
}

#[test]
fn rules_are_merged_where_the_first_one_decides() {
    // The source before and now, the destination, and the results without and with the source's audience.
    for (old, new, present, expected, with_audience) in [
        ("DE:100", "DE:50", "DE:10", Ok("DE:10"), "DE:50"),
        ("DE:100", "FR:100 DE:100", "DE:10", Ok("DE:10 FR:0"), "FR:100 DE:100"),
        ("all:100", "FR:100 all:100", "all:10", Ok("FR:10 all:10"), "FR:100 all:100"),
        ("", "FR:50", "all:10", Ok("FR:10 all:10"), "FR:50 all:10"),
        ("all:100", "NZ:off all:100", "all:10", Ok("NZ:off all:10"), "NZ:off all:100"),
        ("", "FR:100", "pro:20", Ok("pro:20 FR:0"), "pro:20 FR:100"),
        ("", "DE:100", "DE,AT:off", Ok("DE,AT:off DE:0"), "DE,AT:off DE:100"),
        ("DE:100", "DE:100", "DE:off", Ok("DE:off"), "DE:off"),
        ("DE:100", "pro:off DE:100", "DE:100 FR:5", Ok("FR:5 pro:off DE:100"), "FR:5 pro:off DE:100"),
        ("DE:100", "NZ:off DE:100", "DE:5 pro:100", Err("overrule its own rule"), "pro:100 NZ:off DE:100"),
        ("DE:100", "DE,AT:100", "DE:10", Err("replace its live rule 1 (if country is DE,"), "DE,AT:100"),
        ("DE:100", "DE,AT:100", "DE:0", Ok("DE,AT:0"), "DE,AT:100"),
        ("NZ:off all:5", "all:5", "NZ:off all:5", Err("remove its live rule 1"), "all:5"),
        ("DE:100 all:5", "all:5", "DE:0 all:5", Err("remove its live rule 1"), "all:5"),
        ("DE:100 all:100", "all:100", "DE:100 all:100", Ok("all:100"), "all:100"),
    ] {
        for format in [Format::Flagd, Format::Statsig] {
            let [old, new, to] = [old, new, present].map(|rules| with_rules(format, rules));
            let result = |audience| promote(&[&old, &new], &to, audience).map(|(to, _)| sentences(&to));
            let wanted = |rules| sentences(&with_rules(format, rules));
            match (result(Audience::OfDestination), expected) {
                (Err(refusal), Err(part)) => assert!(refusal.contains(part), "{refusal}"),
                (found, _) => assert_eq!(found.ok(), expected.ok().map(wanted), "{format}: {present}"),
            }
            assert_eq!(result(Audience::OfSource), Ok(wanted(with_audience)), "{format}: {present}");
        }
    }
}

#[test]
fn changed_rule_of_a_flag_that_is_off_keeps_its_percentage() {
    for format in FORMATS {
        let [old, new, to] = ["DE:100", "DE,AT:100", "DE:10"].map(|rules| with_rules(format, rules));
        let (to, _) = change(&to, &[(rules::find(&to, "f").unwrap(), Change::Switch(false))]);
        let (to, _) = promote(&[&old, &new], &to, Audience::OfDestination).unwrap();
        assert_eq!(sentences(&to), sentences(&with_rules(format, "DE,AT:10")));
    }
}

#[test]
fn named_users_stay_and_those_of_the_source_come_only_with_its_audience() {
    for format in FORMATS {
        let named = |index: &Index, allowed: &str, denied: &str| {
            let index = adjust(index, json!({"allow": {"users": [allowed]}}));
            adjust(&index, json!({"deny": {"users": [denied]}}))
        };
        let from = named(&with_rules(format, "DE:100 FR:100"), "banned", "tester");
        let to = named(&with_rules(format, "DE:10"), "friend", "banned");
        let (kept, remarks) = promote(&[&from], &to, Audience::OfDestination).unwrap();
        assert_eq!(
            sentences(&kept),
            sentences(&named(&with_rules(format, "DE:10 FR:0"), "friend", "banned"))
        );
        assert_eq!(
            [&*remarks[0], &remarks[3]],
            ["keeps its 2 named users", "does not get 1 named user of the source"]
        );
        let (all, _) = promote(&[&from], &to, Audience::OfSource).unwrap();
        let expected = named(&with_rules(format, "DE:100 FR:100"), "friend", "banned");
        assert_eq!(sentences(&all), sentences(&adjust(&expected, json!({"deny": {"users": ["tester"]}}))));
    }
}

#[test]
fn name_of_a_variant_brings_no_other_value_to_a_stop_or_to_an_own_rule() {
    let setting = |variants: Value, rules: Value| {
        flagd(
            json!({"variants": variants, "defaultVariant": "base", "meridianSafeValue": "low", "targeting": rules}),
        )
    };
    let for_plan = |plan: &str, variant: &str| json!({"if": [{"in": [{"var": "plan"}, [plan]]}, variant]});
    let from = setting(json!({"base": 5, "low": 1, "high": 9}), for_plan("pro", "high"));
    let to = setting(json!({"base": 5, "low": 2, "high": 7}), for_plan("team", "high"));
    let (to, _) = promote(&[&from], &to, Audience::OfSource).unwrap();
    assert_eq!(said(&to), "7 for users whose plan is team; else 9 for users whose plan is pro; else 5");
    let flag = object(&to, "flag/f");
    assert_eq!((&flag["meridianSafeValue"], &flag["variants"]["low"]), (&json!("low"), &json!(2)));
}

#[test]
fn new_default_is_a_launch_unless_a_setting_has_no_rules() {
    let setting = |value: u8, rules: Value| {
        flagd(json!({"variants": {"usual": value, "more": 9}, "defaultVariant": "usual", "targeting": rules}))
    };
    let [old, new] = [1, 2].map(|value| setting(value, json!({})));
    let (to, _) = promote(&[&old, &new], &old, Audience::OfDestination).unwrap();
    assert_eq!(object(&to, "flag/f")["variants"], json!({"usual": 2, "more": 9}));
    let [old, new] = [1, 2].map(|value| setting(value, json!({"if": [{"var": "beta"}, "more"]})));
    let refusal = promote(&[&old, &new], &old, Audience::OfDestination).err().unwrap();
    assert!(refusal.contains("replace its live default 1 with 2"), "{refusal}");
    let [old, new] = ["off", "on"].map(|default| flagd(json!({"defaultVariant": default})));
    assert_eq!(said(&promote(&[&old, &new], &old, Audience::OfDestination).unwrap().0), "nobody");
    assert_eq!(said(&promote(&[&old, &new], &old, Audience::OfSource).unwrap().0), "everybody");
}

#[test]
fn lost_dependency_of_a_live_feature_is_refused() {
    let old = unleash(json!({"dependencies": [{"feature": "parent"}]}));
    let refusal = promote(&[&old, &unleash(json!({}))], &old, Audience::OfDestination).err().unwrap();
    assert!(refusal.contains("dependencies"), "{refusal}");
}
