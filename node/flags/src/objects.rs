//! The objects in a document, such as gates and flags, and the references between them (ADR 0027).
//!
//! The document is the source of truth. An [`Index`] is derived from it, and [`edit`] makes the next document.
//! Both take time and memory in proportion to the document's length, however often a condition is shared. A
//! large document takes a core for a noticeable time, so call them where blocking is allowed.

mod check;
mod conditions;
mod counterpart;
mod edit;
mod error;
mod index;
pub(crate) mod nested;
pub(crate) mod outline;
pub mod payload;
mod resume;
mod rewording;
pub(crate) mod safe_value;
pub(crate) mod scan;
mod stamps;
pub(crate) mod stop;
pub(crate) mod switch;
pub(crate) mod text;
mod value;

use std::ops::Range;

pub use check::{check, effect};
pub use edit::{Change, edit, resolve};
pub use error::{ObjectError, TooManyObjects};
pub use index::Index;
pub use nested::why_no_flag;
pub use resume::{Resumption, published_in};
pub use rewording::{Content, Rewording};
pub use safe_value::removed_safe_values;
pub use stop::{
    STOP_RECORD, SafeValue, Stop, abandonment, is_inverted, is_running_experiment, stopped, without_record,
};
pub(crate) use value::changed_members;
pub use value::{
    ObjectValue, changed_ids, changed_values, differs_in_value, differs_only_in_switch, edit_between,
    has_other_form, short_value, with_change,
};

pub use crate::formats::graph::{Connection, Id, REST, Type};
use meridian_model::ids::Digest;
pub use meridian_proto::documents::SAFE_VALUE;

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
