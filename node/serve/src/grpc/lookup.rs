//! Parses the names in a request.

use meridian_model::{EnvironmentRef, KeyId, Name};
use tonic::Status;

pub fn name(what: &str, given: &str) -> Result<Name, Status> {
    given.parse().map_err(|error| Status::invalid_argument(format!("{what}: {error}")))
}

pub fn environment_name(project: &str, environment: &str) -> Result<EnvironmentRef, Status> {
    Ok(EnvironmentRef { project: name("project", project)?, environment: name("environment", environment)? })
}

/// Parses the id of a key or token. The error does not quote the input, because it may be the secret itself.
pub fn id(given: &str) -> Result<KeyId, Status> {
    given.parse().map_err(|_| {
        Status::invalid_argument(
            "id is malformed: give the 16 hex digits that a list of keys or operators shows",
        )
    })
}
