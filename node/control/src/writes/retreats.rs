//! Asks [`meridian_flags::retreat`] about the documents of an environment (ADR 0050).

use std::collections::BTreeMap;
use std::sync::Arc;

use meridian_flags::objects::{Id, Index, Stop};
use meridian_flags::retreat::{Compass, known_safe_value, may_launch_another};
use meridian_model::pin::Pin;
use meridian_model::queue::ObjectChange;
use meridian_model::{Digest, Mutation};

use super::attempt::{Attempt, Prepared};
use super::{NamedChange, WriteError};

impl Attempt<'_> {
    /// Whether the running rollout is a retreat. One whose documents cannot be read is none.
    pub(super) async fn is_retreat_running(&self) -> Result<bool, WriteError> {
        match self.documents.served_indexes(self.directory).await {
            Err(WriteError::Read(_) | WriteError::Index(_)) => Ok(false),
            served => self.is_retreat(served?, self.stop_pins()).await,
        }
    }

    /// Whether a write would begin the rollout of a retreat.
    pub(super) async fn begins_retreat(&self, prepared: Prepared) -> Result<bool, WriteError> {
        let Some(Mutation::Publish { document, .. }) = &prepared.mutation else { return Ok(false) };
        let mut documents = self.documents.served_indexes(self.directory).await?;
        documents.extend(self.documents.index(document).await?);
        let mut pins = self.stop_pins();
        pins.extend(prepared.facts.into_iter().flat_map(|facts| facts.new_pins));
        self.is_retreat(documents, pins).await
    }

    /// Whether the policy lets these changes skip the stages, because each stops a flag with its settled safe value.
    pub(super) async fn stops_skip_stages(&self, changes: &[NamedChange]) -> Result<bool, WriteError> {
        let at = &self.write.at;
        let is_allowed = self.directory.policy_of(at).is_some_and(|(_, policy)| policy.stops_now)
            || self.directory.running_rollout(at).is_some_and(|running| running.policy.stops_now);
        if !is_allowed || !changes.iter().all(|named| matches!(named.change, ObjectChange::Stop(_))) {
            return Ok(false);
        }
        let served = self.documents.served_indexes(self.directory).await?;
        let pins = self.stop_pins();
        let changes = changes.to_vec();
        let are_safe = move || {
            let settled = served.first()?;
            let known = Vec::from_iter(served.iter().rev().map(Arc::as_ref));
            let resolved = super::resolve_changes(changes.clone(), &known, &BTreeMap::new()).ok()?;
            let mut stops = resolved.iter().zip(&changes);
            Some(stops.all(|((id, _), named)| gives_safe_value(settled, id, &named.change, &pins)))
        };
        self.documents.run(move || Ok(are_safe().unwrap_or(false))).await
    }

    pub(super) fn stop_pins(&self) -> Vec<Pin> {
        let stops = self.directory.pins(&self.write.at).filter(|(_, pin)| pin.stop.is_some());
        stops.map(|(_, pin)| Pin::clone(pin)).collect()
    }

    async fn is_retreat(&self, documents: Vec<Arc<Index>>, pins: Vec<Pin>) -> Result<bool, WriteError> {
        let Ok([old, new]) = <[_; 2]>::try_from(documents) else { return Ok(false) };
        self.documents.run(move || Ok(Compass::new(&pins).is_retreat(&old, &new))).await
    }
}

fn gives_safe_value(settled: &Index, id: &Id, stop: &ObjectChange, pins: &[Pin]) -> bool {
    let Some(safe) = known_safe_value(settled, id) else { return false };
    if may_launch_another(settled, id, &safe) {
        return false;
    }
    if let ObjectChange::Stop(Some(named)) = stop {
        return matches!(Stop::new(settled, id, Some(named)), Ok(Some(stop)) if stop.value.json == safe);
    }
    // A repeated stop keeps the value of the first one.
    let mut earlier = pins.iter().filter(|pin| pin.id == *id).filter_map(|pin| pin.stop.as_ref());
    earlier.all(|stop| stop.value == Digest::of(safe.as_bytes()))
}
