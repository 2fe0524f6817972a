//! Asks [`meridian_flags::mitigation`] about the documents of an environment (ADR 0050).

use std::sync::Arc;

use meridian_flags::edits::Change;
use meridian_flags::mitigation::{Compass, known_safe_value, may_launch_another};
use meridian_flags::objects::{Index, ObjectError, SAFE_VALUE};
use meridian_model::pin::{Numbered, Pin};
use meridian_model::queue::ObjectChange;
use meridian_model::{EnvironmentRef, Mutation, Shown};

use super::attempt::{Attempt, Prepared};
use super::objects::counterparts::in_each_version;
use super::objects::stops::force;
use super::{NamedChange, WriteError};

/// What a policy with `--switches stops` does with a change of objects.
#[derive(PartialEq, Eq)]
pub(super) enum StopPace {
    /// The policy lacks that choice, or the change does more than stop flags.
    Usual,
    Now,
    /// With the reason.
    Staged(String),
}

impl Attempt<'_> {
    /// Whether the running rollout is a mitigation. One whose documents cannot be read is none.
    pub(super) async fn is_mitigation_running(&self) -> Result<bool, WriteError> {
        match self.documents.served_indexes(self.directory).await {
            Err(WriteError::Read(_) | WriteError::Index(_)) => Ok(false),
            served => self.is_mitigation(served?, self.stop_pins()).await,
        }
    }

    /// Whether a write would begin the rollout of a mitigation.
    pub(super) async fn begins_mitigation(&self, prepared: Prepared) -> Result<bool, WriteError> {
        let Some(Mutation::Publish { document, .. }) = &prepared.mutation else { return Ok(false) };
        let mut documents = self.documents.served_indexes(self.directory).await?;
        documents.extend(self.documents.index(document).await?);
        let mut pins = self.stop_pins();
        pins.extend(prepared.facts.into_iter().flat_map(|facts| facts.new_pins));
        self.is_mitigation(documents, pins).await
    }

    /// The policy may let these changes skip the stages if each stops a flag with its settled safe value.
    pub(super) async fn pace_of_stops(&self, changes: &[NamedChange]) -> Result<StopPace, WriteError> {
        let at = &self.write.at;
        let is_allowed = self.directory.policy_of(at).is_some_and(|(_, policy)| policy.stops_now)
            || self.directory.running_rollout(at).is_some_and(|running| running.policy.stops_now);
        if !is_allowed || !changes.iter().all(|named| matches!(named.change, ObjectChange::Stop(_))) {
            return Ok(StopPace::Usual);
        }
        let served = self.documents.served_indexes(self.directory).await?;
        if served.is_empty() {
            return Ok(StopPace::Usual);
        }
        let pins = self.pins().all();
        let changes = in_each_version(self, changes, served.clone()).await?;
        let at = at.clone();
        let pace = move || {
            let served: Vec<_> = served.iter().map(Arc::as_ref).collect();
            let why =
                |stop| why_staged(&at, stop, &served, &pins).unwrap_or_else(|error| Some(error.to_string()));
            Ok(changes.iter().find_map(why).map_or(StopPace::Now, StopPace::Staged))
        };
        self.documents.run(pace).await
    }

    pub(super) fn stop_pins(&self) -> Vec<Pin> {
        let stops = self.directory.pins(&self.write.at).filter(|(_, pin)| pin.stop.is_some());
        stops.map(|(_, pin)| Pin::clone(pin)).collect()
    }

    async fn is_mitigation(&self, documents: Vec<Arc<Index>>, pins: Vec<Pin>) -> Result<bool, WriteError> {
        let Ok([old, new]) = <[_; 2]>::try_from(documents) else { return Ok(false) };
        self.documents.run(move || Ok(Compass::new(&pins).is_mitigation(&old, &new))).await
    }
}

/// The settled document is the first of the `served` ones.
fn why_staged(
    at: &EnvironmentRef,
    stop: &NamedChange,
    served: &[&Index],
    pins: &[Numbered],
) -> Result<Option<String>, ObjectError> {
    let settled = served[0];
    let id = Change::Stop.resolve(&stop.name, &served.iter().rev().copied().collect::<Vec<_>>())?;
    let named = if let ObjectChange::Stop(named) = &stop.change { named.as_deref() } else { None };
    let settled_id = settled.counterpart(&id).unwrap_or_else(|| id.clone());
    let why = match (known_safe_value(settled, &settled_id), force(&id, named, served, pins)?) {
        _ if settled.get(&settled_id).is_none() => format!(
            "only the running rollout has that flag, and `meridian rollout abort {at} --reason TEXT` rolls it back"
        ),
        (None, _) => format!("its safe value is not known: a flag declares one in {SAFE_VALUE}"),
        (Some(safe), _) if may_launch_another(settled, &settled_id, &safe) => {
            "it could launch another flag".to_owned()
        }
        (Some(safe), Change::Force(stop)) if stop.value.json == safe => return Ok(None),
        (Some(safe), _) => format!("it would not give the safe value {}", Shown(&safe)),
    };
    Ok(Some(format!("the kill switch of {} cannot skip the stages, because {why}", Shown(&id))))
}
