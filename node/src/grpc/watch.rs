//! Config streams over gRPC, and single answers that are the first message of one.

use std::sync::Arc;

use axum::http::Response;
use futures::StreamExt as _;
use meridian_model::EnvironmentRef;
use meridian_replication::reads::catalog::View;
use prost::Message;
use tonic::Status;

use super::access::{Access, Caller, Reader};
use super::replies::{Messages, Reply, Tail};
use crate::reads::consistency::Demand;
use crate::reads::freshness::Stamp;
pub(super) use crate::reads::watch::Feed;
use crate::reads::watch::{self, Sent, Watch};

/// Follows an environment for as long as the reader may. Ends with an error only, never with OK.
pub(super) async fn follow<F: Feed<Document = Tail, Error = Status, Message: Message>>(
    access: &Arc<Access>,
    caller: &Caller<'_>,
    reader: Reader,
    demand: &Demand,
    feed: F,
) -> Result<Response<Messages>, Status> {
    watch::check(demand).map_err(|too_strict| Status::invalid_argument(too_strict.to_string()))?;
    let from = Some(caller.from);
    let open = access
        .streams
        .open(reader.holder)
        .inspect_err(|refused| access.events.turned_away(&reader.environment, from, refused))?;
    let (view, stamp) = access.look(demand, &reader).await?;
    access.events.connected(&reader.environment, from);
    let environment = reader.environment.clone();
    let watch = Watch::new(access.clone(), reader, from, open, demand, feed);
    let messages = futures::stream::try_unfold(watch, |mut watch| async {
        let Sent { message, document: tail, held } = watch.next().await?;
        Ok(Some((Reply::new(&message, tail, held), watch)))
    });
    let mut response = Response::new(messages.boxed());
    write_stamp(&stamp, &view, &environment, &mut response);
    Ok(response)
}

/// The first message of a stream, as an answer of its own.
pub(super) async fn first<F: Feed<Document = Tail, Error = Status, Message: Message>>(
    access: &Access,
    reader: &Reader,
    demand: &Demand,
    mut feed: F,
) -> Result<Response<Reply>, Status> {
    let environment = &reader.environment;
    let looked = access.admission.deliver_newest(
        &environment.project,
        || access.look(demand, reader),
        |(view, _)| feed.weigh(view),
    );
    let ((view, stamp), held) = looked.await?;
    let message = feed.next(&view, &stamp).await?;
    let (message, tail) = message.ok_or_else(|| Status::internal("a feed begins with a message"))?;
    let mut response = Response::new(Reply::new(&message, tail, held));
    write_stamp(&stamp, &view, environment, &mut response);
    Ok(response)
}

fn write_stamp<T>(stamp: &Stamp, view: &View, at: &EnvironmentRef, response: &mut Response<T>) {
    stamp.write(view.served(at).map(|served| &*served.release), response.headers_mut());
}
