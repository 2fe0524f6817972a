//! Misspelt names, wrong types and misplaced objects: what validation says, and what a bound key reads.

use meridian_model::Targets;
use serde_json::json;

use super::*;
use crate::edits::{self, Change};
use crate::formats;
use crate::formats::slips::resembles;
use crate::objects::Index;
use crate::objects::payload::Selection;

const SECRET_FLAG: &str = r#"{"state": "ENABLED", "variants": {"on": "secret"}}"#;

fn payload(index: &Index) -> String {
    Selection::new(index, &Targets::new(["web"]).unwrap()).payload()
}

/// The warnings of a change as "rule message", and the document after it.
fn change(old: &Index, id: &str, change: Change) -> (Vec<String>, Index) {
    let changes = [(id.into(), change)];
    let options = Options { accepted: &Accepted::default(), id_lists: &[], is_cancelled: &|| false };
    let (new, warnings) = edits::check(old, &changes, edits::edit(old, &changes).unwrap(), options).unwrap();
    (warnings.iter().map(|finding| format!("{} {}", finding.rule, finding.message)).collect(), new)
}

/// Each edit adds the word `secret`, and gets a warning. The payload lacks the word, and `id` can be switched off.
fn check_slips(format: Format, document: &str, id: &str, rows: &[(&str, &str, &[&str])]) {
    check_edits(format, document, rows);
    for (pointer, value, _) in rows {
        let index = formats::index(format, edited(document, pointer, Some(value)).into()).unwrap();
        let payload = payload(&index);
        assert!(!payload.contains("secret"), "{pointer}: {payload}");
        let part = formats::index(format, payload.into()).unwrap();
        assert!(part.get(id).is_some() && check(format, part.document()).is_accepted(), "{pointer}");
        for object in index.objects().iter().filter(|object| object.enabled.is_some()) {
            let (_, switched) = change(&index, &object.id, Change::Switch(false));
            assert_eq!(switched.get(&object.id).unwrap().enabled, Some(false), "{pointer}");
        }
    }
}

#[test]
fn name_resembles_within_one_typo() {
    for written in [
        "flagSetId",
        "flagSetID",
        "flag_set_id",
        "flagSetId ",
        "flagSetIds",
        "flagStId",
        "flagSteId",
        "flagSetld",
        "lfagSetId",
        "lagSetId",
        "xflagSetId",
        "glagSetId",
    ] {
        assert!(resembles(written, "flagSetId"), "{written}");
    }
    for (written, name) in
        [("flagSet", "flagSetId"), ("", "id"), ("sale", "salt"), ("disabled", "enabled"), ("größe", "state")]
    {
        assert!(!resembles(written, name), "{written}");
    }
}

#[test]
fn flagd_slip_is_named_and_reaches_no_other_target() {
    let set = edited(FLAGS, "/metadata/flagSetId", Some("\"web\""));
    let with = |key: &str, value: &str| edited(SECRET_FLAG, &format!("/{key}"), Some(value));
    let stray: &[&str] = &["warning flagd/unknown-key @"];
    let rows: &[(&str, &str, &[&str])] = &[
        (
            "/flags/g",
            &with("metadata", r#"{"flagSetId": 4711}"#),
            &["warning target/unclear @.metadata.flagSetId"],
        ),
        (
            "/flags/g",
            &with("metadata", r#"{"flagSetId": false}"#),
            &["warning target/unclear @.metadata.flagSetId"],
        ),
        (
            "/flags/g",
            &with("metadata", r#"{"flagSetID": "b"}"#),
            &["warning target/unclear @.metadata.flagSetID"],
        ),
        (
            "/flags/g",
            &with("metaData", r#"{"flagSetId": "b"}"#),
            &["warning flagd/unknown-key @.metaData", "warning target/unclear @.metaData.flagSetId"],
        ),
        (
            "/flags/g",
            &with("flagSetId", "\"b\""),
            &["warning flagd/unknown-key @.flagSetId", "warning target/unclear @.flagSetId"],
        ),
        (
            "/flags/g",
            &with("metadata", r#"{"flagSetId": "b", "flagsetid": "web"}"#),
            &["warning flagd/unknown-key @.metadata.flagsetid"],
        ),
        ("/new_search", SECRET_FLAG, stray),
        ("/flags/f/new_search", SECRET_FLAG, stray),
        ("/targeting", r#"{"var": "secret"}"#, stray),
        ("/evaluators", r#"{"secret": {}}"#, stray),
        ("/Flags", r#"{"secret": {}}"#, stray),
        ("/backup", &format!(r#"{{"flags": [{SECRET_FLAG}]}}"#), stray),
        ("/x-defaults", SECRET_FLAG, &[]),
    ];
    check_slips(Format::Flagd, &set, "flag/f", rows);
    check_edits(Format::Flagd, &set, &[("/metadata/flagSetId", "7", &["warning target/unclear @"])]);

    let own = edited(&set, "/office", Some(r#"{"state": "Ohio"}"#));
    assert_eq!(check(Format::Flagd, own.as_bytes()).findings(), []);
    assert!(payload(&formats::index(Format::Flagd, own.into()).unwrap()).contains("Ohio"));
}

#[test]
fn statsig_slip_is_named_and_reaches_no_other_target() {
    let project = edited(PROJECT, "/feature_gates/g/targetAppIDs", Some("[\"web\"]"));
    let gate = r#"{"enabled": true, "salt": "secret", "rules": []}"#;
    let stray: &[&str] = &["warning statsig/unknown-key @"];
    let rows: &[(&str, &str, &[&str])] = &[
        ("/new_search", gate, stray),
        ("/experiments", &format!(r#"{{"e": {gate}}}"#), stray),
        ("/paramStores", r#"{"secret": {}}"#, stray),
        ("/id_list", r#"{"secret": true}"#, stray),
        ("/sdk_keys_to_app_id", r#"{"secret": "ios"}"#, stray),
        ("/dynamic_configs/d/targetAppIds", r#"["web", "secret"]"#, stray),
        (
            "/session_replay_info",
            r#"{"session_recording_exposure_trigger": {"secret": {}}}"#,
            &["warning statsig/unknown-key @.session_recording_exposure_trigger"],
        ),
    ];
    check_slips(Format::Statsig, &project, "gate/g", rows);

    let rows: &[(&str, &str, &[&str])] = &[
        ("/feature_gates/g/disabled", "true", stray),
        ("/feature_gates/g/enabled", "\"false\"", &["error statsig/wrong-type @"]),
        ("/feature_gates/g/targetAppIDs", "\"web\"", &["error statsig/wrong-type @"]),
        ("/feature_gates/g/entity", "\"Holdout\"", &["warning statsig/unknown-value @"]),
        ("/feature_gates/g/rules/0/condition", "[]", stray),
        ("/condition_map/c/targetValues", "[]", stray),
        (
            "/condition_map/c/type",
            "\"public\"",
            &["warning statsig/unknown-key $.condition_map.c.targetValue"],
        ),
        ("/param_stores/p/parameters/a/gate", "\"g\"", stray),
    ];
    check_edits(Format::Statsig, &project, rows);
}

#[test]
fn missing_key_names_its_misspelling() {
    let report = check(Format::Flagd, br#"{"flags": {"f": {"State": "ENABLED", "variants": {"on": 1}}}}"#);
    assert_eq!(report.errors().next().unwrap().message, "required, but missing: rename \"State\"");
}

#[test]
fn change_that_misses_the_switch_warns_of_its_own_slip_only() {
    let entries = json!({"pay": {"enabled": true}, "old": {"enabled": "no", "x": 1}, "slip": {"enabled": "off"}, "own": {"Enabled": true}});
    assert_eq!(
        found(Format::Json, entries.to_string().as_bytes()),
        ["warning json/not-a-switch $.slip.enabled"]
    );
    let entries = formats::index(Format::Json, entries.to_string().into()).unwrap();
    let project = formats::index(Format::Statsig, edited(PROJECT, "/id_list", Some("{}")).into()).unwrap();
    let merge = |json: &'static str| Change::Merge(json.into());
    for (index, id, how, expected) in [
        (&entries, "entry/pay", merge(r#"{"enabled": false}"#), None),
        (&entries, "entry/new", Change::Put("1".into()), None),
        (
            &entries,
            "entry/pay",
            merge(r#"{"enabled": "false"}"#),
            Some(r#"json/not-a-switch "false" is a string, so it is not a switch: write true or false"#),
        ),
        (
            &entries,
            "entry/pay",
            merge(r#"{"enable": false}"#),
            Some(r#"json/not-a-switch "enable" is not the switch: set "enabled""#),
        ),
        (
            &entries,
            "entry/Pay",
            Change::Put("{}".into()),
            Some("objects/lookalike entry/Pay is a new object, and entry/pay stays as it is"),
        ),
        (
            &project,
            "gate/g",
            merge(r#"{"Enabled": false}"#),
            Some(r#"statsig/unknown-key "Enabled" is unknown here, so SDKs ignore it: write "enabled""#),
        ),
    ] {
        assert_eq!(change(index, id, how).0, Vec::from_iter(expected), "{id}");
    }
}
