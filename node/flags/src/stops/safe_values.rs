//! Warns of a change that takes away the safe value of a flag.

use meridian_model::Shown;

use crate::findings::{Finding, rule};
use crate::formats::safe_value::chosen;
use crate::json::Node;
use crate::objects::stop::is_stub;
use crate::objects::{Index, Object, SAFE_VALUE};

/// Warns of the flags that stay, and lose their safe value. It reads only the objects that differ.
pub fn removed_safe_values(old: &Index, new: &Index) -> Option<Finding> {
    let has = |index: &Index, flag: &Object| chosen(flag.of_type, Node::of(index.source(flag))).is_some();
    let changed = old.differing(new).into_iter().filter_map(|id| old.get(id));
    let suspects = changed.filter(|object| old.source(object).contains(SAFE_VALUE));
    let flags = suspects.flat_map(|object| [object].into_iter().chain(old.nested_in(&object.id)));
    let is_bare = |flag: &Object| !has(new, flag) && !is_stub(Node::of(new.source(flag)));
    let mut removed = flags.filter(|flag| has(old, flag) && new.get(&flag.id).is_some_and(is_bare));
    let first = Shown(&removed.next()?.id);
    let others = Some(removed.count()).filter(|more| *more > 0).map(|more| format!(" and of {more} more"));
    let text = format!(
        "this removes the {SAFE_VALUE} of {first}{}, so `flag stop` may need a value, or give another one: put that field back",
        others.unwrap_or_default()
    );
    Some(Finding::warning(rule::STOP_SAFE_VALUE, text))
}
