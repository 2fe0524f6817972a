//! `meridian.admin.v2.AdminService`: the calls whose messages can grow.

use meridian_proto::admin_v2::admin_service_server::AdminService;
use meridian_proto::admin_v2::*;
use tonic::{Request, Response, Status};

use super::caller::Caller;
use super::{Admin, Call, fleet, keys, metadata, rollout};
use crate::status;

pub(crate) mod activity;
mod changes;
mod cluster;
mod compare;
mod deletions;
mod environments;
mod history;
mod in_use;
pub(super) mod issuers;
mod mirrors;
mod moment;
mod objects;
mod offers;
mod projects;
pub(crate) mod queue;
mod schemas;
pub(super) mod tokens;
mod try_user;
mod unstoppable;
mod unused;
mod wire;
pub(crate) mod write;

/// Implements the service as the released one is. Each call first refuses a request that needs a newer node.
macro_rules! calls {
    ($($call:ident($request:ty) -> $response:ty: $handler:path;)*) => {
        #[tonic::async_trait]
        impl AdminService for Admin {
            $(async fn $call(&self, request: Request<$request>) -> Result<Response<$response>, Status> {
                fn handle(admin: &Admin, request: Request<$request>) -> Call<'_, $response> {
                    Box::pin(async move {
                        check_revision(request.get_ref().needs)?;
                        metadata::refuse_options(request.metadata())?;
                        let (caller, asked) = admin.admit(request).await?;
                        $handler(&caller, asked).await.map(Response::new).map_err(|status| admin.explain(status))
                    })
                }
                handle(self, request).await
            })*
        }
    };
}

calls! {
    write(WriteRequest) -> WriteResponse: write::write;
    history(HistoryRequest) -> HistoryResponse: history::history;
    describe_objects(DescribeObjectsRequest) -> DescribeObjectsResponse: objects::describe_objects;
    compare_objects(CompareObjectsRequest) -> CompareObjectsResponse: compare::compare_objects;
    list_schemas(ListSchemasRequest) -> ListSchemasResponse: schemas::list_schemas;
    describe_use(DescribeUseRequest) -> DescribeUseResponse: unused::describe_use;
    try_user(TryUserRequest) -> TryUserResponse: try_user::try_user;
    get_projects(GetProjectsRequest) -> GetProjectsResponse: projects::get_projects;
    list_environments(ListEnvironmentsRequest) -> ListEnvironmentsResponse: environments::list_environments;
    amend(AmendRequest) -> AmendResponse: environments::amend;
    list_mirrors(ListMirrorsRequest) -> ListMirrorsResponse: mirrors::list_mirrors;
    report_look(ReportLookRequest) -> ReportLookResponse: mirrors::report_look;
    finish_upgrade(FinishUpgradeRequest) -> FinishUpgradeResponse: finish_upgrade;
    describe_cluster(DescribeClusterRequest) -> DescribeClusterResponse: cluster::describe_cluster;
    get_offer(GetOfferRequest) -> GetOfferResponse: offers::get_offer;
    get_progress(GetProgressRequest) -> GetProgressResponse: get_progress;
    force_placement(ForcePlacementRequest) -> ForcePlacementResponse: fleet::force_placement;
    set_policy(SetPolicyRequest) -> SetPolicyResponse: rollout::policy::set_policy;
    describe_rollouts(DescribeRolloutsRequest) -> DescribeRolloutsResponse: rollout::list::describe_rollouts;
    pass_check(PassCheckRequest) -> PassCheckResponse: rollout::pass_check;
    issue_key(IssueKeyRequest) -> IssueKeyResponse: keys::issue_key;
    list_key_kinds(ListKeyKindsRequest) -> ListKeyKindsResponse: keys::list_key_kinds;
    issue_token(IssueTokenRequest) -> IssueTokenResponse: tokens::issue_token;
    describe_operators(DescribeOperatorsRequest) -> DescribeOperatorsResponse: tokens::describe_operators;
    delete(DeleteRequest) -> DeleteResponse: deletions::delete;
    undelete(UndeleteRequest) -> UndeleteResponse: deletions::undelete;
    purge(PurgeRequest) -> PurgeResponse: deletions::purge;
    list_deleted(ListDeletedRequest) -> ListDeletedResponse: deletions::list_deleted;
    set_issuer(SetIssuerRequest) -> SetIssuerResponse: issuers::set_issuer;
    set_issuer_rule(SetIssuerRuleRequest) -> SetIssuerRuleResponse: issuers::set_issuer_rule;
    list_issuers(ListIssuersRequest) -> ListIssuersResponse: issuers::list_issuers;
    sign_out(SignOutRequest) -> SignOutResponse: issuers::sign_out;
}

pub(super) fn check_revision(needs: u32) -> Result<(), Status> {
    if needs <= REVISION {
        return Ok(());
    }
    Err(Status::unimplemented(format!(
        "the request needs revision {needs} of the admin contract, and this node has {REVISION}: upgrade the node"
    )))
}

async fn get_progress(caller: &Caller, _: GetProgressRequest) -> Result<GetProgressResponse, Status> {
    let mut response = GetProgressResponse::default();
    response.bytes = caller.handle().progress_bytes();
    Ok(response)
}

async fn finish_upgrade(caller: &Caller, _: FinishUpgradeRequest) -> Result<FinishUpgradeResponse, Status> {
    caller.check_leader()?;
    caller.barrier().await?;
    let state_version = || caller.handle().catalog().view().directory.state_version();
    let mut response = FinishUpgradeResponse::default();
    response.state_version_before = state_version();
    caller.handle().raise_state_version(caller.time_left()).await.map_err(status::of_step)?;
    response.state_version = state_version();
    Ok(response)
}
