//! The objects of a Statsig project: their references, their conditions, and what their switches do.

use std::collections::{HashMap, HashSet};

use meridian_model::Shown;
use meridian_model::document::Format;
use sha2::Digest as _;

use super::project::{CONDITIONS, Link, OVERRIDE_RULES, Project, Rule};
use super::stop::has_holdout;
use crate::json::path::Path;
use crate::json::text::Layout;
use crate::json::{Members, Node, find};
use crate::objects::scan::{Extras, Scan};
use crate::objects::{Connection, Id, Index, Object, REST, Reference, TooManyObjects, Type};

/// Statsig's entities are single words. A longer one would inflate every list.
const MAX_KIND_BYTES: usize = 64;

pub(super) fn scan<'a>(scan: &mut Scan<'a>, parts: &Members<'a>) -> Result<(), TooManyObjects> {
    let project = &Project::read(parts, |part| scan.entries(part, None));
    for (key, node) in project.part(CONDITIONS) {
        let links =
            || Link::of_condition(node).map(|(link, _)| (link.connection, link.to.id(&link.name))).collect();
        scan.add_condition(key, node, links);
    }
    for &of_type in Format::Statsig.types() {
        let map = of_type.map().unwrap_or_default();
        let path = Path::Root.key(map);
        for (name, node) in project.part(map) {
            let id = of_type.id(name);
            if scan.reuse(&id, node, None) {
                continue;
            }
            let path = path.key(name);
            let members = node.members();
            let mut extras = Extras::default();
            for (index, rule) in Rule::of_spec(&members).enumerate() {
                scan_rule(scan, &id, rule, &path.key("rules").index(index), &mut extras);
            }
            let targets = find(&members, "targetAppIDs").map_or_else(Vec::new, Node::items);
            for (index, target) in targets.into_iter().enumerate() {
                let Some(target) = target.string() else { continue };
                scan.refer(
                    &id,
                    Connection::For,
                    Type::Target.id(&target),
                    &path.key("targetAppIDs").index(index),
                );
            }
            let entity =
                if matches!(of_type, Type::Gate | Type::Config) { find(&members, "entity") } else { None };
            let kind = entity.and_then(Node::string).filter(|entity| entity.len() <= MAX_KIND_BYTES);
            scan.add(of_type, name, node, &members, Extras { kind, ..extras })?;
        }
    }
    project.links(|of_type, name, link, path| {
        let from = of_type.id(name);
        // `experiment_to_layer` may still name an experiment that is gone.
        if link.connection != Connection::Layer || project.types_of(name).any(|found| found == of_type) {
            scan.refer(&from, link.connection, link.to.id(&link.name), path);
        }
    });
    scan_override_rules(scan, project)
}

/// The references in an override rule are those of each object that it overrides.
fn scan_override_rules<'a>(scan: &mut Scan<'a>, project: &Project<'a>) -> Result<(), TooManyObjects> {
    let mut by_rule = HashMap::new();
    for (name, rule) in project.part(OVERRIDE_RULES) {
        let first = scan.references.len();
        let mut extras = Extras::default();
        scan_rule(
            scan,
            &REST.into(),
            Rule::new(rule),
            &Path::Root.key(OVERRIDE_RULES).key(name),
            &mut extras,
        );
        scan.rest_digest.update(extras.conditions.finalize());
        scan.check_bounds()?;
        by_rule.insert(name, scan.references.split_off(first));
    }
    project.override_rules(|name, rule, _| {
        let owners =
            if &*Type::Gate.id(name) == REST { vec![Type::Rest] } else { project.types_of(name).collect() };
        for from in owners.into_iter().map(|of_type| of_type.id(name)) {
            for shared in by_rule.get(&*rule).into_iter().flatten() {
                if scan.check_bounds().is_err() {
                    return;
                }
                scan.refer(&from, shared.connection, shared.to.clone(), &shared.path);
            }
        }
    });
    Ok(())
}

fn scan_rule(scan: &mut Scan<'_>, from: &Id, rule: Rule<'_>, path: &Path<'_>, extras: &mut Extras<'_>) {
    for (index, key) in rule.conditions.into_iter().flatten().enumerate() {
        let Some(name) = key.string() else { continue };
        extras.condition_keys.extend([key.text(), "\n"]);
        let Some(condition) = scan.conditions.get_mut(&*name) else { continue };
        condition.uses += 1;
        extras.conditions.update(condition.digest.0);
        for (connection, to) in condition.links.clone().iter() {
            if scan.check_bounds().is_err() {
                return;
            }
            scan.refer(from, *connection, to.clone(), &path.key("conditions").index(index));
        }
    }
    if let Some(link) = rule.delegate {
        scan.refer(from, link.connection, link.to.id(&link.name), &path.key("configDelegate"));
    }
}

pub(super) fn condition_places(of_type: Type, object: Node<'_>) -> Vec<Node<'_>> {
    let members = object.members();
    let rules: Vec<_> = if of_type == Type::Rest {
        let rules = find(&members, OVERRIDE_RULES).into_iter().flat_map(Node::members);
        rules.map(|(_, rule)| Rule::new(rule)).collect()
    } else {
        Rule::of_spec(&members).collect()
    };
    rules.into_iter().filter_map(|rule| rule.conditions).flatten().collect()
}

pub(super) fn effect(index: &Index, object: &Object, is_on: bool) -> String {
    if is_on {
        return "its rules apply".to_owned();
    }
    let references = index.references_from(&object.id);
    // A disabled spec is served with its holdouts (ADR 0006).
    let users = if has_holdout(index, object) { "all users outside of its holdouts" } else { "all users" };
    // SDKs apply an override before they look at the switch.
    let replaced = references.iter().find(|found| found.connection == Connection::ReplacedBy);
    let exception = replaced
        .map(|found| format!(", except where an override gives them {}", Shown(&found.to)))
        .unwrap_or_default();
    format!("{users} get {}{exception}", Shown(&Layout::default().write(default_value(index, object))))
}

pub(super) fn default_value<'a>(index: &'a Index, object: &Object) -> &'a str {
    Node::of(index.source(object)).member("defaultValue").map_or("null", Node::text)
}

/// The entries of `overrides` whose objects were deleted. SDKs would go on applying them.
pub(super) fn left_overrides(new: &Index, written: &[&str]) -> Vec<Reference> {
    let rest = new.get(REST);
    let overrides = rest.and_then(|rest| Node::of(new.source(rest)).member("overrides"));
    let names: HashSet<_> = overrides.into_iter().flat_map(Node::members).map(|(name, _)| name).collect();
    let is_gone = |name| Type::NAMED.iter().all(|of_type| new.get(&of_type.id(name)).is_none());
    let left = written.iter().filter_map(|id| {
        let (_, name) = Type::split(id).filter(|(_, name)| names.contains(*name) && is_gone(*name))?;
        let path = Path::Root.key("overrides").key(name).to_string().into();
        Some(Reference { from: REST.into(), connection: Connection::Reads, to: (*id).into(), path })
    });
    left.collect()
}
