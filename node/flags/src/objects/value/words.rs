//! Says how JSON values differ. A long value is cut so that the difference still shows.

use std::borrow::Cow;
use std::collections::{BTreeMap, HashSet};

use meridian_model::Shown;

use super::{MAX_FIELD_DEPTH, MAX_SHOWN_BYTES, ObjectValue, Values, short_value, visit};
use crate::json::text::{canonical, quoted};
use crate::json::{Kind, Node};
use crate::objects::{Index, STOP_RECORD};

/// Further fields, and further items of a list, are only counted.
const MAX_NAMED: usize = 10;

/// A longer list is described by what it gains and loses.
const MAX_WHOLE_LIST_BYTES: usize = 40;

/// The fields in which an object differs: `timeout 800 → 900`, or without values `timeout changed`. `None` if nothing can
/// be named.
pub(crate) fn changed_members(old: &Index, new: &Index, id: &str, values: Values) -> Option<String> {
    let [before, after] = [old, new].map(|index| ObjectValue::of(index, id));
    changed_fields(before.root(), after.root(), values)
}

/// Like [`changed_members`], for two values.
pub(crate) fn changed_json(old: &str, new: &str, values: Values) -> Option<String> {
    changed_fields(Some(Node::of(&canonical(old))), Some(Node::of(&canonical(new))), values)
}

/// Each value without what all of them have in common, as in `{"keep_days":47,…}`.
pub(crate) fn distinctions(values: &[Node<'_>]) -> Vec<String> {
    distinctions_at(values, 0)
}

fn distinctions_at(values: &[Node<'_>], depth: usize) -> Vec<String> {
    let texts: Vec<_> = values.iter().map(|value| value.text()).collect();
    if are_equal(values) || depth == MAX_FIELD_DEPTH || values.iter().any(|it| it.kind() != Kind::Object) {
        return from_first_difference(&texts);
    }
    let mut members = BTreeMap::<Cow<'_, str>, (Vec<usize>, Vec<Node<'_>>)>::new();
    for (position, value) in values.iter().enumerate() {
        for (key, member) in value.members() {
            members.entry(key).or_default().extend([(position, member)]);
        }
    }
    let count = members.len();
    members.retain(|_, (owners, own)| owners.len() < values.len() || !are_equal(own));
    let mut fields = vec![Vec::new(); values.len()];
    for (key, (owners, own)) in &members {
        for (owner, text) in owners.iter().zip(distinctions_at(own, depth + 1)) {
            fields[*owner].push(format!("{}:{text}", quoted(key)));
        }
    }
    if members.len() < count {
        fields.iter_mut().for_each(|fields| fields.push("…".to_owned()));
    }
    fields.iter().map(|fields| format!("{{{}}}", fields.join(","))).collect()
}

fn are_equal(values: &[Node<'_>]) -> bool {
    values.windows(2).all(|pair| pair[0].text() == pair[1].text())
}

fn changed_fields(old: Option<Node<'_>>, new: Option<Node<'_>>, values: Values) -> Option<String> {
    let mut fields = Fields { values, named: Vec::new(), others: 0 };
    fields.compare(old, new, &mut Vec::new());
    let Fields { named, others, .. } = fields;
    let more = if others > 0 { format!(" and {others} more") } else { String::new() };
    let verb = if values == Values::Shown { "" } else { " changed" };
    (!named.is_empty()).then(|| named.join(", ") + &more + verb)
}

struct Fields {
    values: Values,
    named: Vec<String>,
    others: usize,
}

impl Fields {
    fn compare(&mut self, old: Option<Node<'_>>, new: Option<Node<'_>>, path: &mut Vec<String>) {
        visit([old, new, None], path, &mut |path, [was, is, _]| self.note(path, was, is));
    }

    fn note(&mut self, path: &[String], was: Option<Node<'_>>, is: Option<Node<'_>>) {
        if path.first().is_some_and(|first| first == STOP_RECORD) {
            return;
        } else if self.named.len() == MAX_NAMED {
            self.others += 1;
            return;
        }
        let name = Shown(&path.join(".")).to_string();
        if self.values == Values::Hidden {
            self.named.extend((!path.is_empty()).then_some(name));
            return;
        }
        let texts = [was, is].map(|value| value.map_or("absent", Node::text));
        let mut change = None;
        if let (Some(was), Some(is)) = (was, is)
            && [was.kind(), is.kind()] == [Kind::Array; 2]
            && texts.iter().any(|text| text.len() > MAX_WHOLE_LIST_BYTES)
        {
            let [was, is] = [was.items(), is.items()];
            let has_objects = was.iter().any(|item| item.kind() == Kind::Object);
            if has_objects && was.len() == is.len() && path.len() < MAX_FIELD_DEPTH {
                for (position, (was, is)) in was.into_iter().zip(is).enumerate() {
                    self.compare(Some(was), Some(is), &mut [path, &[position.to_string()]].concat());
                }
                return;
            }
            change = gains_and_losses(&was, &is);
        }
        let change = change.unwrap_or_else(|| from_first_difference(&texts).join(" → "));
        self.named.push(if path.is_empty() { change } else { format!("{name} {change}") });
    }
}

/// `gains "u-7" and loses "u-2"`. `None` if the other items have not kept their order.
fn gains_and_losses(old: &[Node<'_>], new: &[Node<'_>]) -> Option<String> {
    let [(kept_before, lost), (kept, gained)] = [(old, new), (new, old)].map(|(own, other)| {
        let other: HashSet<_> = other.iter().map(|item| item.text()).collect();
        own.iter().map(|item| item.text()).partition::<Vec<_>, _>(|text| other.contains(text))
    });
    let lists = [("gains", gained), ("loses", lost)].into_iter().filter(|(_, items)| !items.is_empty());
    let phrases = lists.map(|(verb, items)| {
        let named = items.iter().take(MAX_NAMED).map(|item| short_value(item));
        let more = (items.len() > MAX_NAMED).then(|| format!("{} more", items.len() - MAX_NAMED));
        format!("{verb} {}", named.chain(more).collect::<Vec<_>>().join(", "))
    });
    (kept_before == kept).then(|| phrases.collect::<Vec<_>>().join(" and "))
}

/// Shortens texts so that the first place in which they differ still shows.
fn from_first_difference(texts: &[&str]) -> Vec<String> {
    const CONTEXT_BYTES: usize = 30;
    let differing = texts.windows(2).filter(|pair| pair[0] != pair[1]);
    let common =
        differing.map(|pair| pair[0].bytes().zip(pair[1].bytes()).take_while(|(a, b)| a == b).count());
    let common = common.min().unwrap_or(0);
    let start = if common + CONTEXT_BYTES > MAX_SHOWN_BYTES { common - CONTEXT_BYTES } else { 0 };
    let excerpt = |text: &&str| {
        let [start, end] = [start, start + MAX_SHOWN_BYTES].map(|place| text.floor_char_boundary(place));
        let [before, after] = [start > 0, end < text.len()].map(|is_cut| if is_cut { "…" } else { "" });
        format!("{before}{}{after}", &text[start..end])
    };
    texts.iter().map(excerpt).collect()
}
