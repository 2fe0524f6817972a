//! The guards of rollouts. The first stage is an edge behind an edge, so the counts take their longest way.

use std::fs;

use serde_json::json;

use super::support::{
    CommandOutput, ManualCluster, Node, Process, SOON, eventually, file, gates, http_get_with,
    http_post_with, meridian_with, patient_client, until,
};

struct Environment<'a> {
    cluster: &'a ManualCluster,
    name: String,
    key: String,
}

impl<'a> Environment<'a> {
    fn new(cluster: &'a ManualCluster, name: &str) -> Self {
        let name = format!("shop/{name}");
        cluster.meridian(&["env", "create", &name]).ok();
        let key = cluster.meridian(&["key", "create", &name, "--label", "checkout"]).ok().trim().to_owned();
        let environment = Self { cluster, name, key };
        environment.publish(&["kept", "old_banner"], &[]).ok();
        environment
    }

    fn publish(&self, names: &[&str], options: &[&str]) -> CommandOutput {
        let document = file(gates(&names.iter().map(|name| (*name, true)).collect::<Vec<_>>()));
        let line = ["publish", &self.name, document.path().to_str().unwrap(), "--format", "statsig"];
        self.cluster.meridian(&[&line, options].concat())
    }

    /// An agent reports its clients a moment after they have come, and counts as a client itself until then.
    fn wait_for_stream(&self) {
        until("the cluster counts the stream", || self.count()["reported_clients"] == 1);
        until("an edge has the stream", || {
            let status = self.cluster.meridian(&["status", "--output", "json"]).json();
            status["edges"].as_array().into_iter().flatten().any(|edge| edge["streams"] == 1)
        });
    }

    fn has_pollers(&self, pollers: u64) -> bool {
        let count = self.count();
        count["updated_clients"] == pollers && count["reported_clients"] == 0
    }

    fn count(&self) -> serde_json::Value {
        let line =
            ["rollout", "wait", &self.name, "--version", "1", "--until", "regions", "--output", "json"];
        self.cluster.meridian(&line).json()
    }

    /// Waits until the status has all these parts.
    fn shows(&self, parts: &[&str]) {
        until(&format!("{} shows {parts:?}", self.name), || {
            let status = self.cluster.meridian(&["rollout", "status", &self.name]).ok();
            parts.iter().all(|part| status.contains(part))
        });
    }
}

/// Leaves out the guard of the service levels, because a slow machine misses them.
fn set_policy(cluster: &ManualCluster, stage: &str, bake: &str) {
    let line = format!("rollout policy set default --stages {stage} --bake {bake} --guard service-level=off");
    cluster.meridian(&line.split(' ').collect::<Vec<_>>()).ok();
}

fn crash_loop_reverts(shop: &Environment<'_>, edge: &Node) {
    let endpoint = edge.listen.grpc.to_string();
    let variables = [("MERIDIAN_ENDPOINTS", &*endpoint), ("MERIDIAN_TOKEN", &shop.key)];
    let mut service = Process::start_with(&variables, ["watch", &shop.name]);
    service.line().unwrap();
    shop.wait_for_stream();
    shop.publish(&["kept"], &[]).ok();
    shop.shows(&["baking: 1 of 1 clients have version 2"]);
    service.kill();
    shop.shows(&["held: key checkout", "in canary had 1 client; 0 have version 2"]);
    for _ in 0..3 {
        meridian_with(&variables, &["watch", &shop.name, "--count", "1"]).ok();
    }
    shop.shows(&["reverted", "key checkout", "3 started on it and ended"]);
    shop.cluster.nodes[0]
        .wait_counted(r#"meridian_rollouts_ended_total{result="reverted",signal="crash-loop"}"#);
}

fn correction_waits_for_the_lost_clients(shop: &Environment<'_>, edge: &Node) {
    let endpoint = edge.listen.grpc.to_string();
    let variables = [("MERIDIAN_ENDPOINTS", &*endpoint), ("MERIDIAN_TOKEN", &shop.key)];
    let start = || Process::start_with(&variables, ["watch", &shop.name]);
    let mut service = start();
    service.line().unwrap();
    shop.wait_for_stream();
    set_policy(shop.cluster, "canary", "4s");
    // The client counts as established once it has lived through a stage.
    shop.publish(&["kept", "old_banner", "sound"], &["--wait"]).ok();
    shop.publish(&["kept", "old_banner", "fatal"], &[]).ok();
    until("the client has the version", || service.line().unwrap().contains("version 3"));
    service.kill();
    until("the log has the loss", || {
        shop.cluster.meridian(&["audit", "tail"]).ok().contains("has lost clients")
    });
    shop.publish(&["kept", "old_banner", "mended"], &["--replace"]).ok();
    shop.shows(&["held", "had 1 client until it got version 3, and 0 are back"]);
    let _service = start();
    shop.shows(&["done"]);
}

fn rejection_reverts(shop: &Environment<'_>, edge: &Node) {
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let (config, _) = runtime.block_on(async {
        patient_client(edge.listen.grpc, Some(&shop.key)).subscribe("shop", "rejects").init().await
    });
    shop.wait_for_stream();
    shop.publish(&["kept"], &[]).ok();
    until("version 2 arrives", || config.status().version == 2);
    config.reject("needs a banner");
    until("the revert arrives", || config.status().version == 3);
    shop.shows(&["reverted", "rejected: 1 of 1", "needs a banner"]);
}

fn poller_counts(shop: &Environment<'_>, edge: &Node) {
    let (address, key) = (edge.listen.http.to_string(), format!("statsig-api-key: {}", shop.key));
    let poll = |session: &str, gate: &str| {
        let headers = [&*key, &format!("statsig-server-session-id: {session}")];
        eventually("the edge serves the gate", SOON, || {
            let answer =
                http_post_with(&address, "/v2/download_config_specs", &headers, r#"{"sinceTime":1}"#);
            answer.filter(|(_, body)| body.contains(gate))
        });
    };
    poll("one", "kept");
    poll("two", "kept");
    until("both count", || shop.has_pollers(2));
    shop.publish(&["kept", "old_banner", "added"], &[]).ok();
    poll("one", "added");
    shop.shows(&["1 of 2", "baking: 1 of 1 clients have version 2"]);
}

/// Polls the native route, and returns the document if the answer has one.
fn poll(shop: &Environment<'_>, edge: &Node, query: &str, headers: &[&str]) -> String {
    let path = format!("/v1/projects/{}/config{query}", shop.name.replace('/', "/environments/"));
    let key = format!("authorization: Bearer {}", shop.key);
    eventually("the edge answers", SOON, || {
        let (status, body) =
            http_get_with(&edge.listen.http.to_string(), &path, &[&[&*key], headers].concat())?;
        (status < 400).then_some(body)
    })
}

fn session_without_version_is_present(shop: &Environment<'_>, edge: &Node) {
    let session = || poll(shop, edge, "", &["meridian-client-id: 7"]);
    until("the session counts", || session().contains("kept") && shop.has_pollers(1));
    shop.publish(&["kept", "old_banner", "added"], &[]).ok();
    until("the session has the version", || session().contains("added"));
    shop.shows(&["baking: 1 of 1 clients have version 2"]);
}

fn restarting_address_holds(shop: &Environment<'_>, edge: &Node) {
    until("the address counts", || poll(shop, edge, "?since=1", &[]).is_empty() && shop.has_pollers(1));
    shop.publish(&["kept", "old_banner", "added"], &[]).ok();
    until("the address has the version", || poll(shop, edge, "?since=1", &[]).contains("added"));
    until("the restarts hold the rollout", || {
        poll(shop, edge, "", &[]);
        shop.cluster
            .meridian(&["rollout", "status", &shop.name])
            .ok()
            .contains("held: pollers of key checkout")
    });
}

fn missing_name_holds(shop: &Environment<'_>, edge: &Node) {
    shop.publish(&["kept"], &[]).ok();
    let metadata = json!({"gate": "old_banner", "reason": "Network:Unrecognized", "lcut": "99999999999999"});
    for session in ["one", "two"] {
        let events = [json!({"eventName": "statsig::gate_exposure", "metadata": metadata})];
        let batch = json!({"events": events, "statsigMetadata": {"sessionID": session}}).to_string();
        let (address, key) = (edge.listen.http.to_string(), format!("statsig-api-key: {}", shop.key));
        eventually("the edge takes the events", SOON, || {
            http_post_with(&address, "/v1/log_event", &[&key], &batch).filter(|(status, _)| *status == 202)
        });
    }
    shop.shows(&["held", "2 applications ask for \"old_banner\""]);
    shop.publish(&["kept", "new"], &["--replace"]).fails(5, &["change/in-use", "old_banner"]);
}

type Check = fn(&Environment<'_>, &Node);

const CHECKS: [(&str, Check); 6] = [
    ("crashes", crash_loop_reverts),
    ("rejects", rejection_reverts),
    ("polls", poller_counts),
    ("untagged", session_without_version_is_present),
    ("restarts", restarting_address_holds),
    ("names", missing_name_holds),
];

/// The agent's own stream would be a second client in each count.
#[test]
fn guards_see_the_clients_of_an_agent_and_not_the_agent() {
    let cluster = ManualCluster::seeded(1, "1");
    let token = cluster.meridian(&["operator", "create", "edge", "--role", "edge"]).ok();
    let mut edge = cluster.edge(0, &cluster.endpoints(), token.trim());
    let config = fs::read_to_string(&edge.config).unwrap();
    fs::write(&edge.config, config.replace("\"r1\"", "\"canary\"")).unwrap();
    edge.start_ready();
    until("the node knows the region", || cluster.meridian(&["status"]).ok().contains("canary"));
    set_policy(&cluster, "canary", "1h");
    for (name, check) in CHECKS {
        let shop = Environment::new(&cluster, name);
        let mut agent = cluster.agent(1, &edge.listen.grpc.to_string(), &shop.key);
        agent.start_ready();
        check(&shop, &agent);
    }

    correction_waits_for_the_lost_clients(&Environment::new(&cluster, "lost"), &edge);

    // An edge that stops in order holds no stage that does not name its region.
    set_policy(&cluster, "r1", "1s");
    edge.stop();
    Environment::new(&cluster, "after").publish(&["kept"], &["--wait", "--wait-for", "2m"]).ok();
}

#[test]
fn guards_see_clients_behind_edges_and_hold_on_silence() {
    let mut cluster = ManualCluster::seeded(1, "1");
    let token = cluster.meridian(&["operator", "create", "edge", "--role", "edge"]).ok();
    let mut near = cluster.edge(0, &cluster.endpoints(), token.trim());
    let mut far = cluster.edge(1, &near.listen.grpc.to_string(), token.trim());
    for edge in [&mut near, &mut far] {
        let config = fs::read_to_string(&edge.config).unwrap();
        fs::write(&edge.config, config.replace("\"r1\"", "\"canary\"")).unwrap();
        edge.start_ready();
    }
    until("the node knows the region", || cluster.meridian(&["status"]).ok().contains("canary"));
    set_policy(&cluster, "canary", "1h");
    for (name, check) in CHECKS {
        check(&Environment::new(&cluster, name), &far);
    }
    near.kill();
    // The node remembers the region across a restart.
    cluster.nodes[0].stop();
    cluster.nodes[0].start_ready();
    let shop = Environment::new(&cluster, "silent");
    shop.publish(&["kept"], &[]).ok();
    shop.shows(&["held", "no node of canary answers"]);
}
