//! What each format demands of a document before it may be published.
//!
//! SDKs do not complain: one malformed condition makes a Statsig SDK drop a whole project in silence, and a flagd
//! provider wipes its flags on `{}`. So every such document is refused here, with a list of findings that say
//! where and why. A check is a function of format and bytes alone and never panics. It builds no tree: its time and
//! memory grow with the length of the document, whatever is in it (4 MB of real project: 90 ms on one core, so
//! call it where blocking is fine).
//!
//! An error refuses the document, a warning does not. Keys that a format does not know are left alone wherever SDKs
//! ignore them: the next version of a format may bring them.

mod flagd;
mod json;
#[path = "formats/flagd/logic.rs"]
mod logic;
mod path;
mod shape;
mod statsig;

use std::collections::BTreeMap;
use std::fmt;

use crate::document::Format;
use crate::limits::DOCUMENT_BYTES;
use path::Path;

/// The most by which a served Statsig document is longer than the published one: the server puts its own
/// `has_updates`, `time` and `checksum` in. They take less today; a rise of this bound would make published
/// documents unservable, so there is room for one more member.
pub const STATSIG_ENVELOPE_BYTES: usize = 128;

/// Findings kept of each severity. A person mends a handful and checks again; the rest is counted.
const KEPT_PER_SEVERITY: usize = 50;

/// The longest document of this format that may be published, in bytes.
pub const fn max_document_bytes(format: Format) -> usize {
    match format {
        Format::Json | Format::Flagd => DOCUMENT_BYTES,
        Format::Statsig => DOCUMENT_BYTES - STATSIG_ENVELOPE_BYTES,
    }
}

/// Checks a document. One that is too long is not parsed at all.
pub fn check(format: Format, document: &[u8]) -> Report {
    let mut findings = Findings::default();
    let limit = max_document_bytes(format);
    if document.len() > limit {
        let text = format_args!(
            "{} bytes, {} more than a {} document may have; SDKs would refuse it",
            document.len(),
            document.len() - limit,
            format.as_str()
        );
        findings.error(rule::DOCUMENT_TOO_LARGE, &Path::Root, text);
    } else if let Some(root) = json::parse(document, &mut findings) {
        match format {
            Format::Json => {}
            Format::Statsig => statsig::check(root, &mut findings),
            Format::Flagd => flagd::check(root, &mut findings),
        }
    }
    findings.report()
}

/// What documents are held to: [`Finding::rule`].
pub mod rule {
    crate::names! {
        DOCUMENT_MORE = "document/more";
        DOCUMENT_TOO_LARGE = "document/too-large";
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
        FLAGD_WRONG_TYPE = "flagd/wrong-type";
        JSON_DUPLICATE_KEY = "json/duplicate-key";
        JSON_INVALID = "json/invalid";
        JSON_NOT_UTF8 = "json/not-utf8";
        STATSIG_DISABLED_WITH_RULES = "statsig/disabled-with-rules";
        STATSIG_MISSING_KEY = "statsig/missing-key";
        STATSIG_NO_CONDITIONS = "statsig/no-conditions";
        STATSIG_OUT_OF_RANGE = "statsig/out-of-range";
        STATSIG_UNKNOWN_CONDITION = "statsig/unknown-condition";
        STATSIG_UNKNOWN_VALUE = "statsig/unknown-value";
        STATSIG_WRONG_TYPE = "statsig/wrong-type";
    }
}

/// Whether a finding stops a publish.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Severity {
    /// Worth a look.
    Warning,
    /// Refused.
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

/// One remark about a document.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Finding {
    /// JSON path, e.g. `$.feature_gates.checkout.rules[0].conditions`. Long keys are cut.
    pub path: String,
    /// One of [`rule::ALL`].
    pub rule: &'static str,
    /// What is wrong and what follows from it. Quotes little of the document.
    pub message: String,
    /// Whether it stops a publish.
    pub severity: Severity,
}

impl fmt::Display for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} at {}: {} ({})", self.severity, self.path, self.message, self.rule)
    }
}

/// What a check found: errors first, 50 of each severity at most. Where more were found, a last finding
/// (`document/more`) of that severity says how many.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Report {
    findings: Vec<Finding>,
}

impl Report {
    /// True if the document may be published.
    pub fn is_accepted(&self) -> bool {
        self.errors().next().is_none()
    }

    /// All findings.
    pub fn findings(&self) -> &[Finding] {
        &self.findings
    }

    /// The findings that stop a publish.
    pub fn errors(&self) -> impl Iterator<Item = &Finding> {
        self.findings.iter().filter(|finding| finding.severity == Severity::Error)
    }

    /// The findings that do not.
    pub fn warnings(&self) -> impl Iterator<Item = &Finding> {
        self.findings.iter().filter(|finding| finding.severity == Severity::Warning)
    }
}

/// Collects findings, and only counts those past the bound.
#[derive(Default)]
struct Findings {
    errors: Kept,
    warnings: Kept,
    /// In how many places a warning was found that is told once, by its place in `warnings`.
    places: BTreeMap<usize, usize>,
}

#[derive(Default)]
struct Kept {
    findings: Vec<Finding>,
    left_out: usize,
}

impl Findings {
    fn error(&mut self, rule: &'static str, path: &Path<'_>, message: fmt::Arguments<'_>) {
        self.errors.add(Severity::Error, rule, path, message);
    }

    fn warning(&mut self, rule: &'static str, path: &Path<'_>, message: fmt::Arguments<'_>) {
        self.warnings.add(Severity::Warning, rule, path, message);
    }

    /// A warning whose text leads to every place that it is about, so that only the first one is kept: a mistake that is
    /// made in each flag must not hide the others.
    fn warning_once(&mut self, rule: &'static str, path: &Path<'_>, message: fmt::Arguments<'_>) {
        let text = message.to_string();
        let mut kept = self.warnings.findings.iter();
        match kept.position(|finding| finding.rule == rule && finding.message == text) {
            Some(nth) => *self.places.entry(nth).or_insert(1) += 1,
            None => self.warning(rule, path, message),
        }
    }

    fn report(mut self) -> Report {
        for (nth, places) in self.places {
            self.warnings.findings[nth].message += &format!(" ({places} places)");
        }
        self.errors.close(Severity::Error);
        self.warnings.close(Severity::Warning);
        let mut findings = self.errors.findings;
        findings.append(&mut self.warnings.findings);
        Report { findings }
    }
}

impl Kept {
    fn add(&mut self, severity: Severity, rule: &'static str, path: &Path<'_>, message: fmt::Arguments<'_>) {
        if self.findings.len() < KEPT_PER_SEVERITY {
            let finding = Finding { path: path.to_string(), rule, message: message.to_string(), severity };
            self.findings.push(finding);
        } else {
            self.left_out += 1;
        }
    }

    fn close(&mut self, severity: Severity) {
        if self.left_out > 0 {
            let message = format!("{} more of this severity", self.left_out);
            self.findings.push(Finding {
                path: "$".to_owned(),
                rule: rule::DOCUMENT_MORE,
                message,
                severity,
            });
        }
    }
}

#[cfg(test)]
mod tests;
