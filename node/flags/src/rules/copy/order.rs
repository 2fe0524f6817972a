//! Places copied rules among those of the destination, so that they take no user from a rule that stays.
//!
//! Where the first matching rule decides, even a rule at 0 % has an effect: its users no longer reach the later ones.

use std::collections::HashSet;

use crate::rule_model::grammar::Grammar;
use crate::rule_model::{Flag, Operator, Rule, Test};
use crate::rules::named_users::any_rule_admits;

/// Makes space for a rule at `position`. The destination's `own` rules that would lose users to it move ahead of it.
/// The error has the position of an own rule that cannot move, because the rules before it give its users something else.
pub(super) fn make_space(
    grammar: &Grammar,
    flag: &mut Flag,
    rule: &Rule,
    mut position: usize,
    own: &HashSet<String>,
) -> Result<usize, usize> {
    let end =
        if any_rule_admits(grammar, flag) { None } else { flag.rules.iter().position(Rule::is_for_everyone) };
    // No user would get beyond a rule for everybody.
    position = position.min(end.filter(|end| own.contains(&flag.rules[*end].id)).unwrap_or(usize::MAX));
    let later = position..end.unwrap_or(flag.rules.len());
    for other in later {
        let stays = &flag.rules[other];
        if !own.contains(&stays.id) || commute(grammar, flag, stays, rule) {
            continue;
        } else if !flag.rules[position..other].iter().all(|earlier| commute(grammar, flag, earlier, stays)) {
            return Err(other);
        }
        flag.rules[position..=other].rotate_right(1);
        position += 1;
    }
    Ok(position)
}

/// Adds a rule that changes no user's value, where the first matching rule decides. It comes last and at 0 %, unless another
/// rule has all its users: then it comes before that one, with the same percentages. `None` if neither is possible.
pub(super) fn add_without_effect<'a>(
    flag: &'a mut Flag,
    mut rule: Rule,
    own: &HashSet<String>,
) -> Option<&'a Rule> {
    let mut position = flag.rules.iter().position(|wider| wider.covers(&rule)).unwrap_or(flag.rules.len());
    let is_decisive = |wider: &Rule| own.contains(&wider.id) || !wider.is_partial() && is_idle(flag, wider);
    match flag.rules.get(position) {
        // A later ramp must not take the users of an own rule or of an exclusion.
        Some(wider) if !wider.is_for_everyone() && is_decisive(wider) && flag.otherwise.is_some() => {
            position += 1;
            set_to_zero(&mut rule);
        }
        Some(wider) if !is_idle(flag, wider) => {
            let gives = |rule: &Rule| rule.parts().into_iter().map(|part| part.gives).collect::<HashSet<_>>();
            let divides_alike = wider.by == rule.by || wider.by.is_none() && !wider.is_partial();
            if wider.custom.is_some() || !divides_alike || gives(wider) != gives(&rule) {
                return None;
            }
            (rule.share, rule.gives, rule.also) = (wider.share, wider.gives.clone(), wider.also.clone());
            let guards = wider.conditions.iter().filter(|it| it.is_guard);
            let lacking = guards.filter(|guard| rule.conditions.iter().all(|it| it.test != guard.test));
            let lacking: Vec<_> = lacking.cloned().collect();
            rule.conditions.extend(lacking);
        }
        // A percentage cannot leave its other users to the default in the code.
        _ if flag.otherwise.is_none() => return None,
        _ => set_to_zero(&mut rule),
    }
    flag.rules.insert(position, rule);
    flag.rules.get(position)
}

pub(super) fn set_to_zero(rule: &mut Rule) {
    rule.share = 0.0;
    rule.also.iter_mut().for_each(|part| part.share = 0.0);
}

/// Whether a user may get another value without the rule at this position.
pub(super) fn has_effect(grammar: &Grammar, flag: &Flag, position: usize) -> bool {
    let rule = &flag.rules[position];
    if any_rule_admits(grammar, flag) {
        return !is_idle(flag, rule);
    }
    for later in flag.rules[position + 1..].iter().filter(|later| !are_disjoint(rule, later)) {
        if !give_alike(grammar, flag, rule, later) {
            return true;
        } else if later.covers(rule) {
            return false;
        }
    }
    !is_idle(flag, rule)
}

/// Whether the order of two rules matters to no user.
fn commute(grammar: &Grammar, flag: &Flag, one: &Rule, other: &Rule) -> bool {
    let agree = if any_rule_admits(grammar, flag) {
        one.variants() == other.variants() || is_idle(flag, one) || is_idle(flag, other)
    } else {
        give_alike(grammar, flag, one, other)
    };
    agree || are_disjoint(one, other)
}

/// Whether two rules give the same to a user who meets the conditions of both.
fn give_alike(grammar: &Grammar, flag: &Flag, one: &Rule, other: &Rule) -> bool {
    match [one, other].map(|rule| only_variant(flag, rule)) {
        [Some(one), Some(other)] => one == other,
        _ => {
            one.custom.is_none()
                && one.has_result_of(other)
                && grammar.buckets("{}", one) == grammar.buckets("{}", other)
        }
    }
}

/// Whether all its users get the default.
fn is_idle(flag: &Flag, rule: &Rule) -> bool {
    only_variant(flag, rule).is_some_and(|variant| Some(&variant) == flag.otherwise.as_ref())
}

/// `None` if the users of the rule may get different variants.
fn only_variant(flag: &Flag, rule: &Rule) -> Option<String> {
    let parts = rule.parts().into_iter().filter(|part| part.share > 0.0).map(|part| Some(part.gives));
    let mut given = parts.chain((rule.rest() > 0.0).then(|| flag.otherwise.clone()));
    let first = given.next()?;
    if rule.custom.is_none() && given.all(|other| other == first) { first } else { None }
}

/// Whether no user can meet the conditions of both rules, as with two countries.
fn are_disjoint(one: &Rule, other: &Rule) -> bool {
    let exclude_each_other = |one: &Test, other: &Test| match (one, other) {
        (
            Test::Attribute { attribute, operator: Operator::IsOneOf, values, .. },
            Test::Attribute { attribute: name, operator: Operator::IsOneOf, values: others, .. },
        ) if attribute == name => {
            let values: HashSet<_> = values.iter().map(|value| value.to_lowercase()).collect();
            !others.iter().any(|value| values.contains(&value.to_lowercase()))
        }
        _ => false,
    };
    one.conditions.iter().any(|one| other.conditions.iter().any(|it| exclude_each_other(&one.test, &it.test)))
}
