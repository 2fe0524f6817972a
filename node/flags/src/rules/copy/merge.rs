//! Merges the rules of a copy into those of its destination.
//!
//! The result begins as the destination's rules. Those that the source has given up leave, and its new ones join. With
//! [`Audience::OfDestination`], only a new exclusion and the value of a setting without rules change what a user gets.

use std::collections::HashSet;

use meridian_model::Shown;

use super::RemarkKind::{Kept, Withheld};
use super::pairing::Standing;
use super::{Audience, Remark, order};
use crate::json::text::canonical;
use crate::rule_model::grammar::{Grammar, OFF};
use crate::rule_model::{Flag, Rule, State, ValueType};
use crate::rules::{adjust, named_users};

/// Why a copy needs [`Audience::OfSource`].
pub(super) enum Obstacle {
    /// What it would do to users, as in `remove the live rule …`.
    Live(String),
    /// Why it can only replace the whole object.
    Unmergeable(&'static str),
}

pub(super) struct Merge<'a> {
    pub(super) grammar: &'a Grammar,
    pub(super) audience: Audience,
    /// As its author reads it. It is for words, because its segments and variants have other names in the destination.
    pub(super) source: &'a Flag,
    pub(super) present: &'a Flag,
    /// The ids of the destination's own rules and of its lists.
    pub(super) own: HashSet<String>,
    /// The canonical JSON that a stop gives in the destination, if that is known.
    pub(super) safe: Option<String>,
    pub(super) merged: Flag,
    pub(super) remarks: Vec<Remark>,
}

impl Merge<'_> {
    /// `copy` is the source with the destination's names of segments and variants.
    pub(super) fn run(
        mut self,
        copy: &Flag,
        standings: &[Standing],
        has_own_default: bool,
    ) -> Result<(Flag, Vec<Remark>), Obstacle> {
        if self.protects_users() && self.source.facts.detail != self.present.facts.detail {
            return Err(Obstacle::Live(
                "replace settings beside its rules, such as its dependencies".to_owned(),
            ));
        }
        self.remove_rules(standings)?;
        self.set_default(copy, has_own_default)?;
        self.add_rules(copy, standings)?;
        self.add_named_users(copy);
        Ok((self.merged, self.remarks))
    }

    /// Whether a change of what users get is refused.
    fn protects_users(&self) -> bool {
        self.audience == Audience::OfDestination && self.present.state == State::Active
    }

    /// The position of the stored rule whose salt a copied one takes, so that a larger percentage keeps its users.
    pub(super) fn salt_for(&self, rule: &Rule, standing: Standing) -> Option<usize> {
        let divides_its_users = |it: &Rule| it.is_partial() && it.by == rule.by && it.covers(rule);
        match standing {
            Standing::Same(position) => Some(position),
            Standing::Changed(position) if !self.protects_users() => Some(position),
            _ => self.present.rules.iter().position(divides_its_users),
        }
    }

    /// Removes the rules that came from the source, and that it has changed or removed since.
    fn remove_rules(&mut self, standings: &[Standing]) -> Result<(), Obstacle> {
        for (position, rule) in self.present.rules.iter().enumerate().rev() {
            let successor = standings.iter().position(|it| it.position() == Some(position));
            if rule.is_list || successor.is_some_and(|it| standings[it] == Standing::Same(position)) {
                continue;
            } else if self.own.contains(&rule.id) {
                self.remarks.insert(0, Kept.says(format!("keeps its own rule: {}", rule.sentence)));
                continue;
            } else if self.protects_users() && order::has_effect(self.grammar, &self.merged, position) {
                let old = format!("its live rule {} ({})", position + 1, clause(&rule.sentence));
                return Err(Obstacle::Live(match successor {
                    Some(new) => {
                        format!("replace {old} with another ({})", clause(&self.source.rules[new].sentence))
                    }
                    None => format!("remove {old}, which the source no longer has"),
                }));
            }
            if successor.is_some() || !adjust::only_remembers_users(rule) {
                self.merged.rules.remove(position);
            }
        }
        Ok(())
    }

    fn set_default(&mut self, copy: &Flag, is_own: bool) -> Result<(), Obstacle> {
        let value =
            |name: &Option<String>| name.as_deref().and_then(|it| self.merged.value(it)).map(canonical);
        if value(&copy.otherwise) == value(&self.present.otherwise) {
            return Ok(());
        }
        let (old, new) = (default_of(self.present), default_of(self.source));
        let is_boolean = self.present.value_type == ValueType::Boolean;
        let needs_default =
            || self.merged.rules.iter().any(|it| self.own.contains(&it.id) && it.is_partial());
        if is_boolean && self.audience == Audience::OfDestination {
            self.remarks.push(Withheld.says(format!("keeps its default {old}, while the source has {new}")));
        } else if is_own && !is_boolean || copy.otherwise.is_none() && needs_default() {
            self.remarks.push(Kept.says(format!("keeps its own default {old}, while the source has {new}")));
        } else if self.protects_users() && self.present.rules.iter().any(|rule| !rule.is_list) {
            // Beside rules, a new default may be the last step of a launch.
            return Err(Obstacle::Live(format!("replace its live default {old} with {new}")));
        } else {
            self.merged.otherwise.clone_from(&copy.otherwise);
        }
        Ok(())
    }

    fn add_rules(&mut self, copy: &Flag, standings: &[Standing]) -> Result<(), Obstacle> {
        let excluded = named_users::excluded(self.grammar, copy, |_rule| true);
        let excluded: HashSet<_> = excluded.iter().collect();
        // Each rule with the id that it has in the result, and the rule itself if it has yet to find its place.
        let mut sequence = Vec::new();
        for ((rule, worded), standing) in copy.rules.iter().zip(&self.source.rules).zip(standings) {
            let rule = named_users::without_guard(self.grammar, rule, &excluded);
            let stored = standing.position().map(|position| &self.present.rules[position]);
            sequence.push(match (standing, stored) {
                (Standing::List | Standing::Overruled(_), _) => continue,
                (Standing::Same(_), Some(stored)) if self.audience == Audience::OfDestination => {
                    if shares(stored) != shares(&rule) {
                        self.remarks
                            .push(Withheld.says(format!("keeps its percentage: {}", stored.sentence)));
                    }
                    (stored.id.clone(), None)
                }
                (Standing::Same(_), Some(stored)) => (stored.id.clone(), Some((rule, worded))),
                _ => (rule.id.clone(), self.admit(rule, *standing, worded).map(|rule| (rule, worded))),
            });
        }
        // From the end, so that each rule can come before those that follow it in the source.
        let mut later = HashSet::new();
        for (mut id, arriving) in sequence.into_iter().rev() {
            if let Some((rule, worded)) = arriving {
                let replaced = std::mem::replace(&mut id, rule.id.clone());
                self.place(rule, worded, &replaced, &later)?;
            }
            later.insert(id);
        }
        Ok(())
    }

    /// A rule that the destination lacks, at the percentages with which it arrives. `None` if it needs no place any more.
    fn admit(&mut self, mut rule: Rule, standing: Standing, worded: &Rule) -> Option<Rule> {
        if self.audience == Audience::OfSource || self.is_exclusion(&rule) {
            return Some(rule);
        }
        if let Standing::Changed(position) = standing
            && let old = &self.present.rules[position]
            && !self.protects_users()
            && !self.is_exclusion(old)
        {
            if rule.custom.is_none() && shares(old) != shares(&rule) {
                order::set_to_zero(&mut rule);
                rule.share = old.share;
                rule.also.iter_mut().zip(&old.also).for_each(|(part, old)| part.share = old.share);
                self.remarks
                    .push(Withheld.says(format!("keeps the percentage of a changed rule: {}", old.sentence)));
            }
            return Some(rule);
        }
        let wanted = shares(&rule);
        let (share, unplaced) = if rule.custom.is_some() {
            (None, None)
        } else if named_users::any_rule_admits(self.grammar, &self.merged) {
            order::set_to_zero(&mut rule);
            (Some(shares(&rule)), Some(rule))
        } else {
            (order::add_without_effect(&mut self.merged, rule, &self.own).map(shares), None)
        };
        let how = match share {
            Some(shares) if shares == wanted => return unplaced,
            Some(shares) if shares[0] == 0.0 => "gets this rule at 0 %".to_owned(),
            Some(shares) => format!("gets this rule at the {} % that its users have now", shares[0]),
            None => "does not get this rule, which would change what its users have now".to_owned(),
        };
        self.remarks.push(Withheld.says(format!("{how}: {}", worded.sentence)));
        unplaced
    }

    /// Whether it only moves some users to the safe value.
    fn is_exclusion(&self, rule: &Rule) -> bool {
        let is_whole = rule.custom.is_none() && rule.share == 100.0 && !rule.is_for_everyone();
        is_whole && self.safe.is_some() && self.merged.value(&rule.gives).map(canonical) == self.safe
    }

    /// Puts a rule before the `later` ones, instead of the one with the id `replaced`.
    fn place(
        &mut self,
        rule: Rule,
        worded: &Rule,
        replaced: &str,
        later: &HashSet<String>,
    ) -> Result<(), Obstacle> {
        let rules = &mut self.merged.rules;
        let mut position = rules.iter().position(|it| later.contains(&it.id)).unwrap_or(rules.len());
        if let Some(old) = rules.iter().position(|it| it.id == replaced) {
            if old < position {
                rules[old] = rule;
                return Ok(());
            }
            rules.remove(old);
        }
        let position = loop {
            match order::make_space(self.grammar, &mut self.merged, &rule, position, &self.own) {
                Ok(position) => break position,
                Err(own) if !self.is_exclusion(&rule) => position = own + 1,
                // Behind the own rule, an exclusion would miss the users of the rules before that one.
                Err(own) if self.protects_users() => {
                    let (own, new) = (clause(&self.merged.rules[own].sentence), clause(&worded.sentence));
                    return Err(Obstacle::Live(format!(
                        "overrule its own rule ({own}) with another ({new})"
                    )));
                }
                Err(own) => drop(self.own.take(&self.merged.rules[own].id)),
            }
        };
        self.merged.rules.insert(position, rule);
        Ok(())
    }

    /// The source's named users come only with its audience, and only those that the destination does not name.
    fn add_named_users(&mut self, copy: &Flag) {
        let grammar = self.grammar;
        let groups = |flag: &Flag| -> Vec<(Vec<String>, Rule)> {
            let lists = flag
                .rules
                .iter()
                .filter_map(|it| Some((named_users::listed(grammar, it)?.to_vec(), it.clone())));
            let denied = Rule { gives: OFF.to_owned(), ..Rule::default() };
            lists.chain([(named_users::excluded(grammar, flag, |_rule| true), denied)]).collect()
        };
        let excluded = named_users::excluded(grammar, self.present, |_rule| true);
        named_users::exclude(grammar, &mut self.merged, &excluded);
        let mut named: HashSet<_> = groups(self.present).into_iter().flat_map(|(users, _)| users).collect();
        let kept = named.len();
        for (mut users, like) in groups(copy) {
            users.retain(|user| named.insert(user.clone()));
            if self.audience == Audience::OfSource && !users.is_empty() {
                let like = Rule { variants: Some(like.variants().to_vec()), ..like };
                named_users::add(grammar, &mut self.merged, &users, like)
                    .expect("only unknown variants are refused");
            }
        }
        let users = |count: usize| format!("{count} named user{}", if count == 1 { "" } else { "s" });
        if kept > 0 {
            self.remarks.insert(0, Kept.says(format!("keeps its {}", users(kept))));
        }
        if named.len() > kept && self.audience == Audience::OfDestination {
            self.remarks
                .push(Withheld.says(format!("does not get {} of the source", users(named.len() - kept))));
        }
    }
}

/// The percentages of a rule's parts, and the weights of its variants.
fn shares(rule: &Rule) -> Vec<f64> {
    let weights = rule.variants().iter().map(|variant| f64::from(variant.weight));
    rule.parts().iter().map(|part| part.share).chain(weights).collect()
}

fn default_of(flag: &Flag) -> String {
    let value = flag.otherwise.as_deref().and_then(|name| flag.value(name));
    value.map_or("in the code".to_owned(), |value| Shown(value).to_string())
}

/// A rule's sentence inside of a refusal.
fn clause(sentence: &str) -> String {
    /// Two of them must fit into the trailers of a gRPC status.
    const MAX_BYTES: usize = 400;
    let shown = &sentence[..sentence.floor_char_boundary(MAX_BYTES)];
    let mut characters = shown.trim_end_matches('.').chars();
    let first = characters.next().into_iter().flat_map(char::to_lowercase);
    first.chain(characters).chain((shown.len() < sentence.len()).then_some('…')).collect()
}
