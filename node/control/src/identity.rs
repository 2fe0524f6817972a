//! Finds out which person or pipeline signs in.
//!
//! Only a sign-in calls an issuer. An operator token is checked without one, so an issuer that is down keeps
//! nothing but new sign-ins from working.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use meridian_api::provider::{ProviderError, Tokens};
use meridian_model::Name;
use meridian_model::issuer::Issuer;
use meridian_model::state::Directory;
use meridian_proto::admin_v2::SignInRequest;

mod calls;
mod claims;
mod client_secrets;
mod codes;
mod issuers;
pub(crate) mod rules;
mod signatures;
mod user_info;
mod verify;

use calls::Calls;
use claims::Claims;
use client_secrets::ClientSecrets;
use issuers::Issuers;

/// How long a request waits for an issuer: below the two seconds that a client gives one attempt. The call goes on.
const WAIT: Duration = Duration::from_millis(1_200);

/// A token whose signature, issuer, audience and time are right.
pub(crate) struct Identity {
    pub(crate) issuer_name: Name,
    pub(crate) issuer: Arc<Issuer>,
    pub(crate) subject: String,
    pub(crate) claims: Claims,
    /// Says why claims may be missing.
    pub(crate) warning: Option<String>,
}

#[derive(Debug, thiserror::Error)]
pub(crate) enum IdentityError {
    #[error("the identity token is refused, because {0}")]
    Refused(String),
    /// The node gets no tokens for a code, and the person must begin again.
    #[error("{0}")]
    Unredeemed(String),
    #[error("{0}; tokens from `meridian operator create` and from earlier sign-ins work without the issuer")]
    Provider(#[from] ProviderError),
    /// The same request may succeed within seconds.
    #[error("this node is still waiting for the issuer: try again")]
    Pending,
}

pub(crate) struct Identities {
    pub(crate) issuers: Issuers,
    pub(crate) client_secrets: ClientSecrets,
    redemptions: Calls<Tokens>,
    user_infos: Calls<Claims>,
}

impl Identities {
    pub(crate) fn new(client_secrets_dir: Option<PathBuf>) -> Self {
        Self {
            issuers: Issuers::new(),
            client_secrets: ClientSecrets::new(client_secrets_dir),
            redemptions: Calls::new(),
            user_infos: Calls::new(),
        }
    }

    pub(crate) async fn identify(
        &self,
        directory: &Directory,
        request: &SignInRequest,
        from: Option<SocketAddr>,
    ) -> Result<Identity, IdentityError> {
        let tokens = match &request.code {
            Some(code) => self.redeem(directory, request, from, code).await?,
            None => user_info::passed_tokens(request)?,
        };
        let mut identity = self.issuers.verify(directory, &tokens.id_token).await?;
        self.add_user_info(directory, request, from, tokens.access_token, &mut identity).await?;
        Ok(identity)
    }
}
