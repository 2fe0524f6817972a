//! Edits JSON as text. What an edit does not name keeps its bytes, and no number is rounded.

use std::borrow::Cow;
use std::collections::{BTreeMap, HashMap, HashSet};

use meridian_model::bounds::max_derived_bytes;
use meridian_model::document::Format;
use meridian_proto::documents::ItemKey;

use super::{Kind, Members, Node};

/// Longer runs of whitespace are not copied, because they would multiply with the number of new lines.
const MAX_INDENT_BYTES: usize = 64;

/// Indentation makes real documents up to three times as long. Text that would grow more stays on one line.
const MAX_GROWTH: usize = 8;

/// Deeper values are compared as text, because each level reads its text again.
const MAX_COMPARED_DEPTH: usize = 16;

/// JSON with sorted keys, uniform escapes and no whitespace. Equal values have the same one.
pub(crate) fn canonical(json: &str) -> String {
    canonical_at(Node::of(json), 0, true)
}

/// Like [`canonical`], with the keys in their order.
pub(crate) fn in_order(json: &str) -> String {
    canonical_at(Node::of(json), 0, false)
}

pub(crate) fn canonical_at(node: Node<'_>, depth: usize, sorts: bool) -> String {
    match node.kind() {
        _ if depth == MAX_COMPARED_DEPTH => Layout::default().write(node.text()),
        Kind::Object => {
            let member = |(key, value): (Cow<'_, str>, Node<'_>)| {
                format!("{}:{}", quoted(&key), canonical_at(value, depth + 1, sorts))
            };
            let mut members: Vec<_> = node.members().into_iter().map(member).collect();
            if sorts {
                members.sort_unstable();
            }
            format!("{{{}}}", members.join(","))
        }
        Kind::Array => {
            let items: Vec<_> =
                node.items().into_iter().map(|item| canonical_at(item, depth + 1, sorts)).collect();
            format!("[{}]", items.join(","))
        }
        Kind::String => quoted(&node.string().unwrap_or_default()),
        Kind::Null | Kind::Bool | Kind::Number => node.text().to_owned(),
    }
}

/// Sets or removes the field at this path. `None` if the object lacks the map that has the field.
pub(crate) fn set_field(object: Node<'_>, path: &[String], json: Option<&str>) -> Option<String> {
    if object.kind() != Kind::Object {
        return None;
    }
    let (key, rest) = path.split_first()?;
    let value = match rest {
        [] => json.map(str::to_owned),
        _ => Some(set_field(object.member(key)?, rest, json)?),
    };
    Some(Layout::default().set(object, None, &[(key.into(), value)]))
}

/// The length of JSON without whitespace.
pub(crate) fn compact_bytes(json: &str) -> usize {
    Layout::default().write(json).len()
}

pub(crate) fn quoted(text: &str) -> String {
    serde_json::Value::from(text).to_string()
}

/// The name of an item of a list.
pub(crate) fn name_of(item: Node<'_>, key: ItemKey) -> Option<Cow<'_, str>> {
    let name = item.member(key.member)?;
    if key.is_number { name.integer().map(|_| name.text().into()) } else { name.string() }
}

/// The members of an object, or the items of a list. An item without a name by `key` has the empty one.
pub(crate) fn entries(container: Node<'_>, key: Option<ItemKey>) -> Vec<(Cow<'_, str>, Node<'_>)> {
    let mut entries = container.members();
    for item in container.items() {
        entries.push((key.and_then(|key| name_of(item, key)).unwrap_or_default(), item));
    }
    entries
}

/// Gives each member or item the value that `change` returns, or drops it, and appends keys with values.
pub(crate) fn rewrite<'a>(
    container: Node<'a>,
    change: impl FnMut(&str, Node<'a>) -> Option<Cow<'a, str>>,
    added: &[(String, String)],
) -> String {
    rewrite_named(container, None, change, added)
}

/// Like [`rewrite`], with the names that [`entries`] gives.
pub(crate) fn rewrite_named<'a>(
    container: Node<'a>,
    item_key: Option<ItemKey>,
    change: impl FnMut(&str, Node<'a>) -> Option<Cow<'a, str>>,
    added: &[(String, String)],
) -> String {
    rewrite_entries(container, &entries(container, item_key), change, added)
}

/// Like [`rewrite`], for a container whose entries are known.
pub(crate) fn rewrite_entries<'a>(
    container: Node<'a>,
    entries: &Members<'a>,
    mut change: impl FnMut(&str, Node<'a>) -> Option<Cow<'a, str>>,
    added: &[(String, String)],
) -> String {
    let text = container.text();
    if !matches!(container.kind(), Kind::Object | Kind::Array) || container.is_empty() && added.is_empty() {
        return text.to_owned();
    }
    let gap = first_gap(container);
    let mut end = 1 + gap.len();
    // Joined at the end, so that the result is neither copied as it grows, nor kept with spare capacity.
    let mut pieces = vec![Cow::from(&text[..end])];
    let mut is_first = true;
    for (key, value) in entries {
        let span = value.span_in(text.as_bytes());
        // The comma and the key.
        let before = &text[end..span.start];
        end = span.end;
        let Some(value) = change(key, *value) else { continue };
        let before = if is_first { before.trim_start_matches([',', ' ', '\t', '\r', '\n']) } else { before };
        pieces.extend([before.into(), value]);
        is_first = false;
    }
    for (key, value) in added {
        if !std::mem::take(&mut is_first) {
            pieces.extend([",", if gap.len() <= MAX_INDENT_BYTES { gap } else { "" }].map(Cow::from));
        }
        if container.kind() == Kind::Object {
            pieces.extend([quoted(key).into(), if gap.is_empty() { ":" } else { ": " }.into()]);
        }
        pieces.push(value.into());
    }
    if is_first {
        return [&text[..1], &text[text.len() - 1..]].concat();
    }
    pieces.push(text[end..].into());
    pieces.concat()
}

/// Replaces values that were read from `json`. They come in the order of the text.
pub(crate) fn splice<'a>(
    json: &str,
    values: impl IntoIterator<Item = (Node<'a>, impl AsRef<str>)>,
) -> String {
    let (mut result, mut end) = (String::with_capacity(json.len()), 0);
    for (old, new) in values {
        let span = old.span_in(json.as_bytes());
        result.extend([&json[end..span.start], new.as_ref()]);
        end = span.end;
    }
    result + &json[end..]
}

/// The whitespace after the opening bracket.
fn first_gap(container: Node<'_>) -> &str {
    let inside = container.text().get(1..).unwrap_or_default();
    &inside[..inside.len() - inside.trim_ascii_start().len()]
}

/// How new text is indented at one depth of a document. The default is one line.
#[derive(Clone, Copy, Default)]
pub(crate) struct Layout<'a> {
    line_end: &'a str,
    indent: &'a str,
    depth: usize,
    /// A written map keeps the order of its keys, because that may have a meaning.
    is_ordered: bool,
}

impl<'a> Layout<'a> {
    pub(crate) const INDENTED: Self = Self { line_end: "\n", indent: "  ", depth: 0, is_ordered: false };

    /// The layout that the first member of a document has.
    pub(crate) fn of(root: Node<'a>, format: Format) -> Self {
        let one_line = Self { is_ordered: format == Format::Json, ..Self::default() };
        match first_gap(root).rsplit_once('\n') {
            Some((line, indent)) if indent.len() <= MAX_INDENT_BYTES => {
                Self { line_end: if line.ends_with('\r') { "\r\n" } else { "\n" }, indent, ..one_line }
            }
            _ => one_line,
        }
    }

    pub(crate) fn inner(self) -> Self {
        Self { depth: self.depth + 1, ..self }
    }

    /// Replaces the whitespace between the tokens of `json`.
    pub(crate) fn write(self, json: &str) -> String {
        let most_bytes = (MAX_GROWTH * json.len() + MAX_INDENT_BYTES).min(max_derived_bytes(json.len()));
        let is_indented = !self.line_end.is_empty();
        let (mut result, mut depth, mut previous) = (String::with_capacity(json.len()), self.depth, ' ');
        let mut chars = json.chars();
        while let Some(c) = chars.find(|c| !c.is_ascii_whitespace()) {
            let (has_opened, closes) = (matches!(previous, '{' | '['), matches!(c, '}' | ']'));
            depth = depth + usize::from(has_opened) - usize::from(closes);
            if is_indented && (previous == ',' || has_opened != closes) {
                result += self.line_end;
                result.extend(std::iter::repeat_n(self.indent, depth));
            } else if is_indented && previous == ':' {
                result.push(' ');
            }
            result.push(c);
            if c == '"' {
                let (string, mut is_escaped) = (chars.as_str(), false);
                let length = string.bytes().position(|byte| {
                    let ends = byte == b'"' && !is_escaped;
                    is_escaped = byte == b'\\' && !is_escaped;
                    ends
                });
                let (string, after) = string.split_at(length.map_or(0, |length| length + 1));
                result += string;
                chars = after.chars();
            }
            if is_indented && result.len() > most_bytes {
                return Self::default().write(json);
            }
            previous = c;
        }
        result
    }

    /// Sets entries of a container, or drops those with `None`. New ones go to its end, in their order.
    pub(crate) fn set(
        self,
        container: Node<'_>,
        item_key: Option<ItemKey>,
        values: &[(Cow<'_, str>, Option<String>)],
    ) -> String {
        self.set_entries(container, &entries(container, item_key), values)
    }

    /// Like [`Self::set`], for a container whose entries are known.
    pub(crate) fn set_entries(
        self,
        container: Node<'_>,
        entries: &Members<'_>,
        values: &[(Cow<'_, str>, Option<String>)],
    ) -> String {
        let by_key: BTreeMap<&str, _> =
            values.iter().map(|(key, value)| (&**key, value.as_deref())).collect();
        let present: HashSet<&str> =
            entries.iter().map(|(key, _)| &**key).filter(|key| by_key.contains_key(key)).collect();
        let new = values.iter().filter(|(key, _)| !present.contains(&**key));
        let added: Vec<_> = new.filter_map(|(key, value)| Some((key.to_string(), value.clone()?))).collect();
        let result = rewrite_entries(
            container,
            entries,
            |key, old| by_key.get(key).copied().unwrap_or(Some(old.text())).map(Cow::from),
            &added,
        );
        // An empty container has no indentation to copy.
        if entries.is_empty() && !added.is_empty() { self.write(&result) } else { result }
    }

    /// The value `new`, with the bytes of `old` wherever the two are equal.
    pub(crate) fn overwrite(self, old: Option<Node<'_>>, new: Node<'_>) -> String {
        let Some(old) = old.filter(|old| old.kind() == new.kind()) else { return self.write(new.text()) };
        match new.kind() {
            _ if old.text() == new.text() => old.text().to_owned(),
            _ if self.depth >= MAX_COMPARED_DEPTH => {
                let [was, is] = [old, new].map(|value| Self::default().write(value.text()));
                if was == is { old.text().to_owned() } else { self.write(&is) }
            }
            Kind::Object => {
                let mut others: HashMap<_, _> = old.members().into_iter().collect();
                let mut values = Vec::new();
                for (key, value) in new.members() {
                    let value = self.inner().overwrite(others.remove(&*key), value);
                    values.push((key, Some(value)));
                }
                values.extend(others.into_keys().map(|key| (key, None)));
                let text = self.set(old, None, &values);
                let is_moved =
                    || Node::of(&text).members().iter().zip(&values).any(|(is, wanted)| is.0 != wanted.0);
                if self.is_ordered && is_moved() { self.write(new.text()) } else { text }
            }
            Kind::Array => {
                let (was, is) = (old.items(), new.items());
                // An item that only moves keeps its bytes.
                let stored: HashSet<_> = was.iter().map(|item| item.text()).collect();
                let moved = |item: Node<'_>| stored.get(item.text()).map(|text| (*text).to_owned());
                if was.len() == is.len() {
                    let item =
                        |old, new| moved(new).unwrap_or_else(|| self.inner().overwrite(Some(old), new));
                    return splice(old.text(), was.iter().zip(is).map(|(old, new)| (*old, item(*old, new))));
                }
                let written = self.write(new.text());
                let places = Node::of(&written).items().into_iter().zip(is);
                splice(&written, places.filter_map(|(place, item)| Some((place, moved(item)?))))
            }
            Kind::String if old.string() == new.string() => old.text().to_owned(),
            _ => self.write(new.text()),
        }
    }

    /// Applies a JSON merge patch (RFC 7396).
    pub(crate) fn merge(self, old: Option<Node<'_>>, patch: Node<'_>) -> String {
        if patch.kind() != Kind::Object {
            return self.overwrite(old, patch);
        }
        let old = old.filter(|old| old.kind() == Kind::Object).unwrap_or(Node::of("{}"));
        let members: HashMap<_, _> = old.members().into_iter().collect();
        let values = patch.members().into_iter().map(|(key, patch)| {
            let value =
                (patch.kind() != Kind::Null).then(|| self.inner().merge(members.get(&*key).copied(), patch));
            (key, value)
        });
        self.set(old, None, &values.collect::<Vec<_>>())
    }
}
