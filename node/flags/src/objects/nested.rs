//! The flags below the top level of plain JSON, such as `checkout` in `{"features": {"checkout": true}}`.
//!
//! Such a flag has the id `entry/features.checkout`. It is a part of the object `entry/features`, so no list shows it.
//! The schema is unknown, so an id that fits several flags names none. A label, as in `features.checkout@ios`, selects
//! the item of a list that has a member with this text.

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::ops::Range;

use meridian_model::Shown;
use meridian_model::bounds::MAX_OBJECTS;
use meridian_model::ids::Digest;

use super::stop::Stopping;
use super::switch::Position;
use super::{Id, Index, Object, ObjectError, REST, SAFE_VALUE, Type};
use crate::json::text::quoted;
use crate::json::{self, Kind, Node};

/// Each level reads its text again.
const MAX_PATH_STEPS: usize = 4;

/// All ids together, because each repeats the names above it.
const MAX_ID_BYTES: usize = 4 << 20;

/// Each of these members names an item of a list.
pub(crate) const ITEM_NAMES: [&str; 3] = ["name", "key", "id"];

/// A search tries this many labels, for this many namesakes.
pub(crate) const MAX_CHOICES: usize = 10;

#[derive(Debug, PartialEq)]
pub(crate) struct Nested {
    pub(crate) object: Object,
    pub(crate) place: Place,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Place {
    /// They begin with a top-level member.
    pub(crate) names: Vec<Id>,
    /// The map or list that holds the flag.
    pub(crate) parent: Range<usize>,
    /// The items of lists on the path.
    items: Vec<Range<usize>>,
}

impl Nested {
    /// The top-level object that holds it.
    pub(crate) fn owner(&self) -> Id {
        Type::Entry.id(&self.place.names[0])
    }

    pub(crate) fn last_name(&self) -> &str {
        self.place.names.last().map_or("", |name| name)
    }

    fn labels<'a>(&'a self, index: &'a Index) -> impl Iterator<Item = Cow<'a, str>> {
        self.place.items.iter().flat_map(|item| labels(Node::of(index.slice(item))))
    }

    /// The ids with a label that name only this flag.
    fn labelled_ids<'a>(&'a self, index: &'a Index) -> impl Iterator<Item = Id> {
        let paths =
            self.labels(index).take(MAX_CHOICES).map(|label| format!("{}@{label}", self.object.name()));
        paths.map(|path| Type::Entry.id(&path)).filter(|id| get(index, id).is_some())
    }
}

/// Sorted by id.
pub(super) fn find(index: &Index) -> Vec<Nested> {
    let mut search = Search {
        stopping: index.structure().stop,
        document: index.document(),
        found: Vec::new(),
        id_bytes: 0,
    };
    for entry in index.objects().iter().filter(|object| object.of_type == Type::Entry) {
        let place = Place { names: vec![entry.name().into()], ..Place::default() };
        search.visit(Node::of(index.source(entry)), &place);
    }
    search.found.sort_by(|a, b| a.object.id.cmp(&b.object.id));
    search.found
}

/// An id of the top level keeps its meaning, and so hides an equal path.
pub(super) fn get<'a>(index: &'a Index, id: &str) -> Option<&'a Nested> {
    if !id.contains('.') || index.top_level(id).is_some() {
        return None;
    }
    match (namesakes(index, id), id.rsplit_once('@')) {
        ([], Some((id, label))) => {
            only(namesakes(index, id).iter().filter(|flag| flag.labels(index).any(|it| it == label)))
        }
        (found, _) => only(found),
    }
}

/// The map or list into which a flag of another document fits.
pub(crate) fn parent_for(index: &Index, flag: &Nested, kind: Kind) -> Option<Range<usize>> {
    let (_, names) = flag.place.names.split_last()?;
    let parent = only(values_at(index, &names.join("."), None)).filter(|parent| parent.kind() == kind)?;
    values_at(index, flag.object.name(), None).is_empty().then(|| parent.span_in(index.document()))
}

/// Whether `new` has something other than one flag at this path, or another id of the flag in `old` leads elsewhere.
pub(crate) fn is_displaced(old: &Index, new: &Index, id: &str) -> bool {
    get(new, id).is_none() && why_no_flag(new, id).is_some() || moved_to(old, new, id).is_some()
}

/// Another id of the flag in `old`, which leads elsewhere in `new` than this one.
pub(crate) fn moved_to(old: &Index, new: &Index, id: &str) -> Option<Id> {
    let place = |id: &str| get(new, id).map(|flag| flag.object.span.start);
    let flag = get(old, id)?;
    let aliases = old.all_nested().iter().filter(|it| it.object.span == flag.object.span);
    let aliases = aliases.map(|it| it.object.id.clone()).filter(|alias| get(old, alias).is_some());
    aliases.chain(flag.labelled_ids(old)).find(|alias| place(alias).is_some_and(|it| Some(it) != place(id)))
}

/// Whether this path names a flag, and leads through an item of a list.
pub(crate) fn is_in_list(index: &Index, id: &str) -> bool {
    get(index, id).is_some_and(|flag| !flag.place.items.is_empty())
}

/// An id for each flag with this path that a label tells from the others.
pub(crate) fn labelled(index: &Index, id: &str) -> Vec<Id> {
    namesakes(index, id).iter().take(MAX_CHOICES).filter_map(|flag| flag.labelled_ids(index).next()).collect()
}

/// For a path that names no flag. `None` if plain JSON has nothing there.
pub fn why_no_flag(index: &Index, id: &str) -> Option<ObjectError> {
    let path = id.strip_prefix("entry/").unwrap_or(id);
    let mut values = values_at(index, path, None);
    values.extend(
        path.rsplit_once('@').into_iter().flat_map(|(path, label)| values_at(index, path, Some(label))),
    );
    let value = *values.first()?;
    let choices = labelled(index, &Type::Entry.id(path));
    let problem = match path.rsplit_once('.') {
        _ if !choices.is_empty() => return Some(ObjectError::Ambiguous(choices)),
        _ if values.len() > 1 => "is the path of several values".to_owned(),
        _ if Position::of(index.structure().stop, Type::Entry, value).is_none() => {
            "is not true or false, so it has no switch".to_owned()
        }
        Some((flag, member)) if is_of_flag(member) => {
            format!("belongs to the flag {}, so name that", Shown(flag))
        }
        _ => format!(
            "is deeper than {MAX_PATH_STEPS} levels, or is not among the first {MAX_OBJECTS} nested flags"
        ),
    };
    let start = value.span_in(index.document()).start;
    let owner = index.objects().iter().find(|entry| entry.span.contains(&start))?;
    // A merge replaces a list as a whole.
    let mut inner = Node::of(index.source(owner));
    let mut keys = vec![Cow::from(&*owner.id)];
    while let Some((key, member)) =
        inner.members().into_iter().find(|(_, it)| it.span_in(index.document()).contains(&start))
    {
        keys.push(key);
        inner = member;
    }
    let hole = if inner.text() == value.text() { "VALUE" } else { "WHOLE_LIST" };
    let patch = keys.iter().rfold(hole.to_owned(), |inner, key| format!("{{{}: {inner}}}", quoted(key)));
    Some(ObjectError::NestedValue { path: id.to_owned(), problem, patch })
}

/// The members of a map, or each item of a list under each of its names.
fn children(container: Node<'_>) -> Vec<(Cow<'_, str>, Node<'_>)> {
    let mut children = container.members();
    for item in container.items() {
        children.extend(names(item).collect::<BTreeSet<_>>().into_iter().map(|name| (name, item)));
    }
    children
}

pub(crate) fn names(item: Node<'_>) -> impl Iterator<Item = Cow<'_, str>> {
    let members = item.members();
    ITEM_NAMES.into_iter().filter_map(move |key| word(json::find(&members, key)?))
}

/// A number is a label only if it names the item, because a share or a limit passes from one item to another.
fn labels(item: Node<'_>) -> impl Iterator<Item = Cow<'_, str>> {
    let members = item.members().into_iter();
    members.filter_map(|(key, value)| if ITEM_NAMES.contains(&&*key) { word(value) } else { value.string() })
}

pub(crate) fn word(value: Node<'_>) -> Option<Cow<'_, str>> {
    value.string().or_else(|| value.integer().map(|_| value.text().into()))
}

pub(crate) fn is_of_flag(member: &str) -> bool {
    member == SAFE_VALUE || Type::Entry.switch().is_some_and(|switch| switch.member == member)
}

fn namesakes<'a>(index: &'a Index, id: &str) -> &'a [Nested] {
    let all = index.all_nested();
    &all[all.partition_point(|it| *it.object.id < *id)..all.partition_point(|it| *it.object.id <= *id)]
}

fn only<T>(all: impl IntoIterator<Item = T>) -> Option<T> {
    let mut all = all.into_iter();
    let first = all.next()?;
    if all.next().is_none() { Some(first) } else { None }
}

/// Values of any type. A name may have dots, so a path has several readings.
fn values_at<'a>(index: &'a Index, path: &str, label: Option<&str>) -> Vec<Node<'a>> {
    let entries =
        index.objects().iter().filter(|it| it.of_type == Type::Entry && path.starts_with(it.name()));
    let entries: Vec<_> = entries.map(|it| (Cow::from(it.name()), Node::of(index.source(it)))).collect();
    let mut open = vec![(entries, path, label)];
    let mut found = Vec::new();
    while let Some((entries, path, label)) = open.pop() {
        for (name, node) in entries {
            let Some(rest) = path.strip_prefix(&*name) else { continue };
            let label = label.filter(|label| labels(node).all(|it| it != *label));
            found.extend((rest.is_empty() && label.is_none()).then_some(node));
            open.extend(rest.strip_prefix('.').map(|rest| (children(node), rest, label)));
        }
    }
    found
}

struct Search<'a> {
    stopping: &'static Stopping,
    document: &'a [u8],
    found: Vec<Nested>,
    id_bytes: usize,
}

impl Search<'_> {
    fn visit(&mut self, container: Node<'_>, above: &Place) {
        for (name, node) in children(container) {
            if self.found.len() == MAX_OBJECTS || self.id_bytes > MAX_ID_BYTES {
                return;
            }
            if name.is_empty() || node.kind() == Kind::Bool && is_of_flag(&name) {
                continue;
            }
            let mut place = Place { parent: container.span_in(self.document), ..above.clone() };
            place.names.push(name.into());
            place.items.extend((container.kind() == Kind::Array).then(|| node.span_in(self.document)));
            if let Some(position) = Position::of(self.stopping, Type::Entry, node) {
                self.add(node, position, place.clone());
            }
            if place.names.len() < MAX_PATH_STEPS {
                self.visit(node, &place);
            }
        }
    }

    fn add(&mut self, node: Node<'_>, position: Position, place: Place) {
        let name = place.names.join(".");
        self.id_bytes += name.len();
        let object = Object {
            id: Type::Entry.id(&name),
            of_type: Type::Entry,
            kind: Type::Entry.as_str().into(),
            digest: Digest::of(node.text().as_bytes()),
            enabled: Some(position == Position::On),
            is_stopped: position == Position::Stopped,
            span: node.span_in(self.document),
        };
        if &*object.id != REST {
            self.found.push(Nested { object, place });
        }
    }
}
