//! Finds the values that a schema is for.

use crate::formats::{Placed, dialect};
use crate::json::Node;
use crate::json::text::Layout;
use crate::objects::Index;
use crate::stops::lift;

/// The id of the schema of a whole document.
pub const DOCUMENT: &str = "";

/// As they were published, because a schema never stands in the way of a stop.
pub(super) fn values(index: &Index, id: &str) -> Vec<Placed> {
    if id == DOCUMENT {
        return Placed::only(serde_json::from_slice(index.document()).unwrap_or_default());
    }
    let Some(object) = index.get(id) else { return Vec::new() };
    let lifted = lift(object.of_type, Node::of(index.source(object)), Layout::default());
    (dialect(index.format()).values)(serde_json::from_str(&lifted).unwrap_or_default())
}
