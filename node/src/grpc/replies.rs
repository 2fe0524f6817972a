//! Answers to SDKs, as they go over the wire: messages with their documents behind them, so that all who read one share its
//! bytes.
//!
//! tonic encodes each message into a buffer of its own and keeps that for as long as the stream lives: ten thousand
//! silent streams would keep ten thousand copies of what they were last sent. So whoever answers leaves the document out
//! of the message; it is put behind that, as the field that it is, and nothing is copied.
//!
//! A document that lies in memory compressed may go as it is, to clients that take that: gRPC compresses each message whole,
//! but zstd frames in a row are one stream, so that a frame with the message goes before the one with the document. Nothing is
//! compressed for an answer.
//!
//! What a document holds of the byte budget goes with it, and is given back when more is asked for after it: then all of it has
//! found room on its way.

use std::mem;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use axum::http::{HeaderMap, HeaderValue};
use bytes::Bytes;
use futures::stream::BoxStream;
use http_body::{Body, Frame, SizeHint};
use prost::Message;
use prost::encoding::{WireType, encode_key, encode_varint, encoded_len_varint};
use tonic::Status;

use crate::admission::Held;
use crate::reads::watch::Payload;

/// What all who are sent the same share of a message: fields that were encoded before, and the last one, of type `bytes` or
/// `string`. The message has neither.
#[derive(Clone, Debug, Default)]
pub(super) struct Tail {
    encoded: Bytes,
    field: u32,
    /// Without any there is no such field.
    bytes: Bytes,
    /// How long the field is, if `bytes` are a zstd frame of it.
    unpacked_bytes: Option<u64>,
}

impl Tail {
    /// The field with this number, as it is.
    pub(super) fn plain(field: u32, bytes: Bytes) -> Self {
        Self { field, bytes, ..Self::default() }
    }

    /// The field with this number, as one zstd frame. For clients that were told so: see [`ENCODING`].
    pub(super) fn packed(field: u32, frame: Bytes, unpacked_bytes: u64) -> Self {
        Self { field, bytes: frame, unpacked_bytes: Some(unpacked_bytes), ..Self::default() }
    }

    /// The same, and these fields.
    pub(super) fn of(self, encoded: Bytes) -> Self {
        Self { encoded, ..self }
    }

    /// How much is sent.
    pub(super) fn size_bytes(&self) -> u64 {
        self.bytes.len() as u64
    }
}

impl Payload for Tail {
    fn is_empty(&self) -> bool {
        self.bytes.is_empty()
    }
}

/// The header of answers with packed tails, and what it says.
pub(super) const ENCODING: (&str, &str) = ("grpc-encoding", "zstd");

/// Before each message: a flag for compression, and the length.
pub(super) const PREFIX_BYTES: usize = 5;

/// Before a message that is compressed for its tail's sake: see [`frame_of`].
const FRAME_BYTES: usize = 12;

/// Documents up to this size go in one piece with their message: a second one would cost more than the copy.
const COPIED_BYTES: usize = 16 << 10;

/// A message as it is sent.
#[derive(Debug, Default)]
pub(super) struct Reply {
    /// All of it but the bytes of a large tail.
    message: Bytes,
    tail: Bytes,
    held: Held,
}

impl Reply {
    /// A message and its tail, with what that holds.
    pub(super) fn new(message: &impl Message, tail: Tail, held: Held) -> Self {
        let Tail { encoded, field, bytes, unpacked_bytes } = tail;
        let field_bytes = unpacked_bytes.unwrap_or(bytes.len() as u64);
        let key_bytes = encoded_len_varint(u64::from(field) << 3) + encoded_len_varint(field_bytes);
        let fields = encoded.len() + message.encoded_len() + if bytes.is_empty() { 0 } else { key_bytes };
        let frame = unpacked_bytes.map(|_| frame_of(fields));
        let framed = frame.map_or(0, |frame| frame.len()) + fields;
        let is_copied = bytes.len() <= COPIED_BYTES;

        let room = PREFIX_BYTES + framed + if is_copied { bytes.len() } else { 0 };
        let mut begun = Vec::with_capacity(room);
        begun.push(u8::from(frame.is_some()));
        begun.extend(message_bytes(framed + bytes.len()).to_be_bytes());
        begun.extend(frame.iter().flatten());
        begun.extend_from_slice(&encoded);
        message.encode(&mut begun).expect("a vector has room");
        if !bytes.is_empty() {
            encode_key(field, WireType::LengthDelimited, &mut begun);
            encode_varint(field_bytes, &mut begun);
        }
        if is_copied {
            begun.extend_from_slice(&bytes);
        }
        Self { message: begun.into(), tail: if is_copied { Bytes::new() } else { bytes }, held }
    }

    fn next_piece(&mut self) -> Option<Bytes> {
        let Self { message, tail, held } = self;
        let piece = mem::take(if message.is_empty() { tail } else { message });
        if piece.is_empty() {
            *held = Held::default();
        }
        (!piece.is_empty()).then_some(piece)
    }
}

/// What makes a zstd frame of so many bytes that follow as they are: its header and that of its only block (RFC 8878,
/// 3.1.1). They are a few hundred, as a release is described in; a block takes 128 KiB.
fn frame_of(bytes: usize) -> [u8; FRAME_BYTES] {
    /// The size follows in four bytes, and is that of the window too.
    const SIZE_IN_FOUR_BYTES: u8 = 0b1010_0000;
    const LAST_BLOCK: u32 = 1;
    let bytes = message_bytes(bytes);
    let ([a, b, c, d], [e, f, g, _]) = (bytes.to_le_bytes(), (bytes << 3 | LAST_BLOCK).to_le_bytes());
    [0x28, 0xb5, 0x2f, 0xfd, SIZE_IN_FOUR_BYTES, a, b, c, d, e, f, g]
}

fn message_bytes(length: usize) -> u32 {
    u32::try_from(length).expect("messages have megabytes at most")
}

/// What is sent on a stream. It ends with an error, or with OK.
pub(super) type Messages = BoxStream<'static, Result<Reply, Status>>;

/// The body of an answer.
pub(super) struct Replies {
    reply: Reply,
    rest: Rest,
}

/// What comes behind a reply.
enum Rest {
    Messages(Messages),
    /// The status: all went well.
    Status,
    Nothing,
}

impl From<Reply> for Replies {
    fn from(only: Reply) -> Self {
        Self { reply: only, rest: Rest::Status }
    }
}

impl From<Messages> for Replies {
    fn from(messages: Messages) -> Self {
        Self { reply: Reply::default(), rest: Rest::Messages(messages) }
    }
}

impl Body for Replies {
    type Data = Bytes;
    type Error = Status;

    /// Between a message and its document it never waits.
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
                Rest::Messages(messages) => match ready!(messages.as_mut().poll_next(context)) {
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

    fn size_hint(&self) -> SizeHint {
        SizeHint::default()
    }
}

fn ok() -> HeaderMap {
    let mut trailers = HeaderMap::with_capacity(1);
    trailers.insert(Status::GRPC_STATUS, HeaderValue::from_static("0"));
    trailers
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use futures::{FutureExt as _, StreamExt as _, stream};
    use http_body_util::BodyExt as _;
    use meridian_proto::config::{GetConfigResponse, Release};

    use super::*;

    fn encoded(message: &GetConfigResponse) -> Vec<u8> {
        let length = u32::try_from(message.encoded_len()).unwrap().to_be_bytes();
        [&[0][..], &length, &message.encode_to_vec()].concat()
    }

    /// Messages with documents of these sizes are what they would be with the documents in them.
    fn check(document_bytes: &[usize], frames: usize) {
        let (mut replies, mut expected) = (Vec::new(), Vec::new());
        for (version, size) in (1..).zip(document_bytes) {
            let release = Some(Release { version, ..Release::default() });
            let described = GetConfigResponse { release, ..GetConfigResponse::default() };
            let rest = GetConfigResponse { not_modified: true, ..GetConfigResponse::default() };
            let document = Bytes::from(vec![7; *size]);
            let tail = Tail::plain(4, document.clone()).of(described.encode_to_vec().into());
            replies.push(Ok(Reply::new(&rest, tail, Held::default())));
            let message = GetConfigResponse { not_modified: true, document, ..described };
            expected.extend(encoded(&message));
        }
        let mut body = Replies::from(stream::iter(replies).boxed());
        let mut received = Vec::new();
        let trailers = loop {
            match body.frame().now_or_never().flatten().unwrap().unwrap().into_data() {
                Ok(data) => received.push(data),
                Err(trailers) => break trailers.into_trailers().unwrap(),
            }
        };
        assert_eq!(received.concat(), expected, "{document_bytes:?}");
        assert_eq!(received.len(), frames, "{document_bytes:?}");
        assert!(trailers["grpc-status"] == "0" && body.is_end_stream());
    }

    #[test]
    fn a_message_and_its_document_are_one() {
        check(&[0], 1);
        check(&[1], 1);
        check(&[COPIED_BYTES], 1);
        check(&[COPIED_BYTES + 1], 2);
        check(&[1 << 20, 0, 3, 300_000], 2 + 1 + 1 + 2);
    }

    #[test]
    fn a_document_is_shared_and_not_copied() {
        let document = Bytes::from(vec![7; 1 << 20]);
        let tail = Tail::plain(4, document.clone());
        let mut body = Replies::from(Reply::new(&GetConfigResponse::default(), tail, Held::default()));
        let mut frame = || body.frame().now_or_never().flatten().unwrap().unwrap().into_data().unwrap();
        let [_message, piece] = [frame(), frame()];
        assert_eq!(piece.as_ptr(), document.as_ptr());
    }

    #[test]
    fn a_packed_document_and_its_message_are_one_zstd_stream() {
        for size in [1, 300, 1 << 20] {
            let document = Bytes::from(vec![7; size]);
            let frame = Bytes::from(zstd::bulk::compress(&document, 3).unwrap());
            let release = Some(Release { author: "a".repeat(1_000), ..Release::default() });
            let mut message = GetConfigResponse { release, ..GetConfigResponse::default() };
            let tail = Tail::packed(4, frame.clone(), size as u64);
            let body = Replies::from(Reply::new(&message, tail, Held::default()));
            let received = body.collect().now_or_never().unwrap().unwrap().to_bytes();
            let (prefix, packed) = received.split_at(PREFIX_BYTES);
            assert_eq!(prefix[0], 1);
            assert_eq!(prefix[1..], u32::try_from(packed.len()).unwrap().to_be_bytes());
            message.document = document;
            assert_eq!(zstd::decode_all(packed).unwrap(), message.encode_to_vec());
            assert!(packed.ends_with(&frame));
        }
    }

    #[test]
    fn a_stream_says_how_it_ended() {
        let messages = stream::iter([Ok(Reply::default()), Err(Status::unavailable("away"))]);
        let ended = Replies::from(messages.boxed()).collect().now_or_never().unwrap().unwrap();
        assert_eq!(ended.trailers().unwrap()["grpc-status"], "14");
    }
}
