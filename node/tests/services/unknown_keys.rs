//! A node denies a key or a token only if the whole cluster does not know it.

use meridian_proto::admin::{Role, WhoAmIRequest};
use tonic::Code;

use crate::client::*;
use crate::daemon::{Cluster, Daemon, get, post, until};
use crate::node::{KEY, OPERATOR, bearing, operator};

const DENIED: ([u16; 4], Code) = ([401, 403, 403, 403], Code::PermissionDenied);
const UNCERTAIN: ([u16; 4], Code) = ([503; 4], Code::Unavailable);
const SERVED: ([u16; 4], Code) = ([200, 200, 200, 202], Code::Ok);

async fn statuses(node: &Daemon, key: &str) -> ([u16; 4], Code) {
    let (http, bearer, mut grpc) = (node.listen.http, format!("Bearer {key}"), node.statsig());
    let headers = [("authorization", &*bearer)];
    let (native, v1, v2, events, grpc) = tokio::join!(
        get(http, "/v1/projects/shop/environments/live/config", &headers),
        get(http, "/v1/download_config_specs?sinceTime=7", &headers),
        get(http, "/v2/download_config_specs?sinceTime=7", &headers),
        post(http, "/v1/log_event", &headers, br#"{"events":[]}"#),
        grpc.get_config_spec(spec_request(key, Some(7))),
    );
    (
        [native, v1, v2, events].map(|answer| answer.status),
        grpc.map_or_else(|status| status.code(), |_| Code::Ok),
    )
}

#[tokio::test]
async fn unknown_key_without_leader_is_unavailable_not_denied() {
    let mut cluster = Cluster::serving(&["a", "b", "c"], "1").await;
    let (leader, stranger) = (cluster.leader().await, "secret-of-a-stranger");
    cluster.nodes.swap(0, (leader + 1) % 3);
    until("the follower denies it", async || statuses(&cluster.nodes[0], stranger).await == DENIED).await;
    futures::future::join_all(cluster.nodes[1..].iter_mut().map(Daemon::stop)).await;
    until("it is uncertain", async || statuses(&cluster.nodes[0], stranger).await == UNCERTAIN).await;
    assert_eq!(statuses(&cluster.nodes[0], KEY).await, SERVED);
    cluster.stop().await;
}

/// What the admin API and the console answer.
async fn token_statuses(node: &Daemon, token: &str) -> (Code, u16) {
    let (bearer, mut admin) = (format!("Bearer {token}"), node.admin());
    let headers = [("authorization", &*bearer)];
    let (grpc, console) = tokio::join!(
        admin.who_am_i(bearing(WhoAmIRequest {}, token)),
        get(node.listen.admin, "/console/session", &headers)
    );
    (grpc.map_or_else(|status| status.code(), |_| Code::Ok), console.status)
}

#[tokio::test]
async fn unknown_token_is_denied_only_by_a_node_that_hears_from_the_leader() {
    let mut cluster = Cluster::serving(&["a", "b", "c"], "1").await;
    let leader = cluster.leader().await;
    cluster.nodes.swap(0, leader);
    let [leader, follower, _] = &cluster.nodes[..] else { unreachable!() };
    let new = "operator-of-this-moment";
    leader.admin().create_operator(operator(new_operator(new, Role::Reader, &[]))).await.unwrap();
    assert_ne!(token_statuses(follower, new).await.0, Code::PermissionDenied);
    let strangers = ["operator-of-a-stranger", "signin-of-a-stranger"];
    for token in strangers {
        until("it is denied", async || {
            token_statuses(follower, token).await == (Code::PermissionDenied, 401)
        })
        .await;
    }

    cluster.nodes.swap(0, 1);
    futures::future::join_all(cluster.nodes[1..].iter_mut().map(Daemon::stop)).await;
    for token in strangers {
        assert_eq!(token_statuses(&cluster.nodes[0], token).await, (Code::Unavailable, 503));
    }
    assert_eq!(token_statuses(&cluster.nodes[0], OPERATOR).await, (Code::Ok, 200));
    assert_eq!(token_statuses(&cluster.nodes[0], KEY).await, (Code::PermissionDenied, 401));
    cluster.stop().await;
}

#[tokio::test]
async fn expired_key_is_denied_with_cause() {
    let cluster = Cluster::serving(&["a"], "1").await;
    let (node, key) = (&cluster.nodes[0], "secret-for-one-second");
    node.admin().create_key(operator(new_key(key, Some(1_000)))).await.unwrap();
    until("it has expired", async || statuses(node, key).await == DENIED).await;
    for path in ["/v1/download_config_specs", "/v1/projects/shop/environments/live/config"] {
        let refused = get(node.listen.http, path, &[("authorization", &format!("Bearer {key}"))]).await;
        assert!(refused.body.contains("has expired"), "{refused:?}");
    }
    let refused = node.statsig().get_config_spec(spec_request(key, None)).await.unwrap_err();
    assert_refused(&refused, Code::PermissionDenied, "has expired");
    cluster.stop().await;
}
