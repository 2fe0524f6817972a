//! The output of `meridian init`: the tokens and the next steps.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use meridian_client::Error;
use meridian_ctl::shell_word;
use serde_json::json;

use super::{Cluster, NODE_FILE, OPERATOR_TOKEN_FILE, Site};
use crate::commands::cert::folder::CertificateDir;
use crate::commands::cert::path_word;

pub(super) fn json(cluster: &Cluster, context: &Result<(), Error>) -> String {
    let folder = CertificateDir::at(&cluster.directory);
    let node = |site: &Site| {
        json!({
            "node_id": site.id,
            "region": site.region.as_str(),
            "zone": site.zone.as_str(),
            "grpc": site.grpc(),
            "config": folder.node_directory(site.id).join(NODE_FILE).display().to_string(),
        })
    };
    let made = cluster.made_certificates();
    let shown = |path: std::path::PathBuf| made.then(|| path.display().to_string());
    json!({
        "cluster_id": cluster.id.as_str(),
        "operator_token": cluster.operator_token,
        "join_token": cluster.join_token,
        "token_file": cluster.directory.join(OPERATOR_TOKEN_FILE).display().to_string(),
        "context": context.is_ok().then_some(cluster.id.as_str()),
        "endpoints": cluster.args.nodes.iter().map(|site| cluster.address(site)).collect::<Vec<_>>(),
        "agents": cluster.regions().map(|region| (region, endpoints_from(cluster, region))).collect::<BTreeMap<_, _>>(),
        "ca_file": shown(folder.authority().certificate),
        "client_certificate_file": shown(folder.client().certificate),
        "client_key_file": shown(folder.client().key),
        "nodes": cluster.args.nodes.iter().map(node).collect::<Vec<_>>(),
        "warnings": cluster.warnings,
    })
    .to_string()
}

pub(super) fn text(cluster: &Cluster, context: &Result<(), Error>) -> String {
    let folder = CertificateDir::at(&cluster.directory);
    let mut text = String::new();
    for warning in &cluster.warnings {
        let _ = writeln!(text, "warning: {warning}");
    }
    let _ = writeln!(text, "operator token   {}", cluster.operator_token);
    if let Some(token) = &cluster.join_token {
        let _ = writeln!(text, "join token       {token}");
    }
    let _ = writeln!(
        text,
        "The tokens are in private files in {}. The nodes get only their hashes.\n",
        cluster.directory.display()
    );
    if cluster.args.own_certificates {
        let _ = writeln!(
            text,
            "Put into each node's directory:
  public.pem, public-key.pem   certificate and key for its clients
  peer.pem, peer-key.pem       certificate and key for its peers, with the name node-ID.{}.meridian
  ca.pem                       the certificate authority that it trusts
",
            cluster.id
        );
    }
    let on_one_machine = cluster.is_on_one_machine();
    let _ = writeln!(
        text,
        "Then start each node{}:",
        if on_one_machine { "" } else { ", its directory copied to its machine" }
    );
    for site in &cluster.args.nodes {
        let directory = folder.node_directory(site.id);
        if on_one_machine {
            let _ = writeln!(text, "  meridian serve --config {}", path_word(&directory.join(NODE_FILE)));
        } else {
            let _ = writeln!(
                text,
                "  {} on {}: meridian serve --config {NODE_FILE}",
                directory.display(),
                site.host
            );
        }
    }
    let _ = match context {
        Ok(()) => writeln!(
            text,
            "Check it through its context:\n  meridian doctor --context {}\nOr set these variables:",
            cluster.id
        ),
        Err(error) => {
            writeln!(text, "No context is stored: {error}. Set these variables, and run `meridian doctor`:")
        }
    };
    let endpoints: Vec<_> = cluster.args.nodes.iter().map(|site| cluster.labelled(site)).collect();
    let _ = writeln!(text, "  export MERIDIAN_ENDPOINTS={}", shell_word(&endpoints.join(",")));
    let _ = writeln!(
        text,
        "  export MERIDIAN_TOKEN=$(cat {})",
        path_word(&cluster.directory.join(OPERATOR_TOKEN_FILE))
    );
    let tls = cluster.tls_files();
    for (name, path) in [("CA", tls.ca), ("CLIENT_CERTIFICATE", tls.certificate), ("CLIENT_KEY", tls.key)] {
        if let Some(path) = path {
            let _ = writeln!(text, "  export MERIDIAN_{name}={}", path_word(&path));
        }
    }
    text.push_str("\nGive each agent the settings of its own region, so that it gets a rollout in that region's stage:\n");
    let authority = if cluster.args.no_tls { "" } else { " --ca ca.pem" };
    for region in cluster.regions() {
        let endpoints = endpoints_from(cluster, region);
        let _ = writeln!(
            text,
            "  meridian agent --region {region} --endpoints {}{authority} --key KEY --cache-dir DIR",
            shell_word(&endpoints)
        );
    }
    text.push_str("\nKeep this directory, because `meridian init --add` writes further nodes from it.");
    if cluster.made_certificates() {
        let _ = write!(
            text,
            "

{} signs for any node: keep it off the nodes.
Certificates are valid for {} days. To renew them:
  meridian cert renew {}",
            folder.authority().key.display(),
            cluster.args.days,
            path_word(&cluster.directory),
        );
    }
    text
}

/// All endpoints, with those of this region first, because a client without `--region` takes the first label for its own.
fn endpoints_from(cluster: &Cluster, region: &str) -> String {
    let (own, others): (Vec<_>, Vec<_>) =
        cluster.args.nodes.iter().partition(|site| site.region.as_str() == region);
    own.into_iter().chain(others).map(|site| cluster.labelled(site)).collect::<Vec<_>>().join(",")
}
