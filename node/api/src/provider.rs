//! The HTTP calls to an issuer of identity tokens, for `meridian login` and for nodes.
//!
//! Each has a deadline and a bound on its response, and follows no redirect.

use std::net::IpAddr;
use std::time::Duration;

use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine as _};
use meridian_outbound as outbound;
use reqwest::header::{ACCEPT, CONTENT_TYPE};
use reqwest::{Client, RequestBuilder, Url};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use sha2::{Digest as _, Sha256};

pub mod code_flow;

const TIMEOUT: Duration = Duration::from_secs(10);

/// A key takes up to 3 KB with its certificate.
const MAX_RESPONSE_BYTES: usize = 256 << 10;

/// Of an issuer's own words in a message.
const MAX_QUOTED_BYTES: usize = 300;

#[derive(Clone, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ProviderError {
    #[error("the issuer gives no usable answer at {url}: {why}")]
    Unusable { url: String, why: String },
    /// An error of OAuth 2.0.
    #[error("the issuer refuses with {code:?}{}", if .description.is_empty() { String::new() } else { format!(": {:?}", .description) })]
    Refused { code: String, description: String },
}

impl ProviderError {
    fn refused(code: String, description: Option<String>) -> Self {
        Self::Refused {
            code: cut(code, MAX_QUOTED_BYTES),
            description: cut(description.unwrap_or_default(), MAX_QUOTED_BYTES),
        }
    }

    pub fn unusable(url: &str, why: impl Into<String>) -> Self {
        Self::Unusable { url: url.to_owned(), why: cut(why.into(), MAX_QUOTED_BYTES) }
    }
}

/// The discovery document of OpenID Connect. An issuer of pipelines has only keys.
#[derive(Debug, Deserialize)]
pub struct Metadata {
    issuer: String,
    pub jwks_uri: String,
    pub authorization_endpoint: Option<String>,
    pub token_endpoint: Option<String>,
    pub device_authorization_endpoint: Option<String>,
    pub userinfo_endpoint: Option<String>,
    token_endpoint_auth_methods_supported: Option<Vec<String>>,
}

/// The response of a token endpoint.
#[derive(Clone, Deserialize)]
pub struct Tokens {
    pub id_token: String,
    pub access_token: Option<String>,
}

/// The parameter `scope` of a person's sign-in.
pub fn scope(scopes: &[String]) -> String {
    scopes.iter().fold("openid".to_owned(), |all, scope| format!("{all} {scope}"))
}

/// 256 random bits, in the 43 characters that PKCE asks of a verifier.
pub fn random() -> Result<String, getrandom::Error> {
    let mut bytes = [0; 32];
    getrandom::fill(&mut bytes)?;
    Ok(BASE64_URL_SAFE_NO_PAD.encode(bytes))
}

/// PKCE's challenge by the method `S256`.
pub fn challenge(verifier: &str) -> String {
    BASE64_URL_SAFE_NO_PAD.encode(Sha256::digest(verifier))
}

/// Shortens a text from an issuer for a message.
pub fn cut(mut text: String, max_bytes: usize) -> String {
    if text.len() > max_bytes {
        text.truncate(text.floor_char_boundary(max_bytes));
        text.push('…');
    }
    text
}

/// Parses an address that is safe for tokens and keys: with TLS, or on this machine.
pub fn safe_url(text: &str) -> Result<Url, &'static str> {
    let url = Url::parse(text).map_err(|_| "it is not an address such as https://id.example.com")?;
    match url.scheme() {
        _ if !url.username().is_empty() || url.password().is_some() => Err("it has a user or a password"),
        "https" => Ok(url),
        "http" if is_local(&url) => Ok(url),
        _ => Err("it needs https://, unless it is on this machine"),
    }
}

fn is_local(url: &Url) -> bool {
    let host = url.host_str().unwrap_or_default().trim_matches(['[', ']']);
    host == "localhost" || host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback())
}

/// Makes the calls to one issuer. Cheap to clone.
#[derive(Clone)]
pub struct Provider {
    url: String,
    http: Client,
    is_local: bool,
}

impl Provider {
    /// Reads the system's certificates, which blocks for milliseconds.
    pub fn new(url: &str) -> Result<Self, ProviderError> {
        let is_local = is_local(&safe_url(url).map_err(|why| ProviderError::unusable(url, why))?);
        let http = outbound::builder().timeout(TIMEOUT).build();
        let http = http.map_err(|error| ProviderError::unusable(url, outbound::cause(error)))?;
        Ok(Self { url: url.to_owned(), http, is_local })
    }

    pub async fn discover(&self) -> Result<Metadata, ProviderError> {
        let url = format!("{}/.well-known/openid-configuration", self.url.trim_end_matches('/'));
        let metadata: Metadata = self.get(&url, None).await?;
        if metadata.issuer != self.url {
            let why = format!(
                "it calls itself {:?}, and the issuer's address must be exactly that",
                metadata.issuer
            );
            return Err(ProviderError::unusable(&url, why));
        }
        Ok(metadata)
    }

    pub async fn get<T: DeserializeOwned>(
        &self,
        url: &str,
        bearer: Option<&str>,
    ) -> Result<T, ProviderError> {
        let request = self.http.get(self.endpoint(url)?);
        send(url, bearer.into_iter().fold(request, RequestBuilder::bearer_auth)).await
    }

    pub async fn post<T: DeserializeOwned>(
        &self,
        url: &str,
        form: &[(&str, &str)],
    ) -> Result<T, ProviderError> {
        send(url, self.form_request(url, form)?).await
    }

    fn form_request(&self, url: &str, form: &[(&str, &str)]) -> Result<RequestBuilder, ProviderError> {
        let body = form_urlencoded::Serializer::new(String::new()).extend_pairs(form).finish();
        let request =
            self.http.post(self.endpoint(url)?).header(CONTENT_TYPE, "application/x-www-form-urlencoded");
        Ok(request.body(body))
    }

    /// Checks an address that the issuer names. A remote issuer must not lead to the ports of this machine.
    pub fn endpoint(&self, url: &str) -> Result<Url, ProviderError> {
        let parsed = safe_url(url).map_err(|why| ProviderError::unusable(url, why))?;
        if is_local(&parsed) && !self.is_local {
            Err(ProviderError::unusable(url, "it is on this machine, and the issuer is not"))
        } else {
            Ok(parsed)
        }
    }

    /// An endpoint of the discovery document that a flow needs.
    pub fn needs<'a>(&self, endpoint: &'a Option<String>, name: &str) -> Result<&'a str, ProviderError> {
        endpoint.as_deref().ok_or_else(|| ProviderError::unusable(&self.url, format!("it offers no {name}")))
    }
}

async fn send<T: DeserializeOwned>(url: &str, request: RequestBuilder) -> Result<T, ProviderError> {
    #[derive(Deserialize)]
    struct Refusal {
        error: String,
        error_description: Option<String>,
    }
    let failed = |error: reqwest::Error| ProviderError::unusable(url, outbound::cause(error));
    let mut response = request.header(ACCEPT, "application/json").send().await.map_err(failed)?;
    let mut body = Vec::new();
    while let Some(chunk) = response.chunk().await.map_err(failed)? {
        if body.len() + chunk.len() > MAX_RESPONSE_BYTES {
            return Err(ProviderError::unusable(
                url,
                format!("it sends more than {MAX_RESPONSE_BYTES} bytes"),
            ));
        }
        body.extend_from_slice(&chunk);
    }
    let status = response.status();
    if status.is_success() {
        let malformed = |error| ProviderError::unusable(url, format!("it is not the expected JSON: {error}"));
        return serde_json::from_slice(&body).map_err(malformed);
    }
    Err(match serde_json::from_slice(&body) {
        Ok(Refusal { error, error_description }) if status.is_client_error() => {
            ProviderError::refused(error, error_description)
        }
        _ => ProviderError::unusable(url, format!("the status is {status}{}", outbound::via(response.url()))),
    })
}
