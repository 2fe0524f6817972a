//! Compares objects by their values, field by field. Layout and the ids of conditions do not count.
//! The order of keys counts only in plain JSON, whose readers may take the first match.

pub(super) mod words;

use std::borrow::Cow;
use std::collections::BTreeMap;

use meridian_model::facts::{ChangedId, ObjectEdit};
use meridian_model::ids::Digest;
use meridian_model::pin::{Field, ValueHash};
use meridian_model::{Format, Shown};

use super::{Id, Index, Type};
use crate::json::text::{Layout, canonical, canonical_at, in_order, rewrite, set_field};
use crate::json::{Kind, Node};

/// Deeper values count as one field, because each level reads its text again.
const MAX_FIELD_DEPTH: usize = 8;

/// The text that one comparison of documents reads. Shared conditions can make the objects far longer than their
/// document, and an emergency change must not wait for that.
const MAX_COMPARED_BYTES: usize = 64 << 20;

/// A value for people ends after this length.
const MAX_SHOWN_BYTES: usize = 120;

/// Whether words about an object may reveal its values.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Values {
    Shown,
    /// For a chat. Each value other than true and false is called by the name that a person gave its variant, and of the
    /// values in conditions only countries appear.
    Hidden,
}

/// The canonical JSON of an object, with its conditions in place. `None` if the document lacks it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ObjectValue(pub(crate) Option<String>);

impl ObjectValue {
    pub fn of(index: &Index, id: &str) -> Self {
        let Some(object) = index.get(id) else { return Self(None) };
        let ignored = (index.structure().volatile)(object.of_type);
        let text = index.text(object);
        let root = Node::of(&text);
        if object.of_type == Type::Entry || root.kind() != Kind::Object {
            return Self::new(object.of_type, &text);
        }
        let kept = rewrite(root, |key, value| (!ignored.contains(&key)).then(|| value.text().into()), &[]);
        Self(Some(canonical(&kept)))
    }

    pub(crate) fn new(of_type: Type, json: &str) -> Self {
        Self(Some(if of_type == Type::Entry { in_order(json) } else { canonical(json) }))
    }

    /// The object with another value at this path. `None` if it lacks the map that has the field.
    pub(crate) fn with(&self, path: &[String], value: Option<Node<'_>>) -> Option<Self> {
        Some(Self(Some(set_field(self.root()?, path, value.map(Node::text))?)))
    }

    pub fn size_bytes(&self) -> usize {
        self.0.as_ref().map_or(0, String::len)
    }

    pub fn digest(&self) -> Option<Digest> {
        self.0.as_ref().map(|text| Digest::of(canonical(text).as_bytes()))
    }

    /// It ignores the order of keys, as the hashes in stored pins do.
    pub fn hash_at(&self, path: &[String]) -> ValueHash {
        hash(&canonical_at(self.at(path)?, path.len(), true))
    }

    /// A hash of the whole object that `new` does not have.
    pub fn hash_against(&self, new: &Self) -> ValueHash {
        hash_against(self.root(), new.root(), 0)
    }

    /// Whether the value at this path, or its place among its siblings, has this hash.
    pub fn has(&self, path: &[String], was: ValueHash) -> bool {
        self.hash_at(path) == was
            || self.at(path).is_some_and(|value| hash_in_order(value) == was)
            || path.split_last().is_some_and(|(key, parent)| has_place(self.at(parent), key, was))
    }

    /// The fields that have another value or place in `new`, as this object has them.
    pub fn fields_changed_in(&self, new: &Self) -> Vec<Field> {
        let mut fields = Vec::new();
        visit([self.root(), new.root(), None], &mut Vec::new(), &mut |path, [was, is, _]| {
            // A pair, and not the whole order, so that the pin outlasts a further member.
            fields.push(match first_swap(was, is) {
                Some([key, later]) if path.len() < MAX_FIELD_DEPTH => {
                    Field { path: [path, &[key]].concat(), was: hash_of_place(&later) }
                }
                _ => Field { path: path.to_vec(), was: hash_against(was, is, path.len()) },
            });
        });
        fields
    }

    pub(crate) fn at(&self, path: &[String]) -> Option<Node<'_>> {
        path.iter().try_fold(self.root()?, |node, key| node.member(key))
    }

    /// Whether this object has any of the values that the change from `old` to `new` brought.
    fn has_change(&self, old: &Self, new: &Self) -> bool {
        let mut has_change = false;
        visit([old.root(), new.root(), self.root()], &mut Vec::new(), &mut |_, [_, brought, own]| {
            has_change |= brought.map(Node::text) == own.map(Node::text);
        });
        has_change
    }

    pub(crate) fn root(&self) -> Option<Node<'_>> {
        self.0.as_deref().map(Node::of)
    }
}

/// The order of the entries of plain JSON, which is in the value of no object.
impl Index {
    /// The place of an entry that has another one in `new`.
    pub(crate) fn place_changed_in(&self, new: &Self) -> Option<Field> {
        let [key, later] = first_swap(self.plain_root(), new.plain_root())?;
        Some(Field { path: vec![key], was: hash_of_place(&later) })
    }

    pub(crate) fn has_place(&self, field: &Field) -> bool {
        matches!(&field.path[..], [key] if has_place(self.plain_root(), key, field.was))
    }

    fn plain_root(&self) -> Option<Node<'_>> {
        (self.format() == Format::Json).then(|| self.root().node)
    }
}

/// Ignores the layout, because a file may only be formatted differently.
pub fn differs_in_value(one: &Index, other: &Index, id: &str) -> bool {
    one.differs(other, id) && ObjectValue::of(one, id) != ObjectValue::of(other, id)
}

/// Whether a flag differs between two documents, or a segment or another object that its rules use.
pub fn has_other_form(one: &Index, other: &Index, id: &str) -> bool {
    let used = other.indirectly_from(&[id], |reference| reference.connection.follows());
    differs_in_value(one, other, id)
        || used.iter().any(|reference| differs_in_value(one, other, &reference.to))
}

/// The beginning of an object's JSON, on one line.
pub fn short_value(json: &str) -> String {
    // Most whitespace is indentation, and a value can have megabytes.
    let beginning = &json[..json.floor_char_boundary(16 * MAX_SHOWN_BYTES)];
    let mut text = Layout::default().write(beginning);
    if text.len() > MAX_SHOWN_BYTES || beginning.len() < json.len() {
        text.truncate(text.floor_char_boundary(MAX_SHOWN_BYTES));
        text.push('…');
    }
    text
}

/// The fields that differ, as each document has them: `timeout: 800` and `timeout: "8s"`. Empty for an absent object.
pub fn changed_values(old: &Index, new: &Index, id: &str) -> [String; 2] {
    const MAX_FIELDS: usize = 5;
    let [before, after] = [old, new].map(|index| ObjectValue::of(index, id));
    let mut sides = [Vec::new(), Vec::new()];
    let mut count = 0;
    visit([before.root(), after.root(), None], &mut Vec::new(), &mut |path, values| {
        count += 1;
        if count > MAX_FIELDS {
            return;
        }
        for (side, value) in sides.iter_mut().zip(values) {
            let text = value.map(|value| short_value(value.text()));
            side.push(match path {
                [] => text.unwrap_or_default(),
                _ => format!("{}: {}", Shown(&path.join(".")), text.as_deref().unwrap_or("absent")),
            });
        }
    });
    if count == 0 {
        return [before, after].map(|value| value.0.as_deref().map(short_value).unwrap_or_default());
    }
    let more = (count > MAX_FIELDS).then(|| format!("{} more", count - MAX_FIELDS));
    sides.map(|side| side.into_iter().chain(more.clone()).collect::<Vec<_>>().join(", "))
}

/// What a release did to an object that differs between the two documents.
pub fn edit_between(old: &Index, new: &Index, id: &str) -> ObjectEdit {
    let (Some(before), Some(after)) = (old.get(id), new.get(id)) else {
        return if new.get(id).is_some() { ObjectEdit::Added } else { ObjectEdit::Deleted };
    };
    match after.enabled {
        Some(true) if before.enabled != Some(true) => ObjectEdit::On,
        Some(false) if before.enabled != Some(false) || before.is_stopped != after.is_stopped => {
            ObjectEdit::Off
        }
        Some(_) | None => ObjectEdit::Set,
    }
}

/// The objects whose values differ, sorted by id. Past a bound on the work, a difference of the texts suffices.
pub fn changed_ids(old: &Index, new: &Index) -> Vec<ChangedId> {
    let mut compared_bytes = 0;
    let changed = old.differing(new).into_iter().filter(|id| {
        if compared_bytes > MAX_COMPARED_BYTES || old.get(id).is_none() || new.get(id).is_none() {
            return true;
        }
        let before = ObjectValue::of(old, id);
        let after = ObjectValue::of(new, id);
        compared_bytes += before.size_bytes() + after.size_bytes();
        before != after
    });
    changed.map(|id| ChangedId { id: id.clone(), edit: edit_between(old, new, id) }).collect()
}

/// Those of the `changed` objects in which `document` has a part of the change from `old` to `new`. Past a bound on the
/// work, each object counts.
pub fn with_change(document: &Index, old: &Index, new: &Index, changed: &[ChangedId]) -> Vec<Id> {
    let mut compared_bytes = 0;
    let ids = changed.iter().map(|changed| &changed.id).filter(|id| {
        if compared_bytes > MAX_COMPARED_BYTES {
            return true;
        }
        let [own, before, after] = [document, old, new].map(|index| ObjectValue::of(index, id));
        compared_bytes += own.size_bytes() + before.size_bytes() + after.size_bytes();
        own.has_change(&before, &after)
    });
    ids.cloned().collect()
}

/// The values at one path of an old object, a new one, and a third one that is only looked at.
type Sides<'a> = [Option<Node<'a>>; 3];

/// Calls `found` for each field in which the old and the new object differ, and for each map whose order differs.
fn visit(values: Sides<'_>, path: &mut Vec<String>, found: &mut dyn FnMut(&[String], Sides<'_>)) {
    let [old, new, _] = values;
    if old.map(Node::text) == new.map(Node::text) {
        return;
    }
    let is_object = |value: Option<Node<'_>>| value.is_some_and(|value| value.kind() == Kind::Object);
    if !is_object(old) || !is_object(new) || path.len() == MAX_FIELD_DEPTH {
        return found(path, values);
    } else if first_swap(old, new).is_some() {
        found(path, values);
    }
    let mut members = BTreeMap::<Cow<'_, str>, Sides<'_>>::new();
    for (position, value) in values.into_iter().enumerate() {
        for (key, member) in value.into_iter().flat_map(Node::members) {
            members.entry(key).or_default()[position] = Some(member);
        }
    }
    for (key, values) in members {
        path.push(key.into_owned());
        visit(values, path, found);
        path.pop();
    }
}

/// Two keys of an `old` map in its order, if the `new` one has them the other way round.
fn first_swap(old: Option<Node<'_>>, new: Option<Node<'_>>) -> Option<[String; 2]> {
    let places: BTreeMap<_, _> = new?.members().into_iter().map(|(key, _)| key).zip(0_usize..).collect();
    let common: Vec<_> =
        old?.members().into_iter().filter_map(|(key, _)| places.get_key_value(&*key)).collect();
    let swapped = common.windows(2).find(|pair| pair[0].1 > pair[1].1)?;
    Some([swapped[0].0.to_string(), swapped[1].0.to_string()])
}

fn has_place(map: Option<Node<'_>>, key: &str, was: ValueHash) -> bool {
    let members = map.into_iter().flat_map(Node::members);
    members.skip_while(|(name, _)| name != key).any(|(later, _)| hash_of_place(&later) == was)
}

fn hash_against(old: Option<Node<'_>>, new: Option<Node<'_>>, depth: usize) -> ValueHash {
    let sorted = canonical_at(old?, depth, true);
    if new.is_some_and(|new| canonical_at(new, depth, true) == sorted) {
        hash_in_order(old?)
    } else {
        hash(&sorted)
    }
}

/// The prefixes are not JSON, so these hashes differ from that of any value.
fn hash_in_order(value: Node<'_>) -> ValueHash {
    hash(&format!("in order {}", value.text()))
}

fn hash_of_place(later: &str) -> ValueHash {
    hash(&format!("before {later}"))
}

fn hash(text: &str) -> ValueHash {
    Digest::of(text.as_bytes()).0.first_chunk().copied()
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use crate::formats;

    fn index(format: Format, document: &str) -> Index {
        formats::index(format, document.to_owned().into()).unwrap()
    }

    fn paths(old: &str, new: &str) -> Vec<String> {
        let [old, new] = [old, new].map(|text| ObjectValue::of(&index(Format::Json, text), "entry/a"));
        old.fields_changed_in(&new).iter().map(|field| field.path.join(".")).collect()
    }

    #[test]
    fn fields_are_the_changed_paths_through_objects() {
        for (old, new, expected) in [
            (r#"{"a":{"x":1,"y":{"z":2}}}"#, r#"{ "a": {"x": 1, "y": {"z": 2}} }"#, &[][..]),
            (r#"{"a":{"x":1,"y":2}}"#, r#"{"a":{"y":2,"x":1}}"#, &["x"]),
            (r#"{"a":{"x":1,"y":{"z":2}}}"#, r#"{"a":{"y":{"z":3},"w":0}}"#, &["w", "x", "y.z"]),
            (r#"{"a":{"x":[{"k":1}]}}"#, r#"{"a":{"x":[{"k":2}]}}"#, &["x"]),
            (r#"{"a":90071992547409931}"#, r#"{"a":90071992547409932}"#, &[""]),
            ("{}", r#"{"a":{"x":1}}"#, &[""]),
        ] {
            assert_eq!(paths(old, new), expected, "{old} to {new}");
        }
    }

    #[test]
    fn statsig_object_ignores_time_checksum_and_ids_of_conditions() {
        let project = |time: u32, key: &str, country: &str| {
            let gate = format!(r#"{{"checksum":"{time}","rules":[{{"conditions":["{key}"]}}]}}"#);
            let conditions = format!(r#"{{"{key}":{{"targetValue":"{country}"}}}}"#);
            let text =
                format!(r#"{{"time":{time},"feature_gates":{{"g":{gate}}},"condition_map":{conditions}}}"#);
            index(Format::Statsig, &text)
        };
        assert_eq!(changed_ids(&project(1, "c1", "DE"), &project(2, "c2", "DE")), []);
        let changed = changed_ids(&project(1, "c1", "DE"), &project(2, "c1", "FR"));
        assert_eq!(changed, [ChangedId { id: "gate/g".into(), edit: ObjectEdit::Set }]);
    }

    #[test]
    fn document_has_change_only_with_a_value_that_it_brought() {
        let shop =
            |price, title| index(Format::Json, &format!(r#"{{"shop":{{"price":{price},"title":{title}}}}}"#));
        let (old, new) = (shop(10, 1), shop(0, 1));
        for (price, title, has_change) in [(0, 1, true), (0, 2, true), (10, 2, false), (12, 1, false)] {
            let found = with_change(&shop(price, title), &old, &new, &changed_ids(&old, &new));
            assert_eq!(!found.is_empty(), has_change, "{price}, {title}");
        }
    }
}
