//! `meridian.admin.v1.AdminService`: the operators' API.
//!
//! Handlers validate only the request itself. Checks against the state are left to the log, because only the log
//! recognizes a retry. An early check would refuse a retried change as a conflict with itself, and a lagging node
//! would miss objects that exist. Writes are translated for [`crate::writes`]. Any ready node serves reads from its view.

use std::path::PathBuf;
use std::sync::Arc;

use futures::future::BoxFuture;
use futures::stream::BoxStream;
use meridian_proto::admin::admin_service_server::AdminService;
use meridian_proto::admin::*;
use meridian_replication::Handle;
use meridian_serve::reads::access::Access;
use meridian_serve::shares::Places;
use meridian_serve::tls::settings::Settings;
use tokio::sync::Semaphore;
use tonic::{Code, Request, Response, Status};

use crate::forwarder::Forwarder;
use crate::identity::Identities;
use crate::writes::Writes;

mod audit;
mod backup;
pub(crate) mod caller;
mod change;
pub(crate) mod classes;
pub(crate) mod cluster;
mod drill;
pub(crate) mod events;
mod expired;
mod fleet;
mod forwarding;
mod id_lists;
mod keys;
mod last_use;
mod members;
mod metadata;
mod objects;
mod operators;
mod outcome;
pub mod permission;
mod projects;
mod quotas;
mod releases;
pub(crate) mod rollout;
pub mod service;
pub(crate) mod sign_in;
mod targets;
mod throttle;
pub(crate) mod traffic;
pub(crate) mod v2;
mod writes;

pub use service::service;

/// The gRPC port and the console share one, because it holds the bounds. Cheap to clone.
#[derive(Clone)]
pub struct Admin {
    pub(crate) shared: Arc<Shared>,
    pub(crate) forwarder: Forwarder,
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
    pub(crate) identities: Identities,
    /// Bounds the sign-ins that wait for the log, so that they leave its capacity to changes.
    sign_ins: Semaphore,
}

/// What the client library takes. Fits the largest document.
const MAX_ADMIN_RESPONSE_BYTES: usize = 32 << 20;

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
    pub fn new(writes: Writes, client_secrets_dir: Option<PathBuf>) -> Self {
        let shared = Shared {
            handle: writes.handle().clone(),
            access: writes.access().clone(),
            writes,
            backups: Arc::new(Semaphore::new(MAX_BACKUPS)),
            tails: Places::new(MAX_TAILS),
            throttle: throttle::Throttle::default(),
            identities: Identities::new(client_secrets_dir),
            sign_ins: Semaphore::new(MAX_PENDING_SIGN_INS),
        };
        Self { forwarder: Forwarder::new(shared.handle.clone()), shared: Arc::new(shared) }
    }

    /// Forwards commands as these settings require. The gRPC ports of the other members are assumed to match.
    pub fn with_tls(self, settings: Settings) -> Self {
        Self { forwarder: self.forwarder.with_tls(settings), ..self }
    }

    /// The refusal of a node that serves, but reaches no majority of the voters.
    pub(crate) fn lost_quorum(&self) -> Option<String> {
        let fact = self.shared.handle.lost_quorum()?;
        self.shared.access.ready().is_ok().then(|| format!("{}{fact}", meridian_client::Error::QUORUM_LOST))
    }

    /// Names a lost quorum instead of its symptom, such as a dead leader. The leader's address stays in the metadata,
    /// because only this node may be cut off.
    pub(crate) fn explain(&self, status: Status) -> Status {
        let text = match (self.lost_quorum(), status.code()) {
            (Some(text), Code::Unavailable) => text,
            (Some(text), Code::DeadlineExceeded) if !status.message().contains(&text) => {
                format!("{text}; {}", status.message())
            }
            _ => return status,
        };
        Status::with_metadata(status.code(), text, status.metadata().clone())
    }
}

/// A running call. Each is boxed in a plain function, and not directly in its method, because the lifetime bounds that
/// `async_trait` adds keep the compiler from reusing its proofs that a future is `Send`.
type Call<'a, T> = BoxFuture<'a, Result<Response<T>, Status>>;

/// Implements the service. Each call authorizes its caller, and then runs the handler on its line.
macro_rules! calls {
    (|$caller:ident, $asked:ident| $($call:ident($request:ty) -> $response:ty: $answer:expr;)*) => {
        #[tonic::async_trait]
        impl AdminService for Admin {
            type TailEventsStream = BoxStream<'static, Result<TailEventsResponse, Status>>;
            type GetIdListStream = BoxStream<'static, Result<IdListPart, Status>>;
            type BackupStream = BoxStream<'static, Result<BackupPart, Status>>;

            $(async fn $call(&self, request: Request<$request>) -> Result<Response<$response>, Status> {
                fn handle(admin: &Admin, request: Request<$request>) -> Call<'_, $response> {
                    Box::pin(async move {
                        metadata::refuse_options(request.metadata())?;
                        #[allow(unused_variables, reason = "some requests have no fields")]
                        let ($caller, $asked) = admin.admit(request).await?;
                        $answer.map(Response::new).map_err(|status| admin.explain(status))
                    })
                }
                handle(self, request).await
            })*
        }
    };
}

calls! {
    |caller, asked|
    create_project(CreateProjectRequest) -> CreateProjectResponse: projects::create_project(&caller, asked).await;
    list_projects(ListProjectsRequest) -> ListProjectsResponse: projects::list_projects(&caller);
    create_environment(CreateEnvironmentRequest) -> CreateEnvironmentResponse:
        projects::create_environment(&caller, asked).await;
    create_key(CreateKeyRequest) -> CreateKeyResponse:
        keys::create_key(&caller, asked, keys::KeyOptions::default()).await.map(|issued| CreateKeyResponse { key: issued.key });
    create_bound_key(CreateBoundKeyRequest) -> CreateBoundKeyResponse:
        targets::create_bound_key(&caller, asked).await;
    get_payload(GetPayloadRequest) -> meridian_proto::config::GetConfigResponse:
        targets::get_payload(&caller, asked).await;
    list_keys(ListKeysRequest) -> ListKeysResponse: keys::list_keys(&caller, &asked);
    list_key_targets(ListKeysRequest) -> ListKeyTargetsResponse: keys::list_key_targets(&caller, &asked);
    revoke_key(RevokeKeyRequest) -> RevokeKeyResponse: keys::revoke_key(&caller, asked).await;
    rotate_key(RotateKeyRequest) -> RotateKeyResponse: keys::rotate_key(&caller, asked).await;
    who_am_i(WhoAmIRequest) -> WhoAmIResponse: Ok(operators::who_am_i(&caller));
    create_operator(CreateOperatorRequest) -> CreateOperatorResponse:
        operators::create_operator(&caller, asked, operators::Terms::default()).await;
    list_operators(ListOperatorsRequest) -> ListOperatorsResponse: operators::list_operators(&caller);
    revoke_operator(RevokeOperatorRequest) -> RevokeOperatorResponse: operators::revoke_operator(&caller, asked).await;
    rotate_operator(RotateOperatorRequest) -> RotateOperatorResponse: operators::rotate_operator(&caller, asked).await;
    get_last_use(GetLastUseRequest) -> GetLastUseResponse: last_use::get_last_use(&caller, asked).await;
    list_expired(ListExpiredRequest) -> ListExpiredResponse: expired::list_expired(&caller, &asked);
    reinstate(ReinstateRequest) -> ReinstateResponse: expired::reinstate(&caller, asked).await;
    set_limit(SetLimitRequest) -> SetLimitResponse: quotas::set_limit(&caller, asked).await;
    list_limits(ListLimitsRequest) -> ListLimitsResponse: quotas::list_limits(&caller);
    publish(PublishRequest) -> PublishResponse: writes::publish(&caller, asked).await;
    list_releases(ListReleasesRequest) -> ListReleasesResponse: releases::list_releases(&caller, &asked);
    get_release(GetReleaseRequest) -> GetReleaseResponse: releases::get_release(&caller, asked).await;
    set_rollout_policy(SetRolloutPolicyRequest) -> SetRolloutPolicyResponse:
        rollout::policy::set_rollout_policy(&caller, asked).await;
    use_rollout_policy(UseRolloutPolicyRequest) -> UseRolloutPolicyResponse:
        rollout::policy::use_rollout_policy(&caller, asked).await;
    list_rollouts(ListRolloutsRequest) -> ListRolloutsResponse:
        rollout::list::list_rollouts(&caller, &asked, Default::default()).await.map(|listed| listed.base.unwrap_or_default());
    change_rollout(ChangeRolloutRequest) -> ChangeRolloutResponse: rollout::change_rollout(&caller, asked).await;
    list_objects(ListObjectsRequest) -> ListObjectsResponse: objects::list_objects(&caller, asked).await;
    get_objects(GetObjectsRequest) -> GetObjectsResponse: objects::get_objects(&caller, asked).await;
    list_references(ListReferencesRequest) -> ListReferencesResponse: objects::list_references(&caller, asked).await;
    list_id_lists(ListIdListsRequest) -> ListIdListsResponse: id_lists::list_id_lists(&caller, &asked).await;
    get_id_list(GetIdListRequest) -> BoxStream<'static, Result<IdListPart, Status>>:
        id_lists::get_id_list(&caller, &asked).await;
    get_outcome(GetOutcomeRequest) -> GetOutcomeResponse: outcome::get_outcome(&caller, &asked).await;
    cluster_status(ClusterStatusRequest) -> ClusterStatusResponse: Ok(cluster::cluster_status(&caller).await);
    get_service_levels(GetServiceLevelsRequest) -> GetServiceLevelsResponse: Ok(cluster::service_levels(&caller).await);
    change_members(ChangeMembersRequest) -> ChangeMembersResponse: members::change_members(&caller, asked).await;
    transfer_leader(TransferLeaderRequest) -> TransferLeaderResponse: members::transfer_leader(&caller, &asked).await;
    drain(DrainRequest) -> DrainResponse: fleet::drain(&caller, asked).await;
    get_placement(GetPlacementRequest) -> GetPlacementResponse: fleet::get_placement(&caller);
    set_placement(SetPlacementRequest) -> SetPlacementResponse: fleet::set_placement(&caller, asked).await;
    list_events(ListEventsRequest) -> ListEventsResponse: fleet::list_events(&caller, &asked);
    tail_events(TailEventsRequest) -> BoxStream<'static, Result<TailEventsResponse, Status>>:
        events::tail_events(caller, asked).await;
    hold_drill(HoldDrillRequest) -> HoldDrillResponse: drill::hold_drill(&caller, asked).await;
    list_audit(ListAuditRequest) -> ListAuditResponse: audit::list_audit(&caller, &asked);
    verify_audit(VerifyAuditRequest) -> VerifyAuditResponse: audit::verify_audit(&caller, &asked).await;
    backup(BackupRequest) -> BoxStream<'static, Result<BackupPart, Status>>: backup::backup(caller).await;
}
