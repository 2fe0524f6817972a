//! Looks up the objects of one document by id, and its references in both directions.

use std::borrow::Cow;
use std::collections::{BTreeSet, HashSet};
use std::ops::Range;
use std::slice::from_ref;
use std::sync::OnceLock;

use bytes::Bytes;
use foldhash::HashMap;
use meridian_model::bounds::max_derived_bytes;
use meridian_model::document::Format;
use meridian_model::ids::Digest;
use sha2::Digest as _;

use super::nested::{self, Nested};
use super::outline::{Outline, Outlined};
use super::scan::{Condition, Scan, Trace};
use super::stamps::Stamps;
use super::structure::Structure;
use super::{Connection, Id, Object, REST, Reference, TooManyObjects, Type};
use crate::json::Node;
use crate::json::text::{Layout, splice};

#[derive(Debug)]
#[cfg_attr(test, derive(PartialEq))]
pub struct Index {
    structure: &'static Structure,
    document: Bytes,
    outline: Outline,
    /// Sorted by id.
    objects: Vec<Object>,
    /// One for each of the `objects`.
    traces: Vec<Trace>,
    /// Found on demand, because few operators name one.
    nested: OnceLock<Vec<Nested>>,
    rest: Object,
    pub(super) rest_source: String,
    /// Sorted by `from`.
    references: Vec<Reference>,
    /// Positions in `references`, sorted by `to`.
    incoming: Vec<usize>,
    pub(crate) conditions: HashMap<Box<str>, Condition>,
    stamps: Stamps,
    size_bytes: usize,
}

impl Index {
    /// Indexes a document that is JSON, or an opaque one. That is all `rest`, with its digest as the value, so that pins and
    /// histories see a change of any byte.
    pub(crate) fn new(structure: &'static Structure, document: Bytes) -> Result<Self, TooManyObjects> {
        Self::scan(structure, document, None)
    }

    /// Equals a new index of another document of this format, and scans only the objects that differ.
    pub fn edited(&self, document: Bytes) -> Result<Self, TooManyObjects> {
        Self::scan(self.structure, document, Some(self))
    }

    fn scan(
        structure: &'static Structure,
        document: Bytes,
        earlier: Option<&Self>,
    ) -> Result<Self, TooManyObjects> {
        let stand_in = structure.format.is_opaque().then(|| format!("\"sha256:{}\"", Digest::of(&document)));
        let node = stand_in.as_deref().map_or_else(|| Node::checked(&document), Node::of);
        let outline = Outline::new(structure, node, earlier.map(Self::root));
        let Scan { mut objects, mut references, conditions, rest_digest, rest_source, .. } =
            Scan::new(structure, &document, Outlined { node, outline: &outline }, earlier)?;
        objects.sort_by(|(a, _), (b, _)| a.id.cmp(&b.id));
        let (objects, traces): (Vec<_>, Vec<_>) = objects.into_iter().unzip();
        references.sort_by(|a, b| a.from.cmp(&b.from));
        let mut incoming: Vec<_> = (0..references.len()).collect();
        incoming.sort_by_key(|position| &references[*position].to);
        let digest = Digest(rest_digest.finalize().into());
        let rest = Object {
            id: REST.into(),
            of_type: Type::Rest,
            kind: REST.into(),
            digest,
            enabled: None,
            is_stopped: false,
            span: 0..0,
        };
        let mut stamps = earlier.map(|earlier| earlier.stamps.clone()).unwrap_or_default();
        let old_objects = earlier.map(Self::objects).unwrap_or_default();
        let old_rest = earlier.map(|earlier| from_ref(&earlier.rest)).unwrap_or_default();
        let old_references = earlier.map(Self::references).unwrap_or_default();
        stamps.replace_objects(unequal_objects(old_objects, &objects));
        stamps.replace_objects(unequal_objects(old_rest, from_ref(&rest)));
        stamps.replace_references(unequal(old_references, &references, |it| &it.from, Reference::eq));
        /// An entry with its allocations and its share of the tables.
        const ENTRY_BYTES: usize = 128;
        let texts = (stamps.ids().map(|id| 2 * id.len()))
            .chain(references.iter().map(|reference| reference.path.len()))
            .chain(conditions.keys().map(|key| key.len()));
        let size_bytes = document.len()
            + rest_source.len()
            + outline.size_bytes()
            + traces.iter().map(|trace| size_of::<Trace>() + trace.condition_keys.len()).sum::<usize>()
            + texts.map(|bytes| bytes + ENTRY_BYTES).sum::<usize>();
        Ok(Self {
            structure,
            document,
            outline,
            objects,
            traces,
            nested: OnceLock::new(),
            rest,
            rest_source,
            references,
            incoming,
            conditions,
            stamps,
            size_bytes,
        })
    }

    pub fn format(&self) -> Format {
        self.structure.format
    }

    pub(crate) fn structure(&self) -> &'static Structure {
        self.structure
    }

    pub fn document(&self) -> &Bytes {
        &self.document
    }

    /// The place of a vendor's document among its others, if the document tells it.
    pub fn order(&self) -> Option<u64> {
        let mut path = self.structure.order?.iter();
        path.try_fold(Node::of(&self.rest_source), |node, key| node.member(key))?.integer()?.try_into().ok()
    }

    /// An estimate of its memory, with the document.
    pub fn size_bytes(&self) -> usize {
        self.size_bytes
    }

    /// All objects but `rest`, sorted by id.
    pub fn objects(&self) -> &[Object] {
        &self.objects
    }

    /// An object, or a flag inside an entry of plain JSON.
    pub fn get(&self, id: &str) -> Option<&Object> {
        self.top_level(id).or_else(|| Some(&self.nested(id)?.object))
    }

    /// The object that holds a flag, if that is inside an entry of plain JSON.
    pub fn owner(&self, id: &str) -> Option<Id> {
        self.nested(id).map(Nested::owner)
    }

    /// The flags inside an entry of plain JSON.
    pub fn nested_in<'a>(&'a self, id: &'a str) -> impl Iterator<Item = &'a Object> {
        let all = if id.starts_with("entry/") { self.all_nested() } else { &[] };
        let prefix = format!("{id}.");
        let from_first = &all[all.partition_point(|nested| *nested.object.id < *prefix)..];
        let below = from_first.iter().take_while(move |nested| nested.object.id.starts_with(&prefix));
        below.map(|nested| &nested.object).filter(move |flag| self.owner(&flag.id).as_deref() == Some(id))
    }

    pub(crate) fn nested(&self, id: &str) -> Option<&Nested> {
        nested::get(self, id)
    }

    pub(crate) fn all_nested(&self) -> &[Nested] {
        self.nested.get_or_init(|| nested::find(self))
    }

    pub(super) fn top_level(&self, id: &str) -> Option<&Object> {
        if id == REST {
            return Some(&self.rest);
        }
        Some(&self.objects[self.objects.binary_search_by_key(&id, |object| &object.id).ok()?])
    }

    pub(crate) fn root(&self) -> Outlined<'_> {
        let json = if self.format().is_opaque() { self.rest_source.as_bytes() } else { &self.document[..] };
        Outlined { node: Node::checked(json), outline: &self.outline }
    }

    /// `None` also for an id that a list has twice, because the references of the two are mixed.
    pub(super) fn traced(&self, id: &str) -> Option<(&Object, &Trace)> {
        let position = self.objects.partition_point(|object| *object.id < *id);
        let has_id = |position: usize| self.objects.get(position).is_some_and(|object| *object.id == *id);
        (has_id(position) && !has_id(position + 1)).then(|| (&self.objects[position], &self.traces[position]))
    }

    pub(super) fn has_text(&self, span: &Range<usize>, value: Node<'_>) -> bool {
        self.document[span.clone()] == *value.text().as_bytes()
    }

    /// The object's text in the document.
    pub fn source(&self, object: &Object) -> &str {
        if object.of_type == Type::Rest { &self.rest_source } else { self.slice(&object.span) }
    }

    /// The object for people: indented, with each condition in its place. A condition stays an id where it
    /// would make the text longer than a document.
    pub fn text(&self, object: &Object) -> String {
        let source = self.source(object);
        let mut remaining_bytes = max_derived_bytes(source.len()).saturating_sub(source.len());
        let conditions = self.condition_places(object.of_type, source).into_iter().filter_map(|place| {
            let span = &self.conditions.get(&*place.string()?)?.span;
            remaining_bytes = remaining_bytes.checked_sub(span.len())?;
            Some((place, self.slice(span)))
        });
        Layout::INDENTED.write(&splice(source, conditions))
    }

    pub fn references(&self) -> &[Reference] {
        &self.references
    }

    pub fn references_from(&self, id: &str) -> &[Reference] {
        equal_range(&self.references, id, |reference| &reference.from)
    }

    /// Sorted by `from`.
    pub fn references_to<'a>(&'a self, id: &str) -> impl Iterator<Item = &'a Reference> + use<'a> {
        let positions = equal_range(&self.incoming, id, |position| &self.references[*position].to);
        positions.iter().map(|position| &self.references[*position])
    }

    /// The references to these ids, to the objects that make them, and so on. The nearest come first.
    pub fn indirectly_to<'a>(
        &'a self,
        ids: &[&'a str],
        takes: impl Fn(&Reference) -> bool,
    ) -> Vec<&'a Reference> {
        reach(ids, |id| self.references_to(id).filter(|found| takes(found)), |found| &found.from)
    }

    /// The other direction of [`Self::indirectly_to`].
    pub fn indirectly_from<'a>(
        &'a self,
        ids: &[&'a str],
        takes: impl Fn(&Reference) -> bool,
    ) -> Vec<&'a Reference> {
        reach(ids, |id| self.references_from(id).iter().filter(|found| takes(found)), |found| &found.to)
    }

    /// The names of the applications that an object is for.
    pub fn targets<'a>(&'a self, id: &str) -> impl Iterator<Item = &'a str> + use<'a> {
        self.references_from(id).iter().filter_map(|reference| reference.to.strip_prefix("target/"))
    }

    /// The references that lead to nothing, and did not in `old`.
    pub fn newly_dangling<'a>(&'a self, old: &'a Self) -> impl Iterator<Item = &'a Reference> {
        let ends = |reference: &'a Reference| (&reference.from, reference.connection, &reference.to);
        let known: HashSet<_> = old.dangling().map(ends).collect();
        self.dangling().filter(move |reference| !known.contains(&ends(reference)))
    }

    /// The sorted ids of the objects that only one index has, or that have another digest.
    pub fn differing<'a>(&'a self, other: &'a Self) -> Vec<&'a Id> {
        let objects = unequal_objects(&self.objects, &other.objects);
        let ids = objects.into_iter().flatten().chain([&self.rest]).map(|object| &object.id);
        ids.filter(|id| self.differs(other, id)).collect::<BTreeSet<_>>().into_iter().collect()
    }

    pub fn differs(&self, other: &Self, id: &str) -> bool {
        self.get(id).map(|object| object.digest) != other.get(id).map(|object| object.digest)
    }

    /// A hash of the mentioned objects and of the references from and to them. Two indexes give the same one
    /// exactly if they agree in these. `TYPE/*` mentions all ids of a type.
    pub fn stamp(&self, mentions: &[Id]) -> u128 {
        let stamp = |id: &Id| self.stamps.get(id).or_else(|| self.stamps.get(&self.owner(id)?));
        mentions.iter().filter_map(stamp).fold(0, u128::wrapping_add)
    }

    /// The keys of `condition_map` that an object names, once for each place.
    pub(crate) fn conditions_of(&self, object: &Object) -> Vec<Cow<'_, str>> {
        self.condition_places(object.of_type, self.source(object))
            .into_iter()
            .filter_map(Node::string)
            .collect()
    }

    /// The text of an entry of `condition_map`.
    pub(crate) fn condition(&self, key: &str) -> Option<&str> {
        Some(self.slice(&self.conditions.get(key)?.span))
    }

    /// The items of the lists of conditions in an object's text, in its order.
    pub(crate) fn condition_places<'t>(&self, of_type: Type, json: &'t str) -> Vec<Node<'t>> {
        let conditions = self.structure.conditions.as_ref();
        conditions.map_or_else(Vec::new, |conditions| (conditions.places)(of_type, Node::of(json)))
    }

    pub(crate) fn slice(&self, span: &Range<usize>) -> &str {
        Node::checked(&self.document[span.clone()]).text()
    }

    fn dangling(&self) -> impl Iterator<Item = &Reference> {
        self.references.iter().filter(|reference| {
            !matches!(reference.connection, Connection::For | Connection::List)
                && self.get(&reference.to).is_none()
        })
    }
}

fn unequal_objects<'a>(one: &'a [Object], other: &'a [Object]) -> [Vec<&'a Object>; 2] {
    unequal(one, other, |it| &it.id, |a, b| a.digest == b.digest && a.id == b.id)
}

/// What is left of two lists, which are sorted by `key`, without the items that they have in common.
fn unequal<'a, T>(
    mut one: &'a [T],
    mut other: &'a [T],
    key: impl Fn(&T) -> &Id,
    is_same: impl Fn(&T, &T) -> bool,
) -> [Vec<&'a T>; 2] {
    let [mut only_one, mut only_other] = [Vec::new(), Vec::new()];
    while let (Some(a), Some(b)) = (one.first(), other.first()) {
        if is_same(a, b) {
            (one, other) = (&one[1..], &other[1..]);
            continue;
        }
        if key(a) <= key(b) {
            only_one.extend(one.split_off_first());
        }
        if key(a) >= key(b) {
            only_other.extend(other.split_off_first());
        }
    }
    only_one.extend(one);
    only_other.extend(other);
    [only_one, only_other]
}

fn equal_range<'a, T>(sorted: &'a [T], id: &str, key: impl Fn(&'a T) -> &'a Id) -> &'a [T] {
    let first = sorted.binary_search_by(|item| (**key(item)).cmp(id).then(std::cmp::Ordering::Greater));
    let from_first = &sorted[first.unwrap_or_else(|first| first)..];
    &from_first[..from_first.iter().take_while(|item| &**key(item) == id).count()]
}

/// A breadth-first search that visits each id once, so cycles end.
fn reach<'a, I: Iterator<Item = &'a Reference>>(
    ids: &[&'a str],
    step: impl Fn(&'a str) -> I,
    other_end: impl Fn(&'a Reference) -> &'a Id,
) -> Vec<&'a Reference> {
    let mut seen: HashSet<&str> = ids.iter().copied().collect();
    let (mut found, mut done) = (ids.iter().flat_map(|id| step(id)).collect::<Vec<_>>(), 0);
    while let Some(id) = found.get(done).map(|reference| &**other_end(reference)) {
        if seen.insert(id) {
            found.extend(step(id));
        }
        done += 1;
    }
    found
}

#[cfg(test)]
mod tests;
