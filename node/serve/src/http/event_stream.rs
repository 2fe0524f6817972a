//! The response that carries server-sent events.
//!
//! Each stream begins with `retry:`. Without it, Unleash's SDKs for Go and Node double their pause after each end of a stream,
//! up to minutes.

use std::convert::Infallible;

use axum::body::Body;
use axum::http::header::CONTENT_ENCODING;
use axum::http::{HeaderValue, StatusCode};
use axum::response::{IntoResponse as _, Response};
use bytes::Bytes;
use futures::{Stream, StreamExt as _, stream};

use crate::admission::BytePermit;
use crate::render::coding::Coding;
use crate::render::gzip;
use crate::render::streamed::Streamed;

/// The range of seconds after which a refused `EventSource` comes back.
const RETRY_AFTER_S: std::ops::Range<u32> = 5..20;

/// The range of the pause after a stream. It spreads the clients of a lost node.
const RECONNECT_AFTER_MS: std::ops::Range<u32> = 1_000..3_000;

pub(crate) fn response(events: Body) -> Response {
    let retry = stream::iter([Ok(Bytes::from(retry_field()))]);
    with_headers(Body::from_stream(retry.chain(events.into_data_stream())))
}

/// A line of the event that follows it.
pub(crate) fn retry_field() -> String {
    format!("retry: {}\n", fastrand::u32(RECONNECT_AFTER_MS))
}

fn with_headers(events: Body) -> Response {
    // The last one turns off nginx's response buffering.
    let headers =
        [("content-type", "text/event-stream"), ("cache-control", "no-store"), ("x-accel-buffering", "no")];
    (headers, events).into_response()
}

pub(crate) struct Event {
    /// The lines before the data, or a comment.
    pub(crate) fields: Bytes,
    /// Compressed only in a stream whose coding is gzip.
    pub(crate) data: Streamed,
    pub(crate) permit: BytePermit,
}

/// Like [`response`]. With gzip, the whole body is one gzip stream, which the client can read up to each event.
pub(crate) fn coded(events: impl Stream<Item = Event> + Send + 'static, coding: Coding) -> Response {
    let is_gzip = coding == Coding::Gzip;
    let mut writer = is_gzip.then(gzip::Writer::new);
    let retry =
        Event { fields: retry_field().into(), data: Streamed::default(), permit: BytePermit::default() };
    let events_and_end = stream::iter([retry]).chain(events).map(Some).chain(stream::iter([None]));
    let body = events_and_end.flat_map(move |event| {
        let (pieces, permit) = match event {
            Some(Event { fields, data, permit }) => (pieces(writer.as_mut(), fields, data), permit),
            // Without the trailer, a client takes the end for an error.
            None => (writer.take().map(gzip::Writer::finish).unwrap_or_default(), BytePermit::default()),
        };
        stream::iter(pieces).map(move |piece| {
            // Holds the bytes of the budget until the listener asks for what follows the last piece.
            let _permit = &permit;
            Ok::<_, Infallible>(piece)
        })
    });
    let mut response = with_headers(Body::from_stream(body));
    if is_gzip {
        response.headers_mut().insert(CONTENT_ENCODING, HeaderValue::from_static(coding.name()));
    }
    response
}

fn pieces(writer: Option<&mut gzip::Writer>, fields: Bytes, data: Streamed) -> Vec<Bytes> {
    match (writer, data) {
        (Some(writer), data) => {
            writer.store(&fields);
            match data {
                Streamed::Plain(plain) => writer.store(&plain),
                Streamed::Gzip(blocks) => writer.append(blocks),
            }
            writer.flush()
        }
        (None, Streamed::Plain(plain)) => [fields, plain].into_iter().filter(|it| !it.is_empty()).collect(),
        (None, Streamed::Gzip(_)) => unreachable!("only a client that offers gzip gets it"),
    }
}

/// Turns a refusal into a stream that ends at once. Its comment has the real status.
pub(super) fn for_event_source(answer: Response) -> Response {
    match answer.status() {
        StatusCode::OK | StatusCode::METHOD_NOT_ALLOWED => answer,
        status => with_headers(format!(": {status}\nretry: {}000\n\n", fastrand::u32(RETRY_AFTER_S)).into()),
    }
}
