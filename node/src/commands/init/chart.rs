//! The values with which the Helm chart runs the nodes that `meridian init` has written.

use std::fmt::Write as _;

use super::{Cluster, Site};

pub(super) const VALUES_FILE: &str = "values.yaml";

/// Pods of one release have names such as `meridian-node-1-0.meridian-peers.config.svc`. Other hosts are members of several releases.
pub(super) fn values(cluster: &Cluster) -> String {
    let sites = &cluster.args.nodes;
    let mut text = format!(
        "# For the Helm chart, written by `meridian init`.\ntls: {}\nedges: {{ clusterId: \"{}\" }}\n",
        !cluster.args.no_tls, cluster.id
    );
    if cluster.join_token.is_some() {
        text.push_str("envFrom: [{ secretRef: { name: meridian-secrets } }]\n");
    }
    if !sites.iter().all(|site| pod(site).is_some()) {
        text.push_str("# Each Kubernetes cluster adds its own `regions`.\nmembers:\n");
        for Site { id, region, host, .. } in sites {
            let _ = writeln!(text, "  - {{ id: {id}, region: \"{region}\", host: \"{host}\" }}");
        }
        return text;
    }
    text.push_str("# Each nodeSelector must fit the labels of your machines.\nregions:\n");
    // Edges need a token from the running cluster, so a first install with them would never become ready.
    for region in cluster.regions() {
        let has_own_set =
            |site: &&Site| pod(site).is_some_and(|pod| pod.ends_with(&format!("-node-{}-0", site.id)));
        let (voters, mut nodes): (Vec<_>, Vec<_>) =
            sites.iter().filter(|site| site.region.as_str() == region).partition(has_own_set);
        // The position in `nodes` is the pod's ordinal.
        nodes.sort_by_key(|site| pod(site));
        let [voters, nodes] = [voters, nodes].map(|list| list.iter().map(|site| site.id).collect::<Vec<_>>());
        let _ = writeln!(
            text,
            "  - name: \"{region}\"\n    nodes: {nodes:?}\n    voters: {voters:?}\n    edges: 0\n    \
             nodeSelector: {{ topology.kubernetes.io/region: \"{region}\" }}"
        );
    }
    text
}

fn pod(site: &Site) -> Option<String> {
    let host = site.host.to_string();
    let [pod, service, _namespace, "svc", ..] = host.split('.').collect::<Vec<_>>()[..] else { return None };
    service.ends_with("-peers").then(|| pod.to_owned())
}
