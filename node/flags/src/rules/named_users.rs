//! The users that a flag names by their ids.
//!
//! Where the first matching rule decides, they are in *lists*: leading rules that give one value to some ids. Where any
//! rule can let a user in, a list cannot keep one out. Each other rule then has a *guard* with the excluded ids.

use std::collections::HashSet;

use super::{Refused, split};
use crate::rule_model::grammar::{Grammar, OFF, ON};
use crate::rule_model::{Case, Condition, Flag, Kind, Operator, Rule, Test};

/// Fills [`Rule::is_list`] and [`Condition::is_guard`].
pub(super) fn mark(grammar: &Grammar, flag: &mut Flag) {
    let excluded = excluded(grammar, flag, |_rule| true);
    let excluded: HashSet<_> = excluded.iter().collect();
    for rule in &mut flag.rules {
        rule.is_list = is_list(grammar, rule);
        let has_unit = unit_guard(grammar, rule);
        for condition in &mut rule.conditions {
            let excludes = ids(grammar, condition, Operator::IsNoneOf);
            condition.is_guard = Some(&condition.test) == has_unit.as_ref()
                || excludes.is_some_and(|ids| ids.iter().all(|id| excluded.contains(id)));
        }
    }
}

/// Gives each new rule the guards that it needs.
pub(super) fn guard_new_rules(grammar: &Grammar, old: &Flag, new: &mut Flag) {
    let stored: HashSet<_> = old.rules.iter().map(|rule| &rule.id).collect();
    let excluded = excluded(grammar, new, |rule| stored.contains(&rule.id));
    for rule in new.rules.iter_mut().filter(|rule| !stored.contains(&rule.id)) {
        if let Some(guard) = unit_guard(grammar, rule)
            && rule.conditions.iter().all(|condition| condition.test != guard)
        {
            rule.conditions.push(guard.into());
        }
        exclude_from(grammar, rule, &excluded);
    }
}

/// Makes these users get what `like` gives, whatever other rules say.
pub(super) fn add(grammar: &Grammar, flag: &mut Flag, users: &[String], like: Rule) -> Result<(), Refused> {
    let has_guards = any_rule_admits(grammar, flag);
    if has_guards && like.gives != ON {
        take_out(grammar, flag, users, |rule| rule.gives == ON);
        exclude(grammar, flag, users);
        return Ok(());
    }
    let mut users = users.to_vec();
    let variants = match like.variants {
        Some(variants) => variants,
        None => {
            // A user whom somebody has given a variant keeps it, unless the edit names another.
            let lists = flag.rules.iter().filter(|rule| !rule.variants().is_empty());
            let chosen: HashSet<_> = lists.filter_map(|rule| listed(grammar, rule)).flatten().collect();
            users.retain(|user| !chosen.contains(user));
            if users.is_empty() { Vec::new() } else { split::usual_variants(&flag.facts.stock)? }
        }
    };
    if users.is_empty() {
        return Ok(());
    }
    let is_alike = |rule: &Rule| rule.gives == like.gives && rule.variants() == variants;
    take_out(grammar, flag, &users, |rule| !is_alike(rule));
    // Where any rule can let a user in, the place of a list matters only for its variants.
    let is_anywhere = has_guards && flag.facts.stock.all.is_empty();
    let mut lists = flag.rules.iter_mut().take_while(|rule| is_anywhere || is_list(grammar, rule));
    match lists.find(|rule| is_list(grammar, rule) && is_alike(rule)) {
        Some(list) => extend(&mut list.conditions[0], &users),
        None => {
            let mut condition = on_ids(grammar, Operator::IsOneOf);
            extend(&mut condition, &users);
            let (conditions, variants) = (vec![condition], Some(variants));
            flag.rules.insert(0, Rule { conditions, gives: like.gives, variants, ..Rule::default() });
        }
    }
    Ok(())
}

/// Takes these users out of the chosen lists, so that the other rules decide for them.
pub(super) fn take_out(
    grammar: &Grammar,
    flag: &mut Flag,
    users: &[String],
    is_chosen: impl Fn(&Rule) -> bool,
) {
    let users: HashSet<_> = users.iter().collect();
    // The guards stand for a list that gives off.
    let lifts_guards =
        any_rule_admits(grammar, flag) && is_chosen(&Rule { gives: OFF.to_owned(), ..Rule::default() });
    flag.rules.retain_mut(|rule| {
        let was_list = is_list(grammar, rule);
        let operator = match was_list {
            true if is_chosen(rule) => Operator::IsOneOf,
            false if lifts_guards => Operator::IsNoneOf,
            _ => return true,
        };
        drop_ids(grammar, rule, operator, &users);
        !(was_list && rule.conditions.is_empty())
    });
}

/// Keeps these users out of every rule. A flag without a rule for them gets one without users, to remember them.
pub(super) fn exclude(grammar: &Grammar, flag: &mut Flag, users: &[String]) {
    if flag.kind == Kind::Flag && !users.is_empty() && flag.rules.iter().all(|rule| is_list(grammar, rule)) {
        flag.rules.push(Rule {
            share: 0.0,
            variants: Some(flag.facts.stock.usual.clone()),
            ..Rule::default()
        });
    }
    flag.rules.iter_mut().for_each(|rule| exclude_from(grammar, rule, users));
}

/// The ids that all counted rules keep out, lists aside. Empty where a list can do that.
pub(super) fn excluded<'a>(grammar: &Grammar, flag: &'a Flag, counts: impl Fn(&Rule) -> bool) -> Vec<String> {
    if !any_rule_admits(grammar, flag) {
        return Vec::new();
    }
    let of_rule = |rule: &'a Rule| -> Vec<&'a String> {
        rule.conditions.iter().filter_map(|it| ids(grammar, it, Operator::IsNoneOf)).flatten().collect()
    };
    let others = flag.rules.iter().filter(|rule| counts(rule) && !is_list(grammar, rule));
    let common = others.map(of_rule).reduce(|mut common, own| {
        let own: HashSet<_> = own.into_iter().collect();
        common.retain(|id| own.contains(id));
        common
    });
    common.unwrap_or_default().into_iter().cloned().collect()
}

/// The rule as it is before these users are excluded.
pub(super) fn without_guard(grammar: &Grammar, rule: &Rule, excluded: &HashSet<&String>) -> Rule {
    let mut rule = rule.clone();
    drop_ids(grammar, &mut rule, Operator::IsNoneOf, excluded);
    rule
}

/// The ids of a list.
pub(super) fn listed<'a>(grammar: &Grammar, rule: &'a Rule) -> Option<&'a [String]> {
    let [only] = &rule.conditions[..] else { return None };
    let is_whole = rule.custom.is_none() && rule.share == 100.0 && rule.also.is_empty() && rule.by.is_none();
    if is_whole { ids(grammar, only, Operator::IsOneOf) } else { None }
}

pub(super) fn any_rule_admits(grammar: &Grammar, flag: &Flag) -> bool {
    grammar.abilities.falls_through || flag.kind == Kind::Segment && grammar.segment_needs_condition
}

fn is_list(grammar: &Grammar, rule: &Rule) -> bool {
    listed(grammar, rule).is_some()
}

/// Statsig puts all users without the id of a percentage into one bucket, so they would all get the flag or none.
fn unit_guard(grammar: &Grammar, rule: &Rule) -> Option<Test> {
    let unit = rule.by.as_ref().filter(|by| *by != grammar.vocabulary.user_id)?;
    Some(Test::attribute(&format!("{}{unit}", grammar.vocabulary.further_ids?), Operator::IsSet, Vec::new()))
}

fn drop_ids(grammar: &Grammar, rule: &mut Rule, operator: Operator, users: &HashSet<&String>) {
    rule.conditions.retain_mut(|condition| {
        if ids(grammar, condition, operator).is_none() {
            return true;
        }
        let values = values(condition);
        values.retain(|id| !users.contains(id));
        !values.is_empty()
    });
}

fn exclude_from(grammar: &Grammar, rule: &mut Rule, users: &[String]) {
    if users.is_empty() || is_list(grammar, rule) {
        return;
    }
    let conditions = &mut rule.conditions;
    let position = conditions.iter().rposition(|it| ids(grammar, it, Operator::IsNoneOf).is_some());
    let position = position.unwrap_or_else(|| {
        conditions.push(on_ids(grammar, Operator::IsNoneOf));
        conditions.len() - 1
    });
    extend(&mut conditions[position], users);
}

fn on_ids(grammar: &Grammar, operator: Operator) -> Condition {
    // Two ids that differ only in case belong to two users.
    let case = grammar.ignores_case.then_some(Case::Exact);
    Test::Attribute { attribute: grammar.vocabulary.user_id.to_owned(), operator, values: Vec::new(), case }
        .into()
}

fn ids<'a>(grammar: &Grammar, condition: &'a Condition, wanted: Operator) -> Option<&'a [String]> {
    let Test::Attribute { attribute, operator, values, .. } = &condition.test else { return None };
    (attribute == grammar.vocabulary.user_id && *operator == wanted).then_some(values)
}

fn values(condition: &mut Condition) -> &mut Vec<String> {
    let Test::Attribute { values, .. } = &mut condition.test else {
        unreachable!("only attributes have ids")
    };
    values
}

fn extend(condition: &mut Condition, users: &[String]) {
    let values = values(condition);
    let mut known: HashSet<_> = values.iter().cloned().collect();
    values.extend(users.iter().filter(|id| known.insert((*id).clone())).cloned());
}
