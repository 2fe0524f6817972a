//! The client of an S3 store. A transfer ends when it stands still, and never because it takes long.

use std::convert::Infallible;
use std::io;
use std::pin::pin;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use axum::http::{Method, Response, StatusCode};
use bytes::Bytes;
use futures::{StreamExt as _, stream};
use http_body::Frame;
use http_body_util::{BodyExt as _, Limited, StreamBody};
use meridian_outbound as outbound;
use object_store::aws::{AmazonS3, AmazonS3Builder, Checksum};
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpResponse, HttpService,
};
use object_store::{BackoffConfig, ClientConfigKey, ClientOptions, RetryConfig};
use reqwest::{Certificate, ClientBuilder, NoProxy, Proxy};
use tokio::sync::Notify;
use tokio::time::timeout;
use tower::BoxError;

/// How long a store may be silent, unless `AWS_READ_TIMEOUT` is set.
const MAX_SILENCE: Duration = Duration::from_secs(30);

/// An upload may seem to stand still so many times longer, because kernels and proxies buffer megabytes of it.
const UPLOAD_PATIENCE: u32 = 6;

/// An upload shows progress in steps of this size.
const PIECE_BYTES: usize = 64 << 10;

/// A store answers an upload with headers, or with a short error.
const MAX_RESPONSE_BYTES: usize = 1 << 20;

const RETRIES: RetryConfig = RetryConfig {
    backoff: BackoffConfig {
        init_backoff: Duration::from_millis(500),
        max_backoff: Duration::from_secs(15),
        base: 2.0,
    },
    max_retries: 5,
    // This time counts from the start of a transfer, so a shorter one would deny a long transfer its retries.
    retry_timeout: Duration::from_secs(7 * 86_400),
};

/// Receives the bucket's region if S3 redirects a request. The library's error does not include it.
pub(super) type Redirect = Arc<OnceLock<String>>;

/// `settings` holds the bucket, and what the operator has set.
pub(super) fn open(settings: AmazonS3Builder, redirect: Redirect) -> object_store::Result<AmazonS3> {
    let connector = Connector { has_total_timeout: std::env::var_os("AWS_TIMEOUT").is_some(), redirect };
    // With a checksum, the store refuses a part that was corrupted in transit.
    settings
        .with_checksum_algorithm(Checksum::SHA256)
        .with_retry(RETRIES)
        .with_http_connector(connector)
        .build()
}

#[derive(Debug)]
struct Connector {
    /// The options cannot tell the operator's timeout from the library's 30 seconds.
    has_total_timeout: bool,
    redirect: Redirect,
}

impl HttpConnector for Connector {
    fn connect(&self, options: &ClientOptions) -> object_store::Result<HttpClient> {
        let unusable = |source| object_store::Error::Generic { store: "S3", source };
        let options =
            if self.has_total_timeout { options.clone() } else { options.clone().with_timeout_disabled() };
        let silence =
            duration(&options, ClientConfigKey::ReadTimeout).map_err(unusable)?.unwrap_or(MAX_SILENCE);
        let build = |client: Result<ClientBuilder, BoxError>| Ok(client?.build()?);
        Ok(HttpClient::new(Service {
            uploads: build(client(&options)).map_err(unusable)?,
            max_upload_silence: silence.saturating_mul(UPLOAD_PATIENCE),
            others: HttpClient::new(
                build(client(&options).map(|client| client.read_timeout(silence))).map_err(unusable)?,
            ),
            redirect: self.redirect.clone(),
        }))
    }
}

/// Uploads have a client of their own, because a read timeout also runs while a request is being sent.
#[derive(Debug)]
struct Service {
    uploads: reqwest::Client,
    max_upload_silence: Duration,
    others: HttpClient,
    redirect: Redirect,
}

#[tonic::async_trait]
impl HttpService for Service {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        if request.method() != Method::PUT || request.body().content_length() == 0 {
            let response = self.others.execute(request).await?;
            if let Some(region) = redirected_to(&response) {
                self.redirect.get_or_init(|| region.to_owned());
            }
            return Ok(response);
        }
        let progress = Arc::new(Notify::new());
        let mut upload = pin!(self.upload(request, progress.clone()));
        loop {
            tokio::select! {
                ended = &mut upload => {
                    return ended.map_err(|error| HttpError::new_boxed(HttpErrorKind::Interrupted, error));
                }
                moved = timeout(self.max_upload_silence, progress.notified()) => if moved.is_err() {
                    let why = format!("the upload stood still for {:?}", self.max_upload_silence);
                    return Err(HttpError::new(HttpErrorKind::Timeout, io::Error::other(why)));
                }
            }
        }
    }
}

impl Service {
    async fn upload(&self, request: HttpRequest, progress: Arc<Notify>) -> Result<HttpResponse, BoxError> {
        let (head, mut body) = request.into_parts();
        let mut pieces: Vec<Bytes> = Vec::new();
        while let Some(frame) = body.frame().await {
            let bytes = frame?.into_data().unwrap_or_default();
            pieces.extend(bytes.chunks(PIECE_BYTES).map(|piece| bytes.slice_ref(piece)));
        }
        let frames = stream::iter(pieces).map(move |piece| {
            progress.notify_one();
            Ok::<_, Infallible>(Frame::data(piece))
        });
        let request = self.uploads.put(head.uri.to_string()).headers(head.headers);
        let response = request.body(reqwest::Body::wrap(StreamBody::new(frames))).send().await;
        let (head, body) = Response::from(response.map_err(outbound::cause)?).into_parts();
        let body = Limited::new(body, MAX_RESPONSE_BYTES).collect().await?.to_bytes();
        Ok(HttpResponse::from_parts(head, body.into()))
    }
}

/// The region of a bucket that is elsewhere. S3 answers 400 instead of 301 for regions that an account must opt in to.
fn redirected_to(response: &HttpResponse) -> Option<&str> {
    let region = response.headers().get("x-amz-bucket-region")?.to_str().ok()?;
    // It becomes part of the host name that signed requests go to.
    let is_name = region.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-');
    let is_elsewhere = matches!(response.status(), StatusCode::MOVED_PERMANENTLY | StatusCode::BAD_REQUEST);
    (is_name && is_elsewhere).then_some(region)
}

/// Takes the settings that the library has read from the `AWS_` variables.
fn client(options: &ClientOptions) -> Result<ClientBuilder, BoxError> {
    let value = |key| options.get_config_value(&key);
    let is_on =
        |key| value(key).is_some_and(|it| ["1", "true", "on", "yes", "y"].contains(&&*it.to_lowercase()));
    let mut client = outbound::builder()
        .http1_only()
        .https_only(!is_on(ClientConfigKey::AllowHttp))
        .tls_danger_accept_invalid_certs(is_on(ClientConfigKey::AllowInvalidCertificates));
    if let Some(time) = duration(options, ClientConfigKey::ConnectTimeout)? {
        client = client.connect_timeout(time);
    }
    if let Some(time) = duration(options, ClientConfigKey::Timeout)? {
        client = client.timeout(time);
    }
    if let Some(url) = value(ClientConfigKey::ProxyUrl) {
        let excluded = value(ClientConfigKey::ProxyExcludes).and_then(|hosts| NoProxy::from_string(&hosts));
        let authority =
            value(ClientConfigKey::ProxyCaCertificate).map(|pem| Certificate::from_pem(pem.as_bytes()));
        client = client
            .no_proxy()
            .proxy(Proxy::all(url)?.no_proxy(excluded))
            .tls_certs_merge(authority.transpose()?);
    }
    Ok(client)
}

fn duration(options: &ClientOptions, key: ClientConfigKey) -> Result<Option<Duration>, BoxError> {
    let parse = |text: String| {
        let variable = key.as_ref().to_uppercase();
        humantime::parse_duration(&text)
            .map_err(|_| format!("AWS_{variable} is {text:?}: write a time such as 30s"))
    };
    Ok(options.get_config_value(&key).map(parse).transpose()?)
}
