//! Fetches a flag set from the sources that flagd itself reads: a file, HTTP, or a sync server.

mod sync_message;

use std::time::Duration;

use meridian_client::proto::flagd::{SyncFlagsRequest, SyncFlagsResponse};
use meridian_client::proto::formats::MAX_LARGE_DOCUMENT_BYTES;
use prost::Message as _;
use reqwest::header::{CONTENT_TYPE, TE};
use reqwest::{Method, RequestBuilder, Url};

use super::Vendor;
use crate::commands::mirror::source::{ACCEPT_GZIP, Download, Failure, SourceClient, send};
use crate::format::DocumentFormat;
use crate::input;

pub(super) const VENDOR: Vendor = Vendor {
    default_url: None,
    schemes: &["file", "grpc", "grpcs"],
    needs_key: false,
    interval: Duration::from_secs(5),
    fetch: |source, etag| Box::pin(fetch(source, etag)),
    fetch_lists: None,
};

/// Half of a YAML file is valid too, so a file counts only if it has stayed the same for this long.
const SETTLE_TIME: Duration = Duration::from_millis(100);

/// The flag for compression, and the length of a gRPC message.
const PREFIX_BYTES: usize = 5;

async fn fetch(source: &SourceClient<'_>, etag: Option<&str>) -> Result<Option<Download>, Failure> {
    let url = source.url();
    let download = match url.scheme() {
        "file" => Some(read_file(url).await?),
        "grpc" | "grpcs" => Some(first_message(source).await?),
        _ => source.get_if_changed(authorized(source, Method::GET, url.clone()), etag).await?,
    };
    let Some(download) = download else { return Ok(None) };
    // The rest of a path may be a secret.
    let name =
        if url.path().ends_with(".yaml") || url.path().ends_with(".yml") { "source.yaml" } else { "source" };
    let content = input::converted(name, download.content.into(), DocumentFormat::Flagd);
    Ok(Some(Download { content: content.map_err(|error| Failure::new(error.message))?, ..download }))
}

fn authorized(source: &SourceClient<'_>, method: Method, url: Url) -> RequestBuilder {
    match source.key {
        "" => source.request(method, url, &[ACCEPT_GZIP]),
        key => source.request(method, url, &[ACCEPT_GZIP, ("authorization", &format!("Bearer {key}"))]),
    }
}

async fn read_file(url: &Url) -> Result<Download, Failure> {
    let path = url.to_file_path().map_err(|()| Failure::new("the URL names no file: write file:///PATH"))?;
    let read = || {
        let name = path.to_string_lossy();
        let not_text = |why| input::refused(format!("{name:?}: {why}"));
        let text = input::text_file(&name, MAX_LARGE_DOCUMENT_BYTES as u64, not_text);
        text.map_err(|error| Failure::new(error.message))?.ok_or_else(Failure::too_large)
    };
    let content = read()?;
    tokio::time::sleep(SETTLE_TIME).await;
    if read()? != content {
        return Err(Failure::new("the file is being written"));
    }
    Ok(Download { content: content.into(), validator: None, warning: None })
}

/// Opens `SyncFlags` for each sync. A message on a lasting stream could be older than the version that the mirror has read.
async fn first_message(source: &SourceClient<'_>) -> Result<Download, Failure> {
    let address = source.url().as_str().replacen("grpc", "http", 1);
    let url = Url::parse(&address).and_then(|url| url.join("/flagd.sync.v1.FlagSyncService/SyncFlags"));
    let request = authorized(source, Method::POST, url.map_err(Failure::new)?);
    // Older servers read the selector only from the message.
    let selector =
        source.headers.get("flagd-selector").and_then(|value| value.to_str().ok()).unwrap_or_default();
    let message =
        SyncFlagsRequest { provider_id: "meridian-mirror".to_owned(), selector: selector.to_owned() };
    let body = [&[0][..], &(message.encoded_len() as u32).to_be_bytes(), &message.encode_to_vec()].concat();
    let request = request.header(CONTENT_TYPE, "application/grpc").header(TE, "trailers").body(body);
    let mut response = send(request).await?;
    match response.headers().get("grpc-status").and_then(|code| code.to_str().ok()?.parse::<u32>().ok()) {
        None | Some(0) => {}
        Some(7 | 16) => return Err(Failure::key_refused()),
        Some(code) => {
            return Err(Failure::new(format_args!("the source answers with the gRPC status {code}")));
        }
    }
    let not_grpc = || Failure::new("the source sends no flag set over gRPC");
    let mut bytes = Vec::new();
    loop {
        if let Some(([is_compressed, length @ ..], rest)) = bytes.split_first_chunk::<PREFIX_BYTES>() {
            let length = u32::from_be_bytes(*length) as usize;
            if *is_compressed != 0 || length > MAX_LARGE_DOCUMENT_BYTES {
                return Err(not_grpc());
            }
            if let Some(message) = rest.get(..length) {
                return SyncFlagsResponse::decode(message)
                    .map(sync_message::download)
                    .map_err(|_| not_grpc());
            }
        }
        bytes.extend_from_slice(&response.chunk().await?.ok_or_else(not_grpc)?);
    }
}
