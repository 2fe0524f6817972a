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
mod collector;
mod dialect;
mod flagd;
mod not_json;
mod plain;
pub(crate) mod safe_value;
mod shape;
pub(crate) mod slips;
mod statsig;
mod syntax;
mod text;
mod unleash;

pub(crate) use self::dialect::Placed;
use bytes::Bytes;
use change::{Accepted, Content};
use collector::Findings;
use dialect::Dialect;
use meridian_model::bounds::{MAX_LARGE_DOCUMENT_BYTES, SWITCH_HEADROOM_BYTES};
use meridian_model::document::Format;
use meridian_model::id_list::IdListName;

use crate::findings::{Finding, Severity, rule};
use crate::json::path::Path;
use crate::json::text::Layout;
use crate::json::{Node, find};
use crate::objects::stop::Stopping;
use crate::objects::{Index, TooManyObjects, Type};

pub use slips::meant;
pub use statsig::STATSIG_ENVELOPE_BYTES;
pub use unleash::strategies::operators as unleash_operators;

/// In the order of [`Format::KNOWN`].
static DIALECTS: [&Dialect; Format::KNOWN.len()] =
    [&plain::DIALECT, &statsig::DIALECT, &flagd::DIALECT, &unleash::DIALECT, &text::DIALECT];

/// The JSON readers of .NET refuse a document that nests deeper, and no SDK raises their limit.
const MAX_PORTABLE_LEVELS: usize = 64;

/// Indexes a document that is JSON, or an opaque one.
pub fn index(format: Format, document: Bytes) -> Result<Index, TooManyObjects> {
    Index::new(&dialect(format).structure, document)
}

/// The index of a document without objects, from which the first release of an environment is made.
pub fn empty_index(format: Format) -> Index {
    let document = Layout::INDENTED.write(dialect(format).empty) + "\n";
    index(format, document.into()).expect("it has no objects")
}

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

/// A text search that spares most publishes an index.
pub fn may_name_targets(format: Format, document: &[u8]) -> bool {
    (dialect(format).may_name_targets)(Node::checked(document).text())
}

pub(crate) fn dialect(format: Format) -> &'static Dialect {
    DIALECTS[format as usize]
}

/// `None` for a type that has no switch.
pub(crate) fn stopping(of_type: Type) -> Option<&'static Stopping> {
    of_type.switch()?;
    let format = Format::ALL.into_iter().find(|format| format.types().contains(&of_type))?;
    Some(dialect(format).structure.stop)
}

/// No write makes a longer document. The leader checks the lower bounds of each environment.
pub(crate) fn max_checked_bytes(format: Format) -> usize {
    max_document_bytes(format, MAX_LARGE_DOCUMENT_BYTES) + SWITCH_HEADROOM_BYTES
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
    } else if let Some(parsed) = syntax::parse(document, &mut findings) {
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
    safe_value::check(format, root, findings);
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

/// The findings of a check, errors first, at most ten for each rule. A final `document/more` finding counts
/// the rest.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Report {
    findings: Vec<Finding>,
    /// Each place at which a warning means that a flag is broken.
    pub faults: Vec<Finding>,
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
