//! The response that carries server-sent events.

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

pub(crate) fn response(events: Body) -> Response {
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
    let events_and_end = events.map(Some).chain(stream::iter([None]));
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
    let mut response = response(Body::from_stream(body));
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
        status => response(format!(": {status}\nretry: {}000\n\n", fastrand::u32(RETRY_AFTER_S)).into()),
    }
}
