//! Plain HTTP: configs for CDNs and SDKs on one listener, health and metrics on another.
//!
//! Errors are JSON, `{"error": …, "hint": …}`, with the way out in the hint.

use std::time::Duration;

use crate::listener::Protocol;

pub mod admin;
pub mod bundle;
pub mod config;
pub mod console;
pub mod events;
pub(crate) mod metrics;
pub mod negotiation;
mod refusal;
pub mod statsig;

/// What both listeners speak.
pub const PROTOCOL: Protocol = Protocol {
    http1: true,
    // Path, credential, and what proxies add, with a margin.
    header_bytes: 16 << 10,
    // A CDN bundles many clients on few connections.
    streams_per_connection: 128,
    ping_interval: Duration::from_secs(20),
    ping_timeout: Duration::from_secs(20),
};
