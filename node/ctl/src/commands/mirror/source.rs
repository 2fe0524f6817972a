//! A source, and the requests to it. No failure quotes a URL or an answer, because either may have the key.

use std::fmt::Display;
use std::io::Read as _;
use std::path::{Path, PathBuf};
use std::sync::OnceLock;
use std::time::Duration;

use bytes::Bytes;
use clap::Args;
use flate2::read::MultiGzDecoder;
use meridian_client::Secret;
use meridian_client::proto::admin_v2::{MirrorSource, MirrorState};
use meridian_client::proto::formats::MAX_LARGE_DOCUMENT_BYTES;
use meridian_client::proto::text;
use meridian_outbound as outbound;
use reqwest::header::{
    CONTENT_ENCODING, ETAG, HeaderMap, HeaderName, HeaderValue, IF_NONE_MATCH, RETRY_AFTER,
};
use reqwest::{Certificate, Client, Method, RequestBuilder, Response, StatusCode, Url, redirect};
use serde::de::IgnoredAny;
use sha2::{Digest as _, Sha256};

use super::formats::{self, Vendor};
use crate::error::{CommandError, Kind};
use crate::flags::up_to_an_hour;
use crate::format::DocumentFormat;
use crate::input;

/// Not for a range, because that would count compressed bytes.
pub(super) const ACCEPT_GZIP: (&str, &str) = ("accept-encoding", "gzip");

const KEY_VARIABLE: &str = "MERIDIAN_SOURCE_KEY";

/// Holds a bundle of certificates, and far more than a key or headers.
const MAX_FILE_BYTES: u64 = 1 << 20;

/// A sync of a file costs the source nothing.
const FILE_INTERVAL: Duration = Duration::from_secs(1);

/// For a source that has gone silent, and for the largest document on a link of 4 Mbit/s.
const SILENCE: Duration = Duration::from_secs(10);
const TIMEOUT: Duration = Duration::from_secs(60);

const MAX_REDIRECTS: usize = 3;

#[derive(Clone, Debug, Args)]
pub struct SourceArgs {
    /// The address that SDKs get, such as https://unleash.example/api. For flagd also a file, grpc://HOST:PORT or grpcs://…
    /// [default for statsig: its CDN]
    #[arg(long, value_name = "URL")]
    pub(super) url: Option<String>,
    /// The file with the source's key, which is read again for each poll. Without it, MERIDIAN_SOURCE_KEY has the key
    #[arg(long, value_name = "FILE")]
    pub(super) key_file: Option<PathBuf>,
    /// The certificates that the source's must come from, in PEM
    #[arg(long, value_name = "FILE")]
    pub(super) ca_file: Option<PathBuf>,
    /// Further headers for the source, with `NAME: VALUE` on each line
    #[arg(long, value_name = "FILE")]
    pub(super) header_file: Option<PathBuf>,
    /// The time between two polls of the source [default: 10s for statsig, 15s for unleash, 5s for flagd, 1s for a
    /// file]
    #[arg(long, value_name = "TIME", value_parser = up_to_an_hour)]
    pub(super) interval: Option<Duration>,
}

pub(super) struct Source {
    pub(super) format: DocumentFormat,
    pub(super) vendor: &'static Vendor,
    pub(super) interval: Duration,
    pub(super) args: SourceArgs,
    url: Url,
    document_url: OnceLock<Url>,
    http: Client,
}

/// A source with the credentials of one sync.
pub(super) struct SourceClient<'a> {
    source: &'a Source,
    /// Empty if the source needs none.
    pub(super) key: &'a str,
    pub(super) headers: HeaderMap,
}

pub(super) struct Download {
    pub(super) content: Bytes,
    /// Lets the next request say what the mirror has.
    pub(super) validator: Option<String>,
    /// Names what the source gives its own clients besides the document.
    pub(super) warning: Option<String>,
}

#[derive(Clone)]
pub(super) struct Failure {
    pub(super) state: MirrorState,
    pub(super) text: String,
    pub(super) retry_after: Duration,
}

impl SourceArgs {
    pub(super) fn key(&self, format: DocumentFormat) -> Result<Secret, CommandError> {
        let text = match &self.key_file {
            Some(path) => read_text(path)?,
            None => std::env::var(KEY_VARIABLE).unwrap_or_default(),
        };
        let key = text.trim();
        let is_needed =
            self.key_file.is_some() || formats::vendor(format).is_some_and(|vendor| vendor.needs_key);
        if key.is_empty() && is_needed || !key.bytes().all(|byte| byte.is_ascii_graphic()) {
            let hint = format!("put only the key into the file of --key-file, or into {KEY_VARIABLE}");
            return Err(usage("the source's key is missing, or is not one word").hint(hint));
        }
        Ok(key.into())
    }

    fn headers(&self) -> Result<HeaderMap, CommandError> {
        let Some(path) = &self.header_file else { return Ok(HeaderMap::new()) };
        let header = |line: &str| {
            let (name, value) = line.split_once(':')?;
            Some((name.trim().parse::<HeaderName>().ok()?, value.trim().parse::<HeaderValue>().ok()?))
        };
        let text = read_text(path)?;
        let lines = (1..).zip(text.lines()).filter(|(_, line)| !line.trim().is_empty());
        let wrong = |number: usize| usage(format!("line {number} of {path:?} is not `NAME: VALUE`"));
        lines.map(|(number, line)| header(line).ok_or_else(|| wrong(number))).collect()
    }
}

impl Source {
    pub(super) fn new(format: DocumentFormat, args: SourceArgs) -> Result<Self, CommandError> {
        let vendor =
            formats::vendor(format).ok_or_else(|| usage(format!("the format {format} has no source")))?;
        let address = args.url.as_deref().or(vendor.default_url);
        let url = parse_url(address.ok_or_else(|| usage("the source has no address: add --url"))?, vendor)?;
        let same_origin = redirect::Policy::custom(|attempt| match attempt.previous() {
            all @ [first, ..] if all.len() <= MAX_REDIRECTS && first.origin() == attempt.url().origin() => {
                attempt.follow()
            }
            _ => attempt.stop(),
        });
        let mut builder = outbound::builder().redirect(same_origin).referer(false);
        builder = builder.connect_timeout(SILENCE).read_timeout(SILENCE).timeout(TIMEOUT);
        if url.scheme() == "grpc" {
            // A proxy for HTTP does not pass on HTTP/2 in plaintext.
            builder = builder.no_proxy();
        }
        if url.scheme().starts_with("grpc") {
            builder = builder.http2_prior_knowledge();
        }
        if let Some(path) = &args.ca_file {
            let certificates = Certificate::from_pem_bundle(read_text(path)?.as_bytes()).unwrap_or_default();
            if certificates.is_empty() {
                return Err(usage(format!("{path:?} has no certificate in PEM")));
            }
            builder = builder.tls_certs_only(certificates);
        } else if matches!(url.scheme(), "file" | "grpc") {
            // The client otherwise needs the system's certificates, which a minimal system lacks.
            builder = builder.tls_certs_only([]);
        }
        let http = builder.build().map_err(|error| {
            CommandError::local(outbound::cause(error)).hint("install ca-certificates, or pass --ca-file")
        })?;
        let interval =
            args.interval.unwrap_or(if url.scheme() == "file" { FILE_INTERVAL } else { vendor.interval });
        Ok(Self { format, vendor, interval, args, url, document_url: OnceLock::new(), http })
    }

    pub(super) fn client<'a>(&'a self, key: &'a Secret) -> Result<SourceClient<'a>, CommandError> {
        Ok(SourceClient { source: self, key: key.expose(), headers: self.args.headers()? })
    }
}

impl SourceClient<'_> {
    /// The source's document, which is JSON. `None` if it has nothing newer than the download with this validator.
    pub(super) async fn fetch(&self, validator: Option<&str>) -> Result<Option<Download>, Failure> {
        let Some(download) = (self.source.vendor.fetch)(self, validator).await? else {
            return validator
                .map(|_| None)
                .ok_or_else(|| Failure::new("the source says that it has no document"));
        };
        let content = download.content.trim_ascii();
        let what = match serde_json::from_slice::<IgnoredAny>(content) {
            Ok(_) => return Ok(Some(download)),
            Err(_) if content.is_empty() => "nothing",
            Err(_) if content.starts_with(b"<") => "a web page, perhaps for a login",
            Err(error) if error.is_eof() => "half a document",
            Err(_) => "something other than JSON in UTF-8",
        };
        Err(Failure::new(format_args!("the source gives {what}")))
    }

    pub(super) fn url(&self) -> &Url {
        &self.source.url
    }

    /// Keeps the URL that has given a document, for a format that tries several.
    pub(super) fn document_url(&self) -> &OnceLock<Url> {
        &self.source.document_url
    }

    /// A URL below that of the source. A last segment of the source's URL is left out if it is among `endings`.
    pub(super) fn below(&self, endings: &[&str], segments: &[&str]) -> Url {
        let mut url = self.url().clone();
        let has_ending =
            url.path().trim_end_matches('/').rsplit('/').next().is_some_and(|last| endings.contains(&last));
        if let Ok(mut path) = url.path_segments_mut() {
            path.pop_if_empty();
            if has_ending {
                path.pop();
            }
            path.extend(segments);
        }
        url
    }

    /// A header of the operator's file replaces one of the same name in `headers`.
    pub(super) fn request(&self, method: Method, url: Url, headers: &[(&str, &str)]) -> RequestBuilder {
        let request = self.source.http.request(method, url);
        let request = headers.iter().fold(request, |request, (name, value)| request.header(*name, *value));
        request.headers(self.headers.clone())
    }

    /// A request to an address that the source names.
    pub(super) fn request_elsewhere(&self, url: Url) -> Result<RequestBuilder, Failure> {
        if url.scheme() != "https" && url.scheme() != self.url().scheme() {
            return Err(Failure::new("its address does not begin with https://"));
        }
        Ok(self.source.http.get(url))
    }

    pub(super) async fn get_if_changed(
        &self,
        request: RequestBuilder,
        etag: Option<&str>,
    ) -> Result<Option<Download>, Failure> {
        let response =
            send(etag.into_iter().fold(request, |request, etag| request.header(IF_NONE_MATCH, etag))).await?;
        if response.status() == StatusCode::NOT_MODIFIED {
            return Ok(None);
        }
        let validator = response.headers().get(ETAG).and_then(|etag| etag.to_str().ok()).map(str::to_owned);
        Ok(Some(Download { content: body(response, None).await?, validator, warning: None }))
    }
}

impl Failure {
    pub(super) fn new(text: impl Display) -> Self {
        Self { state: MirrorState::Failing, text: text.to_string(), retry_after: Duration::ZERO }
    }

    pub(super) fn key_refused() -> Self {
        let text =
            "the source refuses the key: put a valid one into its file, and run `meridian mirror add` again";
        Self { state: MirrorState::KeyRefused, ..Self::new(text) }
    }

    pub(super) fn too_large() -> Self {
        Self::new("the source gives more than any environment takes")
    }
}

impl From<reqwest::Error> for Failure {
    fn from(error: reqwest::Error) -> Self {
        let what = if error.is_body() || error.is_decode() {
            "the source's answer broke off"
        } else {
            "the source does not answer"
        };
        Self::new(format_args!("{what}: {}", outbound::cause(error)))
    }
}

/// What the cluster knows of a source. The prefix keeps the hash from being that of an imported SDK key.
pub(super) fn identity(format: DocumentFormat, key: &Secret) -> MirrorSource {
    let mut source = MirrorSource::default();
    source.format = format.as_str().to_owned();
    source.key_digest = Sha256::digest(format!("mirror:{}", key.expose())).to_vec().into();
    source
}

pub(super) async fn send(request: RequestBuilder) -> Result<Response, Failure> {
    checked(request.send().await?)
}

pub(super) fn checked(response: Response) -> Result<Response, Failure> {
    let status = response.status();
    let failure = match status {
        StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN => Failure::key_refused(),
        _ if status.is_success() || status == StatusCode::NOT_MODIFIED => return Ok(response),
        _ if status.is_redirection() => {
            Failure::new("the source redirects to another host, perhaps for a login")
        }
        _ => Failure::new(format_args!("the source answers {status}")),
    };
    let seconds = response.headers().get(RETRY_AFTER).and_then(|value| value.to_str().ok()?.parse().ok());
    // A proxy may have given the answer itself.
    let text = failure.text.clone() + &outbound::via(response.url());
    Err(Failure { text, retry_after: Duration::from_secs(seconds.unwrap_or(0)), ..failure })
}

/// Without `max_bytes`, the bound is that of a document.
pub(super) async fn body(mut response: Response, max_bytes: Option<usize>) -> Result<Bytes, Failure> {
    let max_bytes = max_bytes.unwrap_or(MAX_LARGE_DOCUMENT_BYTES);
    let mut bytes = Vec::new();
    while let Some(chunk) = response.chunk().await? {
        if bytes.len() + chunk.len() > max_bytes {
            return Err(Failure::too_large());
        }
        bytes.extend_from_slice(&chunk);
    }
    if response.headers().get(CONTENT_ENCODING).is_some_and(|it| it.as_bytes().eq_ignore_ascii_case(b"gzip"))
    {
        bytes =
            tokio::task::spawn_blocking(move || gunzip(&bytes, max_bytes)).await.map_err(Failure::new)??;
    }
    let text = text::decode(&bytes)
        .map_err(|_| Failure::new("the source gives something other than text in UTF-8"))?;
    Ok(text.into_owned().into())
}

fn gunzip(packed: &[u8], max_bytes: usize) -> Result<Vec<u8>, Failure> {
    let mut plain = Vec::new();
    match MultiGzDecoder::new(packed).take(max_bytes as u64 + 1).read_to_end(&mut plain) {
        Ok(bytes) if bytes <= max_bytes => Ok(plain),
        Ok(_) => Err(Failure::too_large()),
        Err(_) => Err(Failure::new("the source gives damaged gzip")),
    }
}

fn parse_url(address: &str, vendor: &Vendor) -> Result<Url, CommandError> {
    let url = if address.contains("://") {
        Url::parse(address).ok()
    } else {
        // flagd's users write `file:PATH`.
        std::path::absolute(address.strip_prefix("file:").unwrap_or(address))
            .ok()
            .and_then(|path| Url::from_file_path(path).ok())
    };
    match url
        .filter(|url| ["http", "https"].contains(&url.scheme()) || vendor.schemes.contains(&url.scheme()))
    {
        Some(url) if url.username().is_empty() && url.password().is_none() => Ok(url),
        Some(_) => Err(usage("the source's URL has a user or a password: put them into a --header-file")),
        None => Err(usage("the source's address is not a URL of this source: write https://HOST/PATH")),
    }
}

fn read_text(path: &Path) -> Result<String, CommandError> {
    let text =
        input::text_file(&path.to_string_lossy(), MAX_FILE_BYTES, |why| usage(format!("{path:?}: {why}")))?;
    text.ok_or_else(|| usage(format!("{path:?} is too long")))
}

fn usage(text: impl Into<String>) -> CommandError {
    CommandError::new(Kind::Usage, text)
}
