//! The values of `Refusal.reason`, which nodes give and clients compare.

/// The `ErrorInfo` reason of a stream that reached its maximum age.
pub const STREAM_AGE: &str = "STREAM_AGE";

#[derive(Clone, Copy, PartialEq, Eq)]
enum DecidedBy {
    /// The log remembers the refusal under its request id, so the refusal of a retry also settles the earlier attempts.
    Log,
    /// A node may refuse before the change reaches the log, while an earlier attempt is still on its way there.
    Node,
}

macro_rules! reasons {
    ($($name:ident = $text:literal, $by:ident;)+) => {
        $(pub const $name: &str = $text;)+

        /// Tests compare this list with the released reasons.
        pub const ALL: &[&str] = &[$($name),+];

        fn decided_by(reason: &str) -> Option<DecidedBy> {
            match reason {
                $($name => Some(DecidedBy::$by),)+
                _ => None,
            }
        }
    };
}

// Released clients take a reason that they do not know for a decision of the log. So a node's new refusal of a change
// with a request id reuses an old reason, or has none.
reasons! {
    ABANDONED = "abandoned", Log;
    AMBIGUOUS_OBJECT = "ambiguous-object", Node;
    BACKUP_UNDER_WAY = "backup-under-way", Node;
    CANNOT_LEAD = "cannot-lead", Node;
    CHANGE_UNDER_WAY = "change-under-way", Node;
    CONFIGURED_OPERATOR = "configured-operator", Node;
    CONSOLES_OPEN = "consoles-open", Node;
    DRILL_OVER = "drill-over", Node;
    EDGE = "edge", Node;
    EVENTS_WATCHED = "events-watched", Node;
    EXISTS = "exists", Log;
    FORMAT_CHANGE = "format-change", Node;
    ID_LIST_CONFLICT = "id-list-conflict", Log;
    IN_USE = "in-use", Node;
    INVALID_DOCUMENT = "invalid-document", Node;
    INVALID_POLICY = "invalid-policy", Node;
    LIFETIME_OVER = "lifetime-over", Log;
    LIMIT_REACHED = "limit-reached", Log;
    MASS_REMOVAL = "mass-removal", Log;
    MEMBER_RULES = "member-rules", Node;
    MIRRORED = "mirrored", Node;
    NAME_RESERVED = "name-reserved", Log;
    NO_EARLIER_VERSION = "no-earlier-version", Log;
    NO_MAJORITY = "no-majority", Node;
    NO_SWITCH = "no-switch", Node;
    NO_MAJORITY_LEFT = "no-majority-left", Node;
    NO_ROLLOUT = "no-rollout", Node;
    NONE_WOULD_SERVE = "none-would-serve", Node;
    NOT_DELETED = "not-deleted", Log;
    NOT_EXPIRED = "not-expired", Log;
    NOT_MIRRORED = "not-mirrored", Node;
    NOTHING_PUBLISHED = "nothing-published", Node;
    OBJECT_CONFLICT = "object-conflict", Node;
    OBJECT_REFERENCED = "object-referenced", Node;
    OTHER_DRILL = "other-drill", Node;
    PLACEMENT_CONFLICT = "placement-conflict", Log;
    POLICY_IN_USE = "policy-in-use", Node;
    PROJECT_IN_USE = "project-in-use", Log;
    QUEUE_DROPPED = "queue-dropped", Log;
    REQUEST_ID_REUSED = "request-id-reused", Log;
    REVERTED_BEFORE = "reverted-before", Log;
    ROLLOUT_MOVED = "rollout-moved", Log;
    ROLLOUT_RUNNING = "rollout-running", Log;
    SCHEMA_REFUSED = "schema-refused", Node;
    TOO_MANY_OBJECTS = "too-many-objects", Node;
    UNACCEPTED_CHANGE = "unaccepted-change", Node;
    APPROVAL_NEEDED = "approval-needed", Node;
    UNKNOWN_ENVIRONMENT = "unknown-environment", Log;
    UNKNOWN_ID_LIST = "unknown-id-list", Log;
    UNKNOWN_ISSUER = "unknown-issuer", Log;
    UNKNOWN_KEY = "unknown-key", Log;
    UNKNOWN_NODE = "unknown-node", Node;
    UNKNOWN_OBJECT = "unknown-object", Node;
    UNKNOWN_OPERATOR = "unknown-operator", Log;
    UNKNOWN_POLICY = "unknown-policy", Log;
    UNKNOWN_PROJECT = "unknown-project", Log;
    UNKNOWN_REGION = "unknown-region", Node;
    UNKNOWN_VERSION = "unknown-version", Log;
    UPGRADE_NEEDED = "upgrade-needed", Node;
    VERSION_CONFLICT = "version-conflict", Log;
    WRONG_NODE = "wrong-node", Node;
}

/// Whether only the log gives this reason. A reason of a newer release counts as the log's.
pub fn is_decided_by_log(reason: &str) -> bool {
    !reason.is_empty() && decided_by(reason) != Some(DecidedBy::Node)
}
