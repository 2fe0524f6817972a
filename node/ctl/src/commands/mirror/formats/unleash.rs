//! Fetches features from Unleash or Unleash Edge.

use std::time::Duration;

use reqwest::Method;
use reqwest::header::AUTHORIZATION;

use super::Vendor;
use crate::commands::mirror::source::{Download, Failure, SourceClient};

pub(super) const VENDOR: Vendor = Vendor {
    default_url: None,
    schemes: &[],
    needs_key: true,
    interval: Duration::from_secs(15),
    fetch: |source, etag| Box::pin(fetch(source, etag)),
    fetch_lists: None,
};

async fn fetch(source: &SourceClient<'_>, etag: Option<&str>) -> Result<Option<Download>, Failure> {
    let request = source.request(Method::GET, source.below(&["api"], &["api", "client", "features"]));
    // Without this version, Unleash writes the segments into the strategies.
    let request = request.header("unleash-client-spec", "5.2.0").header("unleash-appname", "meridian-mirror");
    source.get_if_changed(request.header(AUTHORIZATION, source.key), etag).await
}
