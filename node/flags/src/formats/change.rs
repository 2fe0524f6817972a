//! Rules that compare a document with the one that it replaces. An operator can accept each of them.

use meridian_model::document::Format;
use meridian_model::ids::Version;
use meridian_proto::formats::without_byte_order_mark;

use crate::findings::{Finding, Severity, rule};
use crate::json::{Kind, Node};
use crate::objects::Type;

mod types;

pub use types::changed_types;

/// The rules whose findings an operator accepts, each by the last part of its name.
#[derive(Clone, Debug, Default)]
pub struct Accepted(pub Vec<String>);

impl Accepted {
    pub fn has(&self, rule: &str) -> bool {
        self.0.iter().any(|name| rule.rsplit('/').next() == Some(name))
    }

    /// An accepted finding stays as a warning, so that a plan shows it.
    pub fn severity(&self, rule: &str) -> Severity {
        if self.has(rule) { Severity::Warning } else { Severity::Error }
    }

    pub fn has_format(&self) -> bool {
        self.has(rule::CHANGE_FORMAT)
    }
}

/// How much a document holds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Content {
    Null,
    /// No gates, configs and layers; no flags; a blank text; or `{}`, `[]` and `""`.
    Empty,
    #[default]
    Filled,
}

impl Content {
    /// Skims a document that has passed [`check`](super::check).
    pub fn of(format: Format, document: &[u8]) -> Self {
        if !format.is_opaque() {
            return Self::of_json(format, Node::checked(document));
        }
        if without_byte_order_mark(document).trim_ascii().is_empty() { Self::Empty } else { Self::Filled }
    }

    pub(super) fn of_json(format: Format, root: Node<'_>) -> Self {
        let is_empty = match format.types() {
            [Type::Entry] if root.kind() == Kind::Null => return Self::Null,
            [Type::Entry] => root.is_empty(),
            _ => root
                .members()
                .iter()
                .all(|(key, value)| !format.type_in(key).is_some_and(Type::is_evaluated) || value.is_empty()),
        };
        if is_empty { Self::Empty } else { Self::Filled }
    }
}

pub fn format(old: Format, new: Format, accepted: &Accepted) -> Option<Finding> {
    (old != new).then(|| {
        let text =
            format!("the format is {old} and becomes {new}: clients that expect {old} get no more updates");
        Finding::at_root(accepted.severity(rule::CHANGE_FORMAT), rule::CHANGE_FORMAT, text)
    })
}

pub fn emptied(old: Content, new: Content, accepted: &Accepted) -> Option<Finding> {
    (new < old).then(|| {
        let becomes = if new == Content::Null { "null" } else { "empty" };
        let text = format!("the document becomes {becomes}: clients lose all of their values");
        Finding::at_root(accepted.severity(rule::CHANGE_EMPTIED), rule::CHANGE_EMPTIED, text)
    })
}

/// The warning of a publish that makes no version.
pub fn none(served: Version) -> Finding {
    let text = format!("version {served} has this document already, so no version is made");
    Finding::warning(rule::CHANGE_NONE, text)
}
