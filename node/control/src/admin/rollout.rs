//! The admin calls for rollouts. This file has an operator's steps: advance, pause, resume, abort, and a passed check.

use std::time::Duration;

use meridian_model::audit::{Record, action};
use meridian_model::rollout::{Rollout, RolloutState, Step};
use meridian_model::{EnvironmentRef, Mutation, Outcome, Refusal, RequestId, Version};
use meridian_proto::admin::change_rollout_request::Action;
use meridian_proto::admin::{self, ChangeRolloutRequest, ChangeRolloutResponse};
use meridian_proto::admin_v2::{PassCheckRequest, PassCheckResponse, RolloutAdditions};
use meridian_serve::grpc::lookup;
use tonic::Status;

use super::caller::Caller;
use super::change;
use super::writes::submit;
use crate::status;
use crate::writes::{Conflict, Options, To, What, Write, WriteError};

pub(crate) mod list;
pub(crate) mod pending;
pub(super) mod policy;
mod wire;

/// The audit records that are searched for the first attempt of a retry. Each one has to be decoded.
const MAX_SEARCHED_RECORDS: usize = 1_000;

/// The time between an operator's look at the status and the command.
const REACTION_S: u64 = 10;

/// A follower that lags more than this must not hold up the answer to an abort.
const ARRIVAL_TIMEOUT: Duration = Duration::from_secs(2);

pub(super) async fn change_rollout(
    caller: &Caller,
    request: ChangeRolloutRequest,
) -> Result<ChangeRolloutResponse, Status> {
    let change = caller.change(&request.request_id)?;
    let at = lookup::environment_name(&request.project, &request.environment)?;
    let (action, step): (_, fn(u32) -> Step) = match request.action() {
        Action::Advance => (action::ADVANCE_ROLLOUT, |stage| Step::Advance { stage }),
        Action::Pause => (action::PAUSE_ROLLOUT, |stage| Step::Pause { stage }),
        Action::Resume => (action::RESUME_ROLLOUT, |stage| Step::Resume { stage }),
        Action::Abort => return abort(caller, at, change.id, request).await,
        Action::Unspecified => {
            return Err(Status::invalid_argument("action is unknown: use advance, pause, resume or abort"));
        }
    };
    let reason = change::reason(request.reason)?;
    let mut version = request.version;
    if !was_done(caller, change.id, action, &at.to_string()).await? {
        let view = caller.handle().catalog().view();
        view.directory.find_environment(&at).map_err(|unknown| status::refusal(&unknown))?;
        // The log refuses the steps of an ended rollout as too late.
        let last = view
            .directory
            .last_rollout(&at)
            .ok_or_else(|| WriteError::from(Conflict::NoRollout(at.clone())))?;
        version = if version == 0 { last.version } else { version };
        let step = step(match request.stage {
            0 if action == action::ADVANCE_ROLLOUT => seen_stage(caller, last, view.directory.ticks()),
            0 => last.stage(),
            named => named,
        });
        change.commit(Mutation::StepRollout { environment: at.clone(), version, step, reason }).await?;
    }
    Ok(after_step(caller, &at, version))
}

pub(super) async fn pass_check(
    caller: &Caller,
    request: PassCheckRequest,
) -> Result<PassCheckResponse, Status> {
    let change = caller.change(&request.request_id)?;
    let environment = lookup::environment_name(&request.project, &request.environment)?;
    let (name, version) = (lookup::name("check", &request.name)?, request.version);
    // The policy of a rollout never changes, so this cannot refuse a retry.
    let rollout = caller.view()?.directory.rollout_of(&environment, version).cloned();
    if rollout.is_some_and(|rollout| !rollout.policy.required_checks.contains(&name)) {
        return Err(Status::invalid_argument(format!(
            "the rollout of {environment} version {version} requires no check {name}: look at `meridian rollout \
             status {environment}`"
        )));
    }
    let step = Step::Passed { stage: request.stage, name };
    change.commit(Mutation::StepRollout { environment, version, step, reason: String::new() }).await?;
    Ok(PassCheckResponse::default())
}

/// The running rollout, as this node knows it.
pub(crate) fn running(caller: &Caller, at: &EnvironmentRef) -> Result<Option<admin::Rollout>, Status> {
    let directory = &caller.view()?.directory;
    Ok(directory.running_rollout(at).map(|rollout| wire::rollout(directory, at, rollout)))
}

/// What this node's view adds to the answer to a step, which the leader may have given.
pub(crate) fn additions_to(caller: &Caller, answer: &admin::Rollout) -> Option<RolloutAdditions> {
    let at = EnvironmentRef::parse(&answer.project, &answer.environment).ok()?;
    let directory = &caller.handle().catalog().view().directory;
    Some(wire::rollout_additions(directory, directory.rollout_of(&at, answer.version)?, &Default::default()))
}

/// The first warnings about the pins that an abort has undone. Waits until this node has the abort's release.
pub(crate) async fn undone_by_abort(caller: &Caller, aborted: &admin::Rollout) -> Option<Vec<String>> {
    let at = EnvironmentRef::parse(&aborted.project, &aborted.environment).ok()?;
    let catalog = caller.handle().catalog();
    let mut subscription = catalog.subscribe(&at, ());
    let arrival = async {
        loop {
            if let Some(release) = catalog.view().directory.release(&at, aborted.newest_version + 1) {
                return release.provenance.undid.clone();
            }
            subscription.changed().await;
        }
    };
    tokio::time::timeout(ARRIVAL_TIMEOUT, arrival).await.ok()
}

/// An abort makes a release, so it is a write.
async fn abort(
    caller: &Caller,
    at: EnvironmentRef,
    id: RequestId,
    request: ChangeRolloutRequest,
) -> Result<ChangeRolloutResponse, Status> {
    let what = What::Rollback(To::Abort(Some(request.version).filter(|version| *version > 0)));
    let options = Options { reason: request.reason, ..Options::default() };
    let answer = submit(caller, Write { at: at.clone(), id, what, options }).await?;
    Ok(after_step(caller, &at, answer.newest_version - 1))
}

fn after_step(caller: &Caller, at: &EnvironmentRef, version: Version) -> ChangeRolloutResponse {
    let directory = &caller.handle().catalog().view().directory;
    let rollout = directory.rollout_of(at, version).or_else(|| directory.last_rollout(at));
    ChangeRolloutResponse { rollout: rollout.map(|rollout| wire::rollout(directory, at, rollout)) }
}

/// The stage that an advance means. It is the one before if the cluster or another operator has only just
/// begun this one, which would otherwise end unbaked.
fn seen_stage(caller: &Caller, rollout: &Rollout, ticks: u64) -> u32 {
    let is_new = rollout.baked_s(ticks) < REACTION_S.min(rollout.bake_s() / 10);
    let is_unseen =
        rollout.state == RolloutState::Baking && is_new && rollout.operator != caller.operator.to_string();
    (rollout.stage() - u32::from(is_unseen)).max(1)
}

/// Recognizes the retry of a request that the leader completes from its state. The log cannot, because the
/// second command would differ. Afterwards the view has all earlier commits.
async fn was_done(caller: &Caller, id: RequestId, action: &str, subject: &str) -> Result<bool, Status> {
    let Some(outcome) = caller.outcome(id).await?.0 else { return Ok(false) };
    let view = caller.handle().catalog().view();
    let records = view.directory.audit(0).rev().take(MAX_SEARCHED_RECORDS);
    let first = records
        .filter_map(|(_, link)| link.record().ok())
        .filter(|it| it.request_id == Some(id))
        .min_by_key(|it| it.sequence);
    let is_other = |first: &Record| first.action != action || first.subject != subject;
    match outcome {
        Outcome::Refused(refusal) => Err(status::refusal(&refusal)),
        _ if first.as_ref().is_some_and(is_other) => Err(status::refusal(&Refusal::RequestIdReused)),
        _ => Ok(true),
    }
}
