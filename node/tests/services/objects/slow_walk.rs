//! Finds references in a parsed document, without any code of the index.

use meridian_model::Format;
use serde_json::Value;

/// From, connection and to.
pub(super) type Found = (String, &'static str, String);

/// Sorted.
pub(super) fn references(format: Format, document: &Value) -> Vec<Found> {
    let mut found = match format {
        Format::Statsig => statsig(document),
        Format::Flagd => flagd(document),
        Format::Json => Vec::new(),
        other => panic!("there is no walk for the format {other}"),
    };
    found.sort();
    found
}

fn statsig(project: &Value) -> Vec<Found> {
    let mut found = Vec::new();
    let maps = [
        ("gate", "feature_gates"),
        ("config", "dynamic_configs"),
        ("layer", "layer_configs"),
        ("bandit", "cmab_configs"),
        ("store", "param_stores"),
    ];
    for (of_type, map) in maps {
        for (name, spec) in members(&project[map]) {
            let mut ends = vec![("passes", "gate", filled(&spec["targetingGateName"]))];
            let mut rules: Vec<_> = items(&spec["rules"]).collect();
            for replacement in items(&project["overrides"][name]) {
                ends.push(("replaced_by", of_type, filled(&replacement["new_config_name"])));
                rules.extend(
                    items(&replacement["rules"])
                        .map(|rule| &project["override_rules"][rule["rule_name"].as_str().unwrap()]),
                );
            }
            for rule in rules {
                ends.push(("delegates", "config", filled(&rule["configDelegate"])));
                for condition in
                    items(&rule["conditions"]).map(|key| &project["condition_map"][key.as_str().unwrap()])
                {
                    let value = condition["targetValue"].as_str();
                    ends.push(match condition["type"].as_str().unwrap() {
                        "pass_gate" => ("passes", "gate", value),
                        "fail_gate" => ("fails", "gate", value),
                        "experiment_group" => ("group", "config", filled(&condition["field"])),
                        _ => ("list", "list", value),
                    });
                }
            }
            for (field, value) in members(&spec["parameters"]).flat_map(|(_, parameter)| members(parameter)) {
                let to = match field {
                    "experiment_name" if project["cmab_configs"][value.as_str().unwrap()].is_object() => {
                        "bandit"
                    }
                    "experiment_name" => "config",
                    _ => field.trim_end_matches("_name"),
                };
                ends.push(("reads", to, filled(value)));
            }
            if of_type == "config" {
                ends.push(("layer", "layer", filled(&project["experiment_to_layer"][name])));
            }
            ends.extend(items(&spec["targetAppIDs"]).map(|target| ("for", "target", target.as_str())));
            found.extend(ends.into_iter().filter_map(|(connection, to, end)| {
                Some((format!("{of_type}/{name}"), connection, format!("{to}/{}", end?)))
            }));
        }
    }
    found.extend(
        filled(&project["session_replay_info"]["targeting_gate"])
            .map(|gate| ("rest".into(), "passes", format!("gate/{gate}"))),
    );
    found
}

fn flagd(set: &Value) -> Vec<Found> {
    let mut found = Vec::new();
    let listed = items(&set["flags"]).map(|flag| (flag["key"].as_str().unwrap(), flag));
    for (name, flag) in members(&set["flags"]).chain(listed) {
        uses(&format!("flag/{name}"), &flag["targeting"], &mut found);
        let target = [flag, set].into_iter().find_map(|of| of["metadata"]["flagSetId"].as_str());
        found.extend(target.map(|target| (format!("flag/{name}"), "for", format!("target/{target}"))));
    }
    members(&set["$evaluators"])
        .for_each(|(name, rule)| uses(&format!("evaluator/{name}"), rule, &mut found));
    found
}

fn uses(from: &str, rule: &Value, found: &mut Vec<Found>) {
    found.extend(rule["$ref"].as_str().map(|name| (from.to_owned(), "uses", format!("evaluator/{name}"))));
    members(rule).map(|(_, part)| part).chain(items(rule)).for_each(|part| uses(from, part, found));
}

fn filled(name: &Value) -> Option<&str> {
    name.as_str().filter(|name| !name.is_empty())
}

pub(super) fn members(object: &Value) -> impl Iterator<Item = (&str, &Value)> {
    object.as_object().into_iter().flatten().map(|(key, value)| (&**key, value))
}

pub(super) fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}
