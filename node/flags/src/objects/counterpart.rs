//! Finds a flag in a document of another format. Applications ask for its name, but its id also has the format's type.

use super::{Id, Index, Type};

impl Index {
    /// Whether the id belongs to another format.
    pub fn is_foreign(&self, id: &str) -> bool {
        Type::split(id).is_some_and(|(of_type, _)| !self.format().types().contains(&of_type))
    }

    /// The id that a flag has here, such as `gate/cart` for `flag/cart`. A gate goes before a config of its name.
    pub fn counterpart(&self, id: &str) -> Option<Id> {
        let is_flag = |id: &Id| self.get(id).is_some_and(|object| object.enabled.is_some());
        if !self.is_foreign(id) {
            return Some(id.into()).filter(is_flag);
        }
        let (_, name) = Type::split(id).filter(|(of_type, _)| of_type.switch().is_some())?;
        self.format().types().iter().map(|of_type| of_type.id(name)).find(is_flag)
    }
}
