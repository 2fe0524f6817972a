//! Finds the last change of a flag, which a `flag rollback` without a version undoes.

use std::sync::Arc;

use meridian_flags::objects::{Id, Index, differs_in_value};
use meridian_flags::rules;
use meridian_flags::stops::differs_only_in_switch;
use meridian_model::Release;
use meridian_model::facts::Origin;
use meridian_model::pin::names;

use super::error::Final;
use super::proposal::Attempt;
use super::rollback_target::must_be_tested;
use super::{Conflict, WriteError};

/// Each one is read and indexed. Only stops, resumes and large publishes are compared in vain.
const MAX_COMPARED_RELEASES: usize = 32;

/// The last change of a flag in the authored document.
pub(super) struct LastChange {
    pub(super) id: Id,
    pub(super) release: Arc<Release>,
    /// The release that has the flag as it was before, and its authored document.
    pub(super) target: Arc<Release>,
    pub(super) old: Arc<Index>,
    pub(super) new: Arc<Index>,
}

/// Refuses a change whose undoing would probably do harm, so that two people can answer one alert.
pub(super) async fn undoable_change(attempt: &Attempt<'_>, name: &str) -> Result<LastChange, WriteError> {
    let change = last_change(attempt, name).await?;
    let LastChange { id, release, target, old, new } = &change;
    let is_switched_off = || {
        new.get(id).is_some_and(|flag| flag.enabled == Some(false)) && differs_only_in_switch(old, new, id)
    };
    let kind = match release.provenance.origin {
        Some(Origin::Rollback | Origin::Abort | Origin::Revert) => Some(Final::Rollback),
        _ if old.get(id).is_none() => Some(Final::Creation),
        // A release does not record whether its queued change was the end of an `--until`.
        Some(Origin::Queue) if is_switched_off() => Some(Final::QueuedEnd),
        _ => None,
    };
    if let Some(kind) = kind {
        let (at, id, release) = (attempt.write.at.clone(), id.clone(), release.clone());
        return Err(Conflict::FinalChange { at, id, kind, release, target: target.version }.into());
    }
    must_be_tested(attempt, target)?;
    Ok(change)
}

async fn last_change(attempt: &Attempt<'_>, name: &str) -> Result<LastChange, WriteError> {
    let (directory, at, pins) = (attempt.directory, &attempt.write.at, attempt.pins());
    let head =
        directory.release(at, directory.head(at)).ok_or_else(|| Conflict::NothingPublished(at.clone()))?;
    let history = || std::iter::successors(Some(head), |release| directory.replaced_by(at, release));
    let newest = pins.forms(head).await?.authored;
    let id = rules::find(&newest, name).or_else(|unknown| {
        // The last change may have deleted it.
        let mut changed = history().filter_map(|it| it.provenance.changed.as_ref()).flat_map(|it| &it.first);
        changed.find(|changed| names(name, &changed.id)).map(|changed| changed.id.clone()).ok_or(unknown)
    })?;
    let owner = newest.owner(&id).unwrap_or_else(|| id.clone());
    let may_change = |release: &&Arc<Release>| {
        let changed = release.provenance.changed.as_ref().filter(|changed| changed.is_complete());
        changed.is_none_or(|changed| changed.first.iter().any(|changed| changed.id == owner))
    };
    for release in history().filter(may_change).take(MAX_COMPARED_RELEASES).collect::<Vec<_>>() {
        // An immediate change during the running rollout is undone with the document that all regions have had.
        let is_rolling_out = directory.running_rollout(at).is_some_and(|it| it.covers(release.version));
        let twin =
            release.provenance.twin.filter(|_| is_rolling_out).and_then(|twin| directory.release(at, twin));
        let release = twin.unwrap_or(release);
        let Some(target) = directory.replaced_by(at, release) else { break };
        let (old, new) = (pins.forms(target).await?.authored, pins.forms(release).await?.authored);
        if differs_in_value(&old, &new, &id) {
            return Ok(LastChange { id, release: release.clone(), target: target.clone(), old, new });
        }
    }
    Err(Conflict::NoLastChange(id).into())
}
