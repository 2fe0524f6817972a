//! What an application is told about the cluster.

use std::ffi::OsString;
use std::fmt::Write as _;
use std::fs;
use std::path::Path;

use anyhow::Context as _;

use crate::clients::{PROJECT, Served, environment_name};
use crate::cluster::Cluster;
use crate::cluster::config::{GRPC_PORT, HTTP_PORT, host_name};
use crate::isolation;

const HOSTS: &str = "/etc/hosts";

/// Only the variables of the `meridian` commands begin with `MERIDIAN_`, because a daemon that the application
/// starts would refuse others as unknown settings.
pub(super) fn of(
    cluster: &Cluster,
    region: usize,
    served: &Served,
    end_file: &Path,
) -> Vec<(&'static str, OsString)> {
    let mut nodes: Vec<usize> = (0..cluster.nodes.len()).collect();
    nodes.sort_by_key(|node| cluster.region_of[*node] != region);
    let list =
        |item: &dyn Fn(usize) -> String| nodes.iter().map(|node| item(*node)).collect::<Vec<_>>().join(",");
    let scheme = if cluster.certificates.is_some() { "https" } else { "http" };
    let mut variables = vec![
        ("MERIDIAN_ENDPOINTS", list(&|node| cluster.endpoint(node)).into()),
        ("MERIDIAN_SDK_KEY", served.key.clone().into()),
        ("MERIDIAN_TOKEN", served.key.clone().into()),
        ("CHAOS_GRPC", list(&|node| cluster.address(node, GRPC_PORT).to_string()).into()),
        ("CHAOS_HTTP", list(&|node| format!("{scheme}://{}", cluster.address(node, HTTP_PORT))).into()),
        ("CHAOS_HOST", host_name(&cluster.regions[region]).into()),
        ("CHAOS_REGION", cluster.regions[region].clone().into()),
        ("CHAOS_ENVIRONMENT", format!("{PROJECT}/{}", environment_name(served.environment)).into()),
        ("CHAOS_OPERATOR_TOKEN", cluster.operator_token.clone().into()),
        ("CHAOS_END_FILE", end_file.into()),
        ("CHAOS_MERIDIAN", cluster.nodes[0].binary.clone().into()),
        // Without it, glibc returns only the first address that the hosts file has for a name.
        ("RESOLV_MULTI", "on".into()),
    ];
    variables.extend(cluster.certificates.as_ref().map(|it| ("MERIDIAN_CA", it.authority_file().into())));
    variables
}

/// Gives the nodes of each region one name, because some SDKs fail over only between the addresses of a name.
pub(super) fn name_regions(cluster: &Cluster) -> anyhow::Result<()> {
    let mut hosts = fs::read_to_string(HOSTS).with_context(|| format!("cannot read {HOSTS}"))? + "\n";
    for (node, region) in cluster.region_of.iter().enumerate() {
        let _ = writeln!(hosts, "{} {}", cluster.address(node, 0).ip(), host_name(&cluster.regions[*region]));
    }
    // These names outlast a fault of DNS, because no node can help an SDK that does not find its agent.
    for (name, host) in &cluster.sites {
        let _ = writeln!(hosts, "{} {}", cluster.network.host(*host).address, host_name(name));
    }
    isolation::replace_file(HOSTS, &hosts, &cluster.files)
}
