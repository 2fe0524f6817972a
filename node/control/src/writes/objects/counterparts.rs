//! Gives a switch the id that its flag has in each served version, because a rollout may change the format (ADR 0039).

use std::collections::BTreeMap;
use std::sync::Arc;

use meridian_flags::objects::{Id, Index, resolve};
use meridian_flags::pins::stop_of;
use meridian_model::facts::Facts;
use meridian_model::queue::ObjectChange;
use meridian_replication::platform::offload;

use crate::writes::proposal::Attempt;
use crate::writes::{NamedChange, WriteError};

/// A name that fits no flag stays as it is, so that the write is refused for it.
pub(super) async fn in_each_version(
    attempt: &Attempt<'_>,
    changes: &[NamedChange],
    served: Vec<Arc<Index>>,
) -> Result<Vec<NamedChange>, WriteError> {
    let changes = changes.to_vec();
    let has_two_formats = served.iter().any(|document| document.format() != served[0].format());
    // An alert or the queue may have the id from before a change of the format.
    let follows_flag = move |change: &ObjectChange| match change {
        ObjectChange::Switch(_) => has_two_formats,
        other => other.is_switch(),
    };
    if !changes.iter().any(|named| follows_flag(&named.change)) {
        return Ok(changes);
    }
    let pins = attempt.pins().all();
    let expand = move || {
        let mut all = Vec::new();
        let mut seen = BTreeMap::new();
        for named @ NamedChange { name, change } in &changes {
            let mut ids = if follows_flag(change) { ids_of(name, &served) } else { Vec::new() };
            if *change == ObjectChange::Resume
                && let Some(stop) = stop_of(&pins, name)
            {
                ids.push(stop.id.clone());
            }
            if ids.is_empty() {
                all.push(named.clone());
            }
            // Two names may mean the same flag.
            ids.retain(|id| seen.insert(id.clone(), change) != Some(change));
            all.extend(ids.iter().map(|id| NamedChange { name: id.to_string(), change: change.clone() }));
        }
        all
    };
    offload(expand).await.map_err(|_| WriteError::Interrupted)
}

fn ids_of(name: &str, served: &[Arc<Index>]) -> Vec<Id> {
    let resolved = served.iter().find_map(|document| {
        let of_format = served.iter().filter(|other| other.format() == document.format());
        resolve(name, |id| of_format.clone().any(|other| other.get(id).is_some())).ok()
    });
    served.iter().filter_map(|document| document.counterpart(resolved.as_deref().unwrap_or(name))).collect()
}

/// The stop in the old format ends when the rollout is done, because its counterpart then holds in all regions.
pub(super) fn hand_over(attempt: &Attempt<'_>, newest: &Index, facts: &mut Facts) {
    let Some(running) = attempt.directory.running_rollout(&attempt.write.at) else { return };
    let all = facts.new_pins.iter().chain(attempt.directory.pins(&attempt.write.at).map(|(_, pin)| &**pin));
    let stopped: Vec<_> = all.filter(|pin| pin.stop.is_some()).map(|pin| pin.id.clone()).collect();
    for pin in facts.new_pins.iter_mut().filter(|pin| pin.stop.is_some() && newest.is_foreign(&pin.id)) {
        if newest.counterpart(&pin.id).is_some_and(|id| stopped.contains(&id)) {
            pin.ends_with = Some(running.version);
        }
    }
}
