//! Writes the payload of a Statsig project. The maps beside the objects keep only what belongs to the payload.

use std::borrow::Cow;
use std::collections::{HashMap, HashSet};

use super::{Selection, filter};
use crate::document::Format;
use crate::formats::json::{Kind, Node, find};
use crate::formats::slips::{Stray, resembles};
use crate::formats::statsig::project::{CONDITIONS, OVERRIDE_RULES, Rule};
use crate::objects::Type;
use crate::objects::text::{quoted, rewrite};

const OVERRIDES: &str = "overrides";

pub(super) fn payload<'a>(selection: &Selection<'_>, root: Node<'a>) -> String {
    let parts = root.members();
    let part = |key| find(&parts, key).unwrap_or(Node::of("{}"));
    let (mut filtered, mut names, mut rules) = (HashMap::new(), HashSet::new(), Vec::new());

    // The objects select their overrides, these their rules, and all rules their conditions.
    for &of_type in Type::of_format(Format::Statsig) {
        let map = of_type.map().unwrap_or_default();
        let objects = filter(part(map), |name, object| {
            let is_kept = selection.has(of_type, name);
            if is_kept {
                names.insert(name.to_owned());
                rules.extend(Rule::of_spec(&object.members()));
            }
            is_kept
        });
        filtered.insert(map, objects);
    }
    let overrides = part(OVERRIDES).members().into_iter().filter(|(name, _)| names.contains(&**name));
    let override_rules: HashSet<_> = overrides
        .flat_map(|(_, overrides)| overrides.items())
        .filter_map(|replacement| replacement.member("rules"))
        .flat_map(Node::items)
        .filter_map(|rule| rule.member("rule_name")?.string())
        .collect();
    let deciding =
        part(OVERRIDE_RULES).members().into_iter().filter(|(name, _)| override_rules.contains(name));
    rules.extend(deciding.map(|(_, rule)| Rule::new(rule)));
    let conditions: HashSet<_> =
        rules.into_iter().filter_map(|rule| rule.conditions).flatten().filter_map(Node::string).collect();

    let (id_lists, targets) = (selection.id_lists(), selection.targets);
    let by_name = |map: Node<'a>| filter(map, |name, _| names.contains(name));
    let select = |key: &str, part: Node<'a>| {
        Some(Cow::from(match key {
            // A download from Statsig has new values here after each change of any application. Nodes write
            // their own for SDKs.
            "checksum" => return None,
            "time" => "1".to_owned(),
            "app_id" => return None,
            CONDITIONS => filter(part, |id, _| conditions.contains(id)),
            OVERRIDES => by_name(part),
            OVERRIDE_RULES => filter(part, |name, _| override_rules.contains(name)),
            "experiment_to_layer" => filter(part, |name, _| selection.has(Type::Config, name)),
            "id_lists" => filter(part, |name, _| id_lists.contains(name)),
            "sdk_keys_to_app_ids" | "hashed_sdk_keys_to_app_ids" => filter(part, |_, app| {
                app.string().is_some_and(|app| targets.iter().any(|target| *target == app))
            }),
            "hashed_sdk_keys_to_entities" => keep_listed(part, &names),
            "session_replay_info" => map_values(part, |key, value| match key {
                _ if resembles(key, "session_recording_exposure_triggers") => by_name(value),
                _ => value.text().to_owned(),
            }),
            _ if Stray::of(Format::Statsig, key, part).is_some() => return None,
            _ => filtered.remove(key).unwrap_or_else(|| part.text().to_owned()),
        }))
    };
    match targets {
        [target] => rewrite(root, select, &[("app_id".to_owned(), quoted(target))]),
        _ => rewrite(root, select, &[]),
    }
}

/// Keeps only these names in all lists below `node`.
fn keep_listed(node: Node<'_>, names: &HashSet<String>) -> String {
    match node.kind() {
        Kind::Array => filter(node, |_, name| name.string().is_some_and(|name| names.contains(&*name))),
        _ => map_values(node, |_, value| keep_listed(value, names)),
    }
}

fn map_values<'a>(map: Node<'a>, change: impl Fn(&str, Node<'a>) -> String) -> String {
    rewrite(map, |key, value| Some(change(key, value).into()), &[])
}
