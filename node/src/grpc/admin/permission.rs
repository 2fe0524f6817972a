//! The permission that each admin call needs.
//!
//! A call without an entry does not compile, because [`Admin::admit`](super::Admin::admit) consults this
//! table.

use meridian_model::Name;
use meridian_model::credential::Role::{self, Admin, Publisher, Reader};
use meridian_proto::admin::*;
use meridian_proto::admin_v2::{
    self, AmendRequest, DeleteRequest, DescribeRolloutsRequest, FinishUpgradeRequest, ForcePlacementRequest,
    HistoryRequest, IssueKeyRequest, ListDeletedRequest, ListEnvironmentsRequest, ListKeyKindsRequest,
    PassCheckRequest, PurgeRequest, SetPolicyRequest, UndeleteRequest, WriteRequest,
};

use crate::auth::{self, PermissionError};

/// The calls that carry megabytes.
pub(super) const UPLOADS: &[&str] = &["Publish", "ChangeIdList", "ChangeObjects", "Write"];

/// A role and its scope.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Permission<'a> {
    /// In the token's own scope. The handler filters its response by that scope.
    Somewhere(Role),
    Project(Role, &'a str),
    /// In each of these projects, or in the whole cluster if the list is empty.
    Projects(Role, &'a [String]),
    /// In the scope of the valid or expired key or token with this id.
    OfCredential(Role, &'a str),
    /// In the scope of the token with this id. A reader's role suffices for the caller's own token.
    OfOperator(Role, &'a str),
    Cluster(Role),
}

use Permission::{Cluster, OfCredential, OfOperator, Project, Projects, Somewhere};

impl Permission<'_> {
    /// Checks the role alone, because the scope depends on the request.
    fn check_role(self, operator: &auth::Operator) -> Result<(), PermissionError> {
        match self {
            Cluster(role) => operator.must_somewhere(role).or_else(|_| operator.must(role, None)),
            Somewhere(role) | Project(role, _) | Projects(role, _) | OfCredential(role, _) => {
                operator.must_somewhere(role)
            }
            OfOperator(..) => operator.must_somewhere(Reader),
        }
    }

    /// The one project that the request is about, if it is about one.
    pub(super) fn project(&self) -> Option<Name> {
        let Self::Project(_, project) = self else { return None };
        project.parse().ok()
    }
}

/// A request of this service.
pub(crate) trait AdminRequest {
    fn permission(&self) -> Permission<'_>;
}

macro_rules! table {
    ($($request:ty => |$pattern:pat_param| $permission:expr;)*) => {
        $(impl AdminRequest for $request {
            fn permission(&self) -> Permission<'_> {
                let $pattern = self;
                $permission
            }
        })*

        /// Refuses a token whose role suffices for no request of this method. An empty request needs the
        /// least role, except for a dry run.
        pub(super) fn check_role(operator: &auth::Operator, method: &str) -> Result<(), PermissionError> {
            if matches!(method, "Publish" | "ChangeObjects" | "Write" | "SetRolloutPolicy" | "SetPolicy") {
                return operator.must_somewhere(Reader);
            }
            $(if stringify!($request).strip_suffix("Request") == Some(method) {
                return <$request>::default().permission().check_role(operator);
            })*
            operator.must_somewhere(Reader)
        }
    };
}

table! {
    CreateProjectRequest => |_| Cluster(Admin);
    ListProjectsRequest => |_| Somewhere(Reader);
    CreateEnvironmentRequest => |request| Project(Admin, &request.project);
    DeleteRequest => |request| as_for_creating(&request.project, &request.environment);
    UndeleteRequest => |request| as_for_creating(&request.project, &request.environment);
    PurgeRequest => |request| as_for_creating(&request.project, &request.environment);
    ListDeletedRequest => |_| Somewhere(Reader);

    CreateKeyRequest => |request| Project(Admin, &request.project);
    CreateBoundKeyRequest => |request| Project(Admin, request.key.as_ref().map_or("", |key| &key.project));
    IssueKeyRequest => |request| Project(Admin, request.base.as_ref().map_or("", |key| &key.project));
    ListKeyKindsRequest => |request| request.base.as_ref().map_or(Somewhere(Reader), AdminRequest::permission);
    GetPayloadRequest => |request| Project(Reader, &request.project);
    ListKeysRequest => |request| in_project_or_somewhere(Reader, &request.project, &request.environment);
    RevokeKeyRequest => |request| OfCredential(Admin, &request.id);
    RotateKeyRequest => |request| OfCredential(Admin, &request.id);

    WhoAmIRequest => |_| Somewhere(Reader);
    CreateOperatorRequest => |request| Projects(Admin, &request.projects);
    ListOperatorsRequest => |_| Somewhere(Reader);
    GetLastUseRequest => |_| Somewhere(Reader);
    ListExpiredRequest => |_| Somewhere(Reader);
    ReinstateRequest => |request| OfCredential(Admin, &request.id);
    RevokeOperatorRequest => |request| OfOperator(Admin, &request.id);
    RotateOperatorRequest => |request| OfOperator(Admin, &request.id);

    // A project's quota protects the other projects, so only a cluster admin sets it. A project's admin may
    // divide it among the keys.
    SetLimitRequest => |request| match &request.target {
        Some(set_limit_request::Target::Key(id)) => OfCredential(Admin, id),
        Some(set_limit_request::Target::Project(_)) | None => Cluster(Admin),
    };
    ListLimitsRequest => |_| Somewhere(Reader);

    // A dry run changes no state, and reviewers need it.
    PublishRequest => |request| Project(if request.validate_only { Reader } else { Publisher }, &request.project);
    WriteRequest => |request| {
        let is_dry_run = request.options.as_ref().is_some_and(|options| options.mode() != admin_v2::Mode::Unspecified);
        Project(if is_dry_run { Reader } else { Publisher }, &request.project)
    };
    HistoryRequest => |request| Project(Reader, &request.project);
    ListEnvironmentsRequest => |request| in_project_or_somewhere(Reader, &request.project, &request.environment);
    AmendRequest => |request| {
        let sets_mode = matches!(request.amendment, Some(admin_v2::amend_request::Amendment::SetPinMode(_)));
        Project(if sets_mode { Admin } else { Publisher }, &request.project)
    };
    FinishUpgradeRequest => |_| Cluster(Admin);
    RollbackRequest => |request| Project(Publisher, &request.project);
    ListReleasesRequest => |request| Project(Reader, &request.project);
    GetReleaseRequest => |request| Project(Reader, &request.project);

    SetRolloutPolicyRequest => |request| if request.validate_only { Somewhere(Reader) } else { Cluster(Admin) };
    UseRolloutPolicyRequest => |request| Project(Admin, &request.project);
    ListRolloutsRequest => |request| in_project_or_somewhere(Reader, &request.project, &request.environment);
    SetPolicyRequest => |request| request.base.as_ref().map_or(Cluster(Admin), AdminRequest::permission);
    DescribeRolloutsRequest => |request| request.base.as_ref().map_or(Somewhere(Reader), AdminRequest::permission);
    PassCheckRequest => |request| Project(Publisher, &request.project);
    ChangeRolloutRequest => |request| Project(Publisher, &request.project);

    ListObjectsRequest => |request| Project(Reader, &request.project);
    GetObjectsRequest => |request| Project(Reader, &request.project);
    ListReferencesRequest => |request| Project(Reader, &request.project);
    ChangeObjectsRequest => |request| Project(if request.validate_only { Reader } else { Publisher }, &request.project);

    ChangeIdListRequest => |request| Project(Publisher, &request.project);
    DeleteIdListRequest => |request| Project(Publisher, &request.project);
    ListIdListsRequest => |request| Project(Reader, &request.project);
    GetIdListRequest => |request| Project(Reader, &request.project);

    // Knowing the request id is proof enough, because only its sender has it.
    GetOutcomeRequest => |request| Somewhere(if request.settle { Publisher } else { Reader });

    ClusterStatusRequest => |_| Somewhere(Reader);
    admin_v2::DescribeClusterRequest => |_| Somewhere(Reader);
    GetServiceLevelsRequest => |_| Somewhere(Reader);
    GetPlacementRequest => |_| Somewhere(Reader);
    ChangeMembersRequest => |_| Cluster(Admin);
    TransferLeaderRequest => |_| Cluster(Admin);
    DrainRequest => |_| Cluster(Admin);
    SetPlacementRequest => |_| Cluster(Admin);
    ForcePlacementRequest => |_| Cluster(Admin);
    ListEventsRequest => |_| Cluster(Admin);
    HoldDrillRequest => |_| Cluster(Admin);
    TailEventsRequest => |request| Project(Reader, &request.project);

    ListAuditRequest => |request| in_project_or_somewhere(Reader, &request.project, "");
    VerifyAuditRequest => |_| Cluster(Admin);
    BackupRequest => |_| Cluster(Admin);
}

/// An empty request needs the lesser of the two, as [`check_role`] expects.
fn as_for_creating<'a>(project: &'a str, environment: &str) -> Permission<'a> {
    if environment.is_empty() && !project.is_empty() { Cluster(Admin) } else { Project(Admin, project) }
}

fn in_project_or_somewhere<'a>(role: Role, project: &'a str, environment: &str) -> Permission<'a> {
    match project.is_empty() && environment.is_empty() {
        true => Somewhere(role),
        false => Project(role, project),
    }
}
