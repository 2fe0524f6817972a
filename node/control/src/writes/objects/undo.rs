//! Finds the undo of what a running rollout carries. In the queue it would wait until all regions have the mistake.

use meridian_flags::edits::Change;
use meridian_flags::findings::{Finding, rule};
use meridian_flags::objects::differs_in_value;
use meridian_model::Shown;
use meridian_model::queue::ObjectChange;
use meridian_model::rollout::Rollout;

use crate::writes::draft::Derived;
use crate::writes::proposal::Attempt;
use crate::writes::request::old_versions;
use crate::writes::{Conflict, NamedChange, WriteError};

/// Refuses to restore an object that the rollout changes from a version that lacks this change.
pub(super) async fn refuse_restore(
    attempt: &Attempt<'_>,
    rollout: &Rollout,
    changes: &[NamedChange],
) -> Result<(), WriteError> {
    let Attempt { directory, documents, .. } = *attempt;
    let at = &attempt.write.at;
    for version in old_versions(changes) {
        // A switch during the rollout makes a later version of the old document, which `follows` an earlier one.
        let release = directory
            .release(at, version)
            .filter(|it| version < rollout.version || version > rollout.version && it.follows.is_some());
        let Some(restored) = documents.base_index(release).await? else { continue };
        let served = documents.served_indexes(directory).await?;
        let restores = changes.iter().filter(|named| named.change == ObjectChange::AsInVersion(version));
        let names: Vec<_> = restores.map(|named| named.name.clone()).collect();
        let find = move || {
            let [settled, newest] = &served[..] else { return Ok(None) };
            let change = Change::AsIn(restored.clone());
            let mut ids = names.iter().filter_map(|name| change.resolve(name, &[newest]).ok());
            Ok(ids
                .find(|id| differs_in_value(settled, newest, id) && differs_in_value(&restored, newest, id)))
        };
        if let Some(id) = documents.run(find).await? {
            return Err(Conflict::Undo { at: at.clone(), id, version: rollout.version }.into());
        }
    }
    Ok(())
}

/// Another change that brings the old value back may be meant to follow the rollout, as the end of a sale is.
pub(super) async fn warning(
    attempt: &Attempt<'_>,
    rollout: &Rollout,
    derived: &Derived,
) -> Result<Option<Finding>, WriteError> {
    let at = &attempt.write.at;
    let served = attempt.documents.served_indexes(attempt.directory).await?;
    let edited = derived.draft.newest.new.clone();
    let ids = derived.ids.clone();
    let find = move || {
        let [settled, newest] = &served[..] else { return Ok(None) };
        Ok(ids
            .into_iter()
            .find(|id| differs_in_value(settled, newest, id) && !differs_in_value(settled, &edited, id)))
    };
    Ok(attempt.documents.run(find).await?.map(|id| {
        let text = format!(
            "this undoes what version {} changes in {}, but only after all regions have got that: roll it back \
             now with `meridian rollout abort {at} --reason TEXT`",
            rollout.version,
            Shown(&id)
        );
        Finding::warning(rule::QUEUE_UNDOES, text)
    }))
}
