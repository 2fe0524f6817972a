//! The references in a Statsig project.

use super::*;

#[test]
fn statsig_reference_without_target_is_reported() {
    let holdout = r#"{"type": "feature_gate", "entity": "holdout", "salt": "", "enabled": true,
        "defaultValue": false, "idType": "userID", "rules": []}"#;
    let asks = r#"{"type": "pass_gate", "operator": "any", "targetValue": "h", "idType": "userID"}"#;
    let project = edited(&edited(PROJECT, "/feature_gates/h", Some(holdout)), "/condition_map/c", Some(asks));
    let group = r#"{"type": "experiment_group", "field": "gone", "idType": "userID"}"#;
    let parameter = r#"{"ref_type": "layer", "param_type": "string", "layer_name": "d", "param_name": "p"}"#;
    let misspelt = asks.replace("pass", "fail").replace("\"h\"", "\"hh\"");
    let rows: &[(&str, &str, &[&str])] = &[
        ("/condition_map/c", &misspelt, &["warning objects/dangling @.targetValue"]),
        ("/condition_map/c/targetValue", "-", &["warning objects/dangling @"]),
        ("/condition_map/c/targetValue", "\"g\"", &["warning statsig/gate-cycle $.feature_gates.g"]),
        ("/condition_map/c", group, &["warning objects/dangling @.field"]),
        ("/experiment_to_layer/d", "\"gone\"", &["warning objects/dangling @"]),
        ("/param_stores/p/parameters/a", parameter, &["warning objects/dangling @.layer_name"]),
        // Its only rule asks a holdout, and is served.
        ("/feature_gates/g/enabled", "false", &[]),
    ];
    check_edits(Format::Statsig, &project, rows);
}

#[test]
fn statsig_group_that_experiment_lacks_is_reported() {
    let rules = r#"[{"name": "r", "id": "r", "groupName": "Blue", "passPercentage": 100, "returnValue": {},
        "conditions": ["c"], "idType": "userID"}]"#;
    let asks = r#"{"type": "experiment_group", "field": "d", "operator": "any", "targetValue": ["blue"],
        "idType": "userID"}"#;
    let project =
        edited(&edited(PROJECT, "/dynamic_configs/d/rules", Some(rules)), "/condition_map/e", Some(asks));
    let misspelt =
        ("/condition_map/e/targetValue", r#"["Blue", "Blu"]"#, &["warning objects/dangling @"][..]);
    check_edits(Format::Statsig, &project, &[misspelt]);
}
