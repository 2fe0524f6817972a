//! The output of `meridian cert`: which file belongs in which setting.

use std::fmt::Write as _;
use std::path::Path;

use serde_json::json;

use super::folder::{CertificateDir, CertificateRequest, NodeFiles, Pair};
use crate::config::ClientCertificates;

pub(super) fn json(folder: &CertificateDir, order: &CertificateRequest) -> String {
    let files =
        |pair: &Pair| json!({ "certificate_file": shown(&pair.certificate), "key_file": shown(&pair.key) });
    let of_node = |node: &super::Node| {
        let NodeFiles { public, peer, authority } = folder.node(node.id);
        let (mut tls, mut peer_tls) = (files(&public), files(&peer));
        tls["client_ca_file"] = shown(&authority).into();
        peer_tls["ca_file"] = shown(&authority).into();
        json!({ "node_id": node.id, "tls": tls, "peer_tls": peer_tls })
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

pub(super) fn text(folder: &CertificateDir, order: &CertificateRequest) -> String {
    let mut text = String::new();
    let authority = folder.authority();
    let client = folder.client();
    for node in &order.nodes {
        let tables = folder.node(node.id).to_toml(ClientCertificates::Optional);
        let _ = writeln!(text, "--node {node}: in its configuration\n\n{tables}");
    }
    let _ = write!(
        text,
        "SDKs and operators: trust {}
  where a client certificate is asked for, show {}
  with the key {}
Valid for {} days; `meridian cert renew` with the same options makes new ones.
{} signs for any node: keep it off the nodes.",
        authority.certificate.display(),
        client.certificate.display(),
        client.key.display(),
        order.days,
        authority.key.display(),
    );
    text
}

fn shown(path: &Path) -> String {
    path.display().to_string()
}
