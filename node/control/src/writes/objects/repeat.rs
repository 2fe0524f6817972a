//! Answers a change of objects that the client repeats under its request id.

use std::sync::Arc;

use meridian_flags::objects::{Id, SafeValue, changed_ids};
use meridian_flags::pins::Stops;
use meridian_flags::stops::differs_only_in_switch;
use meridian_model::state::Directory;
use meridian_model::{Format, Outcome, Refusal, Release, Version};
use meridian_replication::Committed;

use super::derive::derive;
use super::stops::describe_stops;
use super::{Bases, Derived, describe};
use crate::writes::attempt::Attempt;
use crate::writes::documents::Documents;
use crate::writes::draft::Edited;
use crate::writes::queue::{entry_of, place_in_queue};
use crate::writes::request::old_versions;
use crate::writes::{Effect, NamedChange, Receipt, WhenBusy, Write, WriteError, pins, schedule};

/// It is the same request if it gives the same documents when it is made again on the releases before.
pub(in crate::writes) async fn repeat_objects(
    attempt: &Attempt<'_>,
    changes: &[NamedChange],
    format: Option<Format>,
    Committed { outcome, revision }: Committed,
) -> Result<Receipt, WriteError> {
    let directory = attempt.directory;
    let reused = || WriteError::from(Refusal::RequestIdReused);
    let at = &attempt.write.at;
    let (version, time_ms) = match outcome {
        Outcome::Refused(refusal) => return Err(refusal.into()),
        Outcome::Done if attempt.write.options.when_busy == WhenBusy::Queue => {
            let head = directory.find_environment(at)?.head;
            let receipt = Receipt::new(Effect::Queued(place_in_queue(attempt.write, directory)), head);
            return Ok(Receipt { revision, entry: entry_of(attempt.write, directory), ..receipt });
        }
        Outcome::Done | Outcome::IdListChanged { .. } => return Err(reused()),
        Outcome::Published { version, time_ms } => (version, time_ms),
    };
    let made = directory.release(at, version);
    let twin = made.and_then(|made| lower_twin(attempt.write, directory, made));
    let bases = Bases {
        newest: directory.release_before(at, twin.map_or(version, |twin| twin.version)),
        settled: twin.and_then(|twin| directory.release(at, twin.follows?)),
        made: [made, twin],
        ..Bases::default()
    };
    let oldest = directory.releases(at, 0..Version::MAX).next().map_or(1, |oldest| oldest.version);
    let mut needed =
        old_versions(changes).into_iter().chain(twin.and_then(|twin| twin.follows)).chain([version - 1]);
    if oldest > 1 && needed.any(|needed| needed < oldest) {
        // The history has dropped what the comparison needs.
        return Ok(Receipt { release: made.cloned(), revision, ..Receipt::new(Effect::Released, version) });
    }
    let made = made.filter(|made| made.time_ms == time_ms).ok_or_else(reused)?;
    let mut pins = attempt.pins().all();
    pins.retain(|(_, pin)| bases.newest.is_some_and(|base| pin.version <= base.version));
    let derived = derive(attempt, changes, format, bases, pins).await;
    let derived = derived.map_err(|error| if error.is_refusal() { reused() } else { error })?;
    for (edited, made) in derived.draft.documents().zip(twin.into_iter().chain([made])) {
        if edited.document.digest != made.digest
            && !differs_by_stops(attempt.documents, edited, made, &derived).await?
        {
            return Err(reused());
        }
    }
    let draft = &derived.draft;
    let mut receipt = Receipt { revision, ..describe(draft, version) };
    describe_stops(attempt, &derived, None, &mut receipt);
    receipt.schedule =
        directory.running_rollout(at).filter(|running| running.covers(version)).map(|running| match twin {
            Some(_) => schedule::of_switch(running, version, directory),
            None => {
                schedule::of_objects(&running.policy, version, schedule::baked_in_all_s(running, directory))
            }
        });
    let was_last_stage = directory.rollout_of(at, version).is_some_and(|rollout| {
        rollout.is_last_stage() && rollout.stages.last().is_some_and(|last| last.began_at_ms <= time_ms)
    });
    let release = if was_last_stage { made } else { twin.unwrap_or(made) };
    receipt.release = Some(release.clone());
    pins::warn_as_recorded(&mut receipt);
    Ok(receipt)
}

/// Whether a release has the edited document with the stops that its objects had. Their pins may have ended since.
async fn differs_by_stops(
    documents: &Documents<'_>,
    edited: &Edited,
    made: &Release,
    Derived { ids, changes, .. }: &Derived,
) -> Result<bool, WriteError> {
    let Ok(made) = documents.index_of(made).await? else { return Ok(false) };
    let kept = ids.iter().zip(changes).filter(|(_, change)| !change.intent().lifts());
    let kept: Vec<_> = kept.map(|(id, _)| id.clone()).collect();
    let (old, new) = (edited.old.clone(), edited.new.clone());
    documents
        .run(move || {
            let nested = kept.iter().flat_map(|id| old.nested_in(id)).map(|flag| &flag.id);
            let forced = Stops::shared(&old, &made, kept.iter().chain(nested)).force(&new);
            let forced = forced.as_ref().unwrap_or(&new);
            let has_same_stop = |id: &Id| {
                SafeValue::of(forced, id).is_some_and(|value| SafeValue::of(&made, id) == Some(value))
                    && differs_only_in_switch(forced, &made, id)
            };
            Ok(changed_ids(forced, &made).iter().all(|changed| has_same_stop(&changed.id)))
        })
        .await
}

/// The other release of a switch during a rollout. Before state version 4, only its equal message tells it.
fn lower_twin<'d>(write: &Write, directory: &'d Directory, made: &Release) -> Option<&'d Arc<Release>> {
    let before = directory.release_before(&write.at, made.version)?;
    let is_twin = match made.provenance.origin {
        Some(_) => made.provenance.twin == Some(before.version),
        None => before.follows.is_some() && before.message == made.message,
    };
    is_twin.then_some(before)
}
