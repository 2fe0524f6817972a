//! Checks that the names in a Statsig project lead somewhere. SDKs treat a missing gate as one that is off, so
//! a `fail_gate` with a misspelt name passes all users.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

use super::SPECS;
use super::project::{CONDITIONS, Link, OVERRIDE_RULES, Project, Rule};
use crate::findings::rule;
use crate::formats::Findings;
use crate::formats::slips::resembles;
use crate::json::path::{Path, Quoted};
use crate::json::{Node, find};
use crate::objects::{Connection, Type};

const GATES: &str = "feature_gates";
const HOLDOUT: &str = "holdout";

/// A condition that asks a gate.
struct GateCondition {
    /// The gate's position among all gates. A long name would be compared once for each rule.
    gate: usize,
    passes: bool,
}

pub(super) fn check(project: &Project<'_>, findings: &mut Findings) {
    project.links(|_, _, link, path| check_link(project, &link, path, findings));
    project.override_rules(|_, name, path| {
        if !project.has(OVERRIDE_RULES, &name) {
            findings.warning(
                rule::OBJECTS_DANGLING,
                path,
                format_args!("{} is not in {OVERRIDE_RULES}", Quoted(&name)),
            );
        }
    });
    let gates: Vec<_> = project.part(GATES).collect();
    let conditions = gate_conditions(project, &gates, findings);
    let holdouts: Vec<bool> = gates.iter().map(|(name, gate)| check_holdout(name, *gate, findings)).collect();
    // Pairs of a gate and a gate that asks it.
    let mut askers = BTreeSet::new();
    for part in SPECS {
        let path = Path::Root.key(part);
        for (position, (name, spec)) in findings.until_cancelled(project.part(part)).enumerate() {
            let (path, spec) = (path.key(name), spec.members());
            let path = path.key("rules");
            let mut has_own_rule = false;
            for (index, rule) in findings.until_cancelled(Rule::of_spec(&spec)).enumerate() {
                let names = check_rule(project, rule, &path.index(index), findings);
                let asked = || names.iter().filter_map(|name| conditions.get(&**name));
                has_own_rule |= !asked().any(|asked| asked.passes && holdouts[asked.gate]);
                if part == GATES {
                    askers.extend(asked().map(|asked| (asked.gate, position)));
                }
            }
            if has_own_rule && find(&spec, "enabled").is_some_and(Node::is_false) {
                let text = format_args!("it is disabled, so its own rules apply only once it is enabled");
                findings.warning(rule::STATSIG_DISABLED_WITH_RULES, &path, text);
            }
        }
    }
    for (name, rule) in findings.until_cancelled(project.part(OVERRIDE_RULES)) {
        check_rule(project, Rule::new(rule), &Path::Root.key(OVERRIDE_RULES).key(name), findings);
    }
    for gate in endless_gates(gates.len(), &askers) {
        let text = format_args!("its rules lead into a cycle of gates, which SDKs cannot evaluate");
        findings.fault(rule::STATSIG_GATE_CYCLE, &Path::Root.key(GATES).key(gates[gate].0), text);
    }
}

fn check_link(project: &Project<'_>, link: &Link<'_>, path: &Path<'_>, findings: &mut Findings) {
    let Some(map) = link.to.map().filter(|map| !project.has(map, &link.name)) else { return };
    let effect = match link.connection {
        Connection::Passes => ": no user meets this condition",
        Connection::Fails => ": every user meets this condition",
        _ => "",
    };
    findings.warning(
        rule::OBJECTS_DANGLING,
        path,
        format_args!("{} is not in {map}{effect}", Quoted(&link.name)),
    );
}

/// Checks the names in all conditions, and returns the conditions that ask one of `gates`.
fn gate_conditions<'p>(
    project: &'p Project<'_>,
    gates: &[(&str, Node<'_>)],
    findings: &mut Findings,
) -> BTreeMap<&'p str, GateCondition> {
    let (path, mut found) = (Path::Root.key(CONDITIONS), Vec::new());
    let links = project.part(CONDITIONS).flat_map(|(id, condition)| {
        let links = Link::of_condition(condition);
        links.map(move |(link, field)| (id, condition, link, field))
    });
    for (id, condition, link, field) in findings.until_cancelled(links) {
        let path = path.key(id);
        match (link.to, gates.binary_search_by_key(&&*link.name, |(name, _)| name)) {
            (Type::Gate, Ok(gate)) => {
                found.push((id, GateCondition { gate, passes: link.connection == Connection::Passes }));
            }
            (Type::List, _) => check_id_list(condition, &link.name, &path.key(field), findings),
            _ => check_link(project, &link, &path.key(field), findings),
        }
    }
    // By address, because a condition with a list of gates repeats its id, which may be long.
    found.dedup_by_key(|(id, _)| id.as_ptr());
    found.into_iter().collect()
}

/// Checks the names in a rule, and returns those of its conditions.
fn check_rule<'a>(
    project: &Project<'_>,
    rule: Rule<'a>,
    path: &Path<'_>,
    findings: &mut Findings,
) -> Vec<Cow<'a, str>> {
    if let Some(link) = &rule.delegate {
        check_link(project, link, &path.key("configDelegate"), findings);
    }
    let Some(conditions) = rule.conditions else { return Vec::new() };
    let (path, mut names) = (&path.key("conditions"), Vec::new());
    if conditions.is_empty() {
        let text = format_args!("a rule without conditions passes everyone");
        findings.warning(rule::STATSIG_NO_CONDITIONS, path, text);
    }
    for (index, name) in findings.until_cancelled(conditions).enumerate() {
        let Some(name) = name.string() else { continue };
        if project.has(CONDITIONS, &name) {
            names.push(name);
        } else {
            let text =
                format_args!("{} is not in condition_map: SDKs give up on the whole spec", Quoted(&name));
            findings.error(rule::STATSIG_UNKNOWN_CONDITION, &path.index(index), text);
        }
    }
    names
}

fn check_id_list(condition: Node<'_>, name: &str, path: &Path<'_>, findings: &mut Findings) {
    if !findings.options.id_lists.iter().any(|list| list.as_str() == name) {
        let operator = condition.member("operator").and_then(Node::string).unwrap_or_default();
        let users = if operator == "in_segment_list" { "no user" } else { "every user" };
        let text = format_args!(
            "list {} does not exist: {users} meets this condition until `meridian list add` creates it",
            Quoted(name)
        );
        findings.warning(rule::STATSIG_UNKNOWN_ID_LIST, path, text);
    }
}

/// Returns whether the gate is a holdout.
fn check_holdout(name: &str, gate: Node<'_>, findings: &mut Findings) -> bool {
    let entity = gate.member("entity").and_then(Node::string).unwrap_or_default();
    if entity != HOLDOUT && resembles(&entity, HOLDOUT) {
        let text = format_args!(
            "{} is unknown, so a disabled spec does not ask this gate: write \"{HOLDOUT}\"",
            Quoted(&entity)
        );
        findings.warning(rule::STATSIG_UNKNOWN_VALUE, &Path::Root.key(GATES).key(name).key("entity"), text);
    }
    entity == HOLDOUT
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
