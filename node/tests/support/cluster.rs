//! A cluster made by `meridian dev`, which writes the configurations, starts the nodes and waits for them itself.

use std::collections::BTreeMap;
use std::process::ExitStatus;
use std::sync::OnceLock;

use meridian_testing::Timers;
use serde_json::Value;

use super::builder::settings;
use super::command::{CommandOutput, meridian_with};
use super::process::Process;
use super::{SOON, Staleness, reserve_ports};

/// Nine regions and the spare node.
const MAX_NODES: usize = 10;

/// The TLS variables of a client, with the key of each file in the output of `dev` and `init`.
pub(crate) const TLS_FILES: [(&str, &str); 3] = [
    ("MERIDIAN_CA", "ca_file"),
    ("MERIDIAN_CLIENT_CERTIFICATE", "client_certificate_file"),
    ("MERIDIAN_CLIENT_KEY", "client_key_file"),
];

/// Runs until it is dropped.
pub(crate) struct Cluster {
    pub(crate) dev: Process,
    /// This map and the next two hold `host:port` by region.
    pub(crate) grpc: BTreeMap<String, String>,
    pub(crate) http: BTreeMap<String, String>,
    pub(crate) admin: BTreeMap<String, String>,
    one_more_config: String,
    pub(crate) pids: BTreeMap<String, u32>,
    pub(crate) sdk_key: String,
    pub(crate) operator_token: String,
    /// The whole JSON line that `meridian dev` printed.
    pub(crate) banner: Value,
    pub(crate) data_dir: String,
}

/// A single-node cluster for tests that work in projects of their own.
pub(crate) fn shared() -> &'static Cluster {
    // Never dropped. It stops when its stdin closes at the end of this program.
    static SHARED: OnceLock<Cluster> = OnceLock::new();
    SHARED.get_or_init(|| Cluster::start(&["--regions", "solo"]))
}

impl Cluster {
    /// Starts a cluster on free ports and waits until it is ready. The first region leads until it hands over.
    pub(crate) fn start(options: &[&str]) -> Self {
        Self::start_at(reserve_ports(MAX_NODES).base(), Timers::NO_ELECTIONS, options)
    }

    /// For a test that loses a leader. Any node may lead at any time.
    pub(crate) fn with_elections(options: &[&str]) -> Self {
        Self::start_at(reserve_ports(MAX_NODES).base(), Timers::ELECTIONS, options)
    }

    pub(crate) fn start_at(base_port: u16, timers: Timers, options: &[&str]) -> Self {
        let base_port = base_port.to_string();
        let common = ["dev", "--base-port", &base_port, "--output", "json"];
        let mut dev = start_member(timers, common.into_iter().chain(options.iter().copied()));
        let Some(line) = dev.line() else { panic!("dev did not start: {}", dev.stderr(SOON)) };
        let ready: Value = serde_json::from_str(&line).unwrap();
        let by_region = |key: &str| serde_json::from_value(ready[key].clone()).unwrap();
        let text = |key: &str| ready[key].as_str().unwrap().to_owned();
        assert_eq!((&ready["project"], &ready["environment"]), (&"demo".into(), &"production".into()));
        Self {
            grpc: by_region("grpc"),
            http: by_region("http"),
            admin: by_region("admin"),
            one_more_config: text("one_more_config"),
            pids: serde_json::from_value(ready["pids"].clone()).unwrap(),
            sdk_key: text("sdk_key"),
            operator_token: text("operator_token"),
            data_dir: text("data_dir"),
            banner: ready,
            dev,
        }
    }

    /// Starts the node that `meridian dev` has only configured.
    pub(crate) fn start_spare(&self) -> Process {
        start_member(Timers::NO_ELECTIONS, ["serve", "--config", &self.one_more_config])
    }

    /// Runs a command as the operator. It asks the first region first, because a follower may lack the last change.
    pub(crate) fn meridian(&self, line: &[&str]) -> CommandOutput {
        let mut endpoints: Vec<_> = self.grpc.values().map(String::as_str).collect();
        endpoints.sort_unstable();
        self.meridian_at(&endpoints.join(","), line)
    }

    pub(crate) fn meridian_at(&self, endpoints: &str, line: &[&str]) -> CommandOutput {
        let mut variables = vec![("MERIDIAN_ENDPOINTS", endpoints), ("MERIDIAN_TOKEN", &self.operator_token)];
        variables
            .extend(TLS_FILES.iter().filter_map(|(name, key)| Some((*name, self.banner[key].as_str()?))));
        meridian_with(&variables, line)
    }

    /// The gRPC address of a cluster with one region.
    pub(crate) fn solo(&self) -> &str {
        assert_eq!(self.grpc.len(), 1);
        self.grpc.values().next().unwrap()
    }

    /// Creates `PROJECT/live`.
    pub(crate) fn environment(&self, project: &str) -> String {
        let environment = format!("{project}/live");
        self.meridian(&["project", "create", project]).ok();
        self.meridian(&["env", "create", &environment]).ok();
        environment
    }

    pub(crate) fn key(&self, environment: &str) -> String {
        self.meridian(&["key", "create", environment]).ok().trim().to_owned()
    }

    /// The newest version, or 0 before the first publish.
    pub(crate) fn version(&self, environment: &str) -> u64 {
        let history = self.meridian(&["history", environment, "--output", "json"]).json();
        let newest = history["releases"].as_array().unwrap().first();
        newest.map_or(0, |newest| newest["version"].as_u64().unwrap())
    }

    pub(crate) fn publish(
        &self,
        environment: &str,
        format: &str,
        document: impl AsRef<[u8]>,
        options: &[&str],
    ) -> CommandOutput {
        let file = super::file(document);
        let line = ["publish", environment, file.path().to_str().unwrap(), "--format", format];
        self.meridian(&[&line, options].concat())
    }

    /// The status of this region's node.
    pub(crate) fn node(&self, region: &str) -> Value {
        let status = self.meridian(&["status", "--output", "json"]).json();
        status["nodes"].as_array().unwrap().iter().find(|node| node["region"] == region).unwrap().clone()
    }

    pub(crate) fn stop(&mut self) -> ExitStatus {
        self.dev.stop(SOON)
    }
}

impl Drop for Cluster {
    /// Prints the nodes' logs if the test has failed. Stops gracefully, because a kill would leave the temporary
    /// directory behind.
    fn drop(&mut self) {
        if std::thread::panicking() {
            for region in self.pids.keys() {
                let log = std::fs::read_to_string(format!("{}/{region}.log", self.data_dir));
                println!("the node of {region} said:\n{}", log.unwrap_or_default());
            }
        }
        self.dev.stop_quietly(SOON);
    }
}

fn start_member<'a>(timers: Timers, arguments: impl IntoIterator<Item = &'a str>) -> Process {
    Process::start_daemon(&settings::variables(Some(timers), Staleness::Never), &[], arguments)
}
