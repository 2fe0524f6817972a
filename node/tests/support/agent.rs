//! Reads `shop/live` from an agent, as an application does.

use super::{ManualCluster, Node, http_get_with, until};

pub(crate) const CONFIG: &str = "/v1/projects/shop/environments/live/config";

pub(crate) fn key(cluster: &ManualCluster, line: &[&str]) -> String {
    cluster.meridian(&[&["key", "create"], line].concat()).ok().trim().to_owned()
}

pub(crate) fn get(agent: &Node, path: &str, key: &str) -> (u16, String) {
    http_get_with(&agent.listen.http.to_string(), path, &[&format!("authorization: Bearer {key}")]).unwrap()
}

pub(crate) fn wait_serves(agent: &Node, key: &str, document: &str) {
    until(&format!("the agent serves {document}"), || get(agent, CONFIG, key) == (200, document.to_owned()));
}

pub(crate) fn wait_fresh(agent: &Node, status: u16) {
    until(&format!("/freshz gives {status}"), || agent.http("/freshz").is_some_and(|it| it.0 == status));
}
