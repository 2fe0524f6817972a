//! Makes the plan of a new queued change, and tells what its steps would do.

use std::collections::BTreeMap;
use std::sync::Arc;

use meridian_flags::edits::{self, Change};
use meridian_flags::formats;
use meridian_flags::mitigation::{is_safe_when_off, is_safer};
use meridian_flags::objects::{Id, Index, ObjectError};
use meridian_model::Shown;
use meridian_model::facts::Origin;
use meridian_model::pin::Pinned;
use meridian_model::queue::ObjectChange;
use meridian_model::queue::plan::{Approval, MAX_AHEAD_MS, Plan, Start, Step};
use meridian_proto::text::utc;

use crate::writes::draft::Derived;
use crate::writes::objects::resolve;
use crate::writes::proposal::Attempt;
use crate::writes::request::Timing;
use crate::writes::{NamedChange, Pace, WriteError, approvals};

pub(super) async fn plan(attempt: &Attempt<'_>, derived: &Derived) -> Result<Plan, WriteError> {
    let options = &attempt.write.options;
    let Timing { not_before_ms, until_ms, ramp, mut later } = options.timing.clone().unwrap_or_default();
    if not_before_ms.is_some() || until_ms.is_some() || ramp.is_some() {
        check_times(attempt, not_before_ms.into_iter().chain(until_ms))?;
        must_be_ours(attempt, &derived.ids)?;
    }
    let (old, new) = (derived.draft.newest.old.clone(), derived.draft.newest.new.clone());
    let ids = derived.ids.clone();
    let asks = attempt.directory.needs_approvals(&attempt.write.at);
    let is_exempt = approvals::exemption(attempt).is_some();
    let is_now = options.pace == Pace::Now;
    let work = move || {
        if let Some(until_ms) = until_ms {
            let is_safe = ids.iter().all(|id| is_safe_when_off(&new, id));
            let start = if is_safe { Start::Closing(until_ms) } else { Start::At(until_ms) };
            later.push(Step { start, change: ObjectChange::Switch(false) });
        }
        // Refuses a later step now, and not in the middle of the ramp.
        after_each(&new, &ids, &later)
            .map_err(|error| WriteError::Object { error, document: String::new() })?;
        let approval = match (asks, is_exempt) {
            (true, true) => Approval::Waived,
            (true, false) if !later.is_empty() || !is_safer(&old, &new) => Approval::Wanted,
            _ => Approval::NotAsked,
        };
        let start = if ramp.is_some() { Start::Baked } else { not_before_ms.map_or(Start::Soon, Start::At) };
        Ok(Plan { approval, start, later, steps_done: 0, ramp, is_now })
    };
    attempt.documents.run(work).await
}

/// The document after each of these steps. Blocks.
pub(crate) fn after_each(
    first: &Arc<Index>,
    ids: &[Id],
    steps: &[Step],
) -> Result<Vec<Arc<Index>>, ObjectError> {
    let mut documents: Vec<Arc<Index>> = Vec::new();
    for step in steps {
        let old = documents.last().unwrap_or(first);
        let named = ids.iter().map(|id| NamedChange { name: id.to_string(), change: step.change.clone() });
        let mut changes = resolve(named.collect(), &[old], &BTreeMap::new())?;
        for (_, change) in changes.iter_mut().filter(|(_, change)| matches!(change, Change::Switch(false))) {
            *change = Change::Disable;
        }
        documents.push(Arc::new(formats::index(old.format(), edits::edit(old, &changes)?)?));
    }
    Ok(documents)
}

fn check_times(attempt: &Attempt<'_>, times: impl Iterator<Item = u64>) -> Result<(), WriteError> {
    let mut earliest_ms = attempt.now_ms;
    for time_ms in times {
        if time_ms <= earliest_ms || time_ms > attempt.now_ms + MAX_AHEAD_MS {
            let (time, earliest) = (utc(time_ms), utc(earliest_ms));
            return Err(WriteError::Invalid(format!(
                "{time} cannot be scheduled: name a time after {earliest}, and within 30 days"
            )));
        }
        earliest_ms = time_ms;
    }
    Ok(())
}

/// The next change at a flag's source would drop its plan, or be refused for it.
fn must_be_ours(attempt: &Attempt<'_>, ids: &[Id]) -> Result<(), WriteError> {
    let at = &attempt.write.at;
    let is_added_here = |id: &Id| {
        attempt.directory.pins(at).any(|(_, pin)| {
            pin.id == *id && matches!(&pin.pinned, Pinned::Object { was, .. } if was.contains(&None))
        })
    };
    let (owner, id) = match attempt.directory.pinning(at).and_then(|pinning| pinning.source) {
        Some(Origin::Mirror) => ("a mirror", ids.first()),
        Some(_) => ("git", ids.iter().find(|id| !is_added_here(id))),
        None => return Ok(()),
    };
    id.map_or(Ok(()), |id| {
        let text = format!(
            "{owner} owns {}, so it can have no schedule and no ramp: make each change at its source",
            Shown(id)
        );
        Err(WriteError::Invalid(text))
    })
}
