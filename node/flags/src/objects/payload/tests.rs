#![allow(clippy::unwrap_used)]

use meridian_model::document::Format;
use proptest::collection::vec;
use proptest::prelude::*;
use serde_json::{Value, json};

use super::*;
use crate::findings::Finding;
use crate::formats;

const APPS: [&str; 3] = ["web", "iOS \"ä\"", "backoffice"];

/// For each object its target, and the objects that it refers to. A target past [`APPS`] is none.
type Graph = [(usize, Vec<usize>)];

fn graphs() -> impl Strategy<Value = Vec<(usize, Vec<usize>)>> {
    (1..16_usize).prop_flat_map(|count| vec((0..6_usize, vec(0..count, 0..3)), count))
}

/// All that belongs to an object has this mark in its name.
fn mark(n: usize) -> String {
    format!("<{n}>")
}

/// Even objects are gates, odd ones configs. The kind of a reference varies with its ends.
fn statsig(graph: &Graph) -> Value {
    let mut project = json!({
        "feature_gates": {}, "dynamic_configs": {}, "layer_configs": {}, "condition_map": {},
        "experiment_to_layer": {}, "overrides": {}, "override_rules": {}, "id_lists": {},
        "time": graph.len(), "checksum": graph.len().to_string(), "app_id": "other",
        "hashed_sdk_keys_to_entities": {"1": {"gates": (0..graph.len()).map(mark).collect::<Vec<_>>()}},
    });
    for (n, (app, others)) in graph.iter().enumerate() {
        let (name, value) = (mark(n), if n % 2 == 0 { json!(true) } else { json!({}) });
        let rule = |condition: &str| json!({"name": "r", "id": "r", "idType": "userID", "passPercentage": 50, "returnValue": value, "conditions": [condition]});
        let (mut rules, mut overrides) = (vec![rule(&name)], Vec::new());
        project["condition_map"][&name] = json!({"type": "unit_id", "operator": "in_segment_list", "targetValue": name, "idType": "userID"});
        for &other in others {
            let (to, asks) = (mark(other), format!("{name} asks {other}"));
            project["condition_map"][&asks] = match other % 2 {
                0 => json!({"type": "fail_gate", "targetValue": to, "idType": "userID"}),
                _ => json!({"type": "experiment_group", "field": to, "idType": "userID"}),
            };
            match (n + other) % 4 {
                0 => overrides.push(json!({"new_config_name": to, "rules": []})),
                1 => {
                    project["override_rules"][&asks] = rule(&asks);
                    overrides.push(json!({"new_config_name": name, "rules": [{"rule_name": asks}]}));
                }
                2 if other % 2 == 1 => {
                    rules.push(rule(&name));
                    rules.last_mut().unwrap()["configDelegate"] = json!(to);
                }
                _ => rules.push(rule(&asks)),
            }
        }
        project["overrides"][&name] = json!(overrides);
        project["id_lists"][&name] = json!(true);
        project["session_replay_info"]["session_recording_exposure_triggers"][&name] = json!({});
        if n % 2 == 1 {
            project["experiment_to_layer"][&name] = json!("page");
        }
        project[["feature_gates", "dynamic_configs"][n % 2]][&name] = json!({
            "type": "t", "entity": "e", "salt": "a b", "enabled": true, "idType": "userID",
            "defaultValue": value, "rules": rules, "targetAppIDs": Vec::from_iter(APPS.get(*app)),
        });
    }
    project
}

/// Each object is an evaluator, with a flag that uses it. Odd graphs have their flags in a list.
fn flagd(graph: &Graph) -> Value {
    let mut set = json!({"flags": {}, "$evaluators": {}, "metadata": {"flagSetId": APPS[0]}});
    let uses = |n: &usize| json!({"$ref": mark(*n)});
    for (n, (app, others)) in graph.iter().enumerate() {
        set["$evaluators"][mark(n)] = json!({"or": others.iter().map(uses).collect::<Vec<_>>()});
        set["flags"][mark(n)] = json!({"key": mark(n), "state": "ENABLED", "targeting": uses(&n)});
        if *app > 0 {
            set["flags"][mark(n)]["metadata"] = json!({"flagSetId": APPS.get(*app).unwrap_or(&"none")});
        }
    }
    if graph.len() % 2 == 1 {
        set["flags"] = set["flags"].as_object().unwrap().values().cloned().collect();
    }
    set
}

fn index(format: Format, document: &Value) -> Index {
    formats::index(format, format!("{document:#}").into()).unwrap()
}

fn payload(index: &Index, apps: &[&str]) -> String {
    Selection::new(index, &Targets::new(apps.iter().copied()).unwrap()).payload()
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn payload_has_all_that_it_refers_to_and_nothing_else(graph in graphs(), apps in 1..3_usize) {
        let mut needed: BTreeSet<usize> = (0..graph.len()).filter(|n| graph[*n].0 < apps).collect();
        for _ in &graph {
            needed.extend(needed.clone().into_iter().flat_map(|n| graph[n].1.clone()));
        }
        for (format, document) in [(Format::Statsig, statsig(&graph)), (Format::Flagd, flagd(&graph))] {
            let whole = index(format, &document);
            let text = payload(&whole, &APPS[..apps]);
            let named: BTreeSet<usize> = (0..graph.len()).filter(|n| text.contains(&mark(*n))).collect();
            prop_assert_eq!(&named, &needed, "{}", text);
            let is_valid = |document: &[u8]| formats::check(format, document).is_accepted();
            prop_assert!(is_valid(text.as_bytes()) || !is_valid(whole.document()));
            let part = formats::index(format, text.into()).unwrap();
            for object in part.objects() {
                prop_assert_eq!(part.text(object), whole.text(whole.get(&object.id).unwrap()));
                let ends = |index: &Index| index.references_from(&object.id).iter().map(|it| it.to.clone()).collect::<Vec<_>>();
                prop_assert_eq!(ends(&part), ends(&whole));
            }
            for reference in part.references().iter().filter(|found| found.connection.follows()) {
                prop_assert!(part.get(&reference.to).is_some(), "{:?}", reference);
            }
        }
    }

    #[test]
    fn payload_keeps_its_bytes_when_another_application_changes(mut graph in graphs()) {
        let old = formats::index(Format::Statsig, statsig(&graph).to_string().into()).unwrap();
        graph.push((2, vec![0]));
        let new = index(Format::Statsig, &statsig(&graph));
        prop_assert_eq!(payload(&old, &APPS[..1]), payload(&new, &APPS[..1]));
    }
}

#[test]
fn statsig_payload_follows_rest_and_stores_and_names_its_application() {
    let mut project = statsig(&vec![(9, Vec::new()); 5]);
    project["session_replay_info"]["targeting_gate"] = json!("<0>");
    project["param_stores"]["s"] =
        json!({"targetAppIDs": ["web"], "parameters": {"p": {"config_name": "<1>"}}});
    project["cmab_configs"]["b"] = json!({"targetAppIDs": ["web"], "targetingGateName": "<2>"});
    project["sdk_keys_to_app_ids"] = json!({"ours": "web", "theirs": "backoffice"});
    let project = index(Format::Statsig, &project);
    let parsed = |apps: &[&str]| serde_json::from_str::<Value>(&payload(&project, apps)).unwrap();
    let web = parsed(&["web"]);
    assert_eq!(web["id_lists"], json!({"<0>": true, "<1>": true, "<2>": true}));
    assert_eq!((&web["app_id"], &web["sdk_keys_to_app_ids"]), (&json!("web"), &json!({"ours": "web"})));
    assert_eq!(parsed(&APPS).get("app_id"), None);
}

#[test]
fn statsig_payload_knows_client_keys_of_other_applications_only_by_hash() {
    let (web, ios) = ("1101289042", "1101275915");
    let both = json!({"client-web": "web", "client-ios": "ios"});
    for (clear, hashed, expected) in [
        (&both, json!(null), json!({web: "web", ios: "ios"})),
        (&both, json!({ios: "ipad", "7": "tv"}), json!({web: "web", ios: "ipad", "7": "tv"})),
        (&json!({"client-web": "web"}), json!({ios: "ios"}), json!({ios: "ios"})),
        (&json!({"client-web": "web"}), json!(null), json!(null)),
    ] {
        let mut project = statsig(&[(0, Vec::new())]);
        project["sdk_keys_to_app_ids"] = clear.clone();
        project["hashed_sdk_keys_to_app_ids"] = hashed;
        let text = payload(&index(Format::Statsig, &project), &["web"]);
        assert!(formats::check(Format::Statsig, text.as_bytes()).is_accepted(), "{text}");
        let served: Value = serde_json::from_str(&text).unwrap();
        assert_eq!(served["sdk_keys_to_app_ids"], json!({"client-web": "web"}));
        assert_eq!(served["hashed_sdk_keys_to_app_ids"], expected);
    }
}

#[test]
fn payload_of_plain_json_is_empty() {
    for document in [json!({"a": {"targetAppIDs": ["web"]}}), json!(["secret"])] {
        assert_eq!(payload(&index(Format::Json, &document), &["web"]), "{}");
    }
}

#[test]
fn review_reports_first_pull_empty_targets_and_reach() {
    let [old, new] =
        [vec![], vec![1]].map(|needs| index(Format::Statsig, &statsig(&[(0, needs), (2, vec![])])));
    let bound = BTreeSet::from(["wbe".to_owned()]);
    let messages = |findings: Vec<Finding>| findings.into_iter().map(|it| it.message).collect::<Vec<_>>();
    assert_eq!(
        messages(pulled_in(Some(&old), &new, &bound)),
        ["keys of target web can read the rules of config/<1>, because gate/<0> refers to it"]
    );
    assert_eq!(pulled_in(Some(&new), &new, &bound), []);
    assert_eq!(
        messages(empty_targets(&new, &bound)),
        ["a key is bound to target wbe, which has no object: name it in `targetAppIDs`"]
    );
    assert_eq!(reached(&old, &new, &bound), ["web"]);
    assert!(formats::may_name_targets(Format::Statsig, new.document()));
    assert!(!formats::may_name_targets(
        Format::Statsig,
        br#"{"targetAppIDs": [ ], "a": {"targetAppIDs": null}}"#
    ));
}
