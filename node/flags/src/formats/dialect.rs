//! All that the model knows about one format. Code outside of a format's module asks its [`Dialect`].

use serde_json::Value;

use super::Findings;
use crate::json::{Members, Node};
use crate::objects::structure::Structure;
use crate::objects::{Index, Object, Reference};
use crate::rule_model::grammar::Grammar;

pub(crate) struct Dialect {
    pub(crate) structure: Structure,
    /// As in "this is a flagd flag set".
    pub(super) title: &'static str,
    /// A document without objects. A map or list that an edit adds begins as it does here, or else as `{}`.
    pub(crate) empty: &'static str,
    /// Headroom for what nodes add to a document when they serve it.
    pub(super) envelope_bytes: usize,
    /// Validates a document that is JSON.
    pub(super) check: fn(Node<'_>, &mut Findings),
    /// Whether the references in a short document can stand for megabytes, which `check` reads.
    pub(super) expands: bool,
    /// Whether the findings about these objects, which include all that they name, hold without the rest of the document.
    pub(crate) can_check_apart: fn(&Index, &[&Object]) -> bool,
    /// `None` if any top-level member is right.
    pub(super) top_level: Option<TopLevel>,
    /// What still names the objects among these ids that were deleted, and is not a reference of the index.
    pub(crate) leftovers: fn(&Index, &[&str]) -> Vec<Reference>,
    /// What users get after an object was switched on (`true`) or off.
    pub(crate) effect: fn(&Index, &Object, bool) -> String,
    /// Whether an object that is off fails for all users, so that "not in this gate" passes them.
    pub(crate) fails_while_off: fn(&Index, &Object) -> bool,
    /// Whether SDKs report the names that they miss, and the version in which they do.
    pub(super) reports_missing_names: bool,
    /// The keys that lead to the values that applications parse, with `*` for every member. Rules are left out, because
    /// their operands change type in ordinary edits.
    pub(super) typed_values: Option<&'static [&'static str]>,
    /// The values of a flag that its schema is for.
    pub(crate) values: fn(Value) -> Vec<Placed>,
    /// A text search that spares most publishes an index.
    pub(super) may_name_targets: fn(&str) -> bool,
    /// Reads and writes the model of rules. `None` if objects have no rules.
    pub(crate) rules: Option<&'static Grammar>,
}

pub(crate) struct Placed {
    /// Continues a sentence, as in ` in the variant "large"`. Empty for the only value.
    pub(crate) place: String,
    /// The same for a form, as in `variants.large` or `rules[0]`.
    pub(crate) field: String,
    pub(crate) value: Value,
}

impl Placed {
    pub(crate) fn only(value: Value) -> Vec<Self> {
        vec![Self { place: String::new(), field: String::new(), value }]
    }

    pub(super) fn in_variant(name: &str, value: Value) -> Self {
        Self { place: format!(" in the variant {name:?}"), field: format!("variants.{name}"), value }
    }
}

/// Tells a misspelt or misplaced top-level member from one that is the author's own.
pub(super) struct TopLevel {
    pub(super) names: fn() -> Vec<&'static str>,
    /// The members of an object that make no sense at the top level.
    pub(super) object_parts: &'static [&'static str],
    /// Whether these are the members of an object, valid or not.
    pub(super) is_object: fn(&Members<'_>) -> bool,
    /// Where objects belong, as in "stands outside of …".
    pub(super) maps: &'static str,
}
