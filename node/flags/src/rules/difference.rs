//! How the rules of a flag or segment differ between two documents, in words.
//!
//! Two short summaries say it best: `10 % → 50 %`. Where they would be long, or would not show the change, each changed
//! rule gets a phrase of its own. Variants are compared by their values, so a name alone never stands for a change.

mod pairs;
mod rule;

use std::collections::{BTreeSet, HashMap, HashSet};

use meridian_model::Shown;
use meridian_model::facts::{Action, ObjectEdit};

use super::stored;
use super::words::{Labels, Words};
use crate::formats::dialect;
use crate::json::Node;
use crate::json::text::rewrite;
use crate::objects::stop::ADDED_VARIANT;
use crate::objects::{
    Index, SAFE_VALUE, STOP_RECORD, Type, Values, changed_json, distinctions, edit_between, short_value,
};
use crate::rule_model::grammar::{Grammar, MAX_VALUE_BYTES, word};
use crate::rule_model::{Condition, Flag, Rule, State, Test, ValueType, Variant};

/// In two longer summaries, a reader would have to search for the difference. Those that leave out a part are longer.
const MAX_SUMMARIES_BYTES: usize = 120;

/// Further rules, conditions and variants are only counted.
const MAX_NAMED: usize = 20;

/// A stop does not wait for the comparison of longer values, so only their beginnings show.
const MAX_DISTINGUISHED_BYTES: usize = 64 << 10;

/// One phrase for each change. Empty if the object has no rules, or if the model does not show the change.
pub(crate) fn difference(
    old: &Index,
    new: &Index,
    id: &str,
    action: Option<Action>,
    values: Values,
) -> Vec<String> {
    let edit = edit_between(old, new, id);
    match (edit, Read::of(old, id), Read::of(new, id)) {
        (ObjectEdit::Deleted, Some(before), _) => {
            let labels = before.labels(&HashMap::new());
            vec![format!("{} → deleted", before.words(&labels, values).shortened().summary().0)]
        }
        (ObjectEdit::Added, _, Some(after)) if action.is_none() => {
            let labels = after.labels(&HashMap::new());
            let summary = after.words(&labels, values).summary().0;
            match (after.flag.value_type, values) {
                _ if after.flag.state == State::Off && after.flag.facts.while_inactive.is_none() => {
                    vec!["added as disabled, so users keep the default in the code".to_owned()]
                }
                (ValueType::Boolean, _) => vec![format!("added for {summary}")],
                (_, Values::Shown) => vec![format!("added, {summary}")],
                (_, Values::Hidden) => Vec::new(),
            }
        }
        (_, Some(before), Some(after)) => {
            let distinctions = distinguish([&before.flag, &after.flag]);
            let labels = [&before, &after].map(|read| read.labels(&distinctions));
            let mut numbers = HashMap::new();
            let [old, new] = [(&before, &labels[0]), (&after, &labels[1])]
                .map(|(read, labels)| Side::new(read, labels, values, &mut numbers));
            let comparison = Comparison { old, new, values };
            match action {
                Some(action) => vec![format!("{}, {}", action.as_str(), comparison.summaries().join(" → "))],
                None => comparison.changes(edit),
            }
        }
        _ => Vec::new(),
    }
}

struct Read<'a> {
    index: &'a Index,
    grammar: &'a Grammar,
    flag: Flag,
}

impl<'a> Read<'a> {
    fn of(index: &'a Index, id: &str) -> Option<Self> {
        Some(Self { index, grammar: dialect(index.format()).rules?, flag: stored(index, id)? })
    }

    fn labels(&self, distinctions: &HashMap<&str, String>) -> Labels {
        let long = named_values(&self.flag).filter(|(_, value)| value.len() > MAX_VALUE_BYTES);
        let label = |value| Shown(distinctions.get(value).map_or(value, String::as_str)).to_string();
        long.map(|(name, value)| (name.to_owned(), label(value))).collect()
    }

    fn words(&'a self, labels: &'a Labels, values: Values) -> Words<'a> {
        Words::long(self.index, self.grammar, &self.flag).describing(labels, values)
    }
}

/// The variants, and the value of a stop.
fn named_values(flag: &Flag) -> impl Iterator<Item = (&str, &str)> {
    let of_stop = flag.facts.stop_value.as_deref().map(|value| (ADDED_VARIANT, value));
    flag.variants.iter().map(|it| (&*it.name, &*it.value)).chain(of_stop)
}

/// What tells each value of these flags from the others. Empty if all are short enough to be shown whole.
fn distinguish(flags: [&Flag; 2]) -> HashMap<&str, String> {
    let values = flags.into_iter().flat_map(named_values).map(|(_, value)| value);
    let values: BTreeSet<_> = values.filter(|value| value.len() <= MAX_DISTINGUISHED_BYTES).collect();
    if values.iter().all(|value| value.len() <= MAX_VALUE_BYTES) {
        return HashMap::new();
    }
    let nodes: Vec<_> = values.iter().map(|value| Node::of(value)).collect();
    values.into_iter().zip(distinctions(&nodes)).collect()
}

/// The flag in one of the two documents.
struct Side<'a> {
    index: &'a Index,
    grammar: &'a Grammar,
    flag: &'a Flag,
    words: Words<'a>,
    values: Values,
    /// For each variant, a number that equal values share on both sides. Many rules may give one long value.
    numbers: HashMap<&'a str, usize>,
}

impl<'a> Side<'a> {
    fn new(
        read: &'a Read<'a>,
        labels: &'a Labels,
        values: Values,
        known: &mut HashMap<&'a str, usize>,
    ) -> Self {
        let numbers = named_values(&read.flag).map(|(name, value)| {
            let next = known.len();
            (name, *known.entry(value).or_insert(next))
        });
        let Read { index, grammar, flag } = read;
        Self { index, grammar, flag, words: read.words(labels, values), values, numbers: numbers.collect() }
    }

    fn number(&self, variant: &str) -> Option<usize> {
        self.numbers.get(variant).copied()
    }

    fn parts(&self, rule: &Rule) -> Vec<(f64, Option<usize>)> {
        rule.parts().iter().map(|part| (part.share, self.number(&part.gives))).collect()
    }

    fn gives_alike(&self, own: &Rule, other: &Side<'_>, theirs: &Rule) -> bool {
        (&own.custom, &own.by, own.variants()) == (&theirs.custom, &theirs.by, theirs.variants())
            && self.parts(own) == other.parts(theirs)
    }

    fn rule(&self, rule: &Rule) -> String {
        let customs = rule.conditions.iter().filter_map(custom_json).chain(rule.custom.as_deref());
        self.with_json(self.words.phrase(rule), customs)
    }

    fn condition(&self, condition: &Condition) -> String {
        self.with_json(self.words.clause(condition), custom_json(condition).into_iter())
    }

    /// Adds what the words only call custom.
    fn with_json<'j>(&self, words: String, customs: impl Iterator<Item = &'j str>) -> String {
        let customs: Vec<_> = customs.take(MAX_NAMED).map(short_value).collect();
        if customs.is_empty() || self.values == Values::Hidden {
            return words;
        }
        format!("{words} ({})", customs.join(", "))
    }

    /// The variant that it declares as safe, if the format names one.
    fn safe_variant(&self) -> Option<&'a Variant> {
        let name = Node::of(self.flag.safe_value.as_deref()?).string()?;
        self.flag.variants.iter().find(|it| self.grammar.abilities.names_variants && it.name == name)
    }

    fn safe_value(&self) -> Option<&'a str> {
        self.safe_variant().map(|variant| &*variant.value).or(self.flag.safe_value.as_deref())
    }

    /// The variants whose changes the other phrases describe.
    fn described_variants(&self) -> impl Iterator<Item = String> {
        let rules = self.flag.rules.iter().filter(|rule| rule.custom.is_none());
        let given = rules.flat_map(Rule::parts).map(|part| part.gives);
        let others = [&self.flag.otherwise, &self.flag.facts.while_inactive].into_iter().flatten();
        given.chain(others.chain(self.safe_variant().map(|variant| &variant.name)).cloned())
    }

    /// The members outside of the model, such as the description and the applications.
    fn other_fields(&self) -> Option<String> {
        // An object without a switch or a name of its own is a bare expression, so all its members are its rules.
        let has_fields = |of_type: Type| of_type.switch().is_some() || of_type.item_key().is_some();
        let object = self.index.get(&self.flag.id).filter(|object| has_fields(object.of_type))?;
        let volatile = (self.index.structure().volatile)(object.of_type);
        let own = Node::of(self.index.source(object));
        // The model also has the variants that Unleash keeps beside the rules.
        let modelled = [self.grammar.rule_members, &["variants", SAFE_VALUE, STOP_RECORD], volatile].concat();
        let is_other =
            |key: &str| !modelled.contains(&key) && object.of_type.switch().is_none_or(|it| it.member != key);
        Some(rewrite(own, |key, value| is_other(key).then(|| value.text().into()), &[]))
    }
}

fn custom_json(condition: &Condition) -> Option<&str> {
    match &condition.test {
        Test::Custom { json } if condition.sentence.is_empty() => Some(json),
        Test::Custom { .. } | Test::Attribute { .. } | Test::Segment { .. } => None,
    }
}

struct Comparison<'a> {
    old: Side<'a>,
    new: Side<'a>,
    values: Values,
}

impl Comparison<'_> {
    fn summaries(&self) -> [String; 2] {
        [&self.old, &self.new].map(|side| side.words.shortened().summary().0)
    }

    fn changes(&self, edit: ObjectEdit) -> Vec<String> {
        let Self { old, new, .. } = self;
        let origins = pairs::origins(old, new);
        let is_active = [old, new].map(|side| side.flag.state == State::Active);
        let mut changes = Vec::new();
        let mut shows_rules = false;
        if edit == ObjectEdit::On {
            let after = new.words.summary().0;
            shows_rules = after.len() <= MAX_SUMMARIES_BYTES && !new.flag.is_custom();
            changes.push(format!("{} → {after} (on)", old.words.shortened().summary().0));
        } else if is_active != [true; 2]
            && let [before, after] = self.summaries()
            && before != after
        {
            changes.push(format!("{before} → {after}"));
        }
        if !shows_rules {
            let mut of_rules = self.changes_of_rules(&origins);
            if !of_rules.is_empty()
                && let Some(summaries) = self.short_form()
            {
                of_rules = vec![summaries];
            }
            let when = if new.flag.state == State::Active { "" } else { " (once its rules apply)" };
            changes.extend(of_rules.into_iter().map(|change| change + when));
        }
        for (number, (origin, is)) in (1..).zip(origins.iter().zip(&new.flag.rules)) {
            if origin.is_some_and(|origin| self.reshuffles(&old.flag.rules[origin], is)) {
                changes.push(format!("the percentage of rule {number} selects other users"));
            }
        }
        changes.extend(self.change_of_safe_value());
        changes.extend(self.changes_of_other_variants());
        if let (Some(before), Some(after)) = (old.other_fields(), new.other_fields()) {
            changes.extend(changed_json(&before, &after, self.values));
        }
        changes
    }

    /// Who gets what before and after, if that shows the change at a glance.
    fn short_form(&self) -> Option<String> {
        let [old, new] = [self.old.flag, self.new.flag];
        let is_about_fields = new.value_type == ValueType::Json && old.rules.len() == new.rules.len();
        if is_about_fields || old.is_custom() || new.is_custom() {
            return None;
        }
        let [before, after] = [&self.old, &self.new].map(|side| side.words.summary_in(State::Active).0);
        (before != after && before.len() + after.len() <= MAX_SUMMARIES_BYTES)
            .then(|| format!("{before} → {after}"))
    }

    /// A removed rule has its old number, and any other its new one.
    fn changes_of_rules(&self, origins: &[Option<usize>]) -> Vec<String> {
        let Self { old, new, .. } = self;
        let [before, after] = [&old.flag.rules, &new.flag.rules];
        let kept: HashSet<_> = origins.iter().flatten().collect();
        let removed = (0..before.len()).filter(|position| !kept.contains(position));
        let is_changed = |position: &usize| {
            let (was, is) = (origins[*position].map(|origin| &before[origin]), &after[*position]);
            was.is_none_or(|was| !was.has_conditions_of(is) || !old.gives_alike(was, new, is))
        };
        let mut changes = counted(removed, "rules removed", |position| {
            [format!("rule {} removed: {}", position + 1, old.rule(&before[position]))]
        });
        changes.extend(counted((0..after.len()).filter(is_changed), "rules added or changed", |position| {
            let (number, is) = (position + 1, &after[position]);
            match origins[position] {
                Some(origin) => self.rule_changes(number, &before[origin], is),
                None => vec![format!("rule {number} added: {}", new.rule(is))],
            }
        }));
        changes.extend(change_of_order(origins));
        let [was, is] = [old, new].map(|side| side.flag.otherwise.as_deref());
        if was.map(|name| old.number(name)) != is.map(|name| new.number(name)) {
            let whom = if before.is_empty() && after.is_empty() { "" } else { "everybody else: " };
            changes.extend(self.value_change(was, is).map(|change| format!("{whom}{change}")));
        }
        changes
    }

    /// Between a variant of the old flag and one of the new. `None` if only the order of keys differs.
    fn value_change(&self, was: Option<&str>, is: Option<&str>) -> Option<String> {
        let Self { old, new, values } = self;
        let labels = [old.words.label(was), new.words.label(is)];
        let (Some(before), Some(after)) =
            (was.and_then(|it| old.flag.value(it)), is.and_then(|it| new.flag.value(it)))
        else {
            return Some(labels.join(" → "));
        };
        match values {
            Values::Shown if new.flag.value_type != ValueType::Boolean => {
                changed_json(before, after, *values)
            }
            Values::Hidden if labels[0] == labels[1] => {
                changed_json(before, after, *values).or_else(|| Some("the value changed".to_owned()))
            }
            Values::Shown | Values::Hidden => Some(labels.join(" → ")),
        }
    }

    fn change_of_safe_value(&self) -> Option<String> {
        let change = match [self.old.safe_value(), self.new.safe_value()] {
            [before, after] if before == after => return None,
            _ if self.values == Values::Hidden => return Some("the safe value changed".to_owned()),
            [Some(before), Some(after)] => changed_json(before, after, self.values)?,
            sides => sides.map(|value| value.map_or("none".to_owned(), short_value)).join(" → "),
        };
        Some(format!("safe value: {change}"))
    }

    /// A custom rule may give these, and so may a stop or a later edit.
    fn changes_of_other_variants(&self) -> Vec<String> {
        let Self { old, new, values } = self;
        if !new.grammar.abilities.names_variants || old.flag.variants == new.flag.variants {
            return Vec::new();
        }
        let described: HashSet<_> = old.described_variants().chain(new.described_variants()).collect();
        let names: BTreeSet<_> =
            old.flag.variants.iter().chain(&new.flag.variants).map(|it| &it.name).collect();
        let changed =
            names.into_iter().filter(|it| !described.contains(*it) && old.number(it) != new.number(it));
        counted(changed, "variants changed", |name| {
            let change = match [old.flag.value(name), new.flag.value(name)] {
                _ if *values == Values::Hidden => "changed".to_owned(),
                [Some(before), Some(after)] => changed_json(before, after, *values)?,
                sides => sides.map(|value| value.map_or("absent".to_owned(), short_value)).join(" → "),
            };
            Some(format!("variant {}: {change}", word(name)))
        })
    }
}

/// The phrases for the first items, and the number of the others.
fn counted<T, P: IntoIterator<Item = String>>(
    mut items: impl Iterator<Item = T>,
    what: &str,
    phrases: impl FnMut(T) -> P,
) -> Vec<String> {
    let mut named: Vec<_> = items.by_ref().take(MAX_NAMED).flat_map(phrases).collect();
    let others = items.count();
    named.extend((others > 0).then(|| format!("{others} more {what}")));
    named
}

/// `order of rules 2, 3 → 3, 2`, by their old numbers.
fn change_of_order(origins: &[Option<usize>]) -> Option<String> {
    let after: Vec<_> = origins.iter().flatten().map(|position| position + 1).collect();
    let mut before = after.clone();
    before.sort_unstable();
    let has_moved = |position: &usize| before[*position] != after[*position];
    let moved = (0..after.len()).find(has_moved)?..=(0..after.len()).rfind(has_moved)?;
    let [before, after] = [&before, &after].map(|numbers| {
        let numbers = &numbers[moved.clone()];
        let named = numbers.iter().take(MAX_NAMED).map(ToString::to_string);
        named.chain((numbers.len() > MAX_NAMED).then(|| "…".to_owned())).collect::<Vec<_>>().join(", ")
    });
    Some(format!("order of rules {before} → {after}"))
}
