//! What somebody is told who is not served now.

use std::fmt;
use std::time::Duration;

use crate::quota::Quota;

/// What was used up.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Limit {
    /// What this node serves in total.
    Total,
    /// What one peer address may ask.
    Peer,
    /// What one project may ask.
    Project,
    /// What one SDK key may ask.
    Key,
    /// The bytes of documents under way, and the places of those who wait for some.
    Deliveries,
    /// The streams that may be open on this node.
    Streams,
    /// The streams that may be open with one SDK key.
    KeyStreams,
    /// The time of this node: it falls behind with what it has let in.
    Pressure,
}

impl Limit {
    /// All of them.
    pub const ALL: [Self; 8] = [
        Self::Total,
        Self::Peer,
        Self::Project,
        Self::Key,
        Self::Deliveries,
        Self::Streams,
        Self::KeyStreams,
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
            Self::Pressure => "pressure",
        }
    }

    /// A stable reason for programs. Nothing but a project's and a key's own quota is the same on every node: for any
    /// other reason it is worth asking another one.
    pub fn reason(self) -> &'static str {
        match self {
            Self::Total => "LIMIT_TOTAL",
            Self::Peer => "LIMIT_PEER",
            Self::Project => "LIMIT_PROJECT",
            Self::Key => "LIMIT_KEY",
            Self::Deliveries => "LIMIT_DELIVERIES",
            Self::Streams | Self::KeyStreams => "LIMIT_STREAMS",
            Self::Pressure => "LIMIT_PRESSURE",
        }
    }

    /// For people.
    fn exceeded(self) -> &'static str {
        match self {
            Self::Total => "this node is asked for more than it serves",
            Self::Peer => "too many requests from this address",
            Self::Project => "too many requests for this project",
            Self::Key => "too many requests with this sdk key",
            Self::Deliveries => "too many documents are under way from this node",
            Self::Streams => "too many config streams are open on this node: another one may have room",
            Self::KeyStreams => {
                "too many config streams are open with this sdk key: use fewer, or a key per service"
            }
            Self::Pressure => "this node falls behind: another one may have time",
        }
    }
}

/// Not now. Nothing was done.
#[derive(Clone, Copy, Debug, PartialEq, thiserror::Error)]
#[error("{}{}: retry in {:.3} s", self.limit.exceeded(), Allowed(self.quota), self.retry_after.as_secs_f64())]
pub struct Refused {
    /// What was used up.
    pub limit: Limit,
    /// How long to stay away; longer than zero. It differs between those who are refused together.
    pub retry_after: Duration,
    /// What the one who asked may have. `None` for limits that are about the node: how much it can take is nothing to
    /// tell a stranger.
    pub quota: Option<Quota>,
}

impl Refused {
    /// At least a millisecond: clients take zero for «at once».
    pub fn new(limit: Limit, retry_after: Duration, quota: Option<Quota>) -> Self {
        Self { limit, retry_after: retry_after.max(Duration::from_millis(1)), quota }
    }
}

/// What the one who asked may have, if that is told.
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
    fn it_says_what_and_until_when() {
        let key = Refused::new(Limit::Key, Duration::from_millis(1_250), Quota::new(100.0, 200).ok());
        assert_eq!(
            key.to_string(),
            "too many requests with this sdk key (limit 100/s, burst 200): retry in 1.250 s"
        );
        let total = Refused::new(Limit::Total, Duration::ZERO, None);
        assert_eq!(total.to_string(), "this node is asked for more than it serves: retry in 0.001 s");
    }
}
