//! The configuration of a node, parsed from a file, the environment and flags.
//!
//! Flags override the environment, which overrides a systemd credential, which overrides the file. All
//! problems are reported together, each with its key, value, origin and remedy. Unknown keys are problems
//! too. This module opens no socket and does not read the data directory.

mod address;
pub mod agent;
pub mod edge;
mod error;
pub mod explain;
mod joining;
mod limits;
mod memory;
mod network;
mod parse;
mod reader;
mod rules;
pub mod schema;
mod serving;
pub mod shared;
mod slo;
mod source;
mod telemetry;
#[cfg(test)]
mod tests;
mod tls;
mod vendor;
mod web_origin;

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};

use meridian_model::Name;
use meridian_replication::{AddressFilter, Options, Profile, Timing};

pub use address::Address;
pub use edge::Edge;
pub use error::{ConfigError, Problem};
pub use explain::explain;
use joining::Identity;
pub use joining::token_in;
pub use joining::{Advertise, Join, Role};
pub use limits::Limits;
pub use meridian_client::Secret;
pub use network::{ForwardedHeader, IpFilter, Network};
use parse::TokenHash;
pub use reader::{Origin, Setting};
use reader::{Reader, Table};
pub use serving::{Backup, Countries, Drain, EventRelay, EventSink, EventSpool, Freshness, Http, SinkFormat};
pub use slo::{Objectives, Slo};
pub use source::Sources;
pub use telemetry::{Collector, MetricsPush, Protocol, Sampling, Telemetry};
pub use tls::{ClientCertificates, Clients, PeerTls, Tls};
pub use vendor::Vendor;
pub use web_origin::WebOrigin;

/// A valid configuration. `docs/reference/configuration.md` describes each setting.
#[derive(Clone, Debug)]
pub struct Config {
    pub cluster_id: Name,
    /// 0 on an edge.
    pub node_id: u64,
    pub region: Name,
    pub zone: Name,
    pub data_dir: PathBuf,
    pub insecure: bool,
    pub tls: Option<Tls>,
    /// A node lacks it only if `insecure` is set.
    pub peer_tls: Option<PeerTls>,
    pub listen: Listen,
    pub operator_token_hashes: Vec<[u8; 32]>,
    /// Whether the console needs no token. Allowed only with a loopback admin listener.
    pub console_is_open: bool,
    /// Whether project names on the admin listener, and an edge's upstream, need an operator token.
    pub hides_names: bool,
    pub timing: Timing,
    pub max_state_version: u32,
    pub log: Log,
    pub role: Role,
    pub advertise: Advertise,
    pub join: Join,
    pub freshness: Freshness,
    pub drain: Drain,
    pub http: Http,
    pub network: Network,
    pub limits: Limits,
    /// Whether per-request metrics are recorded. Service levels depend on them.
    pub counts_requests: bool,
    pub metrics_push: Option<MetricsPush>,
    pub objectives: Objectives,
    pub backup: Option<Backup>,
    /// Has a file `ISSUER.secret` for each issuer whose client has a secret.
    pub client_secrets_dir: Option<PathBuf>,
    pub bundle_key_file: Option<PathBuf>,
    pub event_sink: Option<EventSink>,
    pub event_relays: Vec<EventRelay>,
    pub event_spool: EventSpool,
    pub countries: Countries,
    pub telemetry: Telemetry,
    /// The initial voters by node id. Either this node is among them, or `join` has seeds.
    pub founders: BTreeMap<u64, Founder>,
    /// Empty on an edge or an agent.
    pub shared: shared::SharedSettings,
}

/// The listen addresses. They differ from each other, except for port 0, which picks a free port.
#[derive(Clone, Copy, Debug)]
pub struct Listen {
    pub grpc: SocketAddr,
    pub peer: SocketAddr,
    pub http: SocketAddr,
    pub admin: SocketAddr,
    /// A second gRPC port, without the services of operators and edges.
    pub sdk_grpc: Option<SocketAddr>,
    /// The console and its routes, without metrics.
    pub console: Option<SocketAddr>,
}

impl Listen {
    pub fn consecutive(ip: IpAddr, base_port: u16) -> Self {
        let [grpc, peer, http, admin] = [0, 1, 2, 3].map(|offset| SocketAddr::new(ip, base_port + offset));
        Self { grpc, peer, http, admin, sdk_grpc: None, console: None }
    }

    pub fn by_key(&self) -> Vec<(&'static str, SocketAddr)> {
        let always = [("grpc", self.grpc), ("peer", self.peer), ("http", self.http), ("admin", self.admin)];
        let optional = [("sdk_grpc", self.sdk_grpc), ("console", self.console)];
        always
            .into_iter()
            .chain(optional.into_iter().filter_map(|(key, address)| Some((key, address?))))
            .collect()
    }
}

#[derive(Clone, Debug)]
pub struct Log {
    pub format: LogFormat,
    /// A tracing filter that is known to parse.
    pub filter: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LogFormat {
    Text,
    Json,
}

/// An initial voter, with the addresses at which peers and clients reach it.
#[derive(Clone, Debug)]
pub struct Founder {
    pub region: Name,
    pub zone: Name,
    pub peer: Address,
    pub grpc: Address,
}

#[derive(Clone, Debug)]
pub struct Loaded<C = Config> {
    pub config: C,
    /// The effective settings with their origins.
    pub settings: Vec<Setting>,
    /// Valid settings that are probably mistakes.
    pub warnings: Vec<String>,
}

/// Reads, merges and checks a node's configuration. An unreadable or malformed file is reported alone.
pub fn load(sources: Sources) -> Result<Loaded, ConfigError> {
    let file = sources.file.clone();
    let mut loaded = load_as(sources, read, |reader, config| {
        [rules::join_warnings(config), config.warnings(), rules::certificates(reader, config)].concat()
    })?;
    loaded.config.shared = shared::among(&loaded.settings, &file);
    Ok(loaded)
}

/// `check` returns warnings. It runs only on valid settings, because certificate names depend on them.
fn load_as<C>(
    sources: Sources,
    read: fn(&mut Reader, &Path) -> Option<C>,
    check: fn(&mut Reader, &C) -> Vec<String>,
) -> Result<Loaded<C>, ConfigError> {
    let has_file = sources.file != Path::new(edge::NO_FILE);
    let directory = match sources.file.parent() {
        Some(parent) if has_file => parent.to_owned(),
        _ => PathBuf::new(),
    };
    let mut reader = Reader::new(source::merge(sources)?)?;
    let config = read(&mut reader, &directory);
    let config = if reader.is_valid() { config } else { None };
    let warnings = config.as_ref().map(|config| check(&mut reader, config)).unwrap_or_default();
    let (settings, problems) = reader.finish();
    match config {
        Some(config) if problems.is_empty() => Ok(Loaded { config, settings, warnings }),
        _ => Err(ConfigError { problems }),
    }
}

/// Returns `None` only after reporting a problem. Certificate paths are relative to `directory`.
fn read(reader: &mut Reader, directory: &Path) -> Option<Config> {
    let mut root = reader.root();
    let cluster_id = root.required("cluster_id");
    let node_id = root.required("node_id");
    let region = root.required("region");
    let zone = root.required("zone");
    let data_dir = root.required::<PathBuf>("data_dir");
    let role = root.or("role", Role::default());
    let insecure = root.or("insecure", false);
    let tls = Tls::read(&mut root, directory);
    let peer_tls = PeerTls::read(&mut root, directory);
    let listen = Listen::read(&mut root);
    let given = {
        let mut table = root.table("advertise");
        [table.find("grpc"), table.find("peer")]
    };
    let join = Join::read(&mut root, directory);
    let mut auth = root.table("auth");
    let client_secrets_dir = auth.find::<PathBuf>("client_secrets_dir").map(|path| directory.join(path));
    let AuthTable { operator_token_hashes, hides_names } = read_auth(auth);
    let console_is_open = root.table("console").or("open", false);
    let timing = read_timing(&mut root);
    let [oldest, newest] =
        [meridian_proto::formats::MIN_STATE, meridian_proto::formats::STATE].map(u64::from);
    let max_state_version =
        root.number("max_state_version", newest, oldest..=newest, "for this program: remove the setting")
            as u32;
    let freshness = Freshness::read(&mut root);
    let drain = Drain::read(&mut root);
    let http = Http::read(&mut root);
    let network = Network::read(&mut root);
    let limits = Limits::read(&mut root);
    let (counts_requests, metrics_push) = MetricsPush::read(&mut root);
    let objectives = Objectives::read(&mut root);
    let backup = Backup::read(&mut root, data_dir.as_deref());
    let bundle_key_file = read_bundle(&mut root, directory);
    let mut events = root.table("events");
    let event_sink = EventSink::read(&mut events);
    let event_spool = EventSpool::read(&mut events);
    let event_relays = EventRelay::read(&mut events, directory);
    drop(events);
    let countries = Countries::read(&mut root, directory);
    let telemetry = Telemetry::read(&mut root);
    let log = Log::read(&mut root);
    let founders =
        root.each("founders", "list the first voters, or leave it out and set join.seeds", read_founder);
    drop(root);

    rules::identity(reader, node_id, data_dir.as_ref());
    if reader.are_valid(&["listen"]) {
        rules::listen(reader, &listen);
        if console_is_open {
            rules::open_console(reader, &listen);
        }
        if !insecure && reader.are_valid(&["insecure", "tls", "peer_tls"]) {
            rules::encryption(reader, &listen, tls.is_some(), peer_tls.is_some());
        }
    }
    if let (Some(cluster_id), Some(_)) = (&cluster_id, &peer_tls) {
        tls::check_cluster_id(reader, cluster_id);
    }
    if reader.are_valid(&["raft"]) {
        rules::timing(reader, &timing);
    }
    // Checked as a list, so that duplicate ids are found and problems name their index.
    let founders: Vec<(u64, Founder)> = founders?;
    rules::founders(reader, &founders);
    let founders: BTreeMap<u64, Founder> = founders.into_iter().collect();
    let (node_id, region, zone) = (node_id?, region?, zone?);
    if reader.are_valid(&["role", "join"]) {
        joining::check(reader, &Identity { node_id, region: &region, zone: &zone, role }, &founders, &join);
    }
    if !reader.are_valid(&["advertise", "listen.grpc", "listen.peer"]) {
        return None;
    }
    let advertise = joining::advertise(reader, given, founders.get(&node_id), &listen)?;
    Some(Config {
        cluster_id: cluster_id?,
        node_id,
        region,
        zone,
        data_dir: data_dir?,
        insecure,
        tls,
        peer_tls,
        listen,
        operator_token_hashes,
        console_is_open,
        hides_names,
        timing,
        max_state_version,
        log,
        role,
        advertise,
        join,
        freshness,
        drain,
        http,
        network,
        limits,
        counts_requests,
        metrics_push,
        objectives,
        backup,
        client_secrets_dir,
        bundle_key_file,
        event_sink,
        event_relays,
        event_spool,
        countries,
        telemetry,
        founders,
        shared: shared::SharedSettings::new(),
    })
}

impl Listen {
    fn read(root: &mut Table<'_>) -> Self {
        let mut table = root.table("listen");
        let mut address = |key, port| table.or(key, SocketAddr::from(([127, 0, 0, 1], port)));
        Self {
            grpc: address("grpc", 7400),
            peer: address("peer", 7401),
            http: address("http", 7402),
            admin: address("admin", 7403),
            sdk_grpc: table.find("sdk_grpc"),
            console: table.find("console"),
        }
    }
}

struct AuthTable {
    operator_token_hashes: Vec<[u8; 32]>,
    hides_names: bool,
}

fn read_auth(mut table: Table<'_>) -> AuthTable {
    let hashes = table.or("operator_token_sha256", Vec::<TokenHash>::new());
    let operator_token_hashes = hashes.into_iter().map(|hash| hash.0).collect();
    AuthTable { operator_token_hashes, hides_names: table.or("hide_names", false) }
}

fn read_bundle(root: &mut Table<'_>, directory: &Path) -> Option<PathBuf> {
    root.table("bundle").find::<PathBuf>("key_file").map(|path| directory.join(path))
}

fn read_timing(root: &mut Table<'_>) -> Timing {
    /// A value outside this range is almost certainly in the wrong unit.
    const CLOCK_MS: RangeInclusive<u64> = 1..=60_000;
    let mut table = root.table("raft");
    let default = table.or("profile", Profile::default()).timing();
    let mut clock = |key, default| table.number(key, default, CLOCK_MS, "milliseconds");
    Timing {
        heartbeat_interval_ms: clock("heartbeat_interval_ms", default.heartbeat_interval_ms),
        election_timeout_min_ms: clock("election_timeout_min_ms", default.election_timeout_min_ms),
        election_timeout_max_ms: clock("election_timeout_max_ms", default.election_timeout_max_ms),
    }
}

impl Log {
    fn read(root: &mut Table<'_>) -> Self {
        let mut table = root.table("log");
        let format = table.or("format", LogFormat::Text);
        // openraft logs every vote, and warns about every message to a node that is down.
        let filter = table.or("level", parse::Filter("info,openraft=error".to_owned()));
        Self { format, filter: filter.0 }
    }
}

fn read_founder(table: &mut Table<'_>) -> Option<(u64, Founder)> {
    let node_id = table.required("node_id");
    let (region, zone) = (table.required("region"), table.required("zone"));
    let (peer, grpc) = (table.required("peer"), table.required("grpc"));
    Some((node_id?, Founder { region: region?, zone: zone?, peer: peer?, grpc: grpc? }))
}

impl Config {
    /// Warnings that hold while the node runs. Certificates are left out, because they can be replaced.
    pub fn warnings(&self) -> Vec<String> {
        rules::warnings(self)
    }

    /// The replication options without certificates, which [`crate::tls::Tls::peers`] supplies.
    pub fn replication(&self) -> Options {
        let ip_filter = self.network.peer.clone();
        let member =
            |region: &Name, zone: &Name, peer: &Address, grpc: &Address| meridian_replication::Founder {
                region: region.to_string(),
                zone: zone.to_string(),
                peer_address: peer.to_string(),
                grpc_address: grpc.to_string(),
            };
        let founder = |it: &Founder| member(&it.region, &it.zone, &it.peer, &it.grpc);
        Options {
            cluster_id: self.cluster_id.to_string(),
            node_id: self.node_id,
            own: member(&self.region, &self.zone, &self.advertise.peer, &self.advertise.grpc),
            founders: self.founders.iter().map(|(id, it)| (*id, founder(it))).collect(),
            join: meridian_replication::Join {
                seeds: self.join.seeds.iter().map(Address::to_string).collect(),
                token: self.join.token.as_ref().map(|token| token.expose().to_owned()),
                wants_vote: self.role == Role::Voter,
                forget_after_ms: self.join.forget_after_ms,
                token_sha256: self.join.token_sha256.clone(),
            },
            data_dir: self.data_dir.clone(),
            timing: self.timing,
            operator_token_sha256: self.operator_token_hashes.clone(),
            max_state_version: self.max_state_version,
            software_version: env!("CARGO_PKG_VERSION").to_owned(),
            tls: None,
            admits: Some(AddressFilter::new(move |address| ip_filter.admits(address))),
        }
    }
}
