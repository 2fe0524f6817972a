//! Where the top-level members of a document are, and the entries of those that hold objects or conditions.
//!
//! An edit and a scan look these up instead of parsing the document. The outline of an edited document compares text with
//! the earlier document, and parses only what differs.

use std::borrow::Cow;
use std::ops::Range;
use std::sync::Arc;

use meridian_proto::documents::ItemKey;

use super::Type;
use super::structure::Structure;
use crate::json::text::{entries, name_of};
use crate::json::{Kind, Node};

/// The entries of an object or a list, in their order.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Outline(Arc<[Entry]>);

#[derive(Debug, PartialEq)]
struct Entry {
    name: Arc<str>,
    /// The position of its value in the text of its container.
    span: Range<usize>,
    inner: Option<Outline>,
}

/// A container with its outline.
#[derive(Clone, Copy)]
pub(crate) struct Outlined<'a> {
    pub(crate) node: Node<'a>,
    pub(crate) outline: &'a Outline,
}

#[derive(Clone, Copy)]
enum Level {
    Root(&'static Structure),
    Map(Option<ItemKey>),
}

impl Outline {
    /// Empty unless the document is a JSON object. `earlier` has the same format, and only saves time.
    pub(super) fn new(structure: &'static Structure, root: Node<'_>, earlier: Option<Outlined<'_>>) -> Self {
        let found = (root.kind() == Kind::Object).then(|| read(root.text(), Level::Root(structure), earlier));
        let whole = found.flatten().filter(|(node, _)| node.text().len() == root.text().len());
        whole.map(|(_, outline)| outline).unwrap_or_default()
    }

    pub(super) fn size_bytes(&self) -> usize {
        let own_bytes = |entry: &Entry| size_of::<Entry>() + 2 * size_of::<usize>() + entry.name.len();
        self.0.iter().map(|entry| own_bytes(entry) + entry.inner.as_ref().map_or(0, Self::size_bytes)).sum()
    }
}

impl<'a> Outlined<'a> {
    pub(crate) fn entries(self) -> Vec<(Cow<'a, str>, Node<'a>)> {
        self.outline.0.iter().map(|entry| (Cow::from(&*entry.name), self.value(entry))).collect()
    }

    /// Equals [`Node::members`] for any object in this document.
    pub(crate) fn members_of(self, object: Node<'a>) -> Vec<(Cow<'a, str>, Node<'a>)> {
        let is_outlined_root = std::ptr::eq(object.text(), self.node.text()) && !self.outline.0.is_empty();
        if is_outlined_root { self.entries() } else { self.entries_of(object, None) }
    }

    /// Equals [`entries`] with the key of the format. It parses `container` unless that is an outlined member.
    pub(crate) fn entries_of(
        self,
        container: Node<'a>,
        key: Option<ItemKey>,
    ) -> Vec<(Cow<'a, str>, Node<'a>)> {
        let members = &self.outline.0;
        let address = |entry: &Entry| self.value(entry).text().as_ptr();
        let position = members.binary_search_by_key(&container.text().as_ptr(), address).ok();
        let outlined = position.and_then(|position| self.inner(&members[position]));
        outlined.map_or_else(|| entries(container, key), Self::entries)
    }

    fn value(self, entry: &Entry) -> Node<'a> {
        Node::of(&self.node.text()[entry.span.clone()])
    }

    fn inner(self, entry: &'a Entry) -> Option<Self> {
        Some(Self { node: self.value(entry), outline: entry.inner.as_ref()? })
    }

    /// The entries with this key that are at `position`, if at most one has come or gone before them.
    fn near(self, position: usize, key: Option<&str>) -> impl Iterator<Item = &'a Entry> {
        let positions = [position, position + 1, position.wrapping_sub(1)].into_iter();
        let near = positions.filter_map(move |position| self.outline.0.get(position));
        near.filter(move |entry| key.is_none_or(|key| *key == *entry.name))
    }

    /// Only a bracket tells that a value ends, because `12` also begins with `1`.
    fn begins(self, entry: &Entry, text: &str) -> bool {
        let value = self.value(entry).text();
        value.ends_with(['}', ']']) && text.starts_with(value)
    }
}

impl Level {
    /// `None` if the member with this key gets no outline.
    fn below(self, key: &str) -> Option<Self> {
        let Self::Root(structure) = self else { return None };
        let of_type = structure.format.type_in(key);
        let is_map = of_type.is_some() || structure.is_condition_map(key);
        is_map.then(|| Self::Map(of_type.and_then(Type::item_key)))
    }
}

/// Outlines the container that `text` begins with.
fn read<'t>(text: &'t str, level: Level, earlier: Option<Outlined<'_>>) -> Option<(Node<'t>, Outline)> {
    let earlier = earlier.filter(|earlier| earlier.node.text().get(..1) == text.get(..1));
    let mut found = Vec::with_capacity(earlier.map_or(0, |earlier| earlier.outline.0.len()));
    let container = Node::leading_container(text, |key, rest| {
        let position = found.len();
        let start = text.len() - rest.len();
        if let Some(same) = earlier.and_then(|it| it.near(position, key).find(|entry| it.begins(entry, rest)))
        {
            let span = start..start + same.span.len();
            found.push(Entry { name: same.name.clone(), span, inner: same.inner.clone() });
            return Some(same.span.len());
        }
        let (value, inner) = match key.and_then(|key| level.below(key)) {
            Some(below) if rest.starts_with(['{', '[']) => {
                let before = earlier.and_then(|it| it.inner(it.near(position, key).next()?));
                read(rest, below, before).map(|(value, inner)| (value, Some(inner)))?
            }
            _ => (Node::leading(rest)?, None),
        };
        let name = match (key, level) {
            (None, Level::Map(Some(item_key))) => name_of(value, item_key).unwrap_or_default().into(),
            _ => key.unwrap_or_default().into(),
        };
        found.push(Entry { name, span: start..start + value.text().len(), inner });
        Some(value.text().len())
    })?;
    Some((container, Outline(found.into())))
}
