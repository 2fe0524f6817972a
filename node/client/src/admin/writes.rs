//! The write of `meridian.admin.v2`, with its options.

use meridian_proto::admin_v2::write_request::What;
use meridian_proto::admin_v2::{Edit, Mode, WriteRequest, WriteResponse, edit};
use meridian_proto::formats::MAX_DOCUMENT_BYTES;
use prost::Message as _;
use tonic::codec::CompressionEncoding;
use tonic::{Request, Response, Status};

use super::send::{NEEDS, mark_dry_run, request_id};
use crate::Client;
use crate::call::{any_request, downcast};
use crate::change::Effect;
use crate::response::Answer;
use crate::stubs::Stubs;

impl Client {
    /// Publishes a document, changes objects or an ID list, rolls back, or aborts a rollout.
    ///
    /// An overtaken change of objects is repeated, as in [`Client::change_objects`].
    ///
    /// ```no_run
    /// # async fn example(client: meridian_client::Client) -> Result<(), meridian_client::Error> {
    /// use meridian_client::proto::admin_v2::{Rollback, WriteRequest, write_request::What};
    ///
    /// let mut request = WriteRequest::default();
    /// request.project = "shop".to_owned();
    /// request.environment = "live".to_owned();
    /// request.what = Some(What::Rollback(Rollback::default()));
    /// request.options.get_or_insert_default().keep_pins = true;
    /// println!("version {}", client.write(request).await?.newest_version);
    /// # Ok(()) }
    /// ```
    pub fn write(&self, mut message: WriteRequest) -> Answer<'_, WriteResponse> {
        Box::pin(async move {
            let adjusts = |edit: &Edit| matches!(edit.content, Some(edit::Content::Adjust(_)));
            let needs = match &message.what {
                Some(What::Reconciliation(_)) => 5,
                _ if message
                    .options
                    .as_ref()
                    .is_some_and(|it| it.timing.is_some() || !it.schemas.is_empty()) =>
                {
                    5
                }
                Some(What::Objects(objects)) if objects.edits.iter().any(adjusts) => 5,
                _ => NEEDS,
            };
            message.needs = message.needs.max(needs);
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
