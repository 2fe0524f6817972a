//! The entries of a queue in `meridian.admin.v2`: their timing, their description, and the amendments of their plans.

use std::slice::from_ref;
use std::sync::Arc;

use meridian_api::released_texts::actor_name;
use meridian_flags::description::{Values, describe};
use meridian_flags::harmless::can_stop;
use meridian_flags::mitigation::is_group_of_users;
use meridian_flags::objects::{Id, Index};
use meridian_flags::rules;
use meridian_model::command::PendingChange;
use meridian_model::facts::Action;
use meridian_model::pin::names;
use meridian_model::queue::plan::{Approval, MAX_AHEAD_MS, MAX_STEPS, Ramp, Start, Step, Wait};
use meridian_model::queue::{Edit, EditKind, ObjectChange, QueuedChange};
use meridian_model::state::Directory;
use meridian_model::{EnvironmentRef, Refusal, Shown};
use meridian_proto::{admin_v2 as pb, reason};
use meridian_serve::grpc::lookup;
use meridian_serve::grpc::status::because;
use tonic::{Code, Status};

use super::objects::newest;
use super::wire;
use crate::admin::caller::Caller;
use crate::admin::objects::index;
use crate::status;
use crate::writes::{Timing, describe_queued};

/// A refusal names no more flags.
const MAX_NAMED: usize = 20;

pub(super) fn timing(given: pb::Timing) -> Result<Timing, Status> {
    let time = |time_ms: u64| (time_ms > 0).then_some(time_ms);
    let mut timing = Timing {
        not_before_ms: time(given.not_before_ms),
        until_ms: time(given.until_ms),
        ..Timing::default()
    };
    let Some(pb::Ramp { shares, adjustments, bake_ms, check, .. }) = given.ramp else { return Ok(timing) };
    let steps = adjustments.len() + 1;
    // The repetition of the last step does not count.
    if steps > MAX_STEPS + 1 || bake_ms.saturating_mul(steps as u64) > MAX_AHEAD_MS {
        return Err(Status::invalid_argument(format!(
            "a ramp has at most {MAX_STEPS} steps, and bakes for at most 30 days"
        )));
    } else if shares.len() != steps + 1 || !shares.iter().all(|share| (0.0..=100.0).contains(share)) {
        return Err(Status::invalid_argument("a ramp needs a percentage for its start and for each step"));
    }
    let step = |json| Step {
        start: Start::Baked,
        change: ObjectChange::Edit(Edit { kind: EditKind::Adjust, json, active: None }),
    };
    timing.later = adjustments.into_iter().map(step).collect();
    timing.ramp = Some(Ramp {
        shares: shares.iter().map(|share| (share * 100.0).round() as u32).collect(),
        bake_s: bake_ms.div_ceil(1_000),
        check: (!check.is_empty())
            .then(|| lookup::name("check", &check))
            .transpose()?
            .map(|name| name.to_string()),
        baked_at: None,
        pass: None,
    });
    Ok(timing)
}

pub(crate) fn entry(directory: &Directory, number: u64, change: &QueuedChange) -> pb::QueuedChange {
    let plan = &change.plan;
    let mut message = pb::QueuedChange::default();
    message.number = number;
    message.ids = change.objects.iter().map(|object| object.id.to_string()).collect();
    message.by.clone_from(&change.by);
    message.message = describe_queued(change);
    message.time_ms = change.time_ms;
    message.is_paused = change.is_paused;
    message.ticket = wire::ticket(change.ticket);
    let (wait, ends_ms) = match directory.wait_of(change) {
        None => (pb::Wait::Unspecified, 0),
        Some(Wait::Resume) => (pb::Wait::Resume, 0),
        Some(Wait::Approval) => (pb::Wait::Approval, 0),
        Some(Wait::Time(time_ms)) => (pb::Wait::Time, time_ms),
        Some(Wait::Bake(left_s)) => {
            (pb::Wait::Bake, left_s.map_or(0, |left_s| meridian_serve::now_ms() + left_s * 1_000))
        }
        Some(Wait::Check) => (pb::Wait::Check, 0),
    };
    message.set_wait(wait);
    message.wait_ends_ms = ends_ms;
    if let Some(halt) = &change.halt {
        (message.why, message.halted_ms) = (halt.why.clone(), halt.time_ms);
    }
    if let Approval::Given { by, .. } = &plan.approval {
        message.approved_by.clone_from(by);
    }
    message.steps_done = plan.steps_done;
    let step = |start: Start| {
        let mut step = pb::QueuedStep::default();
        step.not_before_ms = start.time_ms().unwrap_or(0);
        step
    };
    message.steps = [plan.start].into_iter().chain(plan.later.iter().map(|it| it.start)).map(step).collect();
    message.ramp = plan.ramp.as_ref().map(|ramp| {
        let mut message = pb::Ramp::default();
        message.shares = ramp.shares.iter().map(|share| f64::from(*share) / 100.0).collect();
        message.bake_ms = ramp.bake_s * 1_000;
        message.check = ramp.check.clone().unwrap_or_default();
        message
    });
    let overrides = [
        if plan.is_now { "skips the stages".to_owned() } else { String::new() },
        change.overrides.describe(),
    ];
    message.overrides = overrides.into_iter().filter(|it| !it.is_empty()).collect::<Vec<_>>().join("; ");
    message
}

/// Describes each step of an entry, in the words that its author got and that the history will have.
pub(super) async fn describe_steps(
    caller: &Caller,
    at: &EnvironmentRef,
    entry: &mut pb::QueuedChange,
) -> Result<(), Status> {
    let view = caller.view()?;
    let change = find(&view.directory, at, entry.number)?.clone();
    let documents = caller
        .writes()
        .documents_of_steps(&view, &caller.sender(), at, &(entry.number, change.clone()))
        .await?;
    let work = move || -> Vec<Vec<_>> {
        let steps = [None].into_iter().chain(change.plan.later.iter().map(Some));
        let described = documents.windows(2).zip(steps).map(|(pair, later)| {
            let objects = change.objects.iter();
            let changes = objects.map(|it| (&it.id, later.map_or(&it.change, |step| &step.change)));
            changes.map(|(id, change)| consequence(&pair[0], &pair[1], id, change)).collect()
        });
        described.collect()
    };
    let described = caller.access().objects.work(work).await?;
    entry.steps.iter_mut().zip(described).for_each(|(step, consequences)| step.consequences = consequences);
    Ok(())
}

fn consequence(old: &Index, new: &Index, id: &Id, change: &ObjectChange) -> pb::Consequence {
    let action = match change {
        ObjectChange::Stop(_) => Some(Action::Stop),
        ObjectChange::Resume => Some(Action::Resume),
        ObjectChange::Put(_)
        | ObjectChange::Merge(_)
        | ObjectChange::Switch(_)
        | ObjectChange::Delete
        | ObjectChange::AsInVersion(_)
        | ObjectChange::Edit(_) => None,
    };
    let mut message = pb::Consequence::default();
    if old.differs(new, id) {
        message.description = describe(old, new, id, action, Values::Shown);
    }
    if let Some(sides) = rules::before_and_after(old, new, id) {
        (message.before, message.after) = (sides.before.unwrap_or_default(), sides.after.unwrap_or_default());
    }
    message
}

/// A person can have several tokens, so the name counts too.
pub(crate) fn is_own(caller: &Caller, change: &QueuedChange) -> bool {
    change.principal == caller.operator.token().principal()
        || actor_name(&change.by) == actor_name(&caller.operator.to_string())
}

pub(super) fn approve(caller: &Caller, at: &EnvironmentRef, number: u64) -> Result<PendingChange, Status> {
    let principal = caller.operator.token().principal();
    if !caller.is_approver(at) {
        Err(Status::permission_denied(format!(
            "this takes an admin of {at}, or a publisher whose token has --approver"
        )))
    } else if is_own(caller, find(&caller.view()?.directory, at, number)?) {
        let text = format!("change {number} is your own: ask a colleague to approve it");
        Err(because(Code::FailedPrecondition, reason::APPROVAL_NEEDED, text))
    } else {
        Ok(PendingChange::Approve { number, principal })
    }
}

/// Guards the closing steps, because without its end a sale goes on for longer than was approved.
pub(super) fn removal(
    caller: &Caller,
    at: &EnvironmentRef,
    words: Vec<String>,
) -> Result<Vec<String>, Status> {
    let directory = &caller.view()?.directory;
    for word in words.iter().filter(|word| directory.named_in_queue(at, from_ref(word)).next().is_none()) {
        if let Some((number, _)) =
            directory.queue(at).find(|(_, change)| change.ids().any(|id| names(word, id)))
        {
            return Err(Status::invalid_argument(format!(
                "change {number} is the end of an --until: to leave the flag as it is, run `meridian queue remove {at} {number}`"
            )));
        }
    }
    let closing = directory.named_in_queue(at, &words).find(|(_, change)| change.plan.is_closing());
    if let Some((number, _)) = closing.filter(|_| directory.needs_approvals(at) && !caller.is_approver(at)) {
        let text =
            format!("users would keep what change {number} takes from them: ask an approver to remove it");
        return Err(because(Code::FailedPrecondition, reason::APPROVAL_NEEDED, text));
    }
    Ok(words)
}

/// With approvals on, one publisher can stop only a flag that has a known safe value.
pub(super) async fn set_approvals(
    caller: &Caller,
    at: &EnvironmentRef,
    asked: pb::SetApprovals,
) -> Result<PendingChange, Status> {
    let is_new = asked.is_on && !caller.view()?.directory.needs_approvals(at);
    if is_new
        && !asked.accept_unknown_values
        && let Some(release) = newest(caller, at)?
        && !release.format.is_opaque()
    {
        let index = index(caller, &release).await?;
        let find = move || {
            let flags = index.objects().iter().filter(|it| it.enabled.is_some() && !is_group_of_users(it));
            let unknown = flags.filter(|flag| !can_stop(&index, &flag.id));
            unknown.map(|object| Shown(&object.id).to_string()).collect::<Vec<_>>()
        };
        let mut unknown = caller.access().objects.work(find).await?;
        if unknown.len() > MAX_NAMED {
            let more = unknown.split_off(MAX_NAMED).len();
            unknown.push(format!("and {more} more"));
        }
        if !unknown.is_empty() {
            let text = format!(
                "with approvals on, stopping these flags would take a second person, because they have no known safe value: {}. Give each \
                 one with `meridian flag value {at} FLAG --safe-value VALUE` or as meridianSafeValue in its file, or add --accept-unknown-values",
                unknown.join(", ")
            );
            return Err(because(Code::FailedPrecondition, reason::NO_SWITCH, text));
        }
    }
    Ok(PendingChange::SetApprovals(asked.is_on))
}

pub(crate) fn find<'a>(
    directory: &'a Directory,
    at: &EnvironmentRef,
    number: u64,
) -> Result<&'a Arc<QueuedChange>, Status> {
    if let Some(halt) =
        directory.dropped(at).find(|(own, _)| *own == number).and_then(|(_, it)| it.halt.as_ref())
    {
        return Err(status::refusal(&Refusal::QueueDropped(halt.why.clone())));
    }
    let unknown = || Refusal::NotQueued { environment: at.to_string(), name: number.to_string() };
    directory.queued(at, number).ok_or_else(|| status::refusal(&unknown()))
}
