//! Clients that fail over to another region during a rollout.

use meridian_proto::config::GetConfigRequest;
use meridian_proto::config::config_service_client::ConfigServiceClient;
use meridian_proto::formats::CLIENT_REGION_METADATA;
use serde_json::{Value, json};

use crate::support::agent::{CONFIG, get, key};
use crate::support::rollouts::words;
use crate::support::{ManualCluster, Node, bearer, channel, until};

fn document(price: u64, is_on: bool) -> Value {
    json!({ "price": price, "cart": { "enabled": is_on } })
}

/// Version 2 is in its first stage, which is `r1`. The last stage is `r3`.
fn rolling_out(options: &str) -> (ManualCluster, String) {
    let cluster = ManualCluster::seeded(3, &document(1, true).to_string());
    cluster.transfer_leadership(1);
    let key = key(&cluster, &["shop/live"]);
    let policy = format!("rollout policy set default --stages r1,r2 --guard service-level=off {options}");
    cluster.meridian(&words(&policy)).ok();
    (cluster, key)
}

fn wait_has(agent: &Node, key: &str, expected: &Value) {
    until(&format!("the agent serves {expected}"), || {
        serde_json::from_str::<Value>(&get(agent, CONFIG, key).1).is_ok_and(|served| served == *expected)
    });
}

#[test]
fn agent_that_fails_over_keeps_its_stage_and_gets_a_stop() {
    let (mut cluster, key) = rolling_out("--bake 1h");
    let (home, first) = (cluster.nodes[2].listen.grpc, cluster.nodes[0].listen.grpc);
    let mut named = cluster.agent(0, &format!("r3={home},r1={first}"), &key);
    let mut unnamed = cluster.agent(1, &format!("{home},{first}"), &key);
    named.start_ready();
    unnamed.start_ready();
    cluster.publish(&document(2, true).to_string()).ok();

    cluster.nodes[2].stop();
    wait_has(&unnamed, &key, &document(2, true));
    cluster.meridian(&words("flag disable shop/live cart --now --reason INC-1")).ok();
    // An agent never goes back, so it would stay at price 2 if it had ever had that.
    wait_has(&named, &key, &document(1, false));

    cluster.nodes[2].start_ready();
    cluster.meridian(&words("rollout advance shop/live --reason fine")).ok();
    cluster.meridian(&words("flag enable shop/live cart --now --reason over")).ok();
    wait_has(&named, &key, &document(1, true));
    cluster.meridian(&words("rollout advance shop/live --reason fine")).ok();
    wait_has(&named, &key, &document(2, true));
}

#[test]
fn cross_region_client_does_not_hold_the_stage_and_gets_the_version_of_its_region() {
    let (cluster, key) = rolling_out("--bake 1s --confirm");
    let first = cluster.nodes[0].listen.grpc;
    let mut watcher = cluster.spawn(&words(&format!("watch shop/live --endpoints r3={first} --token {key}")));
    assert!(watcher.line().unwrap().contains("version 1"));
    cluster.publish(&document(2, true).to_string()).ok();
    until("the first stage waits only for its confirmation", || {
        let status = cluster.meridian(&words("rollout status shop/live")).ok();
        status.contains("rollout advance") && !status.contains("held")
    });

    let runtime = tokio::runtime::Runtime::new().unwrap();
    let version = |node: usize, region: &str| {
        let mut request = bearer(&key, GetConfigRequest::default());
        request.metadata_mut().insert(CLIENT_REGION_METADATA, region.parse().unwrap());
        let response = runtime.block_on(async {
            let channel = channel(&cluster.nodes[node].listen.grpc.to_string()).await;
            ConfigServiceClient::new(channel).get_config(request).await
        });
        response.map(|it| it.into_inner().release.unwrap().version).map_err(|status| status.code())
    };
    assert_eq!(["r1", "r2", "r3", "typo"].map(|region| version(0, region)), [Ok(2), Ok(1), Ok(1), Ok(2)]);
    assert_eq!(["r1", "r2", "typo"].map(|region| version(2, region)), [Ok(2), Ok(1), Ok(1)]);
    assert_eq!(version(0, "Not A Region"), Err(tonic::Code::InvalidArgument));
}
