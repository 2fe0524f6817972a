//! Finds the old rule that each new rule comes from. Most formats give a rule no id, so likeness decides.
//!
//! A wrong guess makes a description clumsy, and never untrue, because all differences within a pair are described.

use std::collections::HashMap;

use super::Side;
use crate::rule_model::{Rule, Test};

/// What two rules must have in common to be a pair. The strongest evidence comes first.
const LIKENESSES: [fn(&Side<'_>, &Rule) -> Option<String>; 5] = [
    |side, rule| Some(conditions(rule) + &result(side, rule)),
    |_, rule| (!rule.id.starts_with('#')).then(|| rule.id.clone()),
    |_, rule| Some(conditions(rule)),
    |side, rule| Some(attributes(rule) + &result(side, rule)),
    |side, rule| Some(result(side, rule)),
];

/// For each rule of `new`, the position of its counterpart in `old`.
pub(super) fn origins(old: &Side<'_>, new: &Side<'_>) -> Vec<Option<usize>> {
    let [before, after] = [old, new].map(|side| &side.flag.rules);
    let is_kept = |(was, is): &(&Rule, &Rule)| was.has_conditions_of(is) && old.gives_alike(was, new, is);
    // Spares a stop the rest, because it changes no rule.
    let kept = before.iter().zip(after).take_while(is_kept).count();
    let mut origins: Vec<_> =
        (0..after.len()).map(|position| (position < kept).then_some(position)).collect();
    let mut is_taken = vec![false; before.len()];
    for likeness in LIKENESSES {
        let mut free = HashMap::<_, Vec<_>>::new();
        for position in (kept..before.len()).rev().filter(|position| !is_taken[*position]) {
            if let Some(key) = likeness(old, &before[position]) {
                free.entry(key).or_default().push(position);
            }
        }
        for (origin, rule) in origins.iter_mut().zip(after).filter(|(origin, _)| origin.is_none()) {
            *origin = likeness(new, rule).and_then(|key| free.get_mut(&key)?.pop());
            if let Some(position) = *origin {
                is_taken[position] = true;
            }
        }
    }
    origins
}

fn conditions(rule: &Rule) -> String {
    format!("{:?}", rule.conditions.iter().map(|it| &it.test).collect::<Vec<_>>())
}

fn attributes(rule: &Rule) -> String {
    format!("{:?}", rule.conditions.iter().map(|it| Test::attribute_name(&it.test)).collect::<Vec<_>>())
}

fn result(side: &Side<'_>, rule: &Rule) -> String {
    let variants: Vec<_> = rule.variants().iter().take(super::MAX_NAMED).map(|it| &it.name).collect();
    format!("{:?}", (side.parts(rule), &rule.custom, variants))
}
