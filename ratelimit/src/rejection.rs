//! The reason and the retry delay of a rejected request.

use std::fmt;
use std::time::Duration;

use crate::quota::Quota;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Limit {
    Total,
    Peer,
    Project,
    Key,
    /// The byte budget and its queue.
    Deliveries,
    /// Open streams on this node.
    Streams,
    /// Open streams of one SDK key.
    KeyStreams,
    /// A stream whose connection has no slot.
    Connections,
    /// Load shedding: the node falls behind on admitted requests.
    Pressure,
}

impl Limit {
    pub const ALL: [Self; 9] = [
        Self::Total,
        Self::Peer,
        Self::Project,
        Self::Key,
        Self::Deliveries,
        Self::Streams,
        Self::KeyStreams,
        Self::Connections,
        Self::Pressure,
    ];

    /// A stable name, for metrics and policies.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Total => "total",
            Self::Peer => "peer",
            Self::Project => "project",
            Self::Key => "key",
            Self::Deliveries => "deliveries",
            Self::Streams => "streams",
            Self::KeyStreams => "key_streams",
            Self::Connections => "connections",
            Self::Pressure => "pressure",
        }
    }

    /// A stable reason for programs. Each node counts by itself, so another one may admit the request.
    pub fn reason(self) -> &'static str {
        match self {
            Self::Total => "LIMIT_TOTAL",
            Self::Peer => "LIMIT_PEER",
            Self::Project => "LIMIT_PROJECT",
            Self::Key => "LIMIT_KEY",
            Self::Deliveries => "LIMIT_DELIVERIES",
            Self::Streams | Self::KeyStreams | Self::Connections => "LIMIT_STREAMS",
            Self::Pressure => "LIMIT_PRESSURE",
        }
    }

    fn exceeded(self) -> &'static str {
        match self {
            Self::Total => "this node is asked for more than it serves",
            Self::Peer => "too many requests from this address",
            Self::Project => "too many requests for this project",
            Self::Key => "too many requests with this sdk key",
            Self::Deliveries => "too many documents are under way from this node",
            Self::Streams => "too many config streams are open on this node: try another node",
            Self::KeyStreams => {
                "too many config streams are open with this sdk key: use fewer, or a key per service"
            }
            Self::Connections => {
                "too many connections are open on this node, or from this address: try another node"
            }
            Self::Pressure => "this node falls behind: another one may have time",
        }
    }
}

/// What a refused client asks for, compared with its fair share.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Demand {
    /// The client stays within its share, so the refusal is a failure of the service.
    Light,
    /// The client asks for more than its share, or has no valid key.
    Heavy,
}

/// A limit rejected the request before any work was done.
#[derive(Clone, Copy, Debug, PartialEq, thiserror::Error)]
#[error("{}{}: retry in {:.3} s", self.limit.exceeded(), Allowed(self.quota), self.retry_after.as_secs_f64())]
pub struct LimitError {
    pub limit: Limit,
    /// Greater than zero.
    pub retry_after: Duration,
    /// The client's own quota. `None` for node-wide limits, because they would reveal the node's capacity.
    pub quota: Option<Quota>,
    pub demand: Demand,
}

impl LimitError {
    /// Raises the delay to at least a millisecond, because clients take zero as "at once".
    pub fn new(limit: Limit, retry_after: Duration, quota: Option<Quota>) -> Self {
        Self { limit, retry_after: retry_after.max(Duration::from_millis(1)), quota, demand: Demand::Light }
    }

    #[must_use]
    pub fn of(self, demand: Demand) -> Self {
        Self { demand, ..self }
    }
}

/// Displays the quota, if any.
struct Allowed(Option<Quota>);

impl fmt::Display for Allowed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.map_or(Ok(()), |quota| write!(f, " (limit {quota})"))
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn rejection_text_has_limit_and_delay() {
        let key = LimitError::new(Limit::Key, Duration::from_millis(1_250), Quota::new(100.0, 200).ok());
        assert_eq!(
            key.to_string(),
            "too many requests with this sdk key (limit 100/s, burst 200): retry in 1.250 s"
        );
        let total = LimitError::new(Limit::Total, Duration::ZERO, None);
        assert_eq!(total.to_string(), "this node is asked for more than it serves: retry in 0.001 s");
    }
}
