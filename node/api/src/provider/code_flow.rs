//! OpenID Connect's code flow with PKCE, which the console and `meridian login` share.

use meridian_client::proto::admin_v2::AuthorizationCode;
use reqwest::Url;
use serde::{Deserialize, Serialize};

use super::{Metadata, Provider, ProviderError, Tokens, challenge, random, scope, send};

/// The revision of the admin contract in which the leader redeems a code.
pub const REVISION: u32 = 2;

/// Where `meridian login` listens. It is fixed, because Okta and Dex compare the port of a redirect URI too.
pub const LOOPBACK_PORT: u16 = 7409;

pub const LOOPBACK_PATH: &str = "/signed-in";

/// The page to which an issuer sends the console's browser back. `console` ends with a slash.
pub fn console_redirect_uri(console: &str) -> String {
    format!("{console}console/signed-in.html")
}

/// Has a name instead of an address, because Entra ID's portal takes plain HTTP only with `localhost`.
pub fn loopback_redirect_uri(port: u16) -> String {
    format!("http://localhost:{port}{LOOPBACK_PATH}")
}

/// The client at an issuer, and the address to which the issuer sends the browser back.
pub struct RelyingParty {
    pub issuer_name: String,
    pub issuer_url: String,
    pub client_id: String,
    pub scopes: Vec<String>,
    pub redirect_uri: String,
}

/// The random values that tie a browser's return to its start.
#[derive(Serialize, Deserialize)]
pub struct Secrets {
    state: String,
    nonce: String,
    verifier: String,
}

/// The parameters with which the issuer sends the browser back.
#[derive(Default, Deserialize)]
#[serde(default)]
pub struct Return {
    state: String,
    code: String,
    iss: Option<String>,
    error: Option<String>,
    error_description: Option<String>,
}

#[derive(Clone, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ReturnError {
    #[error("this sign-in was used already, took too long, or began elsewhere: sign in again")]
    OtherAttempt,
    #[error(transparent)]
    Refused(ProviderError),
}

impl Secrets {
    pub fn generate() -> Result<Self, getrandom::Error> {
        Ok(Self { state: random()?, nonce: random()?, verifier: random()? })
    }
}

impl Return {
    pub fn of_query(query: &str) -> Self {
        let parameters: serde_json::Value = form_urlencoded::parse(query.as_bytes()).collect();
        serde_json::from_value(parameters).unwrap_or_default()
    }
}

impl RelyingParty {
    /// The issuer's page at which the person signs in.
    pub fn location(
        &self,
        provider: &Provider,
        metadata: &Metadata,
        secrets: &Secrets,
    ) -> Result<Url, ProviderError> {
        let mut location =
            provider.endpoint(provider.needs(&metadata.authorization_endpoint, "sign-in for people")?)?;
        location.query_pairs_mut().extend_pairs([
            ("response_type", "code"),
            ("client_id", &self.client_id),
            ("redirect_uri", &self.redirect_uri),
            ("scope", &scope(&self.scopes)),
            ("state", &secrets.state),
            ("nonce", &secrets.nonce),
            ("code_challenge", &challenge(&secrets.verifier)),
            ("code_challenge_method", "S256"),
        ]);
        Ok(location)
    }

    /// Checks the state before it quotes an error, because any link can carry such a text.
    pub fn code(&self, secrets: &Secrets, returned: Return) -> Result<AuthorizationCode, ReturnError> {
        if returned.state != secrets.state || returned.iss.is_some_and(|iss| iss != self.issuer_url) {
            return Err(ReturnError::OtherAttempt);
        }
        if let Some(error) = returned.error {
            return Err(ReturnError::Refused(ProviderError::refused(error, returned.error_description)));
        }
        let mut code = AuthorizationCode::default();
        code.issuer.clone_from(&self.issuer_name);
        code.code = returned.code;
        code.verifier.clone_from(&secrets.verifier);
        code.nonce.clone_from(&secrets.nonce);
        code.redirect_uri.clone_from(&self.redirect_uri);
        Ok(code)
    }
}

impl Provider {
    /// Exchanges a code for tokens. A secret goes into the header, which is the standard's default, unless the issuer
    /// lists only other methods.
    pub async fn redeem(
        &self,
        metadata: &Metadata,
        client_id: &str,
        client_secret: Option<&str>,
        code: &AuthorizationCode,
    ) -> Result<Tokens, ProviderError> {
        let url = self.needs(&metadata.token_endpoint, "sign-in for people")?;
        let mut form = vec![
            ("grant_type", "authorization_code"),
            ("code", &code.code),
            ("redirect_uri", &code.redirect_uri),
            ("code_verifier", &code.verifier),
        ];
        let methods = metadata.token_endpoint_auth_methods_supported.as_ref();
        let takes_header = methods.is_none_or(|methods| methods.iter().any(|it| it == "client_secret_basic"));
        if takes_header && let Some(secret) = client_secret {
            // RFC 6749 has the issuer decode both. This encodes no more than needed, because Glewlwyd does not decode.
            let encoded = |text: &str| text.replace('%', "%25").replace('+', "%2B").replace(':', "%3A");
            let request =
                self.form_request(url, &form)?.basic_auth(encoded(client_id), Some(encoded(secret)));
            return send(url, request).await;
        }
        form.push(("client_id", client_id));
        form.extend(client_secret.map(|secret| ("client_secret", secret)));
        self.post(url, &form).await
    }
}
