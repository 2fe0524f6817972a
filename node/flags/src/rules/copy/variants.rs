//! Joins the variants of two environments by their values, because one name can stand for two of them.

use std::collections::HashMap;

use crate::json::text::{canonical, quoted};
use crate::rule_model::{Flag, Variant};
use crate::rules::values::{UNNAMED, variant_with};

/// Adds the variants of `source` to `flag`, and makes `source` call them as `flag` does. No name in `flag` changes its value.
/// Returns the new names by the old ones.
pub(super) fn join(flag: &mut Flag, source: &mut Flag) -> HashMap<String, String> {
    let mut names = HashMap::new();
    for variant in &source.variants {
        // A safe value is read as a name first.
        let is_free = !variant.name.starts_with(UNNAMED) && flag.safe_value != Some(quoted(&variant.name));
        if is_free && flag.value(&variant.name).is_none() {
            flag.variants.push(variant.clone());
        } else if !has(flag, variant) {
            names.insert(variant.name.clone(), variant_with(flag, &variant.value));
        }
    }
    rename(source, &names);
    names
}

/// Ends a [`join`]: drops the variants that nothing needs, and gives those of the source their names back where these are free.
pub(super) fn settle(
    flag: &mut Flag,
    present: &Flag,
    source: &[Variant],
    names: &HashMap<String, String>,
    is_kept: impl Fn(&Variant) -> bool,
) {
    let mut plain = flag.clone();
    plain.rules.retain(|rule| rule.custom.is_none());
    let has_custom = plain.rules.len() < flag.rules.len();
    let is_wanted = |variant: &Variant| has_custom || !variant.name.starts_with(UNNAMED);
    let is_of_source = |it: &Variant| source.iter().any(|other| is_same(it, other));
    flag.variants.retain(|it| plain.uses(&it.name) || is_kept(it) || is_wanted(it) && is_of_source(it));
    for variant in source.iter().filter(|it| is_wanted(it)) {
        if flag.value(&variant.name).is_some() || flag.safe_value == Some(quoted(&variant.name)) {
            continue;
        }
        let interim = names.get(&variant.name).filter(|name| present.value(name).is_none());
        match flag.variants.iter_mut().find(|it| Some(&it.name) == interim && it.name.starts_with(UNNAMED)) {
            Some(found) => {
                let interim = std::mem::replace(&mut found.name, variant.name.clone());
                rename(flag, &HashMap::from([(interim, variant.name.clone())]));
            }
            None => flag.variants.push(variant.clone()),
        }
    }
}

/// Whether the flag has this value under this name.
pub(super) fn has(flag: &Flag, variant: &Variant) -> bool {
    flag.variants.iter().any(|it| is_same(it, variant))
}

fn is_same(one: &Variant, other: &Variant) -> bool {
    one.name == other.name && canonical(&one.value) == canonical(&other.value)
}

/// Changes what the rules and the default call their variants.
fn rename(flag: &mut Flag, names: &HashMap<String, String>) {
    let given = flag.rules.iter_mut().flat_map(|rule| {
        [&mut rule.gives].into_iter().chain(rule.also.iter_mut().map(|part| &mut part.gives))
    });
    for name in given.chain(&mut flag.otherwise) {
        if let Some(new) = names.get(name) {
            name.clone_from(new);
        }
    }
}
