//! Describes a change of objects to a retry, from the releases that its first attempt has made.

use std::sync::Arc;

use meridian_flags::formats;
use meridian_flags::objects::resolve;
use meridian_model::{Release, Version};

use super::describe;
use super::stops::describe_stops;
use crate::writes::draft::Derived;
use crate::writes::draft::{Draft, Edited};
use crate::writes::proposal::Attempt;
use crate::writes::{Effect, NamedChange, Receipt, WriteError, pins, schedule};

/// `version` is the newest one that the first attempt has made.
pub(in crate::writes) async fn repeated_objects(
    attempt: &Attempt<'_>,
    changes: &[NamedChange],
    version: Version,
) -> Result<Receipt, WriteError> {
    let directory = attempt.directory;
    let at = &attempt.write.at;
    let Some(made) = directory.release(at, version) else {
        return Ok(Receipt::new(Effect::Released, version));
    };
    // A switch during a rollout has also made a release of the settled document.
    let twin =
        made.provenance.twin.filter(|twin| *twin < version).and_then(|twin| directory.release(at, twin));
    let mut receipt = match committed(attempt, changes, made, twin).await? {
        Some(derived) => {
            let mut receipt = describe(&derived.draft, version);
            describe_stops(attempt, &derived, &[], &mut receipt);
            receipt
        }
        None => Receipt::new(Effect::Released, version),
    };
    receipt.schedule =
        directory.running_rollout(at).filter(|running| running.covers(version)).map(|running| match twin {
            Some(_) => schedule::of_switch(running, version, directory),
            None => {
                schedule::of_objects(&running.policy, version, schedule::baked_in_all_s(running, directory))
            }
        });
    let was_last_stage = directory.rollout_of(at, version).is_some_and(|rollout| {
        rollout.is_last_stage() && rollout.stages.last().is_some_and(|last| last.began_at_ms <= made.time_ms)
    });
    receipt.release = Some(if was_last_stage { made } else { twin.unwrap_or(made) }.clone());
    pins::warn_as_recorded(&mut receipt);
    Ok(receipt)
}

/// Compares the releases with those before them. `None` if the history has dropped one of those.
async fn committed(
    attempt: &Attempt<'_>,
    changes: &[NamedChange],
    made: &Arc<Release>,
    twin: Option<&Arc<Release>>,
) -> Result<Option<Derived>, WriteError> {
    let Attempt { directory, documents, write, .. } = *attempt;
    let edited = async |before: Option<&Arc<Release>>, after: &Arc<Release>| -> Result<_, WriteError> {
        let old = match documents.base_index(before).await? {
            None if after.version == 1 => Some(Arc::new(formats::empty_index(after.format))),
            old => old,
        };
        let (both, document) =
            (old.zip(documents.base_index(Some(after)).await?), documents.stored(after).await?);
        Ok(both.map(|(old, new)| Edited::committed(old, new, document)))
    };
    let before = directory.release_before(&write.at, twin.unwrap_or(made).version);
    let Some(newest) = edited(before, made).await? else { return Ok(None) };
    let settled = match twin {
        Some(twin) => {
            edited(twin.follows.and_then(|version| directory.release(&write.at, version)), twin).await?
        }
        None => None,
    };
    let changes = changes.to_vec();
    let compare = move || {
        let both = || settled.iter().chain([&newest]);
        let is_changed = |id: &str| both().any(|it| it.old.differs(&it.new, id));
        let exists = |id: &str| both().any(|it| it.new.get(id).is_some());
        let named = changes.into_iter().filter_map(|NamedChange { name, change }| {
            Some((resolve(&name, is_changed).or_else(|_| resolve(&name, exists)).ok()?, change))
        });
        let (ids, changes): (Vec<_>, _) = named.unzip();
        let mut draft = Draft::new(newest, settled, &ids);
        draft.explain(false, false);
        Ok(Derived {
            draft,
            changes,
            ids,
            ending: Default::default(),
            waiting: Vec::new(),
            uncorrected: Vec::new(),
            publications: Vec::new(),
            has_doubtful_stop: false,
        })
    };
    documents.run(compare).await.map(Some)
}
