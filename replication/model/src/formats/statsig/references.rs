//! Checks that the names in a Statsig project lead somewhere. SDKs treat a missing gate as one that is off, so
//! a `fail_gate` with a misspelt name passes all users.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

use super::SPECS;
use crate::formats::json::{Kind, Node};
use crate::formats::path::{Path, Quoted};
use crate::formats::{Findings, rule};

const GATES: &str = "feature_gates";
const CONFIGS: &str = "dynamic_configs";
const LAYERS: &str = "layer_configs";
const CONDITIONS: &str = "condition_map";

/// The way to a name, and the part of the project that must have it. `*` is each member or item.
const REFERENCES: [(&[&str], &str); 9] = [
    (&[LAYERS, "*", "rules", "*", "configDelegate"], CONFIGS),
    (&["experiment_to_layer", "*"], LAYERS),
    (&["param_stores", "*", "parameters", "*", "gate_name"], GATES),
    (&["param_stores", "*", "parameters", "*", "config_name"], CONFIGS),
    (&["param_stores", "*", "parameters", "*", "experiment_name"], CONFIGS),
    (&["param_stores", "*", "parameters", "*", "layer_name"], LAYERS),
    (&["overrides", "*", "*", "rules", "*", "rule_name"], "override_rules"),
    (&["cmab_configs", "*", "targetingGateName"], GATES),
    (&["session_replay_info", "targeting_gate"], GATES),
];

type Name<'a> = Cow<'a, str>;

/// The members of each top-level member.
struct Project<'a>(BTreeMap<Name<'a>, BTreeMap<Name<'a>, Node<'a>>>);

/// A condition that asks a gate.
struct GateCondition<'a> {
    /// The gate's position among all gates. A long name would be compared once for each rule.
    gate: usize,
    kind: Name<'a>,
}

pub(super) fn check(root: Node<'_>, findings: &mut Findings) {
    let parts = root.members();
    let project = Project(
        parts.iter().map(|(key, part)| (key.clone(), part.members().into_iter().collect())).collect(),
    );
    for (way, target) in REFERENCES {
        if let Some((key, part)) = parts.iter().find(|(key, _)| key == way[0]) {
            project.follow(*part, &way[1..], target, &Path::Root.key(key), findings);
        }
    }
    let gates: Vec<_> = project.part(GATES).collect();
    let conditions = project.gate_conditions(&gates, findings);
    let is_holdout = |(_, gate): &(_, Node<'_>)| string(*gate, "entity").as_deref() == Some("holdout");
    let holdouts: Vec<bool> = gates.iter().map(is_holdout).collect();
    // Pairs of a gate and a gate that asks it.
    let mut askers = BTreeSet::new();
    for part in SPECS {
        let path = Path::Root.key(part);
        for (position, (name, spec)) in findings.until_cancelled(project.part(part)).enumerate() {
            let path = path.key(name);
            let path = path.key("rules");
            let mut has_own_rule = false;
            for (index, rule) in
                findings.until_cancelled(spec.member("rules").map_or_else(Vec::new, Node::items)).enumerate()
            {
                let names = project.conditions_of(rule, &path.index(index), findings);
                let asked = || names.iter().filter_map(|name| conditions.get(&**name));
                has_own_rule |= !asked().any(|asked| asked.kind == "pass_gate" && holdouts[asked.gate]);
                if part == GATES {
                    askers.extend(asked().map(|asked| (asked.gate, position)));
                }
            }
            if has_own_rule && spec.member("enabled").is_some_and(Node::is_false) {
                let text =
                    format_args!("disabled: served without its rules, except those that ask a holdout");
                findings.warning(rule::STATSIG_DISABLED_WITH_RULES, &path, text);
            }
        }
    }
    for (name, rule) in findings.until_cancelled(project.part("override_rules")) {
        project.conditions_of(rule, &Path::Root.key("override_rules").key(name), findings);
    }
    for gate in endless_gates(gates.len(), &askers) {
        let text = format_args!("its rules lead into a cycle of gates, which SDKs cannot evaluate");
        findings.warning(rule::STATSIG_GATE_CYCLE, &Path::Root.key(GATES).key(gates[gate].0), text);
    }
}

impl<'a> Project<'a> {
    /// The members of a part, sorted by name.
    fn part(&self, key: &'static str) -> impl Iterator<Item = (&str, Node<'a>)> {
        self.0.get(key).into_iter().flatten().map(|(name, node)| (&**name, *node))
    }

    fn has(&self, key: &str, name: &str) -> bool {
        self.0.get(key).is_some_and(|part| part.contains_key(name))
    }

    fn follow(&self, node: Node<'_>, way: &[&str], target: &str, path: &Path<'_>, findings: &mut Findings) {
        let Some((step, rest)) = way.split_first() else {
            if let Some(name) = node.string().filter(|name| !name.is_empty() && !self.has(target, name)) {
                findings.warning(
                    rule::STATSIG_UNKNOWN_REFERENCE,
                    path,
                    format_args!("{} is not in {target}", Quoted(&name)),
                );
            }
            return;
        };
        for (key, value) in
            findings.until_cancelled(node.members()).filter(|(key, _)| *step == "*" || key == step)
        {
            self.follow(value, rest, target, &path.key(&key), findings);
        }
        for (index, item) in findings.until_cancelled(node.items()).enumerate() {
            self.follow(item, rest, target, &path.index(index), findings);
        }
    }

    /// Checks the names in all conditions, and returns the conditions that ask one of `gates`.
    fn gate_conditions(
        &self,
        gates: &[(&str, Node<'a>)],
        findings: &mut Findings,
    ) -> BTreeMap<&str, GateCondition<'a>> {
        let (path, mut found) = (Path::Root.key(CONDITIONS), BTreeMap::new());
        for (id, condition) in findings.until_cancelled(self.part(CONDITIONS)) {
            let (path, kind) = (path.key(id), string(condition, "type").unwrap_or_default());
            check_id_list(condition, &path, findings);
            let effect = match &*kind {
                "pass_gate" => "no user meets this condition",
                "fail_gate" => "every user meets this condition",
                "experiment_group" => {
                    self.follow(condition, &["field"], CONFIGS, &path, findings);
                    continue;
                }
                _ => continue,
            };
            let name = string(condition, "targetValue").unwrap_or_default();
            if let Ok(gate) = gates.binary_search_by_key(&&*name, |(name, _)| name) {
                found.insert(id, GateCondition { gate, kind });
            } else {
                let text = format_args!("{} is not in {GATES}: {effect}", Quoted(&name));
                findings.warning(rule::STATSIG_UNKNOWN_REFERENCE, &path.key("targetValue"), text);
            }
        }
        found
    }

    /// Checks and returns the names of a rule's conditions.
    fn conditions_of(&self, rule: Node<'a>, path: &Path<'_>, findings: &mut Findings) -> Vec<Name<'a>> {
        let Some(conditions) = rule.member("conditions").filter(|node| node.kind() == Kind::Array) else {
            return Vec::new();
        };
        let (path, mut names) = (&path.key("conditions"), Vec::new());
        if conditions.is_empty() {
            findings.warning(
                rule::STATSIG_NO_CONDITIONS,
                path,
                format_args!("a rule without conditions passes everyone"),
            );
        }
        for (index, name) in findings.until_cancelled(conditions.items()).enumerate() {
            let Some(name) = name.string() else { continue };
            if self.has(CONDITIONS, &name) {
                names.push(name);
            } else {
                let text =
                    format_args!("{} is not in condition_map: SDKs give up on the whole spec", Quoted(&name));
                findings.error(rule::STATSIG_UNKNOWN_CONDITION, &path.index(index), text);
            }
        }
        names
    }
}

fn check_id_list(condition: Node<'_>, path: &Path<'_>, findings: &mut Findings) {
    let users = match string(condition, "operator").as_deref() {
        Some("in_segment_list") => "no user",
        Some("not_in_segment_list") => "every user",
        _ => return,
    };
    let name = string(condition, "targetValue").unwrap_or_default();
    if !findings.options.id_lists.iter().any(|list| list.as_str() == name) {
        let text = format_args!(
            "list {} does not exist: {users} meets this condition until `meridian list add` creates it",
            Quoted(&name)
        );
        findings.warning(rule::STATSIG_UNKNOWN_ID_LIST, &path.key("targetValue"), text);
    }
}

fn string<'a>(of: Node<'a>, key: &str) -> Option<Name<'a>> {
    of.member(key)?.string()
}

/// The gates that a topological sort leaves over.
fn endless_gates(count: usize, askers: &BTreeSet<(usize, usize)>) -> impl Iterator<Item = usize> {
    let mut open = vec![0_usize; count];
    askers.iter().for_each(|(_, asker)| open[*asker] += 1);
    let mut done: Vec<usize> = (0..count).filter(|gate| open[*gate] == 0).collect();
    while let Some(gate) = done.pop() {
        for &(_, asker) in askers.range((gate, 0)..(gate + 1, 0)) {
            open[asker] -= 1;
            if open[asker] == 0 {
                done.push(asker);
            }
        }
    }
    (0..count).filter(move |gate| open[*gate] > 0)
}
