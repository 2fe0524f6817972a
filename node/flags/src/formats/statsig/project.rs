//! Finds the names by which the parts of a Statsig project refer to each other. Validation and the index of
//! objects both read a project through it. It skips whatever has the wrong shape.

use std::borrow::Cow;
use std::collections::BTreeMap;

use meridian_model::document::Format;

use crate::json::path::Path;
use crate::json::{Kind, Node, find};
use crate::objects::{Connection, Type};

pub(super) const CONDITIONS: &str = "condition_map";
pub(super) const OVERRIDE_RULES: &str = "override_rules";

/// The references outside of rules: the type that refers, the way to the name, and what it names. `*` is each
/// member or item. The second step of a way is the name of the object that refers.
const FIELDS: [(Type, &[&str], Connection, Type); 7] = [
    (Type::Config, &["experiment_to_layer", "*"], Connection::Layer, Type::Layer),
    (Type::Store, &["param_stores", "*", "parameters", "*", "gate_name"], Connection::Reads, Type::Gate),
    (Type::Store, &["param_stores", "*", "parameters", "*", "config_name"], Connection::Reads, Type::Config),
    (
        Type::Store,
        &["param_stores", "*", "parameters", "*", "experiment_name"],
        Connection::Reads,
        Type::Config,
    ),
    (Type::Store, &["param_stores", "*", "parameters", "*", "layer_name"], Connection::Reads, Type::Layer),
    (Type::Bandit, &["cmab_configs", "*", "targetingGateName"], Connection::Passes, Type::Gate),
    (Type::Rest, &["session_replay_info", "targeting_gate"], Connection::Passes, Type::Gate),
];

type Name<'a> = Cow<'a, str>;

/// The members of each top-level member.
pub(super) struct Project<'a>(BTreeMap<Name<'a>, BTreeMap<Name<'a>, Node<'a>>>);

/// The end of a reference.
pub(super) struct Link<'a> {
    pub(super) connection: Connection,
    pub(super) to: Type,
    pub(super) name: Name<'a>,
}

pub(super) struct Rule<'a> {
    /// `None` if the rule has no list of conditions.
    pub(super) conditions: Option<Vec<Node<'a>>>,
    pub(super) delegate: Option<Link<'a>>,
}

impl<'a> Project<'a> {
    pub(super) fn new(parts: &[(Name<'a>, Node<'a>)]) -> Self {
        Self::read(parts, Node::members)
    }

    /// `members` reads a part that is an object.
    pub(super) fn read(
        parts: &[(Name<'a>, Node<'a>)],
        members: impl Fn(Node<'a>) -> Vec<(Name<'a>, Node<'a>)>,
    ) -> Self {
        let members = |part: Node<'a>| if part.kind() == Kind::Object { members(part) } else { Vec::new() };
        Self(parts.iter().map(|(key, part)| (key.clone(), members(*part).into_iter().collect())).collect())
    }

    /// The members of a part, sorted by name.
    pub(super) fn part(&self, key: &'static str) -> impl Iterator<Item = (&str, Node<'a>)> {
        self.0.get(key).into_iter().flatten().map(|(name, node)| (&**name, *node))
    }

    pub(super) fn get(&self, key: &str, name: &str) -> Option<Node<'a>> {
        self.0.get(key)?.get(name).copied()
    }

    pub(super) fn has(&self, key: &str, name: &str) -> bool {
        self.get(key, name).is_some()
    }

    /// The types that have an object of this name.
    pub(super) fn types_of(&self, name: &str) -> impl Iterator<Item = Type> {
        let types = Format::Statsig.types().iter().copied();
        types.filter(move |of_type| of_type.map().is_some_and(|map| self.has(map, name)))
    }

    /// Visits the references outside of rules, each with the type and name of the object that refers.
    pub(super) fn links(&self, mut visit: impl FnMut(Type, &str, Link<'a>, &Path<'_>)) {
        for (from, way, connection, to) in FIELDS {
            self.names(way, |owner, name, path| {
                // SDKs look for an experiment among the bandits first.
                let is_bandit = way.ends_with(&["experiment_name"]) && self.has("cmab_configs", &name);
                visit(
                    from,
                    owner,
                    Link { connection, to: if is_bandit { Type::Bandit } else { to }, name },
                    path,
                );
            });
        }
        for (owner, overrides) in self.part("overrides") {
            for to in self.types_of(owner) {
                let path = Path::Root.key("overrides");
                walk(overrides, &["*", "new_config_name"], &path.key(owner), &mut |name, path| {
                    visit(to, owner, Link { connection: Connection::ReplacedBy, to, name }, path);
                });
            }
        }
    }

    /// Visits the name of each overridden object with the name of each rule that decides the override.
    pub(super) fn override_rules(&self, visit: impl FnMut(&str, Name<'a>, &Path<'_>)) {
        self.names(&["overrides", "*", "*", "rules", "*", "rule_name"], visit);
    }

    fn names(&self, way: &[&'static str], mut visit: impl FnMut(&str, Name<'a>, &Path<'_>)) {
        let path = Path::Root.key(way[0]);
        for (owner, node) in self.part(way[0]).filter(|(key, _)| ["*", *key].contains(&way[1])) {
            walk(node, &way[2..], &path.key(owner), &mut |name, path| visit(owner, name, path));
        }
    }
}

impl<'a> Link<'a> {
    /// What a condition refers to, and the member that names it. Legacy SDKs ignore the letter case of its type,
    /// and know types with a list of gates.
    pub(super) fn of_condition(condition: Node<'a>) -> impl Iterator<Item = (Self, &'static str)> {
        let members = condition.members();
        let text = |key| find(&members, key).and_then(Node::string).unwrap_or_default();
        let found = match (&*text("type").to_ascii_lowercase(), &*text("operator")) {
            ("pass_gate" | "multi_pass_gate", _) => Some((Connection::Passes, Type::Gate, "targetValue")),
            ("fail_gate" | "multi_fail_gate", _) => Some((Connection::Fails, Type::Gate, "targetValue")),
            ("experiment_group", _) if !text("field").is_empty() => {
                Some((Connection::Group, Type::Config, "field"))
            }
            (_, "in_segment_list" | "not_in_segment_list") => {
                Some((Connection::List, Type::List, "targetValue"))
            }
            _ => None,
        };
        found.into_iter().flat_map(move |(connection, to, field)| {
            let value = find(&members, field).unwrap_or(Node::of("null"));
            let names =
                if to == Type::Gate && value.kind() == Kind::Array { value.items() } else { vec![value] };
            names
                .into_iter()
                .map(move |name| (Self { connection, to, name: name.string().unwrap_or_default() }, field))
        })
    }
}

impl<'a> Rule<'a> {
    pub(super) fn new(rule: Node<'a>) -> Self {
        let members = rule.members();
        let conditions = find(&members, "conditions").filter(|list| list.kind() == Kind::Array);
        let delegate =
            find(&members, "configDelegate").and_then(Node::string).filter(|name| !name.is_empty());
        Self {
            conditions: conditions.map(Node::items),
            delegate: delegate.map(|name| Link { connection: Connection::Delegates, to: Type::Config, name }),
        }
    }

    /// The rules among the members of a spec.
    pub(super) fn of_spec(spec: &[(Name<'a>, Node<'a>)]) -> impl Iterator<Item = Self> + use<'a> {
        find(spec, "rules").map_or_else(Vec::new, Node::items).into_iter().map(Self::new)
    }
}

fn walk<'a>(node: Node<'a>, way: &[&str], path: &Path<'_>, visit: &mut dyn FnMut(Name<'a>, &Path<'_>)) {
    let Some((step, rest)) = way.split_first() else {
        return node.string().filter(|name| !name.is_empty()).into_iter().for_each(|name| visit(name, path));
    };
    for (key, value) in node.members().into_iter().filter(|(key, _)| *step == "*" || key == step) {
        walk(value, rest, &path.key(&key), visit);
    }
    for (index, item) in node.items().into_iter().enumerate() {
        walk(item, rest, &path.index(index), visit);
    }
}
