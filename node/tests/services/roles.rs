//! The roles of edges and of config reads. `e2e/reference/permissions.rs` tries every call with every token.

use meridian_proto::admin::Role;
use meridian_proto::relay::relay_service_client::RelayServiceClient;
use meridian_proto::relay::{FollowRequest, ProveRequest};
use tonic::Code;

use crate::client::*;
use crate::node::{Node, bearing};

#[tokio::test]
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

#[tokio::test]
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
