//! Limits an imported secret to the rights that it has at its vendor. No message quotes the secret.

use meridian_api::vendor_secret::{SEVERAL_PROJECTS, VendorSecret};
use meridian_model::{EnvironmentRef, KeyKind, Targets};
use serde::Deserialize;
use tonic::Status;

use super::KeyOptions;
use crate::admin::caller::Caller;

const IMPORT: &str = "--import - < FILE";

/// Completes the options from the secret's form, and refuses those that would give it more than the vendor does.
pub(super) fn narrowed(
    secret: &str,
    at: &EnvironmentRef,
    mut asked: KeyOptions,
) -> Result<KeyOptions, Status> {
    let create = format!("meridian key create {at}");
    match VendorSecret::of(secret) {
        None => {}
        Some(VendorSecret::StatsigClientKey) if asked.kind == KeyKind::Public || asked.is_for_page() => {}
        Some(VendorSecret::StatsigClientKey)
            if asked.kind == KeyKind::Service && !asked.history && !asked.is_server =>
        {
            asked.kind = KeyKind::Public;
        }
        Some(VendorSecret::StatsigClientKey) => {
            return Err(Status::invalid_argument(format!(
                "this is a client key of Statsig, which every user of the application can read: import it with `{create} \
                 {IMPORT}`, or add `--target NAME --job --no-history` for an SDK that evaluates on the device"
            )));
        }
        Some(VendorSecret::UnleashToken { .. }) if asked.kind == KeyKind::Service && !asked.is_server => {
            return Err(Status::invalid_argument(format!(
                "frontend and backend tokens of Unleash look alike, so say which this is: `{create} --public {IMPORT}` for a \
                 frontend token, or `{create} --server {IMPORT}` for a backend token"
            )));
        }
        Some(VendorSecret::UnleashToken { project, .. }) => asked.targets = scope(project, asked.targets)?,
    }
    Ok(asked)
}

/// The targets of a token for this project of Unleash.
fn scope(project: &str, asked: Option<Targets>) -> Result<Option<Targets>, Status> {
    match (project, asked) {
        ("*", asked) => Ok(asked),
        (SEVERAL_PROJECTS, None) => Err(Status::invalid_argument(
            "at Unleash this token reads only some projects, which it does not name: add --target PROJECT for each",
        )),
        (SEVERAL_PROJECTS, asked) => Ok(asked),
        (project, Some(asked)) if asked.names() != [project] => Err(Status::invalid_argument(format!(
            "at Unleash this token reads only the project {project}: leave out --target"
        ))),
        (project, _) => {
            Targets::new([project]).map(Some).map_err(|error| Status::invalid_argument(error.to_string()))
        }
    }
}

/// Refuses a token for another environment of Unleash than the one that the flags come from.
pub(super) async fn check_environment(
    caller: &Caller,
    secret: &str,
    at: &EnvironmentRef,
) -> Result<(), Status> {
    #[derive(Deserialize)]
    struct Document {
        query: Query,
    }
    #[derive(Deserialize)]
    struct Query {
        environment: String,
    }
    let Some(VendorSecret::UnleashToken { environment: named, .. }) = VendorSecret::of(secret) else {
        return Ok(());
    };
    let view = caller.view()?;
    let Some(served) = view.served(at) else { return Ok(()) };
    if named == "*" {
        return Ok(());
    }
    // Unleash writes its environment into each document, and no other format has this member.
    let document = caller.access().renderings.plain(served).await?;
    match serde_json::from_slice::<Document>(&document) {
        Ok(Document { query }) if query.environment != named => Err(Status::invalid_argument(format!(
            "at Unleash this token reads only the environment {named}, and {at} has the flags of {:.64}: import it into \
             an environment that mirrors {named}",
            query.environment
        ))),
        _ => Ok(()),
    }
}
