//! Redeems the code that a person's browser brings back from an issuer.

use std::net::SocketAddr;

use meridian_api::provider::code_flow::{ReturnError, console_redirect_uri, loopback_redirect_uri};
use meridian_api::provider::{ProviderError, Tokens};
use meridian_client::Secret;
use meridian_model::Name;
use meridian_model::issuer::Issuer;
use meridian_model::state::Directory;
use meridian_proto::admin_v2::{AuthorizationCode, SignInRequest};
use reqwest::Url;

use super::{Identities, IdentityError, client_secrets, verify};

impl Identities {
    /// The identity token is not verified yet.
    pub(crate) async fn redeem(
        &self,
        directory: &Directory,
        request: &SignInRequest,
        from: Option<SocketAddr>,
        code: &AuthorizationCode,
    ) -> Result<Tokens, IdentityError> {
        let other_attempt = || IdentityError::Unredeemed(ReturnError::OtherAttempt.to_string());
        let name: Name = code.issuer.parse().map_err(|_| other_attempt())?;
        let issuer = directory.issuer(&name).filter(|issuer| returns_to(issuer, &code.redirect_uri));
        let issuer = issuer.ok_or_else(other_attempt)?;
        let published = self.issuers.published(&issuer.url).await?;
        let secret = self.client_secrets.read(&name).await?;
        let has_secret = secret.is_some();
        let client_id = issuer.audience.clone();
        let sent = code.clone();
        let call = async move {
            let secret = secret.as_ref().map(Secret::expose);
            published.provider.redeem(&published.metadata, &client_id, secret, &sent).await
        };
        let tokens = self.redemptions.once(request, from, call).await.map_err(|error| match error {
            IdentityError::Provider(error) => explain(&error, &name, has_secret),
            other => other,
        })?;
        let claims = verify::unverified(&tokens.id_token)?;
        if claims.text("nonce") != Some(&code.nonce) || claims.text("iss") != Some(&issuer.url) {
            return Err(other_attempt());
        }
        Ok(tokens)
    }
}

/// The node lends its client secret only to codes that went to a console or to `meridian login`.
fn returns_to(issuer: &Issuer, redirect_uri: &str) -> bool {
    let Some(people) = &issuer.people else { return false };
    let port = Url::parse(redirect_uri).ok().and_then(|url| url.port_or_known_default());
    let of_consoles = people.consoles.iter().map(|console| console_redirect_uri(console));
    of_consoles.chain(port.map(loopback_redirect_uri)).any(|known| known == redirect_uri)
}

/// Issuers have many codes for a missing or wrong secret, so each refusal but that of the code itself gets the advice.
fn explain(error: &ProviderError, issuer: &Name, has_secret: bool) -> IdentityError {
    let place = client_secrets::place(issuer);
    let advice = match error {
        ProviderError::Refused { code, .. } if code != "invalid_grant" => {
            if has_secret {
                format!("an administrator checks {place} on each node")
            } else {
                format!("if the client has a secret, each node needs it as {place}")
            }
        }
        _ => "sign in again".to_owned(),
    };
    IdentityError::Unredeemed(format!("{error}; {advice}"))
}
