//! Lists and amends the pins, the queues and the settings of environments.

use std::collections::BTreeSet;
use std::time::Duration;

use meridian_model::bounds::{MAX_PINS, MAX_RELEASES, MIN_KEPT_RELEASES};
use meridian_model::command::{Amendment, PendingChange};
use meridian_model::mirror::MirrorChange;
use meridian_model::pin;
use meridian_model::state::Directory;
use meridian_model::{EnvironmentRef, Mutation};
use meridian_proto::admin_v2 as pb;
use meridian_proto::admin_v2::{
    AmendRequest, AmendResponse, ListEnvironmentsRequest, ListEnvironmentsResponse, Selection, amend_request,
};
use meridian_serve::grpc::lookup;
use tonic::Status;

use crate::writes::{Objection, QueueStep, WriteError};

use super::{mirrors, queue, wire, write};
use crate::admin::caller::Caller;
use crate::admin::change;
use crate::status;

/// Several round trips to the leader, and half of a client's attempt.
pub(super) const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(1);

/// Keeps the list of all environments small.
const MAX_LISTED_STOPS: usize = 5;

/// A node without a leader responds from its own state.
pub(super) async fn list_environments(
    caller: &Caller,
    request: ListEnvironmentsRequest,
) -> Result<ListEnvironmentsResponse, Status> {
    let _ = caller.handle().barrier(CATCH_UP_TIMEOUT.min(caller.time_left())).await;
    let directory = &caller.view()?.directory;
    if !request.environment.is_empty() {
        let mut response = with_news(directory, std::iter::empty());
        let at = lookup::environment_name(&request.project, &request.environment)?;
        directory.find_environment(&at).map_err(|unknown| status::refusal(&unknown))?;
        let mut environment = with_details(directory, &at);
        if let Some(entry) =
            environment.queue.iter_mut().find(|entry| entry.number == request.describe_queued)
        {
            Box::pin(queue::describe_steps(caller, &at, entry)).await?;
        }
        response.environments.push(environment);
        return Ok(response);
    }
    let is_visible = |at: &&EnvironmentRef| caller.sees_environment(at);
    if !request.project.is_empty() {
        let project = request.project.parse().ok();
        let environments = project.iter().flat_map(|project| directory.environments_of(project));
        return Ok(with_news(directory, environments.map(|(at, _)| at).filter(is_visible)));
    }
    // Leaves out those that have only a source or a setting, because `status` must not describe every environment.
    let pinned = directory.pinnings().filter(|(_, it)| it.counter > 0);
    let locked = directory.environments().map(|(at, _)| at).filter(|at| directory.is_locked(at));
    let listed: BTreeSet<_> = pinned.map(|(at, _)| at).chain(locked).collect();
    Ok(with_news(directory, listed.into_iter().filter(is_visible)))
}

pub(super) async fn amend(caller: &Caller, request: AmendRequest) -> Result<AmendResponse, Status> {
    use amend_request::Amendment as Given;
    let change = caller.change(&request.request_id)?;
    let at = lookup::environment_name(&request.project, &request.environment)?;
    let reason = match request.amendment {
        Some(Given::RemovePins(_) | Given::PauseMirror(_) | Given::PauseQueue(_)) => {
            change::reason(request.reason)?
        }
        _ => change::text("reason", request.reason)?,
    };
    // Behind this barrier, the view has every earlier change.
    let (decided, _) = caller.outcome(change.id).await?;
    let amendment = match request.amendment {
        // The change that a retry approves may have left the queue.
        Some(Given::Approve(number)) if decided.is_some() => Amendment::Pending(PendingChange::Approve {
            number,
            principal: caller.operator.token().principal(),
        }),
        Some(Given::Approve(number)) => Amendment::Pending(queue::approve(caller, &at, number)?),
        Some(Given::SetApprovals(asked)) => {
            Amendment::Pending(Box::pin(queue::set_approvals(caller, &at, asked)).await?)
        }
        Some(Given::PauseQueue(true)) => Amendment::Pending(PendingChange::Pause),
        Some(Given::PassRamp(pb::PassRamp { number, steps_done, has_baked, .. })) => {
            Amendment::Pending(PendingChange::Pass { number, steps_done, has_baked })
        }
        Some(Given::RemovePins(selection)) => {
            let words = names(selection)?;
            if decided.is_none() {
                must_spare_stops(&caller.view()?.directory, &at, &words)?;
            }
            Amendment::RemovePins(words)
        }
        Some(Given::RemoveQueued(selection)) => {
            Amendment::RemoveQueued(queue::removal(caller, &at, names(selection)?)?)
        }
        Some(Given::ResumeQueue(true)) => Amendment::ResumeQueue,
        Some(Given::SetLargeDocuments(is_on)) => Amendment::SetLargeDocuments(is_on),
        Some(Given::SetKeptReleases(count)) => Amendment::SetKeptReleases(kept_releases(count)?),
        Some(Given::AddMirror(source)) => {
            Amendment::Mirror(MirrorChange::Add(mirrors::source(Some(source))?))
        }
        Some(Given::RemoveMirror(true)) => Amendment::Mirror(MirrorChange::Remove),
        Some(Given::PauseMirror(true)) => Amendment::Mirror(MirrorChange::Pause),
        Some(Given::ResumeMirror(resume)) => {
            Amendment::Mirror(MirrorChange::Resume { accepted: write::accepted(resume.accept)?.0 })
        }
        Some(_) | None => {
            let text = "the amendment is empty: set one of its fields, such as remove_pins";
            return Err(Status::invalid_argument(text));
        }
    };
    let adds_mirror = matches!(amendment, Amendment::Mirror(MirrorChange::Add(_)));
    if matches!(amendment, Amendment::Mirror(_)) && !adds_mirror && decided.is_none() {
        mirrors::must_exist(&caller.view()?.directory, &at)?;
    }
    let step = match &amendment {
        Amendment::Pending(PendingChange::Approve { number, .. }) => Some(QueueStep::Approve(*number)),
        Amendment::RemoveQueued(words) => Some(QueueStep::Remove(words)),
        Amendment::ResumeQueue => Some(QueueStep::Resume),
        _ => None,
    };
    let _turn = match step.zip(request.seen).filter(|_| decided.is_none()) {
        Some((step, seen)) => Some(caller.writes().compare_queue(&caller.sender(), &at, step, &seen).await?),
        None => None,
    };
    let revision =
        change.commit(Mutation::Amend { environment: at.clone(), amendment, reason }).await?.revision;
    let mut response = AmendResponse::default();
    response.environment = Some(with_details(&caller.view()?.directory, &at));
    response.revision = revision;
    Ok(response)
}

/// No words stand for all pins.
fn must_spare_stops(directory: &Directory, at: &EnvironmentRef, words: &[String]) -> Result<(), WriteError> {
    let mut stops = directory.listed_pins(at).filter(|pin| pin.stop.is_some());
    match stops.find(|stop| words.is_empty() || words.iter().any(|word| pin::names(word, &stop.id))) {
        Some(stop) => {
            Err(Objection::Stopped { at: at.clone(), stop: stop.clone(), by: "Removing its pin" }.into())
        }
        None => Ok(()),
    }
}

/// Lists those of the environments that have a source, pins, a queue, a setting or a lock.
pub(super) fn with_news<'a>(
    directory: &Directory,
    environments: impl Iterator<Item = &'a EnvironmentRef>,
) -> ListEnvironmentsResponse {
    let has_news = |it: &pb::Environment| {
        it.source != 0
            || it.pin_count > 0
            || it.queued_count > 0
            || it.large_documents
            || it.kept_releases > 0
            || it.locked
            || it.needs_approvals
            || it.dropped_count > 0
    };
    let mut response = ListEnvironmentsResponse::default();
    response.state_version = directory.state_version();
    response.environments = environments.map(|at| environment(directory, at)).filter(has_news).collect();
    response
}

fn kept_releases(count: u32) -> Result<u32, Status> {
    if !(MIN_KEPT_RELEASES..=MAX_RELEASES).contains(&(count as usize)) {
        let text =
            format!("an environment keeps {MIN_KEPT_RELEASES} to {MAX_RELEASES} versions, not {count}");
        return Err(Status::invalid_argument(text));
    }
    Ok(count)
}

/// Empty for all.
fn names(Selection { objects, all, .. }: Selection) -> Result<Vec<String>, Status> {
    if all != objects.is_empty() || objects.len() > MAX_PINS {
        return Err(Status::invalid_argument(format!("name 1 to {MAX_PINS} objects, or set all")));
    }
    Ok(objects)
}

fn environment(directory: &Directory, at: &EnvironmentRef) -> pb::Environment {
    let pinning = directory.pinning(at).cloned().unwrap_or_default();
    let mut message = pb::Environment::default();
    message.project = at.project.to_string();
    message.environment = at.environment.to_string();
    message.set_source(wire::origin(pinning.source));
    message.locked = directory.is_locked(at);
    message.kept_releases = directory.environment(at).and_then(|found| found.kept_releases).unwrap_or(0);
    message.large_documents = directory.environment(at).is_some_and(|found| found.takes_large_documents);
    message.pin_count = directory.listed_pins(at).count() as u32;
    let mut stops: Vec<_> = directory.listed_pins(at).filter(|pin| pin.stop.is_some()).collect();
    stops.reverse();
    message.stop_count = stops.len() as u32;
    message.newest_stops = stops.into_iter().take(MAX_LISTED_STOPS).map(|pin| wire::pin(pin)).collect();
    message.queued_count = directory.queue(at).count() as u32;
    message.dropped_count = directory.dropped(at).count() as u32;
    message.needs_approvals = pinning.needs_approvals;
    message
}

pub(super) fn with_details(directory: &Directory, at: &EnvironmentRef) -> pb::Environment {
    let mut message = environment(directory, at);
    message.pins = directory.listed_pins(at).map(|pin| wire::pin(pin)).collect();
    message.queue =
        directory.queue(at).map(|(number, change)| queue::entry(directory, number, change)).collect();
    message.dropped =
        directory.dropped(at).map(|(number, change)| queue::entry(directory, number, change)).collect();
    message
}
