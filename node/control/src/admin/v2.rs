//! `meridian.admin.v2.AdminService`: the calls whose messages can grow.

use meridian_proto::admin_v2::admin_service_server::AdminService;
use meridian_proto::admin_v2::*;
use tonic::{Request, Response, Status};

use super::Admin;
use super::caller::Caller;
use crate::status;

mod cluster;
mod compare;
mod deletions;
mod environments;
mod history;
mod in_use;
pub(super) mod issuers;
mod mirrors;
mod objects;
mod projects;
pub(super) mod tokens;
mod trial;
mod wire;
mod write;

/// Implements the service as the released one is. Each call first refuses a request that needs a newer node.
macro_rules! calls {
    ($($call:ident($request:ty) -> $response:ty;)*) => {
        #[tonic::async_trait]
        impl AdminService for Admin {
            $(async fn $call(&self, request: Request<$request>) -> Result<Response<$response>, Status> {
                check_revision(request.get_ref().needs)?;
                let (caller, asked) = self.admit(request).await?;
                caller.$call(asked).await.map(Response::new)
            })*
        }
    };
}

calls! {
    write(WriteRequest) -> WriteResponse;
    history(HistoryRequest) -> HistoryResponse;
    describe_objects(DescribeObjectsRequest) -> DescribeObjectsResponse;
    compare_objects(CompareObjectsRequest) -> CompareObjectsResponse;
    try_user(TryUserRequest) -> TryUserResponse;
    get_projects(GetProjectsRequest) -> GetProjectsResponse;
    list_environments(ListEnvironmentsRequest) -> ListEnvironmentsResponse;
    amend(AmendRequest) -> AmendResponse;
    list_mirrors(ListMirrorsRequest) -> ListMirrorsResponse;
    report_look(ReportLookRequest) -> ReportLookResponse;
    finish_upgrade(FinishUpgradeRequest) -> FinishUpgradeResponse;
    describe_cluster(DescribeClusterRequest) -> DescribeClusterResponse;
    force_placement(ForcePlacementRequest) -> ForcePlacementResponse;
    set_policy(SetPolicyRequest) -> SetPolicyResponse;
    describe_rollouts(DescribeRolloutsRequest) -> DescribeRolloutsResponse;
    pass_check(PassCheckRequest) -> PassCheckResponse;
    issue_key(IssueKeyRequest) -> IssueKeyResponse;
    list_key_kinds(ListKeyKindsRequest) -> ListKeyKindsResponse;
    issue_token(IssueTokenRequest) -> IssueTokenResponse;
    describe_operators(DescribeOperatorsRequest) -> DescribeOperatorsResponse;
    delete(DeleteRequest) -> DeleteResponse;
    undelete(UndeleteRequest) -> UndeleteResponse;
    purge(PurgeRequest) -> PurgeResponse;
    list_deleted(ListDeletedRequest) -> ListDeletedResponse;
    set_issuer(SetIssuerRequest) -> SetIssuerResponse;
    set_issuer_rule(SetIssuerRuleRequest) -> SetIssuerRuleResponse;
    list_issuers(ListIssuersRequest) -> ListIssuersResponse;
    sign_out(SignOutRequest) -> SignOutResponse;
}

pub(super) fn check_revision(needs: u32) -> Result<(), Status> {
    if needs <= REVISION {
        return Ok(());
    }
    Err(Status::unimplemented(format!(
        "the request needs revision {needs} of the admin contract, and this node has {REVISION}: upgrade the node"
    )))
}

impl Caller {
    async fn finish_upgrade(&self, _: FinishUpgradeRequest) -> Result<FinishUpgradeResponse, Status> {
        self.check_leader()?;
        self.handle().barrier(self.time_left()).await.map_err(|error| status::barrier(&error))?;
        let state_version = || self.handle().catalog().view().directory.state_version();
        let mut response = FinishUpgradeResponse::default();
        response.state_version_before = state_version();
        let raised = self.handle().raise_state_version(self.time_left()).await;
        // Only an unknown outcome names the request id, and a raise has none.
        raised.map_err(|error| status::propose(&error, meridian_model::RequestId([0; 16])))?;
        response.state_version = state_version();
        Ok(response)
    }
}
