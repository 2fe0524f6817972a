//! Serves a [`Feed`] over gRPC, as a stream or as a unary response.

use axum::http::{HeaderMap, Response};
use futures::StreamExt as _;
use prost::Message;
use tonic::Status;

use super::call::client_timeout;
use super::{Caller, FrameStream, GrpcFrame, SharedFields, encoding};
use crate::adoption::ClientId;
use crate::reads::access::{Access, Reader};
use crate::reads::consistency::{Consistency, Stamp};
use crate::reads::visible::Visible;
use crate::reads::watch::{self, Feed, Update, Watch};

/// Streams a feed. The stream ends only with an error, never with OK.
pub(crate) async fn follow<F: Feed<Document = SharedFields, Error = Status, Message: Message + PartialEq>>(
    caller: &Caller<'_>,
    reader: Reader,
    consistency: &Consistency,
    feed: F,
) -> Result<Response<FrameStream>, Status> {
    watch::check(consistency).map_err(|too_strict| Status::invalid_argument(too_strict.to_string()))?;
    let (access, from) = (caller.access, Some(caller.from));
    let open = access.open_stream(&reader, from)?;
    let (visible, stamp) = access.look(consistency, &reader).await?;
    access.events.connected(&reader.environment, from);
    let headers = stamp_headers(&stamp, &visible);
    let coding = feed.coding();
    let client =
        ClientId { timeout: client_timeout(caller.headers), ..ClientId::from_headers(caller.headers) };
    let watch = Watch::new(access.clone(), reader, from, open, consistency, feed).tracked(from, client);
    // Boxed, because each message moves it.
    let messages = futures::stream::try_unfold(Box::new(watch), |mut watch| async {
        let Update { message, document: tail, permit } = watch.next().await?;
        Ok(Some((GrpcFrame::shared(message, tail, permit), watch)))
    });
    let mut response = Response::new(messages.boxed());
    *response.headers_mut() = headers;
    encoding::announce(coding, &mut response);
    Ok(response)
}

/// Responds with the feed's first message.
pub(crate) async fn first<F: Feed<Document = SharedFields, Error = Status, Message: Message>>(
    access: &Access,
    reader: &Reader,
    consistency: &Consistency,
    mut feed: F,
) -> Result<Response<GrpcFrame>, Status> {
    let looked = access.admission.deliver_newest(
        &reader.environment.project,
        || access.look(consistency, reader),
        |(visible, _)| feed.weigh(visible),
    );
    let ((visible, stamp), permit) = looked.await?;
    let message = feed.next(&visible, &stamp, access).await?;
    let (message, tail) = message.ok_or_else(|| Status::internal("a feed begins with a message"))?;
    let mut response = Response::new(GrpcFrame::new(&message, tail, permit));
    *response.headers_mut() = stamp_headers(&stamp, &visible);
    encoding::announce(feed.coding(), &mut response);
    Ok(response)
}

fn stamp_headers(stamp: &Stamp, visible: &Visible<'_>) -> HeaderMap {
    let mut headers = HeaderMap::new();
    stamp.write(visible.served().map(|served| &*served.release), &mut headers);
    headers
}
