//! OAuth's device flow (RFC 8628): a person confirms a code in any browser, while the command polls the issuer.

use std::time::Duration;

use meridian_api::provider::{self, Provider, ProviderError, Tokens};
use meridian_client::Secret;
use meridian_client::proto::admin_v2::Issuer;
use serde::Deserialize;
use tokio::time::{Instant, sleep};

use crate::error::{CommandError, Kind};
use crate::output::Output;
use crate::text::clean;

/// The standard's pause between two polls, and what it adds after `slow_down`.
const POLL_STEP_S: u64 = 5;

/// Bounds what an issuer may ask for.
const MAX_WAIT_S: u64 = 3_600;

#[derive(Deserialize)]
struct Authorization {
    device_code: String,
    user_code: String,
    verification_uri: String,
    verification_uri_complete: Option<String>,
    expires_in: u64,
    interval: Option<u64>,
}

pub(super) async fn identity_token(
    issuers: Vec<Issuer>,
    asked: Option<&str>,
    output: Output,
) -> Result<Secret, CommandError> {
    let issuer = choose(issuers, asked)?;
    let verifier = provider::random()
        .map_err(|error| CommandError::local(format!("cannot begin a sign-in: {error}")))?;
    match authorize(&issuer, &verifier, output).await {
        Ok(Some(tokens)) => Ok(tokens.id_token.into()),
        Ok(None) => Err(CommandError::new(Kind::NotInTime, "the code has expired").hint("sign in again")),
        Err(error @ ProviderError::Refused { .. }) => {
            Err(CommandError::new(Kind::NotAllowed, error.to_string()))
        }
        Err(error) => Err(CommandError::new(Kind::Unavailable, error.to_string())
            .hint("a token from `meridian operator create` works without the issuer")),
    }
}

fn choose(mut issuers: Vec<Issuer>, asked: Option<&str>) -> Result<Issuer, CommandError> {
    issuers.retain(|issuer| issuer.is_for_people);
    if issuers.is_empty() {
        return Err(CommandError::new(Kind::NotFound, "the cluster has no issuer for people")
            .hint("an administrator adds one with `meridian issuer set`; a pipeline signs in with --jwt"));
    }
    let names = Vec::from_iter(issuers.iter().map(|issuer| issuer.name.as_str())).join(", ");
    issuers.retain(|issuer| asked.is_none_or(|asked| issuer.name == asked));
    match <[Issuer; 1]>::try_from(issuers) {
        Ok([issuer]) => Ok(issuer),
        Err(_) => Err(CommandError::new(Kind::Usage, format!("choose an issuer with --issuer: {names}"))),
    }
}

/// `None` if the person has not confirmed in time.
async fn authorize(issuer: &Issuer, verifier: &str, output: Output) -> Result<Option<Tokens>, ProviderError> {
    let provider = Provider::new(&issuer.url)?;
    let metadata = provider.discover().await?;
    let start = provider.needs(&metadata.device_authorization_endpoint, "device flow")?;
    let end = provider.needs(&metadata.token_endpoint, "device flow")?;
    // An issuer that requires PKCE of a client may require it in this flow too.
    let form = [
        ("client_id", issuer.audience.as_str()),
        ("scope", &provider::scope(&issuer.scopes)),
        ("code_challenge", &provider::challenge(verifier)),
        ("code_challenge_method", "S256"),
    ];
    let asked: Authorization = provider.post(start, &form).await?;
    let url = asked.verification_uri_complete.as_ref().unwrap_or(&asked.verification_uri);
    output.ask(
        &format!("open {} and confirm the code {}", clean(url), clean(&asked.user_code)),
        &serde_json::json!({ "confirm": { "url": url, "code": asked.user_code } }),
    );

    let form = [
        ("grant_type", "urn:ietf:params:oauth:grant-type:device_code"),
        ("device_code", &asked.device_code),
        ("client_id", &issuer.audience),
        ("code_verifier", verifier),
    ];
    let deadline = Instant::now() + Duration::from_secs(asked.expires_in.min(MAX_WAIT_S));
    let mut pause_s = asked.interval.unwrap_or(POLL_STEP_S).clamp(1, MAX_WAIT_S);
    while Instant::now() < deadline {
        sleep(Duration::from_secs(pause_s)).await;
        match provider.post(end, &form).await {
            Err(ProviderError::Refused { code, .. }) if code == "authorization_pending" => {}
            Err(ProviderError::Refused { code, .. }) if code == "slow_down" => pause_s += POLL_STEP_S,
            Err(ProviderError::Refused { code, .. }) if code == "expired_token" => break,
            answer => return answer.map(Some),
        }
    }
    Ok(None)
}
