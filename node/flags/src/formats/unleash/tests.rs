#![allow(clippy::unwrap_used)]

use bytes::Bytes;
use meridian_model::credential::Targets;
use serde_json::{Value, json};

use super::*;
use crate::edits::{self, Change};
use crate::findings::Finding;
use crate::formats::change::{Accepted, Content};
use crate::formats::{self, Options};
use crate::objects::payload::Selection;
use crate::objects::{Index, ObjectError, changed_ids};

fn document() -> Value {
    json!({
        "version": 2,
        "meta": {"revisionId": 7},
        "features": [
            {"name": "cart", "project": "web", "enabled": true, "createdAt": "2024-02-29T09:30:00.000Z", "strategies": [{
                "name": "flexibleRollout", "parameters": {"rollout": "50"}, "segments": [1],
                "constraints": [{"contextName": "plan", "operator": "IN", "values": ["pro"]}],
                "variants": [{"name": "blue", "weight": 1000}],
            }]},
            {"name": "old-cart", "project": "app", "enabled": true, "strategies": [],
             "dependencies": [{"feature": "cart", "enabled": false}]},
            {"name": "payroll", "project": "office", "enabled": false, "strategies": [{"name": "default", "segments": [2]}]},
        ],
        "segments": [
            {"id": 1, "constraints": [{"contextName": "age", "operator": "NUM_GT", "value": "17"}]},
            {"id": 2, "constraints": []},
        ],
    })
}

fn index(document: &Value) -> Index {
    formats::index(Format::Unleash, document.to_string().into()).unwrap()
}

fn changed(old: &Index, id: &str, change: Change) -> Result<(Value, Vec<Finding>), ObjectError> {
    let changes = [(id.into(), change)];
    let options = Options { accepted: &Accepted::default(), id_lists: &[], is_cancelled: &|| false };
    let (new, warnings) = edits::check(old, &changes, edits::edit(old, &changes)?, options)?;
    Ok((serde_json::from_slice(new.document()).unwrap(), warnings))
}

fn put(json: &'static str) -> Change {
    Change::Put(Bytes::from_static(json.as_bytes()))
}

#[test]
fn unleash_edit_gives_its_finding() {
    const STRATEGY: &str = "/features/0/strategies/0";
    const CONSTRAINT: &str = "/features/0/strategies/0/constraints/0";
    const NOT_PORTABLE: &str = "warning document/not-portable";
    const ALSO_UNKNOWN: &str = "warning document/not-portable, warning unleash/unknown-key";
    for (owner, key, value, expected) in [
        ("", "query", json!({"environment": "live"}), ""),
        ("", "version", json!(null), "error unleash/wrong-type"),
        ("", "segmnts", json!([]), "warning unleash/unknown-key"),
        ("/features/0", "enabled", json!("true"), "error unleash/wrong-type"),
        ("/features/0", "strategies", json!(null), "error unleash/wrong-type"),
        ("/features/0", "createdAt", json!("2024-02-29"), "error unleash/wrong-type"),
        ("/features/2", "name", json!("old-cart"), "error unleash/duplicate-key"),
        ("/features/2", "dependencies", json!([{"feature": "gone"}]), "warning objects/dangling"),
        (
            "/features/2",
            "dependencies",
            json!([{"feature": "old-cart"}]),
            "warning unleash/nested-dependency",
        ),
        (STRATEGY, "name", json!("ours"), "warning unleash/unknown-value"),
        (STRATEGY, "disabled", json!(true), "warning unleash/unknown-key"),
        (STRATEGY, "parameters", json!(null), "error unleash/missing-key"),
        (STRATEGY, "parameters", json!({}), "warning unleash/missing-key"),
        (STRATEGY, "parameters", json!({"rollout": 50}), "error unleash/wrong-type"),
        (STRATEGY, "parameters", json!({"rollout": "50%"}), "warning unleash/out-of-range"),
        (STRATEGY, "variants", json!([{"name": "blue"}]), "error unleash/missing-key"),
        (STRATEGY, "variants", json!([{"name": "blue", "weight": 0.5}]), "error unleash/out-of-range"),
        (CONSTRAINT, "values", json!(null), "error unleash/missing-key"),
        (CONSTRAINT, "inverted", json!(null), "error unleash/wrong-type"),
        ("/segments/1", "constraints", json!(null), "error unleash/wrong-type"),
        ("", "version", json!(0), NOT_PORTABLE),
        ("", "events", json!([]), NOT_PORTABLE),
        (STRATEGY, "id", json!("6b5157cb"), NOT_PORTABLE),
        (STRATEGY, "id", json!(7), ""),
        (STRATEGY, "variants", json!([{"name": "blue", "weight": 1, "enabled": 1}]), ALSO_UNKNOWN),
        ("/features/0", "createdAt", json!("2024-02-29 09:30:00Z"), NOT_PORTABLE),
        ("/features/0", "createdAt", json!("2016-12-31T23:59:60Z"), NOT_PORTABLE),
        ("/features/0", "strategy", json!({}), ALSO_UNKNOWN),
        ("/features/0", "strategy", json!("default"), "warning unleash/unknown-key"),
        ("/features/0", "Enabled", json!("yes"), ALSO_UNKNOWN),
    ] {
        let mut document = document();
        document.pointer_mut(owner).unwrap()[key] = value.clone();
        let report = formats::check(Format::Unleash, document.to_string().as_bytes());
        let found = report.findings().iter().map(|found| format!("{} {}", found.severity, found.rule));
        assert_eq!(found.collect::<Vec<_>>().join(", "), expected, "{owner}/{key}: {value}");
    }
}

#[test]
fn unleash_times_follow_rfc_3339() {
    for time in ["2000-02-29T23:59:60Z", "2024-01-31t09:30:00.5z", "2024-01-31 09:30:00-05:30"] {
        assert!(is_time(time), "{time}");
    }
    for time in [
        "",
        "é",
        "1900-02-29T00:00:00Z",
        "2024-01-31T09:30:00",
        "2024-01-31T24:00:00Z",
        "2024-01-31T09:30:00.Z",
        "2024-01-31T09:30:00+25:00",
        "2024-01-31T09:30:00\u{2212}05:00",
    ] {
        assert!(!is_time(time), "{time}");
    }
}

#[test]
fn unleash_document_is_recognized_in_other_formats() {
    let report = formats::check(Format::Flagd, document().to_string().as_bytes());
    assert!(report.findings()[0].message.ends_with("publish it in the format unleash"), "{report:?}");
    assert_eq!(Content::of(Format::Unleash, br#"{"features":[],"segments":[{}]}"#), Content::Empty);
}

#[test]
fn unleash_switch_changes_one_member_and_warns_of_what_opens() {
    let (new, warnings) = changed(&index(&document()), "feature/cart", Change::Switch(false)).unwrap();
    let mut expected = document();
    expected["features"][0]["enabled"] = false.into();
    assert_eq!(new, expected);
    assert_eq!(warnings.iter().map(|found| found.rule).collect::<Vec<_>>(), [rule::OBJECTS_OPENS]);
}

#[test]
fn unleash_objects_take_their_names_from_their_ids() {
    let old = index(&json!({"version": 2, "features": []}));
    let (new, _) = changed(&old, "segment/7", put(r#"{"constraints":[]}"#)).unwrap();
    assert_eq!(new["segments"], json!([{"id": 7, "constraints": []}]));
    let (new, _) = changed(&old, "feature/a/b", put(r#"{"enabled":true,"strategies":[]}"#)).unwrap();
    assert_eq!(new["features"][0]["name"], "a/b");
    for (id, json) in [
        ("segment/staff", "{}"),
        ("segment/07", "{}"),
        ("segment/7", r#"{"id":8}"#),
        ("feature/a", r#"{"name":"b"}"#),
    ] {
        assert!(matches!(changed(&old, id, put(json)), Err(ObjectError::Impossible { .. })), "{id}");
    }
    assert!(matches!(changed(&old, "feature/a", put("{}")), Err(ObjectError::Invalid(_))));
}

#[test]
fn unleash_object_in_use_cannot_be_deleted() {
    for id in ["segment/2", "feature/cart"] {
        let deleted = changed(&index(&document()), id, Change::Delete);
        assert!(matches!(deleted, Err(ObjectError::Referenced { .. })), "{id}");
    }
}

#[test]
fn unleash_payload_has_its_project_and_what_that_needs() {
    let (whole, targets) = (document(), Targets::new(["app"]).unwrap());
    let payload: Value = serde_json::from_str(&Selection::new(&index(&whole), &targets).payload()).unwrap();
    let features = &whole["features"];
    assert_eq!(
        payload,
        json!({"version": 2, "features": [features[0], features[1]], "segments": [whole["segments"][0]]})
    );
}

#[test]
fn unleash_download_of_same_features_changes_no_object() {
    let mut again = document();
    again["meta"]["revisionId"] = 8.into();
    again["features"][0]["lastSeenAt"] = "2026-01-31T09:30:00Z".into();
    assert_eq!(changed_ids(&index(&document()), &index(&again)), []);
}
