//! Serves a [`Feed`] over gRPC, as a stream or as a unary response.

use axum::http::Response;
use futures::StreamExt as _;
use meridian_model::EnvironmentRef;
use meridian_replication::reads::catalog::View;
use prost::Message;
use tonic::Status;

use super::{Caller, FrameStream, GrpcFrame, SharedFields};
use crate::reads::access::{Access, Reader};
use crate::reads::consistency::{Consistency, Stamp};
use crate::reads::watch::{self, Feed, Update, Watch};

/// Streams a feed. The stream ends only with an error, never with OK.
pub(crate) async fn follow<F: Feed<Document = SharedFields, Error = Status, Message: Message>>(
    caller: &Caller<'_>,
    reader: Reader,
    consistency: &Consistency,
    feed: F,
) -> Result<Response<FrameStream>, Status> {
    watch::check(consistency).map_err(|too_strict| Status::invalid_argument(too_strict.to_string()))?;
    let (access, from) = (caller.access, Some(caller.from));
    let open = access.open_stream(&reader, from)?;
    let (view, stamp) = access.look(consistency, &reader).await?;
    access.events.connected(&reader.environment, from);
    let environment = reader.environment.clone();
    let watch = Watch::new(access.clone(), reader, from, open, consistency, feed);
    let messages = futures::stream::try_unfold(watch, |mut watch| async {
        let Update { message, document: tail, permit } = watch.next().await?;
        Ok(Some((GrpcFrame::new(&message, tail, permit), watch)))
    });
    let mut response = Response::new(messages.boxed());
    write_stamp(&stamp, &view, &environment, &mut response);
    Ok(response)
}

/// Responds with the feed's first message.
pub(crate) async fn first<F: Feed<Document = SharedFields, Error = Status, Message: Message>>(
    access: &Access,
    reader: &Reader,
    consistency: &Consistency,
    mut feed: F,
) -> Result<Response<GrpcFrame>, Status> {
    let environment = &reader.environment;
    let looked = access.admission.deliver_newest(
        &environment.project,
        || access.look(consistency, reader),
        |(view, _)| feed.weigh(view),
    );
    let ((view, stamp), permit) = looked.await?;
    let message = feed.next(&view, &stamp, access).await?;
    let (message, tail) = message.ok_or_else(|| Status::internal("a feed begins with a message"))?;
    let mut response = Response::new(GrpcFrame::new(&message, tail, permit));
    write_stamp(&stamp, &view, environment, &mut response);
    Ok(response)
}

fn write_stamp<T>(stamp: &Stamp, view: &View, at: &EnvironmentRef, response: &mut Response<T>) {
    stamp.write(view.served(at).map(|served| &*served.release), response.headers_mut());
}
