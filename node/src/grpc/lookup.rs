//! Parses and looks up the names in a request. Unknown names get the same refusal as from the state machine.

use std::sync::Arc;

use meridian_model::state::Directory;
use meridian_model::{Environment, EnvironmentRef, KeyId, Name, Refusal, Release, Version};
use tonic::Status;

pub(super) fn name(what: &str, given: &str) -> Result<Name, Status> {
    given.parse().map_err(|error| Status::invalid_argument(format!("{what}: {error}")))
}

pub(super) fn environment_name(project: &str, environment: &str) -> Result<EnvironmentRef, Status> {
    Ok(EnvironmentRef { project: name("project", project)?, environment: name("environment", environment)? })
}

/// Parses the id of a key or token. The error does not quote the input, because it may be the secret itself.
pub(super) fn id(given: &str) -> Result<KeyId, Status> {
    given.parse().map_err(|_| {
        Status::invalid_argument(
            "id is malformed: give the 16 hex digits that a list of keys or operators shows",
        )
    })
}

pub(super) fn environment<'a>(
    directory: &'a Directory,
    at: &EnvironmentRef,
) -> Result<&'a Environment, Refusal> {
    directory.environment(at).ok_or_else(|| match directory.project(&at.project) {
        None => Refusal::UnknownProject(at.project.to_string()),
        Some(_) => Refusal::UnknownEnvironment(at.to_string()),
    })
}

pub(super) fn release(
    directory: &Directory,
    at: &EnvironmentRef,
    version: Version,
) -> Result<Arc<Release>, Refusal> {
    let kept = directory.release(at, version);
    kept.cloned().ok_or_else(|| Refusal::UnknownVersion { environment: at.to_string(), version })
}
