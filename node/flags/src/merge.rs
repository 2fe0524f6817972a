//! The one merge: puts what colleagues have edited into an object that an author has made from an older form of it.
//!
//! It goes by JSON field, and a list is one field. A wrong merge is worse than a question, so rules are never interleaved.
//! The switch is merged apart from the other fields, because a disabled flag can have its rules in another place.

use std::collections::{BTreeMap, BTreeSet};

use meridian_model::pin::{Field, ValueHash};

use crate::edits::{self, Change};
use crate::formats::{self, dialect, stopping};
use crate::harmless::{Harmless, prove_one};
use crate::json::text::Layout;
use crate::json::{Kind, Node};
use crate::mitigation::{Compass, gives_the_same};
use crate::objects::{Id, Index, ObjectValue, STOP_RECORD, Type, changed_ids, switch};
use crate::stops;

#[derive(Debug, PartialEq, Eq)]
pub enum Merged {
    /// The author's form stands. It has the colleagues' edits, or gives all users the same.
    Sent,
    /// The JSON for [`Change::Put`]. It is `null` if the object stays deleted.
    Text(String),
    /// The paths of the fields that both have changed. There is none for the whole object.
    Conflict(Vec<Vec<String>>),
}

/// The fields of an object that colleagues have edited, each with the hashes of its old value.
#[derive(Debug, Default)]
pub struct Base(BTreeMap<Vec<String>, Vec<Field>>);

impl Base {
    /// For an author who has read `then`.
    pub fn between(then: &Index, current: &Index, id: &Id) -> Self {
        let [before, after] = [then, current].map(|index| Form::of(index, id));
        let mut fields = before.on.fields_changed_in(&after.on);
        if let Some((was_on, is_on)) = before.is_on.zip(after.is_on)
            && was_on != is_on
        {
            fields.extend(switch_field(id, was_on));
        }
        Self::of_edits(id, [&fields[..]])
    }

    /// From the fields of successive edits, oldest first. Only the first edit of a field knows what the author has had.
    pub fn of_edits<'a>(id: &Id, edits: impl IntoIterator<Item = &'a [Field]>) -> Self {
        let mut base = BTreeMap::new();
        for fields in edits {
            let mut own = BTreeMap::<_, Vec<_>>::new();
            for field in fields.iter().filter(|it| it.path.first().is_none_or(|key| key != STOP_RECORD)) {
                own.entry(merged_path(id, &field.path).to_vec()).or_default().push(field.clone());
            }
            for (path, fields) in own {
                base.entry(path).or_insert(fields);
            }
        }
        Self(base)
    }

    /// Adds older forms of the whole object, if an edit has replaced or deleted it as a whole.
    pub(crate) fn add_older_forms(&mut self, hashes: &[ValueHash]) {
        if let Some(fields) = self.0.get_mut(&[][..]) {
            fields.extend(hashes.iter().map(|was| Field { path: Vec::new(), was: *was }));
        }
    }
}

/// The switch as a field, with this old position. `None` for a type without one.
pub(crate) fn switch_field(id: &str, was_on: bool) -> Option<Field> {
    let switch = Type::split(id)?.0.switch()?;
    let was = ObjectValue(Some(if was_on { switch.on } else { switch.off }.to_owned())).hash_at(&[]);
    Some(Field { path: vec![switch.member.to_owned()], was })
}

/// The field that a path is a part of. An expression of rules is one field, as a list of rules is.
pub(crate) fn merged_path<'a>(id: &str, path: &'a [String]) -> &'a [String] {
    let rules = Type::split(id).and_then(|(of_type, _)| stopping(of_type)?.rules_member);
    if path.first().is_some_and(|key| Some(key.as_str()) == rules) { &path[..1] } else { path }
}

/// Merges the object `id` of `sent` with that of `current`. Both are authored documents. This blocks.
pub fn merge(id: &Id, base: &Base, current: &Index, sent: &Index) -> Merged {
    let (theirs, mine) = (Form::of(current, id), Form::of(sent, id));
    let mut edited: BTreeMap<_, _> = base.0.iter().map(|(path, fields)| (&path[..], &fields[..])).collect();
    let as_it_is = mine.is_on.and(theirs.is_on).and_then(|is_on| switch_field(id, is_on));
    let switch = as_it_is.and_then(|now| Some((edited.remove(&now.path[..])?, now)));
    let is_switched = switch.is_some_and(|(fields, now)| !fields.contains(&now));
    // A later edit has brought these fields back.
    edited.retain(|_, fields| !has_old_value(&theirs.on, id, fields));

    if mine.on == theirs.on && (!is_switched || mine.is_on == theirs.is_on)
        || edited.is_empty() && !is_switched
    {
        return Merged::Sent;
    } else if edited.get(&[][..]).is_some_and(|fields| mine.has_old_value(id, fields)) {
        return Merged::Text(theirs.text.unwrap_or_else(|| "null".to_owned()));
    }
    let (Some(my_text), Some(their_text)) = (&mine.text, &theirs.text) else {
        return Merged::Conflict(Vec::new());
    };
    let deciding = dialect(sent.format()).rules.map(|it| [it.rule_members, it.deciding_members].concat());
    let deciding = deciding.unwrap_or_default();
    let is_deciding =
        |path: &[String]| !deciding.is_empty() && path.first().is_none_or(|key| deciding.contains(&&**key));
    let is_same = |one: &ObjectValue, other: &ObjectValue| {
        alone(sent, id, one).zip(alone(sent, id, other)).is_some_and(|(a, b)| gives_the_same(&a, &b, id))
    };

    let mut fields = merge_fields(id, &edited, &mine, &theirs);
    let hiding = fields.hiding(&mine.on, &deciding);
    if !hiding.is_empty() && !is_same(&fields.base, &mine.on) && !is_same(&fields.base, &theirs.on) {
        fields.conflicts.extend(hiding);
    }
    if fields.conflicts.iter().any(|path| is_deciding(path)) && is_same(&mine.on, &theirs.on) {
        edited.retain(|path, _| !is_deciding(path));
        fields = merge_fields(id, &edited, &mine, &theirs);
    }
    if !fields.conflicts.is_empty() {
        return Merged::Conflict(fields.conflicts.into_iter().filter(|path| !path.is_empty()).collect());
    } else if fields.merged == mine.on && !is_switched {
        return Merged::Sent;
    }
    // The canonical form has lost the author's order of keys.
    let layout = Layout::default();
    let merged = fields.merged.root().map(|merged| match Type::split(id) {
        Some((Type::Entry, _)) => merged.text().to_owned(),
        _ => layout.overwrite(Some(Node::of(my_text)), merged),
    });
    // The author's switch-off forces a value. If the flag is off on both sides, an edit of its default must not meet that.
    let is_forced = Type::split(id).is_some_and(|(of_type, _)| stops::has_marks(of_type, Node::of(my_text)));
    let is_theirs = is_switched || mine.is_on == theirs.is_on && !is_forced;
    let switched = Node::of(if is_theirs { their_text } else { my_text });
    Merged::Text(match (merged, Type::split(id)) {
        (Some(merged), Some((of_type, _))) if mine.is_on.is_some() => {
            stops::as_in(of_type, switched, Node::of(&merged), layout)
        }
        (merged, _) => merged.unwrap_or_default(),
    })
}

/// The objects in which `sent` brings back a value that the change from `before` to `after` has replaced, unless that only
/// moves users to the safe value. This blocks.
pub fn undone([before, after]: [&Index; 2], current: &Index, sent: &Index) -> Vec<Id> {
    let compass = Compass::new(&[]);
    let changed = changed_ids(before, after).into_iter().map(|changed| changed.id);
    let is_undone = |id: &Id| {
        let [old, new, now, next] = [before, after, current, sent].map(|index| ObjectValue::of(index, id));
        // A file without the flag has no old value, unless the flag is new.
        let is_back = |Field { path, was }: &Field| {
            next.has(path, *was) && !now.has(path, *was) && (next.root().is_some() || path.is_empty())
        };
        now.digest() != next.digest()
            && old.fields_changed_in(&new).iter().any(is_back)
            && prove_one(&compass, current, sent, id) != Some(Harmless::Safer)
    };
    changed.filter(|id| current.differs(sent, id) && is_undone(id)).collect()
}

/// One side's form of an object.
struct Form {
    /// `None` if the document lacks the object.
    text: Option<String>,
    /// `None` without a switch among its members.
    is_on: Option<bool>,
    /// The object as if it were on.
    on: ObjectValue,
    as_written: ObjectValue,
}

impl Form {
    fn of(index: &Index, id: &str) -> Self {
        let object = index.get(id);
        let as_written = ObjectValue::of(index, id);
        let map = as_written.root().filter(|root| root.kind() == Kind::Object);
        let is_on =
            object.zip(map).and_then(|(object, map)| switch::get(object.of_type, map).and(object.enabled));
        let on = match object.zip(map) {
            Some((object, map)) if is_on == Some(false) => {
                ObjectValue::new(object.of_type, &stops::enabled(object.of_type, map, Layout::default()))
            }
            _ => as_written.clone(),
        };
        Self { text: object.map(|object| index.text(object)), is_on, on, as_written }
    }

    /// The flag may have been on or disabled when a colleague edited it.
    fn has_old_value(&self, id: &Id, fields: &[Field]) -> bool {
        let disabled = self.is_on.and(Type::split(id)).zip(self.on.root()).map(|((of_type, _), on)| {
            ObjectValue::new(of_type, &stops::disabled(of_type, on, Layout::default()))
        });
        [&self.on, &self.as_written].into_iter().chain(&disabled).any(|form| has_old_value(form, id, fields))
    }
}

fn has_old_value(form: &ObjectValue, id: &Id, fields: &[Field]) -> bool {
    fields.iter().any(|Field { path, was }| {
        // That an expression lacks one operator says nothing about the operator that it has.
        let whole = merged_path(id, path);
        let is_telling = was.is_some() || whole == path || form.at(whole).is_none_or(Node::is_empty);
        is_telling && form.has(path, *was)
    })
}

/// The result of merging the fields other than the switch.
struct Fields {
    merged: ObjectValue,
    /// The object from which both sides began.
    base: ObjectValue,
    /// The edited fields that the author has left alone.
    taken: Vec<Vec<String>>,
    conflicts: BTreeSet<Vec<String>>,
}

fn merge_fields(id: &Id, edited: &BTreeMap<&[String], &[Field]>, mine: &Form, theirs: &Form) -> Fields {
    let (mut merged, mut base, mut taken) = (mine.on.clone(), theirs.on.clone(), Vec::new());
    for (path, _) in edited.iter().filter(|(_, fields)| mine.has_old_value(id, fields)) {
        if let Some(with_edit) = merged.with(path, theirs.on.at(path)) {
            merged = with_edit;
            base = base.with(path, mine.on.at(path)).unwrap_or(base);
            taken.push(path.to_vec());
        }
    }
    // Only the order of keys is left, which a field cannot carry.
    if !taken.is_empty() && merged.digest() == theirs.on.digest() {
        merged = theirs.on.clone();
    }
    let differs = |path: &[String], fields: &[Field]| {
        merged.hash_at(path) != theirs.on.hash_at(path)
            || fields.iter().any(|it| merged.has(&it.path, it.was) && !theirs.on.has(&it.path, it.was))
    };
    let conflicts = edited.iter().filter(|(path, fields)| differs(path, fields));
    let conflicts = conflicts.map(|(path, _)| path.to_vec()).collect();
    Fields { merged, base, taken, conflicts }
}

impl Fields {
    /// The members by which each side decides what the flag gives, if one could hide the change of another.
    fn hiding(&self, mine: &ObjectValue, deciding: &[&str]) -> BTreeSet<Vec<String>> {
        let members = deciding.iter().map(|member| vec![(*member).to_owned()]);
        let edited: BTreeSet<_> =
            members.clone().filter(|it| self.taken.iter().any(|path| path.starts_with(it))).collect();
        let changed: BTreeSet<_> = members.filter(|it| self.base.hash_at(it) != mine.hash_at(it)).collect();
        let both = &edited | &changed;
        if edited.is_empty() || changed.is_empty() || both.len() == 1 { BTreeSet::new() } else { both }
    }
}

/// A document with only this object, so that a merge costs no more for a large document.
fn alone(like: &Index, id: &Id, object: &ObjectValue) -> Option<Index> {
    let empty = formats::empty_index(like.format());
    let put = Change::Put(object.root()?.text().to_owned().into());
    empty.edited(edits::edit(&empty, &[(id.clone(), put)]).ok()?).ok()
}

#[cfg(test)]
mod tests;
