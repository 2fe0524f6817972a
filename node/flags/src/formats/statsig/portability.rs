//! Finds what Server Core reads, but for which a legacy SDK refuses the whole project.
//!
//! The facts are from the source of the SDKs for Go, Ruby, Java and .NET. Each message says whether nodes mend the
//! cause in what they serve, so it must agree with `node/serve/src/protocols/statsig`.

use super::project::CONDITIONS;
use crate::findings::rule::DOCUMENT_NOT_PORTABLE;
use crate::formats::{Findings, MAX_PORTABLE_LEVELS};
use crate::json::path::Path;
use crate::json::{Kind, Members, Node};

/// The project and a map.
const LEVELS_AROUND_ENTRY: usize = 2;

/// Version 1 has a condition inside of a rule, which is inside of a spec.
const LEVELS_AROUND_CONDITION: usize = 6;

pub(super) fn check(project: &Members<'_>, findings: &mut Findings) {
    for (key, part) in findings.until_cancelled(project).filter(|(_, part)| part.kind() != Kind::Null) {
        let path = &Path::Root.key(key);
        match &**key {
            "hashed_sdk_key_used" => {
                let text = format_args!(
                    "legacy SDKs refuse the whole project with any other key, so nodes do not serve this field \
                     to SDKs: remove it"
                );
                findings.warning(DOCUMENT_NOT_PORTABLE, path, text);
            }
            "app_id" => check_app_id(*part, path, findings),
            "sdk_keys_to_app_ids" | "hashed_sdk_keys_to_app_ids" => {
                // The path leaves out the entry, because its name is a key.
                part.members().into_iter().for_each(|(_, app)| check_app_id(app, path, findings));
            }
            "diagnostics" => check_sample_rates(*part, path, findings),
            "hashed_sdk_keys_to_entities" if !is_map_of_entities(*part) => {
                let text = format_args!(
                    r#"the SDK for Go refuses the whole project: give each key {{"gates": […], "configs": […]}}, with names"#
                );
                findings.warning(DOCUMENT_NOT_PORTABLE, path, text);
            }
            _ => {}
        }
        let around = if key == CONDITIONS { LEVELS_AROUND_CONDITION } else { LEVELS_AROUND_ENTRY };
        check_levels(*part, around, path, findings);
    }
}

fn check_app_id(app: Node<'_>, path: &Path<'_>, findings: &mut Findings) {
    if !matches!(app.kind(), Kind::String | Kind::Null) {
        let text = format_args!(
            "the SDK for Go refuses the whole project if an application's id is {}, so nodes serve it to legacy SDKs as a string: put it in quotes",
            app.kind()
        );
        findings.warning(DOCUMENT_NOT_PORTABLE, path, text);
    }
}

fn check_sample_rates(rates: Node<'_>, path: &Path<'_>, findings: &mut Findings) {
    for (name, rate) in rates.members() {
        if rate.kind() == Kind::Number && rate.text().parse::<i32>().is_err() {
            let text = format_args!(
                "the SDKs for Go and Java need a whole number of 32 bits, so nodes do not serve this rate to legacy SDKs: round it"
            );
            findings.warning(DOCUMENT_NOT_PORTABLE, &path.key(&name), text);
        }
    }
}

/// Nodes cannot drop a malformed entry, because its client key would then get all objects.
fn is_map_of_entities(map: Node<'_>) -> bool {
    let is_null_or = |kind, node: Node<'_>| node.kind() == Kind::Null || node.kind() == kind;
    let is_list_of_names = |list: Node<'_>| {
        is_null_or(Kind::Array, list) && list.items().into_iter().all(|name| is_null_or(Kind::String, name))
    };
    let is_entry = |entry: Node<'_>| {
        let mut lists = ["gates", "configs"].into_iter().filter_map(|key| entry.member(key));
        is_null_or(Kind::Object, entry) && lists.all(is_list_of_names)
    };
    map.kind() == Kind::Object && map.members().into_iter().all(|(_, entry)| is_entry(entry))
}

/// `around` counts the levels around each entry of the part.
fn check_levels(part: Node<'_>, around: usize, path: &Path<'_>, findings: &mut Findings) {
    let levels_left = MAX_PORTABLE_LEVELS - around;
    if part.levels() <= levels_left + 1 {
        return;
    }
    let text = format_args!(
        "nests over {MAX_PORTABLE_LEVELS} levels as it is served, so the SDK for .NET refuses the whole project: flatten it"
    );
    if part.kind() == Kind::Array {
        findings.warning(DOCUMENT_NOT_PORTABLE, path, text);
    }
    for (name, _) in part.members().into_iter().filter(|(_, entry)| entry.levels() > levels_left) {
        findings.warning(DOCUMENT_NOT_PORTABLE, &path.key(&name), text);
    }
}
