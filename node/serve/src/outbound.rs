//! The HTTP client with which a node sends events, reports, metrics and spans.

use std::time::Duration;

use meridian_outbound as outbound;
use reqwest::{Client, Url};

#[derive(Debug, thiserror::Error)]
#[error("an https address needs the system's certificates: install the package ca-certificates")]
pub struct ClientError(#[from] reqwest::Error);

pub(crate) fn client<'a>(
    urls: impl IntoIterator<Item = &'a str>,
    timeout: Duration,
) -> Result<Client, ClientError> {
    let builder = || outbound::builder().timeout(timeout);
    let is_plain = |url| Url::parse(url).is_ok_and(|url| url.scheme() == "http");
    match builder().build() {
        // A minimal system has no certificates, and plain HTTP needs none.
        Err(_) if urls.into_iter().all(is_plain) => Ok(builder().tls_certs_only([]).build()?),
        built => Ok(built?),
    }
}
