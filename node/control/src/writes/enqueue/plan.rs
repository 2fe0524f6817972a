//! Makes the plan of a new queued change: its steps as instructions, their times, and whether it needs an approval.

use std::collections::BTreeSet;
use std::sync::Arc;

use meridian_flags::harmless::{self, Harmless};
use meridian_flags::objects::ObjectValue;
use meridian_flags::pins::Forms;
use meridian_flags::queued::instruction;
use meridian_model::queue::plan::{Approval, MAX_AHEAD_MS, Plan, Start, Step};
use meridian_model::queue::{Basis, ObjectChange, QueuedChange};
use meridian_proto::text::utc;

use super::neighbours::{in_the_way, shared_id};
use crate::writes::proposal::{Attempt, Proposal};
use crate::writes::steps::{Steps, end_of, forecast};
use crate::writes::{Kind, Pace, Timing, WriteError, approvals, harmlessness};

/// The plan as the request has it.
pub(super) fn asked(attempt: &Attempt<'_>) -> Result<Plan, WriteError> {
    let options = &attempt.write.options;
    let timing = options.timing.clone().unwrap_or_default();
    if timing.is_timed() && attempt.directory.mirror(&attempt.write.at).is_some() {
        let text = "a mirror owns this environment, so it can have no schedule and no ramp: make each change at its source";
        return Err(WriteError::Invalid(text.to_owned()));
    }
    let Timing { not_before_ms, until_ms, ramp, mut later } = timing;
    check_times(attempt, not_before_ms.into_iter().chain(until_ms))?;
    later.extend(
        until_ms
            .map(|until_ms| Step { start: Start::Closing(until_ms), change: ObjectChange::Switch(false) }),
    );
    let start = if ramp.is_some() { Start::Baked } else { not_before_ms.map_or(Start::Soon, Start::At) };
    Ok(Plan {
        approval: Approval::NotAsked,
        start,
        later,
        steps_done: 0,
        ramp,
        is_now: options.pace == Pace::Now,
    })
}

/// Below state version 10 a leader of 0.7.0 may release the change, so it gets that release's form, which has no end for a value.
pub(super) fn is_instruction(attempt: &Attempt<'_>, change: &QueuedChange) -> bool {
    attempt.directory.queues_instructions()
        || change.plan.until_ms().is_some() && !change.objects[0].change.is_switch()
}

/// The change as the queue stores it. `documents` are the newest one and the one with its first step.
pub(super) async fn complete(
    attempt: &Attempt<'_>,
    proposal: &Proposal,
    documents: [Forms; 2],
    asked: QueuedChange,
    queue: &[(u64, &Arc<QueuedChange>)],
) -> Result<QueuedChange, WriteError> {
    let at = &attempt.write.at;
    let newest = documents[0].clone();
    let version = is_instruction(attempt, &asked).then(|| attempt.directory.head(at));
    let steps = Steps::load(attempt, 0, &asked).await?;
    let mut change = attempt.documents.run(move || with_basis(steps, &documents, version)).await?;

    let start_ms = change.plan.time_ms().unwrap_or(attempt.now_ms);
    let is_earlier = |number: u64, other: &QueuedChange| {
        queue.iter().any(|(staying, _)| *staying == number)
            && shared_id(&change, other).is_some()
            && other.plan.time_ms().is_none_or(|time_ms| time_ms <= start_ms)
    };
    let earlier = Steps::load_where(attempt, is_earlier).await?;
    let last = earlier.last().and_then(|other| {
        let id = shared_id(&change, &other.change)?;
        Some(in_the_way(at, id, "a change that conflicts with this one", (other.number, &other.change)))
    });
    let steps = Steps::load(attempt, 0, &change).await?;
    let try_steps = move || {
        let before = forecast(earlier, newest, start_ms);
        let after = steps.each(&before).map_err(|error| last.map_or(error, WriteError::from))?;
        let effect = before.prove_harmless(&after[0]);
        let documents: Vec<_> = [before].into_iter().chain(after).map(|it| it.authored).collect();
        Ok((effect, documents.windows(2).all(|it| harmless::prove(&it[0], &it[1]) == Some(Harmless::Same))))
    };
    let (mut effect, changes_nothing) = attempt.documents.run(try_steps).await?;

    let plan = &mut change.plan;
    let resumes = change.objects.iter().any(|object| object.change == ObjectChange::Resume);
    if changes_nothing && !resumes && plan.time_ms().or(plan.until_ms()).is_some() {
        return Err(WriteError::Invalid(format!(
            "nothing is scheduled, because the change would make no difference to any user at that time: `meridian flag list {at}` \
             shows who gets each flag, and `meridian flag ramp {at} FLAG 100 --at TIME` launches one that is for nobody"
        )));
    }
    if !plan.later.is_empty() || plan.ramp.is_some() || attempt.write.kind() == Kind::Stop {
        effect = None;
    } else if effect.is_some() && plan.time_ms().is_none() {
        // The earlier changes may wait for longer than this one.
        effect = harmlessness::of_proposal(attempt, proposal)
            .await?
            .and_then(|on_newest| effect.max(Some(on_newest)));
    }
    plan.approval = match (attempt.directory.needs_approvals(at), approvals::exemption(attempt)) {
        (true, Some(_)) => Approval::Waived,
        (true, None) if effect.is_none() => Approval::Wanted,
        _ => Approval::NotAsked,
    };
    if let Some(basis) = &mut change.basis
        && effect.is_some_and(|effect| effect != Harmless::NewFlag)
    {
        basis.is_harmless = true;
        plan.start = plan.time_ms().map_or(plan.start, Start::Closing);
    }
    Ok(change)
}

/// Refuses a later step now, and not in the middle of a ramp. Without a `version`, the change stays as it was asked for. This blocks.
fn with_basis(
    steps: Steps,
    [old, new]: &[Forms; 2],
    version: Option<u64>,
) -> Result<QueuedChange, WriteError> {
    let mut change = steps.change.clone();
    let after = steps.each(old)?;
    let Some(version) = version else {
        change.objects.iter_mut().for_each(|it| it.digest = ObjectValue::of(&old.served, &it.id).digest());
        return Ok(change);
    };
    if let Some(end) = end_of(&change, &old.authored)? {
        change.plan.later[0].change = end;
    }
    for object in &mut change.objects {
        object.digest = ObjectValue::of(&old.authored, &object.id).digest();
        object.change = instruction([&old.authored, &new.authored], &object.id, &object.change)?;
    }
    for (step, pair) in change.plan.later.iter_mut().zip(after.windows(2)) {
        step.change =
            instruction([&pair[0].authored, &pair[1].authored], &change.objects[0].id, &step.change)?;
    }
    let references = after.iter().flat_map(|it| change.ids().flat_map(|id| it.authored.references_from(id)));
    let uses: BTreeSet<_> = references.filter(|it| it.connection.follows()).map(|it| it.to.clone()).collect();
    change.basis = Some(Basis { version, uses: uses.into_iter().collect(), is_harmless: false });
    Ok(change)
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
