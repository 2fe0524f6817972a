//! Writes the payload of a Statsig project. The maps beside the objects keep only what belongs to the payload.

use std::borrow::Cow;
use std::collections::{BTreeMap, HashMap, HashSet};

use meridian_model::document::Format;

use super::project::{CONDITIONS, OVERRIDE_RULES, Rule};
use crate::formats::slips::{Stray, resembles};
use crate::json::text::{quoted, rewrite};
use crate::json::{Kind, Node, find};
use crate::objects::Type;
use crate::objects::payload::{Selection, filter};

const OVERRIDES: &str = "overrides";
const CLIENT_KEYS: &str = "sdk_keys_to_app_ids";
const HASHED_CLIENT_KEYS: &str = "hashed_sdk_keys_to_app_ids";

pub(super) fn may_name_targets(document: &str) -> bool {
    document.split("\"targetAppIDs\"").skip(1).any(|after| {
        after.trim_start_matches(|c: char| c.is_ascii_whitespace() || c == ':' || c == '[').starts_with('"')
    })
}

pub(super) fn payload<'a>(selection: &Selection<'_>, root: Node<'a>) -> String {
    let parts = root.members();
    let part = |key| find(&parts, key).unwrap_or(Node::of("{}"));
    let (mut filtered, mut names, mut rules) = (HashMap::new(), HashSet::new(), Vec::new());

    // The objects select their overrides, these their rules, and all rules their conditions.
    for &of_type in Format::Statsig.types() {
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
    let is_own = |app: Node<'_>| app.string().is_some_and(|app| targets.iter().any(|target| *target == app));
    // An SDK that makes a client's start values filters nothing for a client key that it does not know. The keys
    // of other applications therefore stay, but only as hashes.
    let hides_keys = part(CLIENT_KEYS).members().into_iter().any(|(_, app)| !is_own(app));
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
            CLIENT_KEYS => filter(part, |_, app| is_own(app)),
            HASHED_CLIENT_KEYS if hides_keys => return None,
            "hashed_sdk_keys_to_entities" => keep_listed(part, &names),
            "session_replay_info" => map_values(part, |key, value| match key {
                _ if resembles(key, "session_recording_exposure_triggers") => by_name(value),
                _ => value.text().to_owned(),
            }),
            _ if Stray::of(Format::Statsig, key, part).is_some() => return None,
            _ => filtered.remove(key).unwrap_or_else(|| part.text().to_owned()),
        }))
    };
    let mut added = Vec::new();
    if hides_keys {
        added.push((HASHED_CLIENT_KEYS.to_owned(), all_hashed(part(CLIENT_KEYS), part(HASHED_CLIENT_KEYS))));
    }
    if let [target] = targets {
        added.push(("app_id".to_owned(), quoted(target)));
    }
    rewrite(root, select, &added)
}

/// Both maps of client keys as one of hashes. It has the payload's own keys too, because Server Core asks no other
/// map once this one exists.
fn all_hashed(clear: Node<'_>, hashed: Node<'_>) -> String {
    let clear = clear.members().into_iter().map(|(key, app)| (key_hash(&key).to_string(), app));
    let hashed = hashed.members().into_iter().map(|(hash, app)| (hash.into_owned(), app));
    let apps: BTreeMap<_, _> = clear.chain(hashed).collect();
    let entries: Vec<_> = apps.into_iter().map(|(hash, app)| (hash, app.text().to_owned())).collect();
    rewrite(Node::of("{}"), |_, _| None, &entries)
}

/// The hash that Statsig's SDKs call djb2.
fn key_hash(key: &str) -> u32 {
    key.chars().fold(0, |hash, letter| hash.wrapping_mul(31).wrapping_add(letter.into()))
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
