//! Comparisons and copies between environments.

use meridian_flags::edits::Change;
use meridian_flags::formats;
use meridian_flags::objects::Index;
use meridian_flags::rule_model::{Kind, State};
use meridian_flags::rules::{self, Audience, Copied, OwnRules};
use meridian_model::Format;
use serde_json::json;

use crate::fixture::*;

/// Copies with the source's percentages, onto a flag that has nothing of its own.
pub fn copy(from: &Index, to: &Index, id: &str) -> (Index, Copied) {
    let copied = rules::copy(from, to, &[id.into()], &OwnRules::default(), Audience::OfSource).unwrap();
    let changes: Vec<_> =
        copied.changes.iter().map(|(id, json)| (id.clone(), Change::Put(json.clone()))).collect();
    (change(to, &changes).0, copied)
}

fn refusal(from: &Index, to: &Index, id: &str) -> String {
    rules::copy(from, to, &[id.into()], &OwnRules::default(), Audience::OfSource).unwrap_err().to_string()
}

#[test]
fn copy_brings_missing_segment_and_names_one_that_differs() {
    for format in FORMATS {
        let (from, staff) = staff(&formats::empty_index(format));
        let (from, id) = create(&from, "f", Kind::Flag, json!([{"conditions": [segment(&staff)]}]));
        // In Unleash, this segment has the number that `staff` has in the source.
        let (to, beta) = create(
            &formats::empty_index(format),
            "beta",
            Kind::Segment,
            json!([{"conditions": [country("FR")]}]),
        );
        let (to, copied) = copy(&from, &to, &id);
        assert_eq!(summary(&to, &id), "everybody in segment staff");
        assert_eq!(summary(&to, &beta), "everybody in FR");
        assert_eq!(copied.brought, [rules::counterpart(&from, &to, &staff).unwrap()]);
        assert!(rules::alike(&from, &to, &id) && rules::alike(&from, &to, &staff), "{format}");

        let from =
            edit(&from, &staff, |flag| flag.rules = rules_of(json!([{"conditions": [country("DE")]}])));
        let (_, again) = copy(&from, &to, &id);
        assert_eq!((again.changes, again.differing), (Vec::new(), copied.brought));
    }
}

#[test]
fn copy_keeps_switch_and_targets_of_the_destination() {
    for format in FORMATS {
        let (from, id) = create(&formats::empty_index(format), "f", Kind::Flag, json!([{"share": 25}]));
        let to = edit(&from, &id, |flag| {
            flag.rules[0].share = 10.0;
            flag.targets = vec!["web".into()];
        });
        let (to, _) = change(&to, &[(id.as_str().into(), Change::Switch(false))]);
        assert!(!rules::alike(&from, &to, &id));
        let (to, _) = copy(&from, &to, &id);
        let flag = rules::read(&to, &id).unwrap();
        assert_eq!(
            (flag.rules[0].share, flag.state, flag.targets),
            (25.0, State::Off, vec!["web".to_owned()])
        );
        assert!(rules::alike(&from, &to, &id));
    }
}

#[test]
fn copy_keeps_salts_of_the_destination() {
    let rule = |id, code, share| {
        let condition =
            json!({"type": "ip_based", "field": "country", "operator": "any", "targetValue": [code]});
        gate_rule(id, condition, json!({"passPercentage": share}))
    };
    let from = statsig(json!({"salt": "staging", "rules": [rule("new", "FR", 5), rule("s", "DE", 25)]}));
    let to = statsig(json!({"salt": "live", "rules": [rule("l", "DE", 10)]}));
    let mut added = rule("new", "FR", 5);
    added["salt"] = "l".into();
    let expected = statsig(json!({"salt": "live", "rules": [added, rule("l", "DE", 25)]}));
    assert_eq!(object(&copy(&from, &to, "gate/f").0, "gate/f"), object(&expected, "gate/f"));

    let feature = |group, share| {
        unleash(
            json!({"strategies": [{"name": "flexibleRollout", "parameters": {"rollout": share, "groupId": group}}]}),
        )
    };
    let (to, _) = copy(&feature("staging", "25"), &feature("live", "10"), "feature/f");
    assert_eq!(to.document(), feature("live", "25").document());
}

#[test]
fn copy_keeps_a_stop_and_does_not_bring_one() {
    let split = |share: u32| json!({"fractional": [["on", share], ["off", 100 - share]]});
    let stopped = |share| flagd(json!({"targeting": {"if": [true, "off", split(share)]}}));
    let active = |share| flagd(json!({"targeting": split(share)}));
    assert_eq!(copy(&active(25), &stopped(10), "flag/f").0.document(), stopped(25).document());
    assert_eq!(copy(&stopped(25), &active(10), "flag/f").0.document(), active(25).document());
}

#[test]
fn copy_that_needs_another_flag_is_refused() {
    let from = unleash(json!({"dependencies": [{"feature": "parent"}]}));
    assert_eq!(
        refusal(&from, &formats::empty_index(Format::Unleash), "feature/f"),
        "feature/f needs feature/parent, which the destination does not have: copy both"
    );
}

#[test]
fn members_outside_of_the_model_are_a_difference() {
    let with_variant =
        |name| unleash(json!({"strategies": [{"name": "default", "variants": [{"name": name}]}]}));
    assert!(!rules::alike(&with_variant("a"), &with_variant("b"), "feature/f"));
}

#[test]
fn merge_ramps_a_flag_that_arrived_stopped_and_leaves_it_so() {
    let split = |share: u32| json!({"fractional": [["on", share], ["off", 100 - share]]});
    let stopped = |share| flagd(json!({"targeting": {"if": [true, "off", split(share)]}}));
    let merged = |targeting| {
        let patch = json!({"targeting": targeting}).to_string();
        change(&stopped(50), &[("flag/f".into(), Change::Merge(patch.into()))]).0
    };
    assert_eq!(merged(split(5)).document(), stopped(5).document());
    assert_eq!(merged(json!(null)).get("flag/f").unwrap().enabled, Some(true));
}

#[test]
fn copy_of_a_new_nested_flag_invents_no_top_level_member() {
    let from = index(Format::Json, &json!({"f": {"c": true, "new": true}}));
    let to = index(Format::Json, &json!({"f": {"c": false}}));
    let refused = refusal(&from, &to, "entry/f.new");
    assert!(refused.contains("by an edit of entry/f"), "{refused}");
}
