//! The objects in a document, such as gates and flags, and the references between them (ADR 0027).
//!
//! The document is the source of truth, and an [`Index`] is derived from it. That takes time and memory in proportion to
//! the document's length, however often a condition is shared. A large document takes a core for a noticeable time, so
//! index it where blocking is allowed.

mod counterpart;
mod error;
mod graph;
mod index;
pub(crate) mod nested;
pub(crate) mod outline;
pub mod payload;
pub(crate) mod scan;
mod stamps;
pub(crate) mod stop;
pub(crate) mod structure;
pub(crate) mod switch;
mod value;

use std::ops::Range;

pub use error::{ObjectError, TooManyObjects};
pub use graph::{Connection, Id, REST, Type};
pub use index::Index;
pub use nested::why_no_flag;
pub use stop::SafeValue;
pub(crate) use value::words::{changed_json, changed_members, distinctions};
pub use value::{
    ObjectValue, Values, changed_ids, changed_values, differs_in_value, edit_between, has_other_form,
    short_value, with_change,
};

use meridian_model::ids::Digest;
pub use meridian_proto::documents::{SAFE_VALUE, STOP_RECORD};

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Object {
    pub id: Id,
    pub of_type: Type,
    /// Statsig's `entity`, or else the type.
    pub kind: Box<str>,
    /// Covers its text and the digests of its conditions.
    pub digest: Digest,
    /// `None` if it has no switch. A stop makes it false too.
    pub enabled: Option<bool>,
    /// Its rules do not apply, and neither does a default that could switch it on.
    pub is_stopped: bool,
    /// The position of its value in the document. Empty for `rest`.
    pub span: Range<usize>,
}

impl Object {
    /// Its key in the document.
    pub fn name(&self) -> &str {
        self.id.split_once('/').map_or("", |(_, name)| name)
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reference {
    pub from: Id,
    pub connection: Connection,
    pub to: Id,
    /// The JSON path of the field that makes it. Long keys are cut.
    pub path: Box<str>,
}

/// The id that a name stands for: itself if it `exists`, or else the only `TYPE/NAME` that does.
pub fn resolve(name: &str, exists: impl Fn(&str) -> bool) -> Result<Id, ObjectError> {
    if exists(name) {
        return Ok(name.into());
    }
    let mut ids = Vec::from(Type::NAMED.map(|of_type| of_type.id(name)));
    ids.retain(|id| &**id != REST && exists(id));
    match &ids[..] {
        [] => Err(ObjectError::Unknown(name.to_owned())),
        [id] => Ok(id.clone()),
        _ => Err(ObjectError::Ambiguous(ids)),
    }
}
