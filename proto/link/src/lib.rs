//! A connection lives while bytes arrive. Both ends of each HTTP/2 connection between Meridian's programs keep that rule here.
//!
//! ```text
//! hyper ── Link ── TLS ── Metered ── socket
//! ```
//!
//! hyper ends a connection whose ping is answered late, although the ping or its answer may only wait behind a document.
//! So hyper still sends the pings, but gets [`HYPER_PING_TIMEOUT`], and the [`Link`] decides instead:
//!
//! - While a ping is unanswered or a write is blocked, the connection ends after a silence. Each byte ends a silence.
//! - The sender of a document would hear nothing. So the receiver of a slow transfer sends *receipts*, which are pings too.

use std::time::Duration;

mod frames;
mod link;
mod liveness;
mod metered;
#[cfg(test)]
mod tests;
mod transfers;

pub use link::Link;
pub use liveness::{MAX_PING_TIMEOUT, Pings};
pub use metered::{Meter, Metered};
pub use transfers::{TransferClock, Transfers};

/// The timeout to give hyper. It ends only a connection whose other end sends bytes, but never answers the ping.
pub const HYPER_PING_TIMEOUT: Duration = Duration::from_secs(3_600);
