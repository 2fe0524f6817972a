//! The errors of a call, grouped by how the caller can react.

use std::time::Duration;

use meridian_proto::admin::Finding;
use meridian_proto::config::Freshness;
use meridian_proto::reason;

use crate::tls;

/// The failure of a call.
#[derive(Clone, Debug, PartialEq, thiserror::Error)]
pub enum Error {
    /// The cluster refused the change, which had no effect.
    #[error("{message}")]
    Refused {
        /// Stable name, e.g. `version-conflict`; empty where the node gave none.
        reason: String,
        /// Human-readable description.
        message: String,
        /// The defects of the document, if it is the reason.
        findings: Vec<Finding>,
        /// With `version-conflict`: the newest version.
        current_version: u64,
    },
    /// The named resource does not exist.
    #[error("{message}")]
    NotFound {
        /// Stable name, e.g. `unknown-project`; empty where the node gave none.
        reason: String,
        /// Human-readable description.
        message: String,
    },
    /// The request itself is wrong, e.g. a name with forbidden characters.
    #[error("{message}")]
    Invalid {
        /// Human-readable description.
        message: String,
    },
    /// The credential is missing or unknown.
    #[error("{message}")]
    Unauthenticated {
        /// Human-readable description.
        message: String,
    },
    /// The credential is known and does not allow this.
    #[error("{message}")]
    PermissionDenied {
        /// Human-readable description.
        message: String,
    },
    /// The cluster sheds load, or the project or key is over its quota. The call had no effect, and its
    /// deadline ends before the retry-after time. The client sends those nodes no request until then.
    #[error("the cluster is busy: {message}")]
    Busy {
        /// Human-readable description.
        message: String,
        /// The time to wait, if the node gave one.
        retry_after: Option<Duration>,
    },
    /// The handshake failed with every node, for example on an untrusted certificate or TLS against
    /// plaintext, or something other than a node's gRPC port answered. The call had no effect, and a retry cannot help.
    #[error("no node could be spoken with: {message}")]
    Handshake {
        /// The last failure at each endpoint.
        message: String,
    },
    /// No node responded in time. The call had no effect.
    #[error("no node could answer: {message}")]
    Unavailable {
        /// The last failure at each endpoint.
        message: String,
    },
    /// No reachable node met the consistency requirement. The fields describe the freshest node. Repeat the
    /// call without the requirement to accept stale data.
    #[error("no node could prove what was demanded: {message}")]
    Stale {
        /// The last failure at each endpoint.
        message: String,
        /// The newest version that a node would have served; 0 for none.
        version: u64,
        /// The freshness of that node.
        freshness: Box<Freshness>,
    },
    /// The deadline passed after an attempt that may have committed. A retry with the same request id is safe
    /// and returns the first outcome. [`Client::outcome`](crate::Client::outcome) looks it up or settles it.
    #[error("the outcome of request {request_id} is unknown: {message}")]
    Unknown {
        /// The id of all attempts.
        request_id: String,
        /// The last failure at each endpoint.
        message: String,
    },
    /// The deadline passed after an ambiguous attempt at a change without a request id, such as a membership
    /// change. Check the cluster's status, or call again.
    #[error("it may have been done, look at the status or ask again: {message}")]
    MaybeDone {
        /// The last failure at each endpoint.
        message: String,
    },
    /// A stream ended early.
    #[error("cut short after {received_bytes} of {expected_bytes} bytes: {message}")]
    CutShort {
        /// The size received.
        received_bytes: u64,
        /// The size announced.
        expected_bytes: u64,
        /// The cause.
        message: String,
    },
    /// A response lacks a required field, so the node speaks another version of the protocol.
    #[error("a node's answer is missing its {missing}: it speaks another version of the protocol")]
    Malformed {
        /// The missing field.
        missing: &'static str,
    },
    /// The options are invalid.
    #[error("{0}")]
    Options(&'static str),
    /// The certificates or the key in the options cannot be used.
    #[error(transparent)]
    Tls(#[from] tls::Error),
}

impl Error {
    /// Begins the message of a node that reaches no majority of the voters, and that of a call which has met one.
    /// Such a call has tried all endpoints, and none has given another answer.
    pub const QUORUM_LOST: &str = "quorum lost: ";

    /// Whether the same call may succeed later. After [`Error::Unknown`], reuse the request id.
    pub fn is_retryable(&self) -> bool {
        match self {
            Self::Busy { .. }
            | Self::Unavailable { .. }
            | Self::Stale { .. }
            | Self::Unknown { .. }
            | Self::MaybeDone { .. }
            | Self::CutShort { .. } => true,
            Self::Refused { .. }
            | Self::NotFound { .. }
            | Self::Invalid { .. }
            | Self::Unauthenticated { .. }
            | Self::PermissionDenied { .. }
            | Self::Malformed { .. }
            | Self::Handshake { .. }
            | Self::Options(_)
            | Self::Tls(_) => false,
        }
    }

    /// Whether this response to a retry also settles the earlier attempts. Only decisions of the log do,
    /// because the log deduplicates by request id. They always have a reason.
    pub(crate) fn is_decision(&self) -> bool {
        match self {
            Self::Refused { reason, .. } | Self::NotFound { reason, .. } => reason::is_decided_by_log(reason),
            _ => false,
        }
    }

    /// Whether a lagging node gives this error for an environment or key that it has not received yet.
    pub(crate) fn may_be_outdated(&self) -> bool {
        matches!(self, Self::NotFound { .. } | Self::PermissionDenied { .. } | Self::Unauthenticated { .. })
    }
}
