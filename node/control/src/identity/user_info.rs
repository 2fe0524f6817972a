//! Asks an issuer's user-info endpoint for the claims that a person's identity token lacks.

use std::net::SocketAddr;
use std::time::Duration;

use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine as _};
use meridian_api::provider::{ProviderError, Tokens};
use meridian_model::state::Directory;
use meridian_proto::admin_v2::SignInRequest;
use sha2::{Digest as _, Sha256, Sha384, Sha512};
use tokio::time::timeout;

use super::{Identities, Identity, IdentityError, verify};

/// Well below a client's deadline, so that a person gets in although a firewall hides the endpoint.
const TIMEOUT: Duration = Duration::from_secs(4);

/// Keeps the access token only if the identity token vouches for it. One that another client got could show other groups.
pub(super) fn passed_tokens(request: &SignInRequest) -> Result<Tokens, IdentityError> {
    let id_token = request.identity_token.trim().to_owned();
    let claims = verify::unverified(&id_token)?;
    let token = &request.access_token;
    // The signature's algorithm chooses among these.
    let digests: [&[u8]; 3] = [&Sha256::digest(token), &Sha384::digest(token), &Sha512::digest(token)];
    let hashes = digests.map(|digest| BASE64_URL_SAFE_NO_PAD.encode(&digest[..digest.len() / 2]));
    let is_vouched_for = hashes.iter().any(|hash| claims.text("at_hash") == Some(hash));
    Ok(Tokens { id_token, access_token: is_vouched_for.then(|| token.clone()) })
}

impl Identities {
    /// A failure becomes the identity's warning, because the identity token alone may meet a rule.
    pub(super) async fn add_user_info(
        &self,
        directory: &Directory,
        request: &SignInRequest,
        from: Option<SocketAddr>,
        access_token: Option<String>,
        identity: &mut Identity,
    ) -> Result<(), IdentityError> {
        if !identity.lacks_claims(directory) {
            return Ok(());
        }
        let published = self.issuers.published(&identity.issuer.url).await?;
        let Some(url) = published.metadata.userinfo_endpoint.clone() else { return Ok(()) };
        let Some(access_token) = access_token else {
            let warning = "only the claims of the identity token count here: `meridian login --browser` adds those of \
                           the user-info endpoint";
            identity.warning = Some(warning.to_owned());
            return Ok(());
        };
        let call = async move {
            let answer = timeout(TIMEOUT, published.provider.get(&url, Some(&access_token))).await;
            answer.map_err(|_| ProviderError::unusable(&url, "it takes too long"))?
        };
        let why = match self.user_infos.once(request, from, call).await {
            Ok(user_info) if user_info.text("sub") == Some(&identity.subject) => {
                identity.claims.complete(user_info);
                return Ok(());
            }
            Ok(_) => "they are those of another subject".to_owned(),
            Err(IdentityError::Provider(error)) => error.to_string(),
            Err(error) => return Err(error),
        };
        let warning = format!("the claims of the user-info endpoint are missing, because {why}");
        tracing::warn!(issuer = %identity.issuer_name, "{warning}");
        identity.warning = Some(warning);
        Ok(())
    }
}

impl Identity {
    /// Whether a person lacks a name, or a claim that a rule asks about.
    fn lacks_claims(&self, directory: &Directory) -> bool {
        let mut conditions = directory.rules_of(&self.issuer_name).flat_map(|(_, rule)| &rule.conditions);
        self.issuer.people.is_some()
            && (!self.claims.has_name() || conditions.any(|condition| !self.claims.has(&condition.claim)))
    }
}
