//! Target applications: bound keys and their payloads.

use meridian_flags::objects::payload;
use meridian_model::{EnvironmentRef, Refusal, Targets};
use meridian_proto::admin::{CreateBoundKeyRequest, CreateBoundKeyResponse, Finding, GetPayloadRequest};
use meridian_proto::config::GetConfigResponse;
use meridian_proto::reason;
use meridian_serve::grpc::lookup;
use meridian_serve::reads::consistency::Consistency;
use meridian_serve::reads::payloads::{Audience, PayloadError};
use tonic::{Code, Status};

use super::caller::Caller;
use super::keys::{KeyOptions, create_key};
use super::objects::index;
use crate::{status, wire};

pub(super) async fn create_bound_key(
    caller: &Caller,
    request: CreateBoundKeyRequest,
) -> Result<CreateBoundKeyResponse, Status> {
    let mut options = KeyOptions::default();
    options.targets = Some(parse(request.targets)?);
    let created = create_key(caller, request.key.unwrap_or_default(), options).await?;
    Ok(CreateBoundKeyResponse { key: created.key, warnings: created.warnings })
}

/// Refuses targets that the environment's format cannot have, and warns of those without objects.
pub(super) async fn check_targets(
    caller: &Caller,
    at: &EnvironmentRef,
    targets: &Targets,
) -> Result<Vec<Finding>, Status> {
    let directory = &caller.view()?.directory;
    let mut warnings = Vec::new();
    // During a rollout the key needs a payload of both releases. The warnings are those of the newest.
    for release in [directory.settled(at), directory.release(at, directory.head(at))].into_iter().flatten() {
        if release.format.is_opaque() {
            return Err(Status::invalid_argument(format!(
                "{at} is a text, which has no targets: create the key without one"
            )));
        }
        let index = index(caller, release).await?;
        warnings = payload::empty_targets(&index, &targets.names().iter().cloned().collect());
    }
    Ok(warnings.iter().map(wire::finding).collect())
}

pub(super) async fn get_payload(
    caller: &Caller,
    request: GetPayloadRequest,
) -> Result<GetConfigResponse, Status> {
    let access = &caller.access();
    let at = lookup::environment_name(&request.project, &request.environment)?;
    let audience = Audience { environment: at.clone(), targets: parse(request.targets)? };
    let consistency = Consistency::from_message(request.demand.as_ref(), &Default::default())?;
    access.ready()?;
    access.checker.check(&consistency, &at).await.map_err(|error| status::inconsistent(&error))?;
    let (view, stamp) = access.stamper.look();
    view.directory.find_environment(&at).map_err(|unknown| status::refusal(&unknown))?;
    let payload = match request.version {
        0 => {
            let served = view.served(&at).ok_or_else(|| status::nothing_published(&at))?;
            access.payloads.of_served(&audience, served).await.map_err(no_payload)?
        }
        version => {
            let unknown =
                || status::refusal(&Refusal::UnknownVersion { environment: at.to_string(), version });
            let release = view.directory.release(&at, version).ok_or_else(unknown)?;
            access.payloads.of_kept(&audience, release).await.map_err(no_payload)?.ok_or_else(unknown)?
        }
    };
    Ok(GetConfigResponse {
        release: Some(wire::release(&payload.served.release)),
        freshness: Some(stamp.freshness()),
        document: access.renderings.plain(&payload.served).await?,
        ..GetConfigResponse::default()
    })
}

pub(super) fn parse(names: Vec<String>) -> Result<Targets, Status> {
    Targets::new(names).map_err(|error| Status::invalid_argument(error.to_string()))
}

fn no_payload(error: PayloadError) -> Status {
    match error {
        PayloadError::TooManyObjects => {
            status::because(Code::FailedPrecondition, reason::TOO_MANY_OBJECTS, error.to_string())
        }
        PayloadError::Index(error) => error.into(),
        PayloadError::Read(error) => status::read(&error),
    }
}
