//! An environment under a rollout policy, in a cluster of three regions.

use std::sync::OnceLock;

use serde_json::{Value, json};

use super::{Cluster, CommandOutput, Process, SOON, eventually, file};

pub(crate) const REGIONS: [&str; 3] = ["ap-south", "eu-west", "us-east"];

pub(crate) fn with_policies(cluster: Cluster) -> Cluster {
    for policy in ["manual --confirm", "slow --bake 1h", "quick --bake 1s"] {
        // A loaded machine misses its service levels.
        let line = format!("rollout policy set {policy} --stages ap-south,eu-west --guard service-level=off");
        cluster.meridian(&words(&line)).ok();
    }
    cluster
}

pub(crate) fn words(line: &str) -> Vec<&str> {
    line.split_whitespace().collect()
}

/// An environment whose version 1 is `{"v":1}`. `ENV` in a command line stands for its name.
pub(crate) struct Case<'a> {
    pub(crate) cluster: &'a Cluster,
    pub(crate) name: String,
}

pub(crate) fn case(project: &str, policy: &str) -> Case<'static> {
    static CLUSTER: OnceLock<Cluster> = OnceLock::new();
    let case = Case::new(CLUSTER.get_or_init(|| with_policies(Cluster::start(&[]))), project);
    case.run(&format!("rollout use ENV {policy}")).ok();
    case
}

impl<'a> Case<'a> {
    pub(crate) fn new(cluster: &'a Cluster, project: &str) -> Self {
        let case = Self { cluster, name: cluster.environment(project) };
        case.publish(1, "--wait").ok();
        case
    }

    pub(crate) fn run(&self, line: &str) -> CommandOutput {
        self.cluster.meridian(&words(&line.replace("ENV", &self.name)))
    }

    pub(crate) fn publish(&self, value: u64, options: &str) -> CommandOutput {
        self.cluster.publish(&self.name, "json", json!({ "v": value }).to_string(), &words(options))
    }

    /// Returns when the version is published.
    pub(crate) fn publish_and_wait(&self, document: &Value) -> Process {
        let (file, endpoints) =
            (file(document.to_string()), self.cluster.grpc.values().cloned().collect::<Vec<_>>().join(","));
        let variables =
            [("MERIDIAN_ENDPOINTS", &*endpoints), ("MERIDIAN_TOKEN", &self.cluster.operator_token)];
        let line = ["publish", &self.name, file.path().to_str().unwrap(), "--format", "json", "--wait"];
        let mut waiting = Process::start_with(&variables, line);
        assert!(waiting.line().unwrap().starts_with("published "));
        waiting
    }

    pub(crate) fn get(&self, region: &str) -> CommandOutput {
        self.cluster.meridian_at(&self.cluster.grpc[region], &["get", &self.name, "--linearizable"])
    }

    pub(crate) fn served(&self) -> [u64; 3] {
        REGIONS.map(|region| self.get(region).json()["v"].as_u64().unwrap())
    }

    /// Waits, because the node that answers may lack the publish that began the rollout.
    pub(crate) fn rollout(&self) -> Value {
        eventually("the node has the rollout", SOON, || {
            self.run("rollout status ENV --output json").json()["rollouts"].get(0).cloned()
        })
    }

    pub(crate) fn advance(&self) {
        self.run("rollout advance ENV --reason fine").ok();
    }
}

#[track_caller]
pub(crate) fn assert_has(text: &str, part: &str) {
    assert!(text.contains(part), "{part:?} is not in {text}");
}
