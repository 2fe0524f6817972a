//! The permission that each admin call needs.
//!
//! A call without an entry does not compile, because [`Admin::admit`](super::Admin::admit) consults this
//! table.

use meridian_model::Name;
use meridian_model::credential::Role::{self, Admin, Publisher, Reader};
use meridian_proto::admin::*;

/// A role and its scope.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Need<'a> {
    /// In the token's own scope. The handler filters its response by that scope.
    Somewhere(Role),
    Project(Role, &'a str),
    /// In each of these projects, or in the whole cluster if the list is empty.
    Projects(Role, &'a [String]),
    /// In the project of the SDK key with this id.
    OfKey(Role, &'a str),
    /// In the scope of the token with this id. A reader's role suffices for the caller's own token.
    OfOperator(Role, &'a str),
    Cluster(Role),
}

use Need::{Cluster, OfKey, OfOperator, Project, Projects, Somewhere};

impl Need<'_> {
    /// The one project that the request is about, if it is about one.
    pub(super) fn project(&self) -> Option<Name> {
        match self {
            Self::Project(_, project) => project.parse().ok(),
            Self::Somewhere(_)
            | Self::Projects(..)
            | Self::OfKey(..)
            | Self::OfOperator(..)
            | Self::Cluster(_) => None,
        }
    }
}

/// A request of this service.
pub(super) trait Asks {
    fn needs(&self) -> Need<'_>;
}

macro_rules! table {
    ($($request:ty => |$asked:pat_param| $need:expr;)*) => {
        $(impl Asks for $request {
            fn needs(&self) -> Need<'_> {
                let $asked = self;
                $need
            }
        })*
    };
}

table! {
    CreateProjectRequest => |_| Cluster(Admin);
    ListProjectsRequest => |_| Somewhere(Reader);
    CreateEnvironmentRequest => |asked| Project(Admin, &asked.project);

    CreateKeyRequest => |asked| Project(Admin, &asked.project);
    ListKeysRequest => |asked| in_project_or_somewhere(Reader, &asked.project, &asked.environment);
    RevokeKeyRequest => |asked| OfKey(Admin, &asked.id);
    RotateKeyRequest => |asked| OfKey(Admin, &asked.id);

    WhoAmIRequest => |_| Somewhere(Reader);
    CreateOperatorRequest => |asked| Projects(Admin, &asked.projects);
    ListOperatorsRequest => |_| Somewhere(Reader);
    GetLastUseRequest => |_| Somewhere(Reader);
    RevokeOperatorRequest => |asked| OfOperator(Admin, &asked.id);
    RotateOperatorRequest => |asked| OfOperator(Admin, &asked.id);

    // A project's quota protects the other projects, so only a cluster admin sets it. A project's admin may
    // divide it among the keys.
    SetLimitRequest => |asked| match &asked.target {
        Some(set_limit_request::Target::Key(id)) => OfKey(Admin, id),
        Some(set_limit_request::Target::Project(_)) | None => Cluster(Admin),
    };
    ListLimitsRequest => |_| Somewhere(Reader);

    // A dry run changes no state, and reviewers need it.
    PublishRequest => |asked| Project(if asked.validate_only { Reader } else { Publisher }, &asked.project);
    RollbackRequest => |asked| Project(Publisher, &asked.project);
    ListReleasesRequest => |asked| Project(Reader, &asked.project);
    GetReleaseRequest => |asked| Project(Reader, &asked.project);

    // Knowing the request id is proof enough, because only its sender has it.
    GetOutcomeRequest => |asked| Somewhere(if asked.settle { Publisher } else { Reader });

    ClusterStatusRequest => |_| Somewhere(Reader);
    GetServiceLevelsRequest => |_| Somewhere(Reader);
    GetPlacementRequest => |_| Somewhere(Reader);
    ChangeMembersRequest => |_| Cluster(Admin);
    TransferLeaderRequest => |_| Cluster(Admin);
    DrainRequest => |_| Cluster(Admin);
    SetPlacementRequest => |_| Cluster(Admin);
    ListEventsRequest => |_| Cluster(Admin);
    HoldDrillRequest => |_| Cluster(Admin);
    TailEventsRequest => |asked| Project(Reader, &asked.project);

    ListAuditRequest => |asked| in_project_or_somewhere(Reader, &asked.project, "");
    VerifyAuditRequest => |_| Cluster(Admin);
    BackupRequest => |_| Cluster(Admin);
}

fn in_project_or_somewhere<'a>(role: Role, project: &'a str, environment: &str) -> Need<'a> {
    match project.is_empty() && environment.is_empty() {
        true => Somewhere(role),
        false => Project(role, project),
    }
}
