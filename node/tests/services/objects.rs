//! Indexes, edits and kept answers, without a cluster. `tests/e2e/objects.rs` has the commands.

mod properties;
mod random;
mod slow_walk;

use meridian_flags::edits::{Change, check, edit, effect};
use meridian_flags::formats::{self, Options};
use meridian_flags::objects::{ObjectError, TooManyObjects};
use meridian_model::Format;
use meridian_model::bounds::{MAX_OBJECTS, MAX_REFERENCES};
use serde_json::{Value, json};

fn apply(format: Format, document: &str, id: &str, change: Change) -> Result<String, ObjectError> {
    let (old, changes) = (formats::index(format, document.to_owned().into())?, [(id.into(), change)]);
    let options = Options { accepted: &Default::default(), id_lists: &[], is_cancelled: &|| false };
    let (new, _) = check(&old, &changes, edit(&old, &changes)?, options)?;
    Ok(String::from_utf8(new.document().to_vec()).unwrap())
}

#[test]
fn invalid_object_can_be_switched_and_blocks_no_other() {
    let bad = r#"{"key":"bad","state":"ENABLED","variants":{},"targeting":{"$ref":"gone"}}"#;
    let good = r#"{"key":"good","state":"DISABLED","variants":{"on":1}}"#;
    for set in
        [format!(r#"{{"flags":{{"bad":{bad},"good":{good}}}}}"#), format!(r#"{{"flags":[{bad},{good}]}}"#)]
    {
        let change = |id, change| apply(Format::Flagd, &set, id, change);
        let describe = || Change::Merge(r#"{"description":"x"}"#.into());
        assert_eq!(change("flag/bad", Change::Switch(false)), Ok(set.replace("ENABLED", "DISABLED")));
        assert_eq!(change("flag/good", describe()), Ok(set.replace("1}", r#"1},"description":"x""#)));
        assert!(matches!(change("flag/bad", describe()), Err(ObjectError::Invalid(_))));
    }
}

#[test]
fn evaluator_that_breaks_its_flags_is_refused() {
    let set = r#"{"flags":{"f":{"state":"ENABLED","variants":{"on":1},"targeting":{"$ref":"e"}}},"$evaluators":{"e":{"var":"x"}}}"#;
    let put = |json: &'static str| apply(Format::Flagd, set, "evaluator/e", Change::Put(json.into()));
    assert!(matches!(put(r#"{"$ref":"e"}"#), Err(ObjectError::Invalid(_))));
    for dangling in ["null", r#"{"$ref":"gone"}"#] {
        assert!(matches!(put(dangling), Err(ObjectError::Referenced { .. })));
    }
}

#[test]
fn new_text_takes_the_layout_of_its_document() {
    for (document, expected) in [
        (r#"{"a":1}"#, r#"{"a":1,"b":[1.0,{},"\" ,"]}"#),
        (
            "{\r\n\t\"a\": 1\r\n}\r\n",
            "{\r\n\t\"a\": 1,\r\n\t\"b\": [\r\n\t\t1.0,\r\n\t\t{},\r\n\t\t\"\\\" ,\"\r\n\t]\r\n}\r\n",
        ),
    ] {
        assert_eq!(
            apply(Format::Json, document, "entry/b", Change::Put(r#"[ 1.0, { }, "\" ," ]"#.into())).unwrap(),
            expected
        );
    }
}

#[test]
fn rest_holds_other_members_and_overlong_ids() {
    let merge = |json: &'static str| {
        apply(Format::Flagd, r#"{"a":1,"flags":{},"b":2}"#, "rest", Change::Merge(json.into()))
    };
    assert_eq!(merge(r#"{"a":null,"c":3}"#).unwrap(), r#"{"flags":{},"b":2,"c":3}"#);
    assert!(matches!(merge(r#"{"flags":{}}"#), Err(ObjectError::Impossible { .. })));
    let long = json!({"flags": {"x".repeat(1_020): {"targeting": {"$ref": "e"}}}});
    let index = formats::index(Format::Flagd, long.to_string().into()).unwrap();
    assert_eq!((index.objects().len(), index.references_from("rest").len()), (0, 1));
}

#[test]
fn document_past_a_bound_has_no_index() {
    let entries: Value = (0..=MAX_OBJECTS).map(|entry| (entry.to_string(), 0)).collect();
    // The references are the product of the two lists.
    let overrides = json!({
        "feature_gates": {"g": {}}, "condition_map": {"c": {"type": "pass_gate", "targetValue": "g"}},
        "override_rules": {"r": {"conditions": vec!["c"; 1_001]}},
        "overrides": {"g": [{"rules": vec![json!({"rule_name": "r"}); MAX_REFERENCES / 1_000]}]},
    });
    let deep =
        (0..100).fold(json!(vec![json!({"$ref": "e"}); 6_000]), |rule, _| json!({"k".repeat(60): rule}));
    let long_paths = json!({"$evaluators": {"e": deep}});
    for (format, document) in
        [(Format::Json, entries), (Format::Flagd, long_paths), (Format::Statsig, overrides)]
    {
        assert_eq!(formats::index(format, document.to_string().into()).err(), Some(TooManyObjects));
    }
}

#[test]
fn overrides_and_lists_of_gates_keep_their_objects() {
    let project = r#"{
        "feature_gates": {"a": {"enabled": true, "defaultValue": false}, "b": {"rules": [{"conditions": ["c"]}]}, "s": {}},
        "condition_map": {"c": {"type": "MULTI_FAIL_GATE", "targetValue": ["b", "s"]}},
        "overrides": {"a": [{"new_config_name": "b"}]}}"#;
    for id in ["gate/a", "gate/b", "gate/s"] {
        assert!(
            matches!(
                apply(Format::Statsig, project, id, Change::Delete),
                Err(ObjectError::Referenced { .. })
            ),
            "{id}"
        );
    }
    let [on, off] = ["true", "false"]
        .map(|state| formats::index(Format::Statsig, project.replace("true", state).into()).unwrap());
    assert_eq!(
        effect(&on, &off, "gate/a"),
        "all users get false, except where an override gives them gate/b"
    );
}
