//! Authorization: every admin call, config read and edge call with every kind of token.

use futures::future::BoxFuture;
use meridian_proto::admin::admin_service_client::AdminServiceClient;
use meridian_proto::admin::*;
use meridian_proto::config::Format;
use meridian_proto::relay::relay_service_client::RelayServiceClient;
use meridian_proto::relay::{FollowRequest, ProveRequest};
use prost::Message as _;
use tonic::transport::Channel;
use tonic::{Code, Status};

use crate::client::*;
use crate::node::{Node, bearing, operator, publish};

/// The scope in which a call needs its role.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Scope {
    /// Any scope.
    Any,
    /// In project `shop`.
    Shop,
    /// In the whole cluster.
    Cluster,
}

type Call = Box<dyn Fn(AdminServiceClient<Channel>, String) -> BoxFuture<'static, Result<(), Status>>>;

/// One call, and what it needs.
struct Row {
    name: &'static str,
    role: Role,
    scope: Scope,
    call: Call,
}

macro_rules! row {
    ($name:literal $method:ident $role:ident $scope:ident $message:expr) => {{
        let message = $message;
        Row {
            name: $name,
            role: Role::$role,
            scope: Scope::$scope,
            call: Box::new(move |mut admin, token| {
                let request = bearing(message.clone(), &token);
                Box::pin(async move { admin.$method(request).await.map(drop) })
            }),
        }
    }};
}

/// Every admin call. Changes have an invalid request id, so that they fail after authorization.
fn table(key_id: &str, operator_id: &str) -> Vec<Row> {
    let id = || "none".to_owned();
    let (key, token) = (|| key_id.to_owned(), || operator_id.to_owned());
    let limit = |target| SetLimitRequest { target: Some(target), quota: None, request_id: id() };
    vec![
        row!("CreateProject" create_project Admin Cluster CreateProjectRequest { project: shop(), request_id: id() }),
        row!("ListProjects" list_projects Reader Any ListProjectsRequest {}),
        row!("CreateEnvironment" create_environment Admin Shop CreateEnvironmentRequest {
            project: shop(), environment: live(), request_id: id(),
        }),
        row!("CreateKey" create_key Admin Shop CreateKeyRequest {
            project: shop(), environment: live(), request_id: id(), ..Default::default()
        }),
        row!("CreateBoundKey" create_bound_key Admin Shop CreateBoundKeyRequest {
            key: Some(CreateKeyRequest { project: shop(), ..Default::default() }), targets: Vec::new(),
        }),
        row!("GetPayload" get_payload Reader Shop GetPayloadRequest { project: shop(), ..Default::default() }),
        row!("ListKeys" list_keys Reader Any ListKeysRequest::default()),
        row!("ListKeys" list_keys Reader Shop ListKeysRequest { project: shop(), environment: live() }),
        row!("ListKeyTargets" list_key_targets Reader Shop ListKeysRequest { project: shop(), environment: live() }),
        row!("RevokeKey" revoke_key Admin Shop RevokeKeyRequest { id: key(), request_id: id() }),
        row!("RotateKey" rotate_key Admin Shop RotateKeyRequest {
            id: key(), request_id: id(), ..Default::default()
        }),
        row!("WhoAmI" who_am_i Reader Any WhoAmIRequest {}),
        row!("CreateOperator" create_operator Admin Shop CreateOperatorRequest {
            projects: vec![shop()], request_id: id(), ..Default::default()
        }),
        row!("CreateOperator" create_operator Admin Cluster CreateOperatorRequest {
            request_id: id(), ..Default::default()
        }),
        row!("CreateOperator" create_operator Admin Cluster CreateOperatorRequest {
            projects: vec![shop(), "blog".to_owned()], request_id: id(), ..Default::default()
        }),
        row!("ListOperators" list_operators Reader Any ListOperatorsRequest {}),
        row!("GetLastUse" get_last_use Reader Any GetLastUseRequest::default()),
        row!("ListExpired" list_expired Reader Any ListExpiredRequest::default()),
        row!("Reinstate" reinstate Admin Shop ReinstateRequest { id: key(), valid_for_ms: None, request_id: id() }),
        row!("RevokeOperator" revoke_operator Admin Shop RevokeOperatorRequest { id: token(), request_id: id() }),
        row!("RotateOperator" rotate_operator Admin Shop RotateOperatorRequest {
            id: token(), request_id: id(), ..Default::default()
        }),
        // The caller's own token.
        row!("RotateOperator" rotate_operator Reader Any RotateOperatorRequest {
            request_id: id(), ..Default::default()
        }),
        row!("SetLimit" set_limit Admin Cluster limit(set_limit_request::Target::Project(shop()))),
        row!("SetLimit" set_limit Admin Shop limit(set_limit_request::Target::Key(key()))),
        row!("ListLimits" list_limits Reader Any ListLimitsRequest {}),
        row!("Publish" publish Publisher Shop PublishRequest { request_id: id(), ..publish(Format::Json, "1") }),
        row!("Publish" publish Reader Shop PublishRequest {
            request_id: id(), validate_only: true, ..publish(Format::Json, "1")
        }),
        row!("ListReleases" list_releases Reader Shop ListReleasesRequest {
            project: shop(), environment: live(), ..Default::default()
        }),
        row!("GetRelease" get_release Reader Shop GetReleaseRequest {
            project: shop(), environment: live(), version: 9,
        }),
        row!("Rollback" rollback Publisher Shop RollbackRequest {
            project: shop(), environment: live(), request_id: id(), ..Default::default()
        }),
        row!("SetRolloutPolicy" set_rollout_policy Admin Cluster SetRolloutPolicyRequest::default()),
        row!("SetRolloutPolicy" set_rollout_policy Reader Any SetRolloutPolicyRequest {
            validate_only: true, ..Default::default()
        }),
        row!("UseRolloutPolicy" use_rollout_policy Admin Shop UseRolloutPolicyRequest {
            project: shop(), ..Default::default()
        }),
        row!("ListRollouts" list_rollouts Reader Any ListRolloutsRequest::default()),
        row!("ListRollouts" list_rollouts Reader Shop ListRolloutsRequest { project: shop(), ..Default::default() }),
        row!("ChangeRollout" change_rollout Publisher Shop ChangeRolloutRequest { project: shop(), ..Default::default() }),
        row!("ListObjects" list_objects Reader Shop ListObjectsRequest { project: shop(), ..Default::default() }),
        row!("GetObjects" get_objects Reader Shop GetObjectsRequest { project: shop(), ..Default::default() }),
        row!("ListReferences" list_references Reader Shop ListReferencesRequest { project: shop(), ..Default::default() }),
        row!("ChangeObjects" change_objects Publisher Shop ChangeObjectsRequest { project: shop(), ..Default::default() }),
        row!("ChangeObjects" change_objects Reader Shop ChangeObjectsRequest {
            project: shop(), validate_only: true, ..Default::default()
        }),
        row!("ChangeIdList" change_id_list Publisher Shop ChangeIdListRequest { project: shop(), ..Default::default() }),
        row!("DeleteIdList" delete_id_list Publisher Shop DeleteIdListRequest { project: shop(), ..Default::default() }),
        row!("ListIdLists" list_id_lists Reader Shop ListIdListsRequest { project: shop(), environment: live() }),
        row!("GetIdList" get_id_list Reader Shop GetIdListRequest { project: shop(), ..Default::default() }),
        row!("GetOutcome" get_outcome Reader Any GetOutcomeRequest { request_id: id(), settle: false }),
        row!("GetOutcome" get_outcome Publisher Any GetOutcomeRequest { request_id: id(), settle: true }),
        row!("ClusterStatus" cluster_status Reader Any ClusterStatusRequest {}),
        row!("GetServiceLevels" get_service_levels Reader Any GetServiceLevelsRequest {}),
        row!("ChangeMembers" change_members Admin Cluster ChangeMembersRequest::default()),
        row!("TransferLeader" transfer_leader Admin Cluster TransferLeaderRequest { to: 9 }),
        row!("Drain" drain Admin Cluster DrainRequest { request_id: id(), ..Default::default() }),
        row!("GetPlacement" get_placement Reader Any GetPlacementRequest {}),
        row!("SetPlacement" set_placement Admin Cluster SetPlacementRequest { request_id: id(), ..Default::default() }),
        row!("ListEvents" list_events Admin Cluster ListEventsRequest::default()),
        row!("TailEvents" tail_events Reader Shop TailEventsRequest { project: shop(), ..Default::default() }),
        row!("HoldDrill" hold_drill Admin Cluster HoldDrillRequest::default()),
        row!("ListAudit" list_audit Reader Any ListAuditRequest::default()),
        row!("ListAudit" list_audit Reader Shop ListAuditRequest { project: shop(), ..Default::default() }),
        row!("VerifyAudit" verify_audit Admin Cluster VerifyAuditRequest::default()),
        row!("Backup" backup Admin Cluster BackupRequest {}),
    ]
}

#[tokio::test(flavor = "multi_thread")]
async fn admin_calls_enforce_role_and_scope() {
    let node = Node::start().await;
    let mut admin = node.admin();
    node.add_project("blog").await;
    let keys = admin.list_keys(operator(ListKeysRequest::default())).await.unwrap().into_inner().keys;
    let victim = node.add_operator("token-of-the-victim", Role::Reader, &["shop"]).await;

    let table = table(&keys[0].id, &victim.id);
    let described = prost_types::FileDescriptorSet::decode(meridian_proto::FILE_DESCRIPTOR_SET).unwrap();
    let mut services = described.file.iter().flat_map(|file| &file.service);
    let service = services.find(|service| service.name() == "AdminService").unwrap();
    for method in &service.method {
        assert!(table.iter().any(|row| row.name == method.name()), "{} has no row", method.name());
    }

    let shop: &[&str] = &["shop"];
    for (role, projects) in [Role::Reader, Role::Publisher, Role::Admin, Role::Edge]
        .into_iter()
        .flat_map(|role| [shop, &["blog"], &[]].map(|projects| (role, projects)))
    {
        let token = format!("token-of-{role:?}-of-{projects:?}").replace(['"', '[', ']'], "");
        node.add_operator(&token, role, projects).await;
        for row in &table {
            let in_scope = match row.scope {
                Scope::Any => true,
                Scope::Shop => projects != ["blog"],
                Scope::Cluster => projects.is_empty(),
            };
            let answer = (row.call)(admin.clone(), token.clone()).await;
            let shown = format!("{} by {role:?} of {projects:?}: {answer:?}", row.name);
            // The edge role may make no admin call.
            if in_scope && role >= row.role && role != Role::Edge {
                let code = answer.err().map(|status| status.code());
                assert!(!matches!(code, Some(Code::PermissionDenied | Code::Unauthenticated)), "{shown}");
                continue;
            }
            let refused = answer.expect_err(&shown);
            assert_eq!(refused.code(), Code::PermissionDenied, "{shown}");
            let name = |role: Role| role.as_str_name().trim_start_matches("ROLE_").to_lowercase();
            // An edge is refused before the body says which role this request takes.
            for part in [name(row.role), name(role)].into_iter().skip(usize::from(role == Role::Edge)) {
                assert!(refused.message().contains(&part), "{part} is not said: {shown}");
            }
        }
    }
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn edge_role_replicates_and_cannot_read_configs() {
    let node = Node::serving("1").await;
    for (role, follows, reads) in [
        (Role::Edge, Ok(()), Err(Code::PermissionDenied)),
        (Role::Reader, Err(Code::PermissionDenied), Ok(())),
        (Role::Publisher, Err(Code::PermissionDenied), Ok(())),
        (Role::Admin, Ok(()), Ok(())),
    ] {
        let token = format!("token-of-somebody-{role:?}");
        node.add_operator(&token, role, &["shop"]).await;
        let mut relays = RelayServiceClient::new(node.channel());
        let request = FollowRequest { region: "here".to_owned(), ..Default::default() };
        let answers = [
            relays.follow(bearing(request, &token)).await.map(drop),
            relays.prove(bearing(ProveRequest { confirm: true }, &token)).await.map(drop),
        ];
        for answer in answers {
            if let Err(refused) = &answer {
                assert!(refused.message().contains("--role edge"), "{refused}");
            }
            assert_eq!(answer.map_err(|status| status.code()), follows, "{role:?}");
        }
        assert_eq!(node.reads(&token).await, reads, "{role:?}");
    }
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn grpc_read_enforces_operator_scope() {
    let node = Node::serving("1").await;
    node.add_project("blog").await;
    for (token, projects, expected) in [
        ("reader-of-everything", &[][..], Ok(())),
        ("reader-of-the-shop", &["shop"], Ok(())),
        ("reader-of-the-blog", &["blog"], Err(Code::PermissionDenied)),
    ] {
        node.add_operator(token, Role::Reader, projects).await;
        assert_eq!(node.reads(token).await, expected, "{token}");
    }
    node.stop().await;
}
