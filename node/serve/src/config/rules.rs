//! Rules that combine several settings, and warnings about likely mistakes.

use std::collections::{BTreeMap, HashMap};
use std::path::{Path, PathBuf};

use meridian_model::Name;
use meridian_replication::Timing;

use super::reader::Reader;
use super::{Config, EventRelay, Founder, Listen, Vendor};
use crate::tls::signing;

pub(super) fn identity(reader: &mut Reader, node_id: Option<u64>, data_dir: Option<&PathBuf>) {
    if node_id == Some(0) {
        reader.refuse("node_id", "must be 1 or more");
    }
    if data_dir.is_some_and(|path| path.as_os_str().is_empty()) {
        reader.refuse("data_dir", "is empty: name a directory that only this node uses");
    }
}

/// Applies unless `insecure` is set.
pub(super) fn encryption(reader: &mut Reader, listen: &Listen, tls: bool, peer_tls: bool) {
    if !peer_tls {
        reader.refuse(
            "peer_tls",
            "is missing: nodes authenticate each other by certificate; name this node's in [peer_tls], or set \
             insecure = true if the network is trusted (`meridian cert create` generates certificates)",
        );
    }
    let public = listen.by_key().into_iter().filter(|(name, _)| *name != "peer");
    for (name, _) in public.filter(|(_, address)| !tls && !address.ip().is_loopback()) {
        reader.refuse(
            &format!("listen.{name}"),
            "can be reached from other machines, and without TLS: name a certificate in [tls], listen on a loopback \
             address, or set insecure = true if the network is trusted",
        );
    }
}

pub(super) fn open_console(reader: &mut Reader, listen: &Listen) {
    if listen.console.is_some() {
        reader.refuse(
            "console.open",
            "would let everyone who reaches listen.console read without a token: leave one of the two out",
        );
    }
    if !listen.admin.ip().is_loopback() {
        reader.refuse(
            "console.open",
            "is only for a console on this machine: let listen.admin be a loopback address, or leave it out and \
             give people tokens (`meridian operator create NAME --role reader`)",
        );
    }
}

/// Reports unusable certificate and key files, and returns warnings about the others.
pub(super) fn certificates(reader: &mut Reader, config: &Config) -> Vec<String> {
    let (wrong, warnings) = crate::tls::examine(&config.into());
    // Checked at startup, so that a bad key does not go unnoticed until the first bundle.
    let bundle_key = config.bundle_key_file.as_ref().map(|path| signing::read(signing::SETTING, path));
    for wrong in wrong.into_iter().chain(bundle_key.and_then(Result::err)) {
        reader.refuse(wrong.key, wrong.problem);
    }
    if let Some(Err(error)) = config.countries.file.as_ref().map(maxminddb::Reader::open_readfile) {
        reader.refuse("countries.file", format!("cannot be read: {error}; name an unpacked .mmdb file"));
    }
    warnings
        .into_iter()
        .chain(unused_country_header(config))
        .chain(config.event_relays.iter().filter_map(relay_warning))
        .collect()
}

fn unused_country_header(config: &Config) -> Option<String> {
    let text =
        "countries.header has no effect: name the proxies that write it in network.http.forwarded_from";
    (config.countries.header.is_some() && !config.network.http.has_http_proxies()).then(|| text.to_owned())
}

/// These are warnings, because a proxy may have any path, and a key may arrive after the start.
fn relay_warning(relay: &EventRelay) -> Option<String> {
    let is_v1 = relay.url.trim_end_matches('/').ends_with("/v1");
    let problem = match relay.vendor {
        Vendor::Unleash if is_v1 => {
            "has a URL like Statsig's, but relays to Unleash: set its vendor to statsig".to_owned()
        }
        Vendor::Statsig if !is_v1 => "has a URL that does not end with /v1, as Statsig's does".to_owned(),
        _ if !relay.key_file.is_file() => format!("sends nothing until {} exists", relay.key_file.display()),
        _ => return None,
    };
    Some(format!("the events.relay of {} {problem}", relay.environment))
}

pub(super) fn listen(reader: &mut Reader, listen: &Listen) {
    let mut taken: HashMap<std::net::SocketAddr, &str> = HashMap::new();
    for (name, address) in listen.by_key() {
        let key = format!("listen.{name}");
        if address.port() == 0 {
            continue;
        }
        if let Some(other) = taken.insert(address, name) {
            reader.refuse(&key, format!("is the address of listen.{other} too: each listener needs its own"));
        }
    }
}

pub(super) fn timing(reader: &mut Reader, timing: &Timing) {
    let Timing { heartbeat_interval_ms, election_timeout_min_ms, election_timeout_max_ms } = *timing;
    if election_timeout_min_ms < 2 * heartbeat_interval_ms {
        reader.refuse(
            "raft.election_timeout_min_ms",
            format!(
                "must be at least twice raft.heartbeat_interval_ms ({heartbeat_interval_ms}), or one late heartbeat \
                 costs an election"
            ),
        );
    }
    if election_timeout_max_ms <= election_timeout_min_ms {
        reader.refuse(
            "raft.election_timeout_max_ms",
            format!("must be above raft.election_timeout_min_ms ({election_timeout_min_ms})"),
        );
    }
}

pub(super) fn founders(reader: &mut Reader, founders: &[(u64, Founder)]) {
    let mut ids: HashMap<u64, usize> = HashMap::new();
    let mut addresses: HashMap<&super::Address, String> = HashMap::new();
    for (index, (node_id, founder)) in founders.iter().enumerate() {
        let id_key = format!("founders[{index}].node_id");
        if *node_id == 0 {
            reader.refuse(&id_key, "must be 1 or more");
        }
        if let Some(other) = ids.insert(*node_id, index) {
            reader.refuse(&id_key, format!("is the id of founders[{other}] too: each node needs its own"));
        }
        for (name, address) in [("peer", &founder.peer), ("grpc", &founder.grpc)] {
            let key = format!("founders[{index}].{name}");
            if let Some(other) = addresses.insert(address, key.clone()) {
                reader.refuse(&key, format!("is the address of {other} too: each listener needs its own"));
            }
        }
    }
}

pub(super) fn warnings(config: &Config) -> Vec<String> {
    let mut warnings = Vec::new();
    if config.operator_token_hashes.is_empty() {
        warnings.push(
            "auth.operator_token_sha256 is empty: this node accepts only tokens stored in the cluster; `meridian token` \
             makes a token"
                .to_owned(),
        );
    }
    if config.insecure {
        warnings.push(insecure(config));
    }
    if Path::is_relative(&config.data_dir) {
        warnings.push(format!(
            "data_dir {:?} is relative: started from another directory, this node finds no data",
            config.data_dir
        ));
    }
    let (listen, told) = (&config.listen, &config.advertise);
    for (name, listen, told) in [("peer", listen.peer, &told.peer), ("grpc", listen.grpc, &told.grpc)] {
        if listen.port() != told.port() {
            warnings.push(format!(
                "listen.{name} has port {}, but others are told to reach this node at {told}",
                listen.port()
            ));
        }
    }
    warnings
}

/// Warnings that matter only until the node is a member.
pub(super) fn join_warnings(config: &Config) -> Vec<String> {
    let mut warnings = placement(&config.founders);
    if !config.founders.contains_key(&config.node_id) && config.join.token.is_none() {
        warnings.push(
            "join.token is not set: this node waits until an operator lets it in with `meridian member add`"
                .to_owned(),
        );
    }
    warnings
}

fn insecure(config: &Config) -> String {
    let plain = match (&config.tls, &config.peer_tls) {
        (Some(_), Some(_)) => {
            return "insecure = true, and everything is encrypted anyway: leave it out, so that a node that lost \
                    its certificates does not start without"
                .to_owned();
        }
        (None, Some(_)) => "tokens, keys and documents may cross the network unencrypted",
        (Some(_), None) => "peer connections are neither authenticated nor encrypted",
        (None, None) => {
            "tokens, keys and documents may cross the network unencrypted, and peers are not authenticated"
        }
    };
    format!("insecure = true: {plain}")
}

/// Warns about failures that this placement of voters does not survive.
fn placement(founders: &BTreeMap<u64, Founder>) -> Vec<String> {
    let mut warnings = Vec::new();
    let voters = founders.len();
    if voters == 0 {
        return warnings;
    }
    if voters == 1 {
        return vec![
            "there is only one initial member: the cluster does not survive its loss; name three in three regions"
                .to_owned(),
        ];
    }
    if voters.is_multiple_of(2) {
        warnings.push(format!(
            "{voters} initial members are an even number: they survive no more losses than {} do",
            voters - 1
        ));
    }
    let mut regions: BTreeMap<&Name, usize> = BTreeMap::new();
    let mut zones: BTreeMap<(&Name, &Name), Vec<u64>> = BTreeMap::new();
    for (node_id, founder) in founders {
        *regions.entry(&founder.region).or_default() += 1;
        zones.entry((&founder.region, &founder.zone)).or_default().push(*node_id);
    }
    for (region, votes) in regions.into_iter().filter(|(_, votes)| 2 * votes > voters) {
        warnings.push(format!(
            "region {region} holds {votes} of {voters} votes: without it nothing can be published anywhere"
        ));
    }
    for ((region, zone), nodes) in zones.into_iter().filter(|(_, nodes)| nodes.len() > 1) {
        warnings.push(format!(
            "founders {nodes:?} share zone {zone} of region {region}: they would all fail together"
        ));
    }
    warnings
}
