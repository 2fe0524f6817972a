//! The status of a subscription.

use std::time::Duration;

use meridian_proto::config::Freshness;

use super::Source;
use crate::Endpoint;

/// How updates arrive.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Link {
    /// A node pushes them.
    Streaming,
    /// No stream is open, and the last poll succeeded.
    Polling,
    /// No node responds.
    Down,
}

/// The state of a subscription at one moment.
#[derive(Clone, Debug)]
pub struct Status {
    /// Where the config served comes from.
    pub source: Source,
    /// Its version; 0 while the defaults answer.
    pub version: u64,
    /// The SHA-256 of its document, in hex; empty while the defaults answer.
    pub digest: String,
    /// How updates arrive.
    pub link: Link,
    /// The node that pushes; `None` unless streaming.
    pub endpoint: Option<Endpoint>,
    /// The freshness from the last response, or from the cache before the first response.
    pub freshness: Freshness,
    /// The time since the last message from a node; `None` before the first. Streams send about one a second.
    pub last_heard: Option<Duration>,
    /// How long the config may have missed changes: the node's staleness plus `last_heard`. It does not
    /// depend on synchronised clocks. `None` if no node has reported it.
    pub staleness: Option<Duration>,
    /// Why there is no stream; `None` while there is one.
    pub problem: Option<String>,
    /// Why the cache file cannot be read or written.
    pub cache_problem: Option<String>,
    /// Why the bundle was refused.
    pub bundle_problem: Option<String>,
    /// How often a default was used because the config had a value of another type.
    pub mismatches: u64,
}

impl Status {
    /// The config includes all commits up to this time, in Unix milliseconds by the leader's clock; 0 if
    /// unknown.
    pub fn fresh_as_of_ms(&self) -> u64 {
        self.freshness.fresh_as_of_ms
    }

    /// The region of the node that answered last; empty if none did.
    pub fn region(&self) -> &str {
        &self.freshness.region
    }
}
