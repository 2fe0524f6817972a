//! Finds the stops that a restore or a recovery has lost, in the document that an edge or an agent still has.

use meridian_model::pin::Numbered;

use crate::json::Node;
use crate::objects::{Id, Index, Object, SafeValue};
use crate::pins::{held, stop_of};
use crate::stop_values::doubt;
use crate::stops::{Stop, has_marks, has_stop_record};

/// How a flag stays as the source has it.
#[derive(Debug, PartialEq, Eq)]
pub enum Repair {
    /// With the JSON that all users get.
    Stop(String),
    /// The source leaves the value to each application, and the flag has no known one.
    Disable,
}

/// The flags that are off or stopped in `source`, but on in one of the `restored` documents, or missing from all. A flag
/// with the marks of a stop counts even if it is off there, because a later publish could turn it on.
pub fn find(restored: &[&Index], pins: &[Numbered], source: &Index) -> Vec<(Id, Repair)> {
    let nested = source.all_nested().iter().map(|nested| &nested.object);
    let flags = source.objects().iter().chain(nested).filter(|flag| flag.enabled == Some(false));
    let mut repairs: Vec<_> =
        flags.filter_map(|flag| Some((flag.id.clone(), repair(restored, pins, source, flag)?))).collect();
    repairs.sort_by(|(one, _), (other, _)| one.cmp(other));
    repairs.dedup_by(|(one, _), (other, _)| one == other);
    repairs
}

fn repair(restored: &[&Index], pins: &[Numbered], source: &Index, flag: &Object) -> Option<Repair> {
    let id = &flag.id;
    // A path in plain JSON may fit several flags.
    source.get(id)?;
    let gives = SafeValue::of(source, id);
    // Statsig sends a launched gate as disabled, with the default true.
    if gives.is_some() && !flag.is_stopped {
        return None;
    }
    let versions: Vec<&Index> = restored.iter().copied().filter(|it| it.get(id).is_some()).collect();
    let is_on = versions.iter().any(|it| it.get(id).is_some_and(|flag| flag.enabled == Some(true)));
    // A nested flag cannot be added without the entry around it.
    let is_missing = versions.is_empty() && source.owner(id).is_none();
    // A stop that the restored rollout ends would not outlast it.
    let lasting = stop_of(pins, id).filter(|pin| pin.ends_with.is_none());
    let is_unprotected = || match lasting.and_then(|pin| held(restored.first()?, pin)) {
        Some(stop) => gives.as_ref().is_some_and(|value| value.json != stop.value.json),
        // A disabled flag can have the form of a stop, so only the record tells a later stop from it.
        None if pins.iter().any(|(_, pin)| pin.id == *id && pin.is_disabling()) => {
            has_stop_record(source, id)
        }
        None => has_marks(flag.of_type, Node::of(source.source(flag))),
    };
    if !is_on && !is_missing && !is_unprotected() {
        return None;
    }
    let safe = || if doubt(source, id).is_none() { Stop::new(source, id, None).ok()? } else { None };
    let Some(value) = gives.clone().or_else(|| Some(safe()?.value)) else {
        return is_on.then_some(Repair::Disable);
    };
    // The flag may have had another type at the time of the backup.
    let fits =
        |it: &&Index| Stop::named(&[it], id, &value.json).is_ok_and(|stop| stop.value.json == value.json);
    if versions.iter().all(fits) { Some(Repair::Stop(value.json)) } else { is_on.then_some(Repair::Disable) }
}
