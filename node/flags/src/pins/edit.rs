//! Changes objects in the authored document, and then forces the stops on the result (ADR 0039).

use std::collections::BTreeMap;
use std::sync::Arc;

use meridian_model::Shown;
use meridian_model::pin::{Numbered, Pin};
use meridian_model::published::Published;

use super::{Forms, Hidden, Stops, authored};
use crate::edits::{self, Change, Rewording};
use crate::findings::Finding;
use crate::formats::Options;
use crate::objects::{Id, Index, ObjectError};
use crate::stops::{Stop, published_in};

/// Further objects get no warning of their own, so that the answer stays small.
const MAX_WARNINGS: usize = 100;

pub struct Changed {
    pub new: Forms,
    pub warnings: Vec<Finding>,
    /// How the authors now have each stopped flag that the write changes or stops.
    pub published: BTreeMap<Id, Published>,
}

/// `pins` are all pins of the environment, and `ends` selects the stops that the new document is not to have. This blocks.
pub fn edit(
    old: &Forms,
    pins: &[Numbered],
    ends: &dyn Fn(&Pin) -> bool,
    changes: &[(Id, Change)],
    options: Options<'_>,
) -> Result<Changed, ObjectError> {
    let edits: Vec<_> = changes
        .iter()
        .filter_map(|(id, it)| Some((id.clone(), authors_part(&old.authored, id, it)?)))
        .collect();
    let (authored, mut warnings) = edit_authored(&old.authored, &edits, pins, options)?;

    let staying: Vec<_> = pins.iter().filter(|(_, pin)| !ends(pin)).cloned().collect();
    let mut stops = Stops::of(&old.served, &authored, &staying);
    let mut stopped = Vec::new();
    for (id, change) in changes {
        let stop = match change {
            Change::Force(stop) => Some(stop.in_version(&old.served, id)),
            Change::Reword(Rewording { active: Some(false), .. }) if authored.get(id).is_some() => {
                Stop::new(&authored, id, None)?
            }
            _ => None,
        };
        if let Some(stop) = stop {
            refuse_second_path(&old.served, &stops, id)?;
            stopped.push((id.clone(), Arc::new(stop)));
        }
    }
    stops.0.extend(stopped.iter().cloned());
    let served = stops.force(&authored);

    let switches = changes.iter().filter(|(_, it)| matches!(it, Change::Force(_) | Change::Resume(_)));
    warnings.extend(edits::check_indexed(
        &old.served,
        &served,
        &switches.cloned().collect::<Vec<_>>(),
        options,
    )?);
    let kept = changes.iter().filter_map(|(id, change)| match change {
        Change::Reword(rewording) => rewording.warning(&served, id),
        _ => None,
    });
    warnings.extend(kept.take(MAX_WARNINGS));

    // A stop that ends with a rollout keeps its pin until then, so that pin must follow the edits too.
    let pinned = pins.iter().filter(|(_, pin)| pin.stop.is_some()).map(|(_, pin)| &pin.id);
    let news =
        pinned.filter(|id| old.authored.differs(&authored, id)).chain(stopped.iter().map(|(id, _)| id));
    let published =
        news.map(|id| (id.clone(), published_in(&authored, id, Stop::of(&served, id).as_ref()))).collect();
    Ok(Changed { new: Forms { authored, served }, warnings, published })
}

/// What a change does to the authored document. A stop and a resume leave it alone.
fn authors_part(document: &Index, id: &Id, change: &Change) -> Option<Change> {
    match change {
        Change::Force(_) | Change::Resume(_) => None,
        // A new flag has no switch to keep, so it is written as off.
        Change::Reword(edit @ Rewording { active: Some(false), .. }) if document.get(id).is_some() => {
            Some(Change::Reword(Rewording { active: None, ..edit.clone() }))
        }
        change => Some(change.clone()),
    }
}

fn edit_authored(
    old: &Arc<Index>,
    changes: &[(Id, Change)],
    pins: &[Numbered],
    options: Options<'_>,
) -> Result<(Arc<Index>, Vec<Finding>), ObjectError> {
    if changes.is_empty() {
        return Ok((old.clone(), Vec::new()));
    }
    let (new, warnings) = edits::check(old, changes, edits::edit(old, changes)?, options)?;
    let whole = changes.iter().filter(|(_, change)| matches!(change, Change::Put(_))).map(|(id, _)| id);
    let saved = Hidden::in_saved(&new, whole, pins);
    Ok((authored(&Arc::new(new), &saved, None)?, warnings))
}

/// Two stops of one boolean would take each other's value for the authored one.
fn refuse_second_path(served: &Index, stops: &Stops, id: &Id) -> Result<(), ObjectError> {
    let place = |id: &Id| Some(served.nested(id)?.object.span.start);
    let Some(own) = place(id).filter(|_| stops.get(id).is_none()) else { return Ok(()) };
    match stops.0.keys().find(|other| place(other) == Some(own)) {
        Some(other) => {
            let problem = format!("it is stopped as {}: name that path", Shown(other));
            Err(ObjectError::Impossible { id: id.clone(), problem })
        }
        None => Ok(()),
    }
}
