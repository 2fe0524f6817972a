//! Decides whether an edit may check some flags instead of the whole set.

use meridian_model::bounds::MAX_DOCUMENT_BYTES;

use crate::json::Kind;
use crate::objects::{Connection, Index, Object, Reference, Type};

/// Whether the findings about some `objects` of a flagd set hold without the others. Those of a whole set are that it has no
/// flags, that its list has a key twice, and that it is too large with its evaluators in place.
pub(super) fn has_separate_flags(set: &Index, objects: &[&Object]) -> bool {
    let is_list = set.root().entries().iter().any(|(_, part)| part.kind() == Kind::Array);
    let mut uses = set.references().iter().filter(|reference| reference.connection == Connection::Uses);
    let expanded_bytes = uses.try_fold(set.document().len(), |bytes, Reference { from, to, .. }| {
        // Evaluators that refer to each other multiply.
        (set.get(from)?.of_type == Type::Flag).then_some(bytes + set.get(to)?.span.len())
    });
    !is_list
        && objects.iter().any(|object| object.of_type == Type::Flag)
        && expanded_bytes.is_some_and(|bytes| bytes <= MAX_DOCUMENT_BYTES)
}
