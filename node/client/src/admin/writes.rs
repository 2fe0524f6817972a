//! The calls that change what an environment serves.

use meridian_proto::admin::PublishRequest;
use meridian_proto::admin_v2::write_request::What;
use meridian_proto::admin_v2::{Mode, WriteRequest, WriteResponse};
use meridian_proto::formats::MAX_DOCUMENT_BYTES;
use prost::Message as _;
use tonic::codec::CompressionEncoding;
use tonic::{Request, Response, Status};

use super::send::{NEEDS, mark_dry_run, request_id};
use crate::call::{any_request, downcast};
use crate::change::Effect;
use crate::response::Answer;
use crate::stubs::Stubs;
use crate::{Client, Published};

impl Client {
    /// Publishes a document, changes objects or an ID list, rolls back, or aborts a rollout.
    ///
    /// If a whole publish or the end of a rollout overtakes a change of objects, the client asks again with a new request
    /// id. That id follows from the one before, so a repeated call with the first id is still done at most once.
    ///
    /// ```no_run
    /// # async fn example(client: meridian_client::Client) -> Result<(), meridian_client::Error> {
    /// use meridian_client::proto::admin_v2::{WriteRequest, write_request::What};
    ///
    /// let request = WriteRequest::new("shop", "live", What::rollback(0)).with_options(|it| it.keep_pins = true);
    /// println!("version {}", client.write(request).await?.newest_version);
    /// # Ok(()) }
    /// ```
    pub fn write(&self, mut message: WriteRequest) -> Answer<'_, WriteResponse> {
        Box::pin(async move {
            message.needs = message.needs.max(NEEDS);
            let id = request_id(&mut message.request_id);
            let is_dry_run = is_dry_run(&message);
            if matches!(message.what, Some(What::Objects(_))) {
                let with_id = |request_id| {
                    let mut message = message.clone();
                    message.request_id = request_id;
                    any_request(message, send_write)
                };
                return self.repeat_if_overtaken(id, is_dry_run, with_id).await.map(downcast);
            }
            let effect = if is_dry_run { Effect::None } else { Effect::Change(&id) };
            self.caller.upload(effect, message.encoded_len(), message, send_write).await
        })
    }

    /// Publishes a document without options, or only checks it if `validate_only` is set. Prefer [`Client::write`].
    pub fn publish(&self, mut message: PublishRequest) -> Answer<'_, Published> {
        Box::pin(async move {
            let id = request_id(&mut message.request_id);
            let effect = if message.validate_only { Effect::None } else { Effect::Change(&id) };
            let send = |stubs: Stubs, mut request: Request<PublishRequest>| async move {
                if request.get_ref().validate_only {
                    mark_dry_run(&mut request);
                }
                stubs.admin().publish(request).await
            };
            self.caller.upload(effect, message.document.len(), message, send).await?.try_into()
        })
    }
}

/// A mode that this client does not know counts as a dry run too.
fn is_dry_run(message: &WriteRequest) -> bool {
    message.options.as_ref().is_some_and(|options| options.mode != Mode::Unspecified as i32)
}

async fn send_write(
    stubs: Stubs,
    mut request: Request<WriteRequest>,
) -> Result<Response<WriteResponse>, Status> {
    if is_dry_run(request.get_ref()) {
        mark_dry_run(&mut request);
    }
    let mut service = stubs.admin_v2();
    // A node reads 256 KB per round trip, so 25 MB would take 8 s across an ocean.
    if matches!(&request.get_ref().what, Some(What::Document(document)) if document.content.len() > MAX_DOCUMENT_BYTES)
    {
        service = service.send_compressed(CompressionEncoding::Zstd);
    }
    service.write(request).await
}
