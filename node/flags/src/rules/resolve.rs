//! Turns the names and values that people type into those that the format stores.
//!
//! What a stored rule has already stays as it is, because an application may really send an attribute of that name.

use std::cell::LazyCell;
use std::collections::{HashMap, HashSet};

use super::{Refused, split};
use crate::objects::{Index, Type};
use crate::rule_model::grammar::Grammar;
use crate::rule_model::{Flag, Kind, Operator, Rule, Takes, Test};

pub(super) fn flag(index: &Index, grammar: &Grammar, old: &Flag, new: &mut Flag) -> Result<(), Refused> {
    let stored: HashMap<_, _> = old.rules.iter().map(|rule| (&rule.id, rule)).collect();
    for (position, new) in new.rules.iter_mut().enumerate() {
        let stored = stored.get(&new.id).copied();
        rule(grammar, stored, new, &format!("rules[{position}]"))?;
        if new.variants.is_none() {
            new.variants = match stored {
                Some(stored) => stored.variants.clone(),
                // A custom rule has its variants in its JSON.
                None if new.custom.is_some() => None,
                None => Some(split::usual_variants(&old.facts.stock)?),
            };
        }
    }
    segments(index, grammar, &mut new.rules);
    Ok(())
}

pub(super) fn rule(grammar: &Grammar, old: Option<&Rule>, new: &mut Rule, path: &str) -> Result<(), Refused> {
    let (abilities, vocabulary) = (&grammar.abilities, &grammar.vocabulary);
    if let Some(by) = &mut new.by
        && old.is_none_or(|old| old.by.as_ref() != Some(by))
    {
        let unit = vocabulary.unit(by, abilities.attributes);
        *by = unit.map_err(|why| Refused::at(&format!("{path}.by"), why))?.to_owned();
    }
    let stored = || old.iter().flat_map(|old| &old.conditions).map(|condition| &condition.test);
    for (position, condition) in new.conditions.iter_mut().enumerate() {
        if stored().any(|test| *test == condition.test) {
            continue;
        }
        let Test::Attribute { attribute, operator, values, .. } = &mut condition.test else { continue };
        if !stored().any(|test| test.attribute_name() == Some(attribute)) {
            let refusal = |why| Refused::at(&format!("{path}.conditions[{position}].attribute"), why);
            *attribute = vocabulary.attribute(attribute).map_err(refusal)?.to_owned();
        }
        if operator.takes() == Takes::Texts {
            *values = values.iter().flat_map(|value| lines(value)).collect();
        }
        if attribute == vocabulary.user_id {
            continue;
        }
        if matches!(operator, Operator::IsTrue | Operator::IsFalse)
            && abilities.word(*operator).is_none()
            && values.is_empty()
        {
            values.push((*operator == Operator::IsTrue).to_string());
            *operator = Operator::IsOneOf;
        }
        if matches!(operator, Operator::IsOneOf | Operator::IsNoneOf) {
            let spellings: Vec<_> = values.iter().flat_map(|value| vocabulary.spellings(value)).collect();
            let mut known: HashSet<_> = values.iter().cloned().collect();
            values.extend(spellings.into_iter().map(str::to_owned).filter(|it| known.insert(it.clone())));
        }
    }
    Ok(())
}

/// A pasted list has one value on each line.
fn lines(value: &str) -> Vec<String> {
    if !value.contains(['\n', '\r']) {
        return vec![value.to_owned()];
    }
    value.split(['\n', '\r']).map(str::trim).filter(|line| !line.is_empty()).map(str::to_owned).collect()
}

/// Replaces the plain name of a segment with its id. The check refuses a name that no segment has, or several.
pub(super) fn segments(index: &Index, grammar: &Grammar, rules: &mut [Rule]) {
    // Built on demand, because it reads each segment of the document.
    let ids = LazyCell::new(|| {
        let mut ids = HashMap::<String, Vec<&str>>::new();
        for object in index.objects() {
            if let Some((Kind::Segment, name)) = (grammar.segment)(index, &object.id) {
                ids.entry(name).or_default().push(&object.id);
            }
        }
        ids
    });
    for condition in rules.iter_mut().flat_map(|rule| &mut rule.conditions) {
        if let Test::Segment { segment, .. } = &mut condition.test
            && Type::split(segment).is_none()
            && let Some([id]) = ids.get(segment.as_str()).map(Vec::as_slice)
        {
            *segment = (*id).to_owned();
        }
    }
}
