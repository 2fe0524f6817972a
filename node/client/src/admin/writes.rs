//! The calls of `meridian.admin.v2`: writes with their options, history, pins and the queue.

use meridian_proto::admin_v2::write_request::What;
use meridian_proto::admin_v2::{
    AmendRequest, AmendResponse, DescribeClusterRequest, DescribeClusterResponse, FinishUpgradeRequest,
    FinishUpgradeResponse, GetProjectsRequest, GetProjectsResponse, HistoryRequest, HistoryResponse,
    ListEnvironmentsRequest, ListEnvironmentsResponse, ListMirrorsRequest, ListMirrorsResponse, Mode,
    ReportLookRequest, ReportLookResponse, WriteRequest, WriteResponse,
};
use meridian_proto::formats::MAX_DOCUMENT_BYTES;
use prost::Message as _;
use tonic::codec::CompressionEncoding;
use tonic::metadata::MetadataValue;
use tonic::{Code, Request, Response, Status};

use super::catalog::{DRY_RUN, request_id};
use super::v1_fallback::{OldNode, upgrade_needed};
use crate::Client;
use crate::call::{any_request, downcast};
use crate::change::Effect;
use crate::read::ReadMode;
use crate::response::Answer;
use crate::stubs::Stubs;

/// The first revision of the contract. A later field raises `needs` only in a request that uses it.
pub(super) const NEEDS: u32 = 1;

/// An older node would ignore the value, and stop the flag with another one.
const STOP_VALUE_NEEDS: u32 = 2;

impl Client {
    /// Publishes a document, changes objects or an ID list, rolls back, or aborts a rollout.
    ///
    /// An older node gets the same write as a call of `meridian.admin.v1`, with the same request id. It has no
    /// pins, so the options about them are dropped, and a dry run of a list passes. Queueing, and a dry run of a
    /// rollback or an abort, are refused there as `upgrade-needed`.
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
            message.needs = message.needs.max(NEEDS);
            let id = request_id(&mut message.request_id);
            let is_dry_run = is_dry_run(&message);
            if let Some(What::Objects(objects)) = &message.what {
                if objects.edits.iter().any(|edit| edit.value.is_some()) {
                    message.needs = message.needs.max(STOP_VALUE_NEEDS);
                }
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

    /// One page of an environment's releases with their origins, or of those that changed one object. An older
    /// node refuses it as `upgrade-needed`.
    pub fn history(&self, mut message: HistoryRequest) -> Answer<'_, HistoryResponse> {
        message.needs = message.needs.max(NEEDS);
        let send = |stubs: Stubs, request| async move {
            stubs.admin_v2().history(request).await.map_err(|status| if_old(status, "the history of objects"))
        };
        Box::pin(self.caller.read(ReadMode::Patient, message, send))
    }

    /// The pins and the queues of environments. An older node refuses it as `upgrade-needed`.
    pub fn environments(&self, mut message: ListEnvironmentsRequest) -> Answer<'_, ListEnvironmentsResponse> {
        message.needs = message.needs.max(NEEDS);
        let send = |stubs: Stubs, request| async move {
            stubs
                .admin_v2()
                .list_environments(request)
                .await
                .map_err(|status| if_old(status, "pins and queues"))
        };
        Box::pin(self.caller.read(ReadMode::Plain, message, send))
    }

    /// Describes the named projects, and what they hold of the cluster's bounds. An older node refuses it as
    /// `upgrade-needed`.
    pub fn get_projects(&self, mut message: GetProjectsRequest) -> Answer<'_, GetProjectsResponse> {
        message.needs = message.needs.max(NEEDS);
        let send = |stubs: Stubs, request| async move {
            stubs.admin_v2().get_projects(request).await.map_err(|status| if_old(status, "shares"))
        };
        Box::pin(self.caller.read(ReadMode::Plain, message, send))
    }

    /// Changes the pins, the queue or a setting of an environment. An older node refuses it as `upgrade-needed`.
    pub fn amend(&self, mut message: AmendRequest) -> Answer<'_, AmendResponse> {
        Box::pin(async move {
            message.needs = message.needs.max(NEEDS);
            let id = request_id(&mut message.request_id);
            let send = |stubs: Stubs, request| async move {
                stubs
                    .admin_v2()
                    .amend(request)
                    .await
                    .map_err(|status| if_old(status, "pins, queues, mirrors and large documents"))
            };
            self.caller.change(Effect::Change(&id), message, send).await
        })
    }

    /// The mirrored environments with their last looks, from the leader. An older node refuses it as `upgrade-needed`.
    pub fn mirrors(&self, mut message: ListMirrorsRequest) -> Answer<'_, ListMirrorsResponse> {
        message.needs = message.needs.max(NEEDS);
        let send = |stubs: Stubs, request| async move {
            stubs.admin_v2().list_mirrors(request).await.map_err(|status| if_old(status, "mirrors"))
        };
        Box::pin(self.caller.change(Effect::None, message, send))
    }

    /// Tells the leader of a mirror's look at its source. An older node refuses it as `upgrade-needed`.
    pub fn report_look(&self, mut message: ReportLookRequest) -> Answer<'_, ReportLookResponse> {
        message.needs = message.needs.max(NEEDS);
        let send = |stubs: Stubs, request| async move {
            stubs.admin_v2().report_look(request).await.map_err(|status| if_old(status, "mirrors"))
        };
        Box::pin(self.caller.change(Effect::None, message, send))
    }

    /// The edges, and the keys and tokens that expire soon. An older node refuses it as `upgrade-needed`.
    pub fn describe_cluster(&self) -> Answer<'_, DescribeClusterResponse> {
        let mut message = DescribeClusterRequest::default();
        message.needs = NEEDS;
        let send = |stubs: Stubs, request| async move {
            stubs.admin_v2().describe_cluster(request).await.map_err(|status| if_old(status, "listing edges"))
        };
        Box::pin(self.caller.read(ReadMode::Plain, message, send))
    }

    /// Raises the cluster's state version. Older programs cannot run the cluster afterwards. It is refused as
    /// `upgrade-needed` while a node is older.
    pub fn finish_upgrade(&self) -> Answer<'_, FinishUpgradeResponse> {
        let mut message = FinishUpgradeRequest::default();
        message.needs = NEEDS;
        let send = |stubs: Stubs, request| async move {
            stubs.admin_v2().finish_upgrade(request).await.map_err(|status| if_old(status, "state version 4"))
        };
        Box::pin(self.caller.change(Effect::State, message, send))
    }
}

/// A mode that this client does not know counts as a dry run, so that an old node never makes the write.
pub(super) fn is_dry_run(message: &WriteRequest) -> bool {
    message.options.as_ref().is_some_and(|options| options.mode != Mode::Unspecified as i32)
}

async fn send_write(
    stubs: Stubs,
    mut request: Request<WriteRequest>,
) -> Result<Response<WriteResponse>, Status> {
    if is_dry_run(request.get_ref()) {
        request.metadata_mut().insert(DRY_RUN, MetadataValue::from_static("true"));
    }
    // A node reads 256 KB per round trip, so 25 MB would take 8 s across an ocean.
    if matches!(&request.get_ref().what, Some(What::Document(document)) if document.content.len() > MAX_DOCUMENT_BYTES)
    {
        let sent = stubs.admin_v2().send_compressed(CompressionEncoding::Zstd).write(request).await;
        return sent.map_err(|status| if_old(status, "documents above 4,190,000 bytes"));
    }
    let old = OldNode::new(stubs.clone(), request.metadata());
    let message = request.get_ref().clone();
    match stubs.admin_v2().write(request).await {
        Err(status) if status.code() == Code::Unimplemented && message.needs == NEEDS => {
            Box::pin(old.write(message)).await.map(Response::new)
        }
        answer => answer,
    }
}

/// A node that lacks the service gives no message. A port for SDKs gives one, which names the right port.
pub(super) fn if_old(status: Status, what: &str) -> Status {
    if status.code() == Code::Unimplemented && status.message().is_empty() {
        upgrade_needed(what)
    } else {
        status
    }
}
