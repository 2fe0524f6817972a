//! The configuration of HAProxy, and the settings that it asks of its edges. Both come from the manual's page, so
//! a run tests what an operator copies.

use std::net::Ipv4Addr;
use std::path::Path;

use anyhow::Context as _;

use crate::cluster::config::{GRPC_PORT, HTTP_PORT};

pub(super) const PROGRAM: &str = "haproxy";

const PAGE: &str = include_str!("../../../docs/operations/balancers.md");

/// The page's placeholders.
const BALANCERS: &str = "10.0.1.0/24";
const EDGES: [&str; 2] = ["10.1.0.11", "10.1.0.12"];

/// The names of the hosts behind a balancer.
pub(crate) fn edges(balancer: &str) -> [String; 2] {
    [1, 2].map(|number| format!("{balancer}-{number}"))
}

/// Tables of TOML, for the end of an edge's file.
pub(super) fn edge_settings(balancer: Ipv4Addr) -> anyhow::Result<String> {
    Ok(example("toml")?.replace(BALANCERS, &balancer.to_string()))
}

/// The balancer has the ports of a node. Its checks use TLS, as the page says for such edges.
pub(super) fn config(edges: [Ipv4Addr; 2], authority: &Path) -> anyhow::Result<String> {
    let config = example("haproxy")?
        .replace("bind :8400", &format!("bind :{GRPC_PORT}"))
        .replace("bind :8402", &format!("bind :{HTTP_PORT}"))
        .replace("default-server", &format!("default-server check-ssl ca-file '{}'", authority.display()));
    Ok(EDGES
        .into_iter()
        .zip(edges)
        .fold(config, |config, (shown, own)| config.replace(shown, &own.to_string())))
}

/// Returns the page's first block of code in a language.
fn example(language: &str) -> anyhow::Result<&'static str> {
    let find = || Some(PAGE.split_once(&format!("```{language}\n"))?.1.split_once("```")?.0);
    find().with_context(|| format!("balancers.md has no example in {language}"))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn placeholders_of_the_page_become_the_hosts_of_a_run() {
        let address = |host| Ipv4Addr::new(10, 77, 0, host);
        let config = config([1, 2].map(address), Path::new("ca.pem")).unwrap();
        for part in ["bind :7400", "bind :7402", "check-ssl", "10.77.0.1:7400", "10.77.0.2:7402"] {
            assert!(config.contains(part), "{part} in {config}");
        }
        assert!(!config.contains("10.1.0."), "{config}");
        let settings = edge_settings(address(9)).unwrap();
        assert!(settings.contains(r#"["10.77.0.9"]"#) && settings.contains("bound_ms"), "{settings}");
    }
}
