//! Drops each planned change whose flag another write has changed, because what was approved must be what happens.

use std::sync::Arc;

use meridian_flags::findings::{Finding, rule};
use meridian_flags::objects::{Id, Index, ObjectValue};
use meridian_model::facts::DroppedChange;
use meridian_model::ids::Digest;
use meridian_model::queue::QueuedChange;
use meridian_model::state::Directory;
use meridian_model::{EnvironmentRef, Mutation, Shown};
use meridian_replication::platform::offload;

use crate::writes::proposal::{Attempt, Proposal};
use crate::writes::{Kind, WriteError};

/// Adds the drops to a write that makes a document. The leader's task finds those of any other write a moment later.
pub(in crate::writes) async fn drop_with(
    attempt: &Attempt<'_>,
    proposal: &mut Proposal,
) -> Result<(), WriteError> {
    let at = &attempt.write.at;
    let Proposal { mutation: Some(Mutation::Publish { document, .. }), facts: Some(facts), receipt, .. } =
        proposal
    else {
        return Ok(());
    };
    // A stop has dropped the changes of its flags, and must not wait.
    if attempt.write.kind() == Kind::Stop || watched(attempt.directory, at).next().is_none() {
        return Ok(());
    }
    let Ok(index) = attempt.documents.index(document).await? else { return Ok(()) };
    for (number, change, id) in in_document(attempt.directory, at, index).await? {
        if !facts.takes.contains(&number) && facts.drops.iter().all(|it| it.number != number) {
            let text = format!("the change of {} that {} has queued is dropped", Shown(&id), change.by);
            receipt.warnings.push(Finding::warning(rule::QUEUE_DROPPED, text).at(&id));
            let why = format!("{} changed {}", attempt.sender.author.name(), Shown(&id));
            facts.drops.push(DroppedChange { number, why });
        }
    }
    Ok(())
}

/// A change that waits only for a rollout is judged at its release, because an abort may bring its flag back.
pub(in crate::writes) fn watched<'a>(
    directory: &'a Directory,
    at: &EnvironmentRef,
) -> impl Iterator<Item = (u64, &'a Arc<QueuedChange>)> + use<'a> {
    directory.queue(at).filter(|(_, change)| !change.plan.is_plain() && !change.plan.is_closing())
}

/// Each watched change with its first object that differs in this document.
pub(in crate::writes) async fn in_document(
    directory: &Directory,
    at: &EnvironmentRef,
    index: Arc<Index>,
) -> Result<Vec<(u64, Arc<QueuedChange>, Id)>, WriteError> {
    let watched: Vec<_> = watched(directory, at).map(|(number, change)| (number, change.clone())).collect();
    let find = move || {
        let overtaken = |(number, change): (u64, Arc<QueuedChange>)| {
            Some((number, change.clone(), changed_object(&change, &index)?))
        };
        watched.into_iter().filter_map(overtaken).collect()
    };
    offload(find).await.map_err(|_| WriteError::Interrupted)
}

/// Blocks.
pub(in crate::writes) fn changed_object(change: &QueuedChange, index: &Index) -> Option<Id> {
    change
        .objects
        .iter()
        .find(|object| object.digest != digest(index, &object.id))
        .map(|object| object.id.clone())
}

/// Ignores the layout, because an abort may bring back the same object from a file that was formatted differently.
fn digest(index: &Index, id: &Id) -> Option<Digest> {
    ObjectValue::of(index, id).digest()
}

pub(in crate::writes) async fn value_digests(
    index: Arc<Index>,
    ids: Vec<Id>,
) -> Result<Vec<Option<Digest>>, WriteError> {
    offload(move || ids.iter().map(|id| digest(&index, id)).collect())
        .await
        .map_err(|_| WriteError::Interrupted)
}
