//! The configuration file that `meridian init` and `meridian dev` write for a node.

use std::fmt::Write as _;
use std::path::PathBuf;

use anyhow::Context as _;
use meridian_serve::config::ClientCertificates;

use super::Site;
use crate::commands::cert::folder::NodeFiles;
use crate::commands::token;

pub(crate) struct NodeConfig<'a> {
    pub(crate) cluster_id: &'a str,
    /// Joins as a learner, unless it is among the founders.
    pub(crate) site: &'a Site,
    pub(crate) founders: &'a [Site],
    pub(crate) data_dir: PathBuf,
    /// Only its hash is written.
    pub(crate) operator_token: &'a str,
    pub(crate) join_token: Option<String>,
    pub(crate) tls: Option<(NodeFiles, ClientCertificates)>,
    pub(crate) hides_names: bool,
    pub(crate) extra_tables: String,
}

impl NodeConfig<'_> {
    /// Only paths need escaping, because names, addresses and tokens have no special characters.
    pub(crate) fn to_toml(&self) -> anyhow::Result<String> {
        let is_founder = self.founders.contains(self.site);
        let data_dir = toml::Value::try_from(&self.data_dir).context("the data directory is not UTF-8")?;
        let mut text = format!("cluster_id = \"{}\"\n{}\n", self.cluster_id, identity(self.site));
        if !is_founder {
            writeln!(text, "role = \"learner\"")?;
        }
        writeln!(text, "data_dir = {data_dir}")?;
        if self.tls.is_none() {
            writeln!(text, "insecure = true")?;
        }
        writeln!(text, "\n[listen]")?;
        for (key, address) in self.site.listen().by_key() {
            writeln!(text, "{key} = \"{address}\"")?;
        }
        writeln!(text, "\n[auth]\noperator_token_sha256 = [\"{}\"]", token::hash(self.operator_token))?;
        if self.hides_names {
            writeln!(text, "hide_names = true")?;
        }
        if let Some((files, clients)) = &self.tls {
            write!(text, "\n{}", files.to_toml(*clients))?;
        }
        text += &self.extra_tables;
        if let Some(token) = &self.join_token {
            writeln!(text, "\n[join]\ntoken_sha256 = [\"{}\"]", token::hash(token))?;
            if !is_founder {
                let seeds: Vec<_> = self.founders.iter().map(Site::peer).collect();
                writeln!(text, "seeds = {seeds:?}\ntoken = \"{token}\"")?;
            }
        }
        if is_founder {
            for founder in self.founders.iter() {
                writeln!(text, "\n[[founders]]\n{}", identity(founder))?;
                writeln!(text, "peer = \"{}\"\ngrpc = \"{}\"", founder.peer(), founder.grpc())?;
            }
        }
        Ok(text)
    }
}

fn identity(Site { id, region, zone, .. }: &Site) -> String {
    format!("node_id = {id}\nregion = \"{region}\"\nzone = \"{zone}\"")
}
