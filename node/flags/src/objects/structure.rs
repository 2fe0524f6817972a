//! What an index needs to know about its format. Each index holds its [`Structure`], so this module names no format.

use std::fmt;

use meridian_model::document::Format;

use super::payload::Selection;
use super::scan::Scan;
use super::stop::Stopping;
use super::{REST, TooManyObjects, Type};
use crate::json::{Members, Node};

pub(crate) struct Structure {
    pub(crate) format: Format,
    /// Finds the objects and references among the top-level members. It takes any JSON, because an older build may
    /// have accepted a document that validation refuses.
    pub(crate) scan: for<'a> fn(&mut Scan<'a>, &Members<'a>) -> Result<(), TooManyObjects>,
    /// The members of an object that do not count when its values are compared.
    pub(crate) volatile: fn(Type) -> &'static [&'static str],
    /// The path of a number that rises with each change at the vendor.
    pub(crate) order: Option<&'static [&'static str]>,
    pub(crate) conditions: Option<SharedConditions>,
    pub(crate) stop: &'static Stopping,
    /// How an object gets a target.
    pub(crate) target_hint: &'static str,
    /// Writes the selected part of a document.
    pub(crate) payload: fn(&Selection<'_>, Node<'_>) -> String,
}

/// Conditions that stand in one top-level map, and that objects name by key.
pub(crate) struct SharedConditions {
    pub(crate) map: &'static str,
    /// The items of the lists of conditions in an object, in its order.
    pub(crate) places: for<'a> fn(Type, Node<'a>) -> Vec<Node<'a>>,
}

impl Structure {
    pub(crate) fn is_condition_map(&self, member: &str) -> bool {
        self.conditions.as_ref().is_some_and(|conditions| conditions.map == member)
    }

    /// Whether a top-level member belongs to `rest`.
    pub(crate) fn is_rest(&self, key: &str) -> bool {
        match self.format.types() {
            [Type::Entry] => &*Type::Entry.id(key) == REST,
            _ => self.format.type_in(key).is_none() && !self.is_condition_map(key),
        }
    }
}

impl fmt::Debug for Structure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Structure").field("format", &self.format).finish_non_exhaustive()
    }
}

/// Each format has one.
#[cfg(test)]
impl PartialEq for Structure {
    fn eq(&self, other: &Self) -> bool {
        self.format == other.format
    }
}
