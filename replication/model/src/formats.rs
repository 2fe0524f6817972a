//! Validates documents before they are published. Each format has its rules in the module of its name.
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
mod findings;
pub(crate) mod flagd;
pub(crate) mod graph;
pub(crate) mod json;
mod not_json;
pub(crate) mod path;
mod shape;
pub(crate) mod slips;
pub(crate) mod statsig;

use std::fmt;

use crate::bounds::{MAX_LARGE_DOCUMENT_BYTES, SWITCH_ROOM_BYTES};
use crate::document::Format;
use crate::id_list::IdListName;
use change::Accepted;
use findings::Findings;
use json::{Kind, Node};
use path::Path;

/// Room for `has_updates`, `time` and `checksum`, which the server adds to a Statsig document. It has slack
/// for one more member, because raising it would make published documents too large to serve.
pub const STATSIG_ENVELOPE_BYTES: usize = 128;

/// The JSON readers of .NET refuse a document that nests deeper, and no SDK raises their limit.
const MAX_PORTABLE_LEVELS: usize = 64;

/// The longest document of this format that a node can serve in `served_bytes`.
pub const fn max_document_bytes(format: Format, served_bytes: usize) -> usize {
    match format {
        Format::Json | Format::Flagd => served_bytes,
        Format::Statsig => served_bytes - STATSIG_ENVELOPE_BYTES,
    }
}

/// No write makes a longer document. The leader checks the lower bounds of each environment.
pub(crate) const fn max_checked_bytes(format: Format) -> usize {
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
    let limit = max_checked_bytes(format);
    if document.len() > limit {
        let text = format_args!(
            "{} bytes, {} more than a {} document may have: split it over several environments",
            document.len(),
            document.len() - limit,
            format.as_str()
        );
        findings.error(rule::DOCUMENT_TOO_LARGE, &Path::Root, text);
    } else if let Some(root) = json::parse(document, &mut findings) {
        match format {
            Format::Json => slips::check_switches(root, &mut findings),
            _ if let Some(kind) = other_format(format, root) => {
                findings.error(rule::DOCUMENT_OTHER_FORMAT, &Path::Root, format_args!("this is {kind}"));
            }
            Format::Statsig => statsig::check(root, &mut findings),
            Format::Flagd => flagd::check(root, &mut findings),
        }
    }
    (!findings.is_cancelled()).then(|| findings.report())
}

/// Names a document of another format, in which the rules would find only missing keys.
fn other_format(format: Format, root: Node<'_>) -> Option<&'static str> {
    let members = root.members();
    let kind = |key: &str| members.iter().find(|(name, _)| name == key).map(|(_, value)| value.kind());
    match (format, kind("feature_gates"), kind(flagd::FLAGS)) {
        (Format::Flagd, Some(_), None) => Some("a Statsig project: publish it in the format statsig"),
        (Format::Statsig, None, Some(_)) => Some("a flagd flag set: publish it in the format flagd"),
        (Format::Statsig, Some(Kind::Array), _) => {
            Some("version 1 of Statsig's config specs: download them from /v2/download_config_specs")
        }
        _ => None,
    }
}

/// The values of [`Finding::rule`].
pub mod rule {
    crate::names! {
        CHANGE_BLANK = "change/blank";
        CHANGE_CHANGED = "change/changed";
        CHANGE_EMPTIED = "change/emptied";
        CHANGE_FORMAT = "change/format";
        CHANGE_IN_USE = "change/in-use";
        CHANGE_NONE = "change/none";
        CHANGE_REFERENCE = "change/reference";
        CHANGE_REMOVED = "change/removed";
        CHANGE_SIZE = "change/size";
        CHANGE_UNCHECKED = "change/unchecked";
        DOCUMENT_MORE = "document/more";
        DOCUMENT_NOT_PORTABLE = "document/not-portable";
        DOCUMENT_OTHER_FORMAT = "document/other-format";
        DOCUMENT_TOO_LARGE = "document/too-large";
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
        JSON_INVALID = "json/invalid";
        JSON_NOT_A_SWITCH = "json/not-a-switch";
        JSON_NOT_UTF8 = "json/not-utf8";
        OBJECTS_CONFLICT = "objects/conflict";
        OBJECTS_DANGLING = "objects/dangling";
        OBJECTS_LOOKALIKE = "objects/lookalike";
        OBJECTS_OPENS = "objects/opens";
        PIN_ENDED = "pin/ended";
        PIN_FULL = "pin/full";
        PIN_KEPT = "pin/kept";
        PIN_STOPS = "pin/stops";
        PIN_UNCHECKED = "pin/unchecked";
        PIN_UNUSED = "pin/unused";
        QUEUE_DROPPED = "queue/dropped";
        ROLLOUT_NO_POLICY = "rollout/no-policy";
        ROLLOUT_SCHEDULE = "rollout/schedule";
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
