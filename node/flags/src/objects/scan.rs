//! Collects the objects and references that a format's `scan` finds, within the bounds of an index.
//!
//! A scan takes an object from an earlier index if all that it has read of that object is the same.

use std::borrow::Cow;
use std::fmt::Display;
use std::ops::Range;
use std::sync::Arc;

use foldhash::HashMap;
use meridian_model::bounds::{LARGE_OBJECTS_FACTOR, MAX_DOCUMENT_BYTES, MAX_OBJECTS, MAX_REFERENCES};
use meridian_model::ids::Digest;
use meridian_proto::documents::ItemKey;
use sha2::{Digest as _, Sha256};

use super::outline::Outlined;
use super::structure::Structure;
use super::switch::Position;
use super::{Connection, Id, Index, Object, REST, Reference, TooManyObjects, Type};
use crate::json::text::rewrite_entries;
use crate::json::{Kind, Members, Node};

/// All paths together. Real ones have under 100 bytes, but one in a deeply nested rule can have kilobytes.
const MAX_PATH_BYTES: usize = 32 << 20;

/// An entry of the map of shared conditions.
#[derive(Debug, PartialEq)]
pub(crate) struct Condition {
    pub(crate) span: Range<usize>,
    pub(crate) digest: Digest,
    /// How many places name it.
    pub(crate) uses: usize,
    pub(crate) links: Arc<[(Connection, Id)]>,
}

/// What the scan of an object has read besides its text, and what it has found besides the object.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Trace {
    /// Its position in a list, which the paths of its references have.
    item: Option<usize>,
    /// The keys of the conditions that it names, as JSON, one on each line.
    pub(super) condition_keys: Box<str>,
    /// It has found the first so many references from the object. Others come from other parts of the document.
    references: usize,
}

pub(crate) struct Scan<'a> {
    pub(crate) document: &'a [u8],
    structure: &'static Structure,
    root: Outlined<'a>,
    earlier: Option<&'a Index>,
    path_bytes: usize,
    /// The references from here on are those of the next object.
    first_reference: usize,
    pub(super) objects: Vec<(Object, Trace)>,
    pub(crate) references: Vec<Reference>,
    pub(crate) conditions: HashMap<Box<str>, Condition>,
    pub(crate) rest_digest: Sha256,
    pub(super) rest_source: String,
}

/// What an object has besides its own text.
#[derive(Default)]
pub(crate) struct Extras<'a> {
    /// `None` if the kind is the type.
    pub(crate) kind: Option<Cow<'a, str>>,
    /// Has the digests of the object's conditions.
    pub(crate) conditions: Sha256,
    /// As in [`Trace`].
    pub(crate) condition_keys: String,
    pub(crate) item: Option<usize>,
}

impl<'a> Scan<'a> {
    pub(super) fn new(
        structure: &'static Structure,
        document: &'a [u8],
        root: Outlined<'a>,
        earlier: Option<&'a Index>,
    ) -> Result<Self, TooManyObjects> {
        let mut scan = Self {
            document,
            structure,
            root,
            earlier,
            path_bytes: 0,
            first_reference: 0,
            objects: Vec::with_capacity(earlier.map_or(0, |earlier| earlier.objects().len())),
            references: Vec::new(),
            conditions: HashMap::default(),
            rest_digest: Sha256::new(),
            rest_source: String::new(),
        };
        let parts = root.entries();
        let root = root.node;
        if root.kind() != Kind::Object {
            scan.rest_digest.update(root.text());
            return Ok(Self { rest_source: root.text().to_owned(), ..scan });
        }
        let select = |key: &str, part: Node<'a>| structure.is_rest(key).then(|| part.text().into());
        scan.rest_source = rewrite_entries(root, &parts, select, &[]);
        for (key, part) in parts.iter().filter(|(key, _)| structure.is_rest(key)) {
            scan.add_to_rest(key, Digest::of(part.text().as_bytes()));
        }
        (structure.scan)(&mut scan, &parts)?;
        scan.check_bounds().map(|()| scan)
    }

    /// The members or items of a top-level member.
    pub(crate) fn entries(&self, part: Node<'a>, key: Option<ItemKey>) -> Vec<(Cow<'a, str>, Node<'a>)> {
        self.root.entries_of(part, key)
    }

    /// For a format whose objects inherit from `rest`.
    pub(crate) fn reuse_only_with_same_rest(&mut self) {
        self.earlier.take_if(|earlier| earlier.rest_source != self.rest_source);
    }

    /// Conditions come before all objects.
    pub(crate) fn add_condition(
        &mut self,
        key: &str,
        node: Node<'a>,
        links: impl FnOnce() -> Arc<[(Connection, Id)]>,
    ) {
        let same =
            self.earlier.and_then(|it| it.conditions.get(key).filter(|old| it.has_text(&old.span, node)));
        let condition = Condition {
            span: node.span_in(self.document),
            digest: same.map_or_else(|| Digest::of(node.text().as_bytes()), |same| same.digest),
            uses: 0,
            links: same.map_or_else(links, |same| same.links.clone()),
        };
        self.conditions.insert(key.into(), condition);
    }

    /// Takes an unchanged object with its references from the earlier index. Otherwise the caller scans and adds it.
    pub(crate) fn reuse(&mut self, id: &str, node: Node<'a>, item: Option<usize>) -> bool {
        let Some(earlier) = self.earlier else { return false };
        if self.check_bounds().is_err() {
            return false;
        }
        let Some((object, trace)) = earlier.traced(id) else { return false };
        let keys: Vec<_> = trace.condition_keys.lines().filter_map(|key| Node::of(key).string()).collect();
        let is_same = |key: &Cow<'_, str>| {
            let [old, new] = [&earlier.conditions, &self.conditions].map(|all| Some(all.get(&**key)?.digest));
            old == new
        };
        if trace.item != item || !earlier.has_text(&object.span, node) || !keys.iter().all(is_same) {
            return false;
        }
        for key in keys {
            if let Some(condition) = self.conditions.get_mut(&*key) {
                condition.uses += 1;
            }
        }
        for reference in &earlier.references_from(id)[..trace.references] {
            self.path_bytes += reference.path.len();
            self.references.push(reference.clone());
        }
        self.first_reference = self.references.len();
        self.objects.push((Object { span: node.span_in(self.document), ..object.clone() }, trace.clone()));
        true
    }

    /// The caller has just added the references in the object's text.
    pub(crate) fn add(
        &mut self,
        of_type: Type,
        name: &str,
        node: Node<'a>,
        members: &Members<'a>,
        Extras { kind, conditions, condition_keys, item }: Extras<'_>,
    ) -> Result<(), TooManyObjects> {
        let references = self.references.len() - self.first_reference;
        self.first_reference = self.references.len();
        let (id, digest) = (of_type.id(name), Digest(conditions.chain_update(node.text()).finalize().into()));
        if &*id == REST {
            self.add_to_rest(name, digest);
            return Ok(());
        }
        let position = Position::with_members(self.structure.stop, of_type, node, members);
        let enabled = position.map(|position| position == Position::On);
        let is_stopped = position == Some(Position::Stopped);
        let kind = kind.as_deref().unwrap_or(of_type.as_str()).into();
        let object =
            Object { id, of_type, kind, digest, enabled, is_stopped, span: node.span_in(self.document) };
        self.objects.push((object, Trace { item, condition_keys: condition_keys.into(), references }));
        self.check_bounds()
    }

    fn add_to_rest(&mut self, key: &str, value: Digest) {
        self.rest_digest.update(key);
        self.rest_digest.update(value.0);
    }

    /// Stops past a bound, which [`Self::check_bounds`] then reports.
    pub(crate) fn refer(&mut self, from: &Id, connection: Connection, to: Id, path: &dyn Display) {
        if self.check_bounds().is_ok() {
            let path = path.to_string().into_boxed_str();
            self.path_bytes += path.len();
            self.references.push(Reference { from: from.clone(), connection, to, path });
        }
    }

    pub(crate) fn check_bounds(&self) -> Result<(), TooManyObjects> {
        let factor = if self.document.len() > MAX_DOCUMENT_BYTES { LARGE_OBJECTS_FACTOR } else { 1 };
        let fits = self.objects.len() <= factor * MAX_OBJECTS
            && self.references.len() <= factor * MAX_REFERENCES
            && self.path_bytes <= factor.min(2) * MAX_PATH_BYTES;
        if fits { Ok(()) } else { Err(TooManyObjects) }
    }
}
