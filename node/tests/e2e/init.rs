//! `meridian init` writes a cluster that starts and enforces its TLS settings.

use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::process::Command;

use serde_json::Value;

use crate::support::{CommandOutput, Node, TLS_FILES, meridian, meridian_with, reserve_ports};

/// A running cluster that `init` configured.
pub(crate) struct InitCluster {
    pub(crate) output: Value,
    pub(crate) nodes: Vec<Node>,
    _directory: tempfile::TempDir,
}

impl InitCluster {
    fn start(options: &[&str]) -> Self {
        Self::start_in(["r0", "r1", "r2"], options)
    }

    /// Waits until each node is ready.
    pub(crate) fn start_in(regions: [&str; 3], options: &[&str]) -> Self {
        let directory = tempfile::tempdir().unwrap();
        let ports = reserve_ports(3);
        let place = directory.path().join("cluster");
        let site = |(index, region)| {
            format!("--node={}={region}/a@127.0.0.1:{}", index + 1, ports.of_region(index).grpc.port())
        };
        let sites: Vec<_> = regions.into_iter().enumerate().map(site).collect();
        let mut line = vec!["init", place.to_str().unwrap(), "--cluster-id", "acme", "--output", "json"];
        line.extend(sites.iter().map(String::as_str).chain(options.iter().copied()));
        let output = meridian(&line).json();
        let mut nodes = Vec::new();
        for (index, node) in output["nodes"].as_array().unwrap().iter().enumerate() {
            let config = node["config"].as_str().unwrap();
            meridian(&["check-config", config]).ok();
            let data_dir = Path::new(config).with_file_name("data");
            nodes.push(Node::new(index + 1, ports.of_region(index), config.into(), data_dir));
        }
        nodes.iter_mut().for_each(Node::start);
        nodes.iter().for_each(Node::wait_ready);
        Self { output, nodes, _directory: directory }
    }

    fn text(&self, key: &str) -> &str {
        self.output[key].as_str().unwrap()
    }

    /// Runs a command with the operator token and these of [`TLS_FILES`].
    pub(crate) fn meridian(&self, files: &[(&str, &str)], line: &[&str]) -> CommandOutput {
        let endpoints: Vec<_> =
            self.output["endpoints"].as_array().unwrap().iter().map(|it| it.as_str().unwrap()).collect();
        let endpoints = endpoints.join(",");
        let mut variables =
            vec![("MERIDIAN_ENDPOINTS", endpoints.as_str()), ("MERIDIAN_TOKEN", self.text("operator_token"))];
        variables.extend(files.iter().map(|(variable, key)| (*variable, self.text(key))));
        meridian_with(&variables, line)
    }
}

pub(crate) const CA: (&str, &str) = TLS_FILES[0];

#[test]
fn init_cluster_requires_client_certificates() {
    let cluster = InitCluster::start(&["--client-certificates", "required"]);
    cluster.meridian(&TLS_FILES, &["project", "create", "shop"]).ok();
    let status = cluster.meridian(&TLS_FILES, &["status", "--wait", "healthy", "--output", "json"]).json();
    let nodes = status["nodes"].as_array().unwrap();
    assert_eq!(nodes.len(), 3);
    assert!(nodes.iter().all(|node| node["healthy"] == true), "{status}");

    for files in [&[][..], &[CA]] {
        let refused = cluster.meridian(files, &["status", "--deadline", "3s"]);
        assert!(refused.code != 0 && refused.stdout.is_empty(), "{files:?}: {refused:?}");
    }
}

#[test]
fn init_cluster_without_tls_starts() {
    let cluster = InitCluster::start(&["--no-tls"]);
    cluster.meridian(&[], &["project", "create", "shop"]).ok();
}

#[test]
fn init_refuses_used_directory_and_invalid_node() {
    let directory = tempfile::tempdir().unwrap();
    let mine = directory.path().join("mine");
    std::fs::write(&mine, "mine").unwrap();
    let place = directory.path().to_str().unwrap();
    meridian(&["init", place, "--cluster-id", "acme", "--node", "1=r/a@127.0.0.1"])
        .fails(1, &["exists and is not empty", "choose another directory"]);
    meridian(&["init", place, "--cluster-id", "acme", "--node", "1=r@h"])
        .fails(2, &["write ID=REGION/ZONE@HOST"]);
    assert_eq!(std::fs::read(mine).unwrap(), b"mine");
}

#[test]
fn init_stores_a_context_but_neither_replaces_nor_selects_one() {
    let directory = tempfile::tempdir().unwrap();
    let home = [("XDG_CONFIG_HOME", directory.path().to_str().unwrap())];
    for (name, host, said) in
        [("one", "10.1.0.5", "--context acme"), ("two", "10.2.0.5", "acme exists already")]
    {
        let (place, node) = (directory.path().join(name), format!("1=us-east/a@{host}"));
        meridian_with(&home, &["init", place.to_str().unwrap(), "--cluster-id", "acme", "--node", &node])
            .says(&[said]);
    }
    let listed = meridian_with(&home, &["context", "list", "--output", "json"]).json();
    let context = &listed["contexts"][0];
    assert_eq!(context["endpoints"], serde_json::json!(["us-east=https://10.1.0.5:7400"]));
    assert_eq!(context["selected"], false);
    let token = std::fs::metadata(context["token_file"].as_str().unwrap()).unwrap();
    assert_eq!(token.permissions().mode() & 0o777, 0o600);
}

#[test]
fn lines_that_init_prints_work_with_a_space_in_the_path() {
    let directory = tempfile::tempdir().unwrap();
    let place = directory.path().join("our cluster");
    let place = place.to_str().unwrap();
    let founder = ["--cluster-id", "acme", "--node", "1=r/a@127.0.0.1", "--client-certificates", "required"];
    let init = [&["init", place, "--public-name", "flags.example.com"][..], &founder].concat();
    let said = meridian(&init).ok();
    meridian(&init).fails(1, &["it holds a cluster", "our cluster' --add"]);
    let edge =
        ["init", place, "--add", "1=r/a@127.0.0.1:7500", "--role", "edge", "--days", "90", "--no-compare"];
    meridian(&edge).ok();
    meridian(&edge).fails(1, &["start it from there"]);

    let is_pasted = |line: &&str| {
        ["  export ", "  meridian cert", "  meridian serve"].iter().any(|it| line.starts_with(it))
    };
    let lines = said.lines().filter(is_pasted).collect::<Vec<_>>().join("\n");
    let script = format!(
        r#"meridian() {{ "$0" "$@"; }}
        {}
        for file in "$MERIDIAN_CA" "$MERIDIAN_CLIENT_CERTIFICATE" "$MERIDIAN_CLIENT_KEY"; do test -f "$file"; done"#,
        lines.replace("meridian serve --config", "test -f")
    );
    let pasted = Command::new("sh").args(["-ec", &script, env!("CARGO_BIN_EXE_meridian")]).output().unwrap();
    assert!(pasted.status.success(), "{script}\n{pasted:?}");
    let renewed = String::from_utf8(pasted.stdout).unwrap();
    for line in [
        "node-1/public.pem  365   127.0.0.1, localhost, ::1, flags.example.com\n",
        "edge-1/public.pem  90    127.0.0.1, localhost, ::1\n",
        "edge-1/client.pem  90\n",
    ] {
        assert!(renewed.contains(line), "{renewed}");
    }
}
