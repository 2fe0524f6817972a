//! Validates documents before they are published. Each format has its rules and its descriptor in the module of its name.
//!
//! SDKs fail silently: a Statsig SDK drops a whole project for one malformed condition, and a flagd provider
//! wipes its flags on `{}`. Such documents are refused here, with findings that give place and reason.
//! A mistake that affects only one rule is a warning, so that it cannot block an urgent change of another flag.
//! An unknown key that SDKs ignore is a warning too, because a later version of the format may add it.
//! So is what only the strictest SDK refuses, because the others read it.
//!
//! A check is pure and never panics. Its time and memory grow in proportion to the document's length. A large
//! project takes a core for a noticeable time, so call it where blocking is allowed.

pub mod change;
pub(crate) mod dialect;
mod findings;
mod flagd;
pub(crate) mod graph;
pub(crate) mod json;
mod not_json;
pub mod path;
mod plain;
mod shape;
pub(crate) mod slips;
mod statsig;
mod text;
mod unleash;

use std::fmt;

use change::{Accepted, Content};
use dialect::Dialect;
pub(crate) use findings::Findings;
use json::{Node, find};
use meridian_model::bounds::{MAX_LARGE_DOCUMENT_BYTES, SWITCH_ROOM_BYTES};
use meridian_model::document::Format;
use meridian_model::id_list::IdListName;
use path::Path;

pub use slips::meant;
pub use statsig::STATSIG_ENVELOPE_BYTES;
pub use unleash::strategies::operators as unleash_operators;

/// In the order of [`Format::KNOWN`].
static DIALECTS: [&Dialect; Format::KNOWN.len()] =
    [&plain::DIALECT, &statsig::DIALECT, &flagd::DIALECT, &unleash::DIALECT, &text::DIALECT];

/// The JSON readers of .NET refuse a document that nests deeper, and no SDK raises their limit.
const MAX_PORTABLE_LEVELS: usize = 64;

/// The longest document of this format that a node can serve in `served_bytes`.
pub fn max_document_bytes(format: Format, served_bytes: usize) -> usize {
    served_bytes - dialect(format).envelope_bytes
}

/// Whether the references in a short document can stand for megabytes, so that its check may take long.
pub fn expands(format: Format) -> bool {
    dialect(format).expands
}

/// Whether the SDKs of this format report the names that they miss.
pub fn reports_missing_names(format: Format) -> bool {
    dialect(format).reports_missing_names
}

pub(crate) fn dialect(format: Format) -> &'static Dialect {
    DIALECTS[format as usize]
}

/// No write makes a longer document. The leader checks the lower bounds of each environment.
pub(crate) fn max_checked_bytes(format: Format) -> usize {
    max_document_bytes(format, MAX_LARGE_DOCUMENT_BYTES) + SWITCH_ROOM_BYTES
}

#[derive(Clone, Copy)]
pub struct Options<'a> {
    pub accepted: &'a Accepted,
    /// The lists of the document's environment.
    pub id_lists: &'a [IdListName],
    /// Asked between the items of a document. Once true, it must stay true.
    pub is_cancelled: &'a dyn Fn() -> bool,
}

/// Checks a document. An oversized one is not parsed.
pub fn check(format: Format, document: &[u8]) -> Report {
    let options = Options { accepted: &Accepted::default(), id_lists: &[], is_cancelled: &|| false };
    check_with(format, document, options).expect("the check is never cancelled")
}

/// Like [`check`]. Returns `None` if it was cancelled.
pub fn check_with(format: Format, document: &[u8], options: Options<'_>) -> Option<Report> {
    check_parts(format, document, options, &|_| true)
}

/// Like [`check_with`], but reports only the places that `concerns` selects, and an excess of size.
pub(crate) fn check_parts(
    format: Format,
    document: &[u8],
    options: Options<'_>,
    concerns: &dyn Fn(&Path<'_>) -> bool,
) -> Option<Report> {
    let mut findings = Findings::new(options, concerns);
    let mut content = Content::Filled;
    let limit = max_checked_bytes(format);
    if document.len() > limit {
        let text = format_args!(
            "{} bytes, {} more than a {} document may have: split it over several environments",
            document.len(),
            document.len() - limit,
            format.as_str()
        );
        findings.error(rule::DOCUMENT_TOO_LARGE, &Path::Root, text);
    } else if format.is_opaque() {
        text::check(document, &mut findings);
        content = Content::of(format, document);
    } else if let Some(parsed) = json::parse(document, &mut findings) {
        content = Content::of_json(format, parsed.root());
        check_json(format, parsed.root(), &mut findings);
    }
    (!findings.is_cancelled()).then(|| Report { content, ..findings.report() })
}

fn check_json(format: Format, root: Node<'_>, findings: &mut Findings) {
    if let Some(other) = other_format(format, root) {
        let text = format_args!("this is {}: publish it in the format {other}", dialect(other).title);
        return findings.error(rule::DOCUMENT_OTHER_FORMAT, &Path::Root, text);
    }
    (dialect(format).check)(root, findings);
    crate::objects::safe_value::check(format, root, findings);
}

/// Recognizes a document of another format, in which the rules would find only missing keys. The map of a format's
/// first type tells it.
fn other_format(format: Format, root: Node<'_>) -> Option<Format> {
    let mark = |format: Format| format.types().first()?.map();
    let own_mark = mark(format)?;
    let members = root.members();
    let has = |key| find(&members, key).is_some();
    Format::ALL.into_iter().find(|other| !has(own_mark) && mark(*other).is_some_and(has))
}

/// The values of [`Finding::rule`].
pub mod rule {
    meridian_model::names! {
        CHANGE_BLANK = "change/blank";
        CHANGE_CHANGED = "change/changed";
        CHANGE_EMPTIED = "change/emptied";
        CHANGE_FORMAT = "change/format";
        CHANGE_IN_USE = "change/in-use";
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
        OBJECTS_OPENS = meridian_proto::rule::OBJECTS_OPENS;
        OBJECTS_RULES = meridian_proto::rule::OBJECTS_RULES;
        OBJECTS_SWITCH_KEPT = "objects/switch-kept";
        PIN_ENDED = meridian_proto::rule::PIN_ENDED;
        PIN_FULL = meridian_proto::rule::PIN_FULL;
        PIN_KEPT = meridian_proto::rule::PIN_KEPT;
        PIN_STOPS = meridian_proto::rule::PIN_STOPS;
        PIN_UNCHECKED = "pin/unchecked";
        PIN_UNUSED = "pin/unused";
        STOP_ENDED = meridian_proto::rule::STOP_ENDED;
        STOP_GROUPS = "stop/stored-groups";
        STOP_GUESSED = meridian_proto::rule::STOP_GUESSED;
        STOP_INVERTED = meridian_proto::rule::STOP_INVERTED;
        STOP_LAYER = "stop/layer";
        STOP_NO_FLAG = "stop/no-flag";
        STOP_OTHER_ITEM = "stop/other-item";
        STOP_NONE = meridian_proto::rule::STOP_NONE;
        STOP_NOT_RESUMED = "stop/not-resumed";
        STOP_RESTORED = "stop/after-restore";
        STOP_SAFE_VALUE = "stop/safe-value";
        STOP_SAME_RULES = "stop/same-rules";
        STOP_STILL_OFF = "stop/still-off";
        STOP_WAITS = meridian_proto::rule::STOP_WAITS;
        STOP_TOO_LARGE = "stop/too-large-for-grpc";
        STOP_UNFORCED = meridian_proto::rule::STOP_UNFORCED;
        STOP_UNGUARDED = meridian_proto::rule::STOP_UNGUARDED;
        QUEUE_DROPPED = "queue/dropped";
        QUEUE_UNDOES = "queue/undoes";
        ROLLOUT_NO_POLICY = "rollout/no-policy";
        ROLLOUT_SCHEDULE = "rollout/schedule";
        RULES_COUNTRY = "rules/country";
        RULES_IGNORED = "rules/ignored";
        RULES_UNUSED_DEFAULT = "rules/unused-default";
        RULES_USER_ID = "rules/user-id";
        STATSIG_DISABLED_WITH_RULES = "statsig/disabled-with-rules";
        STATSIG_GATE_CYCLE = "statsig/gate-cycle";
        STATSIG_MISSING_KEY = "statsig/missing-key";
        STATSIG_NO_CONDITIONS = "statsig/no-conditions";
        STATSIG_OUT_OF_RANGE = "statsig/out-of-range";
        STATSIG_UNKNOWN_CONDITION = "statsig/unknown-condition";
        STATSIG_UNKNOWN_ID_LIST = "statsig/unknown-id-list";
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
        UNLEASH_UNKNOWN_VALUE = "unleash/unknown-value";
        UNLEASH_WRONG_TYPE = "unleash/wrong-type";
    }
}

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

/// The findings of a check, errors first, at most ten for each rule. A final `document/more` finding counts
/// the rest.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Report {
    findings: Vec<Finding>,
    /// False only if no flag declares a safe value.
    pub has_safe_values: bool,
    /// How much an accepted document holds.
    pub content: Content,
}

impl Report {
    /// True if the document may be published.
    pub fn is_accepted(&self) -> bool {
        self.errors().next().is_none()
    }

    pub fn findings(&self) -> &[Finding] {
        &self.findings
    }

    pub fn errors(&self) -> impl Iterator<Item = &Finding> {
        self.findings.iter().filter(|finding| finding.severity == Severity::Error)
    }

    pub fn warnings(&self) -> impl Iterator<Item = &Finding> {
        self.findings.iter().filter(|finding| finding.severity == Severity::Warning)
    }
}

#[cfg(test)]
mod tests;
