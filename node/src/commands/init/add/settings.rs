//! The settings of an added node or edge: those of the model, without what belongs to one machine.

use std::net::SocketAddr;
use std::path::Path;

use anyhow::Context as _;
use meridian_serve::config::schema;
use meridian_serve::config::shared::own_backup_url;
use toml::{Table, Value};

use super::{Addition, EDGE_TOKEN_FILE, known};
use crate::commands::cert::folder::{CertificateDir, NodeFiles, Pair};

pub(super) fn of_node(addition: &Addition<'_>) -> anyhow::Result<Table> {
    let Addition { site, role, .. } = addition;
    let mut settings = common(addition)?;
    settings.remove("founders");
    set(&mut settings, "node_id", i64::try_from(site.id).context("the node id is too large for TOML")?);
    set(&mut settings, "role", Value::try_from(role)?);
    set(table(&mut settings, "advertise"), "grpc", site.grpc());
    set(table(&mut settings, "advertise"), "peer", site.peer());
    let join = table(&mut settings, "join");
    join.retain(|key, _| key == "token_sha256");
    let seeds =
        addition.members().into_iter().map(|node| node.peer.as_str()).filter(|peer| *peer != site.peer());
    set(join, "seeds", seeds.collect::<Vec<_>>());
    let model = addition.model();
    let of_model =
        model.settings.get("data_dir").and_then(Value::as_str).map(|path| own_backup_url(Path::new(path)));
    if of_model.is_some_and(|url| model.value("backup", "url") == Some(&url.into())) {
        set(table(&mut settings, "backup"), "url", own_backup_url(&addition.data_dir()));
    }
    if settings.contains_key("peer_tls") {
        name_pair(table(&mut settings, "peer_tls"), &own_files().peer);
    }
    Ok(settings)
}

pub(super) fn of_edge(addition: &Addition<'_>) -> anyhow::Result<Table> {
    let model = addition.model();
    let mut settings = common(addition)?;
    let known = schema::of_edges();
    settings.retain(|key, _| known.iter().any(|it| it.key.split('.').next() == Some(key)));
    // An edge needs no first token, because it takes no commands.
    table(&mut settings, "auth").remove("operator_token_sha256");
    table(&mut settings, "auth").remove("client_secrets_dir");
    table(&mut settings, "listen").remove("peer");
    let has_tls = model.settings.contains_key("tls");
    let upstream = table(&mut settings, "upstream");
    set(upstream, "endpoints", known::endpoints(addition.members()));
    set(upstream, "token_file", EDGE_TOKEN_FILE);
    if has_tls {
        set(upstream, "ca_file", own_files().authority.display().to_string());
    }
    if model.requires_client_certificates() {
        name_pair(upstream, &CertificateDir::at("").client());
    }
    Ok(settings)
}

/// Returns the table of this name, which is empty if there was none.
pub(super) fn table<'a>(settings: &'a mut Table, name: &str) -> &'a mut Table {
    if !settings.get(name).is_some_and(Value::is_table) {
        set(settings, name, Table::new());
    }
    settings.get_mut(name).and_then(Value::as_table_mut).expect("it is a table now")
}

fn common(addition: &Addition<'_>) -> anyhow::Result<Table> {
    let site = addition.site;
    let mut settings = addition.model().settings.clone();
    set(&mut settings, "region", site.region.as_str());
    set(&mut settings, "zone", site.zone.as_str());
    set(&mut settings, "data_dir", addition.data_dir().to_str().context("the data directory is not UTF-8")?);
    let listen = table(&mut settings, "listen");
    let of_model = |listen: &Table, key: &str| listen.get(key)?.as_str()?.parse::<SocketAddr>().ok();
    let mut own = site.listen();
    // On a shared machine, the model holds that port.
    let ip = own.grpc.ip();
    let optional = |listen: &Table, key| {
        if site.host.is_loopback() {
            return None;
        }
        of_model(listen, key).map(|it| SocketAddr::new(ip, it.port()))
    };
    own.sdk_grpc = optional(listen, "sdk_grpc");
    own.console = optional(listen, "console");
    listen.remove("sdk_grpc");
    if own.console.is_none() {
        listen.remove("console");
    }
    for (key, mut address) in own.by_key() {
        // A listener that the operator has closed to the network stays closed.
        let closed = of_model(listen, key).filter(|it| it.ip().is_loopback() && !site.host.is_loopback());
        address.set_ip(closed.unwrap_or(address).ip());
        set(listen, key, address.to_string());
    }
    if settings.contains_key("tls") {
        name_pair(table(&mut settings, "tls"), &own_files().public);
    }
    Ok(settings)
}

/// Relative paths, so that the directory can be copied anywhere.
fn own_files() -> NodeFiles {
    NodeFiles::within(Path::new(""))
}

fn name_pair(table: &mut Table, pair: &Pair) {
    set(table, "certificate_file", pair.certificate.display().to_string());
    set(table, "key_file", pair.key.display().to_string());
}

fn set(table: &mut Table, key: &str, value: impl Into<Value>) {
    table.insert(key.to_owned(), value.into());
}
