//! Machine-readable refusal reasons: the values of `Refusal.reason` in the contract.

/// The `ErrorInfo` reason of a stream that reached its maximum age.
pub(crate) const STREAM_AGE: &str = "STREAM_AGE";

meridian_model::names! {
    ABANDONED = "abandoned";
    AMBIGUOUS_OBJECT = "ambiguous-object";
    BACKUP_UNDER_WAY = "backup-under-way";
    CANNOT_LEAD = "cannot-lead";
    CHANGE_UNDER_WAY = "change-under-way";
    CONFIGURED_OPERATOR = "configured-operator";
    CONSOLES_OPEN = "consoles-open";
    DRILL_OVER = "drill-over";
    EDGE = "edge";
    EVENTS_WATCHED = "events-watched";
    EXISTS = "exists";
    FORMAT_CHANGE = "format-change";
    ID_LIST_CONFLICT = "id-list-conflict";
    IN_USE = "in-use";
    INVALID_DOCUMENT = "invalid-document";
    INVALID_POLICY = "invalid-policy";
    LIFETIME_OVER = "lifetime-over";
    LIMIT_REACHED = "limit-reached";
    MASS_REMOVAL = "mass-removal";
    MEMBER_RULES = "member-rules";
    MIRRORED = "mirrored";
    NAME_RESERVED = "name-reserved";
    NO_EARLIER_VERSION = "no-earlier-version";
    NO_MAJORITY = "no-majority";
    NO_SWITCH = "no-switch";
    NO_ROLLOUT = "no-rollout";
    NONE_WOULD_SERVE = "none-would-serve";
    NOT_DELETED = "not-deleted";
    NOT_EXPIRED = "not-expired";
    NOT_MIRRORED = "not-mirrored";
    NOTHING_PUBLISHED = "nothing-published";
    OBJECT_CONFLICT = "object-conflict";
    OBJECT_REFERENCED = "object-referenced";
    OTHER_DRILL = "other-drill";
    PLACEMENT_CONFLICT = "placement-conflict";
    POLICY_IN_USE = "policy-in-use";
    PROJECT_IN_USE = "project-in-use";
    QUEUE_DROPPED = "queue-dropped";
    REQUEST_ID_REUSED = "request-id-reused";
    REVERTED_BEFORE = "reverted-before";
    ROLLOUT_MOVED = "rollout-moved";
    ROLLOUT_RUNNING = "rollout-running";
    TOO_MANY_OBJECTS = "too-many-objects";
    UNACCEPTED_CHANGE = "unaccepted-change";
    UNKNOWN_ENVIRONMENT = "unknown-environment";
    UNKNOWN_ID_LIST = "unknown-id-list";
    UNKNOWN_ISSUER = "unknown-issuer";
    UNKNOWN_KEY = "unknown-key";
    UNKNOWN_NODE = "unknown-node";
    UNKNOWN_OBJECT = "unknown-object";
    UNKNOWN_OPERATOR = "unknown-operator";
    UNKNOWN_POLICY = "unknown-policy";
    UNKNOWN_PROJECT = "unknown-project";
    UNKNOWN_REGION = "unknown-region";
    UNKNOWN_VERSION = "unknown-version";
    UPGRADE_NEEDED = "upgrade-needed";
    VERSION_CONFLICT = "version-conflict";
    WRONG_NODE = "wrong-node";
}
