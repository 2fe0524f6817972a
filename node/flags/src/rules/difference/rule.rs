//! What has changed inside one rule: its conditions, its percentages and its values.

use std::collections::{HashMap, HashSet};

use super::{Comparison, counted};
use crate::json::text::quoted;
use crate::objects::{Values, changed_json};
use crate::rule_model::grammar::word;
use crate::rule_model::{Condition, Rule, Takes, Test, ValueType, WeightedVariant};
use crate::rules::check;

impl Comparison<'_> {
    /// `number` is that of the new rule.
    pub(super) fn rule_changes(&self, number: usize, was: &Rule, is: &Rule) -> Vec<String> {
        let mut changes = self.condition_changes(number, was, is);
        let results = self.result_changes(was, is);
        if !results.is_empty() {
            let whom = self.new.words.shortened().whom(is);
            let whom = if whom.is_empty() { whom } else { format!(" ({})", whom.trim_start()) };
            changes.push(format!("rule {number}{whom}: {}", results.join(", ")));
        }
        changes
    }

    /// Whether the same percentage would select other users, as it does with another salt.
    pub(super) fn reshuffles(&self, was: &Rule, is: &Rule) -> bool {
        // The flag's own salt is described as one of its fields.
        let buckets = |rule: &Rule| self.new.grammar.buckets("{}", rule);
        let divides = |rule: &Rule| rule.is_partial() && rule.share > 0.0;
        divides(was) && divides(is) && was.source != is.source && buckets(was) != buckets(is)
    }

    fn condition_changes(&self, number: usize, was: &Rule, is: &Rule) -> Vec<String> {
        let [mut removed, added] = [only_in(was, is), only_in(is, was)];
        let is_replacement = removed.len() == 1 && added.len() == 1;
        let about = |rule: &Rule| format!("rule {number} ({})", self.old.words.shortened().phrase(rule));
        let mut changes = counted(added.into_iter(), "conditions added or changed", |new| {
            let is_like = |old: &&Condition| old.test.attribute_name() == new.test.attribute_name();
            let position = removed.iter().position(|old| is_replacement || is_like(old));
            [match position.map(|position| removed.remove(position)) {
                None => format!("{}: added the condition {}", about(was), self.new.condition(new)),
                Some(old) if let Some(change) = self.list_change(&old.test, &new.test) => {
                    format!("{}: {change}", about(&without_list(was, &old.test)))
                }
                Some(old) => format!("{}: {}", about(was), self.condition_change(old, new)),
            }]
        });
        changes.extend(counted(removed.into_iter(), "conditions removed", |old| {
            [format!("{}: removed the condition {}", about(was), self.old.condition(old))]
        }));
        changes
    }

    /// `added u-7, removed u-2`. `None` unless only the items of a list differ.
    fn list_change(&self, old: &Test, new: &Test) -> Option<String> {
        let (
            Test::Attribute { attribute, operator, values: before, case },
            Test::Attribute { attribute: name, operator: comparison, values: after, case: new_case },
        ) = (old, new)
        else {
            return None;
        };
        if (attribute, operator, case) != (name, comparison, new_case) || operator.takes() != Takes::Texts {
            return None;
        }
        let sides = [("added", after, before), ("removed", before, after)].into_iter();
        let phrases = sides.filter_map(|(verb, own, other)| {
            let other: HashSet<_> = other.iter().collect();
            let own: Vec<_> = own.iter().filter(|value| !other.contains(value)).cloned().collect();
            match own.len() {
                0 => None,
                count if self.new.words.hides(attribute) => Some(format!("{verb} {count}")),
                _ => Some(format!("{verb} {}", self.new.words.values(&own, " and "))),
            }
        });
        let phrases: Vec<_> = phrases.collect();
        Some(if phrases.is_empty() {
            "the same list in another order".to_owned()
        } else {
            phrases.join(", ")
        })
    }

    fn condition_change(&self, old: &Condition, new: &Condition) -> String {
        if self.old.words.clause(old) != self.new.words.clause(new) {
            return format!("{} → {}", self.old.condition(old), self.new.condition(new));
        }
        // The words have left out the difference.
        self.json_change(&old.source, &new.source).unwrap_or_else(|| "a condition changed".to_owned())
    }

    fn result_changes(&self, was: &Rule, is: &Rule) -> Vec<String> {
        let Self { old, new, .. } = self;
        if old.gives_alike(was, new, is) {
            return Vec::new();
        } else if let (Some(before), Some(after)) = (&was.custom, &is.custom) {
            return vec![self.json_change(before, after).unwrap_or_else(|| "its JSON changed".to_owned())];
        }
        let [before, after] = [was, is].map(Rule::parts);
        let keeps_shares = (&was.custom, &was.by) == (&is.custom, &is.by)
            && before.iter().map(|part| part.share).eq(after.iter().map(|part| part.share));
        if keeps_shares && new.flag.value_type != ValueType::Boolean {
            let parts = before.iter().zip(&after);
            let changed = parts.filter(|(was, is)| old.number(&was.gives) != new.number(&is.gives));
            return counted(changed, "values changed", |(was, is)| {
                let change = self.value_change(Some(&was.gives), Some(&is.gives))?;
                Some(if is.share < 100.0 { format!("{change} for {} %", is.share) } else { change })
            });
        }
        let weights = |rule: &Rule| -> Vec<_> {
            rule.variants().iter().map(|it| (it.name.clone(), it.weight)).collect()
        };
        let mut changes = Vec::new();
        if !keeps_shares || old.parts(was) != new.parts(is) || weights(was) != weights(is) {
            let [before, after] = [(old, was), (new, is)]
                .map(|(side, rule)| side.rule(&Rule { conditions: Vec::new(), ..rule.clone() }));
            changes.push(format!("{before} → {after}"));
        }
        changes.extend(self.payload_changes(was.variants(), is.variants()));
        changes
    }

    fn payload_changes(&self, old: &[WeightedVariant], new: &[WeightedVariant]) -> Vec<String> {
        let old: HashMap<_, _> = old.iter().map(|variant| (&variant.name, variant)).collect();
        let pairs = new.iter().filter_map(|is| Some((*old.get(&is.name)?, is)));
        let changed = pairs.filter(|(was, is)| was.payload != is.payload);
        counted(changed, "payloads changed", |(was, is)| {
            let change = self.json_change(&payload(was), &payload(is));
            let change = change.map_or(" changed".to_owned(), |change| format!(": {change}"));
            [format!("the payload of variant {}{change}", word(&is.name))]
        })
    }

    /// `None` for a chat, because the keys of such JSON may be values too.
    fn json_change(&self, old: &str, new: &str) -> Option<String> {
        if self.values == Values::Shown { changed_json(old, new, self.values) } else { None }
    }
}

/// The conditions of `own` that `other` lacks.
fn only_in<'a>(own: &'a Rule, other: &Rule) -> Vec<&'a Condition> {
    let key = |condition: &Condition| format!("{:?}", condition.test);
    let others: HashSet<_> = other.conditions.iter().map(key).collect();
    own.conditions.iter().filter(|condition| !others.contains(&key(condition))).collect()
}

/// The rule with dots for the list of one condition.
fn without_list(rule: &Rule, test: &Test) -> Rule {
    let mut rule = rule.clone();
    for condition in rule.conditions.iter_mut().filter(|condition| condition.test == *test) {
        if let Test::Attribute { values, .. } = &mut condition.test {
            *values = vec!["...".to_owned()];
        }
    }
    rule
}

/// As JSON. Unleash stores each payload as a text.
fn payload(variant: &WeightedVariant) -> String {
    match &variant.payload {
        None => "null".to_owned(),
        Some(it) if it.of_type != "string" && check::not_json(it.value.as_bytes()).is_none() => {
            it.value.clone()
        }
        Some(it) => quoted(&it.value),
    }
}
