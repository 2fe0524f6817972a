//! Protobuf conversions of the steps and plans of queued changes.

use meridian_proto::raft as pb;
use meridian_proto::raft::plan::start::Start as WireStart;

use super::DecodeError;
use super::rollouts::nth;
use crate::command::PendingChange;
use crate::queue::plan::{Approval, Halt, Pass, Plan, Ramp, Start, Step};
use crate::queue::{Edit, EditKind, ObjectChange};

/// `None` for the default plan, so that the bytes of such a change stay those of the released versions.
pub(super) fn plan_to_proto(plan: &Plan) -> Option<pb::Plan> {
    use pb::plan::Approval as To;
    let step = |step: &Step| pb::plan::Step {
        start: Some(start_to_proto(step.start)),
        object: Some(pb::queued_change::Object {
            change: Some(change_to_proto(&step.change)),
            ..Default::default()
        }),
    };
    let ramp = |Ramp { shares, bake_s, check, baked_at, pass }| pb::plan::Ramp {
        shares,
        bake_s,
        check,
        baked_at,
        pass: pass.map(|Pass { time_ms, has_baked }| pb::plan::Pass { time_ms, has_baked }),
    };
    (!plan.is_plain()).then(|| pb::Plan {
        approval: match plan.approval.clone() {
            Approval::NotAsked => None,
            Approval::Wanted => Some(To::Wanted(true)),
            Approval::Given { by, principal } => Some(To::Given(pb::plan::Given { by, principal })),
            Approval::Waived => Some(To::Waived(true)),
        },
        start: Some(start_to_proto(plan.start)),
        later: plan.later.iter().map(step).collect(),
        steps_done: plan.steps_done,
        ramp: plan.ramp.clone().map(ramp),
        is_now: plan.is_now,
    })
}

pub(super) fn plan_from_proto(plan: Option<pb::Plan>) -> Result<Plan, DecodeError> {
    use pb::plan::Approval as From;
    let pb::Plan { approval, start, later, steps_done, ramp, is_now } = plan.unwrap_or_default();
    let step = |pb::plan::Step { start, object }| {
        change_from_proto(object.and_then(|it| it.change))
            .map(|change| Step { start: start_from_proto(start), change })
    };
    let ramp = ramp.map(|pb::plan::Ramp { shares, bake_s, check, baked_at, pass }| Ramp {
        shares,
        bake_s,
        check,
        baked_at,
        pass: pass.map(|pb::plan::Pass { time_ms, has_baked }| Pass { time_ms, has_baked }),
    });
    Ok(Plan {
        approval: match approval {
            None => Approval::NotAsked,
            Some(From::Wanted(_)) => Approval::Wanted,
            Some(From::Given(pb::plan::Given { by, principal })) => Approval::Given { by, principal },
            Some(From::Waived(_)) => Approval::Waived,
        },
        start: start_from_proto(start),
        later: later.into_iter().map(step).collect::<Result<_, _>>()?,
        steps_done,
        ramp,
        is_now,
    })
}

fn start_to_proto(start: Start) -> pb::plan::Start {
    let start = match start {
        Start::Soon => None,
        Start::At(time_ms) => Some(WireStart::AtMs(time_ms)),
        Start::Baked => Some(WireStart::Baked(true)),
        Start::Closing(time_ms) => Some(WireStart::ClosingMs(time_ms)),
    };
    pb::plan::Start { start }
}

fn start_from_proto(start: Option<pb::plan::Start>) -> Start {
    match start.and_then(|it| it.start) {
        None => Start::Soon,
        Some(WireStart::AtMs(time_ms)) => Start::At(time_ms),
        Some(WireStart::Baked(_)) => Start::Baked,
        Some(WireStart::ClosingMs(time_ms)) => Start::Closing(time_ms),
    }
}

pub(super) fn halt_to_proto(Halt { why, time_ms, is_dropped, is_automatic }: Halt) -> pb::Halt {
    pb::Halt { why, time_ms, is_dropped, is_automatic }
}

pub(super) fn halt_from_proto(pb::Halt { why, time_ms, is_dropped, is_automatic }: pb::Halt) -> Halt {
    Halt { why, time_ms, is_dropped, is_automatic }
}

pub(super) fn pending_to_proto(change: PendingChange) -> pb::PendingChange {
    use pb::pending_change::{Approve, Change as To, Pass};
    let change = match change {
        PendingChange::SetApprovals(is_on) => To::Approvals(is_on),
        PendingChange::Approve { number, principal } => To::Approve(Approve { number, principal }),
        PendingChange::Pause => To::Pause(true),
        PendingChange::Pass { number, steps_done, has_baked } => {
            To::Pass(Pass { number, steps_done, has_baked })
        }
    };
    pb::PendingChange { change: Some(change) }
}

pub(super) fn pending_from_proto(pending: pb::PendingChange) -> Result<PendingChange, DecodeError> {
    use pb::pending_change::{Approve, Change as From, Pass};
    Ok(match pending.change.ok_or(DecodeError::Field("pending"))? {
        From::Approvals(is_on) => PendingChange::SetApprovals(is_on),
        From::Approve(Approve { number, principal }) => PendingChange::Approve { number, principal },
        From::Pause(_) => PendingChange::Pause,
        From::Pass(Pass { number, steps_done, has_baked }) => {
            PendingChange::Pass { number, steps_done, has_baked }
        }
    })
}

pub(super) fn change_to_proto(change: &ObjectChange) -> pb::queued_change::object::Change {
    use pb::queued_change::object::Change as To;
    match change.clone() {
        ObjectChange::Put(json) => To::Put(json),
        ObjectChange::Merge(json) => To::Merge(json),
        ObjectChange::Switch(on) => To::Enabled(on),
        ObjectChange::Delete => To::Delete(true),
        ObjectChange::AsInVersion(version) => To::AsInVersion(version),
        ObjectChange::Resume => To::Resume(true),
        ObjectChange::Stop(None) => To::Stop(true),
        ObjectChange::Stop(Some(value)) => To::StopWith(value),
        ObjectChange::Edit(Edit { kind, json, active }) => {
            To::Edit(pb::queued_change::Edit { kind: kind as u32, json, active })
        }
    }
}

pub(super) fn change_from_proto(
    change: Option<pb::queued_change::object::Change>,
) -> Result<ObjectChange, DecodeError> {
    use pb::queued_change::object::Change as From;
    Ok(match change.ok_or(DecodeError::Field("change"))? {
        From::Put(json) => ObjectChange::Put(json),
        From::Merge(json) => ObjectChange::Merge(json),
        From::Enabled(on) => ObjectChange::Switch(on),
        From::Delete(_) => ObjectChange::Delete,
        From::AsInVersion(version) => ObjectChange::AsInVersion(version),
        From::Resume(_) => ObjectChange::Resume,
        From::Stop(_) => ObjectChange::Stop(None),
        From::StopWith(value) => ObjectChange::Stop(Some(value)),
        From::Edit(pb::queued_change::Edit { kind, json, active }) => {
            ObjectChange::Edit(Edit { kind: nth(&EditKind::ALL, kind, "kind")?, json, active })
        }
    })
}
