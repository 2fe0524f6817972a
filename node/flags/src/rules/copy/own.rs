//! Tells the rules that the destination of a copy has of its own from those that once came from the source.
//!
//! Nothing is stored for this. A rule is the destination's own if no version of the source has had it, so a history that is
//! cut short only makes a copy keep more.

use std::collections::{BTreeSet, HashMap, HashSet};

use meridian_model::ids::Digest;

use super::{comparable, counterpart, renumbered};
use crate::formats::dialect;
use crate::json::text::{canonical, quoted};
use crate::objects::{Id, Index};
use crate::rule_model::grammar::Grammar;
use crate::rule_model::{Flag, Rule, Variant};
use crate::rules::{adjust, named_users, stored};

/// The rules, defaults and variants of the destination that the source has never had, by the ids of the source.
#[derive(Clone, Debug, Default)]
pub struct OwnRules(HashMap<Id, HashSet<Key>>);

/// What stays of a rule when its percentages, salts and excluded users change, and whatever its variants are called.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct Key {
    pub(super) users: Digest,
    values: Digest,
}

impl OwnRules {
    /// Knows only the newest version of the source. Pass each earlier one to [`Self::without`].
    pub fn new(from: &Index, to: &Index, ids: &[Id]) -> Self {
        let Some(grammar) = dialect(to.format()).rules else { return Self::default() };
        let of_destination = |id: &Id| {
            let mut flag = stored(to, &counterpart(from, to, id)?)?;
            named_users::mark(grammar, &mut flag);
            Some((id.clone(), all_keys(grammar, &flag, &|id| id.into())))
        };
        Self(ids.iter().filter_map(of_destination).collect()).without(from, to)
    }

    /// Takes out what this version of the source has.
    #[must_use]
    pub fn without(mut self, from: &Index, to: &Index) -> Self {
        let Some(grammar) = dialect(from.format()).rules else { return self };
        self.0.retain(|id, own| {
            if let Some(mut flag) = stored(from, id) {
                named_users::mark(grammar, &mut flag);
                *own = &*own - &all_keys(grammar, &flag, &|id| renumbered(from, to, id));
            }
            !own.is_empty()
        });
        self
    }

    /// Whether earlier versions of the source can change nothing.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Whether earlier versions of this object can change something.
    pub fn concerns(&self, id: &str) -> bool {
        self.0.contains_key(id)
    }

    pub(super) fn has(&self, id: &str, key: Key) -> bool {
        self.0.get(id).is_some_and(|own| own.contains(&key))
    }
}

impl Key {
    /// One for each rule of a flag whose guards are marked.
    pub(super) fn of_rules(grammar: &Grammar, flag: &Flag, renumber: &dyn Fn(&str) -> Id) -> Vec<Self> {
        let excluded = named_users::excluded(grammar, flag, |_rule| true);
        let excluded: HashSet<_> = excluded.iter().collect();
        let key = |rule: &Rule| {
            let conditions = named_users::without_guard(grammar, rule, &excluded).conditions;
            let tests = conditions.iter().filter(|it| !it.is_guard).map(|it| comparable(&it.test, renumber));
            let tests: BTreeSet<_> = tests.map(|test| format!("{test:?}")).collect();
            Self::new(&format!("{tests:?}"), &format!("{:?}", values(flag, rule)))
        };
        flag.rules.iter().map(key).collect()
    }

    pub(super) fn of_default(flag: &Flag) -> Self {
        let value = flag.otherwise.as_deref().and_then(|name| flag.value(name));
        Self::new("default", &value.map(canonical).unwrap_or_default())
    }

    pub(super) fn of_variant(variant: &Variant) -> Self {
        Self::new(&format!("variant {}", variant.name), &canonical(&variant.value))
    }

    fn new(users: &str, values: &str) -> Self {
        Self { users: Digest::of(users.as_bytes()), values: Digest::of(values.as_bytes()) }
    }
}

fn all_keys(grammar: &Grammar, flag: &Flag, renumber: &dyn Fn(&str) -> Id) -> HashSet<Key> {
    let rules = flag.rules.iter().zip(Key::of_rules(grammar, flag, renumber));
    let rules = rules.filter(|(rule, _)| !rule.is_list && !adjust::only_remembers_users(rule));
    let variants = flag.variants.iter().map(Key::of_variant);
    rules.map(|(_, key)| key).chain(variants).chain([Key::of_default(flag)]).collect()
}

/// What a rule gives to its users, at any percentages.
fn values(flag: &Flag, rule: &Rule) -> BTreeSet<String> {
    if let Some(custom) = &rule.custom {
        let named = flag.variants.iter().filter(|it| custom.contains(&quoted(&it.name)));
        return named.map(|it| canonical(&it.value)).chain([canonical(custom)]).collect();
    }
    let mut parts = rule.totals();
    // A split may or may not name the default as one of its parts.
    if parts.len() > 1 {
        parts.retain(|part| Some(&part.gives) != flag.otherwise.as_ref());
    }
    let values = parts.iter().filter_map(|part| flag.value(&part.gives)).map(canonical);
    values.chain(rule.variants().iter().map(|it| format!("{:?}", (&it.name, &it.payload)))).collect()
}
