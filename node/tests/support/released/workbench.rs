//! One node in region `r1`, a directory for files, and commands written as lines.

use std::fs;
use std::path::PathBuf;

use serde_json::{Value, json};
use tempfile::TempDir;

use super::named_issuer::NamedIssuer;
use crate::support::{CommandOutput, ManualCluster, Node, OPERATOR_TOKEN, gates, meridian_with};

/// The deadline allows for a slow election on a busy machine.
pub(crate) const COMMON_FLAGS: [&str; 4] = ["--output", "json", "--deadline", "1m"];

pub(crate) struct Workbench {
    pub(crate) cluster: ManualCluster,
    pub(crate) issuer: NamedIssuer,
    directory: TempDir,
}

impl Workbench {
    /// The node is not started.
    pub(crate) fn new() -> Self {
        Self {
            cluster: ManualCluster::new(1),
            issuer: NamedIssuer::start(),
            directory: TempDir::new().unwrap(),
        }
    }

    pub(crate) fn node(&mut self) -> &mut Node {
        &mut self.cluster.nodes[0]
    }

    /// Starts the node with these settings, and waits until it is ready.
    pub(crate) fn start(&mut self, variables: &[(&str, &str)]) {
        self.cluster.nodes[0].start_with(&[variables, &self.issuer.variables()].concat());
        self.node().wait_ready();
    }

    /// Signs in as a pipeline that has these claims, or else those of the main branch of acme/configs.
    pub(crate) fn login(&self, claims: &Value) -> CommandOutput {
        let variables = [
            ("MERIDIAN_ENDPOINTS", &*self.cluster.endpoints()),
            ("MERIDIAN_JWT", &*self.issuer.token(claims)),
        ];
        meridian_with(&variables, &[&["login", "--jwt", "--print-token"][..], &COMMON_FLAGS].concat())
    }

    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    pub(crate) fn write(&self, name: &str, content: impl ToString) {
        let path = self.path(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, content.to_string()).unwrap();
    }

    /// Runs a line of words as the first operator, with JSON output.
    pub(crate) fn run(&self, line: &str) -> CommandOutput {
        self.run_as(OPERATOR_TOKEN, line)
    }

    /// `{dir}` is the directory, `{config}` the node's configuration, `{data}` its data directory, and `{grpc}` its address.
    pub(crate) fn run_as(&self, token: &str, line: &str) -> CommandOutput {
        let node = &self.cluster.nodes[0];
        let paths =
            [("{dir}", self.directory.path()), ("{config}", &node.config), ("{data}", &node.data_dir)];
        let expand = |word: &str| {
            paths.iter().fold(word.replace("{grpc}", &node.listen.grpc.to_string()), |word, (name, path)| {
                word.replace(name, path.to_str().unwrap())
            })
        };
        let words: Vec<_> = line.split(' ').map(expand).collect();
        let words: Vec<_> = words.iter().map(String::as_str).chain(COMMON_FLAGS).collect();
        meridian_with(&[("MERIDIAN_ENDPOINTS", &self.cluster.endpoints()), ("MERIDIAN_TOKEN", token)], &words)
    }
}

/// A Statsig project. The target `web` has `checkout`, which needs the segment `staff`, which reads the ID list
/// `beta`. The gates `banner` and `search` are for `ios`. Only `banner` differs between the projects.
pub(crate) fn statsig_project(banner_percent: u32) -> Value {
    let names = ["banner", "checkout", "search", "staff"].map(|name| (name, true));
    let mut project: Value = serde_json::from_str(&gates(&names)).unwrap();
    project["condition_map"]["is_staff"] =
        json!({"type": "pass_gate", "targetValue": "staff", "idType": "userID"});
    project["condition_map"]["in_beta"] =
        json!({"type": "unit_id", "operator": "in_segment_list", "targetValue": "beta", "idType": "userID"});
    let gates = &mut project["feature_gates"];
    gates["banner"]["rules"][0]["passPercentage"] = json!(banner_percent);
    gates["checkout"]["rules"][0]["conditions"] = json!(["is_staff"]);
    gates["staff"]["rules"][0]["conditions"] = json!(["in_beta"]);
    gates["staff"]["entity"] = json!("segment");
    for (gate, target) in [("banner", "ios"), ("checkout", "web"), ("search", "ios")] {
        gates[gate]["targetAppIDs"] = json!([target]);
    }
    project
}

pub(crate) fn token(bench: &Workbench, line: &str) -> String {
    bench.run(line).json()["token"].as_str().unwrap().to_owned()
}
