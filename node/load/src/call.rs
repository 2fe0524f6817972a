//! One gRPC call on raw HTTP/2. Response messages are counted, not decoded.

use std::time::Duration;

use bytes::{Buf as _, Bytes};
use h2::RecvStream;
use h2::client::ResponseFuture;
use http::header::{AUTHORIZATION, CONTENT_TYPE, HeaderMap, HeaderValue, InvalidHeaderValue, TE};
use http::uri::Scheme;
use http::{Uri, Version};
use meridian_proto::config::GetConfigRequest;
use prost::Message;
use tonic::{Code, Status};
use tonic_types::StatusExt as _;

use crate::connection::{Sender, Target};

/// The prefix of a gRPC message: a compression flag and the length.
const FRAME_BYTES: usize = 5;

#[derive(Clone, Copy, Debug)]
pub struct Method {
    pub path: &'static str,
    /// A stream counts as served with its first message, and stays open.
    pub is_stream: bool,
}

impl Method {
    pub const FETCH: Self = Self { path: "/meridian.config.v1.ConfigService/GetConfig", is_stream: false };
    pub const WATCH: Self = Self { path: "/meridian.config.v1.ConfigService/WatchConfig", is_stream: true };
    pub const WRITE: Self = Self { path: "/meridian.admin.v2.AdminService/Write", is_stream: false };
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome {
    Served,
    Refused {
        /// The limit that the node names, or else the gRPC status code.
        reason: String,
        retry_after: Option<Duration>,
    },
    /// The call ended without a gRPC status.
    Failed(String),
}

/// An encoded message with its credential. Cheap to clone.
#[derive(Clone)]
pub struct Request {
    authorization: Option<HeaderValue>,
    message: Bytes,
}

impl Request {
    pub fn new(token: &str, message: &impl Message) -> Result<Self, InvalidHeaderValue> {
        Ok(Self { authorization: Some(format!("Bearer {token}").try_into()?), message: framed(message) })
    }

    pub fn anonymous(message: &impl Message) -> Self {
        Self { authorization: None, message: framed(message) }
    }

    /// A fetch or a watch of the key's environment. Both methods use the same field numbers.
    pub fn read(key: &str, since_version: u64) -> Result<Self, InvalidHeaderValue> {
        Self::new(key, &GetConfigRequest { since_version, ..Default::default() })
    }

    /// Appends 64 random bits to the key, which makes it unique and unknown to the node.
    pub fn with_invented_key(self) -> Self {
        let suffix = format!("-{:016x}", fastrand::u64(..));
        let value = self.authorization.map(|key| [key.as_bytes(), suffix.as_bytes()].concat());
        let authorization = value.map(|value| value.try_into().expect("hex digits are valid in a header"));
        Self { authorization, message: self.message }
    }
}

/// Sends requests of one method to one server.
pub(crate) struct Caller {
    uri: Uri,
    headers: HeaderMap,
}

impl Caller {
    pub(crate) fn new(method: Method, target: &Target) -> Result<Self, http::Error> {
        let uri = Uri::builder()
            .scheme(if target.tls.is_some() { Scheme::HTTPS } else { Scheme::HTTP })
            .authority(target.address.to_string())
            .path_and_query(method.path)
            .build()?;
        let mut headers = HeaderMap::with_capacity(3);
        headers.insert(TE, HeaderValue::from_static("trailers"));
        headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/grpc"));
        Ok(Self { uri, headers })
    }

    /// The connection must be ready.
    pub(crate) fn send(&self, sender: &mut Sender, request: &Request) -> Result<ResponseFuture, h2::Error> {
        let mut head = http::Request::new(());
        *head.method_mut() = http::Method::POST;
        *head.version_mut() = Version::HTTP_2;
        *head.uri_mut() = self.uri.clone();
        *head.headers_mut() = self.headers.clone();
        if let Some(value) = &request.authorization {
            head.headers_mut().insert(AUTHORIZATION, value.clone());
        }
        let (response, mut body) = sender.send_request(head, false)?;
        body.send_data(request.message.clone(), true)?;
        Ok(response)
    }
}

/// Encodes a message with its gRPC prefix, uncompressed.
pub fn framed(message: &impl Message) -> Bytes {
    let length = message.encoded_len();
    let mut framed = Vec::with_capacity(FRAME_BYTES + length);
    framed.push(0);
    framed.extend(u32::try_from(length).expect("messages are below 4 GB").to_be_bytes());
    message.encode(&mut framed).expect("a vector grows");
    framed.into()
}

pub(crate) struct Response {
    pub(crate) outcome: Outcome,
    pub(crate) open: Option<OpenStream>,
    /// Includes the gRPC prefixes.
    pub(crate) bytes: u64,
}

impl From<Outcome> for Response {
    fn from(outcome: Outcome) -> Self {
        Self { outcome, open: None, bytes: 0 }
    }
}

/// Reads a whole unary response, or the first message of a stream.
pub(crate) async fn receive(method: Method, response: ResponseFuture) -> Response {
    let response = match response.await {
        Ok(response) => response,
        Err(error) => return failed(&error).into(),
    };
    if response.status() != http::StatusCode::OK {
        return Outcome::Failed(format!("http status {}", response.status().as_u16())).into();
    }
    if let Some(status) = Status::from_header_map(response.headers()) {
        return refused(&status).into();
    }
    let mut body = response.into_body();
    let mut messages = MessageCounter::default();
    loop {
        match next(&mut body).await {
            Ok(Some(chunk)) => messages.read(chunk),
            Ok(None) => return Response { outcome: end(&mut body).await, open: None, bytes: messages.bytes },
            Err(error) => return failed(&error).into(),
        }
        if method.is_stream && messages.complete > 0 {
            let bytes = messages.bytes;
            return Response {
                outcome: Outcome::Served,
                open: Some(OpenStream { body, messages, consumed: 1 }),
                bytes,
            };
        }
    }
}

pub(crate) struct OpenStream {
    body: RecvStream,
    messages: MessageCounter,
    consumed: u64,
}

impl OpenStream {
    /// Waits for the next message. The error says how the stream ended.
    pub(crate) async fn next(&mut self) -> Result<(), Outcome> {
        while self.messages.complete == self.consumed {
            match next(&mut self.body).await {
                Ok(Some(chunk)) => self.messages.read(chunk),
                Ok(None) => return Err(end(&mut self.body).await),
                Err(error) => return Err(failed(&error)),
            }
        }
        self.consumed += 1;
        Ok(())
    }

    /// Discards messages until the stream ends.
    pub(crate) async fn end(mut self) -> Outcome {
        loop {
            if let Err(end) = self.next().await {
                return end;
            }
        }
    }
}

async fn next(body: &mut RecvStream) -> Result<Option<Bytes>, h2::Error> {
    let Some(chunk) = body.data().await.transpose()? else { return Ok(None) };
    body.flow_control().release_capacity(chunk.len())?;
    Ok(Some(chunk))
}

async fn end(body: &mut RecvStream) -> Outcome {
    match body.trailers().await {
        Err(error) => failed(&error),
        Ok(trailers) => match trailers.as_ref().and_then(Status::from_header_map) {
            None => Outcome::Failed("no grpc status".into()),
            Some(status) if status.code() == Code::Ok => Outcome::Served,
            Some(status) => refused(&status),
        },
    }
}

fn failed(error: &h2::Error) -> Outcome {
    Outcome::Failed(error.to_string())
}

fn refused(status: &Status) -> Outcome {
    const RETRY_PUSHBACK: &str = "grpc-retry-pushback-ms";
    let details = status.get_error_details();
    let pause = details.retry_info().and_then(|info| info.retry_delay);
    let pushback = status.metadata().get(RETRY_PUSHBACK).and_then(|value| value.to_str().ok()?.parse().ok());
    let reason = match details.error_info() {
        Some(info) if !info.reason.is_empty() => info.reason.clone(),
        _ => format!("{:?}", status.code()),
    };
    Outcome::Refused { reason, retry_after: pause.max(pushback.map(Duration::from_millis)) }
}

/// Finds message boundaries in a response body.
#[derive(Debug, Default)]
struct MessageCounter {
    complete: u64,
    bytes: u64,
    /// The prefix of the current message, of which `frame_bytes` have arrived.
    frame: [u8; FRAME_BYTES],
    frame_bytes: usize,
    /// Bytes of the current message that have not arrived.
    missing: usize,
}

impl MessageCounter {
    fn read(&mut self, mut chunk: Bytes) {
        self.bytes += chunk.len() as u64;
        while chunk.has_remaining() {
            if self.frame_bytes < FRAME_BYTES {
                let taken = chunk.remaining().min(FRAME_BYTES - self.frame_bytes);
                chunk.copy_to_slice(&mut self.frame[self.frame_bytes..][..taken]);
                self.frame_bytes += taken;
                if self.frame_bytes < FRAME_BYTES {
                    return;
                }
                let [_, length @ ..] = self.frame;
                self.missing = u32::from_be_bytes(length) as usize;
            }
            let taken = chunk.remaining().min(self.missing);
            chunk.advance(taken);
            self.missing -= taken;
            if self.missing == 0 {
                self.complete += 1;
                self.frame_bytes = 0;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use tonic_types::{ErrorDetails, StatusExt};

    use super::*;

    #[test]
    fn messages_are_counted_for_any_chunk_size() {
        let mut stream = Vec::new();
        for length in [0_u32, 3, 300] {
            stream.push(0);
            stream.extend(length.to_be_bytes());
            stream.extend(vec![7; length as usize]);
        }
        for size in [1, 2, 5, 7, 64, 1_000] {
            let mut messages = MessageCounter::default();
            stream.chunks(size).for_each(|chunk| messages.read(Bytes::copy_from_slice(chunk)));
            assert_eq!((messages.complete, messages.bytes), (3, stream.len() as u64), "{size}");
            messages.read(Bytes::from_static(&[0, 0, 0, 0, 1]));
            assert_eq!(messages.complete, 3, "half a message");
        }
    }

    #[test]
    fn refusal_has_reason_and_longest_retry_pause() {
        let refusal = |reason: &'static str, seconds| Outcome::Refused {
            reason: reason.into(),
            retry_after: Some(Duration::from_secs(seconds)),
        };
        let mut details = ErrorDetails::with_retry_info(Some(Duration::from_secs(2)));
        let mut status = Status::with_error_details(Code::ResourceExhausted, "no", details.clone());
        assert_eq!(refused(&status), refusal("ResourceExhausted", 2));
        status.metadata_mut().insert("grpc-retry-pushback-ms", "3000".parse().unwrap());
        assert_eq!(refused(&status), refusal("ResourceExhausted", 3));
        details.set_error_info("LIMIT_KEY", "meridian", []);
        let status = Status::with_error_details(Code::ResourceExhausted, "no", details);
        assert_eq!(refused(&status), refusal("LIMIT_KEY", 2));
        let plain = Outcome::Refused { reason: "PermissionDenied".into(), retry_after: None };
        assert_eq!(refused(&Status::permission_denied("no")), plain);
    }
}
