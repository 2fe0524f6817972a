//! What a new document means for target applications. `bound` names the targets that have a key.

use std::collections::BTreeSet;

use meridian_model::Shown;
use meridian_model::credential::Targets;

use super::{Selection, members};
use crate::findings::{Finding, rule};
use crate::objects::{Index, REST};

/// Targets without a key that a review covers. Each may reach the whole document, which can name thousands.
const MAX_UNBOUND_TARGETS: usize = 64;

/// Further warnings of a rule are only counted, as in validation.
const MAX_WARNINGS: usize = 10;

/// Warns about each object that a reference brings into a payload that did not have it.
pub fn pulled_in(old: Option<&Index>, new: &Index, bound: &BTreeSet<String>) -> Vec<Finding> {
    let targets = reviewed([new], bound);
    let pulls = targets.iter().flat_map(|target| {
        let mut known: BTreeSet<&str> = members(new, &target.names()[0]).chain([REST]).collect();
        if let Some(old) = old {
            known.extend(Selection::new(old, target).ids.into_iter().filter(|id| old.get(id).is_some()));
        }
        let references = Selection::new(new, target).ids.into_iter().flat_map(|id| new.references_from(id));
        references
            .filter(|found| found.connection.follows() && new.get(&found.to).is_some())
            .filter(move |found| known.insert(&*found.to))
            .map(move |found| (target, found))
    });
    warnings(rule::TARGET_PULLED_IN, pulls, |(target, found)| {
        let (target, from, to) = (Shown(&target.names()[0]), Shown(&found.from), Shown(&found.to));
        let text = format!("keys of target {target} can read the rules of {to}, because {from} refers to it");
        (found.path.to_string(), text)
    })
}

/// Warns about each bound target without an object.
pub fn empty_targets(index: &Index, bound: &BTreeSet<String>) -> Vec<Finding> {
    let hint = index.structure().target_hint;
    let empty = bound.iter().filter(|target| members(index, target).next().is_none());
    warnings(rule::TARGET_EMPTY, empty, |target| {
        ("$".to_owned(), format!("a key is bound to target {}, which has no object: {hint}", Shown(target)))
    })
}

/// The targets whose payload an edit changes, sorted.
pub fn reached(old: &Index, new: &Index, bound: &BTreeSet<String>) -> Vec<String> {
    let differing: BTreeSet<&str> = new.differing(old).into_iter().map(|id| &**id).collect();
    let is_reached = |target: &&Targets| {
        let (old, new) = (Selection::new(old, target), Selection::new(new, target));
        // A payload has only a part of `rest`.
        old.ids != new.ids
            || new.ids.intersection(&differing).any(|id| *id != REST)
            || differing.contains(REST) && old.payload() != new.payload()
    };
    reviewed([old, new], bound).iter().filter(is_reached).map(Targets::to_string).collect()
}

/// The bound targets and the first others of the documents, each alone.
fn reviewed<const N: usize>(indexes: [&Index; N], bound: &BTreeSet<String>) -> BTreeSet<Targets> {
    let references = indexes.into_iter().flat_map(Index::references);
    let named: BTreeSet<&str> = references.filter_map(|found| found.to.strip_prefix("target/")).collect();
    let unbound = named.into_iter().filter(|name| !bound.contains(*name)).take(MAX_UNBOUND_TARGETS);
    unbound.chain(bound.iter().map(String::as_str)).filter_map(|name| Targets::new([name]).ok()).collect()
}

/// `describe` returns a path and a message.
fn warnings<T>(
    rule: &'static str,
    mut causes: impl Iterator<Item = T>,
    describe: impl Fn(T) -> (String, String),
) -> Vec<Finding> {
    let mut texts: Vec<_> = causes.by_ref().take(MAX_WARNINGS).map(describe).collect();
    if let more @ 1.. = causes.count() {
        texts.push(("$".to_owned(), format!("{more} more of this rule")));
    }
    texts.into_iter().map(|(path, message)| Finding::warning(rule, message).at(path)).collect()
}
