//! Chooses the issuer and the flow by which a person signs in.

use meridian_api::provider::code_flow::LOOPBACK_PORT;
use meridian_api::provider::{self, Metadata, Provider, ProviderError};
use meridian_client::proto::admin_v2::{Issuer, SignInRequest};

use super::device::Device;
use super::{Login, browser};
use crate::error::{CommandError, Kind};
use crate::output::Output;
use crate::text::clean;

/// An issuer with its endpoints.
pub(super) struct Discovered {
    pub(super) issuer: Issuer,
    pub(super) provider: Provider,
    pub(super) metadata: Metadata,
}

/// Prefers the device flow, because it needs no browser on this machine.
pub(super) async fn authorize(
    issuers: Vec<Issuer>,
    args: &Login,
    output: Output,
) -> Result<SignInRequest, CommandError> {
    let issuer = choose(issuers, args.issuer.as_deref())?;
    let provider = Provider::new(&issuer.url)?;
    let metadata = provider.discover().await?;
    let at = Discovered { issuer, provider, metadata };
    if args.browser.is_none() && !at.issuer.has_client_secret {
        let verifier = provider::random().map_err(cannot_begin)?;
        match Device::start(&at, &verifier).await {
            Ok(device) => return device.finish(output).await,
            Err(error) => output.note(&clean(&format!("the device flow is not available, because {error}"))),
        }
    }
    browser::authorize(at, args.browser.unwrap_or(LOOPBACK_PORT), output).await
}

fn choose(mut issuers: Vec<Issuer>, asked: Option<&str>) -> Result<Issuer, CommandError> {
    issuers.retain(|issuer| issuer.is_for_people);
    if issuers.is_empty() {
        return Err(CommandError::new(Kind::NotFound, "the cluster has no issuer for people")
            .hint("an administrator adds one with `meridian issuer set`; a pipeline signs in with --jwt"));
    }
    let names = issuers.iter().map(|issuer| issuer.name.as_str()).collect::<Vec<_>>().join(", ");
    issuers.retain(|issuer| asked.is_none_or(|asked| issuer.name == asked));
    match <[Issuer; 1]>::try_from(issuers) {
        Ok([issuer]) => Ok(issuer),
        Err(_) => Err(CommandError::new(Kind::Usage, format!("choose an issuer with --issuer: {names}"))),
    }
}

pub(super) fn cannot_begin(error: impl std::fmt::Display) -> CommandError {
    CommandError::local(format!("cannot begin a sign-in: {error}"))
}

impl From<ProviderError> for CommandError {
    fn from(error: ProviderError) -> Self {
        match error {
            ProviderError::Refused { .. } => Self::new(Kind::NotAllowed, error.to_string()),
            _ => Self::new(Kind::Unavailable, error.to_string())
                .hint("a token from `meridian operator create` works without the issuer"),
        }
    }
}
