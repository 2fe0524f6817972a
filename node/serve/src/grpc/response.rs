//! The bodies of gRPC responses.
//!
//! tonic keeps an encode buffer per stream, so 10,000 idle streams would hold 10,000 copies of a document.
//! SDK responses therefore append the shared document to the message as its last field.
//!
//! A compressed document is shared too, although gRPC compresses whole messages. The other fields precede it
//! uncompressed: in a raw frame of zstd, or in a stored block of gzip.
//!
//! A document holds its share of the byte budget until the listener polls for the next frame.

use std::any::Any;
use std::cell::RefCell;
use std::mem;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use axum::http::{HeaderMap, HeaderValue};
use bytes::Bytes;
use futures::StreamExt as _;
use futures::stream::BoxStream;
use http_body::{Body, Frame, SizeHint};
use prost::Message;
use prost::encoding::{WireType, encode_key, encode_varint, encoded_len_varint};
use tokio_util::sync::WaitForCancellationFutureOwned;
use tonic::{Code, Status};

use super::call::CallContext;
use super::methods::Method;
use super::status;
use crate::admission::BytePermit;
use crate::reads::watch::Attachment;
use crate::render::gzip::{self, Checksum};
use crate::render::streamed::Streamed;
use crate::when_woken::WhenWoken;

/// The part of a message that all its receivers share: pre-encoded fields, and a last field of type `bytes`
/// or `string`. The message itself leaves both unset.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct SharedFields {
    encoded: Bytes,
    field: u32,
    /// The field is omitted if this is empty.
    bytes: Bytes,
    packing: Packing,
}

/// The form of a shared field. The response must announce a compression as `grpc-encoding`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Packing {
    #[default]
    Plain,
    ZstdFrame {
        plain_bytes: u64,
    },
    GzipBlocks(Checksum),
}

impl SharedFields {
    pub(crate) fn plain(field: u32, bytes: Bytes) -> Self {
        Self { field, bytes, ..Self::default() }
    }

    pub(crate) fn streamed(field: u32, document: Streamed) -> Self {
        match document {
            Streamed::Plain(bytes) => Self::plain(field, bytes),
            Streamed::Gzip(blocks) => {
                Self { packing: Packing::GzipBlocks(blocks.checksum), ..Self::plain(field, blocks.bytes) }
            }
        }
    }

    pub(super) fn zstd(field: u32, frame: Bytes, plain_bytes: u64) -> Self {
        Self { packing: Packing::ZstdFrame { plain_bytes }, ..Self::plain(field, frame) }
    }

    /// Adds pre-encoded fields.
    pub(super) fn with_fields(self, encoded: Bytes) -> Self {
        Self { encoded, ..self }
    }

    pub(super) fn size_bytes(&self) -> u64 {
        self.bytes.len() as u64
    }
}

impl Attachment for SharedFields {
    fn is_empty(&self) -> bool {
        self.bytes.is_empty()
    }
}

/// The gRPC message prefix: compression flag and length.
pub const PREFIX_BYTES: usize = 5;

const ZSTD_HEADER_BYTES: usize = 12;
const GZIP_HEADER_BYTES: usize = gzip::HEADER.len() + gzip::STORED_HEADER_BYTES;

/// A document up to this size is copied into its message, because a second frame would cost more.
const MAX_COPIED_BYTES: usize = 16 << 10;

/// An encoded gRPC message.
#[derive(Debug, Default)]
pub struct GrpcFrame {
    /// Everything except the bytes of a large document.
    message: Bytes,
    tail: Bytes,
    /// Ends a message in gzip.
    checksum: Option<Checksum>,
    permit: BytePermit,
}

impl GrpcFrame {
    pub(crate) fn new(message: &impl Message, tail: SharedFields, permit: BytePermit) -> Self {
        let SharedFields { encoded, field, bytes, packing } = tail;
        let (field_bytes, header_bytes, trailer_bytes) = match packing {
            Packing::Plain => (bytes.len() as u64, 0, 0),
            Packing::ZstdFrame { plain_bytes } => (plain_bytes, ZSTD_HEADER_BYTES, 0),
            Packing::GzipBlocks(checksum) => {
                (checksum.plain_bytes.into(), GZIP_HEADER_BYTES, gzip::TRAILER_BYTES)
            }
        };
        let key_bytes = encoded_len_varint(u64::from(field) << 3) + encoded_len_varint(field_bytes);
        let fields = encoded.len() + message.encoded_len() + if bytes.is_empty() { 0 } else { key_bytes };
        let is_copied = bytes.len() <= MAX_COPIED_BYTES;

        let capacity = PREFIX_BYTES + header_bytes + fields + if is_copied { bytes.len() } else { 0 };
        let mut buffer = Vec::with_capacity(capacity);
        buffer.push(u8::from(packing != Packing::Plain));
        buffer.extend(message_bytes(header_bytes + fields + bytes.len() + trailer_bytes).to_be_bytes());
        match packing {
            Packing::Plain => {}
            Packing::ZstdFrame { .. } => buffer.extend(zstd_header(fields)),
            Packing::GzipBlocks(_) => {
                buffer.extend(gzip::HEADER.into_iter().chain(gzip::stored_header(fields)))
            }
        }
        buffer.extend_from_slice(&encoded);
        message.encode(&mut buffer).expect("a vector has room");
        if !bytes.is_empty() {
            encode_key(field, WireType::LengthDelimited, &mut buffer);
            encode_varint(field_bytes, &mut buffer);
        }
        let checksum = match packing {
            Packing::GzipBlocks(last) => {
                Some(Checksum::of(&buffer[PREFIX_BYTES + header_bytes..]).then(last))
            }
            Packing::Plain | Packing::ZstdFrame { .. } => None,
        };
        if is_copied {
            buffer.extend_from_slice(&bytes);
        }
        Self { message: buffer.into(), tail: if is_copied { Bytes::new() } else { bytes }, checksum, permit }
    }

    /// Like [`Self::new`], for a stream. The streams that one change wakes mostly send equal messages, so each thread keeps
    /// the last small one that it has encoded. It compares the whole content, because some clients get other documents.
    pub(super) fn shared<M: Message + PartialEq + 'static>(
        message: M,
        tail: SharedFields,
        permit: BytePermit,
    ) -> Self {
        struct Encoded {
            message: Box<dyn Any>,
            tail: SharedFields,
            bytes: Bytes,
            checksum: Option<Checksum>,
        }
        thread_local!(static LAST: RefCell<Option<Encoded>> = const { RefCell::new(None) });

        // A large document is not copied anyway, and must not stay in memory outside of the byte budget.
        if tail.bytes.len() > MAX_COPIED_BYTES {
            return Self::new(&message, tail, permit);
        }
        LAST.with_borrow_mut(|last| {
            last.take_if(|last| last.message.downcast_ref() != Some(&message) || last.tail != tail);
            let last = last.get_or_insert_with(|| {
                let frame = Self::new(&message, tail.clone(), BytePermit::default());
                Encoded { message: Box::new(message), tail, bytes: frame.message, checksum: frame.checksum }
            });
            Self { message: last.bytes.clone(), tail: Bytes::new(), checksum: last.checksum, permit }
        })
    }

    fn next_piece(&mut self) -> Option<Bytes> {
        let Self { message, tail, checksum, permit } = self;
        if let Some(piece) = [message, tail].into_iter().find(|piece| !piece.is_empty()) {
            return Some(mem::take(piece));
        }
        *permit = BytePermit::default();
        checksum.take().map(|checksum| Bytes::copy_from_slice(&checksum.trailer()))
    }
}

/// The frame and block header for `bytes` uncompressed bytes (RFC 8878, 3.1.1). One block holds 128 KiB, and
/// the fields have a few hundred bytes.
fn zstd_header(bytes: usize) -> [u8; ZSTD_HEADER_BYTES] {
    /// The content size follows in four bytes and is also the window size.
    const SIZE_IN_FOUR_BYTES: u8 = 0b1010_0000;
    const LAST_BLOCK: u32 = 1;
    let bytes = message_bytes(bytes);
    let ([a, b, c, d], [e, f, g, _]) = (bytes.to_le_bytes(), (bytes << 3 | LAST_BLOCK).to_le_bytes());
    [0x28, 0xb5, 0x2f, 0xfd, SIZE_IN_FOUR_BYTES, a, b, c, d, e, f, g]
}

fn message_bytes(length: usize) -> u32 {
    u32::try_from(length).expect("messages have megabytes at most")
}

pub(crate) type FrameStream = BoxStream<'static, Result<GrpcFrame, Status>>;

pub(super) struct SdkBody {
    reply: GrpcFrame,
    rest: Rest,
}

enum Rest {
    /// HTTP/2 polls a body once more after each send.
    FrameStream(WhenWoken<FrameStream>),
    /// Trailers with status OK.
    Status,
    Nothing,
}

impl From<GrpcFrame> for SdkBody {
    fn from(only: GrpcFrame) -> Self {
        Self { reply: only, rest: Rest::Status }
    }
}

impl From<FrameStream> for SdkBody {
    fn from(messages: FrameStream) -> Self {
        Self { reply: GrpcFrame::default(), rest: Rest::FrameStream(WhenWoken::new(messages)) }
    }
}

impl Body for SdkBody {
    type Data = Bytes;
    type Error = Status;

    /// Never returns `Pending` between a message and its document.
    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let Self { reply, rest } = &mut *self;
        loop {
            if let Some(piece) = reply.next_piece() {
                return Poll::Ready(Some(Ok(Frame::data(piece))));
            }
            let ended = match rest {
                Rest::FrameStream(messages) => match ready!(messages.poll_next_unpin(context)) {
                    Some(Ok(next)) => {
                        *reply = next;
                        continue;
                    }
                    Some(Err(status)) => {
                        let mut trailers = HeaderMap::new();
                        status.add_header(&mut trailers).map(|()| trailers)
                    }
                    None => Ok(ok()),
                },
                Rest::Status => Ok(ok()),
                Rest::Nothing => return Poll::Ready(None),
            };
            *rest = Rest::Nothing;
            return Poll::Ready(Some(ended.map(Frame::trailers)));
        }
    }

    fn is_end_stream(&self) -> bool {
        matches!(self.rest, Rest::Nothing)
    }
}

fn ok() -> HeaderMap {
    let mut trailers = HeaderMap::with_capacity(1);
    trailers.insert(Status::GRPC_STATUS, HeaderValue::from_static("0"));
    trailers
}

pub(super) enum BodySource {
    Sdk(SdkBody),
    Other(tonic::body::Body),
}

impl BodySource {
    /// The size of the only message. A stream has 0.
    pub(super) fn size_bytes(&self) -> u64 {
        match self {
            Self::Sdk(SdkBody { reply, .. }) => (reply.message.len() + reply.tail.len()) as u64,
            Self::Other(_) => 0,
        }
    }
}

/// The empty body of a refusal, whose status is in the headers.
impl Default for BodySource {
    fn default() -> Self {
        Self::Other(tonic::body::Body::empty())
    }
}

/// Counts a call when dropped, however it ends.
pub(super) struct CallRecorder {
    pub(super) calls: Arc<CallContext>,
    pub(super) method: Arc<Method>,
    pub(super) code: Option<Code>,
}

impl CallRecorder {
    pub(super) fn new(calls: Arc<CallContext>, method: Arc<Method>) -> Self {
        Self { calls, method, code: None }
    }

    pub(super) fn read(&mut self, headers: &HeaderMap) {
        if let Some(code) = headers.get(Status::GRPC_STATUS) {
            self.code = Some(Code::from_bytes(code.as_bytes()));
        }
    }
}

impl Drop for CallRecorder {
    fn drop(&mut self) {
        // Without a status the client went away, or its deadline passed.
        self.calls.metrics.ended(&self.method, self.code.unwrap_or(Code::Cancelled));
    }
}

/// Counts the bytes and the status of a response. Ends a waiting stream with `UNAVAILABLE` when the listener
/// stops, because some clients never reconnect after OK.
#[derive(Default)]
pub struct ResponseBody {
    source: BodySource,
    /// `None` after the end, and for a call that admission refused.
    recorder: Option<CallRecorder>,
    /// Created lazily, because only streams wait.
    stopping: Option<WhenWoken<Pin<Box<WaitForCancellationFutureOwned>>>>,
}

impl ResponseBody {
    pub(super) fn new(source: BodySource, recorder: CallRecorder) -> Self {
        Self { source, recorder: Some(recorder), stopping: None }
    }
}

impl Body for ResponseBody {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let Self { source, recorder, stopping } = &mut *self;
        let Some(active) = recorder else { return Poll::Ready(None) };
        let frame = match source {
            BodySource::Sdk(replies) => Pin::new(replies).poll_frame(context),
            BodySource::Other(body) => Pin::new(body).poll_frame(context),
        };
        let frame = match frame {
            Poll::Ready(frame) => frame,
            // A body waits only between messages, so this truncates none.
            Poll::Pending => {
                let token = &active.calls.stopping;
                let stopping =
                    stopping.get_or_insert_with(|| WhenWoken::new(Box::pin(token.clone().cancelled_owned())));
                ready!(Pin::new(stopping).poll(context));
                let mut trailers = HeaderMap::new();
                let ended = status::stopping().add_header(&mut trailers);
                Some(ended.map(|()| Frame::trailers(trailers)))
            }
        };
        let ended = match &frame {
            Some(Ok(frame)) => {
                if let Some(data) = frame.data_ref() {
                    active.calls.metrics.sent(data.len());
                }
                if let Some(trailers) = frame.trailers_ref() {
                    active.read(trailers);
                }
                frame.is_trailers()
            }
            Some(Err(_)) | None => true,
        };
        if ended {
            *recorder = None;
        }
        Poll::Ready(frame)
    }

    fn is_end_stream(&self) -> bool {
        let has_ended = || match &self.source {
            BodySource::Sdk(replies) => replies.is_end_stream(),
            BodySource::Other(body) => body.is_end_stream(),
        };
        self.recorder.is_none() || has_ended()
    }

    fn size_hint(&self) -> SizeHint {
        match &self.source {
            BodySource::Sdk(replies) => replies.size_hint(),
            BodySource::Other(body) => body.size_hint(),
        }
    }
}

#[cfg(test)]
mod tests;
