//! The output of `meridian cert`: which file belongs in which setting.

use std::fmt::Write as _;
use std::path::Path;

use meridian_serve::config::ClientCertificates;
use rustls::pki_types::ServerName;
use serde_json::json;

use super::folder::{CertificateDir, CertificateRequest, NodeFiles, Pair};
use super::path_word;
use super::renewal::{Renewal, Renewed};

const AFTER_RENEWAL: &str =
    "Copy the .pem files of each directory to its machine. Running nodes load them within seconds.";

pub(super) fn json(folder: &CertificateDir, order: &CertificateRequest, warnings: &[String]) -> String {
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
        "warnings": warnings,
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
Valid for {} days; `meridian cert renew {}` makes new ones.
{} signs for any node: keep it off the nodes.",
        authority.certificate.display(),
        client.certificate.display(),
        client.key.display(),
        order.days,
        path_word(folder.path()),
        authority.key.display(),
    );
    text
}

/// Shows no settings, because the nodes have theirs.
pub(super) fn renewed_order_text(folder: &CertificateDir, order: &CertificateRequest) -> String {
    let mut text = String::new();
    for node in &order.nodes {
        let directory = folder.node_directory(node.id);
        let _ = writeln!(
            text,
            "renewed {} for {} days: {}",
            directory.display(),
            order.days,
            listed(&node.names)
        );
    }
    let _ = writeln!(text, "renewed {} for {} days", folder.client().certificate.display(), order.days);
    text + AFTER_RENEWAL
}

pub(super) fn renewal_json(renewal: &Renewal) -> String {
    let certificate = |Renewed { files, names, days, .. }: &Renewed| {
        json!({
            "certificate_file": shown(&files.certificate),
            "key_file": shown(&files.key),
            "names": names.iter().map(ServerName::to_str).collect::<Vec<_>>(),
            "days": days,
        })
    };
    json!({
        "cluster_id": renewal.cluster_id.as_str(),
        "certificates": renewal.certificates.iter().map(certificate).collect::<Vec<_>>(),
        "warnings": renewal.warnings,
    })
    .to_string()
}

pub(super) fn renewal_text(folder: &CertificateDir, renewal: &Renewal) -> String {
    let file = |renewed: &Renewed| {
        let path = &renewed.files.certificate;
        shown(path.strip_prefix(folder.path()).unwrap_or(path))
    };
    let width = renewal.certificates.iter().map(|renewed| file(renewed).len()).max().unwrap_or(0);
    let mut text = format!("{:width$}  DAYS  NAMES\n", "RENEWED");
    for renewed in &renewal.certificates {
        let line = format!("{:width$}  {:<4}  {}", file(renewed), renewed.days, listed(&renewed.names));
        let _ = writeln!(text, "{}", line.trim_end());
    }
    text + AFTER_RENEWAL
}

fn listed(names: &[ServerName<'static>]) -> String {
    names.iter().map(ServerName::to_str).collect::<Vec<_>>().join(", ")
}

fn shown(path: &Path) -> String {
    path.display().to_string()
}
