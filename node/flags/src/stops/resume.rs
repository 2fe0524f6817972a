//! Takes a stop out of a flag, which then is as it was published (ADR 0039).

use meridian_model::published::Published;

use super::{Stop, disabled, has_marks, lift};
use crate::json::Node;
use crate::json::text::Layout;
use crate::objects::stop::{has_record, is_stub};
use crate::objects::{Index, Object, switch};

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Resumption {
    pub published: Published,
    /// An operator has disabled the flag, so a boolean that stays off gives false.
    pub is_disabled: bool,
}

impl Resumption {
    /// It changes nothing.
    pub const NONE: Self = Self { published: Published::Forced, is_disabled: false };

    /// `None` deletes the object.
    pub(crate) fn text(self, index: &Index, object: &Object, layout: Layout<'_>) -> Option<String> {
        let stopped = Node::of(index.source(object));
        let is_on = match self.published {
            Published::Forced => return Some(stopped.text().to_owned()),
            Published::Absent => return None,
            _ if is_stub(stopped) => return None,
            Published::On => true,
            Published::Off => false,
        };
        let lifted = lift(object.of_type, stopped, layout);
        Some(if self.is_disabled {
            disabled(object.of_type, Node::of(&lifted), layout)
        } else {
            switch::set(object.of_type, Node::of(&lifted), is_on, layout)
        })
    }
}

/// How an authored document has the flag of this stop.
pub fn published_in(index: &Index, id: &str, stop: Option<&Stop>) -> Published {
    let Some(object) = index.get(id) else { return Published::Absent };
    let node = Node::of(index.source(object));
    let has_marks = has_marks(object.of_type, node);
    match switch::get(object.of_type, node) {
        _ if is_stub(node) => Published::Absent,
        _ if has_marks && stop.is_some_and(|stop| stop.holds_in(index, id)) => Published::Forced,
        // The stop replaces another one, whose rules must not come back.
        _ if has_record(node) || has_marks && stop.is_none() => Published::Off,
        Some(false) => Published::Off,
        Some(true) | None => Published::On,
    }
}
