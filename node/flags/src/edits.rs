//! Makes the next document from changes of objects. Every byte stays, except in the changed objects and in the
//! conditions that only they use. The same changes of the same document always give the same bytes.
//!
//! An edit takes time and memory in proportion to the document's length, so call it where blocking is allowed.

mod check;
mod conditions;
mod rewording;

use std::borrow::Cow;
use std::cmp::Reverse;
use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::Arc;

use bytes::Bytes;
use meridian_model::Shown;
use meridian_model::document::Format;
use meridian_model::queue::is_deletion;
use meridian_proto::documents::ItemKey;

use self::conditions::Conditions;
use crate::findings::Finding;
use crate::formats::{self, dialect, slips};
use crate::json::text::{Layout, name_of, quoted, rewrite, splice};
use crate::json::{Kind, Node, find};
use crate::objects::nested::{self, Nested};
use crate::objects::{Id, Index, ObjectError, Type, resolve, stop, switch};
use crate::rules;
use crate::stops::{self, Resumption, Stop};

pub use check::{check, check_indexed, effect};
pub(crate) use rewording::refusal;
pub use rewording::{Content, Rewording};

#[derive(Clone, Debug)]
pub enum Change {
    /// The whole object. `null` deletes it, unless that is its value.
    Put(Bytes),
    /// A JSON merge patch. `null` is as in `Put`.
    Merge(Bytes),
    /// Switching on also lifts a stop, and so deletes a stub.
    Switch(bool),
    /// Switches off, so that a boolean is false whatever its default.
    Disable,
    /// Stops the object as far as that needs no record of what it was.
    Stop,
    /// Has no effect on a document that cannot hold the stop.
    Force(Arc<Stop>),
    Resume(Resumption),
    Reword(Rewording),
    Delete,
    /// The object as another document has it. Deletes an object that the other document lacks.
    AsIn(Arc<Index>),
}

impl Change {
    /// The id that this change of `name` is about. One of the documents has it, or the change adds it.
    pub fn resolve(&self, name: &str, documents: &[&Index]) -> Result<Id, ObjectError> {
        let resolved = resolve(name, |id| {
            let adds = match self {
                Self::Put(json) => id == name && !is_deletion(json) && Type::split(id).is_some(),
                Self::Reword(Rewording { content: Content::Text(_), .. }) => {
                    id == name && Type::split(id).is_some()
                }
                Self::AsIn(then) => then.get(id).is_some(),
                Self::Merge(_) | Self::Switch(_) | Self::Disable | Self::Stop | Self::Force(_) => false,
                Self::Resume(_) | Self::Reword(_) | Self::Delete => false,
            };
            adds || documents.iter().any(|index| index.get(id).is_some())
        });
        match (resolved, self, documents.first()) {
            (Err(ObjectError::Unknown(name)), Self::Stop, Some(newest))
                if let Some(error) = nested::why_no_flag(newest, &name) =>
            {
                Err(error)
            }
            (Err(ObjectError::Unknown(name)), Self::Stop | Self::Resume(_), Some(newest)) => {
                Err(ObjectError::UnknownFlag { choices: choices(&name, newest), name })
            }
            (Err(ObjectError::Unknown(_)), Self::Delete, Some(newest)) => rules::find(newest, name),
            (Err(ObjectError::Unknown(_)), Self::AsIn(then), Some(newest)) => {
                rules::find(newest, name).or_else(|_| rules::find(then, name))
            }
            (resolved, ..) => resolved,
        }
    }
}

/// The objects with a switch. Those whose names begin most like `name` come first.
fn choices(name: &str, document: &Index) -> Vec<Id> {
    let wanted = slips::letters(name);
    let top_level = document.objects().iter().map(|object| (object, object.name()));
    let nested = document.all_nested().iter().map(|nested| (&nested.object, nested.last_name()));
    let mut flags: Vec<_> = top_level.chain(nested).filter(|(object, _)| object.enabled.is_some()).collect();
    flags.sort_by_cached_key(|(_, name)| {
        Reverse(slips::letters(name).iter().zip(&wanted).take_while(|(own, wanted)| own == wanted).count())
    });
    flags.dedup_by_key(|(flag, _)| flag.id.clone());
    let ids = flags.into_iter().enumerate().flat_map(|(position, (flag, _))| {
        let needs_labels = position < nested::MAX_CHOICES && document.get(&flag.id).is_none();
        let labelled = needs_labels.then(|| nested::labelled(document, &flag.id));
        labelled.filter(|ids| !ids.is_empty()).unwrap_or_else(|| vec![flag.id.clone()])
    });
    ids.collect()
}

/// Returns the changed document, which is JSON and still needs [`check()`]. A switch, merge or
/// deletion of an object that the document lacks has no effect.
pub fn edit(index: &Index, changes: &[(Id, Change)]) -> Result<Bytes, ObjectError> {
    // One flag may hold another, so each depth has a pass of its own.
    let depth =
        |(id, change): &(Id, Change)| nested_flag(index, id, change).map_or(1, |it| it.place.names.len());
    let outermost = changes.iter().map(depth).min().unwrap_or(1);
    if changes.iter().any(|change| depth(change) > outermost) {
        let (outer, inner): (Vec<_>, Vec<_>) = changes.iter().cloned().partition(|it| depth(it) == outermost);
        let edited = index.edited(edit(index, &outer)?)?;
        let mut written =
            inner.iter().filter(|(_, change)| matches!(change, Change::Put(_) | Change::Reword(_)));
        return match written.find(|(id, _)| edited.get(id).is_none()) {
            Some((id, _)) => Err(ObjectError::Unknown(id.to_string())),
            None => edit(&edited, &inner),
        };
    }
    let with_segments = rewording::with_new_segments(index, changes)?;
    let document = std::str::from_utf8(index.document()).unwrap_or_default();
    let outlined = index.root();
    let root = outlined.node;
    let (parts, layout, format) = (outlined.entries(), Layout::of(root, index.format()), index.format());
    let structure = index.structure();
    let container = |map: &str| {
        let present = find(&parts, map).filter(|map| map.kind() != Kind::Null);
        present.or_else(|| Node::of(dialect(format).empty).member(map)).unwrap_or(Node::of("{}"))
    };
    let mut conditions = Conditions::new(index, layout.inner().inner());
    let (mut top_level, mut maps, mut seen) = (Vec::new(), BTreeMap::<_, Vec<_>>::new(), HashSet::new());
    let mut parents = BTreeMap::<_, Parent>::new();
    for (id, change) in changes {
        let impossible =
            |problem: &str| Err(ObjectError::Impossible { id: id.clone(), problem: problem.to_owned() });
        if !seen.insert(id) {
            return impossible("the request names it twice: put its changes into one");
        }
        let (of_type, name) = Type::split(id).unwrap_or((Type::Rest, ""));
        let inner = match of_type {
            Type::Rest => layout,
            Type::Entry => (0..outermost).fold(layout, |outer, _| outer.inner()),
            _ => layout.inner().inner(),
        };
        let old = index.get(id).map(|old| index.source(old));
        let mut new = match change {
            Change::Reword(rewording) => {
                let put = Change::Put(rewording.json(index, with_segments.as_ref(), id)?);
                let text = changed_text(index, (id, of_type), &put, inner, &mut conditions)?;
                text.map(|text| rewording.with_switch((id, of_type), old, text, inner)).transpose()?
            }
            _ => changed_text(index, (id, of_type), change, inner, &mut conditions)?,
        };
        if new.as_deref() == old {
            continue;
        } else if root.kind() != Kind::Object {
            return impossible("the document is not a JSON object: publish it as a whole");
        } else if of_type != Type::Rest && !format.types().contains(&of_type) {
            return impossible("a document of this format has no objects of this type");
        } else if of_type.id(name) != *id {
            return impossible("the id is longer than 1,024 bytes");
        }
        conditions.count(of_type, old, -1);
        conditions.count(of_type, new.as_deref(), 1);
        if let Some(map) = of_type.map() {
            if let (Some(key), Some(item)) = (of_type.item_key(), &new)
                && container(map).kind() == Kind::Array
            {
                new = Some(with_name(id, Node::of(item), key, inner)?);
            }
            maps.entry(map).or_default().push((Cow::from(name), new));
        } else if let Some(Nested { object, place }) = index.nested(id) {
            let parent = Node::of(index.slice(&place.parent));
            let new = new.map(|new| with_names(parent, Node::of(index.source(object)), new, inner));
            parents
                .entry([place.parent.start, place.parent.end])
                .or_default()
                .changed
                .insert(object.span.start, new);
        } else if let (Change::AsIn(then), Some(flag)) = (change, nested_flag(index, id, change)) {
            let Some(parent) =
                nested::parent_for(index, flag, Node::of(then.slice(&flag.place.parent)).kind())
            else {
                return impossible(&format!(
                    "its place is gone or taken: roll {} back",
                    Shown(&flag.owner())
                ));
            };
            parents
                .entry([parent.start, parent.end])
                .or_default()
                .added
                .extend(new.map(|new| (flag.last_name().to_owned(), new)));
        } else if of_type == Type::Entry {
            top_level.push((Cow::from(name), new));
        } else {
            let rest = Node::of(new.as_deref().unwrap_or_default());
            let members = rest.members();
            if rest.kind() != Kind::Object || members.iter().any(|(key, _)| !structure.is_rest(key)) {
                return impossible("it is a JSON object with the top-level fields that hold no objects");
            }
            // Of two entries with one key, the later one counts.
            top_level.extend(
                parts.iter().filter(|(key, _)| structure.is_rest(key)).map(|(key, _)| (key.clone(), None)),
            );
            top_level.extend(
                members.iter().map(|(key, value)| (key.to_string().into(), Some(value.text().to_owned()))),
            );
        }
    }
    maps.extend(structure.conditions.as_ref().map(|shared| (shared.map, conditions.changes())));
    for (key, values) in maps.into_iter().filter(|(_, values)| !values.is_empty()) {
        let item_key = format.type_in(key).and_then(Type::item_key);
        let map = container(key);
        let text = layout.inner().set_entries(map, &outlined.entries_of(map, item_key), &values);
        top_level.push((key.into(), Some(text)));
    }
    if !parents.is_empty() {
        if parents.keys().zip(parents.keys().skip(1)).any(|([_, end], [start, _])| start < end) {
            let problem = "the paths of the request overlap: change one at a time".to_owned();
            return Err(ObjectError::Impossible { id: changes[0].0.clone(), problem });
        }
        let parents = parents.into_iter().map(|([start, end], Parent { mut changed, added })| {
            let parent = Node::of(&document[start..end]);
            let text = rewrite(
                parent,
                |_, old| {
                    let new = changed.remove(&old.span_in(document.as_bytes()).start);
                    new.map_or(Some(old.text().into()), |new| new.map(Cow::from))
                },
                &added,
            );
            (parent, text)
        });
        return Ok(splice(document, parents).into());
    } else if top_level.is_empty() {
        return Ok(index.document().clone());
    }
    let text = layout.set_entries(root, &parts, &top_level);
    // `concat` leaves no spare capacity, which the index would hold without counting it.
    let span = root.span_in(document.as_bytes());
    Ok([&document[..span.start], &text, &document[span.end..]].concat().into())
}

/// The changes of the flags in one map or list of plain JSON.
#[derive(Default)]
struct Parent {
    /// By their positions in the document, because names may repeat. `None` deletes a flag.
    changed: HashMap<usize, Option<String>>,
    added: Vec<(String, String)>,
}

fn nested_flag<'a>(index: &'a Index, id: &str, change: &'a Change) -> Option<&'a Nested> {
    match change {
        Change::AsIn(then) if index.get(id).is_none() => then.nested(id),
        _ => index.nested(id),
    }
}

/// An item of a list in plain JSON keeps its names, unless the `new` text has one.
fn with_names(parent: Node<'_>, old: Node<'_>, new: String, layout: Layout<'_>) -> String {
    if parent.kind() != Kind::Array || nested::names(Node::of(&new)).next().is_some() {
        return new;
    }
    let names = rewrite(old, |key, name| nested::ITEM_NAMES.contains(&key).then(|| name.text().into()), &[]);
    layout.merge(Some(Node::of(&new)), Node::of(&names))
}

/// An item of a list, with the name in its id.
fn with_name(id: &Id, item: Node<'_>, key: ItemKey, layout: Layout<'_>) -> Result<String, ObjectError> {
    let impossible = |problem| Err(ObjectError::Impossible { id: id.clone(), problem });
    let (of_type, name) = id.split_once('/').unwrap_or_default();
    let member = key.member;
    if name_of(item, key).is_some_and(|given| given != name) {
        return impossible(format!(
            "its `{member}` names another {of_type}: change the id too, or leave `{member}` out"
        ));
    }
    if key.is_number && !name.parse::<i64>().is_ok_and(|number| number.to_string() == name) {
        return impossible(format!("a {of_type} is named by its `{member}`, as in {of_type}/7"));
    }
    let name = if key.is_number { name.to_owned() } else { quoted(name) };
    Ok(layout.merge(Some(item), Node::of(&format!(r#"{{"{member}":{name}}}"#))))
}

/// The text of an object after a change. `None` if it does not exist then.
fn changed_text(
    index: &Index,
    (id, of_type): (&Id, Type),
    change: &Change,
    layout: Layout<'_>,
    conditions: &mut Conditions<'_>,
) -> Result<Option<String>, ObjectError> {
    let object = index.get(id);
    let old = object.map(|object| Node::of(index.source(object)));
    Ok(match change {
        Change::Put(json) | Change::Merge(json) if is_deletion(json) => {
            old.filter(|old| old.kind() == Kind::Null).map(|old| old.text().to_owned())
        }
        Change::Put(json) => {
            Some(layout.overwrite(old, Node::of(&conditions.name(of_type, parse(id, json)?, object))))
        }
        Change::AsIn(then) => then.get(id).map(|object| conditions.restore(then, object)),
        Change::Delete => None,
        // `edit` has turned it into a `Put`.
        Change::Reword(_) => old.map(|old| old.text().to_owned()),
        Change::Merge(json) => {
            let Some(old) = old else { return Ok(None) };
            Some(stops::merge(
                of_type,
                old,
                Node::of(&conditions.name(of_type, parse(id, json)?, object)),
                layout,
            ))
        }
        Change::Force(stop) => stop.force(index, id, layout),
        Change::Resume(resumption) => object.and_then(|object| resumption.text(index, object, layout)),
        Change::Switch(_) | Change::Disable | Change::Stop => {
            let Some(old) = old else { return Ok(None) };
            stops::position(of_type, old).ok_or_else(|| ObjectError::NoSwitch(id.clone()))?;
            let off = || switch::set(of_type, old, false, layout);
            match change {
                Change::Switch(true) if stop::is_stub(old) => None,
                Change::Switch(true) => Some(stops::enabled(of_type, old, layout)),
                Change::Switch(false) => Some(off()),
                Change::Disable => Some(stops::disabled(of_type, old, layout)),
                _ => stops::force(of_type, old, None, layout)
                    .filter(|forced| !stop::has_record(Node::of(forced)) || stop::has_record(old))
                    .or_else(|| Some(off())),
            }
        }
    })
}

fn parse<'a>(id: &str, json: &'a [u8]) -> Result<&'a str, ObjectError> {
    let report = formats::check(Format::Json, json);
    let named =
        |found: &Finding| Finding { path: format!("{}{}", Shown(id), &found.path[1..]), ..found.clone() };
    if report.is_accepted() {
        Ok(Node::checked(json).text())
    } else {
        Err(ObjectError::Invalid(report.errors().map(named).collect()))
    }
}
