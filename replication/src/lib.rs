//! Replicates the published configs between nodes with Raft.
//!
//! This crate is internal: its API may change in any release.
//!
//! [`start`] runs a member and returns its [`Handle`]. Writers propose commands, which
//! [`meridian_model::State::apply`] decides. Readers load a view from the [`Catalog`] and never touch Raft.
//! No type of openraft or `raft-log` is public.

#![forbid(unsafe_code)]

mod clock;
mod cluster;
pub mod edge;
mod error;
pub mod failpoint;
#[doc(hidden)]
pub mod fuzzing;
mod handle;
mod member;
mod membership;
mod network;
mod no_space;
pub mod offline;
mod options;
pub mod platform;
mod raft;
pub mod reads;
mod recovery_mark;
#[cfg(feature = "simulation")]
pub mod simulation;
mod state;
mod storable;
mod storage;
mod time;
mod timing;
mod trace;
mod types;
mod wire;

pub use cluster::NodeReport;
pub use error::{FatalError, Leader, ProposeError, ReadError, StartError};
pub use handle::{Committed, Export, Handle};
pub use member::NodeStatus;
pub use membership::change::{ChangeError, ListedMember, MembersChanged, MembershipChange};
pub use membership::leadership::TransferError;
pub use membership::links::SLOW_SYNC_MS;
pub use membership::public_port::PublicPort;
pub use membership::view::{Lag, Progress};
pub use meridian_proto::admin::node::Service as ServiceState;
pub use network::acceptor::AddressFilter;
pub use network::drill::{Drill, DrillError};
pub use network::identity::OTHER_DIRECTORY;
pub use network::tls::{Authorities, PeerTls, TlsError, peer_name};
pub use no_space::{HistorySize, NoSpace};
pub use options::{Founder, Join, Options};
pub use reads::barrier::BarrierError;
pub use reads::catalog::Catalog;
pub use reads::freshness::{Proof, ProofRequest, ProofSource};
pub use reads::leader_clock::Reading as LeaderClockReading;
pub use reads::readiness::{NotReady, Readiness};
pub use reads::replica::Replica;
pub use storage::metrics::{FLUSH_MICROS, Flushes, StorageMetrics};
pub use storage::space::{DiskClaim, Space};
pub use timing::{Profile, Timing};
pub use trace::Cause;
pub use types::{Lookup, Member};

/// Starts a member: restores its state from the data directory, and joins the others.
///
/// Returns as soon as what is on disk can be served, whether or not any peer is there. `peer_listener` is
/// already bound: a port in use is the caller's to report. Blocks while the log is replayed: about 3 s for 1
/// GB.
#[cfg(not(feature = "simulation"))]
pub fn start(options: Options, peer_listener: platform::Bound) -> Result<Handle, StartError> {
    member::start(options, peer_listener).map(Handle::new)
}

/// Starts this node on the caller's runtime, the only one in a simulation.
#[cfg(feature = "simulation")]
pub async fn start(options: Options, peer_listener: platform::Bound) -> Result<Handle, StartError> {
    let running = member::start(options, peer_listener).await?;
    simulation::register(&running.state);
    Ok(Handle::new(running))
}
