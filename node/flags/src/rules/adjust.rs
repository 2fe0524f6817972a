//! The daily edits of a flag. Each changes what the users that it names get, and moves no other user.

use meridian_model::Shown;
use serde::Deserialize;

use super::split::{self, TypedPart};
use super::values::{self, Typed, Values};
use super::{Refused, borders, grammar, named_users, no_rules, read, resolve};
use crate::objects::Index;
use crate::rule_model::grammar::Grammar;
use crate::rule_model::{Condition, Flag, Rule, ValueType, WeightedVariant};

#[derive(Clone, Debug, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum Adjustment {
    /// Without a value, these users get the one that the flag launches.
    Allow {
        users: Vec<String>,
        value: Option<Typed>,
    },
    /// These users get off, or the safe value of a flag that is not a boolean.
    Deny {
        users: Vec<String>,
    },
    RemoveAllowed {
        users: Vec<String>,
    },
    RemoveDenied {
        users: Vec<String>,
    },
    /// Sets what users get whom no rule selects, what a stop gives, or both.
    Value {
        value: Option<Typed>,
        safe_value: Option<Typed>,
    },
    /// Changes the rule with the same conditions instead, if there is one.
    AddRule {
        conditions: Vec<Condition>,
        share: f64,
        by: Option<String>,
        value: Option<Typed>,
        /// Stands instead of `share` and `value`.
        #[serde(default)]
        split: Vec<TypedPart>,
        /// The number of a rule, from 1.
        before: Option<usize>,
    },
    /// A step of a ramp. The second part of a rule gets the other users.
    SetShare {
        number: usize,
        share: f64,
    },
    RemoveRule {
        number: usize,
    },
}

impl Adjustment {
    /// The rule that it names.
    pub(super) fn rule_number(&mut self) -> Option<&mut usize> {
        match self {
            Self::SetShare { number, .. } | Self::RemoveRule { number } => Some(number),
            Self::AddRule { before, .. } => before.as_mut(),
            Self::Allow { .. } | Self::Deny { .. } | Self::Value { .. } => None,
            Self::RemoveAllowed { .. } | Self::RemoveDenied { .. } => None,
        }
    }

    /// The rules for [`write`](super::write).
    pub fn apply(self, index: &Index, id: &str) -> Result<Flag, Refused> {
        let grammar = grammar(index)?;
        let mut flag = read(index, id).ok_or_else(|| no_rules(id))?;
        let values = Values::of(index, &flag);
        match self {
            Self::Allow { users, value } => {
                let like = split::whole(&values, &mut flag, value.as_ref())?;
                named_users::add(grammar, &mut flag, &users, like)?;
            }
            Self::Deny { users } => {
                let like = Rule { gives: values.unlaunched(&mut flag)?, ..Rule::default() };
                named_users::add(grammar, &mut flag, &users, like)?;
            }
            Self::RemoveAllowed { users } => {
                let denied = values.unlaunched(&mut flag).ok();
                named_users::take_out(grammar, &mut flag, &users, |rule| {
                    Some(&rule.gives) != denied.as_ref()
                });
            }
            Self::RemoveDenied { users } => {
                let denied = values.unlaunched(&mut flag)?;
                named_users::take_out(grammar, &mut flag, &users, |rule| rule.gives == denied);
            }
            Self::Value { value, safe_value } => {
                if let Some(typed) = safe_value {
                    let variant = values.safe_variant(&mut flag, &typed)?;
                    flag.safe_value = values::as_safe_value(grammar, &flag, &variant);
                }
                if let Some(typed) = value {
                    let whole = split::whole(&values, &mut flag, Some(&typed))?;
                    set_default(&mut flag, whole);
                }
            }
            Self::AddRule { conditions, share, by, value, split, before } => {
                let result = if split.is_empty() {
                    Rule { share, ..split::whole(&values, &mut flag, value.as_ref())? }
                } else {
                    split::split(grammar, &values, &mut flag, &split)?
                };
                let denied = values.unlaunched(&mut flag).ok();
                let mut rule = Rule { conditions, by, ..result };
                resolve::rule(grammar, None, &mut rule, "rule")?;
                resolve::segments(index, grammar, std::slice::from_mut(&mut rule));
                match named_users::listed(grammar, &rule) {
                    Some(users) if before.is_none() => {
                        named_users::add(grammar, &mut flag, users, rule.clone())?
                    }
                    _ => {
                        if split.is_empty() {
                            must_not_replace_a_part(grammar, &flag, &rule)?;
                        }
                        if grammar.abilities.splits {
                            borders::keep_users(&flag, &mut rule);
                        }
                        add_rule(grammar, &mut flag, rule, before, denied.as_deref())?
                    }
                }
            }
            Self::SetShare { number, share } => {
                let position = position(&flag, number)?;
                let rule = &mut flag.rules[position];
                rule.share = share;
                if let [second] = &mut rule.also[..] {
                    second.share = ((100.0 - share) * 1e6).round() / 1e6;
                }
            }
            Self::RemoveRule { number } => {
                let excluded = named_users::excluded(grammar, &flag, |_rule| true);
                let removed = flag.rules.remove(position(&flag, number)?);
                if !only_remembers_users(&removed) {
                    named_users::exclude(grammar, &mut flag, &excluded);
                }
            }
        }
        values.drop_unused(&mut flag);
        Ok(flag)
    }
}

fn set_default(flag: &mut Flag, whole: Rule) {
    let variant = whole.gives.clone();
    let is_default = flag.otherwise.as_ref() == Some(&variant);
    let is_boolean = flag.value_type == ValueType::Boolean;
    match flag.rules.iter_mut().find(|rule| rule.is_for_everyone() && rule.custom.is_none()) {
        // The rule stays, so that a later ramp selects the same users as before.
        Some(rule)
            if (is_boolean || rule.share == 100.0)
                && is_default
                && rule.gives != variant
                && rule.also.is_empty() =>
        {
            rule.share = 0.0
        }
        Some(rule) if is_boolean || rule.rest() == 0.0 || rule.gives == variant => {
            (rule.share, rule.gives, rule.also) = (whole.share, whole.gives, whole.also);
            rule.variants = named(whole.variants);
        }
        None if is_boolean && is_default => {}
        // As a ramp does, because not every format has a default of on.
        None if is_boolean => flag.rules.push(Rule { variants: named(whole.variants), ..whole }),
        _ => flag.otherwise = Some(variant),
    }
}

fn add_rule(
    grammar: &Grammar,
    flag: &mut Flag,
    mut rule: Rule,
    before: Option<usize>,
    denied: Option<&str>,
) -> Result<(), Refused> {
    let mut place = before.map(|number| position(flag, number)).transpose()?;
    if let Some(twin) = twin(flag, &rule) {
        // The stored rule keeps its salt, so a larger share keeps its users.
        let Rule { share, gives, also, variants, custom, by, .. } = rule;
        let variants = named(variants);
        rule = Rule { share, gives, also, variants, custom, by, ..flag.rules.remove(twin) };
        place = Some(place.map_or(twin, |place| place - usize::from(twin < place)));
    } else if grammar.abilities.falls_through
        && let Some(idle) = flag.rules.iter().position(only_remembers_users)
    {
        rule.conditions.extend(flag.rules.remove(idle).conditions);
        place = Some(idle);
    }
    flag.rules.insert(place.unwrap_or_else(|| usual_place(&flag.rules, &rule, denied)), rule);
    Ok(())
}

/// The variants that an edit names. Without any, a stored rule keeps its own, and a new one gets those of the other rules.
fn named(variants: Option<Vec<WeightedVariant>>) -> Option<Vec<WeightedVariant>> {
    variants.filter(|variants| !variants.is_empty())
}

/// The position of the rule that has the same conditions.
fn twin(flag: &Flag, rule: &Rule) -> Option<usize> {
    flag.rules.iter().position(|stored| stored.covers(rule) && rule.covers(stored))
}

/// With named variants, the author of a second percentage for the same users may mean a further part of a split.
fn must_not_replace_a_part(grammar: &Grammar, flag: &Flag, rule: &Rule) -> Result<(), Refused> {
    let Some(twin) = twin(flag, rule) else { return Ok(()) };
    let stored = &flag.rules[twin];
    let is_part =
        |rule: &Rule| rule.share > 0.0 && rule.share < 100.0 && !rule.gives.starts_with(values::UNNAMED);
    let can_split = grammar.abilities.splits && flag.variants.len() > 2;
    let loses_a_part = stored
        .parts()
        .iter()
        .any(|part| part.gives != rule.gives && Some(&part.gives) != flag.otherwise.as_ref());
    if !(can_split && is_part(stored) && is_part(rule) && loses_a_part) {
        return Ok(());
    }
    let mut parts = stored.totals();
    match parts.iter_mut().find(|part| part.gives == rule.gives) {
        Some(part) => part.share = rule.share,
        None => parts.extend(rule.parts()),
    }
    let parts: Vec<_> = parts.iter().map(|part| format!("{}={}", Shown(&part.gives), part.share)).collect();
    let text = format!(
        "rule {} splits the same users, and this would replace it: name all parts instead, as in --split {}",
        twin + 1,
        parts.join(",")
    );
    Err(Refused::at("rules", text))
}

/// As late as possible, unless a rule before it would keep its users from their value. Named users and exclusions stay first.
fn usual_place(rules: &[Rule], new: &Rule, denied: Option<&str>) -> usize {
    let excludes =
        |rule: &Rule| rule.share == 100.0 && Some(&*rule.gives) == denied && !rule.is_for_everyone();
    let is_in_the_way = |stored: &Rule| {
        let is_partial = stored.share < 100.0 && new.share == 100.0 && !new.is_for_everyone();
        excludes(new) || is_partial || stored.covers(new)
    };
    let first = rules.iter().take_while(|rule| rule.is_list || excludes(rule)).count();
    first + rules[first..].iter().take_while(|stored| !is_in_the_way(stored)).count()
}

/// Whether it gives the flag to nobody, and exists for its guard.
pub(super) fn only_remembers_users(rule: &Rule) -> bool {
    rule.share == 0.0 && rule.by.is_none() && !rule.conditions.is_empty() && rule.is_for_everyone()
}

pub(super) fn position(flag: &Flag, number: usize) -> Result<usize, Refused> {
    let count = flag.rules.len();
    number.checked_sub(1).filter(|position| *position < count).ok_or_else(|| {
        Refused::at(
            "rules",
            format!(
                "there is no rule {number}, because it has {count}: `meridian flag rule list` shows them"
            ),
        )
    })
}
