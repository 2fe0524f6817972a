//! What a queued edit means after other edits of its flag.

use meridian_flags::mitigation::takes_back;
use meridian_flags::objects::Index;
use meridian_flags::{queued, rules};
use meridian_model::Format;
use meridian_model::queue::{Edit, EditKind, ObjectChange};
use serde_json::{Value, json};

use crate::fixture::{FORMATS, adjust, country, create_f, said, send};

fn change(kind: EditKind, json: &Value) -> ObjectChange {
    ObjectChange::Edit(Edit { kind, json: json.to_string().into(), active: None })
}

fn make(old: &Index, change: &ObjectChange) -> Result<Index, String> {
    let ObjectChange::Edit(edit) = change else { panic!("{change:?} is no edit") };
    send(old, edit.kind, "f", &serde_json::from_slice(&edit.json).unwrap())
}

fn instruction(old: &Index, sent: &ObjectChange) -> ObjectChange {
    queued::instruction([old, &make(old, sent).unwrap()], &rules::find(old, "f").unwrap(), sent).unwrap()
}

fn with_others(old: &Index) -> Index {
    let edits = [
        json!({"deny": {"users": ["u-1"]}}),
        json!({"allow": {"users": ["u-2"]}}),
        json!({"add_rule": {"conditions": [country("FR")], "share": 100}}),
    ];
    edits
        .into_iter()
        .fold(adjust(old, json!({"allow": {"users": ["u-3"]}})), |index, edit| adjust(&index, edit))
}

#[test]
fn instruction_moves_the_rule_that_it_meant() {
    for format in FORMATS {
        let old =
            create_f(format, json!({"rules": [{"conditions": [country("DE")], "share": 10}, {"share": 5}]}))
                .unwrap();
        let mut whole = serde_json::to_value(rules::read(&old, &rules::find(&old, "f").unwrap())).unwrap();
        whole["rules"][0]["share"] = 50.into();
        for sent in [
            change(EditKind::Adjust, &json!({"set_share": {"number": 1, "share": 50}})),
            change(EditKind::Rules, &whole),
        ] {
            let queued = instruction(&old, &sent);
            let expected = with_others(&make(&old, &sent).unwrap());
            let made = make(&with_others(&old), &queued).unwrap();
            let rules = |index: &Index| {
                let rules = rules::read(index, &rules::find(index, "f").unwrap()).unwrap().rules;
                rules.into_iter().map(|rule| rule.sentence).collect::<std::collections::BTreeSet<_>>()
            };
            assert_eq!(rules(&made), rules(&expected), "{format}");
            let without = adjust(&old, json!({"remove_rule": {"number": 1}}));
            assert!(make(&without, &queued).unwrap_err().contains("is gone"), "{format}");
        }
    }
}

#[test]
fn first_step_of_a_ramp_adds_its_rule_behind_later_ones() {
    for format in FORMATS {
        let old = create_f(format, json!({})).unwrap();
        let mut whole = serde_json::to_value(rules::read(&old, &rules::find(&old, "f").unwrap())).unwrap();
        whole["rules"] = json!([{"share": 10, "gives": "on"}]);
        let queued = instruction(&old, &change(EditKind::Rules, &whole));
        let now = with_others(&old);
        let expected = adjust(&now, json!({"add_rule": {"conditions": [], "share": 10}}));
        assert_eq!(said(&make(&now, &queued).unwrap()), said(&expected), "{format}");
    }
}

#[test]
fn removal_of_a_list_removes_the_users_that_it_had() {
    for format in FORMATS {
        let allow = |old: &Index, user: &str| adjust(old, json!({"allow": {"users": [user]}}));
        let nobody = create_f(format, json!({})).unwrap();
        let old = allow(&nobody, "u-1");
        let queued = instruction(&old, &change(EditKind::Adjust, &json!({"remove_rule": {"number": 1}})));
        assert_eq!(
            said(&make(&allow(&old, "u-2"), &queued).unwrap()),
            said(&allow(&nobody, "u-2")),
            "{format}"
        );
    }
}

#[test]
fn end_brings_back_only_what_its_change_has_set() {
    let set = |text: &str, field: Option<&str>| json!({"value": {"value": {"text": text, "field": field}}});
    let variants = json!([{"name": "default", "value": r#"{"fee":3,"title":"a"}"#}]);
    for format in [Format::Flagd, Format::Statsig] {
        let old = create_f(format, json!({"value_type": "json", "variants": variants})).unwrap();
        let id = rules::find(&old, "f").unwrap();
        let end = queued::end(&old, &id, &change(EditKind::Adjust, &set("0", Some("fee")))).unwrap();
        let during = adjust(&adjust(&old, set("0", Some("fee"))), set("b", Some("title")));
        assert_eq!(
            said(&make(&during, &end).unwrap()),
            said(&adjust(&old, set("b", Some("title")))),
            "{format}"
        );
    }
    let half = create_f(Format::Flagd, json!({"rules": [{"share": 50}]})).unwrap();
    let id = rules::find(&half, "f").unwrap();
    for (sent, refusal) in
        [(set("true", None), "no single value"), (json!({"deny": {"users": ["u-1"]}}), "leave out --until")]
    {
        assert!(
            queued::end(&half, &id, &change(EditKind::Adjust, &sent))
                .unwrap_err()
                .to_string()
                .contains(refusal)
        );
    }
}

#[test]
fn only_a_lower_share_takes_a_flag_back() {
    for format in FORMATS {
        let old =
            create_f(format, json!({"rules": [{"conditions": [country("DE")]}, {"share": 50}]})).unwrap();
        for (adjustment, expected) in [
            (json!({"set_share": {"number": 2, "share": 10}}), true),
            (json!({"set_share": {"number": 1, "share": 99}}), true),
            (json!({"value": {"value": {"text": "false"}}}), true),
            (json!({"set_share": {"number": 2, "share": 60}}), false),
            (json!({"deny": {"users": ["u-1"]}}), false),
            (json!({"remove_rule": {"number": 1}}), false),
        ] {
            let id = rules::find(&old, "f").unwrap();
            assert_eq!(
                takes_back(&old, &adjust(&old, adjustment.clone()), &id),
                expected,
                "{format}: {adjustment}"
            );
        }
    }
}
