//! Collects the objects and references that a format's `scan` finds, within the bounds of an index.

use std::borrow::Cow;
use std::collections::HashMap;
use std::fmt::Display;
use std::ops::Range;
use std::sync::Arc;

use meridian_model::bounds::{LARGE_OBJECTS_FACTOR, MAX_DOCUMENT_BYTES, MAX_OBJECTS, MAX_REFERENCES};
use meridian_model::document::Format;
use meridian_model::ids::Digest;
use sha2::{Digest as _, Sha256};

use super::switch::Position;
use super::text::rewrite;
use super::{Connection, Id, Object, REST, Reference, TooManyObjects, Type};
use crate::formats::dialect;
use crate::formats::json::{Kind, Members, Node};

/// All paths together. Real ones have under 100 bytes, but one in a deeply nested rule can have kilobytes.
const MAX_PATH_BYTES: usize = 32 << 20;

/// An entry of the map of shared conditions.
#[derive(Debug)]
pub(crate) struct Condition {
    pub(crate) span: Range<usize>,
    pub(crate) digest: Digest,
    /// How many places name it.
    pub(crate) uses: usize,
    pub(crate) links: Arc<[(Connection, Id)]>,
}

#[derive(Default)]
pub(crate) struct Scan<'a> {
    pub(crate) document: &'a [u8],
    path_bytes: usize,
    pub(super) objects: Vec<Object>,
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
}

/// Whether a top-level member belongs to `rest`.
pub(super) fn is_rest(format: Format, key: &str) -> bool {
    match format.types() {
        [Type::Entry] => &*Type::Entry.id(key) == REST,
        _ => format.type_in(key).is_none() && !dialect(format).is_condition_map(key),
    }
}

impl<'a> Scan<'a> {
    pub(super) fn new(format: Format, document: &'a [u8]) -> Result<Self, TooManyObjects> {
        let (root, mut scan, mut parts) =
            (Node::checked(document), Self { document, ..Self::default() }, Vec::new());
        if root.kind() != Kind::Object {
            scan.rest_digest.update(root.text());
            return Ok(Self { rest_source: root.text().to_owned(), ..scan });
        }
        let split = |key: &str, part: Node<'a>| {
            parts.push((Cow::from(key.to_owned()), part));
            is_rest(format, key).then(|| part.text().into())
        };
        scan.rest_source = rewrite(root, split, &[]);
        for (key, part) in parts.iter().filter(|(key, _)| is_rest(format, key)) {
            scan.add_to_rest(key, Digest::of(part.text().as_bytes()));
        }
        (dialect(format).scan)(&mut scan, &parts)?;
        scan.check_bounds().map(|()| scan)
    }

    pub(crate) fn add(
        &mut self,
        of_type: Type,
        name: &str,
        node: Node<'a>,
        members: &Members<'a>,
    ) -> Result<(), TooManyObjects> {
        self.add_with(of_type, name, node, members, Extras::default())
    }

    pub(crate) fn add_with(
        &mut self,
        of_type: Type,
        name: &str,
        node: Node<'a>,
        members: &Members<'a>,
        Extras { kind, conditions }: Extras<'_>,
    ) -> Result<(), TooManyObjects> {
        let (id, digest) = (of_type.id(name), Digest(conditions.chain_update(node.text()).finalize().into()));
        if &*id == REST {
            self.add_to_rest(name, digest);
            return Ok(());
        }
        let position = Position::with_members(of_type, node, members);
        let enabled = position.map(|position| position == Position::On);
        let is_stopped = position == Some(Position::Stopped);
        let kind = kind.as_deref().unwrap_or(of_type.as_str()).into();
        self.objects.push(Object {
            id,
            of_type,
            kind,
            digest,
            enabled,
            is_stopped,
            span: node.span_in(self.document),
        });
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
