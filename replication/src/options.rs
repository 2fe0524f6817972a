//! The options of a member.

use std::collections::BTreeMap;
use std::fmt;
use std::path::PathBuf;

use crate::network::acceptor::AddressFilter;
use crate::network::tls::PeerTls;
use crate::timing::Timing;
use crate::types::Member;

/// The input of [`crate::start`], which the daemon builds from its configuration.
#[derive(Clone, Debug)]
pub struct Options {
    /// Nodes of another cluster are refused.
    pub cluster_id: String,
    /// Never reused, not even by a node that lost its disk.
    pub node_id: u64,
    pub own: Founder,
    /// The founding voters, identical on all of them. Ignored once the cluster exists. Other nodes use
    /// `join`.
    pub founders: BTreeMap<u64, Founder>,
    pub join: Join,
    pub data_dir: PathBuf,
    pub timing: Timing,
    /// Hashes of the operator tokens in this node's configuration. A learner needs the leader's to get a vote.
    pub operator_token_sha256: Vec<[u8; 32]>,
    /// Reported in the status.
    pub software_version: String,
    /// This node prevents the cluster from raising its state version above this.
    pub max_state_version: u32,
    /// Without TLS, any caller that reaches the peer listener is trusted.
    pub tls: Option<PeerTls>,
    /// Without a filter, the peer listener accepts every address.
    pub admits: Option<AddressFilter>,
}

/// Options for joining an existing cluster.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Join {
    /// Peer addresses of members, as `host:port`. Also asked whether this node is still a member.
    pub seeds: Vec<String>,
    /// Without a token, the node waits until an operator adds it.
    pub token: Option<String>,
    /// This node wants to vote once it has caught up. Otherwise it stays a learner.
    pub wants_vote: bool,
    /// For nodes that never return, as in an autoscaling group. The leader removes this node after so long a
    /// silence, if others in its region answer.
    pub forget_after_ms: Option<u64>,
    /// Hashes of the join tokens that this node accepts as leader.
    pub token_sha256: Vec<[u8; 32]>,
}

/// Omits the token, because options are logged.
impl fmt::Debug for Join {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { seeds, token: _, wants_vote, forget_after_ms: _, token_sha256: _ } = self;
        f.debug_struct("Join").field("seeds", seeds).field("wants_vote", wants_vote).finish_non_exhaustive()
    }
}

/// The location and the addresses of a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Founder {
    pub region: String,
    /// Failure domain within the region.
    pub zone: String,
    /// `host:port` of its peer listener, as the others reach it.
    pub peer_address: String,
    /// `host:port` of its public gRPC listener, as clients reach it.
    pub grpc_address: String,
}

impl Member {
    pub(crate) fn founding(founder: &Founder, incarnation: [u8; 16]) -> Self {
        let Founder { region, zone, peer_address, grpc_address } = founder.clone();
        Self {
            region,
            zone,
            peer_address,
            grpc_address,
            incarnation,
            wants_vote: false,
            forget_after_ms: None,
            state_version: 0,
        }
    }
}

#[cfg(test)]
impl Options {
    /// Options for a cluster of one node.
    pub(crate) fn lone(listener: &std::net::TcpListener, data_dir: &std::path::Path) -> Self {
        let own = Founder {
            region: "us-east".to_owned(),
            zone: "a".to_owned(),
            peer_address: listener.local_addr().expect("the listener is bound").to_string(),
            grpc_address: "grpc".to_owned(),
        };
        Self {
            cluster_id: "test".to_owned(),
            node_id: 1,
            own: own.clone(),
            founders: BTreeMap::from([(1, own)]),
            join: Join::default(),
            data_dir: data_dir.to_owned(),
            timing: Timing::default(),
            operator_token_sha256: Vec::new(),
            software_version: "test".to_owned(),
            max_state_version: meridian_proto::formats::STATE,
            tls: None,
            admits: None,
        }
    }
}
