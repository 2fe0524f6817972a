//! The output of `meridian init`: the tokens and the next steps.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;

use meridian_ctl::shell_word;
use serde_json::json;

use super::{Cluster, NODE_FILE, Site};
use crate::commands::cert::folder::CertificateDir;
use crate::commands::cert::path_word;

pub(super) fn json(cluster: &Cluster) -> String {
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
        "endpoints": cluster.args.nodes.iter().map(|site| cluster.address(site)).collect::<Vec<_>>(),
        "agents": cluster.regions().map(|region| (region, cluster.endpoints_from(region))).collect::<BTreeMap<_, _>>(),
        "ca_file": shown(folder.authority().certificate),
        "client_certificate_file": shown(folder.client().certificate),
        "client_key_file": shown(folder.client().key),
        "nodes": cluster.args.nodes.iter().map(node).collect::<Vec<_>>(),
        "warnings": cluster.warnings,
    })
    .to_string()
}

pub(super) fn text(cluster: &Cluster) -> String {
    let folder = CertificateDir::at(&cluster.directory);
    let mut text = String::new();
    for warning in &cluster.warnings {
        let _ = writeln!(text, "warning: {warning}");
    }
    let _ = writeln!(text, "operator token   {}", cluster.operator_token);
    if let Some(token) = &cluster.join_token {
        let _ = writeln!(text, "join token       {token}");
    }
    text.push_str(
        "Store the tokens now: they are not shown again, and the files hold only their hashes.\n\n",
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
    let on_one_machine = cluster.args.nodes.iter().any(|site| site.host.is_loopback());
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
    let _ = write!(
        text,
        "and ask it:
  export MERIDIAN_ENDPOINTS={}
  export MERIDIAN_TOKEN=…   # the operator token
",
        shell_word(&cluster.labelled(cluster.args.nodes.iter()))
    );
    if cluster.made_certificates() {
        let _ = writeln!(text, "  export MERIDIAN_CA={}", path_word(&folder.authority().certificate));
        if cluster.args.client_certificates == meridian_serve::config::ClientCertificates::Required {
            let client = folder.client();
            let _ = writeln!(text, "  export MERIDIAN_CLIENT_CERTIFICATE={}", path_word(&client.certificate));
            let _ = writeln!(text, "  export MERIDIAN_CLIENT_KEY={}", path_word(&client.key));
        }
    }
    let _ = write!(
        text,
        "  meridian status

To keep these variables and the token for other shells, which then add --context {0}:
  meridian context set {0}

Give each agent the settings of its own region, so that it gets a rollout in that region's stage:
",
        cluster.id
    );
    for region in cluster.regions() {
        let endpoints = cluster.endpoints_from(region);
        let _ = writeln!(
            text,
            "  meridian agent --region {region} --endpoints {} --cache-dir DIR",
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

impl Cluster {
    fn made_certificates(&self) -> bool {
        !self.args.no_tls && !self.args.own_certificates
    }

    fn address(&self, site: &Site) -> String {
        format!("{}://{}", if self.args.no_tls { "http" } else { "https" }, site.grpc())
    }

    fn labelled<'a>(&self, sites: impl Iterator<Item = &'a Site>) -> String {
        sites.map(|site| format!("{}={}", site.region, self.address(site))).collect::<Vec<_>>().join(",")
    }

    fn regions(&self) -> impl Iterator<Item = &str> {
        self.args.nodes.iter().map(|site| site.region.as_str()).collect::<BTreeSet<_>>().into_iter()
    }

    /// All endpoints, with those of this region first, because a client without `--region` takes the first label for its own.
    fn endpoints_from(&self, region: &str) -> String {
        let (own, others): (Vec<_>, Vec<_>) =
            self.args.nodes.iter().partition(|site| site.region.as_str() == region);
        self.labelled(own.into_iter().chain(others))
    }
}
