//! Takes the reports of mirrors, and lists their states.

use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::time::Duration;

use meridian_model::command::Amendment;
use meridian_model::facts::Origin;
use meridian_model::mirror::{Mirror, MirrorChange, Source};
use meridian_model::state::Directory;
use meridian_model::{Digest, EnvironmentRef, Format, Mutation};
use meridian_proto::admin_v2 as pb;
use meridian_proto::admin_v2::{
    ListMirrorsRequest, ListMirrorsResponse, ReportLookRequest, ReportLookResponse,
};
use meridian_serve::grpc::lookup;
use tonic::Status;

use crate::admin::caller::Caller;
use crate::admin::writes::known_format;
use crate::writes::{Conflict, MirrorOptions, MirrorState, SyncStatus, WriteError, must_mirror};

/// The thresholds of the alert `MeridianMirrorBehind`.
const LONG_BEHIND: Duration = Duration::from_secs(300);
const LONG_PAUSE: Duration = Duration::from_secs(3_600);

const STATES: [(MirrorState, pb::MirrorState); 7] = [
    (MirrorState::Current, pb::MirrorState::Current),
    (MirrorState::Waiting, pb::MirrorState::Waiting),
    (MirrorState::Held, pb::MirrorState::Held),
    (MirrorState::Older, pb::MirrorState::Older),
    (MirrorState::Failing, pb::MirrorState::Failing),
    (MirrorState::KeyRefused, pb::MirrorState::KeyRefused),
    (MirrorState::Paused, pb::MirrorState::Paused),
];

pub(super) async fn list_mirrors(
    caller: &Caller,
    request: ListMirrorsRequest,
) -> Result<ListMirrorsResponse, Status> {
    catch_up_as_leader(caller).await?;
    let directory = &caller.view()?.directory;
    let ListMirrorsRequest { project, environment, .. } = &request;
    if !environment.is_empty() {
        must_exist(directory, &lookup::environment_name(project, environment)?)?;
    }
    let is_asked = |at: &EnvironmentRef| {
        (project.is_empty() || at.project.as_str() == project)
            && (environment.is_empty() || at.environment.as_str() == environment)
    };
    let mirrors = directory.mirrors().filter(|(at, _)| is_asked(at) && caller.sees_environment(at));
    let mut response = ListMirrorsResponse::default();
    response.mirrors = mirrors.map(|(at, mirror)| describe_mirror(caller, directory, at, mirror)).collect();
    Ok(response)
}

pub(super) async fn report_look(
    caller: &Caller,
    request: ReportLookRequest,
) -> Result<ReportLookResponse, Status> {
    let at = lookup::environment_name(&request.project, &request.environment)?;
    let source = source(request.source)?;
    catch_up_as_leader(caller).await?;
    let directory = &caller.view()?.directory;
    let mirror = must_mirror(directory, &at, source).inspect_err(|error| {
        // The status would otherwise stay `current` after the key's file has changed.
        if directory.mirror(&at).is_some_and(|mirror| mirror.source.format == source.format) {
            caller.shared.writes.syncs().report(&at, SyncStatus::new(MirrorState::KeyRefused, error));
        }
    })?;
    if let Some(look) = request.look {
        let known = STATES.into_iter().find(|(_, named)| *named == look.state());
        let (state, _) = known.ok_or_else(|| Status::invalid_argument("the look has no known state"))?;
        let pb::Look { problem, duration_ms, interval_ms, .. } = look;
        let status = SyncStatus { duration_ms, interval_ms, ..SyncStatus::new(state, problem) };
        caller.shared.writes.syncs().report(&at, status);
        if state == MirrorState::Current && !mirror.accepted.is_empty() {
            let amendment = Amendment::Mirror(MirrorChange::EndAcceptance);
            let end = Mutation::Amend { environment: at.clone(), amendment, reason: String::new() };
            caller.change("")?.commit(end).await?;
        }
    }
    let mut response = ReportLookResponse::default();
    response.newest_version = directory.head(&at);
    response.stamp = stamp(caller, directory, &at, mirror);
    response.pause = SyncStatus::of_pause(&at, mirror).map(look);
    Ok(response)
}

async fn catch_up_as_leader(caller: &Caller) -> Result<(), Status> {
    caller.check_leader()?;
    caller.barrier().await
}

fn describe_mirror(
    caller: &Caller,
    directory: &Directory,
    at: &EnvironmentRef,
    mirror: &Mirror,
) -> pb::Mirror {
    let syncs = caller.shared.writes.syncs();
    let overdue = syncs.overdue(at, mirror, caller.handle().now_ms());
    let last =
        SyncStatus::of_pause(at, mirror).map(|pause| (pause, overdue.paused)).or_else(|| syncs.last(at));
    let mut releases = directory.releases(at, 0..u64::MAX);
    let changed = releases.rfind(|release| release.provenance.origin == Some(Origin::Mirror));
    let mut message = pb::Mirror::default();
    message.project = at.project.to_string();
    message.environment = at.environment.to_string();
    message.format = mirror.source.format.to_string();
    message.look_age_ms = last.as_ref().map(|(_, age)| age.as_millis() as u64);
    message.look = last.map(|(last, _)| look(last));
    message.is_overdue = overdue.behind >= LONG_BEHIND || overdue.paused >= LONG_PAUSE;
    message.changed_at_ms = changed.map_or(0, |release| release.time_ms);
    message.pin_count = directory.listed_pins(at).count() as u32;
    message
}

pub(super) fn must_exist(directory: &Directory, at: &EnvironmentRef) -> Result<(), WriteError> {
    directory.find_environment(at)?;
    directory.mirror(at).map(drop).ok_or_else(|| Conflict::NotMirrored(at.clone()).into())
}

pub(super) fn options(given: pb::MirrorOptions) -> Result<MirrorOptions, Status> {
    Ok(MirrorOptions { source: source(given.source)?, lists_pending: given.lists_pending })
}

pub(super) fn source(given: Option<pb::MirrorSource>) -> Result<Source, Status> {
    let given = given.unwrap_or_default();
    let key = given.key_digest[..].try_into();
    let key = key.map_err(|_| Status::invalid_argument("key_digest is not a SHA-256: send its 32 bytes"))?;
    let format = known_format(Format::from_name(&given.format))?;
    if format.is_opaque() {
        return Err(Status::invalid_argument(
            "a mirror copies flags, and a text has none: use `meridian apply`",
        ));
    }
    Ok(Source { format, key: Digest(key) })
}

pub(super) fn look(look: SyncStatus) -> pb::Look {
    let mut message = pb::Look::default();
    let named = STATES.into_iter().find(|(state, _)| *state == look.state);
    message.set_state(named.map_or(pb::MirrorState::Unspecified, |(_, named)| named));
    message.problem = look.problem;
    message.duration_ms = look.duration_ms;
    message.interval_ms = look.interval_ms;
    message
}

/// Covers what operators change to get a document through. A mirror sends its document again now and then for the rest.
fn stamp(caller: &Caller, directory: &Directory, at: &EnvironmentRef, mirror: &Mirror) -> u64 {
    let mut hasher = DefaultHasher::new();
    directory.environment(at).map(|it| (it.head, it.takes_large_documents)).hash(&mut hasher);
    directory.running_rollout(at).map(|running| running.version).hash(&mut hasher);
    directory.pins(at).for_each(|(number, _)| number.hash(&mut hasher));
    directory.chosen_policy(at).hash(&mut hasher);
    (mirror.order, &mirror.accepted).hash(&mut hasher);
    // A new leader lacks the source's document, which a resume is checked against.
    if directory.pins(at).any(|(_, pin)| pin.stop.is_some()) {
        caller.handle().status().term.hash(&mut hasher);
    }
    hasher.finish()
}
