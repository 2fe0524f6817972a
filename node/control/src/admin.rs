//! `meridian.admin.v1.AdminService`: the operators' API.
//!
//! Handlers validate only the request itself. Checks against the state are left to the log, because only the log
//! recognizes a retry. An early check would refuse a retried change as a conflict with itself, and a lagging node
//! would miss objects that exist. Writes are translated for [`crate::writes`]. Any ready node serves reads from its view.

use std::sync::Arc;

use futures::stream::BoxStream;
use meridian_model::KeyKind;
use meridian_proto::admin::admin_service_server::AdminService;
use meridian_proto::admin::*;
use meridian_replication::Handle;
use meridian_serve::reads::access::Access;
use meridian_serve::shares::Places;
use tokio::sync::Semaphore;
use tonic::{Request, Response, Status};

use crate::identity::Issuers;
use crate::writes::Writes;

mod audit;
mod backup;
pub(crate) mod caller;
mod change;
pub(crate) mod cluster;
mod drill;
pub(crate) mod events;
mod expired;
mod fleet;
mod id_lists;
mod keys;
mod last_use;
mod members;
mod objects;
mod operators;
mod outcome;
pub mod permission;
mod projects;
mod quotas;
mod releases;
mod rollout;
pub mod service;
pub(crate) mod sign_in;
mod targets;
mod throttle;
mod v2;
mod write_headers;
mod writes;

pub use service::service;
use write_headers::WriteHeaders;

/// The gRPC port and the console share one, because it holds the bounds. Cheap to clone.
#[derive(Clone)]
pub struct Admin {
    pub(crate) shared: Arc<Shared>,
}

pub(crate) struct Shared {
    handle: Handle,
    pub(crate) access: Arc<Access>,
    writes: Writes,
    /// Bounds concurrent backups, which load the disk and the network.
    backups: Arc<Semaphore>,
    /// Bounds event streams, each of which queries every node once a second.
    tails: Places,
    throttle: throttle::Throttle,
    pub(crate) issuers: Issuers,
    /// Bounds the sign-ins that wait for the log, so that they leave its room to changes.
    sign_ins: Semaphore,
}

const MAX_BACKUPS: usize = 2;

const MAX_TAILS: usize = 32;

const MAX_PENDING_SIGN_INS: usize = 16;

/// The number of items in a page, for a request's `limit`. 0 means the default.
fn page_size(limit: u32) -> usize {
    const DEFAULT_PAGE_SIZE: usize = 50;
    /// All releases that an environment keeps.
    const MAX_PAGE_SIZE: usize = 1_000;
    if limit == 0 { DEFAULT_PAGE_SIZE } else { MAX_PAGE_SIZE.min(limit as usize) }
}

impl Admin {
    pub fn new(writes: Writes) -> Self {
        let shared = Shared {
            handle: writes.handle().clone(),
            access: writes.access().clone(),
            writes,
            backups: Arc::new(Semaphore::new(MAX_BACKUPS)),
            tails: Places::new(MAX_TAILS),
            throttle: throttle::Throttle::default(),
            issuers: Issuers::new(),
            sign_ins: Semaphore::new(MAX_PENDING_SIGN_INS),
        };
        Self { shared: Arc::new(shared) }
    }
}

/// Implements the service. Each call authorizes its caller, and then runs the handler on its line.
macro_rules! calls {
    ($($call:ident($request:ty) -> $response:ty: |$caller:ident, $asked:pat_param| $answer:expr;)*) => {
        #[tonic::async_trait]
        impl AdminService for Admin {
            type TailEventsStream = BoxStream<'static, Result<TailEventsResponse, Status>>;
            type GetIdListStream = BoxStream<'static, Result<IdListPart, Status>>;
            type BackupStream = BoxStream<'static, Result<BackupPart, Status>>;

            // These three have options in their metadata.
            async fn publish(&self, request: Request<PublishRequest>) -> Result<Response<PublishResponse>, Status> {
                let headers = WriteHeaders::parse(request.metadata())?;
                let (caller, asked) = self.admit(request).await?;
                caller.publish(asked, headers).await.map(Response::new)
            }

            async fn rollback(&self, request: Request<RollbackRequest>) -> Result<Response<RollbackResponse>, Status> {
                let headers = WriteHeaders::parse(request.metadata())?;
                let (caller, asked) = self.admit(request).await?;
                caller.rollback(asked, headers).await
            }

            async fn change_objects(
                &self,
                request: Request<ChangeObjectsRequest>,
            ) -> Result<Response<ChangeObjectsResponse>, Status> {
                let headers = WriteHeaders::parse(request.metadata())?;
                let (caller, asked) = self.admit(request).await?;
                caller.change_objects(asked, headers).await.map(Response::new)
            }

            $(async fn $call(&self, request: Request<$request>) -> Result<Response<$response>, Status> {
                let ($caller, $asked) = self.admit(request).await?;
                $answer.map(Response::new)
            })*
        }
    };
}

calls! {
    create_project(CreateProjectRequest) -> CreateProjectResponse:
        |caller, asked| caller.create_project(asked).await;
    list_projects(ListProjectsRequest) -> ListProjectsResponse: |caller, _| caller.list_projects();
    create_environment(CreateEnvironmentRequest) -> CreateEnvironmentResponse:
        |caller, asked| caller.create_environment(asked).await;
    create_key(CreateKeyRequest) -> CreateKeyResponse: |caller, asked| caller.create_key(asked, None, KeyKind::Service).await;
    create_bound_key(CreateBoundKeyRequest) -> CreateBoundKeyResponse:
        |caller, asked| caller.create_bound_key(asked, KeyKind::Service).await;
    get_payload(GetPayloadRequest) -> meridian_proto::config::GetConfigResponse:
        |caller, asked| caller.get_payload(asked).await;
    list_keys(ListKeysRequest) -> ListKeysResponse: |caller, asked| caller.list_keys(&asked);
    list_key_targets(ListKeysRequest) -> ListKeyTargetsResponse:
        |caller, asked| caller.list_key_targets(&asked);
    revoke_key(RevokeKeyRequest) -> RevokeKeyResponse: |caller, asked| caller.revoke_key(asked).await;
    rotate_key(RotateKeyRequest) -> RotateKeyResponse: |caller, asked| caller.rotate_key(asked).await;
    who_am_i(WhoAmIRequest) -> WhoAmIResponse: |caller, _| Ok(caller.who_am_i());
    create_operator(CreateOperatorRequest) -> CreateOperatorResponse:
        |caller, asked| caller.create_operator(asked, operators::Terms::default()).await;
    list_operators(ListOperatorsRequest) -> ListOperatorsResponse: |caller, _| caller.list_operators();
    revoke_operator(RevokeOperatorRequest) -> RevokeOperatorResponse:
        |caller, asked| caller.revoke_operator(asked).await;
    rotate_operator(RotateOperatorRequest) -> RotateOperatorResponse:
        |caller, asked| caller.rotate_operator(asked).await;
    get_last_use(GetLastUseRequest) -> GetLastUseResponse: |caller, asked| caller.get_last_use(asked).await;
    list_expired(ListExpiredRequest) -> ListExpiredResponse: |caller, asked| caller.list_expired(&asked);
    reinstate(ReinstateRequest) -> ReinstateResponse: |caller, asked| caller.reinstate(asked).await;
    set_limit(SetLimitRequest) -> SetLimitResponse: |caller, asked| caller.set_limit(asked).await;
    list_limits(ListLimitsRequest) -> ListLimitsResponse: |caller, _| caller.list_limits();
    list_releases(ListReleasesRequest) -> ListReleasesResponse: |caller, asked| caller.list_releases(&asked);
    get_release(GetReleaseRequest) -> GetReleaseResponse: |caller, asked| caller.get_release(asked).await;
    set_rollout_policy(SetRolloutPolicyRequest) -> SetRolloutPolicyResponse:
        |caller, asked| caller.set_rollout_policy(asked).await;
    use_rollout_policy(UseRolloutPolicyRequest) -> UseRolloutPolicyResponse:
        |caller, asked| caller.use_rollout_policy(asked).await;
    list_rollouts(ListRolloutsRequest) -> ListRolloutsResponse:
        |caller, asked| caller.list_rollouts(&asked).await.map(|listed| listed.base.unwrap_or_default());
    change_rollout(ChangeRolloutRequest) -> ChangeRolloutResponse:
        |caller, asked| caller.change_rollout(asked).await;
    list_objects(ListObjectsRequest) -> ListObjectsResponse:
        |caller, asked| caller.list_objects(asked).await;
    get_objects(GetObjectsRequest) -> GetObjectsResponse:
        |caller, asked| caller.get_objects(asked).await;
    list_references(ListReferencesRequest) -> ListReferencesResponse:
        |caller, asked| caller.list_references(asked).await;
    change_id_list(ChangeIdListRequest) -> IdListChanged: |caller, asked| caller.change_id_list(asked).await;
    delete_id_list(DeleteIdListRequest) -> IdListChanged: |caller, asked| caller.delete_id_list(asked).await;
    list_id_lists(ListIdListsRequest) -> ListIdListsResponse:
        |caller, asked| caller.list_id_lists(&asked).await;
    get_id_list(GetIdListRequest) -> BoxStream<'static, Result<IdListPart, Status>>:
        |caller, asked| caller.get_id_list(&asked).await;
    get_outcome(GetOutcomeRequest) -> GetOutcomeResponse: |caller, asked| caller.get_outcome(&asked).await;
    cluster_status(ClusterStatusRequest) -> ClusterStatusResponse:
        |caller, _| Ok(caller.cluster_status().await);
    get_service_levels(GetServiceLevelsRequest) -> GetServiceLevelsResponse:
        |caller, _| Ok(caller.service_levels().await);
    change_members(ChangeMembersRequest) -> ChangeMembersResponse:
        |caller, asked| caller.change_members(asked).await;
    transfer_leader(TransferLeaderRequest) -> TransferLeaderResponse:
        |caller, asked| caller.transfer_leader(&asked).await;
    drain(DrainRequest) -> DrainResponse: |caller, asked| caller.drain(asked).await;
    get_placement(GetPlacementRequest) -> GetPlacementResponse: |caller, _| caller.get_placement();
    set_placement(SetPlacementRequest) -> SetPlacementResponse:
        |caller, asked| caller.set_placement(asked).await;
    list_events(ListEventsRequest) -> ListEventsResponse: |caller, asked| caller.list_events(&asked);
    tail_events(TailEventsRequest) -> BoxStream<'static, Result<TailEventsResponse, Status>>:
        |caller, asked| caller.tail_events(asked).await;
    hold_drill(HoldDrillRequest) -> HoldDrillResponse: |caller, asked| caller.hold_drill(asked).await;
    list_audit(ListAuditRequest) -> ListAuditResponse: |caller, asked| caller.list_audit(&asked);
    verify_audit(VerifyAuditRequest) -> VerifyAuditResponse:
        |caller, asked| caller.verify_audit(&asked).await;
    backup(BackupRequest) -> BoxStream<'static, Result<BackupPart, Status>>:
        |caller, _| caller.backup().await;
}
