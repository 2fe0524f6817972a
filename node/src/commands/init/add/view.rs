//! The output of `meridian init --add`: the next steps.

use meridian_ctl::shell_word;
use serde_json::json;

use super::{Addition, EDGE_TOKEN_FILE, Role};

pub(super) fn json(addition: &Addition<'_>, warnings: &[String], left_out: &[String]) -> String {
    let Addition { site, role, directory, .. } = addition;
    let is_edge = *role == Role::Edge;
    json!({
        "cluster_id": addition.model().cluster_id.as_str(),
        "role": role,
        "node_id": (!is_edge).then_some(site.id),
        "region": site.region.as_str(),
        "zone": site.zone.as_str(),
        "grpc": site.grpc(),
        "peer": (!is_edge).then(|| site.peer()),
        "config": directory.join(addition.config_file()).display().to_string(),
        "token_file": is_edge.then(|| directory.join(EDGE_TOKEN_FILE).display().to_string()),
        "settings_from": addition.model().file.display().to_string(),
        "left_out": left_out,
        "warnings": warnings,
    })
    .to_string()
}

pub(super) fn text(addition: &Addition<'_>, warnings: &[String], left_out: &[String]) -> String {
    let Addition { args, site, role, directory, .. } = addition;
    let model = addition.model();
    let is_edge = *role == Role::Edge;
    let mut lines: Vec<_> = warnings.iter().map(|warning| format!("warning: {warning}")).collect();
    lines.push(format!("wrote {} with the settings of node {}", directory.display(), model.id));
    lines.extend(left_out.iter().map(|line| format!("left out: {line}")));
    if args.own_certificates && model.has_tls() && !is_edge {
        let name = meridian_replication::peer_name(model.cluster_id.as_str(), site.id);
        lines.push(format!("Its peer.pem needs the name {name}."));
    }
    if is_edge {
        lines.push("Give the edge its token:".to_owned());
        let file = directory.join(EDGE_TOKEN_FILE).display().to_string();
        lines.push(format!(
            "  meridian operator create edge-{} --role edge > {}",
            site.id,
            shell_word(&file)
        ));
    } else if addition.nodes.iter().all(|node| node.region != site.region.as_str()) {
        lines
            .push(format!("If `meridian placement show` lists regions, add {} with `--force`.", site.region));
    }
    let command = if is_edge { "edge" } else { "serve" };
    if model.host.is_loopback() {
        let file = directory.join(addition.config_file()).display().to_string();
        lines.push(format!("Start it:\n  meridian {command} --config {}", shell_word(&file)));
    } else {
        let file = addition.config_file();
        lines.push(format!("Copy the directory to {}, and start it there:", site.host));
        lines.push(format!("  meridian {command} --config {file}"));
    }
    if !is_edge && args.join_token_file.is_none() {
        lines.push(format!("Then let it in:\n  meridian member add {}", shell_word(&site.peer())));
    }
    if *role == Role::Learner
        && let Some(lost) = addition.predecessor()
    {
        lines.push(format!(
            "If node {} had a vote, pass it on with `meridian member promote {}`.",
            lost.id, site.id
        ));
    }
    lines.join("\n")
}
