//! All that the model knows about one format. Code outside of a format's module asks its [`Dialect`].

use super::Findings;
use super::json::{Members, Node};
use crate::objects::payload::Selection;
use crate::objects::scan::Scan;
use crate::objects::stop::{Forcing, SafeValue};
use crate::objects::switch::Position;
use crate::objects::{Index, Object, Reference, TooManyObjects, Type};
use crate::rules::grammar::Grammar;

pub(crate) struct Dialect {
    /// As in "this is a flagd flag set".
    pub(super) title: &'static str,
    /// A document without objects. A map or list that an edit adds begins as it does here, or else as `{}`.
    pub(crate) empty: &'static str,
    /// Room for what nodes add to a document when they serve it.
    pub(super) envelope_bytes: usize,
    /// Validates a document that is JSON.
    pub(super) check: fn(Node<'_>, &mut Findings),
    /// Whether the references in a short document can stand for megabytes, which `check` reads.
    pub(crate) expands: bool,
    /// `None` if any top-level member is right.
    pub(super) top_level: Option<TopLevel>,
    /// Finds the objects and references among the top-level members. It takes any JSON, because an older build may
    /// have accepted a document that validation refuses.
    pub(crate) scan: for<'a> fn(&mut Scan<'a>, &Members<'a>) -> Result<(), TooManyObjects>,
    /// The members of an object that do not count when its values are compared.
    pub(crate) volatile: fn(Type) -> &'static [&'static str],
    /// The path of a number that rises with each change at the vendor.
    pub(crate) order: Option<&'static [&'static str]>,
    pub(crate) conditions: Option<SharedConditions>,
    /// What still names the objects among these ids that were deleted, and is not a reference of the index.
    pub(crate) leftovers: fn(&Index, &[&str]) -> Vec<Reference>,
    /// What users get after an object was switched on (`true`) or off.
    pub(crate) effect: fn(&Index, &Object, bool) -> String,
    pub(crate) stop: &'static Stopping,
    /// Whether an object that is off fails for all users, so that "not in this gate" passes them.
    pub(crate) fails_while_off: fn(&Index, &Object) -> bool,
    /// Whether SDKs report the names that they miss, and the version in which they do.
    pub(super) reports_missing_names: bool,
    /// The keys that lead to the values that applications parse, with `*` for every member. Rules are left out, because
    /// their operands change type in ordinary edits.
    pub(super) typed_values: Option<&'static [&'static str]>,
    /// A text search that spares most publishes an index.
    pub(crate) may_name_targets: fn(&str) -> bool,
    /// How an object gets a target.
    pub(crate) target_hint: &'static str,
    /// Writes the selected part of a document.
    pub(crate) payload: fn(&Selection<'_>, Node<'_>) -> String,
    /// Reads and writes the model of rules. `None` if objects have no rules.
    pub(crate) rules: Option<&'static Grammar>,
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

/// Conditions that stand in one top-level map, and that objects name by key.
pub(crate) struct SharedConditions {
    pub(crate) map: &'static str,
    /// The items of the lists of conditions in an object, in its order.
    pub(crate) places: for<'a> fn(Type, Node<'a>) -> Vec<Node<'a>>,
}

/// How an object with a switch gives one value to all users.
pub(crate) struct Stopping {
    /// Takes the members of an object, and the value of its switch.
    pub(crate) position: fn(&Members<'_>, bool) -> Position,
    /// The value that an object gives whatever its rules say.
    pub(crate) gives: fn(Node<'_>) -> Option<SafeValue>,
    /// `None` if the operator has to name one.
    pub(crate) safe_value: fn(Type, Node<'_>) -> Option<SafeValue>,
    /// The value for an operator's word. The error continues "name" with the choices.
    pub(crate) named_value: fn(Node<'_>, &str) -> Result<SafeValue, String>,
    /// `None` if the object cannot give this value.
    pub(crate) force: fn(&mut Forcing<'_>, &SafeValue) -> Option<()>,
    /// Takes back what `force` does without a record.
    pub(crate) unwrap: fn(Node<'_>) -> String,
    /// The member that holds a stop, if the switch alone would leave the value to each application.
    pub(crate) rules_member: Option<&'static str>,
    /// The object without rules and references. A stub of a stub is the same.
    pub(crate) stub: fn(Node<'_>, &SafeValue) -> String,
    pub(crate) targets: Targets,
    /// Whether other parts of the document give some users another value than `gives` says.
    pub(crate) has_exceptions: fn(&Index, &Object) -> bool,
    /// Whether the object stops something by being on.
    pub(crate) is_inverted: fn(Node<'_>) -> bool,
    pub(crate) experiments: Option<Experiments>,
}

/// Objects whose SDKs store the group of each user, and give it until the experiment ends.
pub(crate) struct Experiments {
    pub(crate) of_type: Type,
    /// It is true while the experiment runs.
    pub(crate) activity_member: &'static str,
    /// Whether the vendor has ended it without launching a group.
    pub(crate) is_abandoned: fn(Node<'_>) -> bool,
    /// The merge patch that ends it for all users.
    pub(crate) switch_off: &'static str,
}

/// The path at which an object names the applications that it is for.
pub(crate) enum Targets {
    None,
    One(&'static str),
    Several(&'static str),
}

impl Dialect {
    pub(crate) fn is_condition_map(&self, member: &str) -> bool {
        self.conditions.as_ref().is_some_and(|conditions| conditions.map == member)
    }
}
