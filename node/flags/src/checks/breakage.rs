//! Finds what a change would break in flags. That is refused with or without a rollout policy.

use std::collections::{BTreeSet, HashMap, HashSet};

use meridian_model::Shown;
use meridian_model::id_list::IdListName;

use crate::findings::{Finding, rule};
use crate::formats::{self, Options};
use crate::objects::{Connection, Index, Type};

/// More would not fit into a refusal.
const MAX_FINDINGS: usize = 10;

/// The faults that `new` has beyond those of `old`, so that an old fault blocks no change of another flag.
pub(crate) fn new_faults(old: &Index, new: &Index) -> Vec<Finding> {
    let faults = |index: &Index| {
        let options = Options { accepted: &Default::default(), id_lists: &[], is_cancelled: &|| false };
        formats::check_with(index.format(), index.document(), options).unwrap_or_default().faults
    };
    let found = faults(new);
    // Validating a whole document is a large part of a merged publish, and most have no fault.
    if found.is_empty() {
        return Vec::new();
    }
    let known = faults(old);
    // A path changes when a rule or a feature moves in its list, so only the number of equal faults tells.
    let mut surplus = HashMap::<&str, isize>::new();
    found.iter().for_each(|fault| *surplus.entry(&fault.message).or_default() += 1);
    known.iter().for_each(|fault| *surplus.entry(&fault.message).or_default() -= 1);
    let places: HashSet<_> = known.iter().map(|fault| (&fault.path, &fault.message)).collect();
    let added = found
        .iter()
        .filter(|fault| surplus[&*fault.message] > 0 && !places.contains(&(&fault.path, &fault.message)));
    added.take(MAX_FINDINGS).map(as_fault).collect()
}

/// One finding for each missing ID list to which `new` adds a reference. Its path is the list's id.
pub(super) fn missing_lists(old: &Index, new: &Index, id_lists: &[IdListName]) -> Vec<Finding> {
    let existing: HashSet<_> = id_lists.iter().map(|name| Type::List.id(name.as_str())).collect();
    let mut told = BTreeSet::new();
    let to_lists = old.references().iter().filter(|reference| reference.connection == Connection::List);
    let known: HashSet<_> = to_lists.map(|reference| (&reference.from, &reference.to)).collect();
    let added = new.references().iter().filter(|reference| {
        reference.connection == Connection::List
            && !existing.contains(&reference.to)
            && !known.contains(&(&reference.from, &reference.to))
            && told.insert(&reference.to)
    });
    let finding = added.map(|reference| {
        let text = format!(
            "{} uses this ID list, which does not exist: first create it with `meridian list set`",
            Shown(&reference.from)
        );
        Finding::warning(rule::CHANGE_REFERENCE, text).at(&reference.to)
    });
    finding.take(MAX_FINDINGS).collect()
}

pub(super) fn as_fault(finding: &Finding) -> Finding {
    Finding { rule: rule::CHANGE_FAULT, ..finding.clone() }
}
