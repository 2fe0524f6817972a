//! The configuration of HAProxy, and the settings that it asks of the nodes. Both come from the manual's page, so
//! a run tests what an operator copies.

use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::net::Ipv4Addr;
use std::path::Path;

use anyhow::Context as _;

use crate::cluster::config::{GRPC_PORT, HTTP_PORT};
use crate::scenario::Settings;

pub(super) const PROGRAM: &str = "haproxy";

const PAGE: &str = include_str!("../../../docs/operations/balancers.md");
const HEADING: &str = "## Several regions";

/// The page's placeholders: the balancers, its node in the balancer's region, and one in another region.
const BALANCERS: &str = r#"["10.0.1.0/24"]"#;
const NEAR: Server = Server { id: 1, address: Ipv4Addr::new(10, 1, 0, 1), is_near: true };
const FAR: Server = Server { id: 2, address: Ipv4Addr::new(10, 2, 0, 1), is_near: false };

#[derive(Clone, Copy)]
pub(super) struct Server {
    pub(super) id: u64,
    pub(super) address: Ipv4Addr,
    pub(super) is_near: bool,
}

/// Returns no settings without balancers.
pub(crate) fn node_settings(balancers: &BTreeSet<Ipv4Addr>) -> anyhow::Result<Settings> {
    if balancers.is_empty() {
        return Ok(Settings::default());
    }
    Ok(toml::from_str(&example("toml")?.replace(BALANCERS, &serde_json::to_string(balancers)?))?)
}

/// The balancer has the ports of a node. Its checks use TLS, as the page says for such nodes.
pub(super) fn config(servers: &[Server], authority: &Path) -> anyhow::Result<String> {
    let example = example("haproxy")?
        .replace("bind :8400", &format!("bind :{GRPC_PORT}"))
        .replace("bind :8402", &format!("bind :{HTTP_PORT}"))
        .replace("default-server", &format!("default-server check-ssl ca-file '{}'", authority.display()));
    let mut config = String::new();
    for line in example.lines() {
        if !line.trim_start().starts_with("server ") {
            let _ = writeln!(config, "{line}");
            continue;
        }
        let Some(model) = [NEAR, FAR].into_iter().find(|model| line.contains(&model.name())) else {
            continue;
        };
        for server in servers.iter().filter(|server| server.is_near == model.is_near) {
            let line = line.replace(&model.name(), &server.name());
            let _ =
                writeln!(config, "{}", line.replace(&model.address.to_string(), &server.address.to_string()));
        }
    }
    Ok(config)
}

impl Server {
    fn name(self) -> String {
        format!("node{}", self.id)
    }
}

/// Returns the section's first block of code in a language.
fn example(language: &str) -> anyhow::Result<&'static str> {
    let find = || {
        let (_, section) = PAGE.split_once(HEADING)?;
        let (_, block) = section.split_once(&format!("```{language}\n"))?;
        Some(block.split_once("```")?.0)
    };
    find().with_context(|| format!("balancers.md has no example in {language} below {HEADING:?}"))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn placeholders_of_the_page_become_the_hosts_of_a_run() {
        let address = |host| Ipv4Addr::new(10, 77, 0, host);
        let servers = [1_u8, 2, 3].map(|id| Server { id: id.into(), address: address(id), is_near: id == 2 });
        let config = config(&servers, Path::new("ca.pem")).unwrap();
        let lines: Vec<_> = config.lines().filter(|line| line.trim_start().starts_with("server ")).collect();
        assert_eq!(lines.len(), 3 * config.matches("\nbackend ").count(), "{config}");
        for line in lines {
            assert!(line.contains(" 10.77.0."), "{line}");
            assert_eq!(line.contains("backup"), !line.contains("node2 10.77.0.2:"), "{line}");
        }
        for part in ["bind :7400", "bind :7402", "check-ssl", "/healthz"] {
            assert!(config.contains(part), "{part} in {config}");
        }
        let settings = node_settings(&[address(9)].into()).unwrap().apply("").unwrap();
        assert!(settings.contains(r#"["10.77.0.9"]"#) && settings.contains("bound_ms = 15000"), "{settings}");
    }
}
