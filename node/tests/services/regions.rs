//! Reads while the regions of a rollout serve different versions.

use std::net::SocketAddr;

use meridian::commands::bundle::{self, Command};
use meridian_client::bundle::{Bundle, PublicKey};
use meridian_proto::admin::change_rollout_request::Action;
use meridian_proto::admin::object_change::Change;
use meridian_proto::admin::rollout_policy::Stage;
use meridian_proto::admin::{ChangeRolloutRequest, Role, RolloutPolicy, SetRolloutPolicyRequest};
use meridian_proto::admin_v2::write_request::What;
use meridian_proto::config::Format;

use crate::client::*;
use crate::daemon::{Answer, Cluster, get, until};
use crate::edges::{EDGES, Edge};
use crate::node::{KEY, operator, write};

async fn ask(address: SocketAddr, path: &str, headers: &[(&str, &str)]) -> Answer {
    let bearer = format!("Bearer {KEY}");
    let headers = [&[("authorization", bearer.as_str())], headers].concat();
    get(address, &format!("/v1/projects/shop/environments/live/{path}"), &headers).await
}

#[tokio::test]
async fn regions_of_a_rollout_differ_in_each_http_route() {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("bundle-key.pem");
    let key: PublicKey =
        bundle::run(Command::Key { file: file.clone(), new: true }, false).unwrap().parse().unwrap();
    let signing = ("bundle.key_file", file.to_str().unwrap());
    let cluster = Cluster::start(&["a"], &[signing]).await;
    let node = cluster.leader_node().await;
    node.add_operator(EDGES, Role::Edge, &[]).await;
    let [canary, edge] =
        ["canary", "a"].map(|region| Edge::start_in(region, &[node.listen.grpc], &[signing]));
    let serve = async |versions: [u64; 2]| {
        until("the edges follow", async || [canary.version().await, edge.version().await] == versions).await;
        assert_eq!(node.version().await, versions[1]);
    };
    let change = async |action: Action| {
        let (action, reason) = (action.into(), "why".to_owned());
        let request = ChangeRolloutRequest {
            project: shop(),
            environment: live(),
            action,
            reason,
            ..Default::default()
        };
        node.admin().change_rollout(operator(request)).await.unwrap();
    };
    let stages = vec![Stage { regions: vec!["canary".to_owned()] }];
    let policy =
        Some(RolloutPolicy { name: "default".to_owned(), stages, bake_ms: 600_000, ..Default::default() });
    let request = SetRolloutPolicyRequest { policy, force: true, ..Default::default() };
    node.admin().set_rollout_policy(operator(request)).await.unwrap();
    for number in [1, 2] {
        node.publish(Format::Json, &format!(r#"{{"v":{number},"cart":{{"enabled":true}}}}"#)).await;
    }
    serve([2, 1]).await;

    let newest = ask(canary.listen.http, "config", &[]).await;
    let tag = [("if-none-match", newest.header("etag").unwrap())];
    for (http, says) in
        [(node.listen.http, "gets version 2 in 10 min"), (edge.listen.http, "in a later stage")]
    {
        for path in ["config", "config?wait=10ms"] {
            let kept = ask(http, path, &tag).await;
            assert_eq!(
                (kept.status, kept.header("etag"), kept.header("meridian-version")),
                (304, Some(tag[0].1), None)
            );
        }
        assert_eq!(ask(http, "config?since=2", &[]).await.status, 204);
        assert_eq!(ask(http, "versions/1", &tag).await.status, 200);
        assert_eq!(ask(http, "versions/2", &[]).await.status, 404);
        let refused = ask(http, "config", &[("meridian-at-least-version", "2")]).await;
        assert!(refused.status == 412 && refused.body.contains(says), "{refused:?}");
    }
    let refused = ask(canary.listen.http, "bundle", &[]).await;
    assert!(refused.status == 503 && refused.body.contains("ask a member"), "{refused:?}");

    // A switch reaches the client of version 2 too, and does not open that version to other regions.
    node.submit(write(What::change("cart", Change::Enabled(false))).now("why")).await.unwrap();
    serve([4, 3]).await;
    let http = node.listen.http;
    for (path, status) in [("config", 200), ("versions/1", 200), ("versions/2", 404), ("versions/3", 200)] {
        assert_eq!(ask(http, path, &tag).await.status, status, "{path}");
    }

    // The last stage begins, and then ends.
    for signed in [3, 4] {
        change(Action::Advance).await;
        serve([4, 4]).await;
        let (bundle, _) = Bundle::open(&ask(http, "bundle", &[]).await.body.into(), &[key]).unwrap();
        assert_eq!((bundle.config.release.version, bundle.config.freshness.node), (signed, 1));
    }
    tokio::join!(canary.stop(), edge.stop());
    cluster.stop().await;
}
