//! The safe value that an author has chosen for a flag, in its member `meridianSafeValue`.

use meridian_model::Shown;
use meridian_model::document::Format;
use meridian_proto::documents::SAFE_VALUE;

use super::stop::{SafeValue, is_stub, stopping};
use super::text::entries;
use super::{Index, Object, Type};
use crate::formats::json::{Kind, Node};
use crate::formats::path::Path;
use crate::formats::{Finding, Findings, rule};

/// `None` if the flag has none. The error continues "name" with the choices.
pub(crate) fn chosen(of_type: Type, flag: Node<'_>) -> Option<Result<SafeValue, String>> {
    let stored = flag.member(SAFE_VALUE).filter(|stored| stored.kind() != Kind::Null)?;
    let named_value = stopping(of_type)?.named_value;
    let by_name = stored.string().and_then(|name| named_value(flag, &name).ok());
    Some(by_name.map_or_else(|| named_value(flag, stored.text()), Ok))
}

/// The safe value of a flag in plain JSON.
pub(crate) fn of_entry(flag: Node<'_>) -> bool {
    matches!(chosen(Type::Entry, flag), Some(Ok(value)) if value.json == "true")
}

/// Warns of each safe value that its flag cannot give.
pub(crate) fn check(format: Format, root: Node<'_>, findings: &mut Findings) {
    // Spares most documents a second reading.
    findings.has_safe_values = root.text().contains(SAFE_VALUE);
    if !findings.has_safe_values {
        return;
    }
    for of_type in format.types() {
        let Some(flags) = of_type.map().map_or(Some(root), |map| root.member(map)) else { continue };
        let path = of_type.map().map_or(Path::Root, |map| Path::Key(&Path::Root, map));
        for (position, (name, flag)) in findings.until_cancelled(entries(flags, None)).enumerate() {
            let Some(Err(choices)) = chosen(*of_type, flag) else { continue };
            let path = if flags.kind() == Kind::Array { path.index(position) } else { path.key(&name) };
            let text =
                format_args!("the flag cannot give this value, so `flag stop` ignores it: name {choices}");
            findings.warning(rule::STOP_SAFE_VALUE, &path.key(SAFE_VALUE), text);
        }
    }
}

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
        "this removes the {SAFE_VALUE} of {first}{}, so `flag stop` may give another value: put that field back",
        others.unwrap_or_default()
    );
    Some(Finding::warning(rule::STOP_SAFE_VALUE, text))
}
