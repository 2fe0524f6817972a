//! The freshness of a response.

use meridian_proto::config;
use serde::Serialize;

/// Whether the node that has answered may lack newer versions.
#[derive(Serialize)]
pub struct Freshness {
    pub stale: bool,
    /// `None` if the node has heard from no leader since it started.
    pub age_ms: Option<u64>,
    pub text: String,
}

impl From<config::Freshness> for Freshness {
    fn from(config::Freshness { degraded, staleness_ms, .. }: config::Freshness) -> Self {
        let stale = !degraded.is_empty();
        Self {
            stale,
            age_ms: staleness_ms,
            text: if stale { format!("this node {degraded}") } else { degraded },
        }
    }
}
