//! The permission that each admin call needs.
//!
//! A call without an entry does not compile, because [`Admin::admit`](super::Admin::admit) consults this
//! table.

use meridian_model::Name;
use meridian_model::credential::Role::{self, Admin, Publisher, Reader};
use meridian_proto::admin::*;
use meridian_proto::admin_v2::amend_request::Amendment;
use meridian_proto::admin_v2::{
    self, AmendRequest, CompareObjectsRequest, DeleteRequest, DescribeClusterRequest, DescribeObjectsRequest,
    DescribeOperatorsRequest, DescribeRolloutsRequest, DescribeUseRequest, FinishUpgradeRequest,
    ForcePlacementRequest, GetOfferRequest, GetProgressRequest, GetProjectsRequest, HistoryRequest,
    IssueKeyRequest, IssueTokenRequest, ListDeletedRequest, ListEnvironmentsRequest, ListIssuersRequest,
    ListKeyKindsRequest, ListMirrorsRequest, ListSchemasRequest, PassCheckRequest, PurgeRequest,
    ReportLookRequest, SetIssuerRequest, SetIssuerRuleRequest, SetPolicyRequest, SignOutRequest,
    TryUserRequest, UndeleteRequest, WriteRequest,
};
use meridian_serve::auth::{self, PermissionError};

/// A role and its scope.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Permission<'a> {
    /// In the token's own scope. The handler filters its response by that scope.
    Somewhere(Role),
    /// In this project, or in some of its environments. The handler filters its response by the token's scope.
    Within(Role, &'a str),
    /// In this environment of this project.
    Environment(Role, &'a str, &'a str),
    /// A publisher of the environment who is not policy-only. Writes carry such options in many forms, so
    /// `Writes::submit` checks theirs.
    Override {
        command: &'static str,
        project: &'a str,
        environment: &'a str,
    },
    /// In all of this project.
    Project(Role, &'a str),
    /// In each of these projects and environments, or in the whole cluster if the list is empty.
    Scopes(Role, &'a [String]),
    /// In the scope of the valid or expired key or token with this id.
    OfCredential(Role, &'a str),
    /// In the scope of the token with this id. A reader's role suffices for the caller's own token.
    OfOperator(Role, &'a str),
    Cluster(Role),
}

use Permission::{
    Cluster, Environment, OfCredential, OfOperator, Override, Project, Scopes, Somewhere, Within,
};

impl Permission<'_> {
    /// Checks the role alone, because the scope depends on the request.
    fn check_role(self, operator: &auth::Operator) -> Result<(), PermissionError> {
        match self {
            Cluster(role) => operator.must_somewhere(role).or_else(|_| operator.must(role, None)),
            Somewhere(role)
            | Within(role, _)
            | Environment(role, ..)
            | Project(role, _)
            | Scopes(role, _)
            | OfCredential(role, _) => operator.must_somewhere(role),
            Override { .. } => operator.must_somewhere(Publisher),
            OfOperator(..) => operator.must_somewhere(Reader),
        }
    }

    /// The one project that the request is about, if it is about one.
    pub(super) fn project(&self) -> Option<Name> {
        let (Within(_, project)
        | Environment(_, project, _)
        | Override { project, .. }
        | Project(_, project)) = self
        else {
            return None;
        };
        project.parse().ok()
    }
}

/// A request of this service.
pub(crate) trait AdminRequest {
    fn permission(&self) -> Permission<'_>;

    /// A flood of its project does not slow such a request down.
    fn may_be_stop(&self) -> bool {
        false
    }
}

macro_rules! table {
    ($($request:ty => |$pattern:pat_param| $permission:expr $(, is_stop = $is_stop:path)?;)*) => {
        $(impl AdminRequest for $request {
            fn permission(&self) -> Permission<'_> {
                let $pattern = self;
                $permission
            }

            $(fn may_be_stop(&self) -> bool {
                $is_stop(self)
            })?
        })*

        /// Passes the permission of an encoded request to `read`, for the reference page. `None` if the table has no
        /// message of this name.
        pub fn of_encoded<T>(name: &str, bytes: &[u8], read: impl FnOnce(Permission<'_>) -> T) -> Option<T> {
            $(if stringify!($request) == name {
                return Some(read(<$request as prost::Message>::decode(bytes).ok()?.permission()));
            })*
            None
        }

        /// Refuses a token whose role suffices for no request of this method. An empty request needs the
        /// least role, except for a dry run.
        pub(super) fn check_role(operator: &auth::Operator, method: &str) -> Result<(), PermissionError> {
            if matches!(method, "Publish" | "Write" | "SetRolloutPolicy" | "SetPolicy") {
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
    GetProjectsRequest => |_| Somewhere(Reader);
    CreateEnvironmentRequest => |request| Project(Admin, &request.project);
    DeleteRequest => |request| as_for_creating(&request.project, &request.environment);
    UndeleteRequest => |request| as_for_creating(&request.project, &request.environment);
    PurgeRequest => |request| as_for_creating(&request.project, &request.environment);
    ListDeletedRequest => |_| Somewhere(Reader);

    CreateKeyRequest => |request| Environment(Admin, &request.project, &request.environment);
    CreateBoundKeyRequest => |request| request.key.as_ref().map_or(Project(Admin, ""), AdminRequest::permission);
    IssueKeyRequest => |request| request.base.as_ref().map_or(Project(Admin, ""), AdminRequest::permission);
    ListKeyKindsRequest => |request| request.base.as_ref().map_or(Somewhere(Reader), AdminRequest::permission);
    GetPayloadRequest => |request| Environment(Reader, &request.project, &request.environment);
    ListKeysRequest => |request| in_project_or_somewhere(Reader, &request.project, &request.environment);
    RevokeKeyRequest => |request| OfCredential(Admin, &request.id);
    RotateKeyRequest => |request| OfCredential(Admin, &request.id);

    WhoAmIRequest => |_| Somewhere(Reader);
    CreateOperatorRequest => |request| Scopes(Admin, &request.projects);
    IssueTokenRequest => |request| request.base.as_ref().map_or(Scopes(Admin, &[]), AdminRequest::permission);
    DescribeOperatorsRequest => |request| match &request.selection {
        Some(admin_v2::describe_operators_request::Selection::Project(project)) => Project(Admin, project),
        Some(_) | None => Somewhere(Reader),
    };
    ListOperatorsRequest => |_| Somewhere(Reader);
    GetLastUseRequest => |_| Somewhere(Reader);
    ListExpiredRequest => |_| Somewhere(Reader);
    ReinstateRequest => |request| OfCredential(Admin, &request.id);
    RevokeOperatorRequest => |request| OfOperator(Admin, &request.id);
    RotateOperatorRequest => |request| OfOperator(Admin, &request.id);

    SetIssuerRequest => |_| Cluster(Admin);
    SetIssuerRuleRequest => |_| Cluster(Admin);
    ListIssuersRequest => |_| Cluster(Admin);
    SignOutRequest => |_| Somewhere(Reader);

    // A project's quota protects the other projects, so only a cluster admin sets it. A project's admin may
    // divide it among the keys.
    SetLimitRequest => |request| match &request.target {
        Some(set_limit_request::Target::Key(id)) => OfCredential(Admin, id),
        Some(set_limit_request::Target::Project(_)) | None => Cluster(Admin),
    };
    ListLimitsRequest => |_| Somewhere(Reader);

    // A dry run changes no state, and reviewers need it.
    PublishRequest => |request| Environment(if request.validate_only { Reader } else { Publisher }, &request.project, &request.environment);
    WriteRequest => |request| {
        let is_dry_run = request.options.as_ref().is_some_and(|options| options.mode() != admin_v2::Mode::Unspecified);
        let writer = if matches!(request.what, Some(admin_v2::write_request::What::Reconciliation(_))) { Admin } else { Publisher };
        Environment(if is_dry_run { Reader } else { writer }, &request.project, &request.environment)
    }, is_stop = super::v2::write::is_stop;
    HistoryRequest => |request| Environment(Reader, &request.project, &request.environment);
    ListEnvironmentsRequest => |request| in_project_or_somewhere(Reader, &request.project, &request.environment);
    AmendRequest => |AmendRequest { project, environment, amendment, .. }| match amendment {
        Some(Amendment::SetLargeDocuments(_)) => Environment(Admin, project, environment),
        Some(Amendment::SetKeptReleases(_) | Amendment::SetApprovals(_)) => Environment(Admin, project, environment),
        Some(Amendment::AddMirror(_) | Amendment::RemoveMirror(_)) => Environment(Admin, project, environment),
        Some(Amendment::PauseMirror(_)) => Override { command: "`mirror pause`", project, environment },
        Some(Amendment::ResumeMirror(_)) => Override { command: "`mirror resume`", project, environment },
        Some(Amendment::RemovePins(_)) => Override { command: "`pin remove`", project, environment },
        Some(_) | None => Environment(Publisher, project, environment),
    };
    ListMirrorsRequest => |request| in_project_or_somewhere(Reader, &request.project, &request.environment);
    ReportLookRequest => |request| Environment(Publisher, &request.project, &request.environment);
    FinishUpgradeRequest => |_| Cluster(Admin);
    ListReleasesRequest => |request| Environment(Reader, &request.project, &request.environment);
    GetReleaseRequest => |request| Environment(Reader, &request.project, &request.environment);

    SetRolloutPolicyRequest => |request| if request.validate_only { Somewhere(Reader) } else { Cluster(Admin) };
    UseRolloutPolicyRequest => |request| Environment(Admin, &request.project, &request.environment);
    ListRolloutsRequest => |request| in_project_or_somewhere(Reader, &request.project, &request.environment);
    SetPolicyRequest => |request| request.base.as_ref().map_or(Cluster(Admin), AdminRequest::permission);
    DescribeRolloutsRequest => |request| request.base.as_ref().map_or(Somewhere(Reader), AdminRequest::permission);
    PassCheckRequest => |request| Environment(Publisher, &request.project, &request.environment);
    ChangeRolloutRequest => |request @ ChangeRolloutRequest { project, environment, .. }| match request.action() {
        change_rollout_request::Action::Advance => Override { command: "`rollout advance`", project, environment },
        _ => Environment(Publisher, project, environment),
    };

    ListObjectsRequest => |request| Environment(Reader, &request.project, &request.environment);
    DescribeObjectsRequest => |request| request.base.as_ref().map_or(Project(Reader, ""), AdminRequest::permission);
    // The handler checks the destination.
    CompareObjectsRequest => |request| Environment(Reader, &request.project, &request.environment);
    ListSchemasRequest => |request| Environment(Reader, &request.project, &request.environment);
    DescribeUseRequest => |request| Environment(Reader, &request.project, &request.environment);
    TryUserRequest => |request| Environment(Reader, &request.project, &request.environment);
    GetObjectsRequest => |request| Environment(Reader, &request.project, &request.environment);
    ListReferencesRequest => |request| Environment(Reader, &request.project, &request.environment);

    GetOfferRequest => |request| Environment(Admin, &request.project, &request.environment);

    ListIdListsRequest => |request| Environment(Reader, &request.project, &request.environment);
    GetIdListRequest => |request| Environment(Reader, &request.project, &request.environment);

    // Knowing the request id is proof enough, because only its sender has it.
    GetOutcomeRequest => |request| Somewhere(if request.settle { Publisher } else { Reader });

    ClusterStatusRequest => |_| Somewhere(Reader);
    DescribeClusterRequest => |_| Somewhere(Reader);
    GetServiceLevelsRequest => |_| Somewhere(Reader);
    GetPlacementRequest => |_| Somewhere(Reader);
    ChangeMembersRequest => |_| Cluster(Admin);
    TransferLeaderRequest => |_| Cluster(Admin);
    DrainRequest => |_| Cluster(Admin);
    SetPlacementRequest => |_| Cluster(Admin);
    ForcePlacementRequest => |_| Cluster(Admin);
    ListEventsRequest => |_| Cluster(Admin);
    HoldDrillRequest => |_| Cluster(Admin);
    TailEventsRequest => |request| Within(Reader, &request.project);

    ListAuditRequest => |request| in_project_or_somewhere(Reader, &request.project, "");
    VerifyAuditRequest => |_| Cluster(Admin);
    BackupRequest => |_| Cluster(Admin);
    GetProgressRequest => |_| Cluster(Admin);
}

/// An empty request needs the lesser of the two, as [`check_role`] expects.
fn as_for_creating<'a>(project: &'a str, environment: &str) -> Permission<'a> {
    if environment.is_empty() && !project.is_empty() { Cluster(Admin) } else { Project(Admin, project) }
}

fn in_project_or_somewhere<'a>(role: Role, project: &'a str, environment: &'a str) -> Permission<'a> {
    match (project, environment) {
        ("", "") => Somewhere(role),
        (project, "") => Within(role, project),
        (project, environment) => Environment(role, project, environment),
    }
}
