//! The safe value that an author has chosen for a flag, in its member `meridianSafeValue`.

use meridian_model::document::Format;
use meridian_proto::documents::SAFE_VALUE;

use super::{Findings, stopping};
use crate::findings::rule;
use crate::json::path::Path;
use crate::json::text::entries;
use crate::json::{Kind, Node};
use crate::objects::stop::SafeValue;
use crate::objects::{Index, Object, Type};

/// `None` if the flag has none. The error continues "name" with the choices.
pub(crate) fn chosen(of_type: Type, flag: Node<'_>) -> Option<Result<SafeValue, String>> {
    let stored = flag.member(SAFE_VALUE).filter(|stored| stored.kind() != Kind::Null)?;
    let named_value = stopping(of_type)?.named_value;
    let by_name = stored.string().and_then(|name| named_value(flag, &name).ok());
    Some(by_name.map_or_else(|| named_value(flag, stored.text()), Ok))
}

/// The canonical JSON of the safe value that a flag declares.
pub fn declared(index: &Index, object: &Object) -> Option<String> {
    // Spares most flags the parsing.
    let text = Some(index.source(object)).filter(|text| text.contains(SAFE_VALUE))?;
    Some(chosen(object.of_type, Node::of(text))?.ok()?.json)
}

/// The safe value of a flag in plain JSON.
pub(crate) fn of_entry(flag: Node<'_>) -> bool {
    matches!(chosen(Type::Entry, flag), Some(Ok(value)) if value.json == "true")
}

/// The JSON that an operator has typed.
pub(super) fn parse(text: &str) -> Option<SafeValue> {
    let is_json = super::check(Format::Json, text.as_bytes()).is_accepted();
    is_json.then(|| SafeValue::unnamed(Node::checked(text.as_bytes()).text()))
}

/// Warns of each safe value that its flag cannot give.
pub(super) fn check(format: Format, root: Node<'_>, findings: &mut Findings) {
    // Spares most documents a second reading.
    if !root.text().contains(SAFE_VALUE) {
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
