//! Finds the object that each change of a request names.

use std::collections::BTreeMap;
use std::sync::Arc;

use meridian_flags::edits::{Change, Rewording};
use meridian_flags::objects::{Id, Index, ObjectError};
use meridian_flags::stops::Resumption;
use meridian_model::Version;
use meridian_model::queue::ObjectChange;

use super::NamedChange;

/// The newest of the `known` documents is the first. `old` has the versions that objects are taken from.
pub(crate) fn resolve(
    changes: Vec<NamedChange>,
    known: &[&Index],
    old: &BTreeMap<Version, Arc<Index>>,
) -> Result<Vec<(Id, Change)>, ObjectError> {
    changes.into_iter().map(|named| resolve_one(named, known, old)).collect()
}

pub(super) fn resolve_one(
    NamedChange { name, change }: NamedChange,
    known: &[&Index],
    old: &BTreeMap<Version, Arc<Index>>,
) -> Result<(Id, Change), ObjectError> {
    let change = match change {
        ObjectChange::Put(json) => Change::Put(json),
        ObjectChange::Merge(json) => Change::Merge(json),
        ObjectChange::Switch(on) => Change::Switch(on),
        ObjectChange::Stop(_) => Change::Stop,
        // The pins tell what it does.
        ObjectChange::Resume => Change::Resume(Resumption::NONE),
        ObjectChange::Edit(edit) => return Rewording::resolve(&name, edit, known),
        ObjectChange::Delete => Change::Delete,
        ObjectChange::AsInVersion(version) => Change::AsIn(old[&version].clone()),
    };
    Ok((change.resolve(&name, known)?, change))
}
