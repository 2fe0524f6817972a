//! Validates documents before they are published. Each format has its rules in the module of its name.
//!
//! SDKs fail silently: a Statsig SDK drops a whole project for one malformed condition, and a flagd provider
//! wipes its flags on `{}`. Such documents are refused here, with findings that give place and reason.
//! Unknown keys are accepted wherever SDKs ignore them, because a later version of the format may add them.
//!
//! A check is pure and never panics. It builds no tree, so time and memory grow with the document's length. A
//! real project of 4 MB takes 90 ms, so call it where blocking is allowed.

mod flagd;
mod json;
mod path;
mod shape;
mod statsig;

use std::collections::BTreeMap;
use std::fmt;

use crate::bounds::MAX_DOCUMENT_BYTES;
use crate::document::Format;
use path::Path;

/// Room for `has_updates`, `time` and `checksum`, which the server adds to a Statsig document. It has slack
/// for one more member, because raising it would make published documents too large to serve.
pub const STATSIG_ENVELOPE_BYTES: usize = 128;

/// Further findings are only counted, because an author fixes a few and checks again.
const MAX_FINDINGS_PER_SEVERITY: usize = 50;

/// The longest document of this format that may be published, in bytes.
pub const fn max_document_bytes(format: Format) -> usize {
    match format {
        Format::Json | Format::Flagd => MAX_DOCUMENT_BYTES,
        Format::Statsig => MAX_DOCUMENT_BYTES - STATSIG_ENVELOPE_BYTES,
    }
}

/// Checks a document. An oversized one is not parsed.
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

/// The values of [`Finding::rule`].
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

impl fmt::Display for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} at {}: {} ({})", self.severity, self.path, self.message, self.rule)
    }
}

/// The findings of a check, errors first, at most 50 of each severity. A final `document/more` finding counts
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

/// Collects findings, and only counts those past the bound.
#[derive(Default)]
struct Findings {
    errors: Kept,
    warnings: Kept,
    /// The occurrences of each deduplicated warning, by its index in `warnings`.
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

    /// Keeps only the first of equal warnings, so that a mistake in every flag does not hide other findings.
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
        if self.findings.len() < MAX_FINDINGS_PER_SEVERITY {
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
