//! The configuration file of a node, written as text because it is an operator interface under test.

use std::net::Ipv4Addr;
use std::path::Path;

use sha2::{Digest as _, Sha256};

// All nodes use the same ports, because each has its own network namespace.
pub(crate) const GRPC_PORT: u16 = 7400;
pub(crate) const PEER_PORT: u16 = 7401;
pub(crate) const HTTP_PORT: u16 = 7402;
pub(crate) const ADMIN_PORT: u16 = 7403;

/// Returns the DNS name of a host, or that by which applications find all nodes of a region.
pub(crate) fn host_name(place: &str) -> String {
    format!("{place}.chaos.test")
}

pub(crate) struct Founder {
    pub(crate) id: u64,
    pub(crate) region: String,
    pub(crate) ip: Ipv4Addr,
    /// The name or the address that other nodes and clients are told.
    pub(crate) host: String,
}

impl Founder {
    pub(crate) fn config(&self, all: &[Self], data_dir: &Path, token: &str, profile: Option<&str>) -> String {
        let Self { id, region, ip, .. } = self;
        let (data_dir, token_hash) = (data_dir.display(), hex::encode(Sha256::digest(token)));
        let profile = profile.map(|profile| format!("raft.profile = {profile:?}")).unwrap_or_default();
        let founders: String = all.iter().map(Self::table).collect();
        format!(
            r#"cluster_id = "chaos"
node_id = {id}
region = "{region}"
zone = "zone-{id}"
data_dir = "{data_dir}"
auth.operator_token_sha256 = ["{token_hash}"]
{profile}
[listen]
grpc = "{ip}:{GRPC_PORT}"
peer = "{ip}:{PEER_PORT}"
http = "{ip}:{HTTP_PORT}"
admin = "{ip}:{ADMIN_PORT}"
{founders}"#
        )
    }

    fn table(&self) -> String {
        let Self { id, region, host, .. } = self;
        format!(
            r#"[[founders]]
node_id = {id}
region = "{region}"
zone = "zone-{id}"
peer = "{host}:{PEER_PORT}"
grpc = "{host}:{GRPC_PORT}"
"#
        )
    }
}
