//! Finds the flags that do not compile, and those whose loops or texts multiply.
//!
//! Whether a loop is too costly depends on the user. So a review runs each loop for a user whose lists are long.

use std::sync::Arc;

use meridian_flags::json::path::{Path, Quoted};
use meridian_flags::objects::Type;
use serde_json::Value;

use super::operators::Hashing;
use super::outline::{Evaluators, REFERENCE};
use super::rules::{LOOPS, Rule};
use super::set::{FlagOutline, Listed, PublishedFlag, Set};
use super::{Failure, User};
use crate::explain::judge::short;
use crate::memo::{Memo, hash};
use crate::{Budget, Context, Fault, Unreadable};

/// Far more groups or roles than a user has, and a quarter of what fits into a context.
const LIST_ITEMS: usize = 1_000;

/// Four such lists fill a context.
const MAX_LISTS: usize = 4;

/// A second or two. The next review goes on with the loops that this one has not run.
const MAX_PROBING_STEPS: usize = 256 << 20;

/// A larger rule is not run, so that a publish takes little of the leader's memory.
const MAX_PROBED_BYTES: usize = 16 << 20;

#[derive(Default)]
pub(crate) struct Known {
    outlines: Memo<Arc<FlagOutline>>,
    /// Why a flag's loop is too costly, by the flag and the evaluators.
    probes: Memo<Option<Arc<str>>>,
}

struct Prober<'a> {
    evaluators: &'a Evaluators,
    steps: usize,
}

impl Known {
    pub(crate) fn review(&mut self, document: &[u8], earlier: &Self) -> Result<Vec<Fault>, Unreadable> {
        let set = Set::read(document)?;
        let outlines = set.outlines(&mut self.outlines, &earlier.outlines);
        let admitted = set.admit(outlines.iter().map(Arc::as_ref));
        let evaluators = hash(set.evaluators_source);
        let mut prober = Prober { evaluators: &set.evaluators, steps: 0 };
        let mut faults = Vec::new();
        for ((listed, outline), admitted) in set.flags.iter().zip(&outlines).zip(admitted) {
            let input = (listed.source, evaluators);
            let cause = match admitted.and_then(|_| set.rule_bytes(outline)) {
                Err(flaw) => Some(flaw.to_string().into()),
                Ok(bytes) if bytes == 0 || bytes > MAX_PROBED_BYTES => None,
                Ok(_) if prober.steps > MAX_PROBING_STEPS && !earlier.probes.has(input) => None,
                Ok(bytes) => self.probes.get(&earlier.probes, input, || prober.probe_flag(listed, bytes)),
            };
            faults.extend(cause.map(|cause| fault(listed, outline.is_enabled, &cause)));
        }
        Ok(faults)
    }

    pub(crate) fn memory_bytes(&self) -> usize {
        let outline_bytes = |flag: &Arc<FlagOutline>| {
            size_of::<FlagOutline>() + flag.rule.as_ref().map_or(128, |rule| rule.memory_bytes())
        };
        self.outlines.memory_bytes(outline_bytes)
            + self.probes.memory_bytes(|it| it.as_deref().map_or(0, str::len))
    }
}

impl Prober<'_> {
    fn probe_flag(&mut self, listed: &Listed<'_>, rule_bytes: usize) -> Option<Arc<str>> {
        self.steps += rule_bytes;
        let rule = PublishedFlag::read(listed.source).ok()?.targeting().ok()??;
        self.probe(&rule).map(Arc::from)
    }

    /// Runs each outermost operation that can multiply, because a condition may hide it from this user.
    fn probe(&mut self, rule: &Value) -> Option<String> {
        let (operator, operand) = match rule {
            Value::Array(items) => return items.iter().find_map(|item| self.probe(item)),
            other => other.as_object()?.iter().next()?,
        };
        if operator == REFERENCE {
            return self.probe(self.evaluators.get(operand));
        } else if !LOOPS.contains(&operator.as_str()) && !["cat", "substr"].contains(&operator.as_str()) {
            return self.probe(operand);
        } else if self.steps > 2 * MAX_PROBING_STEPS {
            return None;
        }
        let mut lists = Context::new();
        self.add_lists(rule, false, &mut lists);
        let compiled = Rule::compile(rule, self.evaluators).ok()?;
        let mut user = User::of_paths(&lists, 0);
        let mut budget = Budget::full();
        let result = budget.spend(|meter| user.run(&compiled, "", Hashing::Cbor, meter, |_| Ok(())));
        self.steps += budget.spent() + lists.len() * LIST_ITEMS * 16;
        (result == Err(Failure::TooCostly)).then(|| {
            let users = match lists.keys().next() {
                Some(name) => format!("a user who reaches it with {LIST_ITEMS} items in {}", Quoted(name)),
                None => "each user who reaches it".to_owned(),
            };
            let operator = Quoted(operator);
            format!("its {operator} takes more time or memory than a node gives it, for {users}: simplify the rule")
        })
    }

    /// Gives a long list to each attribute that a loop runs through.
    fn add_lists(&self, rule: &Value, is_looped: bool, lists: &mut Context) {
        let (operator, operand) = match rule {
            Value::Array(items) => return items.iter().for_each(|it| self.add_lists(it, is_looped, lists)),
            Value::Object(members) if let Some(operation) = members.iter().next() => operation,
            _ => return,
        };
        let first = operand.get(0).unwrap_or(operand);
        match (operator.as_str(), first) {
            (REFERENCE, _) => self.add_lists(self.evaluators.get(operand), is_looped, lists),
            ("var" | "val", Value::String(name)) if is_looped && lists.len() < MAX_LISTS => {
                lists.insert(name.clone(), vec!["1"; LIST_ITEMS].into());
            }
            // The body of a loop reads the items, and not the context.
            (name, _) if LOOPS.contains(&name) => self.add_lists(first, true, lists),
            _ => self.add_lists(operand, is_looped, lists),
        }
    }
}

fn fault(listed: &Listed<'_>, is_enabled: bool, cause: &str) -> Fault {
    let flags = Path::Root.key("flags");
    let flag = listed.index.map_or(flags.key(&listed.key), |index| flags.index(index));
    let when = if is_enabled { "" } else { "once it is enabled, " };
    let name = short(&listed.key);
    Fault {
        id: Type::Flag.id(&listed.key),
        path: flag.key("targeting").to_string(),
        message: format!(
            "{when}{name} can give browsers, phones and other OFREP clients an error and their own default, because {cause}"
        ),
        is_enabled,
    }
}
