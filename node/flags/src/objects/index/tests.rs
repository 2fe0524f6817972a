#![allow(clippy::unwrap_used)]

use proptest::collection::vec;
use proptest::prelude::*;
use serde_json::{Value, json};

use super::*;
use crate::formats;
use crate::json::text::entries;

/// Few names, so that objects refer to each other, and lists have a name twice. The last makes too long an id.
fn name(number: usize) -> String {
    match number % 7 {
        0 => "*".to_owned(),
        1 => "\"ä\n".to_owned(),
        6 => "long".repeat(256),
        number => number.to_string(),
    }
}

/// A top-level member, and an entry for it.
fn entry(format: Format, [part, own, other, form]: [usize; 4]) -> (&'static str, Value) {
    let to = name(other);
    let is_on = form % 2 == 0;
    let rule = json!({"conditions": [to, name(form), 7], "configDelegate": is_on.then_some(&to)});
    let spec = json!({"enabled": is_on, "entity": to, "rules": [rule], "targetAppIDs": [name(form)]});
    match (format, part % 10) {
        (Format::Statsig, 0..=1) => ("feature_gates", spec),
        (Format::Statsig, 2) => ("dynamic_configs", spec),
        (Format::Statsig, 3..=4) => ("condition_map", json!({"type": "pass_gate", "targetValue": to})),
        (Format::Statsig, 5) => ("overrides", json!([{"new_config_name": to, "rules": [{"rule_name": to}]}])),
        (Format::Statsig, 6) => ("override_rules", rule),
        (Format::Statsig, 7) => ("experiment_to_layer", json!(to)),
        (Format::Statsig, 8) => ("param_stores", json!({"parameters": {"p": {"experiment_name": to}}})),
        (Format::Statsig, _) => ("cmab_configs", json!({"targetingGateName": to})),
        (Format::Flagd, 0..=6) => {
            let metadata = is_on.then(|| json!({"flagSetId": to}));
            (
                "flags",
                json!({"key": name(own), "state": "ENABLED", "targeting": {"$ref": to}, "metadata": metadata}),
            )
        }
        (Format::Flagd, _) => ("$evaluators", json!({"or": [{"$ref": to}]})),
        (Format::Unleash, 0..=6) => {
            let parents = json!([{"feature": to}]);
            ("features", json!({"name": name(own), "enabled": is_on, "project": to, "dependencies": parents}))
        }
        (Format::Unleash, _) => ("segments", json!({"id": own % 7, "name": to})),
        _ => (["a", "b", "c"][part % 3], json!({"enabled": is_on})),
    }
}

fn change(format: Format, document: &mut Value, action: usize, numbers: [usize; 4]) {
    let (key, mut value) = entry(format, numbers);
    let [_, own, other, _] = numbers;
    if other % 10 == 0 {
        // Each of these begins with the one before.
        value = json!([1, 12, 123][own % 3]);
    }
    match (action, &mut document[key]) {
        (0, _) => document["metadata"] = json!({"flagSetId": name(other)}),
        (1, Value::Object(map)) if format != Format::Statsig => {
            document[key] = map.values().cloned().collect()
        }
        (2, part) if own < 20 => *part = value,
        (3..=5, Value::Object(map)) => drop(map.remove(&name(own))),
        (3..=5, Value::Array(list)) if !list.is_empty() => drop(list.remove(own % list.len())),
        (_, Value::Array(list)) => list.insert(other % (list.len() + 1), value),
        (_, Value::Object(map)) => drop(map.insert(name(own), value)),
        (_, part) if format == Format::Unleash => *part = json!([value]),
        (_, part) => *part = json!({name(own): value}),
    }
}

fn texts<'a>(entries: Vec<(Cow<'a, str>, Node<'a>)>) -> Vec<(Cow<'a, str>, &'a str)> {
    entries.into_iter().map(|(name, node)| (name, node.text())).collect()
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(24))]

    #[test]
    fn reused_index_equals_a_fresh_one(
        edits in vec(vec((0..16_usize, prop::array::uniform4(0..70_usize)), 1..4), 1..30),
        is_indented: bool,
    ) {
        for format in Format::ALL {
            let mut document = json!({});
            let mut old = formats::empty_index(format);
            for changes in &edits {
                changes.iter().for_each(|(action, numbers)| change(format, &mut document, *action, *numbers));
                let text = Bytes::from(if is_indented { format!(" {document:#}\n") } else { document.to_string() });
                let new = old.edited(text.clone()).unwrap();
                prop_assert!(new == formats::index(format, text).unwrap(), "{:?} after {:?}", new.document, old.document);

                let root = new.root();
                prop_assert_eq!(texts(root.entries()), texts(root.node.members()));
                for (key, part) in root.entries() {
                    let item_key = format.type_in(&key).and_then(Type::item_key);
                    prop_assert_eq!(texts(root.entries_of(part, item_key)), texts(entries(part, item_key)));
                }
                old = new;
            }
        }
    }
}

#[test]
fn edit_scans_only_the_changed_object() {
    for (format, document) in [
        (Format::Json, r#"{"a":{"v":1},"b":{}}"#),
        (
            Format::Statsig,
            r#"{"feature_gates":{"a":{"v":1},"b":{"rules":[{"conditions":["c"]}]}},"condition_map":{"c":{}}}"#,
        ),
        (Format::Flagd, r#"{"flags":{"a":{"v":1},"b":{}}}"#),
        (Format::Unleash, r#"{"features":[{"name":"a","v":1},{"name":"b"}]}"#),
    ] {
        let old = formats::index(format, document.into()).unwrap();
        let new = old.edited(document.replace('1', "22").into()).unwrap();
        let shared = old.objects.iter().zip(&new.objects).map(|(old, new)| Id::ptr_eq(&old.id, &new.id));
        assert_eq!(shared.collect::<Vec<_>>(), [false, true], "{format}");
        assert_eq!(new.rest_source.capacity(), new.rest_source.len(), "the cache counts only its length");
    }
}

#[test]
fn text_that_is_not_json_has_no_objects() {
    let old = formats::index(Format::Flagd, r#"{"flags":{"a":{}}}"#.into()).unwrap();
    let cut = (0..old.document.len()).map(|bytes| old.document.slice(..bytes));
    let others =
        [r#"{"flags":{"a":{},}}"#, r#"{"flags":{"a":{}]}"#, r#"{"flags":{"a":{}}}}"#, r#"{"flags":{1:{}}}"#];
    for text in cut.chain(others.map(Bytes::from)) {
        assert_eq!(old.edited(text.clone()).unwrap().objects, [], "{text:?}");
    }
}
