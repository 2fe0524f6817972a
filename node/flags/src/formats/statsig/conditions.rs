//! Finds Statsig conditions that SDKs load and cannot evaluate as meant. A block list with such a mistake lets
//! every user pass.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

use super::project::{CONDITIONS, Project};
use crate::findings::rule;
use crate::formats::Findings;
use crate::json::path::{Path, Quoted};
use crate::json::{Kind, Node, find};
use crate::rule_model::countries;

/// The types that compare a field of the user or of the environment.
const WITH_FIELD: [&str; 4] = ["environment_field", "ip_based", "ua_based", "user_field"];

/// The further types that compare a value.
const WITH_OPERATOR: [&str; 3] = ["current_time", "unit_id", "user_bucket"];

/// The operators that also take a set, written as the keys of an object.
const WITH_SET: [&str; 2] = ["any", "none"];

const WITH_LIST: [&str; 10] = [
    "any_case_sensitive",
    "array_contains_all",
    "array_contains_any",
    "array_contains_none",
    "none_case_sensitive",
    "not_array_contains_all",
    "str_contains_any",
    "str_contains_none",
    "str_ends_with_any",
    "str_starts_with_any",
];

pub(super) fn check(project: &Project<'_>, findings: &mut Findings) {
    // Each experiment is read once, because many conditions may ask it.
    let mut groups = BTreeMap::new();
    let path = Path::Root.key(CONDITIONS);
    for (id, condition) in findings.until_cancelled(project.part(CONDITIONS)) {
        let (path, members) = (path.key(id), condition.members());
        let member = |key| find(&members, key).filter(|value| value.kind() != Kind::Null);
        let [of_type, operator, field] =
            ["type", "operator", "field"].map(|key| member(key).and_then(Node::string).unwrap_or_default());
        let has_field = WITH_FIELD.contains(&&*of_type);
        let compares = has_field || WITH_OPERATOR.contains(&&*of_type);
        for (key, is_needed) in [("field", has_field), ("operator", compares)] {
            if is_needed && member(key).is_none() {
                let text = format_args!("the type {of_type} needs \"{key}\": SDKs treat all users alike");
                findings.fault(rule::STATSIG_MISSING_KEY, &path.key(key), text);
            }
        }
        let unit = member("idType").and_then(Node::string).unwrap_or_default();
        let ignored = match &*of_type {
            // A list of values has its own warning below.
            "public" if member("targetValue").is_some_and(|target| !target.is_empty()) => None,
            "pass_gate" | "fail_gate" if ["none", "neq"].contains(&&*operator) => Some("operator"),
            "public" | "pass_gate" | "fail_gate" | "current_time" | "user_bucket" => Some("field"),
            "unit_id" if !field.eq_ignore_ascii_case(&unit) => Some("field"),
            _ => None,
        };
        if let Some(key) = ignored.filter(|key| member(key).is_some_and(|value| !value.is_empty())) {
            let text =
                format_args!("the type {of_type} ignores \"{key}\": remove it, or choose another type");
            findings.warning(rule::RULES_IGNORED, &path.key(key), text);
        }
        // Statsig's exports have `null` for an empty list, and an unused operator beside a gate.
        let (Some(target), path) = (member("targetValue"), path.key("targetValue")) else { continue };
        if compares {
            check_target(&operator, target, &path, findings);
        }
        if of_type == "ip_based" && field == countries::ATTRIBUTE && WITH_SET.contains(&&*operator) {
            // These operators ignore the case.
            let is_wrong = |name: &Cow<'_, str>| countries::problem(&name.to_uppercase()).is_some();
            let wrong = target.items().into_iter().filter_map(Node::string).find(is_wrong);
            if let Some(problem) = wrong.and_then(|name| countries::problem(&name)) {
                findings.warning(rule::RULES_COUNTRY, &path, format_args!("{problem}"));
            }
        }
        if of_type == "user_bucket"
            && WITH_SET.contains(&&*operator)
            && target.items().iter().any(|bucket| bucket.kind() != Kind::Number)
        {
            let text = format_args!(
                "a bucket is not a number, at which the SDK for Go panics, so nodes serve only numbers to legacy SDKs: write numbers"
            );
            findings.warning(rule::DOCUMENT_NOT_PORTABLE, &path, text);
        }
        if of_type == "public" && !target.is_empty() {
            let text = format_args!(
                "the type public ignores \"targetValue\", so every user meets this condition: choose a type such as user_field"
            );
            findings.fault(rule::STATSIG_UNKNOWN_KEY, &path, text);
        }
        if of_type == "experiment_group"
            && let Some(experiment) = project.get("dynamic_configs", &field)
        {
            let known = groups.entry(field).or_insert_with(|| group_names(experiment));
            for name in target.items().into_iter().filter_map(Node::string) {
                if !known.contains(&name.to_lowercase()) {
                    let text = format_args!("{} is not a group of the experiment", Quoted(&name));
                    findings.warning(rule::OBJECTS_DANGLING, &path, text);
                }
            }
        }
    }
}

fn check_target(operator: &str, target: Node<'_>, path: &Path<'_>, findings: &mut Findings) {
    let takes_set = WITH_SET.contains(&operator);
    match target.kind() {
        Kind::Array => {}
        Kind::Object if takes_set => {
            let has_capitals = |key: &Cow<'_, str>| key.to_lowercase() != *key;
            if let Some(key) = target.members().into_iter().map(|(key, _)| key).find(has_capitals) {
                let text = format_args!(
                    "write {} in lower case: legacy SDKs match it, and Server Core never does",
                    Quoted(&key)
                );
                findings.warning(rule::STATSIG_UNKNOWN_VALUE, path, text);
            }
        }
        kind if takes_set || WITH_LIST.contains(&operator) => {
            let text = format_args!("\"{operator}\" takes an array, not {kind}: no user is in this list");
            findings.fault(rule::STATSIG_WRONG_TYPE, path, text);
        }
        _ => {}
    }
}

/// In lower case, because `any` and `none` ignore the case.
fn group_names(experiment: Node<'_>) -> BTreeSet<String> {
    let rules = experiment.member("rules").map_or_else(Vec::new, Node::items);
    rules.into_iter().filter_map(|rule| Some(rule.member("groupName")?.string()?.to_lowercase())).collect()
}
