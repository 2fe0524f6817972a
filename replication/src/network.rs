//! The transport between nodes.
//!
//! Each node has three connections to each peer, so that small messages never wait behind large ones:
//! *control* (votes, heartbeats, leadership, status), *append* (the log) and *snapshot*. The first two stay
//! open between voters, see [`keepalive`].

use std::time::Duration;

use meridian_link::Pings;

pub(crate) mod acceptor;
pub(crate) mod certificate;
mod connection;
mod dial;
pub(crate) mod drill;
pub(crate) mod failure_detector;
pub(crate) mod identify;
pub(crate) mod identity;
pub(crate) mod keepalive;
pub(crate) mod peer;
mod piggyback;
pub(crate) mod read_index;
mod reversion;
mod route;
pub(crate) mod snapshot;
pub(crate) mod tls;

/// Append batches are cut at 2 MB, but one entry may hold two documents of over 7 MiB.
pub(crate) const MAX_MESSAGE_BYTES: usize = 16 << 20;

/// HTTP/2 windows. The defaults (1 MB) would cap a stream at 12 MB/s over an 80 ms round trip.
pub(crate) const STREAM_WINDOW_BYTES: u32 = 8 << 20;
pub(crate) const CONNECTION_WINDOW_BYTES: u32 = 16 << 20;

/// For all connections that may carry documents. Elections do not wait for these times.
pub(crate) const BULK: Pings = Pings { interval: Duration::from_secs(2), timeout: Duration::from_secs(3) };

/// Interval and timeout on control connections. They are short, because after a partition an old connection
/// can stay in TCP's retransmission back-off while a new one would work.
const CONTROL: Pings = Pings { interval: Duration::from_secs(1), timeout: Duration::from_secs(1) };
