//! `meridian init` writes a cluster that starts, and that only those enter who have its certificates.

use meridian::commands::dev::Ports;
use serde_json::Value;

use crate::support::{Process, Ran, SOON, eventually, http_get, meridian, meridian_with};

/// What `init` made, running.
pub(crate) struct Made {
    said: Value,
    ports: Ports,
    pub(crate) processes: Vec<Process>,
    _directory: tempfile::TempDir,
}

impl Made {
    /// Three regions of this machine.
    fn start(options: &[&str]) -> Self {
        Self::start_in(["r0", "r1", "r2"], options)
    }

    /// A node in each of these regions.
    pub(crate) fn start_in(regions: [&str; 3], options: &[&str]) -> Self {
        let directory = tempfile::tempdir().unwrap();
        let ports = Ports::free(3).unwrap();
        let place = directory.path().join("cluster");
        let site = |(index, region)| {
            format!("--node={}={region}/a@127.0.0.1:{}", index + 1, ports.of_region(index).grpc.port())
        };
        let sites: Vec<_> = regions.into_iter().enumerate().map(site).collect();
        let mut line = vec!["init", place.to_str().unwrap(), "--cluster-id", "acme", "--output", "json"];
        line.extend(sites.iter().map(String::as_str).chain(options.iter().copied()));
        let said = meridian(&line).json();
        let configs = said["nodes"].as_array().unwrap().iter().map(|node| node["config"].as_str().unwrap());
        let start = |config| {
            meridian(&["check-config", config]).ok();
            Process::start(["serve", "--config", config, "--until-stdin-closes"])
        };
        let processes = configs.map(start).collect();
        Self { said, ports, processes, _directory: directory }
    }

    pub(crate) fn wait_ready(&self) {
        for index in 0..self.processes.len() {
            let admin = self.ports.of_region(index).admin.to_string();
            let is_ready = || matches!(http_get(&admin, "/readyz"), Some((200, _))).then_some(());
            eventually("the node is ready", SOON, is_ready);
        }
    }

    /// The configuration of the node at this place.
    pub(crate) fn config(&self, index: usize) -> &str {
        self.said["nodes"][index]["config"].as_str().unwrap()
    }

    fn text(&self, key: &str) -> &str {
        self.said[key].as_str().unwrap()
    }

    /// Runs a command as the operator, who has these files besides the token.
    pub(crate) fn meridian(&self, files: &[(&str, &str)], line: &[&str]) -> Ran {
        let endpoints: Vec<_> =
            self.said["endpoints"].as_array().unwrap().iter().map(|it| it.as_str().unwrap()).collect();
        let endpoints = endpoints.join(",");
        let mut variables =
            vec![("MERIDIAN_ENDPOINTS", endpoints.as_str()), ("MERIDIAN_TOKEN", self.text("operator_token"))];
        variables.extend(files.iter().map(|(variable, key)| (*variable, self.text(key))));
        meridian_with(&variables, line)
    }
}

pub(crate) const CA: (&str, &str) = ("MERIDIAN_CA", "ca_file");
const CERTIFICATE: (&str, &str) = ("MERIDIAN_CLIENT_CERTIFICATE", "client_certificate_file");
const KEY: (&str, &str) = ("MERIDIAN_CLIENT_KEY", "client_key_file");

#[test]
fn what_is_written_becomes_a_cluster_of_those_who_have_its_certificates() {
    let made = Made::start(&["--client-certificates", "required"]);
    made.wait_ready();
    let all = [CA, CERTIFICATE, KEY];
    made.meridian(&all, &["project", "create", "shop"]).ok();
    let status = made.meridian(&all, &["status", "--output", "json"]).json();
    let nodes = status["nodes"].as_array().unwrap();
    assert_eq!(nodes.len(), 3);
    assert!(nodes.iter().all(|node| node["healthy"] == true), "{status}");

    for files in [&[][..], &[CA]] {
        let refused = made.meridian(files, &["status", "--deadline", "3s"]);
        assert!(refused.code != 0 && refused.stdout.is_empty(), "{files:?}: {refused:?}");
    }
}

#[test]
fn without_certificates_it_is_a_cluster_as_well() {
    let made = Made::start(&["--no-tls"]);
    made.wait_ready();
    made.meridian(&[], &["project", "create", "shop"]).ok();
}

#[test]
fn a_directory_in_use_is_left_alone() {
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
