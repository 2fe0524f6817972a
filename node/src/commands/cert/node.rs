//! A node's id and the names in its public certificate.

use std::fmt;
use std::str::FromStr;

use anyhow::{Context as _, anyhow, ensure};
use rustls::pki_types::ServerName;

/// Written `1=node1.example,10.0.0.1`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Node {
    /// Above 0.
    pub(crate) id: u64,
    /// Host names and IP addresses; at least one.
    pub(crate) names: Vec<ServerName<'static>>,
}

impl FromStr for Node {
    type Err = anyhow::Error;

    fn from_str(text: &str) -> anyhow::Result<Self> {
        let (written, names) = text.split_once('=').context(
            "write the node's id, '=' and the names and addresses at which clients reach it: 1=node1.example,10.0.0.1",
        )?;
        let id = written.trim().parse().ok().filter(|id| *id > 0);
        let id = id.with_context(|| format!("{written:?} is not a node id: write a number from 1"))?;
        let name = |name: &str| {
            ServerName::try_from(name.to_owned())
                .map_err(|_| anyhow!("{name:?} is neither a host name nor an IP address"))
        };
        let names = names.split(',').map(str::trim).filter(|name| !name.is_empty());
        let names: Vec<_> = names.map(name).collect::<Result<_, _>>()?;
        ensure!(
            !names.is_empty(),
            "node {id} has neither a host name nor an IP address: write 1=node1.example"
        );
        Ok(Self { id, names })
    }
}

impl fmt::Display for Node {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let names: Vec<_> = self.names.iter().map(ServerName::to_str).collect();
        write!(f, "{}={}", self.id, names.join(","))
    }
}
