//! What a check says about one place in a document, and the names of all rules.

use std::fmt;

use crate::json::path::Path;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Severity {
    Warning,
    Error,
}

impl fmt::Display for Severity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Self::Warning => "warning",
            Self::Error => "error",
        })
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Finding {
    /// JSON path, e.g. `$.feature_gates.checkout.rules[0].conditions`. Long keys are cut.
    pub path: String,
    /// One of [`rule::ALL`].
    pub rule: &'static str,
    /// The problem and its consequence. Quotes from the document are truncated.
    pub message: String,
    pub severity: Severity,
}

impl Finding {
    /// About the whole document, unless [`Self::at`] follows.
    pub fn warning(rule: &'static str, message: String) -> Self {
        Self::at_root(Severity::Warning, rule, message)
    }

    pub fn error(rule: &'static str, message: String) -> Self {
        Self::at_root(Severity::Error, rule, message)
    }

    pub fn at(self, path: impl fmt::Display) -> Self {
        Self { path: path.to_string(), ..self }
    }

    pub fn at_root(severity: Severity, rule: &'static str, message: String) -> Self {
        Self { path: Path::Root.to_string(), rule, message, severity }
    }
}

impl fmt::Display for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} at {}: {} ({})", self.severity, self.path, self.message, self.rule)
    }
}

/// The values of [`Finding::rule`].
pub mod rule {
    meridian_model::names! {
        CHANGE_BLANK = "change/blank";
        CHANGE_CHANGED = "change/changed";
        CHANGE_EMPTIED = "change/emptied";
        CHANGE_FAULT = "change/fault";
        CHANGE_FORMAT = "change/format";
        CHANGE_IN_USE = "change/in-use";
        CHANGE_NO_EVIDENCE = "change/no-evidence";
        CHANGE_NONE = "change/none";
        CHANGE_REFERENCE = "change/reference";
        CHANGE_REMOVED = "change/removed";
        CHANGE_SIZE = "change/size";
        CHANGE_TYPE = "change/type";
        CHANGE_UNCHECKED = "change/unchecked";
        DOCUMENT_MORE = "document/more";
        DOCUMENT_NOT_PORTABLE = "document/not-portable";
        DOCUMENT_OTHER_FORMAT = "document/other-format";
        DOCUMENT_TOO_LARGE = "document/too-large";
        EVALUATION_FAILS = "evaluation/fails";
        EVALUATION_UNCHECKED = "evaluation/unchecked";
        FLAGD_DUPLICATE_KEY = "flagd/duplicate-key";
        FLAGD_EMPTY_KEY = "flagd/empty-key";
        FLAGD_EVALUATOR_TEXT = "flagd/evaluator-text";
        FLAGD_MISSING_KEY = "flagd/missing-key";
        FLAGD_MIXED_VARIANTS = "flagd/mixed-variants";
        FLAGD_NO_FLAGS = "flagd/no-flags";
        FLAGD_NO_VARIANTS = "flagd/no-variants";
        FLAGD_OUT_OF_RANGE = "flagd/out-of-range";
        FLAGD_UNKNOWN_EVALUATOR = "flagd/unknown-evaluator";
        FLAGD_UNKNOWN_KEY = "flagd/unknown-key";
        FLAGD_UNKNOWN_OPERATOR = "flagd/unknown-operator";
        FLAGD_UNKNOWN_VALUE = "flagd/unknown-value";
        FLAGD_UNKNOWN_VARIANT = "flagd/unknown-variant";
        FLAGD_NUMBER_AS_ID = "flagd/number-as-id";
        FLAGD_WRONG_ARGUMENT = "flagd/wrong-argument";
        FLAGD_WRONG_TYPE = "flagd/wrong-type";
        HISTORY_GAP = "history/gap";
        JSON_DUPLICATE_KEY = "json/duplicate-key";
        JSON_INVALID = meridian_proto::rule::JSON_INVALID;
        JSON_NOT_A_SWITCH = "json/not-a-switch";
        JSON_NOT_UTF8 = "json/not-utf8";
        OBJECTS_CONFLICT = "objects/conflict";
        OBJECTS_DANGLING = "objects/dangling";
        OBJECTS_LOOKALIKE = "objects/lookalike";
        OBJECTS_MERGED = "objects/merged";
        OBJECTS_OPENS = meridian_proto::rule::OBJECTS_OPENS;
        OBJECTS_RULES = meridian_proto::rule::OBJECTS_RULES;
        OBJECTS_SWITCH_KEPT = "objects/switch-kept";
        PIN_ENDED = meridian_proto::rule::PIN_ENDED;
        PIN_FULL = meridian_proto::rule::PIN_FULL;
        PIN_KEPT = meridian_proto::rule::PIN_KEPT;
        PIN_STOPS = meridian_proto::rule::PIN_STOPS;
        PIN_UNCHECKED = "pin/unchecked";
        PIN_UNUSED = "pin/unused";
        SCHEMA_FORMAT = "schema/format";
        SCHEMA_INVALID = "schema/invalid";
        SCHEMA_MISMATCH = "schema/mismatch";
        SCHEMA_REMOVED = "schema/removed";
        STOP_ENDED = meridian_proto::rule::STOP_ENDED;
        STOP_GROUPS = "stop/stored-groups";
        STOP_GUESSED = meridian_proto::rule::STOP_GUESSED;
        STOP_LAYER = "stop/layer";
        STOP_NO_FLAG = "stop/no-flag";
        STOP_OTHER_ITEM = "stop/other-item";
        STOP_NONE = meridian_proto::rule::STOP_NONE;
        STOP_SAFE_VALUE = "stop/safe-value";
        STOP_SAME_RULES = "stop/same-rules";
        STOP_STILL_OFF = "stop/still-off";
        STOP_VALUE_NEEDED = meridian_proto::rule::STOP_VALUE_NEEDED;
        STOP_WAITS = meridian_proto::rule::STOP_WAITS;
        STOP_TOO_LARGE = "stop/too-large-for-grpc";
        STOP_UNFORCED = meridian_proto::rule::STOP_UNFORCED;
        STOP_UNGUARDED = meridian_proto::rule::STOP_UNGUARDED;
        RESTORE_LOCKED = "restore/locked";
        RESTORE_SOURCE = "restore/source";
        QUEUE_DROPPED = "queue/dropped";
        QUEUE_UNDOES = "queue/undoes";
        QUEUE_WAITING = "queue/waiting";
        REQUEST_REPEATED = "request/repeated";
        ROLLOUT_SCHEDULE = "rollout/schedule";
        RULES_COUNTRY = "rules/country";
        RULES_IGNORED = "rules/ignored";
        RULES_UNUSED_DEFAULT = "rules/unused-default";
        STATSIG_DISABLED_WITH_RULES = "statsig/disabled-with-rules";
        STATSIG_GATE_CYCLE = "statsig/gate-cycle";
        STATSIG_MISSING_KEY = "statsig/missing-key";
        STATSIG_NO_CONDITIONS = "statsig/no-conditions";
        STATSIG_OUT_OF_RANGE = "statsig/out-of-range";
        STATSIG_UNKNOWN_CONDITION = "statsig/unknown-condition";
        STATSIG_UNKNOWN_ID_LIST = meridian_proto::rule::STATSIG_UNKNOWN_ID_LIST;
        STATSIG_UNKNOWN_KEY = "statsig/unknown-key";
        STATSIG_UNKNOWN_VALUE = "statsig/unknown-value";
        STATSIG_WRONG_TYPE = "statsig/wrong-type";
        ROLLOUT_UNTESTED = "rollout/untested";
        TARGET_EMPTY = "target/empty";
        TARGET_PULLED_IN = "target/pulled-in";
        TARGET_UNCLEAR = "target/unclear";
        TEXT_NOT_UTF8 = "text/not-utf8";
        UNLEASH_DUPLICATE_KEY = "unleash/duplicate-key";
        UNLEASH_MISSING_KEY = "unleash/missing-key";
        UNLEASH_NESTED_DEPENDENCY = "unleash/nested-dependency";
        UNLEASH_OUT_OF_RANGE = "unleash/out-of-range";
        UNLEASH_UNKNOWN_KEY = "unleash/unknown-key";
        UNLEASH_UNKNOWN_OPERATOR = "unleash/unknown-operator";
        UNLEASH_UNKNOWN_VALUE = "unleash/unknown-value";
        UNLEASH_WRONG_TYPE = "unleash/wrong-type";
    }
}
