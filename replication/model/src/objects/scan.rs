//! Finds the objects and references of each format. It takes any JSON, because an older build may have accepted
//! a document that validation refuses.

use std::borrow::Cow;
use std::collections::HashMap;
use std::fmt::Display;
use std::ops::Range;
use std::sync::Arc;

use sha2::{Digest as _, Sha256};

use super::text::{canonical, entries, rewrite};
use super::{Connection, Id, Object, REST, Reference, TooManyObjects, Type};
use crate::bounds::{LARGE_OBJECTS_FACTOR, MAX_DOCUMENT_BYTES, MAX_OBJECTS, MAX_REFERENCES};
use crate::document::Format;
use crate::formats::flagd::expression::Expression;
use crate::formats::flagd::target::Target;
use crate::formats::json::{Kind, Members, Node, find};
use crate::formats::path::Path;
use crate::formats::statsig::project::{CONDITIONS, Link, OVERRIDE_RULES, Project, Rule};
use crate::ids::Digest;

/// Statsig's entities are single words. A longer one would inflate every list.
const MAX_KIND_BYTES: usize = 64;

/// All paths together. Real ones have under 100 bytes, but one in a deeply nested rule can have kilobytes.
const MAX_PATH_BYTES: usize = 32 << 20;

/// An entry of Statsig's `condition_map`.
#[derive(Debug)]
pub(super) struct Condition {
    pub(super) span: Range<usize>,
    pub(super) digest: Digest,
    /// How many places name it.
    pub(super) uses: usize,
    links: Arc<[(Connection, Id)]>,
}

#[derive(Default)]
pub(super) struct Scan<'a> {
    document: &'a [u8],
    path_bytes: usize,
    pub(super) objects: Vec<Object>,
    pub(super) references: Vec<Reference>,
    pub(super) conditions: HashMap<Box<str>, Condition>,
    pub(super) rest_digest: Sha256,
    pub(super) rest_source: String,
}

/// Whether a top-level member belongs to `rest`.
pub(super) fn is_rest(format: Format, key: &str) -> bool {
    match format {
        Format::Json => &*Type::Entry.id(key) == REST,
        Format::Statsig if key == CONDITIONS => false,
        Format::Statsig | Format::Flagd => Type::of_map(format, key).is_none(),
    }
}

/// The member that switches an object, with the JSON for off and for on.
pub(super) fn switch(of_type: Type) -> Option<(&'static str, [&'static str; 2])> {
    match of_type {
        Type::Gate | Type::Config | Type::Layer | Type::Bandit | Type::Entry => {
            Some(("enabled", ["false", "true"]))
        }
        Type::Flag => Some(("state", ["\"DISABLED\"", "\"ENABLED\""])),
        Type::Store | Type::Evaluator | Type::Target | Type::List | Type::Rest => None,
    }
}

impl<'a> Scan<'a> {
    pub(super) fn new(format: Format, document: &'a [u8]) -> Result<Self, TooManyObjects> {
        let (root, mut scan, mut parts) =
            (Node::checked(document), Self { document, ..Self::default() }, Vec::new());
        if root.kind() != Kind::Object {
            scan.rest_digest.update(root.text());
            return Ok(Self { rest_source: root.text().to_owned(), ..scan });
        }
        let split = |key: &str, part: Node<'a>| {
            parts.push((Cow::from(key.to_owned()), part));
            is_rest(format, key).then(|| part.text().into())
        };
        scan.rest_source = rewrite(root, split, &[]);
        for (key, part) in parts.iter().filter(|(key, _)| is_rest(format, key)) {
            scan.add_to_rest(key, Digest::of(part.text().as_bytes()));
        }
        match format {
            Format::Statsig => scan.statsig(&Project::new(&parts))?,
            Format::Flagd => scan.flagd(&parts)?,
            Format::Json => {
                for (name, entry) in &parts {
                    scan.add(Type::Entry, name, *entry, &entry.members(), Sha256::new())?;
                }
            }
        }
        scan.check_bounds().map(|()| scan)
    }

    fn statsig(&mut self, project: &Project<'a>) -> Result<(), TooManyObjects> {
        for (key, node) in project.part(CONDITIONS) {
            let links =
                Link::of_condition(node).map(|(link, _)| (link.connection, link.to.id(&link.name))).collect();
            let (span, digest) = (node.span_in(self.document), Digest::of(node.text().as_bytes()));
            self.conditions.insert(key.into(), Condition { span, digest, uses: 0, links });
        }
        for &of_type in Type::of_format(Format::Statsig) {
            let map = of_type.map().unwrap_or_default();
            let path = Path::Root.key(map);
            for (name, node) in project.part(map) {
                let (id, path, members, mut digest) =
                    (of_type.id(name), path.key(name), node.members(), Sha256::new());
                for (index, rule) in Rule::of_spec(&members).enumerate() {
                    self.rule(&id, rule, &path.key("rules").index(index), &mut digest);
                }
                let targets = find(&members, "targetAppIDs").map_or_else(Vec::new, Node::items);
                for (index, target) in targets.into_iter().enumerate() {
                    let Some(target) = target.string() else { continue };
                    self.refer(
                        &id,
                        Connection::For,
                        Type::Target.id(&target),
                        &path.key("targetAppIDs").index(index),
                    );
                }
                self.add(of_type, name, node, &members, digest)?;
            }
        }
        project.links(|of_type, name, link, path| {
            let from = of_type.id(name);
            // `experiment_to_layer` may still name an experiment that is gone.
            if link.connection != Connection::Layer || project.types_of(name).any(|found| found == of_type) {
                self.refer(&from, link.connection, link.to.id(&link.name), path);
            }
        });
        self.override_rules(project)
    }

    /// The references in an override rule are those of each object that it overrides.
    fn override_rules(&mut self, project: &Project<'a>) -> Result<(), TooManyObjects> {
        let mut by_rule = HashMap::new();
        for (name, rule) in project.part(OVERRIDE_RULES) {
            let (first, mut digest) = (self.references.len(), Sha256::new());
            self.rule(&REST.into(), Rule::new(rule), &Path::Root.key(OVERRIDE_RULES).key(name), &mut digest);
            self.rest_digest.update(digest.finalize());
            self.check_bounds()?;
            by_rule.insert(name, self.references.split_off(first));
        }
        project.override_rules(|name, rule, _| {
            let owners = if &*Type::Gate.id(name) == REST {
                vec![Type::Rest]
            } else {
                project.types_of(name).collect()
            };
            for from in owners.into_iter().map(|of_type| of_type.id(name)) {
                for shared in by_rule.get(&*rule).into_iter().flatten() {
                    if self.check_bounds().is_err() {
                        return;
                    }
                    self.refer(&from, shared.connection, shared.to.clone(), &shared.path);
                }
            }
        });
        Ok(())
    }

    fn rule(&mut self, from: &Id, rule: Rule<'_>, path: &Path<'_>, digest: &mut Sha256) {
        for (index, key) in rule.conditions.into_iter().flatten().enumerate() {
            let Some(condition) = key.string().and_then(|key| self.conditions.get_mut(&*key)) else {
                continue;
            };
            condition.uses += 1;
            digest.update(condition.digest.0);
            for (connection, to) in condition.links.clone().iter() {
                if self.check_bounds().is_err() {
                    return;
                }
                self.refer(from, *connection, to.clone(), &path.key("conditions").index(index));
            }
        }
        if let Some(link) = rule.delegate {
            self.refer(from, link.connection, link.to.id(&link.name), &path.key("configDelegate"));
        }
    }

    fn flagd(&mut self, parts: &Members<'a>) -> Result<(), TooManyObjects> {
        let of_set = match Target::of(parts) {
            Target::Named(name) => Some((Type::Target.id(&name), Path::Root)),
            Target::Absent | Target::Unclear(_) => None,
        };
        for (key, map) in parts {
            let Some(of_type) = Type::of_map(Format::Flagd, key) else { continue };
            let path = Path::Root.key(key);
            for (index, (name, node)) in entries(*map).into_iter().enumerate() {
                let path = if map.kind() == Kind::Array { path.index(index) } else { path.key(&name) };
                let (id, members) = (of_type.id(&name), node.members());
                let mut uses = |to: &str, path: &Path<'_>| {
                    self.refer(&id, Connection::Uses, Type::Evaluator.id(to), path)
                };
                if of_type == Type::Evaluator {
                    Expression::of(node).references(&path, &mut uses);
                } else {
                    for (key, part) in
                        members.iter().filter(|(key, _)| key == "targeting" || key == "variants")
                    {
                        Expression::of(*part).references(&path.key(key), &mut uses);
                    }
                    let target = match Target::of(&members) {
                        Target::Named(name) => Some((Type::Target.id(&name), path)),
                        Target::Absent => of_set.clone(),
                        Target::Unclear(_) => None,
                    };
                    if let Some((to, owner)) = target {
                        self.refer(&id, Connection::For, to, &owner.key("metadata").key("flagSetId"));
                    }
                }
                self.add(of_type, &name, node, &members, Sha256::new())?;
            }
        }
        Ok(())
    }

    /// `conditions` has the digests of the object's conditions.
    fn add(
        &mut self,
        of_type: Type,
        name: &str,
        node: Node<'a>,
        members: &Members<'a>,
        conditions: Sha256,
    ) -> Result<(), TooManyObjects> {
        let (id, digest) = (of_type.id(name), Digest(conditions.chain_update(node.text()).finalize().into()));
        if &*id == REST {
            self.add_to_rest(name, digest);
            return Ok(());
        }
        let entity = find(members, "entity").filter(|_| matches!(of_type, Type::Gate | Type::Config));
        let entity = entity.and_then(Node::string).filter(|entity| entity.len() <= MAX_KIND_BYTES);
        let enabled = switch(of_type).and_then(|(key, states)| {
            let state =
                find(members, key).filter(|state| matches!(state.kind(), Kind::Bool | Kind::String))?;
            let state = canonical(state.text());
            states.contains(&&*state).then(|| state == states[1])
        });
        let kind = entity.as_deref().unwrap_or(of_type.as_str()).into();
        self.objects.push(Object { id, of_type, kind, digest, enabled, span: node.span_in(self.document) });
        self.check_bounds()
    }

    fn add_to_rest(&mut self, key: &str, value: Digest) {
        self.rest_digest.update(key);
        self.rest_digest.update(value.0);
    }

    /// Stops past a bound, which [`Self::check_bounds`] then reports.
    fn refer(&mut self, from: &Id, connection: Connection, to: Id, path: &dyn Display) {
        if self.check_bounds().is_ok() {
            let path = path.to_string().into_boxed_str();
            self.path_bytes += path.len();
            self.references.push(Reference { from: from.clone(), connection, to, path });
        }
    }

    fn check_bounds(&self) -> Result<(), TooManyObjects> {
        let factor = if self.document.len() > MAX_DOCUMENT_BYTES { LARGE_OBJECTS_FACTOR } else { 1 };
        let fits = self.objects.len() <= factor * MAX_OBJECTS
            && self.references.len() <= factor * MAX_REFERENCES
            && self.path_bytes <= factor.min(2) * MAX_PATH_BYTES;
        if fits { Ok(()) } else { Err(TooManyObjects) }
    }
}
