//! The configuration of an edge: a node's serving settings plus an upstream.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use meridian_client::tls::Identity;
use meridian_client::{Endpoint, Options};
use meridian_model::Name;
use meridian_proto::text;
use meridian_replication::Profile;

use super::parse::ListItem;
use super::reader::{Reader, Table};
use super::{
    Advertise, Config, ConfigError, Countries, Drain, EventRelay, EventSink, EventSpool, Freshness, Http,
    Join, Limits, Listen, Loaded, Log, MetricsPush, Network, Objectives, Role, Sources, Telemetry, Tls,
    joining, read_auth, read_bundle, rules,
};

#[derive(Clone, Debug)]
pub struct Edge {
    /// The settings shared with nodes. Membership settings hold unused placeholders.
    pub common: Config,
    pub upstream: Options,
    pub upstream_files: UpstreamFiles,
}

/// The files that the upstream's credentials come from.
#[derive(Clone, Debug)]
pub struct UpstreamFiles {
    pub token: Option<PathBuf>,
    pub ca: Option<PathBuf>,
    pub certificate: Option<PathBuf>,
    pub key: Option<PathBuf>,
}

/// The default of `--config`, because variables and flags are enough to configure an edge.
pub const NO_FILE: &str = "/dev/null";

/// What an agent without a region calls its own in responses and metrics.
pub const UNNAMED_REGION: &str = "local";

pub fn load(sources: Sources) -> Result<Loaded<Edge>, ConfigError> {
    super::load_as(sources, read, |reader, Edge { common, .. }| {
        [warnings(common), rules::certificates(reader, common)].concat()
    })
}

pub(super) fn read(reader: &mut Reader, directory: &Path) -> Option<Edge> {
    let mut root = reader.root();
    let cluster_id = root.required("cluster_id");
    let region = root.required::<Name>("region");
    let zone = root.or("zone", "edge".parse().expect("it is a name"));
    let data_dir = root.required("data_dir");
    let serving = read_serving(&mut root, directory);
    let upstream = read_upstream(&mut root, directory);
    let super::AuthTable { operator_token_hashes, hides_names } = read_auth(root.table("auth"));
    let mut events = root.table("events");
    let event_sink = EventSink::read(&mut events);
    let event_spool = EventSpool::read_with_upstream(&mut events);
    let event_relays = EventRelay::read(&mut events, directory);
    drop(events);
    let bundle_key_file = read_bundle(&mut root, directory);
    drop(root);

    rules::identity(reader, None, data_dir.as_ref());
    check_listeners(reader, &serving);
    if let Some((upstream, _)) = &upstream
        && !serving.insecure
        && reader.are_valid(&["insecure"])
    {
        encryption(reader, upstream);
    }
    let region = region?;
    let (upstream, upstream_files) = upstream?;
    let upstream = Options { region: Some(region.to_string()), ..upstream };
    let common = Config {
        cluster_id: cluster_id?,
        region,
        zone,
        data_dir: data_dir?,
        operator_token_hashes,
        hides_names,
        event_sink,
        event_relays,
        event_spool,
        bundle_key_file,
        ..serving
    };
    Some(Edge { common, upstream, upstream_files })
}

/// Reads the settings that edges and agents share. The caller replaces the placeholders that it needs.
pub(super) fn read_serving(root: &mut Table<'_>, directory: &Path) -> Config {
    let unnamed: Name = UNNAMED_REGION.parse().expect("it is a name");
    let nowhere: super::Address = "localhost:1".parse().expect("it is a host and a port");
    let (counts_requests, metrics_push) = MetricsPush::read(root);
    Config {
        insecure: root.or("insecure", false),
        hides_names: false,
        shared: super::shared::SharedSettings::new(),
        tls: Tls::read(root, directory),
        listen: read_listen(root),
        freshness: Freshness::read(root),
        http: Http::read(root),
        countries: Countries::read(root, directory),
        event_spool: EventSpool::DEFAULT,
        network: Network::read(root),
        limits: Limits::read(root),
        counts_requests,
        metrics_push,
        telemetry: Telemetry::read(root),
        log: Log::read(root),
        cluster_id: unnamed.clone(),
        node_id: 0,
        max_state_version: meridian_proto::formats::STATE,
        region: unnamed.clone(),
        zone: unnamed,
        data_dir: PathBuf::new(),
        operator_token_hashes: Vec::new(),
        event_sink: None,
        event_relays: Vec::new(),
        client_secrets_dir: None,
        bundle_key_file: None,
        peer_tls: None,
        console_is_open: false,
        timing: Profile::default().timing(),
        role: Role::Learner,
        advertise: Advertise { grpc: nowhere.clone(), peer: nowhere },
        join: Join::default(),
        drain: Drain::default(),
        objectives: Objectives::default(),
        backup: None,
        founders: BTreeMap::new(),
    }
}

pub(super) fn check_listeners(reader: &mut Reader, config: &Config) {
    if reader.are_valid(&["listen"]) {
        rules::listen(reader, &config.listen);
        if !config.insecure && reader.are_valid(&["insecure", "tls"]) {
            rules::encryption(reader, &config.listen, config.tls.is_some(), true);
        }
    }
}

/// An edge has no peer listener.
fn read_listen(root: &mut Table<'_>) -> Listen {
    let mut table = root.table("listen");
    let mut address = |key, port| table.or(key, SocketAddr::from(([127, 0, 0, 1], port)));
    let (grpc, http, admin) = (address("grpc", 7400), address("http", 7402), address("admin", 7403));
    Listen {
        grpc,
        http,
        admin,
        sdk_grpc: table.find("sdk_grpc"),
        console: None,
        peer: SocketAddr::from(([127, 0, 0, 1], 0)),
    }
}

fn read_upstream(root: &mut Table<'_>, directory: &Path) -> Option<(Options, UpstreamFiles)> {
    let mut table = root.table("upstream");
    let endpoints = table.required::<Vec<Endpoint>>("endpoints");
    let token = joining::read_token_and_file(&mut table, directory);
    let files = ["ca_file", "certificate_file", "key_file"].map(|key| (key, table.find::<PathBuf>(key)));
    let server_name = table.find("server_name");
    let [ca, certificate, key] = files.clone().map(|(_, path)| Some(directory.join(path?)));
    let [ca_pem, certificate_pem, key_pem] = files.map(|(key, path)| {
        let read = text::read_pem(directory.join(path?));
        read.map_err(|error| table.refuse(key, format!("cannot be read: {error}"))).ok()
    });
    if !table.are_valid(&["ca_file", "certificate_file", "key_file", "server_name", "token", "token_file"]) {
        return None;
    }
    let identity = match (certificate_pem, key_pem) {
        (Some(certificate_pem), Some(key_pem)) => Some(Identity { certificate_pem, key_pem }),
        (None, None) => None,
        (Some(_), None) => {
            table.refuse("certificate_file", "has no key beside it: set upstream.key_file too");
            return None;
        }
        (None, Some(_)) => {
            table.refuse("key_file", "has no certificate: set upstream.certificate_file too");
            return None;
        }
    };
    let Some((token, token_file)) = token else {
        table.refuse(
            "token",
            "is missing: make one with `meridian operator create NAME --role edge`, and set it, or upstream.token_file",
        );
        return None;
    };
    let tls = meridian_client::Tls { ca_pem, identity, server_name };
    let is_asked = tls.ca_pem.is_some() || tls.identity.is_some() || tls.server_name.is_some();
    if is_asked && let Err(error) = tls.rustls() {
        table.refuse("ca_file", format!("cannot be used: {error}"));
        return None;
    }
    let options = Options { token: Some(token), tls: is_asked.then_some(tls), ..Options::new(endpoints?) };
    Some((options, UpstreamFiles { token: token_file, ca, certificate, key }))
}

fn encryption(reader: &mut Reader, upstream: &Options) {
    if upstream.endpoints.iter().any(|endpoint| !upstream.speaks_tls(endpoint) && !endpoint.is_local()) {
        reader.refuse(
            "upstream.endpoints",
            "would receive the token without TLS: write https://, or set insecure = true if the network is trusted",
        );
    }
}

fn warnings(config: &Config) -> Vec<String> {
    let mut warnings = Vec::new();
    if config.insecure {
        warnings
            .push("insecure = true: tokens, keys and documents may cross the network unencrypted".to_owned());
    }
    if config.data_dir.is_relative() {
        warnings.push(format!(
            "data_dir {:?} is relative: started from another directory, this edge finds no data",
            config.data_dir
        ));
    }
    warnings
}

impl ListItem for Endpoint {
    const PLURAL: &str = "endpoints";

    fn parse(text: &str) -> Result<Self, String> {
        text.parse().map_err(|error| format!("holds {error}"))
    }

    fn check_count(count: usize) -> Result<(), String> {
        match count {
            1..=Options::MAX_ENDPOINTS => Ok(()),
            _ => Err(format!(
                "has {count} endpoints: name 1 to {} nodes or edges to follow, such as us-east=https://10.0.0.1:7400",
                Options::MAX_ENDPOINTS
            )),
        }
    }
}
