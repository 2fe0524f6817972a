//! Asks the running cluster of a directory about itself.

use std::path::Path;

use anyhow::{Context as _, ensure};
use meridian_ctl::Global;
use meridian_proto::admin_v2::DescribeClusterResponse;

use super::super::OPERATOR_TOKEN_FILE;
use super::known::{self, KnownNode};
use crate::commands::cert::folder::CertificateDir;

/// `nodes` are those of the directory, and never empty.
pub(super) async fn describe(
    directory: &Path,
    nodes: &[KnownNode],
    global: Global,
) -> anyhow::Result<DescribeClusterResponse> {
    let client = reach(directory, nodes, global)?.client().await?;
    let described = client.describe_cluster_with_settings().await?;
    ensure!(!described.voters.is_empty(), "no voter tells its settings, which needs release 0.7.0");
    let expected = &nodes[0].cluster_id;
    ensure!(
        described.cluster_id == expected.as_str(),
        "cluster {} answers, and not {expected}",
        described.cluster_id
    );
    Ok(described)
}

/// Uses the directory's own nodes and token, unless the operator has named a cluster.
fn reach(directory: &Path, nodes: &[KnownNode], mut global: Global) -> anyhow::Result<Global> {
    let token_file = directory.join(OPERATOR_TOKEN_FILE);
    if global.names_cluster() || !token_file.exists() {
        return Ok(global);
    }
    let existing = |path: &Path| path.exists().then(|| path.to_owned());
    let endpoints = known::endpoints(nodes).into_iter().map(|it| it.parse()).collect::<Result<_, _>>();
    global.name_endpoints(endpoints.context("a node in the directory has an invalid address")?);
    let folder = CertificateDir::at(directory);
    global.ca = global.ca.or_else(|| existing(&folder.authority().certificate));
    if global.client_certificate.is_none() && nodes[0].requires_client_certificates() {
        let client = folder.client();
        (global.client_certificate, global.client_key) =
            (existing(&client.certificate), existing(&client.key));
    }
    if global.token.is_none() {
        global.token_file.get_or_insert(token_file);
    }
    Ok(global)
}
