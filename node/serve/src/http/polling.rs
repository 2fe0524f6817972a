//! The response to a poll, in every protocol.
//!
//! A protocol says what its client gets from a view ([`PollRequest`]). [`respond`] does the rest: consistency,
//! the byte budget, counting for the guards, and headers that are made once.

use axum::body::Body;
use axum::response::Response;
use bytes::Bytes;
use meridian_model::Format;
use meridian_replication::reads::catalog::Served;

use super::heads::Head;
use super::{Call, Refusal};
use crate::admission::MeteredBody;
use crate::adoption::Holds;
use crate::reads::access::{Access, AccessError, Reader};
use crate::reads::consistency::{Consistency, Stamp};
use crate::reads::counting::Poller;
use crate::reads::payloads::Held;
use crate::reads::visible::Visible;
use crate::render::coding::Coding;

pub(crate) trait PollRequest: Sync {
    /// The only format that the protocol carries. `None` if it carries any.
    const FORMAT: Option<Format> = None;

    /// The release below which the client takes none.
    fn held(&self) -> Option<Held>;

    /// Whether the client says which version it holds.
    fn names_version(&self) -> bool;

    /// Whether [`Self::answer`] asks a bound key's view for [`Visible::awaited_digest`].
    fn needs_awaited(&self, _: &Visible<'_>) -> bool {
        false
    }

    fn answer(&self, visible: &Visible<'_>) -> Result<PollResponse, Refusal>;

    /// The body for [`Content::Document`].
    fn render(
        &self,
        access: &Access,
        visible: &Visible<'_>,
        served: &Served,
        coding: Coding,
    ) -> impl Future<Output = Result<Bytes, Refusal>> + Send;

    fn refuse(error: AccessError) -> Refusal {
        error.into()
    }
}

pub(crate) struct PollResponse {
    pub(crate) head: Head,
    pub(crate) content: Content,
}

pub(crate) enum Content {
    /// A few bytes or none, such as "no updates".
    Short(Bytes),
    /// The served document, in the coding of the head.
    Document { size_bytes: u64 },
}

pub(crate) async fn respond<P: PollRequest>(
    call: &Call<'_>,
    reader: &Reader,
    consistency: &Consistency,
    request: &P,
) -> Result<Response, Refusal> {
    let access = &*call.context.access;
    let poller = |holds| Poller {
        headers: &call.head.headers,
        from: call.from,
        holds,
        held: request.held(),
        format: P::FORMAT,
    };
    let decide = || async {
        let (visible, stamp) = look(access, reader, consistency, request).await.map_err(P::refuse)?;
        let answer = request.answer(&visible).inspect_err(|_| {
            // An SDK of another format runs on with its old flags, so it must stay in the count.
            if request.names_version() && P::FORMAT.is_some_and(|format| visible.served_as(format).is_none())
            {
                access.count_poll(reader, &visible, poller(Holds::Current));
            }
        })?;
        Ok::<_, Refusal>((visible, stamp, answer))
    };
    let weigh = |(_, _, answer): &(_, _, PollResponse)| match answer.content {
        Content::Short(_) => 0,
        Content::Document { size_bytes } => size_bytes,
    };
    let ((visible, stamp, PollResponse { head, content }), permit) =
        access.admission.deliver_newest(&reader.environment.project, decide, weigh).await?;
    let holds = Holds::of(request.names_version(), matches!(content, Content::Document { .. }));
    access.count_poll(reader, &visible, poller(holds));

    let mut response = match content {
        Content::Short(text) if text.is_empty() => Response::default(),
        Content::Short(text) => Response::new(text.into()),
        Content::Document { .. } => {
            let served = visible.served().ok_or_else(|| Refusal::soon("this node serves no version"))?;
            // Boxed, so that unchanged polls do not pay for the size of this future.
            let document = Box::pin(request.render(access, &visible, served, head.coding)).await?;
            let mut response = Response::new(Body::new(MeteredBody::new(document, permit)));
            if visible.is_bound() {
                // A bundle signs the release of the payload, which the directory does not have.
                response.extensions_mut().insert(served.release.clone());
            }
            response
        }
    };
    *response.status_mut() = head.status;
    *response.headers_mut() = call.context.heads.stamped(visible.readers(), head, &stamp);
    Ok(response)
}

/// What the reader may see, ready for [`PollRequest::answer`].
pub(super) async fn look<'a>(
    access: &'a Access,
    reader: &'a Reader,
    consistency: &Consistency,
    request: &impl PollRequest,
) -> Result<(Visible<'a>, Stamp), AccessError> {
    let (visible, stamp) = access.look(consistency, reader).await?;
    if visible.is_bound() && request.needs_awaited(&visible) {
        Box::pin(visible.make_awaited()).await;
    }
    Ok((visible, stamp))
}
