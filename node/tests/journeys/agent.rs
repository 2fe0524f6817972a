//! An agent keeps serving while its nodes fail, and after its own restart.

use crate::support::agent::{CONFIG, get, key, wait_fresh, wait_serves};
use crate::support::{ManualCluster, Node, meridian_with, until};

#[test]
fn agent_fails_over_starts_from_disk_and_never_goes_back() {
    let mut cluster = ManualCluster::seeded(3, "1");
    let key = key(&cluster, &["shop/live"]);
    let mut agent = cluster.agent(0, &cluster.endpoints(), &key);
    agent.start_ready();
    wait_serves(&agent, &key, "1");
    let endpoint = agent.listen.grpc.to_string();
    let variables = [("MERIDIAN_ENDPOINTS", &*endpoint), ("MERIDIAN_TOKEN", &key)];
    meridian_with(&variables, &["get", "shop/live", "--linearizable"]).says(&["1"]);

    // Only the first node's region gets version 2.
    cluster.meridian(&["rollout", "policy", "set", "default", "--stages", "r1", "--bake", "1h"]).ok();
    cluster.publish("2").ok();
    wait_serves(&agent, &key, "2");
    cluster.transfer_leadership(2);
    cluster.nodes[0].kill();
    until("the agent has another node", || agent.metric("meridian_edge_connects_total") >= Some(2.0));
    meridian_with(&variables, &["get", "shop/live", "--linearizable"]).ok();
    assert_eq!(get(&agent, CONFIG, &key).1, "2");
    agent.kill();
    agent.start_ready();
    wait_fresh(&agent, 200);
    assert_eq!(get(&agent, CONFIG, &key).1, "2", "a restart keeps the newer version");
    cluster.meridian(&["rollout", "abort", "shop/live", "--reason", "test"]).ok();
    wait_serves(&agent, &key, "1");
    until("the agent refuses another key", || {
        let (status, text) = get(&agent, CONFIG, "secret-of-another-application");
        status == 403 && text.contains("send the agent's key")
    });

    cluster.nodes[1..].iter_mut().for_each(Node::kill);
    agent.kill();
    agent.start_ready();
    assert_eq!(get(&agent, CONFIG, &key), (200, "1".to_owned()));
    wait_fresh(&agent, 503);
    assert_eq!(agent.stop().code(), Some(0));
}
