//! openraft's type configuration, and the types in it.

use std::fmt;
use std::time::SystemTime;

use bytes::Bytes;
use meridian_model::Outcome;
use meridian_model::state::Remembered;

pub(crate) use self::membership_edit::MembershipEdit;

mod membership_edit;

openraft::declare_raft_types!(
    /// Commands travel encoded: they are encoded once, by the proposer, and decoded once per node, by
    /// `apply`.
    pub(crate) TypeConfig:
        D = EncodedCommand,
        R = Reply,
        Node = Member,
        MembershipEdit = MembershipEdit,
);

pub(crate) type Entry = openraft::alias::EntryOf<TypeConfig>;
pub(crate) type EntryPayload = openraft::alias::EntryPayloadOf<TypeConfig>;
pub(crate) type LeaderId = openraft::alias::LeaderIdOf<TypeConfig>;
pub(crate) type LogId = openraft::alias::LogIdOf<TypeConfig>;
pub(crate) type Membership = openraft::Membership<u64, Member>;
pub(crate) type StoredMembership = openraft::alias::StoredMembershipOf<TypeConfig>;
pub(crate) type SnapshotMeta = openraft::alias::SnapshotMetaOf<TypeConfig>;
pub(crate) type Vote = openraft::alias::VoteOf<TypeConfig>;

/// A node as the cluster's membership records it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Member {
    pub region: String,
    /// Failure domain within the region.
    pub zone: String,
    /// `host:port` of its peer listener.
    pub peer_address: String,
    /// `host:port` of its public gRPC listener.
    pub grpc_address: String,
    /// Identifies the data directory. A node that lost its disk has a new one, and must not vote under its
    /// old id.
    pub incarnation: [u8; 16],
    /// A learner that is to be promoted once it has caught up and the rules allow it.
    pub wants_vote: bool,
    /// The leader removes this learner after so long a silence. `None` means never.
    pub forget_after_ms: Option<u64>,
    /// The newest state version that it allowed when it became a member, or 0 if that is unknown.
    pub state_version: u32,
}

impl Member {
    /// The entry that a known member asks for. It keeps the fields that count only when a node joins.
    pub(crate) fn moved_to(&self, asked: &Self) -> Self {
        let Self { wants_vote, forget_after_ms, state_version, .. } = *self;
        Self { wants_vote, forget_after_ms, state_version, ..asked.clone() }
    }
}

impl fmt::Display for Member {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{} at {}", self.region, self.zone, self.peer_address)
    }
}

/// An encoded `Command` of `meridian.raft.v1`.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct EncodedCommand(pub(crate) Bytes);

/// What the state knows of a request at one revision.
pub struct Lookup {
    /// `None` if the request is undecided, or older than the newest 131,072.
    pub first: Option<Remembered>,
    pub revision: u64,
}

/// The result of applying an entry, for its proposer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Reply {
    Decided {
        outcome: Outcome,
        /// The time at which this node began to apply the command, if it is sampled.
        committed: Option<SystemTime>,
    },
    /// A blank entry or a membership.
    Nothing,
}

impl fmt::Debug for EncodedCommand {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "EncodedCommand({} bytes)", self.0.len())
    }
}

impl fmt::Display for EncodedCommand {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "command of {} bytes", self.0.len())
    }
}

impl fmt::Display for Reply {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{self:?}")
    }
}
