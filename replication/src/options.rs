//! The options of a member.

use std::collections::BTreeMap;
use std::fmt;
use std::path::PathBuf;

use crate::network::acceptor::AddressFilter;
use crate::network::tls::PeerTls;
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
        }
    }
}

/// Raft's timers. A dead leader is detected after `max` plus a random time between `min` and `max`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Timing {
    /// The longest time between two messages to a near follower. A far one gets the next when it has answered.
    pub heartbeat_interval_ms: u64,
    /// At least twice the heartbeat interval. Also the timeout of a vote request.
    pub election_timeout_min_ms: u64,
    /// Above the minimum. Also the duration of the leader's lease, so it must be equal on all nodes.
    pub election_timeout_max_ms: u64,
}

impl Timing {
    /// The longest round trip at which a leader keeps its lease without a gap.
    ///
    /// The lease runs from the sending of a heartbeat until the answer to the next one, which takes two round trips.
    /// A fifth of it remains for the time in which a heartbeat waits for its turn.
    pub const fn max_round_trip_ms(&self) -> u64 {
        self.election_timeout_max_ms * 2 / 5
    }
}

impl Default for Timing {
    fn default() -> Self {
        Profile::default().timing()
    }
}

/// Preset timers, named after the distance between voters. Must be equal on all nodes.
///
/// A follower campaigns after a silence of `max + min` to `2 * max`. `min` is close to `max`, which tolerates
/// the longest silence for a given failover time. Simultaneous campaigns are harmless, because the higher id
/// wins.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Profile {
    /// Voters within a few milliseconds, on machines that are not overloaded.
    Lan,
    /// Voters up to about 30 ms apart, or machines that stall at times.
    #[default]
    Default,
    /// Voters up to about 190 ms apart, round trip.
    Wan,
    /// Voters up to about 350 ms apart, which covers any two places on Earth.
    Global,
}

impl Profile {
    pub const ALL: [Self; 4] = [Self::Lan, Self::Default, Self::Wan, Self::Global];

    /// The name in the configuration.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Lan => "lan",
            Self::Default => "default",
            Self::Wan => "wan",
            Self::Global => "global",
        }
    }

    pub const fn timing(self) -> Timing {
        let (heartbeat_interval_ms, election_timeout_min_ms, election_timeout_max_ms) = match self {
            Self::Lan => (25, 100, 140),
            Self::Default => (75, 250, 350),
            Self::Wan => (150, 350, 500),
            Self::Global => (300, 750, 1_000),
        };
        Timing { heartbeat_interval_ms, election_timeout_min_ms, election_timeout_max_ms }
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
