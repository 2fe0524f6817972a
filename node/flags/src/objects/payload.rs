//! Payloads: the part of a document that a key with targets reads.
//!
//! A payload has the objects of its targets, `rest`, and all that these need, in the order of the document. It
//! has no whitespace, so its bytes do not depend on what it leaves out. It never has a misplaced member, because that may
//! hold the objects of any target.

mod review;

use std::collections::BTreeSet;

pub use review::{empty_targets, pulled_in, reached};

use meridian_model::credential::Targets;

use super::{Index, Object, REST, Type};
use crate::json::Node;
use crate::json::text::{Layout, rewrite};

/// The objects of a payload.
pub struct Selection<'a> {
    index: &'a Index,
    pub(crate) targets: &'a [String],
    /// Includes [`REST`], and the ends of references that lead to nothing.
    ids: BTreeSet<&'a str>,
}

impl<'a> Selection<'a> {
    pub fn new(index: &'a Index, targets: &'a Targets) -> Self {
        Self::of_names(index, targets.names())
    }

    /// Without a name, it selects what every payload has.
    pub(crate) fn of_names(index: &'a Index, targets: &'a [String]) -> Self {
        let members = targets.iter().flat_map(|name| members(index, name));
        let mut unvisited: Vec<&str> = members.chain([REST]).collect();
        let mut ids = BTreeSet::new();
        while let Some(id) = unvisited.pop() {
            if ids.insert(id) {
                let needed = index.references_from(id).iter().filter(|found| found.connection.follows());
                unvisited.extend(needed.map(|found| &*found.to));
            }
        }
        Self { index, targets, ids }
    }

    /// Writes the payload, which is a document of the same format.
    pub fn payload(&self) -> String {
        let root = Node::checked(self.index.document());
        Layout::default().write(&(self.index.structure().payload)(self, root))
    }

    /// The names of the ID lists that the payload's conditions ask.
    pub fn id_lists(&self) -> BTreeSet<String> {
        let ends = self.ids.iter().flat_map(|id| self.index.references_from(id));
        let lists =
            ends.filter_map(|found| Type::split(&found.to)).filter(|(of_type, _)| *of_type == Type::List);
        lists.map(|(_, name)| name.to_owned()).collect()
    }

    /// Its objects but `rest`, sorted by id.
    pub(crate) fn objects(&self) -> impl Iterator<Item = &'a Object> {
        self.ids.iter().filter(|id| **id != REST).filter_map(|id| self.index.get(id))
    }

    pub fn has(&self, of_type: Type, name: &str) -> bool {
        self.ids.contains(&*of_type.id(name))
    }
}

/// The ids of the objects that name a target.
fn members<'a>(index: &'a Index, target: &str) -> impl Iterator<Item = &'a str> + use<'a> {
    index.references_to(&Type::Target.id(target)).map(|found| &*found.from)
}

/// A map or a list with the members or items that `keeps` selects.
pub(crate) fn filter<'a>(container: Node<'a>, mut keeps: impl FnMut(&str, Node<'a>) -> bool) -> String {
    rewrite(container, |name, value| keeps(name, value).then(|| value.text().into()), &[])
}

#[cfg(test)]
mod tests;
