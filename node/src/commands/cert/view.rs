//! What is said of certificates that were made: which file goes where.

use std::fmt::Write as _;
use std::path::Path;

use serde_json::{Value, json};

use super::folder::{Folder, NodeFiles, Order, Pair};

/// For programs: one line.
pub(super) fn json(folder: &Folder, order: &Order) -> String {
    let of_node = |node: &super::Node| {
        let NodeFiles { public, peer, authority } = folder.node(node.id);
        json!({
            "node_id": node.id,
            "tls": with(files(&public), "client_ca_file", &authority),
            "peer_tls": with(files(&peer), "ca_file", &authority),
        })
    };
    let authority = folder.authority();
    json!({
        "cluster_id": order.cluster_id.as_str(),
        "days": order.days,
        "ca_file": shown(&authority.certificate),
        "ca_key_file": shown(&authority.key),
        "client": files(&folder.client()),
        "nodes": order.nodes.iter().map(of_node).collect::<Vec<_>>(),
    })
    .to_string()
}

fn files(pair: &Pair) -> Value {
    json!({ "certificate_file": shown(&pair.certificate), "key_file": shown(&pair.key) })
}

fn with(mut object: Value, key: &str, path: &Path) -> Value {
    object[key] = shown(path).into();
    object
}

/// For people: what to paste.
pub(super) fn text(folder: &Folder, order: &Order) -> String {
    let mut text = String::new();
    let authority = folder.authority();
    let client = folder.client();
    for node in &order.nodes {
        let NodeFiles { public, peer, authority } = folder.node(node.id);
        let _ = writeln!(
            text,
            "--node {node}: in its configuration

  [tls]
  certificate_file = {}
  key_file = {}
  client_ca_file = {}
  client_certificates = \"optional\"   # none, optional or required
  [peer_tls]
  certificate_file = {}
  key_file = {}
  ca_file = {}
",
            quoted(&public.certificate),
            quoted(&public.key),
            quoted(&authority),
            quoted(&peer.certificate),
            quoted(&peer.key),
            quoted(&authority),
        );
    }
    let _ = write!(
        text,
        "SDKs and operators: trust {}
  where a client certificate is asked for, show {}
  with the key {}
Valid for {} days; the same command with --renew makes new ones.
{} signs for any node: keep it off the nodes.",
        authority.certificate.display(),
        client.certificate.display(),
        client.key.display(),
        order.days,
        authority.key.display(),
    );
    text
}

/// As TOML has it.
fn quoted(path: &Path) -> toml::Value {
    toml::Value::String(shown(path))
}

fn shown(path: &Path) -> String {
    path.display().to_string()
}
